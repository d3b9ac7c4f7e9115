import {
  type ByteKey,
  byteKeyToBuffer,
  mergeLayerEntries,
  PrefixedStateView,
  splitSublevelKey,
  type StateAccess,
  toDecodedStateValue,
  WriteLayer
} from '@instar/simulator-runtime/internal'
import type { ReadOnlyStateView, StateView } from '@instar/simulator-runtime'
import { formatValueShort } from '../plain-values.js'

/** The prefix of every key. It mimics the key layout of a real database. */
const prefix = '!state!'
const asBytes = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const

/** The entries of one state, as they are stored. A key begins with the names of its sublevels (nested key spaces). */
export type StoredEntries = ReadonlyMap<ByteKey, Buffer>

export class MemoryState {
  #committed = new WriteLayer()

  static async fromView(view: ReadOnlyStateView): Promise<MemoryState> {
    const copy = new MemoryState()
    const entries = await view.iterator<Buffer, Buffer>(asBytes).all()
    await copy.change(async state => {
      for (const [key, value] of entries) await state.put(key, value, asBytes)
    })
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

  async writeTo(state: StateView): Promise<void> {
    for (const [key, value] of this.entries()) await state.put(byteKeyToBuffer(key), value, asBytes)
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
    return copy
  }

  get size(): number {
    return this.#committed.entries.size
  }

  /** Runs `use` on a copy of the state, and keeps the changes if `use` succeeds. If `use` throws, the state stays unchanged. */
  async change<T>(use: (state: StateView) => T | Promise<T>, onWrite?: (key: ByteKey) => void): Promise<T> {
    const written = new WriteLayer()
    const result = await use(
      new PrefixedStateView(createLayerAccess([this.#committed, written], written, onWrite), prefix)
    )
    this.#committed.merge(written)
    for (const [key, value] of written.entries) if (value === null) this.#committed.entries.delete(key)
    return result
  }

  view(): StateView {
    return new PrefixedStateView(createLayerAccess([this.#committed]), prefix)
  }

  /** Returns all entries as text, in the order of their keys. Equal states give equal text. */
  dump(): string {
    const sorted = [...this.#committed.entries].sort(([a], [b]) => (a < b ? -1 : 1))
    return sorted.map(([key, value]) => `${JSON.stringify(key)}=${value?.toString('latin1') ?? ''}`).join('\n')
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

/** Decodes a value as JSON, the default encoding. Returns the raw bytes if the class uses another encoding. */
export function decodeStoredValue(bytes: Buffer): unknown {
  try {
    return toDecodedStateValue(bytes)
  } catch {
    return bytes
  }
}

/** Formats a key together with the names of its sublevels (nested key spaces), such as `rooms/a`. */
export function formatEntryKey(key: ByteKey): string {
  const { names, rest } = splitSublevelKey(key)
  return [...names, byteKeyToBuffer(rest).toString('utf8')].join('/')
}

export function formatStoredEntries(entries: StoredEntries): string {
  return formatValueShort(new Map([...entries].map(([key, value]) => [formatEntryKey(key), decodeStoredValue(value)])))
}
