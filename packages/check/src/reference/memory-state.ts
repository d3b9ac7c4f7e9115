import { isDeclaredLoss } from '@instar/formats'
import {
  type ByteKey,
  byteKeyToBuffer,
  type CollectionType,
  type CollectionTypes,
  type CollectionViews,
  createCollectionViews,
  createNameMatcher,
  createUntypedStateView,
  decodeStoredValue as decodeTaggedValue,
  encodeStoredValue,
  formatKeyBytes,
  LazyStateEntry,
  listIndexDefinitions,
  listRows,
  mergeLayerEntries,
  mountCollections,
  type MountedCollection,
  nameMissingIndexes,
  PrefixedStateView,
  splitSublevelKey,
  type StateAccess,
  toCollectionPrefix,
  toDecodedStateValue,
  WriteLayer
} from '@instar/simulator-runtime/internal'
import type { ObjectContext, ReadOnlyStateView, StateView } from '@instar/simulator-runtime'
import { formatValueShort } from '../plain-values.js'

/** The prefix of every key. It mimics the key layout of a real database. */
const prefix = '!state!'
const asBytes = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const

/** The entries of one state, as they are stored. A key begins with the names of its sublevels. */
export type StoredEntries = ReadonlyMap<ByteKey, Buffer>

/** The two ways in which an author's code reaches one state. */
export interface StateViews {
  readonly state: StateView
  readonly collections: CollectionViews
}

interface BuildOptions {
  readonly onWrite?: (key: ByteKey) => void
  /** If given, a collection takes as much of an invalid entry as fits, as in a rollback, and calls this function. */
  readonly onMisfit?: (() => void) | undefined
}

/** The rows of the indexes that one class declares. */
interface IndexRows {
  readonly types: CollectionTypes
  readonly mounted: readonly MountedCollection[]
  readonly rows: WriteLayer
}

/** A state in memory. It consists of its entries alone. The rows of indexes are computed from them, for the class that uses the state. */
export class MemoryState {
  #committed = new WriteLayer()
  #indexes: IndexRows | undefined
  /** Receives the name of the data, as in {@link toDataName}, whenever a call reads or writes an entry or an index. */
  onAccess: ((name: string) => void) | undefined

  static async fromView(view: ReadOnlyStateView): Promise<MemoryState> {
    const entries = await view.iterator<Buffer, Buffer>(asBytes).all()
    return MemoryState.fromEntries(new Map(entries.map(([key, value]) => [key.toString('latin1'), value])))
  }

  /** Copies all data of a running method. */
  static async fromContext(ctx: ObjectContext, types: CollectionTypes): Promise<MemoryState> {
    const copy = await MemoryState.fromView(ctx.state)
    for (const [name, type] of types)
      for (const [key, value] of (await (ctx.collections as CollectionViews)[name]?.iterator().all()) ?? [])
        copy.#committed.entries.set(prefix + toEntryKey(type, key), encodeStoredValue(value))
    return copy
  }

  static fromEntries(entries: StoredEntries): MemoryState {
    const state = new MemoryState()
    for (const [key, value] of entries) state.#committed.entries.set(prefix + key, value)
    return state
  }

  entries(): StoredEntries {
    return new Map([...this.#committed.entries].map(([key, value]) => [key.slice(prefix.length), value as Buffer]))
  }

  /** Writes all entries into an empty state, as the function `initialize` of a class with these collections does. */
  async writeTo({ state, collections }: StateViews, types: CollectionTypes): Promise<void> {
    for (const [key, value] of this.entries()) {
      const found = findCollection(types, key)
      if (found === undefined) await state.put(byteKeyToBuffer(key), value, asBytes)
      else await collections[found.type.name]?.put(found.type.decodeKey(found.key), decodeTaggedValue(value))
    }
  }

  equals(other: MemoryState): boolean {
    const isSame = ([key, value]: [ByteKey, Buffer | null]): boolean =>
      other.#committed.get(key)?.equals(value as Buffer) === true
    return this.size === other.size && [...this.#committed.entries].every(isSame)
  }

  /** The total size of all keys and values, in bytes. */
  get bytes(): number {
    let bytes = 0
    for (const [key, value] of this.#committed.entries) bytes += key.length + (value?.length ?? 0)
    return bytes
  }

  copy(): MemoryState {
    const copy = new MemoryState()
    copy.#committed.merge(this.#committed)
    if (this.#indexes === undefined) return copy
    copy.#indexes = { ...this.#indexes, rows: new WriteLayer() }
    copy.#indexes.rows.merge(this.#indexes.rows)
    return copy
  }

  get size(): number {
    return this.#committed.entries.size
  }

  /** Returns the views of a query. */
  read(types: CollectionTypes): StateViews {
    const { mounted, rows } = this.#indexesFor(types)
    return this.#createViews(createLayerAccess([this.#committed, rows]), mounted)
  }

  /** Runs `use` with the views of a command, and keeps the changes if `use` succeeds. If `use` throws, the state stays unchanged. After a redirect, `use` calls `discardLaterWrites`. */
  async change<T>(
    types: CollectionTypes,
    use: (views: StateViews, discardLaterWrites: () => void) => T | Promise<T>
  ): Promise<T> {
    const [{ mounted, rows }, written] = [this.#indexesFor(types), new WriteLayer()]
    const views = this.#createViews(createLayerAccess([this.#committed, rows, written], written), mounted)
    let kept = written.entries
    const result = await use(views, () => (kept = new Map(kept)))
    for (const [key, value] of kept) {
      const { entries } = key.startsWith(prefix) ? this.#committed : rows
      if (value === null) entries.delete(key)
      else entries.set(key, value)
    }
    return result
  }

  /** Returns the views with which a transform reads its input. There, `state` also shows the entries of the collections. */
  inspect(types: CollectionTypes): StateViews {
    const state = new PrefixedStateView(createLayerAccess([this.#committed]), prefix)
    return { state, collections: this.read(types).collections }
  }

  /** Builds a state with the views that a transform has of its output. There, the collections have no indexes. */
  static async build(
    types: CollectionTypes,
    use: (views: StateViews) => unknown,
    { onWrite, onMisfit }: BuildOptions = {}
  ): Promise<MemoryState> {
    const built = new MemoryState()
    const { entries } = built.#committed
    const access = createLayerAccess([built.#committed], built.#committed, onWrite)
    const collections = createCollectionViews(access, mountCollections(types, prefix), onMisfit)
    await use({ state: new PrefixedStateView(access, prefix), collections })
    for (const [key, value] of entries) if (value === null) entries.delete(key)
    return built
  }

  /** Returns all entries as text, in the order of their keys. Equal states give equal text. */
  dump(): string {
    const sorted = [...this.#committed.entries].sort(([a], [b]) => (a < b ? -1 : 1))
    return sorted.map(([key, value]) => `${JSON.stringify(key)}=${value?.toString('latin1') ?? ''}`).join('\n')
  }

  #createViews(plain: StateAccess, mounted: readonly MountedCollection[]): StateViews {
    const access = this.onAccess === undefined ? plain : observeAccess(plain, mounted, this.onAccess)
    return {
      state: createUntypedStateView(access, prefix, mounted),
      collections: createCollectionViews(access, mounted)
    }
  }

  #indexesFor(types: CollectionTypes): IndexRows {
    if (this.#indexes?.types === types) return this.#indexes
    const spaces = nameMissingIndexes(listIndexDefinitions(types), 'index', {}, () => 0)
    const [mounted, rows] = [mountCollections(types, prefix, spaces), new WriteLayer()]
    for (const { prefix: start, indexes } of mounted.filter(each => each.indexes.length > 0))
      for (const [whole, value] of this.#committed.entries) {
        if (!whole.startsWith(start)) continue
        const key = whole.slice(start.length)
        for (const { row } of listRows(indexes, key, value)) rows.entries.set(row, byteKeyToBuffer(key))
      }
    return (this.#indexes = { types, mounted, rows })
  }
}

function observeAccess(
  access: StateAccess,
  mounted: readonly MountedCollection[],
  onAccess: (name: string) => void
): StateAccess {
  const note = (key: ByteKey): ByteKey => {
    const isIndexOf = ({ indexes }: MountedCollection): boolean => indexes.some(each => key.startsWith(each.prefix))
    onAccess(key.startsWith(prefix) ? toDataName(key.slice(prefix.length)) : (mounted.find(isIndexOf)?.type.name ?? ''))
    return key
  }
  return {
    ...access,
    read: key => access.read(note(key)),
    write: (key, value) => access.write(note(key), value),
    entries(range, reverse, limit) {
      note(range.lower)
      return access.entries(range, reverse, limit)
    }
  }
}

function createLayerAccess(
  layers: readonly WriteLayer[],
  written?: WriteLayer,
  onWrite?: (key: ByteKey) => void
): StateAccess {
  return {
    read: key => layers.findLast(layer => layer.entries.has(key))?.get(key) ?? undefined,
    write(key, value) {
      if (written === undefined) throw new TypeError('this state is only read')
      onWrite?.(key)
      written.entries.set(key, value)
    },
    entries(range, reverse, limit) {
      const found = mergeLayerEntries(layers, range, reverse).filter(
        (each): each is [string, Buffer] => each[1] !== null
      )
      const left = (limit < 0 ? found : found.slice(0, limit)).reverse()
      return {
        next: async count => left.splice(-count).reverse(),
        close: async () => undefined
      }
    },
    // These hooks do nothing, because an operation in memory cannot be interrupted.
    begin: () => undefined,
    end: () => undefined
  }
}

/** Returns the collection of a stored key, and the rest of that key. Returns `undefined` for untyped data. */
export function findCollection(
  types: CollectionTypes,
  stored: ByteKey
): { readonly type: CollectionType; readonly key: ByteKey } | undefined {
  const type = types.get(splitSublevelKey(stored).names[0] ?? '')
  return type && { type, key: stored.slice(toCollectionPrefix('', type.name).length) }
}

/** Returns the stored key of an entry of a collection. */
export function toEntryKey(type: CollectionType, key: unknown): ByteKey {
  return toCollectionPrefix('', type.name) + type.encodeKey(key)
}

/** Names the data to which a key belongs, as `drops` does: its outermost sublevel, or else the key up to its first `:` or `/`. */
export function toDataName(key: ByteKey): string {
  const { names, rest } = splitSublevelKey(key)
  return names[0] ?? byteKeyToBuffer(rest.replace(/[:/].*/s, '')).toString()
}

/** Returns a function that says whether `drops` names an entry: by its sublevel or its prefix, or as a derived upgrade matches names. */
export function createDropMatcher(drops: readonly string[] = []): (key: ByteKey) => boolean {
  const matches = createNameMatcher(drops)
  return key => isDeclaredLoss(drops, toDataName(key)) || matches(new LazyStateEntry(key, Buffer.of()))
}

/** Decodes a value as JSON, the default encoding. Returns the raw bytes if the class uses another encoding. */
export function decodeJsonValue(bytes: Buffer): unknown {
  try {
    return toDecodedStateValue(bytes)
  } catch {
    return bytes
  }
}

/** Like {@link decodeJsonValue}, but also restores the dates, bytes and bigints of a collection. */
export function decodeStoredValue(bytes: Buffer): unknown {
  try {
    return decodeTaggedValue(bytes)
  } catch {
    return bytes
  }
}

/** Formats a key together with the names of its sublevels, such as `rooms/a`. */
export function formatEntryKey(key: ByteKey): string {
  const { names, rest } = splitSublevelKey(key)
  return [...names, formatKeyBytes(rest)].join('/')
}

export function formatStoredEntries(entries: StoredEntries): string {
  return formatValueShort(new Map([...entries].map(([key, value]) => [formatEntryKey(key), decodeStoredValue(value)])))
}
