// The class in the test vectors. It uses no library, so that the stored bundle is small and holds only our own code.

import { command, defineClass, defineContract, query, type ObjectContext } from '@instar/simulator-runtime'

function unchecked<T>() {
  const validate = (value: unknown) => ({ value: value as T })
  const types = undefined as { input: T; output: T } | undefined
  return { '~standard': { version: 1 as const, vendor: 'instar', validate, types } }
}

export const tally = defineContract('Tally', {
  add: command(unchecked<[number]>(), unchecked<number>()),
  total: query(unchecked<[]>(), unchecked<number>())
})

export class Tally {
  constructor(private readonly ctx: ObjectContext) {}

  async add(amount: number): Promise<number> {
    const total = (await this.total()) + amount
    await this.ctx.state.put('total', total)
    return total
  }

  async total(): Promise<number> {
    return (await this.ctx.state.get<string, number>('total')) ?? 0
  }
}

export default defineClass(tally, Tally)
