// A twin builds its state long before the switch, and callers of the new version have changed that state since. So the count calls `map`
// again, and judges its output without storing it. That needs no disk space.

import { forbiddenAccess } from '../build/entry-converter.js'
import { createTwinStateMapping, type StateMapping } from '../build/state-mapping.js'
import type { UpgradeStepCode } from '../code/load-code.js'
import { indexSpacesOf, mountCollections } from '../collections/catalog.js'
import { describeTransformInput, type CompletedTransform } from '../open/apply-plan.js'
import type { StateVersionChange } from '../record/changes.js'
import { findDiskOrSystemError, type StateDatabase } from '../state/database.js'
import { toConversionRecordsPrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import { toPrefixKeyRange } from '../state/view.js'
import { byteKeyToBuffer, WriteLayer, type ByteKey } from '../state/write-layer.js'
import type { StoredEntry } from './state-tables.js'

/** One call of `map`. */
interface MappedEntry {
  readonly key: ByteKey
  /** Undefined if `map` has thrown. */
  readonly output: readonly StoredEntry[] | undefined
  /** The keys of the other entries that `map` has read. */
  readonly reads: readonly ByteKey[]
}

/** Describes the switch to a twin as a finished transform. Returns undefined unless the change has used the state that a twin had built. */
export function describeBuiltTwin(
  code: UpgradeStepCode,
  { from, to, made }: StateVersionChange
): CompletedTransform | undefined {
  const { map, collections } = code
  if (map === undefined || made !== undefined) return undefined
  const [old, built] = [from.spaces.object, to.spaces.object]
  const prefixes = { old: toKeySpacePrefix(old), new: toKeySpacePrefix(built), notes: toConversionRecordsPrefix(built) }
  const mounted = {
    old: mountCollections(collections.old, prefixes.old, indexSpacesOf(from, old)),
    new: mountCollections(collections.new, prefixes.new)
  }
  const mapping = createTwinStateMapping(map, prefixes, mounted, new WriteLayer())
  let hasThrown = false
  const onThrown = (): void => {
    hasThrown = true
  }
  return {
    ...describeTransformInput(code, from),
    old,
    made: { object: built, past: `${built}.none` },
    run: {
      listDropped: (...args) => listSkippedKeys(() => mapAgain(mapping, onThrown, ...args)),
      isIncomplete: () => hasThrown,
      async *listOutput(...args) {
        for await (const { output = [] } of mapAgain(mapping, onThrown, ...args)) yield output
      }
    }
  }
}

/**
 * Yields the keys that `EntryConverter.listDropped` would yield after a conversion. It calls `map` twice for each entry, so that it need
 * not hold the skipped keys in memory.
 */
async function* listSkippedKeys(mapAll: () => AsyncIterable<MappedEntry>): AsyncGenerator<ByteKey> {
  const readByOthers = new Set<ByteKey>()
  const isSkipped = ({ key, output }: MappedEntry): boolean => output?.length === 0 && !readByOthers.has(key)
  let isAnySkipped = false
  for await (const each of mapAll()) {
    for (const key of each.reads) readByOthers.add(key)
    isAnySkipped ||= isSkipped(each)
  }
  if (isAnySkipped) for await (const each of mapAll()) if (isSkipped(each)) yield each.key
}

async function* mapAgain(
  mapping: StateMapping,
  onThrown: () => void,
  db: StateDatabase,
  source: ByteKey,
  onProgress: () => void
): AsyncGenerator<MappedEntry> {
  for await (const part of iterateEntryChunks(iterateStoredEntries(db, toPrefixKeyRange(source))))
    for (const [key, value] of part) {
      onProgress()
      const [written, reads] = [new Map<ByteKey, Buffer>(), new Array<ByteKey>()]
      const read = (other: ByteKey): Buffer | undefined => {
        if (other !== key) reads.push(other)
        return db.getSync(byteKeyToBuffer(other))
      }
      const write = (target: ByteKey, bytes: Buffer | null): void => void written.set(target, bytes ?? Buffer.of())
      let output: StoredEntry[] | undefined
      try {
        await mapping.apply(key, value, { old: { ...forbiddenAccess, read }, made: { ...forbiddenAccess, write } })
        output = [...written]
      } catch (error) {
        // `map` has converted every entry during the build. So this entry is newer, and a shadow method has passed it to the twin.
        if (findDiskOrSystemError(error) !== undefined) throw error
        onThrown()
      }
      yield { key, output, reads }
    }
}
