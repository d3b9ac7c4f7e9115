import { callsOf, defineUpgrade, Disallowed, type Shadowed, type SimulationContext } from '@instar/simulator-runtime'
import { keyValue, typedKeyValue, type KeyValueEntry, type Lifetime, type Value } from './contracts.ts'
import twin, { TypedKeyValue, type StoredKeyValue } from './v2.ts'

const v1 = callsOf(keyValue)
const v2 = callsOf(typedKeyValue)

/**
 * Serves version 2 while the peer runs version 1. This simulation object stores only the entries that version 1 does not support, such as
 * numbers. The object of version 1 stores all other entries.
 */
class FutureTypedKeyValue extends TypedKeyValue {
  readonly #delegate: SimulationContext<typeof keyValue>['delegate']

  constructor(ctx: SimulationContext<typeof keyValue>) {
    super(ctx)
    this.#delegate = ctx.delegate
  }

  override async put(key: string, value: Value, lifetime: Lifetime): Promise<void> {
    if (typeof value === 'string' && lifetime.ttlMs === undefined) {
      await this.remove(key)
      await this.#delegate.put(key, value)
    } else {
      await super.put(key, value, lifetime)
      await this.#delegate.delete(key)
    }
  }

  override async delete(key: string): Promise<boolean> {
    const wasThere = await super.delete(key)
    await this.#delegate.delete(key)
    return wasThere
  }

  override async get(key: string): Promise<KeyValueEntry | null> {
    const hidden = await super.get(key)
    if (hidden !== null) return hidden
    const value = await this.#delegate.get(key)
    return value === null ? null : { value, expiresAt: null }
  }

  override async list(prefix: string, limit: number): Promise<Array<KeyValueEntry & { key: string }>> {
    const found = await super.list(prefix, limit)
    for (const key of await this.#delegate.list(prefix, limit)) {
      const value = await this.#delegate.get(key)
      if (value !== null) found.push({ key, value, expiresAt: null })
    }
    return found.sort((a, b) => (a.key < b.key ? -1 : 1)).slice(0, limit)
  }

  async $put({ args: [key, text] }: Shadowed<typeof keyValue, 'put'>) {
    await this.remove(key)
    return [v2.put(key, text, {})]
  }

  $delete({ args: [key], result: wasThere }: Shadowed<typeof keyValue, 'delete'>) {
    return wasThere ? [v2.delete(key).answering(true)] : []
  }
}

/** Serves version 1 after the upgrade. It stores nothing, because the object of version 2 has all the data. */
class PastKeyValue {
  private readonly ctx: SimulationContext<typeof typedKeyValue>

  constructor(ctx: SimulationContext<typeof typedKeyValue>) {
    this.ctx = ctx
  }

  put(key: string, text: string): Promise<void> {
    return this.ctx.delegate.put(key, text, {})
  }

  async delete(key: string): Promise<boolean> {
    return (await this.get(key)) === null ? false : this.ctx.delegate.delete(key)
  }

  async get(key: string): Promise<string | null> {
    return textOf(await this.ctx.delegate.get(key))
  }

  async list(prefix: string, limit: number): Promise<string[]> {
    const entries = await this.ctx.delegate.list(prefix, listScanLimit)
    const keys = entries.filter(each => textOf(each) !== null).map(({ key }) => key)
    // Version 2's `list` returns at most 1,000 entries, so matching keys may be missing. Refuse the call rather than return an incomplete
    // list (R8).
    if (keys.length < limit && entries.length === listScanLimit) throw new Disallowed(incompleteListReason)
    return keys.slice(0, limit)
  }

  async $put({ args: [key, value, { ttlMs }], before }: Shadowed<typeof typedKeyValue, 'put'>) {
    if (typeof value === 'string' && ttlMs === undefined) return [v1.put(key, value)]
    return textOf(await before.get(key)) === null ? [] : [v1.delete(key).answering(true)]
  }

  async $delete({ args: [key], before }: Shadowed<typeof typedKeyValue, 'delete'>) {
    return textOf(await before.get(key)) === null ? [] : [v1.delete(key).answering(true)]
  }

  $sweep() {
    return []
  }
}

const listScanLimit = 1000
const incompleteListReason = `the list may be incomplete, because version 2 has ${listScanLimit} or more entries with this prefix: use a longer prefix`

/** Returns the text that version 1 sees. Returns null for an entry that version 1 does not support. */
function textOf(entry: KeyValueEntry | null): string | null {
  return typeof entry?.value === 'string' && entry.expiresAt === null ? entry.value : null
}

export default defineUpgrade({
  from: keyValue,
  to: twin.to,
  future: { model: 'shadowed', implementation: FutureTypedKeyValue },
  past: { model: 'shadowed', implementation: PastKeyValue },
  transform: async ({ oldState, futureState, newState }) => {
    const entries = newState.sublevel<string, StoredKeyValue>('entries')
    for await (const [key, value] of oldState.iterator<string, string>()) await entries.put(key, { value })
    for await (const [key, stored] of futureState.sublevel<string, StoredKeyValue>('entries').iterator()) {
      await entries.put(key, stored)
    }
    const expiry = newState.sublevel('expiry')
    for await (const [at, key] of futureState.sublevel('expiry').iterator()) await expiry.put(at, key)
  }
})
