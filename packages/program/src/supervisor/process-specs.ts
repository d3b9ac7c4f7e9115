// Turns a program, and the peer's observations of its earlier runs, into the start rules for each of its processes.
//
// Many compose files have neither health checks nor `depends_on`, and rely on Docker to restart a service until the others are up. An
// upgrade cannot do that, because a second start may skip a migration that has failed halfway. So the peer orders such services, and waits
// until they listen on a port.

import {
  defaultReadyTimeoutMs,
  endpointsOf,
  hasContainers,
  hasCustomReadyCheck,
  isDirectEndpoint,
  listensAtEndpoint,
  listInStartOrder,
  listProgramProcesses,
  type ProcessPlan,
  type ProgramPlan
} from '@instar/core'

/** What the peer observed of a process in an earlier run, such as which ports it opened. */
export interface ProcessObservation {
  /** Whether the process had the same files, command and environment as now. */
  readonly isSame: boolean
  readonly listens: boolean
  /** Whether each endpoint of the process was open, by endpoint name. */
  readonly endpoints?: Readonly<Record<string, boolean>> | undefined
}

/** The inputs from which the start rules of a program's processes are derived. */
export interface ProcessSpecsInit {
  readonly program: ProgramPlan
  /** Set if this start is part of an upgrade, so that the data comes from another version. Such a start may migrate the data. */
  readonly upgrade?: 'withSnapshot' | 'withoutSnapshot' | undefined
  /** Returns the observation of a process under the version that last ran on the data. */
  readonly previous: (process: ProcessPlan) => ProcessObservation | undefined
  /** Returns the observation of a process from an earlier run of this same version. */
  readonly own: (process: ProcessPlan) => ProcessObservation | undefined
}

/**
 * The condition that the peer awaits after the readiness checks have passed. If it is never met, the start still succeeds, and the trial
 * evaluates the release.
 *
 * - `available`: the main endpoint no longer responds with 503. Servers such as Ghost do so while they migrate.
 * - `listening`: the process opens any port.
 * - `surviving`: the process runs for a moment.
 */
type ReadyCondition = 'available' | 'listening' | 'surviving'

/** The rules for one start of a process. All lists contain names of processes or endpoints. */
export interface ProcessSpec {
  readonly name: string
  /** The direct and indirect dependencies of the process. They are ready before it starts, and stop after it. */
  readonly needs: readonly string[]
  /** The processes that should start before this one. The peer has only guessed this order, so their failure does not block this process. */
  readonly yieldsTo: readonly string[]
  /** If this process exits before it is ready, it is restarted as long as one of these processes may still be starting. */
  readonly retriesFor: readonly string[]
  readonly readyMs: number
  readonly hasCheck: boolean
  readonly sign: ReadyCondition | undefined
  /** How long the peer waits for the process to open a port, if the process has no readiness check. */
  readonly listeningMs: number
  /** The endpoints that may stay closed. */
  readonly optionalEndpoints: readonly string[]
  /** The optional endpoints that will probably open, so that the start waits for them. */
  readonly expectedEndpoints: readonly string[]
  /** Whether exit code 0 means that the process has finished its work, instead of a crash. */
  readonly mayFinish: boolean
  /** Whether the peer forwards requests to this process. If so, requests are queued while the process is down. */
  readonly isCalled: boolean
  /** Whether this start may migrate the data. */
  readonly mayMigrate: boolean
  /** For how long the migration may continue after the process is ready (R25). */
  readonly firstStartMs: number
}

/** Returns the start rules for all processes of a program. Each process is listed after its dependencies. */
export function buildProcessSpecs(facts: ProcessSpecsInit): ProcessSpec[] {
  const all = listProgramProcesses(facts.program)
  const traits = all.map(process => buildProcessSpec(facts, process, all))
  const isStack = hasContainers(facts.program)
  const unordered = isStack ? traits.filter(each => each.needs.length === 0) : []
  return traits.map(({ process, rank, ...spec }) => {
    const independent = traits.filter(each => each.process !== process && !each.needs.includes(spec.name))
    const suspects = isStack ? independent.map(each => each.name) : process.after
    return {
      ...spec,
      yieldsTo: spec.needs.length > 0 ? [] : unordered.filter(each => each.rank < rank).map(each => each.name),
      // A process that may migrate is never retried, because a second start could hide that its migration has failed halfway (R25).
      retriesFor: spec.mayMigrate || process.once ? [] : suspects
    }
  })
}

function buildProcessSpec(facts: ProcessSpecsInit, process: ProcessPlan, all: readonly ProcessPlan[]) {
  const { name, once = false, isMain, readyMs = defaultReadyTimeoutMs } = process
  const container = process.image?.container
  const [previous, own] = [facts.previous(process), facts.own(process)]
  const endpoints = endpointsOf(facts.program).filter(each => listensAtEndpoint(process, each))
  // An optional endpoint becomes required if its port was open under the previous version.
  const optional = endpoints.filter(each => each.optional && previous?.endpoints?.[each.name] !== true)
  const expected = optional.filter(each => own?.endpoints?.[each.name] ?? previous?.endpoints?.[each.name] ?? true)
  const withNeeds = listInStartOrder([process], all)
  // Even an unchanged process may migrate if a dependency has changed, because that dependency can put new code into a shared volume.
  const mayMigrate = facts.upgrade !== undefined && !withNeeds.every(each => facts.previous(each)?.isSame)
  const kind: ProcessTraits = {
    isMain,
    isContainer: container !== undefined,
    hasCheck: hasCustomReadyCheck(process),
    hasEndpoint: endpoints.length > 0,
    listens: (previous ?? own)?.listens ?? container?.exposes === true
  }
  const startsAtOnce = container?.networkOf !== undefined || (facts.upgrade !== undefined && !mayMigrate)
  // A container without a health check may still be migrating after its port opens, because many images start their web server first.
  const hidesMigration = mayMigrate && kind.isContainer && !kind.hasCheck && !once
  return {
    process,
    name,
    readyMs,
    mayMigrate,
    hasCheck: kind.hasCheck,
    rank: startsAtOnce ? 0 : rankForStart(kind),
    needs: withNeeds.filter(each => each !== process).map(each => each.name),
    sign: chooseReadyCondition(kind),
    // Limit the wait for a process that the peer has never observed. A new worker often uses the image of a server, but never opens the exposed port.
    listeningMs: (previous ?? own) === undefined ? Math.min(readyMs, defaultReadyTimeoutMs) : readyMs,
    optionalEndpoints: optional.map(each => each.name),
    expectedEndpoints: expected.map(each => each.name),
    mayFinish: once || (container !== undefined && !container.restarts && !isMain && !kind.hasEndpoint),
    isCalled: endpoints.some(each => !isDirectEndpoint(each)),
    firstStartMs: hidesMigration ? readyMs : 0
  }
}

type ProcessTraits = Readonly<Record<'isMain' | 'isContainer' | 'hasCheck' | 'hasEndpoint' | 'listens', boolean>>

/** Returns the rank in the guessed start order: internal servers first, then workers, and then the services with endpoints. */
function rankForStart({ hasEndpoint, isMain, listens }: ProcessTraits): number {
  if (hasEndpoint) return isMain ? 4 : 3
  return listens ? 1 : 2
}

function chooseReadyCondition({
  hasEndpoint,
  listens,
  isContainer,
  hasCheck
}: ProcessTraits): ReadyCondition | undefined {
  if (listens && !hasEndpoint) return 'listening'
  if (hasCheck || !isContainer) return undefined
  return hasEndpoint ? 'available' : 'surviving'
}
