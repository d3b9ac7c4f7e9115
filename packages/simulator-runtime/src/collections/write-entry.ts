import { Failed } from '../definition/call-refusal.js'
import type { StateAccess } from '../state/access.js'
import { byteKeyToBuffer, type ByteKey } from '../state/write-layer.js'
import type { MountedCollection } from './catalog.js'
import { describeUniqueIndex, listRows } from './indexes.js'

/**
 * Returns the database writes that replace one entry and its rows. `null` deletes the entry.
 * @throws Failed if two entries would have the same fields in a unique index. The caller sees the message, so it names neither entry
 */
export function planEntryWrites(
  { read }: Pick<StateAccess, 'read'>,
  { prefix, indexes }: Pick<MountedCollection, 'prefix' | 'indexes'>,
  key: ByteKey,
  bytes: Buffer | null
): Array<[ByteKey, Buffer | null]> {
  const writes: Array<[ByteKey, Buffer | null]> = [[prefix + key, bytes]]
  const [before, after] = [listRows(indexes, key, read(prefix + key)), listRows(indexes, key, bytes)]
  const ownerOf = (row: ByteKey): ByteKey | undefined => read(row)?.toString('latin1')
  const [old, kept] = [new Set(before.map(each => each.row)), new Set(after.map(each => each.row))]
  for (const { index, row } of before)
    if (!kept.has(row) && (!index.isUnique || ownerOf(row) === key)) writes.push([row, null])
  for (const { index, row } of after) {
    const owner = index.isUnique ? ownerOf(row) : old.has(row) ? key : undefined
    if (owner === key) continue
    if (owner !== undefined && listRows([index], owner, read(prefix + owner)).some(each => each.row === row))
      throw new Failed(`another entry of ${index.collection} has the same ${describeUniqueIndex(index)}`)
    writes.push([row, byteKeyToBuffer(key)])
  }
  return writes
}
