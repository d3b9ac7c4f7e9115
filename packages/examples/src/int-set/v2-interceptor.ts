import { defineUpgrade, Failed, type ObjectOf, type SimulationContext } from '@instar/simulator-runtime'
import type { colorSet } from './contracts.ts'
import { intSet, type Colour } from './contracts.ts'
import shadowed from './v2-shadowed.ts'

/**
 * Serves version 2 while the peer runs version 1. This simulation object is an interceptor, so calls to version 1 also pass through it. Its
 * state stores the colours of the elements, with blue as the default.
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
}

/** Handles calls to version 1 until the upgrade. If a call deletes an element, this class also removes the element's colour. */
class IntSetMeanwhile implements ObjectOf<typeof intSet> {
  private readonly ctx: SimulationContext<typeof intSet>

  constructor(ctx: SimulationContext<typeof intSet>) {
    this.ctx = ctx
  }

  insert(x: number): Promise<void> {
    return this.ctx.delegate.insert(x)
  }

  async delete(x: number): Promise<void> {
    await this.ctx.delegate.delete(x)
    await this.ctx.state.del(String(x))
  }

  contains(x: number): Promise<boolean> {
    return this.ctx.delegate.contains(x)
  }

  size(): Promise<number> {
    return this.ctx.delegate.size()
  }
}

/** Serves version 1 after the upgrade. This class stores the number of elements, because version 2 does not count them. */
class PastIntSet implements ObjectOf<typeof intSet> {
  private readonly ctx: SimulationContext<typeof colorSet>

  constructor(ctx: SimulationContext<typeof colorSet>) {
    this.ctx = ctx
  }

  async insert(x: number): Promise<void> {
    if (await this.contains(x)) return
    await this.ctx.delegate.insertColor(x, 'blue')
    await count(this.ctx, 1)
  }

  async delete(x: number): Promise<void> {
    if (!(await this.contains(x))) return
    await this.ctx.delegate.delete(x)
    await count(this.ctx, -1)
  }

  contains(x: number): Promise<boolean> {
    return this.ctx.delegate.contains(x)
  }

  size(): Promise<number> {
    return sizeOf(this.ctx)
  }
}

/** Handles calls to version 2 after the upgrade, until version 1 is retired. It maintains the element count that version 1 needs. */
class ColorSetMeanwhile implements ObjectOf<typeof colorSet> {
  private readonly ctx: SimulationContext<typeof colorSet>

  constructor(ctx: SimulationContext<typeof colorSet>) {
    this.ctx = ctx
  }

  async insertColor(x: number, color: Colour): Promise<void> {
    if (!(await this.contains(x))) await count(this.ctx, 1)
    await this.ctx.delegate.insertColor(x, color)
  }

  async delete(x: number): Promise<void> {
    if (await this.contains(x)) await count(this.ctx, -1)
    await this.ctx.delegate.delete(x)
  }

  getColor(x: number): Promise<Colour> {
    return this.ctx.delegate.getColor(x)
  }

  contains(x: number): Promise<boolean> {
    return this.ctx.delegate.contains(x)
  }
}

async function sizeOf({ state }: SimulationContext<typeof colorSet>): Promise<number> {
  return (await state.get<string, number>('size')) ?? 0
}

async function count(ctx: SimulationContext<typeof colorSet>, change: number): Promise<void> {
  await ctx.state.put('size', (await sizeOf(ctx)) + change)
}

export default defineUpgrade({
  from: intSet,
  to: shadowed.to,
  future: { model: 'interceptor', implementation: FutureColorSet, instead: IntSetMeanwhile },
  past: { model: 'interceptor', implementation: PastIntSet, instead: ColorSetMeanwhile },
  // Reuse the transform function of v2-shadowed.ts, which has the same state format.
  transform: shadowed.transform as NonNullable<typeof shadowed.transform>
})
