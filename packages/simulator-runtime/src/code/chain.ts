import { invariant, type StateMeta } from '@instar/formats'
import type { LoadedCode } from './load-code.js'
import { createFacade, type Facade, type FacadeCode } from './facade.js'
import { indexSpacesOf } from '../collections/catalog.js'

/** The versions that this host serves, each with its façade, and those that it cannot serve. */
export interface FacadeChain {
  readonly facades: ReadonlyMap<number, Facade>
  readonly withdrawn: ReadonlyMap<number, Withdrawn>
  /** Versions that this host cannot serve yet, because the new class of a twin upgrade is still building its state (§8). */
  readonly building: ReadonlySet<number>
}

interface Withdrawn {
  readonly role: 'past' | 'future'
  readonly cause: string
}

/**
 * Links the running object and its simulation objects into a chain. Each simulation object forwards its calls to the neighbouring version
 * that is closer to the running object.
 *
 * If a simulation object is an interceptor, all calls to the running object go to the interceptor first. This includes calls from other
 * simulation objects (§7).
 */
export function buildFacadeChain(code: LoadedCode, meta: StateMeta): FacadeChain {
  const past = selectServable(code.past, meta.withdrawn?.past)
  const [future, building] = splitByReadiness(selectServable(code.future, meta.withdrawn?.future), meta)
  let count = 0
  const place = (each: FacadeCode, space: string | undefined, delegate: Facade | undefined): Facade => {
    invariant(space !== undefined, `no space for the façade of version ${each.revision}`)
    return createFacade(each, count++, { space, indexes: indexSpacesOf(meta, space) }, delegate)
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
 * Splits the future simulation objects into ready and not ready. In a twin upgrade, the simulation object is not ready until its own state
 * has been built. All later versions depend on that simulation object, so they are not ready either.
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
