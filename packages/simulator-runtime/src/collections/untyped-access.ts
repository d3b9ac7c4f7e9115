import type { EntryChunkIterator, StateAccess } from '../state/access.js'
import { subtractPrefixes } from '../state/view.js'
import type { ByteKey, ByteKeyRange } from '../state/write-layer.js'
import type { WriteLimits } from '../state/write-limits.js'
import type { MountedCollection } from './catalog.js'

/**
 * The access behind `ctx.state` in a class with collections. It refuses their keys, because a write there would bypass validation and
 * indexes. A range over the whole state skips them.
 */
export class UntypedStateAccess implements StateAccess {
  readonly limits: WriteLimits | undefined
  readonly #access: StateAccess
  readonly #collections: readonly MountedCollection[]

  constructor(access: StateAccess, collections: readonly MountedCollection[]) {
    this.limits = access.limits
    this.#access = access
    this.#collections = collections
  }

  read(key: ByteKey): Buffer | undefined {
    this.#assertUntyped(key)
    return this.#access.read(key)
  }

  write(key: ByteKey, value: Buffer | null): void | Promise<void> {
    this.#assertUntyped(key)
    return this.#access.write(key, value)
  }

  entries(range: ByteKeyRange, reverse: boolean, limit: number): EntryChunkIterator {
    this.#assertUntyped(range.lower)
    const ranges = subtractPrefixes(
      range,
      this.#collections.map(each => each.prefix)
    )
    // Open all iterators now, so that none sees later writes.
    const sources = (reverse ? ranges.reverse() : ranges).map(each => this.#access.entries(each, reverse, limit))
    let at = 0
    return {
      async next(count) {
        for (; at < sources.length; at++) {
          const entries = (await sources[at]?.next(count)) ?? []
          if (entries.length > 0) return entries
        }
        return []
      },
      async close() {
        await Promise.all(sources.map(each => each.close()))
      }
    }
  }

  begin(): void {
    this.#access.begin()
  }

  end(): void {
    this.#access.end()
  }

  #assertUntyped(key: ByteKey): void {
    for (const { prefix, type } of this.#collections)
      if (key.startsWith(prefix))
        throw new TypeError(
          `the sublevel ${type.name} is a collection: use ctx.collections.${type.name}, not ctx.state`
        )
  }
}
