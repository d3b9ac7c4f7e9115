import {
  callsOf,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ObjectContext,
  type ObjectOf,
  type Shadowed,
  type SimulationContext
} from '@instar/simulator-runtime'
import { defineSpecification, type Lens } from '@instar/check'
import * as z from 'zod'
import type { UpgradeUnderTest } from '../mistake.js'

// A list of names. Version 2 is case-insensitive, so several names in version 1 can become one name in version 2.

const name = z.string().max(20)

export const spelledNames = defineContract('Names', {
  add: command(z.tuple([name]), z.void()),
  remove: command(z.tuple([name]), z.void()),
  has: query(z.tuple([name]), z.boolean()),
  names: query(z.tuple([]), z.array(name))
})

const namesMax = 3

export const foldedNames = defineContract('FoldedNames', {
  add: command(z.tuple([name]), z.void()),
  remove: command(z.tuple([name]), z.void()),
  has: query(z.tuple([name]), z.boolean()),
  names: query(z.tuple([]), z.array(name).max(namesMax))
})

export const v1 = callsOf(spelledNames)
const v2 = callsOf(foldedNames)
export const foldCase = (name: string): string => name.toLowerCase()

/** The keys of the state are the names. Each begins with a dot, because a key must not be empty. */
class Names implements ObjectOf<typeof spelledNames> {
  constructor(protected readonly ctx: ObjectContext) {}

  add(name: string): Promise<void> {
    return this.ctx.state.put(`.${name}`, true)
  }

  remove(name: string): Promise<void> {
    return this.ctx.state.del(`.${name}`)
  }

  has(name: string): Promise<boolean> {
    return this.ctx.state.has(`.${name}`)
  }

  async names(): Promise<string[]> {
    return (await this.ctx.state.keys().all()).map(key => key.slice(1))
  }
}

class FoldedNames implements ObjectOf<typeof foldedNames> {
  constructor(protected readonly ctx: ObjectContext) {}

  add(name: string): Promise<void> {
    return this.ctx.state.put(`.${foldCase(name)}`, true)
  }

  remove(name: string): Promise<void> {
    return this.ctx.state.del(`.${foldCase(name)}`)
  }

  has(name: string): Promise<boolean> {
    return this.ctx.state.has(`.${foldCase(name)}`)
  }

  async names(): Promise<string[]> {
    return (await this.ctx.state.keys({ limit: namesMax }).all()).map(key => key.slice(1))
  }
}

/** Serves version 2 before the upgrade. It needs no state, because it derives every result from version 1's names. */
export class FutureFoldedNames implements ObjectOf<typeof foldedNames> {
  constructor(protected readonly ctx: SimulationContext<typeof spelledNames>) {}

  async add(name: string): Promise<void> {
    if (!(await this.has(name))) await this.ctx.delegate.add(foldCase(name))
  }

  async remove(name: string): Promise<void> {
    for (const each of await this.ctx.delegate.names()) {
      if (foldCase(each) === foldCase(name)) await this.ctx.delegate.remove(each)
    }
  }

  async has(name: string): Promise<boolean> {
    return (await this.ctx.delegate.names()).some(each => foldCase(each) === foldCase(name))
  }

  async names(): Promise<string[]> {
    return [...new Set((await this.ctx.delegate.names()).map(foldCase))].sort().slice(0, namesMax)
  }

  $add({ args: [name] }: Shadowed<typeof spelledNames, 'add'>) {
    return [v2.add(foldCase(name))]
  }

  async $remove({ args: [name], after }: Shadowed<typeof spelledNames, 'remove'>) {
    return (await after.names()).some(each => foldCase(each) === foldCase(name)) ? [] : [v2.remove(foldCase(name))]
  }
}

/** Each key of the state is a dot followed by a name in its original spelling. */
export class PastNames implements ObjectOf<typeof spelledNames> {
  constructor(protected readonly ctx: SimulationContext<typeof foldedNames>) {}

  async add(name: string): Promise<void> {
    await this.ctx.state.put(`.${name}`, true)
    await this.ctx.delegate.add(name)
  }

  async remove(name: string): Promise<void> {
    await this.ctx.state.del(`.${name}`)
    if (!(await this.names()).some(each => foldCase(each) === foldCase(name))) await this.ctx.delegate.remove(name)
  }

  has(name: string): Promise<boolean> {
    return this.ctx.state.has(`.${name}`)
  }

  async names(): Promise<string[]> {
    return (await this.ctx.state.keys().all()).map(key => key.slice(1))
  }

  async $add({ args: [name] }: Shadowed<typeof foldedNames, 'add'>) {
    if ((await this.names()).some(each => foldCase(each) === foldCase(name))) return []
    await this.ctx.state.put(`.${foldCase(name)}`, true)
    return [v1.add(foldCase(name))]
  }

  async $remove({ args: [name] }: Shadowed<typeof foldedNames, 'remove'>) {
    const spelled = (await this.names()).filter(each => foldCase(each) === foldCase(name))
    for (const each of spelled) await this.ctx.state.del(`.${each}`)
    return spelled.map(each => v1.remove(each))
  }
}

interface Parts {
  readonly future: typeof FutureFoldedNames
  readonly past: typeof PastNames
}

const namesView: Lens<readonly string[]> = {
  read: async state => (await state.keys().all()).map(key => key.slice(1)),
  write: async (names, state) => {
    for (const name of names) await state.put(`.${name}`, true)
  }
}

const unique = (names: readonly string[]): readonly string[] => [...new Set(names)].sort()

/** Creates the upgrade and its specification, which requires that every name of version 1 appears in lower case in version 2. */
export function createNamesUpgrade({
  future = FutureFoldedNames,
  past = PastNames
}: Partial<Parts> = {}): UpgradeUnderTest {
  const upgrade = defineUpgrade({
    from: spelledNames,
    to: defineClass(foldedNames, FoldedNames),
    future: { model: 'shadowed', implementation: future },
    past: { model: 'shadowed', implementation: past },
    transform: async ({ oldState, newState, pastState }) => {
      for await (const key of oldState.keys()) {
        await newState.put(foldCase(key), true)
        await pastState.put(key, true)
      }
    }
  })
  const specification = defineSpecification(upgrade, {
    views: { old: namesView, new: namesView },
    invariant: (old, next) => unique(old.map(foldCase)).join() === unique(next).join() || 'the names differ',
    map: old => unique(old.map(foldCase)),
    shadows: {
      old: {
        add: (next, { args: [name] }) => unique([...next, foldCase(name)]),
        remove: (_, { after }) => unique(after.map(foldCase))
      },
      new: {
        add: (old, { args: [name] }) =>
          old.some(each => foldCase(each) === foldCase(name)) ? old : unique([...old, foldCase(name)]),
        remove: (old, { args: [name] }) => old.filter(each => foldCase(each) !== foldCase(name))
      }
    },
    arguments: {
      add: fc => fc.tuple(fc.constantFrom('a', 'A', 'b', 'bo', 'c', '')),
      remove: fc => fc.tuple(fc.constantFrom('a', 'A', 'b', 'bo', 'c', '')),
      has: fc => fc.tuple(fc.constantFrom('a', 'A', 'b', 'bo', 'c', ''))
    }
  })
  return { versions: [defineClass(spelledNames, Names), upgrade], specifications: [specification] }
}

export const correctNames = createNamesUpgrade()
