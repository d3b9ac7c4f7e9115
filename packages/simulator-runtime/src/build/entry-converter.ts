import type { StateDatabase } from '../state/database.js'
import { stripKeySpacePrefix } from '../state/key-spaces.js'
import type { StateAccess } from '../state/access.js'
import { byteKeyToBuffer, type ByteKey } from '../state/write-layer.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import { toPrefixKeyRange } from '../state/view.js'
import type { NewStateAccessForTransform } from '../state/transform-access.js'
import { splitSublevelKey, type StateMapping } from './state-mapping.js'
import { formatKeyBytes } from '../collections/ordered-key.js'

export interface EntryConverterInit {
  readonly stateMapping: StateMapping
  /** Returns the current value of a key in the old states. */
  readonly read: (key: ByteKey) => Buffer | undefined
  readonly built: NewStateAccessForTransform
}

/** Thrown if two old entries map to the same key of the new state. The stored value would otherwise depend on the conversion order. */
export class MappingKeyConflictError extends Error {
  /**
   * @param owner the key of the old entry whose conversion wrote the conflicting key first
   * @param conflict what the two entries do
   * @param output the conflicting key, and the value that the entry `key` would write there
   */
  constructor(
    readonly owner: ByteKey,
    readonly key: ByteKey,
    conflict = 'write the same key of the new state',
    readonly output?: readonly [key: ByteKey, value: Buffer]
  ) {
    super(`the entries ${formatStateKey(owner)} and ${formatStateKey(key)} ${conflict}`)
  }
}

const readsMax = 1_000_000

/**
 * Calls the author's conversion function and tracks which entry wrote which keys (§8), so that a changed entry's output can be replaced.
 *
 * Most entries write only their own key and need no tracking. For the others, the database holds two kinds of notes. A `k!` note lists the
 * keys that an entry wrote. An `o!` note names the entry that wrote a key.
 */
export class EntryConverter {
  readonly #init: EntryConverterInit
  /** Maps each key to the entries whose conversion has read that key. */
  readonly #readers = new Map<ByteKey, Set<ByteKey>>()
  #reads = 0
  /** True once the database holds notes about which entry wrote which keys. Until then, lookups of notes are skipped. */
  #hasNotes = false

  constructor(init: EntryConverterInit) {
    this.#init = init
  }

  readersOf(key: ByteKey): ReadonlySet<ByteKey> {
    return this.#readers.get(key) ?? noReaders
  }

  /**
   * Converts one entry and stores the output. The caller must first remove the entry's earlier output.
   *
   * @param isMapped returns whether an entry has already been converted
   * @throws MappingKeyConflictError before anything is written; also rethrows errors from the author's function
   */
  async map(key: ByteKey, value: Buffer, isMapped: (key: ByteKey) => boolean): Promise<void> {
    const { built, stateMapping } = this.#init
    const check = stateMapping.findCheck?.(key)
    check?.(key, value)
    if (check !== undefined) return
    const targetKey = stateMapping.toTargetKey(key)
    const writes = await this.#callMapping(key, value)
    for (const output of writes) this.#assertFree(output, key, isMapped)
    for (const [written, bytes] of writes) {
      built.bufferWrite(written, bytes)
      if (written !== targetKey) this.#writeNote(`o!${written}`, Buffer.from(key, 'latin1'))
    }
    if (targetKey !== undefined && writes.size === 1 && writes.has(targetKey)) {
      if (this.#hasNotes && this.#readNote(`k!${key}`) !== undefined) this.#writeNote(`k!${key}`, null)
    } else this.#writeNote(`k!${key}`, Buffer.from(JSON.stringify([...writes.keys()])))
  }

  retract(key: ByteKey): void {
    const { built, stateMapping } = this.#init
    if (stateMapping.findCheck?.(key) !== undefined) return
    const targetKey = stateMapping.toTargetKey(key)
    for (const written of this.#writesOf(key)) {
      if (written === targetKey && this.#ownerOf(written) !== undefined) continue
      built.bufferWrite(written, stateMapping.initial.get(written) ?? null)
      if (written !== targetKey) this.#writeNote(`o!${written}`, null)
    }
    this.#writeNote(`k!${key}`, Buffer.from('[]'))
  }

  /**
   * Yields the keys of the dropped entries under the prefix `source`, in ascending order. An entry is dropped if its conversion wrote nothing, and no other
   * entry's conversion read it. Flush the build's buffered writes before calling this.
   */
  async *listDropped(db: StateDatabase, source: ByteKey, onProgress: () => void): AsyncGenerator<ByteKey> {
    const { stateMapping } = this.#init
    const notes = `${stateMapping.notes}k!`
    const listsWrites = (note: Buffer | undefined): boolean => note !== undefined && note.toString() !== '[]'
    for await (const part of iterateEntryChunks(iterateStoredEntries(db, toPrefixKeyRange(notes + source))))
      for (const [noteKey, note] of part) {
        onProgress()
        const key = noteKey.slice(notes.length)
        const readers = this.readersOf(key)
        if (listsWrites(note) || readers.size > (readers.has(key) ? 1 : 0)) continue
        // Do not count this entry as dropped if the conversion of its related entry (see `findRelatedKey`) wrote anything. That conversion
        // may have read this entry, and such reads are not tracked.
        const related = stateMapping.sources.length > 1 ? stateMapping.findRelatedKey(key) : undefined
        if (related === undefined || !listsWrites(db.getSync(byteKeyToBuffer(notes + related)))) yield key
      }
  }

  async #callMapping(key: ByteKey, value: Buffer): Promise<Map<ByteKey, Buffer>> {
    const { stateMapping, read } = this.#init
    const writes = new Map<ByteKey, Buffer>()
    let isOver = false
    const assertOpen = (): void => {
      if (isOver) throw new TypeError('the mapping of this entry has ended')
    }
    const old: StateAccess = {
      ...forbiddenAccess,
      read: other => {
        assertOpen()
        this.#trackRead(other, key)
        return read(other)
      }
    }
    const made: StateAccess = {
      ...forbiddenAccess,
      write: (written, bytes) => {
        assertOpen()
        if (bytes === null) throw new TypeError('a mapping can only put entries, not delete them')
        writes.set(written, bytes)
      }
    }
    try {
      await stateMapping.apply(key, value, { old, made })
    } finally {
      isOver = true
    }
    return writes
  }

  #trackRead(read: ByteKey, reader: ByteKey): void {
    if (this.#init.stateMapping.findRelatedKey(reader) === read) return
    const readers = this.#readers.get(read) ?? new Set()
    if (readers.has(reader)) return
    if (++this.#reads > readsMax) throw new RangeError(`the mapping reads more than ${readsMax} other entries`)
    readers.add(reader)
    this.#readers.set(read, readers)
  }

  #assertFree(output: readonly [ByteKey, Buffer], key: ByteKey, isMapped: (key: ByteKey) => boolean): void {
    const [[written], { read, stateMapping }] = [output, this.#init]
    const owner = this.#ownerOf(written)
    if (owner !== undefined && owner !== key)
      throw new MappingKeyConflictError(owner, key, stateMapping.describeConflict?.(written), output)
    if (owner === key || written === stateMapping.toTargetKey(key)) return
    const resident = stateMapping.toSourceKey(written)
    if (resident === undefined || !isMapped(resident) || read(resident) === undefined) return
    if (this.#writesOf(resident).includes(written)) throw new MappingKeyConflictError(resident, key, undefined, output)
  }

  #writesOf(key: ByteKey): readonly ByteKey[] {
    const noted = this.#hasNotes ? this.#readNote(`k!${key}`) : undefined
    if (noted !== undefined) return JSON.parse(noted.toString()) as ByteKey[]
    const targetKey = this.#init.stateMapping.toTargetKey(key)
    return targetKey === undefined ? [] : [targetKey]
  }

  /**
   * Returns the key of the old entry whose conversion wrote `written`, or `undefined` if none is recorded. Nothing is recorded for an entry
   * that has the same key in the new state.
   */
  #ownerOf(written: ByteKey): ByteKey | undefined {
    return this.#hasNotes ? this.#readNote(`o!${written}`)?.toString('latin1') : undefined
  }

  #readNote(key: ByteKey): Buffer | undefined {
    return this.#init.built.read(this.#init.stateMapping.notes + key)
  }

  #writeNote(key: ByteKey, value: Buffer | null): void {
    this.#hasNotes = true
    this.#init.built.bufferWrite(this.#init.stateMapping.notes + key, value)
  }
}

const noReaders: ReadonlySet<ByteKey> = new Set()

/** The access of a mapping, which refuses everything. Each state of a mapping allows one operation on top of it. */
export const forbiddenAccess: StateAccess = {
  read: () => {
    throw new TypeError('a mapping cannot read the state that it builds')
  },
  write: () => {
    throw new TypeError('a transform cannot change the old state')
  },
  entries: () => {
    throw new TypeError('a mapping can read other entries only by key, not in ranges')
  },
  begin: () => undefined,
  end: () => undefined
}

/** Formats a key for messages: first its sublevels, then the rest of the key. */
export function formatStateKey(key: ByteKey): string {
  const { names, rest } = splitSublevelKey(stripKeySpacePrefix(key))
  return JSON.stringify([...names, formatKeyBytes(rest)].join('/'))
}
