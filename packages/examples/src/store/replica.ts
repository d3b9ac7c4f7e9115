import { Failed, type Contract, type ObjectContext } from '@instar/simulator-runtime'
import type { repairMethods } from './contracts.ts'
import { hashToUint32, replicationFactor, Ring } from './ring.ts'

/** The error reason of a call between two peers that know different lists of stores, as happens just after a store joins or leaves. */
export const ringIsChangingReason = 'the list of stores is changing; try again'

/** Returns the ring of the stores that this peer knows. @throws Failed if the stores are too few */
export function ringOf(ctx: ObjectContext, contract: Contract): Ring {
  const stores = ctx.members(contract).map(({ id }) => id)
  if (stores.length < replicationFactor)
    throw new Failed(`the service needs ${replicationFactor} stores, and has ${stores.length}`)
  return new Ring(stores)
}

/** Returns the results as soon as a majority of the calls has succeeded. The other calls continue in the background. */
export function majority<T>(calls: readonly Promise<T>[]): Promise<T[]> {
  const { promise, resolve, reject } = Promise.withResolvers<T[]>()
  const answers: T[] = []
  let failures = 0
  for (const call of calls) {
    call.then(
      answer => answers.push(answer) > calls.length / 2 && resolve([...answers]),
      (error: unknown) => ++failures >= calls.length / 2 && reject(error)
    )
  }
  return promise
}

type Digests = [key: string, hash: number][]

/**
 * The base class of a store. It repairs missing replicas, so that each key has three copies again. It does not depend on how values are
 * stored, so both versions extend it.
 */
export abstract class Replica {
  protected readonly ctx: ObjectContext
  protected abstract readonly contract: Contract<string, typeof repairMethods>

  constructor(ctx: ObjectContext) {
    this.ctx = ctx
  }

  /**
   * Starts the timer that periodically repairs missing replicas. Instar calls this method when the store starts for the first time, and
   * whenever the members change. Because the repair repeats, it also updates a store that has missed writes.
   */
  startRepair(): void {
    this.ctx.setTimer('repair', this.contract, { afterMs: 0, everyMs: 5000, anyVersion: true }).repair()
  }

  /** Sends each other store the keys that it should have but lacks. Then deletes the local keys that this store no longer owns. */
  async repair(): Promise<void> {
    const { ctx, contract } = this
    const digests = await ctx.self(contract).digests()
    if (digests.length === 0) return
    const ring = ringOf(ctx, contract)
    const fill = async (id: string) => {
      const owned = digests.filter(([key]) => ring.ownersOf(key).includes(id))
      if (id === ctx.id || owned.length === 0) return
      for (const key of await ctx.peer(id, contract).lacks(ring.id, owned)) await this.sendCopy(id, ring, key)
    }
    const results = await Promise.allSettled(ring.stores.map(fill))
    // Drop no keys if a store was unreachable, because it may still need this store's copies. The next run tries again.
    if (results.some(({ status }) => status === 'rejected')) return
    for (const [key] of digests) if (!ring.ownersOf(key).includes(ctx.id)) await ctx.self(contract).forget(ring.id, key)
  }

  async digests(): Promise<Digests> {
    const entries = await this.ctx.state.iterator().all()
    return entries.map(([key, stored]) => [key, digestOf(stored)])
  }

  /** Returns the keys from `digests` that this store lacks, or for which it has different data. */
  async lacks(ringId: number, digests: Digests): Promise<string[]> {
    this.assertRing(ringId)
    const stored = await this.ctx.state.getMany(digests.map(([key]) => key))
    return digests.filter(([, digest], i) => digest !== digestOf(stored[i])).map(([key]) => key)
  }

  async forget(ringId: number, key: string): Promise<void> {
    this.assertRing(ringId)
    await this.ctx.state.del(key)
  }

  /**
   * Refuses a caller that knows a different list of stores. A read majority and a write majority are sure to overlap only if both use the
   * same list.
   */
  protected assertRing(ringId: number): void {
    if (ringId !== ringOf(this.ctx, this.contract).id) throw new Failed(ringIsChangingReason)
  }

  /** Sends this store's copy of a key to another store. */
  protected abstract sendCopy(to: string, ring: Ring, key: string): Promise<void>
}

function digestOf(stored: unknown): number {
  return hashToUint32(JSON.stringify(stored ?? null))
}
