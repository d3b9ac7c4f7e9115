import {
  callsOf,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  flow,
  query,
  type ObjectContext,
  type Shadowed,
  type SimulationContext
} from '@instar/simulator-runtime'
import { z } from 'zod'

const id = z.string()
const times = z.int()

/** The contract of a test class that counts how often each command has run. */
export const tally = defineContract('Tally', {
  add: command(z.tuple([id]), times),
  /** Calls `add` on the peer named `other` after this command commits. */
  pass: command(z.tuple([id]), z.void()),
  /** A flow that calls `add` once. */
  relay: flow(z.tuple([id]), times),
  all: query(z.tuple([]), z.record(id, times))
})
const tally2 = defineContract('Tally', tally.methods)

class Tally {
  constructor(readonly ctx: ObjectContext) {}

  async add(id: string): Promise<number> {
    const times = ((await this.ctx.state.get<string, number>(id)) ?? 0) + 1
    await this.ctx.state.put(id, times)
    return times
  }

  pass(id: string): void {
    this.ctx.after('other', tally).add(id)
  }

  relay(id: string): Promise<number> {
    return this.ctx.self(tally).add(id)
  }

  async all(): Promise<Record<string, number>> {
    return Object.fromEntries(await this.ctx.state.iterator<string, number>().all())
  }
}

/** A simulation object that forwards every call to its delegate. */
class Forwarder {
  constructor(readonly ctx: SimulationContext<typeof tally>) {}

  add(id: string): Promise<number> {
    return this.ctx.delegate.add(id)
  }

  pass(id: string): Promise<void> {
    return this.ctx.delegate.pass(id)
  }

  relay(id: string): Promise<number> {
    return this.ctx.delegate.relay(id)
  }

  all(): Promise<Record<string, number>> {
    return this.ctx.delegate.all()
  }
}

const calls = callsOf(tally)

class Twin extends Tally {
  async $add({ args: [id] }: Shadowed<typeof tally, 'add'>) {
    return [calls.add(id).answering(await this.add(id))]
  }

  $pass({ args: [id] }: Shadowed<typeof tally, 'pass'>) {
    return [calls.pass(id)]
  }
}

export const tallyV1 = defineClass(tally, Tally)

/** An upgrade that keeps both the old and the new state up to date, so a rollback loses no writes. */
export const twinUpgrade = defineUpgrade({
  from: tallyV1,
  to: defineClass(tally2, Tally, { calls: [tally] }),
  twin: {
    map: ({ key, value }, { newState }) => newState.put(key, value),
    future: Twin,
    past: Twin
  }
})

/** An upgrade that transforms the state once. A rollback restores the old state and loses all writes since the upgrade. */
export const copyUpgrade = defineUpgrade({
  from: tally,
  to: defineClass(tally2, Tally, { calls: [tally] }),
  future: { model: 'direct', implementation: Forwarder },
  past: { model: 'direct', implementation: Forwarder },
  transform: {
    entries: ({ key, value }, { newState }) => newState.put(key, value)
  }
})
