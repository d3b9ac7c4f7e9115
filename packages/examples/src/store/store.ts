import { defineClass, type ObjectContext, type ObjectOf } from '@instar/simulator-runtime'
import { store, type TimestampedValue } from './contracts.ts'
import { majority, Replica, ringOf } from './replica.ts'
import type { Ring } from './ring.ts'

/** Sends a value to the three stores that own the key, and returns when two of them have stored it. */
export async function put(ctx: ObjectContext, key: string, value: string): Promise<void> {
  const ring = ringOf(ctx, store)
  const entry = { value, time: ctx.now() }
  await majority(ring.ownersOf(key).map(id => ctx.peer(id, store).keep(ring.id, key, entry)))
}

/** Reads a key from a majority of its stores, and returns the latest of their values. */
export async function getLatestValue(ctx: ObjectContext, key: string): Promise<string | null> {
  const ring = ringOf(ctx, store)
  const entries = await majority(ring.readersOf(key).map(id => ctx.peer(id, store).fetch(ring.id, key)))
  return entries.filter(each => each !== null).sort(latestFirst)[0]?.value ?? null
}

/** Orders writes by their time. The value breaks a tie, so that all stores choose the same write. */
export function latestFirst(a: TimestampedValue, b: TimestampedValue): number {
  return b.time - a.time || Number(a.value < b.value) - Number(a.value > b.value)
}

/** Version 1: the last writer wins. The state has one `TimestampedValue` for each key. */
export class Store extends Replica implements ObjectOf<typeof store> {
  protected readonly contract = store

  put(key: string, value: string): Promise<void> {
    return put(this.ctx, key, value)
  }

  get(key: string): Promise<string | null> {
    return getLatestValue(this.ctx, key)
  }

  async keep(ringId: number, key: string, entry: TimestampedValue): Promise<void> {
    const kept = await this.fetch(ringId, key)
    if (kept === null || latestFirst(entry, kept) < 0) await this.ctx.state.put(key, entry)
  }

  async fetch(ringId: number, key: string): Promise<TimestampedValue | null> {
    this.assertRing(ringId)
    return (await this.ctx.state.get<string, TimestampedValue>(key)) ?? null
  }

  protected async sendCopy(to: string, ring: Ring, key: string): Promise<void> {
    const entry = await this.ctx.self(store).fetch(ring.id, key)
    if (entry !== null) await this.ctx.peer(to, store).keep(ring.id, key, entry)
  }
}

export default defineClass(store, Store, { onMembersChanged: 'startRepair' })
