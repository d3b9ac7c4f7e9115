import {
  callsOf,
  defineUpgrade,
  Failed,
  type ObjectOf,
  type Shadowed,
  type SimulationContext
} from '@instar/simulator-runtime'
import { colorSet, intSet, type Colour } from './contracts.ts'
import direct from './v2.ts'

const v1 = callsOf(intSet)
const v2 = callsOf(colorSet)

/**
 * Serves version 2 while the peer runs version 1. The state stores the colours of the elements, with blue as the default. This simulation
 * object is *shadowed*: after each version 1 `insert` or `delete`, Instar calls its `$insert` or `$delete`. So its colours are always
 * correct, and it never has to refuse a call.
 */
class FutureColorSet implements ObjectOf<typeof colorSet> {
  private readonly ctx: SimulationContext<typeof intSet>

  constructor(ctx: SimulationContext<typeof intSet>) {
    this.ctx = ctx
  }

  async insertColor(x: number, color: Colour): Promise<void> {
    await this.ctx.delegate.insert(x)
    await this.ctx.state.put(String(x), color)
  }

  async delete(x: number): Promise<void> {
    await this.ctx.delegate.delete(x)
    await this.ctx.state.del(String(x))
  }

  async getColor(x: number): Promise<Colour> {
    if (!(await this.contains(x))) throw new Failed(`${x} is not in the set`)
    return (await this.ctx.state.get<string, Colour>(String(x))) ?? 'blue'
  }

  contains(x: number): Promise<boolean> {
    return this.ctx.delegate.contains(x)
  }

  /** Runs after `insert` of version 1. A new element is blue, so its colour need not be stored. */
  async $insert({ args: [x], before }: Shadowed<typeof intSet, 'insert'>) {
    return (await before.contains(x)) ? [] : [v2.insertColor(x, 'blue')]
  }

  async $delete({ args: [x] }: Shadowed<typeof intSet, 'delete'>) {
    await this.ctx.state.del(String(x))
    return [v2.delete(x)]
  }
}

/** Serves version 1 after the upgrade. Version 2 has no method for the number of elements, so this class counts them in its own state. */
class PastIntSet implements ObjectOf<typeof intSet> {
  private readonly ctx: SimulationContext<typeof colorSet>

  constructor(ctx: SimulationContext<typeof colorSet>) {
    this.ctx = ctx
  }

  async insert(x: number): Promise<void> {
    if (await this.contains(x)) return
    await this.ctx.delegate.insertColor(x, 'blue')
    await this.#count(1)
  }

  async delete(x: number): Promise<void> {
    if (!(await this.contains(x))) return
    await this.ctx.delegate.delete(x)
    await this.#count(-1)
  }

  contains(x: number): Promise<boolean> {
    return this.ctx.delegate.contains(x)
  }

  async size(): Promise<number> {
    return (await this.ctx.state.get<string, number>('size')) ?? 0
  }

  async $insertColor({ args: [x], before }: Shadowed<typeof colorSet, 'insertColor'>) {
    if (await before.contains(x)) return []
    await this.#count(1)
    return [v1.insert(x)]
  }

  async $delete({ args: [x], before }: Shadowed<typeof colorSet, 'delete'>) {
    if (!(await before.contains(x))) return []
    await this.#count(-1)
    return [v1.delete(x)]
  }

  async #count(change: number): Promise<void> {
    await this.ctx.state.put('size', (await this.size()) + change)
  }
}

export default defineUpgrade({
  from: intSet,
  to: direct.to,
  future: { model: 'shadowed', implementation: FutureColorSet },
  past: { model: 'shadowed', implementation: PastIntSet },
  transform: async ({ oldState, futureState, newState, pastState }) => {
    const items = newState.sublevel<string, Colour>('items')
    let size = 0
    for await (const x of oldState.sublevel('items').keys()) {
      await items.put(x, (await futureState.get<string, Colour>(x)) ?? 'blue')
      size++
    }
    await pastState.put('size', size)
  }
})
