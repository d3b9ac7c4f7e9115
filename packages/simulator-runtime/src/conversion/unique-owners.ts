// Two entries of the new version can have the same value in a unique index of the old version. Only one of them then has an old form, and
// the other one *waits*. The rollback decides between them, so a conversion keeps two kinds of notes beside its cursor:
//
// - The keys of the waiting entries. The rollback reads only these, so its pause does not depend on the size of the collection.
// - The first owner of each value that has left its entry, through a write or through the sweep. A value without such a note is still with
//   its first owner.

import type { UnfinishedConversion } from '@instar/formats'
import { toOwnersKeySpace } from '../collections/catalog.js'
import { computeIndexId, listRows, type MountedIndex } from '../collections/indexes.js'
import { toCursorKey, toKeySpacePrefix } from '../state/key-spaces.js'
import { byteKeyToBuffer, type ByteKey, type WriteLayer } from '../state/write-layer.js'

/** A row of a unique index that only one entry can have. */
export interface UniqueRow {
  readonly index: MountedIndex
  readonly row: ByteKey
}

/** Says whether an entry or its rival had a contested value before the upgrade. Undefined if neither had it. */
export type Claim = 'entry' | 'rival' | undefined

/** Marks a value whose first owner was not recorded, or no longer is. */
export const unknownOwner = Symbol('unknown owner')

/** Returns the key prefix of the notes that name the waiting entries. */
export function toWaitingPrefix(record: UnfinishedConversion): ByteKey {
  return `${toCursorKey(record)}waiting!`
}

/** Lists the rows that an entry cannot share. The row of an absent or null field contains the entry's key, so it is none of them. */
export function listUniqueRows(indexes: readonly MountedIndex[], bytes: Buffer | null | undefined): UniqueRow[] {
  const unique = indexes.filter(each => each.isUnique)
  const withOtherKey = listRows(unique, 'other', bytes)
  return listRows(unique, '', bytes).filter((each, i) => each.row === withOtherKey[i]?.row)
}

/**
 * Whether an entry displaces the rivals that hold some of its unique values. It does if it had one of those values before the upgrade,
 * and no rival had another one.
 */
export function displacesRivals(claims: readonly Claim[]): boolean {
  return claims.includes('entry') && !claims.includes('rival')
}

/** The first owners of the old unique values of one conversion. */
export class FirstOwners {
  readonly #prefix: ByteKey
  readonly #read: (writes: WriteLayer, key: ByteKey) => Buffer | undefined
  readonly #indexIds = new Map<MountedIndex, string>()

  /** @param read reads a key as it will be after `writes` */
  constructor(record: UnfinishedConversion, read: (writes: WriteLayer, key: ByteKey) => Buffer | undefined) {
    this.#prefix = `${toKeySpacePrefix(toOwnersKeySpace(record))}owner!`
    this.#read = read
  }

  /** Returns the key of the first owner within its collection, or `undefined` if the value has never left that entry. */
  find(writes: WriteLayer, row: UniqueRow): ByteKey | typeof unknownOwner | undefined {
    const note = this.#read(writes, this.#toNoteKey(row))
    return note?.length === 0 ? unknownOwner : note?.toString('latin1', 1)
  }

  /** Records the first owner of a value, unless the value has a note already. */
  record(writes: WriteLayer, row: UniqueRow, owner: ByteKey | typeof unknownOwner): void {
    if (this.find(writes, row) === undefined)
      writes.entries.set(this.#toNoteKey(row), byteKeyToBuffer(owner === unknownOwner ? '' : `k${owner}`))
  }

  /** A revert after the sweep builds the index in another key space, so the note names the index by its id. */
  #toNoteKey({ index, row }: UniqueRow): ByteKey {
    return this.#prefix + this.#indexIds.getOrInsertComputed(index, computeIndexId) + row.slice(index.prefix.length)
  }
}
