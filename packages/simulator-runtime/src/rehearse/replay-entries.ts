import { messageOf, omitUndefined, type StateKeyPrefixes } from '@instar/formats'
import type { StateDatabase } from '../state/database.js'
import { formatStateKey } from '../build/entry-converter.js'
import { LazyStateEntry } from '../build/state-mapping.js'
import type { FacadeCode } from '../code/facade.js'
import { mapKeySpacesToCode, type LoadedCode } from '../code/load-code.js'
import { findEntryInstability } from '../collections/collection-type.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import { stripKeySpacePrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { toPrefixKeyRange } from '../state/view.js'
import type { ByteKeyRange } from '../state/write-layer.js'
import { sampleStateEntries } from './sample-entries.js'

/** The limits of a sample. The replay ends when it reaches one of them. */
export interface StateSampleLimits {
  readonly entriesMax: number
  readonly bytesMax: number
}

/** The result of passing stored entries to the `readEntry` functions of new code. */
export interface EntryReplayResult {
  readonly readCount: number
  /** Describes the entries that the running code accepts but the new code rejects: how many there are, the keys of the first few, and the first error. */
  readonly refused?: { readonly count: number; readonly keys: readonly string[]; readonly error: string }
}

const namedEntriesMax = 3
const entriesPerReport = 32

interface EntryReplayInit {
  readonly db: StateDatabase
  readonly spaces: StateKeyPrefixes
  readonly code: LoadedCode
  /**
   * Loads the code that the peer runs now. This happens lazily, only after the new code has rejected an entry. The reason is that the
   * running code may be faulty, and loading it could disturb the rehearsal of a version that fixes the fault.
   */
  readonly loadRunning: () => Promise<LoadedCode>
  /** If set, only a sample of the entries is replayed. */
  readonly sample?: StateSampleLimits | undefined
  /** Receives the number of entries so far. */
  readonly onProgress?: ((entries: number) => void) | undefined
}

/**
 * Checks that the new code can read the stored entries, by passing each to the `readEntry` function of its object or simulation object. An
 * entry that the running code also rejects does not count as a failure.
 */
export async function replayStoredEntries(init: EntryReplayInit): Promise<EntryReplayResult> {
  const { db, spaces, code, loadRunning, sample, onProgress } = init
  const { entriesMax = Infinity, bytesMax = Infinity } = sample ?? {}
  const readers = [...mapKeySpacesToCode(spaces, code)].filter(([, facade]) => facade.readEntry !== undefined)
  const ranges = readers.map(([space]) => toPrefixKeyRange(toKeySpacePrefix(space)))
  let [readCount, bytes] = [0, 0]
  let refused: EntryReplayResult['refused']
  let running: Map<string, FacadeCode> | undefined
  for await (const part of (sample === undefined ? listInOrder : sampleStateEntries)(db, ranges)) {
    const [space = '', facade] = readers.find(([each]) => part[0]?.[0].startsWith(toKeySpacePrefix(each))) ?? []
    for (const [key, value] of part) {
      if (readCount >= entriesMax || bytes >= bytesMax) return { readCount, ...omitUndefined({ refused }) }
      if (++readCount % entriesPerReport === 0) onProgress?.(readCount)
      bytes += key.length + value.length
      const entry = new LazyStateEntry(stripKeySpacePrefix(key), value)
      const error = await validateEntry(facade, entry)
      if (error === undefined) continue
      running ??= mapKeySpacesToCode(spaces, await loadRunning())
      if ((await validateEntry(running.get(space), entry)) !== undefined) continue
      const keys = [...(refused?.keys ?? []), formatStateKey(key)].slice(0, namedEntriesMax)
      refused = { error, ...refused, keys, count: (refused?.count ?? 0) + 1 }
    }
  }
  return { readCount, ...omitUndefined({ refused }) }
}

async function* listInOrder(db: StateDatabase, ranges: readonly ByteKeyRange[]) {
  for (const range of ranges) yield* iterateEntryChunks(iterateStoredEntries(db, range))
}

/**
 * Passes an entry to the author's `readEntry` function, and returns the error message if that function throws. An entry of a
 * collection must also be one that its type would not change. Returns `undefined` if the entry is accepted.
 */
async function validateEntry(facade: FacadeCode | undefined, entry: LazyStateEntry): Promise<string | undefined> {
  try {
    await facade?.readEntry?.(entry)
    return facade && findEntryInstability(facade.collections, entry)
  } catch (error) {
    return messageOf(error)
  }
}
