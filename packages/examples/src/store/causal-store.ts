import { callsOf, defineClass, defineUpgrade } from '@instar/simulator-runtime'
import type { ObjectContext, ObjectOf, Shadowed } from '@instar/simulator-runtime'
import { causalStore, store, type Sibling, type TimestampedValue, type VersionVector } from './contracts.ts'
import { majority, Replica, ringOf } from './replica.ts'
import type { Ring } from './ring.ts'
import { listUnreplacedWrites, mergeVersionVectors, toSibling } from './siblings.ts'
import { Store } from './store.ts'

/** Sends a write to the three stores that own the key, and returns when two of them have stored it. */
export async function replicateToOwners(ctx: ObjectContext, key: string, write: Sibling): Promise<void> {
  const ring = ringOf(ctx, causalStore)
  await majority(ring.ownersOf(key).map(id => ctx.peer(id, causalStore).merge(ring.id, key, [write])))
}

/** Returns all conflicting values of a key, latest first. It also returns the version vector that a write must pass to replace them. */
export async function readFromMajority(
  ctx: ObjectContext,
  key: string
): Promise<{ values: string[]; seen: VersionVector }> {
  const ring = ringOf(ctx, causalStore)
  const answers = await majority(ring.readersOf(key).map(id => ctx.peer(id, causalStore).siblings(ring.id, key)))
  const siblings = listUnreplacedWrites(answers.flat())
  return { values: siblings.map(({ value }) => value), seen: mergeVersionVectors(siblings) }
}

/**
 * Version 2 of the store: a write replaces only the values that its writer has seen. The state has a list of siblings (conflicting writes)
 * for each key.
 */
export class CausalStore extends Replica implements ObjectOf<typeof causalStore> {
  protected readonly contract = causalStore

  write(key: string, value: string, writer: string, seen: VersionVector): Promise<void> {
    // A write's timestamp must be later than those of all writes that its writer has seen, even if this machine's clock is behind.
    const time = Math.max(this.ctx.now(), ...Object.values(seen).map(each => each + 1))
    return this.replicate(key, { value, time, writer, seen: { ...seen, [writer]: time } })
  }

  read(key: string): Promise<{ values: string[]; seen: VersionVector }> {
    return readFromMajority(this.ctx, key)
  }

  async merge(ringId: number, key: string, writes: Sibling[]): Promise<void> {
    await this.ctx.state.put(key, listUnreplacedWrites([...(await this.siblings(ringId, key)), ...writes]))
  }

  async siblings(ringId: number, key: string): Promise<Sibling[]> {
    this.assertRing(ringId)
    return (await this.ctx.state.get<string, Sibling[]>(key)) ?? []
  }

  protected replicate(key: string, write: Sibling): Promise<void> {
    return replicateToOwners(this.ctx, key, write)
  }

  protected async sendCopy(to: string, ring: Ring, key: string): Promise<void> {
    const siblings = await this.ctx.self(causalStore).siblings(ring.id, key)
    if (siblings.length > 0) await this.ctx.peer(to, causalStore).merge(ring.id, key, siblings)
  }
}

// The two classes below keep this invariant: for each key, the entry of version 1 equals the latest sibling of version 2.

/** Serves version 2 at a store that has not upgraded yet. */
export class FutureStore extends CausalStore {
  async $keep({ args: [ringId, key, entry] }: Shadowed<typeof store, 'keep'>) {
    await this.merge(ringId, key, [toSibling(entry)])
    return [callsOf(causalStore).merge(ringId, key, [toSibling(entry)])]
  }

  async $forget({ args }: Shadowed<typeof store, 'forget'>) {
    await this.forget(...args)
    return [callsOf(causalStore).forget(...args)]
  }

  $startRepair() {
    return []
  }
}

/** Serves version 1 at a store that has upgraded. */
export class PastStore extends Store {
  async $merge({ args: [ringId, key, writes] }: Shadowed<typeof causalStore, 'merge'>) {
    const entries = writes.map(({ value, time }) => ({ value, time }))
    for (const entry of entries) await this.keep(ringId, key, entry)
    return entries.map(entry => callsOf(store).keep(ringId, key, entry))
  }

  async $forget({ args }: Shadowed<typeof causalStore, 'forget'>) {
    await this.forget(...args)
    return [callsOf(store).forget(...args)]
  }

  $startRepair() {
    return []
  }
}

export default defineUpgrade({
  from: store,
  to: defineClass(causalStore, CausalStore, { onMembersChanged: 'startRepair' }),
  twin: {
    map: ({ key, value }, { newState }) => newState.put(key, [toSibling(value as TimestampedValue)]),
    future: FutureStore,
    past: PastStore
  }
})
