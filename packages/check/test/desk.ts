import {
  command,
  defineClass,
  defineContract,
  Failed,
  flow,
  query,
  type ObjectContext
} from '@instar/simulator-runtime'
import { z } from 'zod'

const none = z.tuple([])
const desk = defineContract('Desk', {
  toggle: command(none, z.void()),
  remember: command(none, z.void()),
  unlock: command(z.tuple([z.string()]), z.void()),
  remembered: query(none, z.int()),
  overview: query(none, z.object({ log: z.array(z.string()), lamps: z.array(z.string()) })),
  tidy: flow(none, z.void())
})

class Desk {
  #remembered = 0
  constructor(readonly ctx: ObjectContext) {}
  async toggle(): Promise<void> {
    const { log, lamps } = await this.overview()
    await this.ctx.state.sublevel('log').put(String(log.length), true)
    const recent = this.ctx.state.sublevel('recent')
    await (log.length % 12 === 11 ? recent.clear() : recent.put(String(log.length), true))
    await this.ctx.state.put('lamps', lamps.length === 0 ? ['on'] : [])
  }
  remember(): void {
    this.#remembered++
  }
  unlock(password: string): void {
    // Calling `remembered()` without `await` also tests that the checker's instrumentation keeps synchronous methods synchronous.
    if (this.remembered() === 0 && password !== 'sesame') throw new Failed('wrong password')
  }
  remembered(): number {
    return this.#remembered
  }
  async overview() {
    const { state } = this.ctx
    return { log: await state.sublevel('log').keys().all(), lamps: (await state.get<string, string[]>('lamps')) ?? [] }
  }
  tidy(): void {}
}

/** A correct patch of a class whose check has a gap of each kind. */
export const versions = [defineClass(desk, Desk), defineClass(desk, Desk)] as const
