// Turns a program, and the peer's observations of its earlier runs, into the rules for each of its processes.
//
// Many compose files have neither checks nor `depends_on`, and rely on Docker to restart a service until the others are up. An upgrade
// cannot do that, because a second start may skip a migration that has failed halfway. So the peer orders such services, and waits until
// they listen on a port.

import {
  endpointsOf,
  hasContainers,
  hasOwnCheck,
  isDirect,
  listensAt,
  processesOf,
  readyMsDefault,
  withDependencies,
  type ProcessPlan,
  type ProgramPlan
} from '@instar/core'

/** How a process has behaved in an earlier run. */
export interface Observation {
  /** Whether it had the same files, command and environment as now. */
  readonly isSame: boolean
  readonly listens: boolean
  /** Whether each of its endpoints was open, by name. */
  readonly endpoints?: Readonly<Record<string, boolean>> | undefined
}

/** The circumstances of a start. */
export interface StartFacts {
  readonly program: ProgramPlan
  /** Set for the first start on the data of another version. That start may migrate the data. */
  readonly upgrade?: 'withSnapshot' | 'withoutSnapshot' | undefined
  /** Looks up a process in the version that had the data before. */
  readonly previous: (process: ProcessPlan) => Observation | undefined
  /** Looks up a process in an earlier run of this version. */
  readonly own: (process: ProcessPlan) => Observation | undefined
}

/**
 * The condition that the peer awaits after the checks have passed. If it stays false, the trial decides.
 *
 * - `available`: the main endpoint no longer responds with 503. Servers such as Ghost do so while they migrate.
 * - `listening`: the process opens any port.
 * - `surviving`: the process runs for a moment.
 */
type ReadySign = 'available' | 'listening' | 'surviving'

/** The rules for one start of a process. All lists hold names. */
export interface ProcessSpec {
  readonly name: string
  /** Its direct and indirect dependencies. They are ready before it starts, and stop after it. */
  readonly needs: readonly string[]
  /** The processes that get a head start. The peer has only guessed this order, so their failure blocks nothing. */
  readonly yieldsTo: readonly string[]
  /** If the process exits before it is ready, it starts again while one of these may still be starting. */
  readonly retriesFor: readonly string[]
  readonly readyMs: number
  readonly hasCheck: boolean
  readonly sign: ReadySign | undefined
  /** How long the sign `listening` may take without a check. */
  readonly listeningMs: number
  /** The endpoints that may stay closed. */
  readonly optionalEndpoints: readonly string[]
  /** Those of them that will probably open. */
  readonly expectedEndpoints: readonly string[]
  /** Whether the exit code 0 means that its work is done. */
  readonly mayFinish: boolean
  /** Whether the peer passes callers to it. They must then wait while it is down. */
  readonly isCalled: boolean
  /** Whether this start may migrate the data. */
  readonly mayMigrate: boolean
  /** For how long the migration may continue after the process is ready (R25). */
  readonly firstStartMs: number
}

/** Returns the rules for all processes of a program. Each stands behind its dependencies. */
export function specifyProcesses(facts: StartFacts): ProcessSpec[] {
  const all = processesOf(facts.program)
  const traits = all.map(process => describeProcess(facts, process, all))
  const isStack = hasContainers(facts.program)
  const unordered = isStack ? traits.filter(each => each.needs.length === 0) : []
  return traits.map(({ process, rank, ...spec }) => {
    const independent = traits.filter(each => each.process !== process && !each.needs.includes(spec.name))
    const suspects = isStack ? independent.map(each => each.name) : process.after
    return {
      ...spec,
      yieldsTo: spec.needs.length > 0 ? [] : unordered.filter(each => each.rank < rank).map(each => each.name),
      // A second start could hide that a migration has failed halfway (R25).
      retriesFor: spec.mayMigrate || process.once ? [] : suspects
    }
  })
}

function describeProcess(facts: StartFacts, process: ProcessPlan, all: readonly ProcessPlan[]) {
  const { name, once = false, isMain, readyMs = readyMsDefault } = process
  const container = process.image?.container
  const [previous, own] = [facts.previous(process), facts.own(process)]
  const endpoints = endpointsOf(facts.program).filter(each => listensAt(process, each))
  // A port that was open under the previous version must open again.
  const optional = endpoints.filter(each => each.optional && previous?.endpoints?.[each.name] !== true)
  const expected = optional.filter(each => own?.endpoints?.[each.name] ?? previous?.endpoints?.[each.name] ?? true)
  const withNeeds = withDependencies([process], all)
  // A dependency can put new code into a shared volume.
  const mayMigrate = facts.upgrade !== undefined && !withNeeds.every(each => facts.previous(each)?.isSame)
  const kind: Kind = {
    isMain,
    isContainer: container !== undefined,
    hasCheck: hasOwnCheck(process),
    hasEndpoint: endpoints.length > 0,
    listens: (previous ?? own)?.listens ?? container?.exposes === true
  }
  const startsAtOnce = container?.networkOf !== undefined || (facts.upgrade !== undefined && !mayMigrate)
  // An open port proves little, because many images start their web server before they migrate.
  const hidesMigration = mayMigrate && kind.isContainer && !kind.hasCheck && !once
  return {
    process,
    name,
    readyMs,
    mayMigrate,
    hasCheck: kind.hasCheck,
    rank: startsAtOnce ? 0 : rankForStart(kind),
    needs: withNeeds.filter(each => each !== process).map(each => each.name),
    sign: chooseSign(kind),
    // A new worker often has the image of a server, and never opens the exposed port.
    listeningMs: (previous ?? own) === undefined ? Math.min(readyMs, readyMsDefault) : readyMs,
    optionalEndpoints: optional.map(each => each.name),
    expectedEndpoints: expected.map(each => each.name),
    mayFinish: once || (container !== undefined && !container.restarts && !isMain && !kind.hasEndpoint),
    isCalled: endpoints.some(each => !isDirect(each)),
    firstStartMs: hidesMigration ? readyMs : 0
  }
}

type Kind = Readonly<Record<'isMain' | 'isContainer' | 'hasCheck' | 'hasEndpoint' | 'listens', boolean>>

/** Internal servers start first, then workers, and then the services that have callers. */
function rankForStart({ hasEndpoint, isMain, listens }: Kind): number {
  if (hasEndpoint) return isMain ? 4 : 3
  return listens ? 1 : 2
}

function chooseSign({ hasEndpoint, listens, isContainer, hasCheck }: Kind): ReadySign | undefined {
  if (listens && !hasEndpoint) return 'listening'
  if (hasCheck || !isContainer) return undefined
  return hasEndpoint ? 'available' : 'surviving'
}
