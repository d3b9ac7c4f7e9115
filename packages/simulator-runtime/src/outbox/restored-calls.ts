import { useAndClose } from '@instar/formats'
import { openStateDatabase } from '../state/database.js'
import { WriteLayer } from '../state/write-layer.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import { writeBatchSynced } from '../state/store.js'
import {
  deadLetterKeyRange,
  decodeDeadLetter,
  encodeDeadLetter,
  putDeadLetter,
  toStoredDeadLetter
} from './dead-letter.js'
import { createOutboxEntry } from './queued-call.js'
import { decodeOutboxCall, encodeOutboxCall, outboxKeyRange } from './outbox-call.js'

/**
 * After a backup is restored, marks the backup's calls to other peers as calls that may already have run. This peer may have sent them
 * after the backup was made, and the receivers would not recognise a second delivery as a duplicate. The mark applies to dead letters, and
 * to queued calls without a sequence number.
 * @param action if `drop`, the affected queued calls become dead letters
 * @returns the number of affected queued calls
 */
export async function markRestoredCallsAsPossiblyDelivered(
  directory: string,
  self: string,
  action: 'send' | 'drop'
): Promise<number> {
  return useAndClose(await openStateDatabase(directory), async db => {
    const layer = new WriteLayer()
    for await (const part of iterateEntryChunks(iterateStoredEntries(db, deadLetterKeyRange)))
      for (const [key, value] of part) {
        const stored = decodeDeadLetter(value)
        if (stored === undefined || stored.letter.peer === self) continue
        layer.entries.set(key, encodeDeadLetter({ ...stored, letter: { ...stored.letter, mayHaveRun: true } }))
      }
    let count = 0
    for await (const part of iterateEntryChunks(iterateStoredEntries(db, outboxKeyRange)))
      for (const [key, value] of part) {
        const send = decodeOutboxCall(value)
        if (send?.session !== '' || send.peer === self) continue
        count++
        const marked = createOutboxEntry(key, { ...send, mayHaveRun: true }, value.byteLength, true)
        layer.entries.set(key, action === 'drop' ? null : encodeOutboxCall(marked.send))
        if (action === 'drop') putDeadLetter(layer, toStoredDeadLetter(marked, 'removed'), value)
      }
    await writeBatchSynced(db, layer)
    return count
  })
}
