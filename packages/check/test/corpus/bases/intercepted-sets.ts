import { defineUpgrade, type ObjectOf, type SimulationContext } from '@instar/simulator-runtime'
import type { UpgradeUnderTest } from '../mistake.js'
import { colored, FutureColorSet, intSet, PastIntSet, transform, withSpecification } from './sets.js'

/** Intercepts the calls to version 1 before the upgrade to version 2. If an element is deleted, this also deletes its colour. */
export class IntSetMeanwhile implements ObjectOf<typeof intSet> {
  constructor(protected readonly ctx: SimulationContext<typeof intSet>) {}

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

export function createInterceptorUpgrade(instead: typeof IntSetMeanwhile = IntSetMeanwhile): UpgradeUnderTest {
  return withSpecification(
    defineUpgrade({
      from: intSet,
      to: colored,
      future: { model: 'interceptor', implementation: FutureColorSet, instead },
      past: { model: 'shadowed', implementation: PastIntSet },
      transform
    })
  )
}

export const correctInterceptedSets = createInterceptorUpgrade()
