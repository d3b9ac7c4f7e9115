import {
  callsOf,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ObjectOf,
  type Shadowed,
  type SimulationContext,
  type UpgradeDefinition
} from '@instar/simulator-runtime'
import { defineSpecification } from '@instar/check'
import * as z from 'zod'
import type { UpgradeUnderTest } from '../mistake.js'
import {
  colorSet,
  ColorSet,
  coloursSpecification,
  coloursSpecificationInit,
  coloursView,
  genesis,
  shadowedUpgrade,
  type Colour
} from './sets.js'

// Version 3 of the coloured set. It can count its elements, and replace one element by another.

export const countedSet = defineContract('ColorSet', {
  ...colorSet.methods,
  /** Removes x, and adds y with the colour of x. */
  replace: command(z.tuple([z.int(), z.int()]), z.void()),
  count: query(z.tuple([]), z.int())
})

export const v2 = callsOf(colorSet)
const v3 = callsOf(countedSet)

class CountedSet extends ColorSet implements ObjectOf<typeof countedSet> {
  async replace(x: number, y: number): Promise<void> {
    const color = await this.getColor(x)
    await this.delete(x)
    await this.insertColor(y, color)
  }

  async count(): Promise<number> {
    return (await this.items.keys().all()).length
  }
}

/** Serves version 3 before the upgrade, without a state of its own. It refuses `count`, because version 2 cannot count its elements. */
class FutureCountedSet {
  constructor(protected readonly ctx: SimulationContext<typeof colorSet>) {}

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

  async replace(x: number, y: number): Promise<void> {
    const color = await this.getColor(x)
    await this.delete(x)
    await this.insertColor(y, color)
  }

  $insertColor({ args }: Shadowed<typeof colorSet, 'insertColor'>) {
    return [v3.insertColor(...args)]
  }

  $delete({ args }: Shadowed<typeof colorSet, 'delete'>) {
    return [v3.delete(...args)]
  }
}

/**
 * A stateless simulation object that translates each version 3 command into version 2 calls. Version 1's simulation object needs those
 * calls to keep its element count.
 */
export class PastColorSet implements ObjectOf<typeof colorSet> {
  constructor(protected readonly ctx: SimulationContext<typeof countedSet>) {}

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

  $insertColor({ args }: Shadowed<typeof countedSet, 'insertColor'>) {
    return [v2.insertColor(...args)]
  }

  $delete({ args }: Shadowed<typeof countedSet, 'delete'>) {
    return [v2.delete(...args)]
  }

  async $replace({ args: [x, y], after }: Shadowed<typeof countedSet, 'replace'>) {
    // The second returned call must not depend on the first. Version 1's shadow methods see the same `before` and `after` states for both calls.
    return x === y ? [] : [v2.delete(x), v2.insertColor(y, await after.getColor(y))]
  }
}

interface Parts {
  readonly future: typeof FutureCountedSet
  readonly past: typeof PastColorSet
  readonly under: ReturnType<typeof shadowedUpgrade>
}

const notYet = 'counting begins when this peer is upgraded'

function countedUpgrade({ future = FutureCountedSet, past = PastColorSet }: Partial<Parts>) {
  return defineUpgrade({
    from: colorSet,
    to: defineClass(countedSet, CountedSet),
    future: { model: 'shadowed', implementation: future, disallow: { count: notYet } },
    past: { model: 'shadowed', implementation: past },
    transform: async ({ oldState, newState }) => {
      for await (const [x, color] of oldState.iterator()) await newState.put(x, color)
    }
  })
}

type Colours = Awaited<ReturnType<typeof coloursView.read>>

function countedSpecification(upgrade: UpgradeDefinition<typeof colorSet, typeof countedSet>) {
  const same = (_: Colours, { after }: { readonly after: Colours }): Colours => after
  return defineSpecification(upgrade, {
    views: { old: coloursView, new: coloursView },
    invariant: (old, next) => formatColours(old) === formatColours(next) || 'the sets differ',
    map: old => old,
    shadows: { old: { insertColor: same, delete: same }, new: { insertColor: same, delete: same, replace: same } },
    disallow: { new: { count: notYet } },
    arguments: {
      ...coloursSpecificationInit.arguments,
      replace: fc => fc.tuple(fc.constantFrom(1, 2, 10), fc.constantFrom(1, 2, 10))
    }
  })
}

function formatColours(set: Colours): string {
  return JSON.stringify(Object.entries(set).sort())
}

/** Builds three versions of the set class. Every simulation object mirrors its delegate's commands in its own state. */
export function createCountedSetUpgrades(parts: Partial<Parts> = {}): UpgradeUnderTest {
  const under = parts.under ?? shadowedUpgrade()
  const upgrade = countedUpgrade(parts)
  return {
    versions: [genesis, under, upgrade],
    specifications: [coloursSpecification(under), countedSpecification(upgrade)]
  }
}

export const correctCountedSets = createCountedSetUpgrades()
