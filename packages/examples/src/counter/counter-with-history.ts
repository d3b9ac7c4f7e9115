// Version 2: the counter also stores each amount with a note. Version 1 cannot hold a history, so a description of changed types is not
// enough to serve both versions.
//
// So this upgrade is a *twin*: each peer keeps one complete state per version. After each command of one version, Instar calls a *shadow
// method* named `$<command>`. This method makes the same change in the other version's state.
import {
  callsOf,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ObjectContext,
  type Shadowed
} from '@instar/simulator-runtime'
import * as z from 'zod'
import { Counter, counterV1 } from './counter.ts'

export const counterV2 = defineContract('counter', {
  add: command(z.tuple([z.int(), z.string()]), z.undefined()),
  total: query(z.tuple([]), z.int()),
  history: query(z.tuple([]), z.array(z.object({ amount: z.int(), note: z.string() })))
})

export interface Entry {
  readonly amount: number
  readonly note: string
}

class CounterWithHistory {
  readonly #ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.#ctx = ctx
  }

  async add(amount: number, note: string): Promise<undefined> {
    const history = await this.history()
    await this.#ctx.state.put('history', [...history, { amount, note }])
  }

  async total(): Promise<number> {
    return (await this.history()).reduce((sum, entry) => sum + entry.amount, 0)
  }

  async history(): Promise<Entry[]> {
    return (await this.#ctx.state.get<string, Entry[]>('history')) ?? []
  }
}

/**
 * Serves version 2 on peers that still run version 1. Each `$` method repeats a command of version 1 in the state of version 2, atomically
 * with that command.
 */
class FutureCounter extends CounterWithHistory {
  /** Repeats an `add` of version 1 in the new state, and returns the equivalent call of version 2. */
  async $add({ args: [amount] }: Shadowed<typeof counterV1, 'add'>) {
    await this.add(amount, '')
    return [callsOf(counterV2).add(amount, '')]
  }
}

/**
 * Serves version 1 on peers that already run version 2. Each `$` method repeats a command of version 2 in the state of version 1,
 * atomically with that command.
 */
class PastCounter extends Counter {
  async $add({ args: [amount] }: Shadowed<typeof counterV2, 'add'>) {
    await this.add(amount)
    return [callsOf(counterV1).add(amount)]
  }
}

export default defineUpgrade({
  from: counterV1,
  to: defineClass(counterV2, CounterWithHistory),
  twin: {
    /**
     * Converts one entry of the old state. Instar calls this for each entry before a peer starts to serve version 2. If an entry changes
     * during the conversion, Instar converts it again.
     */
    map: async ({ value: total }, { newState }) => {
      if (total !== 0) await newState.put('history', [{ amount: total, note: 'before version 2' }])
    },
    future: FutureCounter,
    past: PastCounter
  }
})
