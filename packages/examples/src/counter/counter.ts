// Version 1 of a counter. Its upgrade, counter-with-history.ts, is a twin: both versions keep their own complete state.
import { command, defineClass, defineContract, query, type ObjectContext } from '@instar/simulator-runtime'
import * as z from 'zod'

/**
 * The contract: all methods with their arguments and results. Instar checks every call with these schemas, so
 * make them as strict as possible.
 */
export const counterV1 = defineContract('counter', {
  add: command(z.tuple([z.int()]), z.undefined()),
  total: query(z.tuple([]), z.int())
})

/** The code of the class. Instar creates a new instance for each call, so store everything that must persist in `ctx.state`. */
export class Counter {
  readonly #ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.#ctx = ctx
  }

  async add(amount: number): Promise<undefined> {
    await this.#ctx.state.put('total', (await this.total()) + amount)
  }

  async total(): Promise<number> {
    return (await this.#ctx.state.get<string, number>('total')) ?? 0
  }
}

export default defineClass(counterV1, Counter)
