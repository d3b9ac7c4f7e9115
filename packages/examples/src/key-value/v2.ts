import {
  callsOf,
  defineClass,
  defineUpgrade,
  type ObjectContext,
  type ObjectOf,
  type Shadowed,
  type StateView
} from '@instar/simulator-runtime'
import { keyValue, typedKeyValue, type KeyValueEntry, type Lifetime, type Value } from './contracts.ts'
import v1Class, { KeyValue, toPrefixRange } from './v1.ts'

/** A stored value. Without `expiresAt`, it never expires. */
export interface StoredKeyValue {
  readonly value: Value
  readonly expiresAt?: number
}

/**
 * Version 2 of the key-value store. The state has two parts:
 * - `!entries!<key>` stores the value and its expiry time.
 * - `!expiry!<time> <key>` indexes the keys by expiry time, so that `sweep` finds expired values quickly.
 */
export class TypedKeyValue implements ObjectOf<typeof typedKeyValue> {
  readonly #entries: StateView<string, StoredKeyValue>
  readonly #expiry: StateView<string, string>

  protected readonly ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.ctx = ctx
    this.#entries = ctx.state.sublevel<string, StoredKeyValue>('entries')
    this.#expiry = ctx.state.sublevel<string, string>('expiry')
  }

  async put(key: string, value: Value, { ttlMs }: Lifetime): Promise<void> {
    await this.remove(key)
    if (ttlMs === undefined) return this.#entries.put(key, { value })
    const expiresAt = this.ctx.now() + ttlMs
    await this.#entries.put(key, { value, expiresAt })
    await this.#expiry.put(toExpiryIndexKey(key, expiresAt), key)
  }

  async delete(key: string): Promise<boolean> {
    const wasThere = (await this.get(key)) !== null
    await this.remove(key)
    return wasThere
  }

  async sweep(limit: number): Promise<string[]> {
    // Append `!` to include values that expire exactly now: their index keys are `<time> <key>`, and a space sorts before `!`.
    const expired = await this.#expiry.values({ lt: `${toSortableNumberKey(this.ctx.now())}!`, limit }).all()
    for (const key of expired) await this.remove(key)
    return expired
  }

  async get(key: string): Promise<KeyValueEntry | null> {
    const stored = await this.#entries.get(key)
    return stored === undefined || hasValueExpired(stored, this.ctx.now()) ? null : toEntry(stored)
  }

  async list(prefix: string, limit: number): Promise<Array<KeyValueEntry & { key: string }>> {
    const found: Array<KeyValueEntry & { key: string }> = []
    for await (const [key, stored] of this.#entries.iterator(toPrefixRange(prefix))) {
      if (hasValueExpired(stored, this.ctx.now())) continue
      found.push({ key, ...toEntry(stored) })
      if (found.length === limit) break
    }
    return found
  }

  protected async remove(key: string): Promise<void> {
    const stored = await this.#entries.get(key)
    if (stored?.expiresAt !== undefined) await this.#expiry.del(toExpiryIndexKey(key, stored.expiresAt))
    await this.#entries.del(key)
  }
}

/** Pads a time so that string order matches numeric order. 16 digits are enough for every safe integer. */
export function toSortableNumberKey(ms: number): string {
  return String(ms).padStart(16, '0')
}

/** Returns the key of the index entry with which `sweep` finds an expired value. */
export function toExpiryIndexKey(key: string, expiresAt: number, version?: number): string {
  return `${toSortableNumberKey(expiresAt)} ${key}${version === undefined ? '' : ` ${version}`}`
}

export function hasValueExpired({ expiresAt }: { readonly expiresAt?: number }, now: number): boolean {
  return expiresAt !== undefined && expiresAt <= now
}

function toEntry({ value, expiresAt = null }: { value: Value; expiresAt?: number | null }): KeyValueEntry {
  return { value, expiresAt }
}

const v1 = callsOf(keyValue)
const v2 = callsOf(typedKeyValue)

/**
 * Serves version 2 until the upgrade. Version 1 supports only non-expiring strings, and treats a key with any other value as missing: `get`
 * returns null, `delete` does nothing, and `put` replaces the value. As a result, version 1 can serve every call, and its results do not
 * depend on the clock.
 */
class FutureTypedKeyValue extends TypedKeyValue {
  async $put({ args: [key, text] }: Shadowed<typeof keyValue, 'put'>) {
    await this.put(key, text, {})
    return [v2.put(key, text, {})]
  }

  async $delete({ args: [key], result: wasThere }: Shadowed<typeof keyValue, 'delete'>) {
    // Version 1's `delete` does nothing if version 1 cannot see the key. In that case, keep any value that exists only in version 2.
    if (!wasThere) return []
    await this.delete(key)
    return [v2.delete(key).answering(true)]
  }
}

class PastKeyValue extends KeyValue {
  async $put({ args: [key, value, { ttlMs }] }: Shadowed<typeof typedKeyValue, 'put'>) {
    if (typeof value !== 'string' || ttlMs !== undefined) return this.#without(key)
    await this.put(key, value)
    return [v1.put(key, value)]
  }

  $delete({ args: [key] }: Shadowed<typeof typedKeyValue, 'delete'>) {
    return this.#without(key)
  }

  /**
   * Runs after `sweep` of version 2 and does nothing: `sweep` deletes only expired values, and version 1 never has values that can expire.
   */
  $sweep() {
    return []
  }

  async #without(key: string) {
    return (await this.delete(key)) ? [v1.delete(key).answering(true)] : []
  }
}

export default defineUpgrade({
  from: v1Class,
  to: defineClass(typedKeyValue, TypedKeyValue),
  twin: {
    map: ({ key, value }, { newState }) => newState.sublevel('entries').put(key, { value }),
    future: FutureTypedKeyValue,
    past: PastKeyValue
  }
})
