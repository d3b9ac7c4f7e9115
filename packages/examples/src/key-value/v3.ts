import {
  callsOf,
  defineClass,
  defineUpgrade,
  Failed,
  type ObjectContext,
  type ObjectOf,
  type Shadowed,
  type StateView
} from '@instar/simulator-runtime'
import { causalKeyValue, siblingsMax, typedKeyValue, type Lifetime, type Sibling, type Value } from './contracts.ts'
import { toPrefixRange } from './v1.ts'
import v2Upgrade, {
  hasValueExpired,
  toExpiryIndexKey,
  toSortableNumberKey,
  TypedKeyValue,
  type StoredKeyValue
} from './v2.ts'

/** One value of a key, or a deletion marker if `value` is absent. Markers are kept only while the key also has other values. */
export interface VersionedWrite extends Partial<StoredKeyValue> {
  readonly version: number
}

/**
 * Version 3 of the key-value store. The state has three parts:
 * - `!writes!<key>` stores all values of the key, oldest first. A key usually has one value.
 * - `!expiry!<time> <key> <version>` indexes the values by expiry time, so that `sweep` finds expired values quickly.
 * - `version` stores the sequence number of the last write.
 */
export class CausalKeyValue implements ObjectOf<typeof causalKeyValue> {
  readonly #writes: StateView<string, readonly VersionedWrite[]>
  readonly #expiry: StateView<string, { key: string; version: number }>

  protected readonly ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.ctx = ctx
    this.#writes = ctx.state.sublevel<string, readonly VersionedWrite[]>('writes')
    this.#expiry = ctx.state.sublevel<string, { key: string; version: number }>('expiry')
  }

  async put(key: string, value: Value, { ttlMs, context }: Lifetime & { context: number[] }): Promise<number> {
    const before = await this.writesOf(key)
    const unseen = before.filter(({ version }) => !context.includes(version))
    if (unseen.length >= siblingsMax) throw new Failed(`${key} has ${siblingsMax} values in conflict`)
    const version = await this.#nextVersion()
    const expiry = ttlMs === undefined ? {} : { expiresAt: this.ctx.now() + ttlMs }
    await this.#replace(key, before, [...unseen, { version, value, ...expiry }])
    return version
  }

  async delete(key: string, context: number[]): Promise<boolean> {
    const before = await this.writesOf(key)
    const seen = before.filter(({ version }) => context.includes(version))
    if (seen.length === 0) return false
    const unseen = before.filter(each => !seen.includes(each))
    // This deletion conflicts with values that the client has not read. Store a deletion marker, so that readers see the conflict.
    await this.#replace(key, before, [...unseen, { version: await this.#nextVersion() }])
    return seen.some(each => this.#hasLiveValue(each))
  }

  async resolve(key: string, version: number): Promise<void> {
    const before = await this.writesOf(key)
    const chosen = before.find(each => each.version === version && this.#hasLiveValue(each))
    if (chosen === undefined) throw new Failed(`${key} has no value of version ${version}`)
    await this.#replace(key, before, [chosen])
  }

  async sweep(limit: number): Promise<Array<{ key: string; version: number }>> {
    const expired = await this.#expiry.values({ lt: `${toSortableNumberKey(this.ctx.now())}!`, limit }).all()
    for (const { key, version } of expired) {
      const before = await this.writesOf(key)
      // Replace the expired value with a deletion marker. Without the marker, an older value of the key would become the newest.
      const after = before.map(each => (each.version === version ? { version } : each))
      await this.#replace(key, before, after)
    }
    return expired
  }

  async get(key: string): Promise<{ values: Sibling[]; context: number[] }> {
    const writes = await this.writesOf(key)
    const context = writes.map(({ version }) => version)
    if (!writes.some(each => this.#hasLiveValue(each))) return { values: [], context }
    const values = writes.map(each => {
      const { version, value = null, expiresAt = null } = this.#hasLiveValue(each) ? each : { version: each.version }
      return { version, value, expiresAt }
    })
    return { values, context }
  }

  async list(prefix: string, limit: number): Promise<string[]> {
    const keys: string[] = []
    for await (const [key, writes] of this.keysWithWrites(prefix)) {
      if (!writes.some(each => this.#hasLiveValue(each))) continue
      keys.push(key)
      if (keys.length === limit) break
    }
    return keys
  }

  protected async writesOf(key: string): Promise<readonly VersionedWrite[]> {
    return (await this.#writes.get(key)) ?? []
  }

  protected keysWithWrites(prefix: string): AsyncIterable<[string, readonly VersionedWrite[]]> {
    return this.#writes.iterator<string, readonly VersionedWrite[]>(toPrefixRange(prefix))
  }

  protected setWrites(
    key: string,
    _before: readonly VersionedWrite[],
    after: readonly VersionedWrite[]
  ): Promise<void> {
    return after.length === 0 ? this.#writes.del(key) : this.#writes.put(key, after)
  }

  async #replace(key: string, before: readonly VersionedWrite[], written: readonly VersionedWrite[]): Promise<void> {
    // If only deletions are left, remove the key.
    const after = written.some(each => each.value !== undefined) ? written : []
    for (const { version, expiresAt } of before) {
      if (expiresAt !== undefined) await this.#expiry.del(toExpiryIndexKey(key, expiresAt, version))
    }
    await this.setWrites(key, before, after)
    for (const { version, expiresAt } of after) {
      if (expiresAt !== undefined) await this.#expiry.put(toExpiryIndexKey(key, expiresAt, version), { key, version })
    }
  }

  async #nextVersion(): Promise<number> {
    const version = ((await this.ctx.state.get<string, number>('version')) ?? 0) + 1
    await this.ctx.state.put('version', version)
    return version
  }

  #hasLiveValue(write: VersionedWrite): write is VersionedWrite & StoredKeyValue {
    return write.value !== undefined && !hasValueExpired(write, this.ctx.now())
  }
}

const v2 = callsOf(typedKeyValue)
const v3 = callsOf(causalKeyValue)

/** The sequence number given to every value that was written before version 3. Later writes get higher numbers. */
export const migratedValueVersion = 0

/**
 * Serves version 3 until the upgrade. Version 2 sees only the newest value of a key, and its commands replace only that value. Conflicting
 * values stay until a client of version 3 ends the conflict. If the newest value is a deletion, the key does not exist for version 2.
 */
class FutureCausalKeyValue extends CausalKeyValue {
  async $put({ args: [key, value, lifetime] }: Shadowed<typeof typedKeyValue, 'put'>) {
    const seen = { ...lifetime, context: await this.#last(key) }
    return [v3.put(key, value, seen).answering(await this.put(key, value, seen))]
  }

  async $delete({ args: [key] }: Shadowed<typeof typedKeyValue, 'delete'>) {
    const context = await this.#last(key)
    return [v3.delete(key, context).answering(await this.delete(key, context))]
  }

  async $sweep({ result: keys }: Shadowed<typeof typedKeyValue, 'sweep'>) {
    const calls = []
    for (const key of keys) {
      const context = await this.#last(key)
      calls.push(v3.delete(key, context).answering(await this.delete(key, context)))
    }
    return calls
  }

  async #last(key: string): Promise<number[]> {
    return (await this.get(key)).context.slice(-1)
  }
}

class PastTypedKeyValue extends TypedKeyValue {
  $put({ args: [key, value, { ttlMs }] }: Shadowed<typeof causalKeyValue, 'put'>) {
    return this.#put(key, value, ttlMs === undefined ? {} : { ttlMs })
  }

  async $delete({ args: [key], before, after }: Shadowed<typeof causalKeyValue, 'delete'>) {
    const [was, is] = [await before.get(key), await after.get(key)]
    return was.context.at(-1) === is.context.at(-1) ? [] : [await this.#delete(key)]
  }

  async $resolve({ args: [key], after }: Shadowed<typeof causalKeyValue, 'resolve'>) {
    const [chosen] = (await after.get(key)).values
    if (chosen === undefined || chosen.value === null) throw new Error(`${key} has no value after resolve`)
    return this.#put(key, chosen.value, chosen.expiresAt === null ? {} : { ttlMs: chosen.expiresAt - this.ctx.now() })
  }

  async $sweep({ result: swept, before }: Shadowed<typeof causalKeyValue, 'sweep'>) {
    const calls = []
    for (const { key, version } of swept) {
      if ((await before.get(key)).context.at(-1) === version) calls.push(await this.#delete(key))
    }
    return calls
  }

  async #put(key: string, value: Value, lifetime: Lifetime) {
    await this.put(key, value, lifetime)
    return [v2.put(key, value, lifetime)]
  }

  async #delete(key: string) {
    return v2.delete(key).answering(await this.delete(key))
  }
}

export default defineUpgrade({
  from: v2Upgrade.to,
  to: defineClass(causalKeyValue, CausalKeyValue),
  drops: ['expiry'],
  twin: {
    map: async ({ sublevel: [name], key, value }, { newState }) => {
      // Skip the old index of expiry times. The code below creates the new index from the entries themselves.
      if (name !== 'entries') return
      const stored = value as StoredKeyValue
      const version = migratedValueVersion
      await newState.sublevel('writes').put(key, [{ version, ...stored }])
      if (stored.expiresAt === undefined) return
      await newState.sublevel('expiry').put(toExpiryIndexKey(key, stored.expiresAt, version), { key, version })
    },
    future: FutureCausalKeyValue,
    past: PastTypedKeyValue
  }
})
