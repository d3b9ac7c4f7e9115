import { callsOf, defineUpgrade, type ObjectOf, type Shadowed, type SimulationContext } from '@instar/simulator-runtime'
import { colorSet, countingColorSet, type Colour } from './contracts.ts'
import direct from './v3.ts'

/**
 * A stateless base class that forwards all calls to the other version. Its subclasses still need `$…` methods, although they have no state
 * to update. These methods pass each command on to any third version that the peer serves.
 */
class Forwarding implements ObjectOf<typeof colorSet> {
  private readonly ctx: SimulationContext<typeof colorSet>

  constructor(ctx: SimulationContext<typeof colorSet>) {
    this.ctx = ctx
  }

  insertColor(x: number, color: Colour): Promise<void> {
    return this.ctx.delegate.insertColor(x, color)
  }

  delete(x: number): Promise<void> {
    return this.ctx.delegate.delete(x)
  }

  getColor(x: number): Promise<Colour> {
    return this.ctx.delegate.getColor(x)
  }

  contains(x: number): Promise<boolean> {
    return this.ctx.delegate.contains(x)
  }
}

class PastColorSet extends Forwarding {
  $insertColor({ args }: Shadowed<typeof countingColorSet, 'insertColor'>) {
    return [callsOf(colorSet).insertColor(...args)]
  }

  $delete({ args }: Shadowed<typeof countingColorSet, 'delete'>) {
    return [callsOf(colorSet).delete(...args)]
  }
}

class FutureCountingColorSet extends Forwarding {
  $insertColor({ args }: Shadowed<typeof colorSet, 'insertColor'>) {
    return [callsOf(countingColorSet).insertColor(...args)]
  }

  $delete({ args }: Shadowed<typeof colorSet, 'delete'>) {
    return [callsOf(countingColorSet).delete(...args)]
  }
}

export default defineUpgrade({
  from: colorSet,
  to: direct.to,
  future: {
    model: 'shadowed',
    implementation: FutureCountingColorSet,
    disallow: { countByColor: 'a colour set cannot list its elements: counting starts when this peer is upgraded' }
  },
  past: { model: 'shadowed', implementation: PastColorSet },
  transform: direct.transform as NonNullable<typeof direct.transform>
})
