import { invariant, type StateMeta } from '@instar/core'
import type { LoadedCode } from './load-code.js'
import { createFacade, type Facade, type FacadeCode } from './facade.js'

/** Lists which versions this host serves. A façade is the code that serves one version: the object, or one of its simulation objects. */
export interface FacadeChain {
  readonly facades: ReadonlyMap<number, Facade>
  readonly withdrawn: ReadonlyMap<number, Withdrawn>
  /**
   * Versions that this host cannot serve yet, because a simulation object still has to build its own complete state (a twin upgrade, §8).
   */
  readonly building: ReadonlySet<number>
}

interface Withdrawn {
  readonly role: 'past' | 'future'
  readonly cause: string
}

/**
 * Connects each simulation object to its delegate, which serves the neighbouring version that is closer to the running object. A simulation
 * object can be an interceptor, which is placed in front of the running object. The interceptor receives all calls to that object,
 * including calls from other simulation objects (§7).
 */
export function buildFacadeChain(code: LoadedCode, meta: StateMeta): FacadeChain {
  const past = selectServable(code.past, meta.withdrawn?.past)
  const [future, building] = splitByReadiness(selectServable(code.future, meta.withdrawn?.future), meta)
  let count = 0
  const place = (each: FacadeCode, space: string | undefined, delegate: Facade | undefined): Facade => {
    invariant(space !== undefined, `no space for the façade of version ${each.revision}`)
    return createFacade(each, count++, space, delegate)
  }
  const object = place(code.object, meta.spaces.object, undefined)
  const interceptor = [past[0], future[0]].find(each => each?.model === 'interceptor')
  const center =
    interceptor?.instead === undefined
      ? object
      : place(interceptor.instead, meta.spaces[interceptor.role as 'past' | 'future'][interceptor.revision], object)
  const facades = new Map([[object.revision, center]])
  for (const [side, spaces] of [
    [past, meta.spaces.past],
    [future, meta.spaces.future]
  ] as const) {
    let delegate = center
    for (const each of side) {
      delegate = place(each, spaces[each.revision], each === interceptor ? object : delegate)
      facades.set(each.revision, delegate)
    }
  }
  return {
    facades,
    withdrawn: new Map([...listWithdrawn('past', code, meta), ...listWithdrawn('future', code, meta)]),
    building: new Set(building.map(each => each.revision))
  }
}

/**
 * Splits the future simulation objects into ready and not ready. A twin (a simulation object with a complete state of its own) is not ready
 * until that state is built. All later versions depend on the twin, so they are not ready either.
 */
function splitByReadiness(
  future: readonly FacadeCode[],
  { spaces }: StateMeta
): [complete: readonly FacadeCode[], building: readonly FacadeCode[]] {
  const first = future.findIndex(each => each.model === 'twin' && spaces.future[each.revision] === undefined)
  return first === -1 ? [future, []] : [future.slice(0, first), future.slice(first)]
}

/** Returns the simulation objects that can serve calls. Omits those that have failed, and those that forward calls through a failed one. */
function selectServable(
  codes: readonly FacadeCode[],
  withdrawn: Readonly<Record<string, string>> = {}
): readonly FacadeCode[] {
  const first = codes.findIndex(each => withdrawn[each.revision] !== undefined)
  return first === -1 ? codes : codes.slice(0, first)
}

function listWithdrawn(role: 'past' | 'future', code: LoadedCode, meta: StateMeta): Array<[number, Withdrawn]> {
  const recorded = meta.withdrawn?.[role] ?? {}
  const gone = code[role].slice(selectServable(code[role], recorded).length)
  const first = gone[0] === undefined ? '' : (recorded[gone[0].revision] ?? '')
  return gone.map(each => [each.revision, { role, cause: recorded[each.revision] ?? first }])
}

/** Returns the given simulation object, plus every simulation object that forwards its calls through the given one. */
export function listSimulationAndDependents(
  code: LoadedCode,
  role: 'past' | 'future',
  revision: number
): readonly FacadeCode[] {
  const side = code[role]
  return side.slice(side.findIndex(each => each.revision === revision))
}
