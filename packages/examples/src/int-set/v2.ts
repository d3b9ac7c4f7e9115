import {
  defineClass,
  defineUpgrade,
  Disallowed,
  Failed,
  type ObjectContext,
  type ObjectOf,
  type SimulationContext
} from '@instar/simulator-runtime'
import { colorSet, intSet, type Colour } from './contracts.ts'

/** Version 2: a set of integers with colours. The state has an entry `!items!<element>` with the colour of each element. */
export class ColorSet implements ObjectOf<typeof colorSet> {
  protected readonly ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.ctx = ctx
  }

  insertColor(x: number, color: Colour): Promise<void> {
    return this.#items().put(String(x), color)
  }

  delete(x: number): Promise<void> {
    return this.#items().del(String(x))
  }

  async getColor(x: number): Promise<Colour> {
    const color = await this.#items().get(String(x))
    if (color === undefined) throw new Failed(`${x} is not in the set`)
    return color
  }

  contains(x: number): Promise<boolean> {
    return this.#items().has(String(x))
  }

  #items() {
    return this.ctx.state.sublevel<string, Colour>('items')
  }
}

/**
 * Serves version 2 while the peer runs version 1. As a direct simulation object, it does not see calls to version 1. It therefore accepts
 * only blue elements (R8) and needs no state.
 *
 * To see why, suppose that it stored red for an element x. If a version 1 client deletes x and inserts x again, x must be blue (steps A3
 * and A4 of the reference example). But this object would miss those calls and still return red (R7). Refusing `getColor` would not help,
 * because the upgrade would copy the wrong colour to the new object (R10).
 */
class FutureColorSet implements ObjectOf<typeof colorSet> {
  private readonly ctx: SimulationContext<typeof intSet>

  constructor(ctx: SimulationContext<typeof intSet>) {
    this.ctx = ctx
  }

  insertColor(x: number, color: Colour): Promise<void> {
    if (color !== 'blue') {
      throw new Disallowed(
        'until this peer is upgraded, calls of version 1 would change the colour unnoticed: only blue can be kept'
      )
    }
    return this.ctx.delegate.insert(x)
  }

  delete(x: number): Promise<void> {
    return this.ctx.delegate.delete(x)
  }

  async getColor(x: number): Promise<Colour> {
    if (!(await this.ctx.delegate.contains(x))) throw new Failed(`${x} is not in the set`)
    return 'blue'
  }

  contains(x: number): Promise<boolean> {
    return this.ctx.delegate.contains(x)
  }
}

/** Serves version 1 after the upgrade. It stores nothing, because the object of version 2 has all the data. */
class PastIntSet {
  private readonly ctx: SimulationContext<typeof colorSet>

  constructor(ctx: SimulationContext<typeof colorSet>) {
    this.ctx = ctx
  }

  async insert(x: number): Promise<void> {
    // An element that is already in the set keeps its colour.
    if (!(await this.ctx.delegate.contains(x))) await this.ctx.delegate.insertColor(x, 'blue')
  }

  delete(x: number): Promise<void> {
    return this.ctx.delegate.delete(x)
  }

  contains(x: number): Promise<boolean> {
    return this.ctx.delegate.contains(x)
  }
}

export default defineUpgrade({
  from: intSet,
  to: defineClass(colorSet, ColorSet),
  future: FutureColorSet,
  past: {
    implementation: PastIntSet,
    // Version 2 has no element count. This simulation object cannot keep a count either, because it does not see calls to version 2.
    disallow: { size: 'a colour set cannot say how many elements it has' }
  },
  transform: async ({ oldState, newState }) => {
    const items = newState.sublevel<string, Colour>('items')
    for await (const x of oldState.sublevel('items').keys()) await items.put(x, 'blue')
  }
})
