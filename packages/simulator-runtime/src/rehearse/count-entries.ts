// Counts the entries that a transform drops (docs/authoring/migration.md#dropped-entries). The count is a separate pass after the
// transform, so it does not slow down a real upgrade. It reads the old and new states and the transform's bookkeeping records from the
// database, so its memory use does not grow with the state.
//
// The name of a sublevel can be private data, such as a user's name. So the report names a collection only if the authors have declared
// that it may lose entries. All other losses are reported together, under the name `entries`.

import {
  createLossFinding,
  isDeclaredLoss,
  nameSuggestsTemporaryData,
  useAndClose,
  type DataCount,
  type DataCountRequest,
  type DataLoss
} from '@instar/core'
import type { BinaryLevelDatabase } from '@instar/disk/level'
import { splitSublevelKey } from '../build/state-mapping.js'
import type { CompletedTransform } from '../open/apply-plan.js'
import { byteKeyToBuffer, type ByteKey } from '../state/write-layer.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import { stripKeySpacePrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { toPrefixKeyRange } from '../state/view.js'

const allEntriesName = 'entries'
const blankValues = ['0', '[]', '{}'].map(text => Buffer.from(text))

/**
 * Counts the entries that one transform has dropped, and adds the result to `earlier`, the count for the upgrade's previous transforms. The
 * promise never rejects.
 */
export async function countEntriesDroppedByTransform(
  db: BinaryLevelDatabase,
  transformed: CompletedTransform,
  order: DataCountRequest,
  earlier: DataCount = { counted: {}, gaps: [], findings: [] }
): Promise<DataCount> {
  try {
    const { entries, losses } = await findLosses(db, transformed, order)
    const isPartial = transformed.run === undefined && entries > 0
    const gaps = isPartial ? ['a transform in one piece was only checked for an emptied state'] : earlier.gaps
    return {
      gaps,
      counted: { entries, ...earlier.counted },
      findings: [...earlier.findings, ...losses.map(createLossFinding)]
    }
  } catch {
    // A failed count does not block the upgrade. It is only reported as a gap in the rehearsal's coverage.
    return { ...earlier, gaps: ['the entries were not counted, because the copy could not be read'] }
  }
}

async function findLosses(
  db: BinaryLevelDatabase,
  { old, made, run }: CompletedTransform,
  { declared }: DataCountRequest
) {
  const { entries, guarded, sizes } = await countKeySpaceEntries(db, old, declared)
  // A whole-state transform may merge many entries into one, so a lower count does not prove a loss. Compare sizes instead. Report a loss
  // only if the number of bytes in the new state is lower than the number of old entries that had to be preserved.
  const bytesMin = Math.max(1, guarded)
  if (run === undefined && (await hasAtLeastBytes(db, made.object, bytesMin))) return { entries, losses: [] }
  const left = new Map(sizes)
  let lost = 0
  for await (const key of run?.listDropped(db, toKeySpacePrefix(old)) ?? listKeysWithData(db, old)) {
    const collection = toCollectionName(key)
    const name = findDeclaredName(declared, collection)
    if (name !== undefined) left.set(name, (left.get(name) ?? 0) - 1)
    else if (!nameSuggestsTemporaryData(collection)) lost++
  }
  if (run === undefined) lost -= (await countKeySpaceEntries(db, made.past, [])).entries
  const losses = [...sizes].map(([name, size]) => toLoss(name, size, left.get(name) ?? size))
  if (10 * lost >= guarded) losses.unshift(toLoss(allEntriesName, guarded, guarded - lost))
  return { entries, losses: losses.filter(each => each.after < each.before) }
}

function toLoss(name: string, before: number, after: number): DataLoss {
  return { kind: 'entries', name, before, after }
}

/**
 * Counts the entries of a key space. The result has the total, and a count for each collection in `declared`, which the authors allow to
 * lose entries. Its field `guarded` counts the entries that must not be lost: all except those of declared collections and transient data.
 */
async function countKeySpaceEntries(db: BinaryLevelDatabase, space: string, declared: readonly string[]) {
  const sizes = new Map<string, number>()
  let [entries, guarded] = [0, 0]
  const { lower, upper } = toPrefixKeyRange(toKeySpacePrefix(space))
  // Read the keys as strings, because the database returns strings much faster than buffers.
  const keys = db.keys<string>({ gte: lower, lt: upper, keyEncoding: 'utf8' })
  await useAndClose(keys, async () => {
    for (let part; (part = await keys.nextv(1000)).length > 0;) {
      entries += part.length
      const collections = Map.groupBy(part, key => toCollectionName(Buffer.from(key).toString('latin1')))
      for (const [collection, { length }] of collections) {
        const name = findDeclaredName(declared, collection)
        if (name !== undefined) sizes.set(name, (sizes.get(name) ?? 0) + length)
        else if (!nameSuggestsTemporaryData(collection)) guarded += length
      }
    }
  })
  return { entries, guarded, sizes }
}

/**
 * Whether the keys and values in a key space add up to at least `bytesMin`. Entries with an empty or zero value, such as a counter `size:
 * 0`, are ignored.
 */
async function hasAtLeastBytes(db: BinaryLevelDatabase, space: string, bytesMin: number): Promise<boolean> {
  let bytes = 0
  for await (const part of iterateEntryChunks(iterateStoredEntries(db, toPrefixKeyRange(toKeySpacePrefix(space))))) {
    for (const [key, value] of part) if (holdsData(key, value)) bytes += stripKeySpacePrefix(key).length + value.length
    if (bytes >= bytesMin) return true
  }
  return false
}

async function* listKeysWithData(db: BinaryLevelDatabase, space: string): AsyncGenerator<ByteKey> {
  for await (const part of iterateEntryChunks(iterateStoredEntries(db, toPrefixKeyRange(toKeySpacePrefix(space)))))
    for (const [key, value] of part) if (holdsData(key, value)) yield key
}

/**
 * Whether an entry holds real data. Returns false for a top-level entry with the value `0`, `[]` or `{}`, such as `size: 0`, because even
 * an object that was never used can have such an entry.
 */
function holdsData(key: ByteKey, value: Buffer): boolean {
  return /[!:/]/.test(stripKeySpacePrefix(key)) || !blankValues.some(blank => blank.equals(value))
}

function findDeclaredName(declared: readonly string[], collection: string): string | undefined {
  return declared.find(name => name !== allEntriesName && isDeclaredLoss([name], collection))
}

/** Returns the outermost sublevel of an entry, or else its key up to the first colon or slash. */
function toCollectionName(key: ByteKey): string {
  const { names, rest } = splitSublevelKey(stripKeySpacePrefix(key))
  return names[0] ?? byteKeyToBuffer(rest.replace(/[:/].*/s, '')).toString()
}
