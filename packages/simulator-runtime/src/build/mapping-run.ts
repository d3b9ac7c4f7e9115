import type { Database } from '@instar/disk/level'
import { withinSpace } from '../state/spaces.js'
import type { Access } from '../state/access.js'
import { toBytes, type ByteKey } from '../state/layer.js'
import { partsOf, storedEntries } from '../state/merged-entries.js'
import { prefixRange } from '../state/view.js'
import type { BuildAccess } from './build-access.js'
import { type StateMapping, pathOf } from './state-mapping.js'

export interface MappingRunInit {
  readonly stateMapping: StateMapping
  /** Returns the current value of a key in the old states. */
  readonly read: (key: ByteKey) => Buffer | undefined
  readonly built: BuildAccess
}

/** Thrown if two old entries map to the same key of the new state. The stored value would otherwise depend on the conversion order. */
export class MappingConflict extends Error {
  /** @param owner the key of the entry that wrote first */
  constructor(
    readonly owner: ByteKey,
    readonly key: ByteKey
  ) {
    super(`the entries ${shown(owner)} and ${shown(key)} write the same key of the new state`)
  }
}

const readsMax = 1_000_000

/**
 * Calls the author's conversion function and tracks which entry wrote which keys (§8), so that a changed entry's output can be replaced.
 *
 * Most entries write only their own key and need no tracking. For the others, the database holds two kinds of notes. A `k!` note lists the
 * keys that an entry wrote. An `o!` note names the entry that wrote a key.
 */
export class MappingRun {
  readonly #init: MappingRunInit
  /** Maps each key to the entries whose conversion has read that key. */
  readonly #readers = new Map<ByteKey, Set<ByteKey>>()
  #reads = 0
  /** True once the database holds notes about which entry wrote which keys. Until then, lookups of notes are skipped. */
  #noted = false

  constructor(init: MappingRunInit) {
    this.#init = init
  }

  readersOf(key: ByteKey): ReadonlySet<ByteKey> {
    return this.#readers.get(key) ?? noReaders
  }

  /**
   * Converts one entry and stores the output. The caller must first remove the entry's earlier output.
   *
   * @param isMapped returns whether an entry has already been converted
   * @throws MappingConflict before anything is written; also rethrows errors from the author's function
   */
  async map(key: ByteKey, value: Buffer, isMapped: (key: ByteKey) => boolean): Promise<void> {
    const { built, stateMapping } = this.#init
    const home = stateMapping.homeOf(key)
    const writes = await this.#ask(key, value)
    for (const written of writes.keys()) this.#assertFree(written, key, isMapped)
    for (const [written, bytes] of writes) {
      built.gather(written, bytes)
      if (written !== home) this.#note(`o!${written}`, Buffer.from(key, 'latin1'))
    }
    if (home !== undefined && writes.size === 1 && writes.has(home)) {
      if (this.#noted && this.#notes(`k!${key}`) !== undefined) this.#note(`k!${key}`, null)
    } else this.#note(`k!${key}`, Buffer.from(JSON.stringify([...writes.keys()])))
  }

  retract(key: ByteKey): void {
    const { built, stateMapping } = this.#init
    const home = stateMapping.homeOf(key)
    for (const written of this.#writesOf(key)) {
      if (written === home && this.#ownerOf(written) !== undefined) continue
      built.gather(written, stateMapping.initial.get(written) ?? null)
      if (written !== home) this.#note(`o!${written}`, null)
    }
    this.#note(`k!${key}`, Buffer.from('[]'))
  }

  /**
   * Yields the dropped entries under the prefix `source`: those whose conversion wrote nothing, and which no other entry's conversion read.
   * Flush the build first.
   */
  async *listDropped(db: Database, source: ByteKey): AsyncGenerator<ByteKey> {
    const { stateMapping } = this.#init
    const notes = `${stateMapping.notes}k!`
    const listsWrites = (note: Buffer | undefined): boolean => note !== undefined && note.toString() !== '[]'
    for await (const part of partsOf(storedEntries(db, prefixRange(notes + source))))
      for (const [noteKey, note] of part) {
        const key = noteKey.slice(notes.length)
        const readers = this.readersOf(key)
        if (listsWrites(note) || readers.size > (readers.has(key) ? 1 : 0)) continue
        // The conversion of the related entry (`usuallyReadBy`) may have read this entry without tracking. So this entry is not dropped if
        // that conversion wrote anything.
        const related = stateMapping.sources.length > 1 ? stateMapping.usuallyReadBy(key) : undefined
        if (related === undefined || !listsWrites(db.getSync(toBytes(notes + related)))) yield key
      }
  }

  async #ask(key: ByteKey, value: Buffer): Promise<Map<ByteKey, Buffer>> {
    const { stateMapping, read } = this.#init
    const writes = new Map<ByteKey, Buffer>()
    let isOver = false
    const assertOpen = (): void => {
      if (isOver) throw new TypeError('the mapping of this entry has ended')
    }
    const old: Access = {
      ...byKeyOnly,
      read: other => {
        assertOpen()
        this.#remember(other, key)
        return read(other)
      }
    }
    const made: Access = {
      ...byKeyOnly,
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

  #remember(read: ByteKey, reader: ByteKey): void {
    if (this.#init.stateMapping.usuallyReadBy(reader) === read) return
    const readers = this.#readers.get(read) ?? new Set()
    if (readers.has(reader)) return
    if (++this.#reads > readsMax) throw new RangeError(`the mapping reads more than ${readsMax} other entries`)
    readers.add(reader)
    this.#readers.set(read, readers)
  }

  #assertFree(written: ByteKey, key: ByteKey, isMapped: (key: ByteKey) => boolean): void {
    const { read, stateMapping } = this.#init
    const owner = this.#ownerOf(written)
    if (owner !== undefined && owner !== key) throw new MappingConflict(owner, key)
    if (owner === key || written === stateMapping.homeOf(key)) return
    const resident = stateMapping.sourceOf(written)
    if (resident === undefined || !isMapped(resident) || read(resident) === undefined) return
    if (this.#writesOf(resident).includes(written)) throw new MappingConflict(resident, key)
  }

  #writesOf(key: ByteKey): readonly ByteKey[] {
    const noted = this.#noted ? this.#notes(`k!${key}`) : undefined
    if (noted !== undefined) return JSON.parse(noted.toString()) as ByteKey[]
    const home = this.#init.stateMapping.homeOf(key)
    return home === undefined ? [] : [home]
  }

  /**
   * Returns the key of the old entry whose conversion wrote `written`, or `undefined` if none is recorded. Entries that keep their key are
   * not recorded.
   */
  #ownerOf(written: ByteKey): ByteKey | undefined {
    return this.#noted ? this.#notes(`o!${written}`)?.toString('latin1') : undefined
  }

  #notes(key: ByteKey): Buffer | undefined {
    return this.#init.built.read(this.#init.stateMapping.notes + key)
  }

  #note(key: ByteKey, value: Buffer | null): void {
    this.#noted = true
    this.#init.built.gather(this.#init.stateMapping.notes + key, value)
  }
}

const noReaders: ReadonlySet<ByteKey> = new Set()

const byKeyOnly: Access = {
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
export function shown(key: ByteKey): string {
  const { names, rest } = pathOf(withinSpace(key))
  return JSON.stringify([...names, Buffer.from(rest, 'latin1').toString('utf8')].join('/'))
}
