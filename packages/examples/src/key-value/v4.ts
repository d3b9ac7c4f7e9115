import {
  callsOf,
  defineClass,
  defineUpgrade,
  type ObjectContext,
  type ObjectOf,
  type Shadowed,
  type StateView
} from '@instar/simulator-runtime'
import { causalKeyValue, reviewedKeyValue } from './contracts.ts'
import { toPrefixRange } from './v1.ts'
import { toSortableNumberKey, type StoredKeyValue } from './v2.ts'
import v3Upgrade, { CausalKeyValue, type VersionedWrite } from './v3.ts'

type Value = Partial<StoredKeyValue>

/**
 * Version 4 of the key-value store. It stores each value separately, so adding a conflicting value does not rewrite the existing values.
 * The state is the same as in version 3, except that two parts replace `writes`:
 * - `!values!<key> <version>` stores a value and its expiry time.
 * - `!conflicts!<key>` stores the number of values, for keys with several values.
 */
class ReviewedKeyValue extends CausalKeyValue implements ObjectOf<typeof reviewedKeyValue> {
  readonly #values: StateView<string, Value>
  readonly #conflicts: StateView<string, number>

  constructor(ctx: ObjectContext) {
    super(ctx)
    this.#values = ctx.state.sublevel<string, Value>('values')
    this.#conflicts = ctx.state.sublevel<string, number>('conflicts')
  }

  conflicts(prefix: string, limit: number): Promise<string[]> {
    return this.#conflicts.keys({ ...toPrefixRange(prefix), limit }).all()
  }

  protected override async writesOf(key: string): Promise<readonly VersionedWrite[]> {
    const values = await this.#values.iterator({ gt: `${key} `, lt: `${key}!` }).all()
    return values.map(([at, value]) => toWrite(at, value))
  }

  protected override async *keysWithWrites(prefix: string): AsyncGenerator<[string, readonly VersionedWrite[]]> {
    let last: [string, VersionedWrite[]] | undefined
    for await (const [at, value] of this.#values.iterator(toPrefixRange(prefix))) {
      const key = at.slice(0, at.indexOf(' '))
      if (last?.[0] !== key) {
        if (last !== undefined) yield last
        last = [key, []]
      }
      last[1].push(toWrite(at, value))
    }
    if (last !== undefined) yield last
  }

  protected override async setWrites(
    key: string,
    before: readonly VersionedWrite[],
    after: readonly VersionedWrite[]
  ): Promise<void> {
    for (const each of before) {
      if (!after.includes(each)) await this.#values.del(valueKey(key, each))
    }
    for (const each of after) {
      if (!before.includes(each)) await this.#values.put(valueKey(key, each), toValue(each))
    }
    await (after.length > 1 ? this.#conflicts.put(key, after.length) : this.#conflicts.del(key))
  }
}

function valueKey(key: string, { version }: VersionedWrite): string {
  return `${key} ${toSortableNumberKey(version)}`
}

function toWrite(at: string, value: Value): VersionedWrite {
  return { version: Number(at.slice(at.indexOf(' ') + 1)), ...value }
}

function toValue({ version: _, ...value }: VersionedWrite): Value {
  return value
}

const v3 = callsOf(causalKeyValue)
const v4 = callsOf(reviewedKeyValue)

/**
 * Serves version 4 until the upgrade. Both versions have the same commands, so each `$…` method simply runs the command of the same name.
 */
class FutureReviewedKeyValue extends ReviewedKeyValue {
  async $put({ args }: Shadowed<typeof causalKeyValue, 'put'>) {
    return [v4.put(...args).answering(await this.put(...args))]
  }

  async $delete({ args }: Shadowed<typeof causalKeyValue, 'delete'>) {
    return [v4.delete(...args).answering(await this.delete(...args))]
  }

  async $resolve({ args }: Shadowed<typeof causalKeyValue, 'resolve'>) {
    await this.resolve(...args)
    return [v4.resolve(...args)]
  }

  async $sweep({ args }: Shadowed<typeof causalKeyValue, 'sweep'>) {
    return [v4.sweep(...args).answering(await this.sweep(...args))]
  }
}

class PastCausalKeyValue extends CausalKeyValue {
  async $put({ args }: Shadowed<typeof reviewedKeyValue, 'put'>) {
    return [v3.put(...args).answering(await this.put(...args))]
  }

  async $delete({ args }: Shadowed<typeof reviewedKeyValue, 'delete'>) {
    return [v3.delete(...args).answering(await this.delete(...args))]
  }

  async $resolve({ args }: Shadowed<typeof reviewedKeyValue, 'resolve'>) {
    await this.resolve(...args)
    return [v3.resolve(...args)]
  }

  async $sweep({ args }: Shadowed<typeof reviewedKeyValue, 'sweep'>) {
    return [v3.sweep(...args).answering(await this.sweep(...args))]
  }
}

export default defineUpgrade({
  from: v3Upgrade.to,
  to: defineClass(reviewedKeyValue, ReviewedKeyValue),
  twin: {
    map: async ({ sublevel: [name], key, value }, { newState }) => {
      if (name === undefined) return newState.put(key, value)
      if (name === 'expiry') return newState.sublevel(name).put(key, value)
      const writes = value as readonly VersionedWrite[]
      for (const each of writes) await newState.sublevel('values').put(valueKey(key, each), toValue(each))
      if (writes.length > 1) await newState.sublevel('conflicts').put(key, writes.length)
    },
    future: FutureReviewedKeyValue,
    past: PastCausalKeyValue
  }
})
