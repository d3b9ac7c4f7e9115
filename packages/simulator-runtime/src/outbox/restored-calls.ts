import { closing } from '@instar/core'
import { openDatabase } from '../state/database.js'
import { Layer } from '../state/layer.js'
import { partsOf, storedEntries } from '../state/merged-entries.js'
import { writeLayerSynced } from '../state/store.js'
import { decodeLetter, encodeLetter, letterSpace, putLetter, toStoredLetter } from './dead-letter.js'
import { createWaiting } from './queued-call.js'
import { decodeSend, encodeSend, outboxSpace } from './send.js'

/**
 * After the restore of a backup, marks its calls to other peers as calls that may have run. The peer may have sent them after the backup
 * was made, and their receivers would not recognise them as duplicates. This affects dead letters, and queued calls without a sequence
 * number.
 * @param action with `drop`, the affected queued calls become dead letters
 * @returns the number of affected queued calls
 */
export async function markRestoredCalls(directory: string, self: string, action: 'send' | 'drop'): Promise<number> {
  return closing(await openDatabase(directory), async db => {
    const layer = new Layer()
    for await (const part of partsOf(storedEntries(db, letterSpace)))
      for (const [key, value] of part) {
        const stored = decodeLetter(value)
        if (stored === undefined || stored.letter.peer === self) continue
        layer.entries.set(key, encodeLetter({ ...stored, letter: { ...stored.letter, mayHaveRun: true } }))
      }
    let count = 0
    for await (const part of partsOf(storedEntries(db, outboxSpace)))
      for (const [key, value] of part) {
        const send = decodeSend(value)
        if (send?.session !== '' || send.peer === self) continue
        count++
        const marked = createWaiting(key, { ...send, mayHaveRun: true }, value.byteLength, true)
        layer.entries.set(key, action === 'drop' ? null : encodeSend(marked.send))
        if (action === 'drop') putLetter(layer, toStoredLetter(marked, 'removed'), value)
      }
    await writeLayerSynced(db, layer)
    return count
  })
}
