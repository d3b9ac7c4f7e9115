// The reference examples with their reference models, with and without mistakes.
import {
  callsOf,
  defineClass,
  defineUpgrade,
  type ObjectContext,
  type ObjectOf,
  type SimulationContext,
  type SimulationDefinition,
  type UpgradeDefinition
} from '@instar/simulator-runtime'
import {
  type fileAccess,
  colorSet,
  colorSetV2,
  colorSetV2Interceptor,
  colorSetV2Shadowed,
  colorSetV2Twin,
  colorSetV3,
  colorSetV3Shadowed,
  colorSetV3Twin,
  fileAccessV2,
  fileAccessV2Twin,
  filePermissionsV1,
  intSet,
  intSetV1,
  type Colour
} from '../src/index.js'
import type { Example, Versions } from './histories.js'
import * as references from './references.js'

const integers = (...versions: Versions): Example => ({ versions, ...references.integerSetExample })
const files = (...versions: Versions): Example => ({ versions, ...references.filePermissionsExample })

export const right: Readonly<Record<string, Example>> = {
  'sets in the direct model': integers(intSetV1, colorSetV2, colorSetV3),
  'sets in the shadowed model': integers(intSetV1, colorSetV2Shadowed, colorSetV3Shadowed),
  'sets, a direct version on a shadowed one': integers(
    intSetV1,
    { ...colorSetV2Shadowed, past: colorSetV2.past as SimulationDefinition },
    colorSetV3
  ),
  'sets in the interceptor model': integers(intSetV1, colorSetV2Interceptor),
  'sets as twins': integers(intSetV1, colorSetV2Twin, colorSetV3Twin),
  'files in the shadowed model': files(filePermissionsV1, fileAccessV2),
  'files as a twin': files(filePermissionsV1, fileAccessV2Twin)
}

class FutureColours implements ObjectOf<typeof colorSet> {
  constructor(readonly ctx: SimulationContext<typeof intSet>) {}
  async insertColor(x: number, color: Colour): Promise<void> {
    await this.ctx.state.put(String(x), color)
    await this.ctx.delegate.insert(x)
  }
  async delete(x: number): Promise<void> {
    await this.ctx.state.del(String(x))
    await this.ctx.delegate.delete(x)
  }
  async getColor(x: number): Promise<Colour> {
    return (await this.ctx.state.get<string, Colour>(String(x))) ?? 'blue'
  }
  contains(x: number): Promise<boolean> {
    return this.ctx.delegate.contains(x)
  }
}

class CountsItself implements ObjectOf<typeof intSet> {
  constructor(readonly ctx: SimulationContext<typeof colorSet>) {}
  async insert(x: number): Promise<void> {
    if (await this.contains(x)) return
    await this.ctx.delegate.insertColor(x, 'blue')
    await this.ctx.state.put('size', (await this.size()) + 1)
  }
  async delete(x: number): Promise<void> {
    if (!(await this.contains(x))) return
    await this.ctx.delegate.delete(x)
    await this.ctx.state.put('size', (await this.size()) - 1)
  }
  contains(x: number): Promise<boolean> {
    return this.ctx.delegate.contains(x)
  }
  async size(): Promise<number> {
    return (await this.ctx.state.get<string, number>('size')) ?? 0
  }
}

/** Returns a broken upgrade, in which some methods of one simulation object are replaced. */
function withWrong(
  upgrade: UpgradeDefinition,
  side: 'past' | 'future',
  wrong: Record<string, unknown>
): UpgradeDefinition {
  const simulation = upgrade[side] as SimulationDefinition
  const implementation = class extends (simulation.implementation as new (ctx: object) => object) {}
  for (const [name, value] of Object.entries(wrong)) Object.defineProperty(implementation.prototype, name, { value })
  return { ...upgrade, [side]: { ...simulation, implementation: implementation as never } }
}

type WithState = { ctx: { state: ObjectContext['state'] } }
const { insertColor } = callsOf(colorSet)
const transformOf = (upgrade: UpgradeDefinition) => upgrade.transform as NonNullable<UpgradeDefinition['transform']>

export const mistakes = {
  'a direct simulation object that stores red': integers(
    intSetV1,
    defineUpgrade({ from: intSet, to: colorSetV2.to, future: FutureColours, transform: transformOf(colorSetV2) })
  ),
  'a past simulation object that answers from stale state': integers(intSetV1, {
    ...colorSetV2,
    past: { model: 'direct', implementation: CountsItself, disallow: {} }
  }),
  'an object that stores nothing': integers(
    defineClass(
      intSet,
      class {
        insert(): void {}
        delete(): void {}
        contains(): boolean {
          return false
        }
        size(): number {
          return 0
        }
      }
    ),
    colorSetV2
  ),
  'a shadow that ignores a deletion': integers(
    intSetV1,
    withWrong(colorSetV2Shadowed, 'future', { $delete: () => [] })
  ),
  'a shadow that changes the colour of a present element': integers(
    intSetV1,
    withWrong(colorSetV2Shadowed, 'future', {
      async $insert(this: WithState, { args: [x] }: { args: [number] }) {
        await this.ctx.state.del(String(x))
        return [insertColor(x, 'blue')]
      }
    })
  ),
  'a shadow that counts an element twice': integers(
    intSetV1,
    withWrong(colorSetV2Shadowed, 'past', {
      async $insertColor(this: WithState) {
        await this.ctx.state.put('size', ((await this.ctx.state.get<string, number>('size')) ?? 0) + 1)
        return []
      }
    })
  ),
  'a shadow that returns too few calls for a third version': integers(
    intSetV1,
    colorSetV2Shadowed,
    withWrong(colorSetV3Shadowed, 'past', { $delete: () => [] })
  ),
  'a shadow that throws': integers(
    intSetV1,
    withWrong(colorSetV2Shadowed, 'future', {
      $delete: () => {
        throw new Error('a shadow failed')
      }
    })
  ),
  'a transform that ignores the state of the future simulation object': integers(intSetV1, {
    ...colorSetV2Shadowed,
    transform: states =>
      transformOf(colorSetV2Shadowed)({ ...states, futureState: states.futureState.sublevel('nothing') })
  }),
  'a transform that leaves the past simulation object without state': integers(intSetV1, {
    ...colorSetV2Shadowed,
    transform: states => transformOf(colorSetV2Shadowed)({ ...states, pastState: states.pastState.sublevel('nothing') })
  }),
  'an interceptor that ignores a deletion': integers(intSetV1, {
    ...colorSetV2Interceptor,
    future: {
      ...(colorSetV2Interceptor.future as SimulationDefinition),
      instead: class extends (colorSetV2Interceptor.future?.instead as new (ctx: object) => { ctx: never }) {
        delete(x: number): Promise<void> {
          return (this.ctx as SimulationContext<typeof intSet>).delegate.delete(x)
        }
      }
    }
  }),
  'a shadow of chmod that drops the named entries (B1)': files(
    filePermissionsV1,
    withWrong(fileAccessV2, 'future', {
      async $chmod(this: WithState, { args: [file] }: { args: [string] }) {
        await this.ctx.state.del(file)
        return []
      }
    })
  ),
  'a shadow of remove that keeps the entry of bob (B3)': files(
    filePermissionsV1,
    withWrong(fileAccessV2, 'future', { $remove: () => [] })
  ),
  'a setAcl that does not update the permission bits (B2)': files(
    filePermissionsV1,
    withWrong(fileAccessV2, 'future', {
      setAcl(this: { ctx: { state: ObjectContext['state'] } }, file: string, acl: object) {
        return this.ctx.state.put(file, acl)
      }
    })
  ),
  'a mayRead of version 1 that uses the whole list (B2, B5)': files(
    filePermissionsV1,
    withWrong(fileAccessV2, 'past', {
      mayRead(this: { ctx: SimulationContext<typeof fileAccess> }, file: string, user: string) {
        return this.ctx.delegate.mayRead(file, user)
      }
    })
  )
} satisfies Record<string, Example>
