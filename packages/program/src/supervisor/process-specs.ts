// Turns a program, and the peer's observations of its earlier runs, into the start rules for each of its processes.
//
// Many compose files have neither health checks nor `depends_on`, and rely on Docker to restart a service until the others are up. An
// upgrade cannot do that, because a second start may skip a migration that has failed halfway. So the peer orders such services, and waits
// until they listen on a port.

import {
  defaultReadyTimeoutMs,
  endpointsOf,
  hasContainers,
  hasCustomReadinessCheck,
  isDirectEndpoint,
  listensAtEndpoint,
  listProcessesInStartOrder,
  listProgramProcesses,
  type ProcessPlan,
  type ProgramPlan
} from '@instar/formats'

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
  /** Returns what the peer observed when the process ran under the version that last used the data. */
  readonly previous: (process: ProcessPlan) => ProcessObservation | undefined
  /** Returns what the peer observed of the process in an earlier run of the version that is being started. */
  readonly own: (process: ProcessPlan) => ProcessObservation | undefined
}

/**
 * The condition that the peer awaits after the readiness checks have passed. If the condition is never met, the start still succeeds, and
 * the trial of the new version decides whether the release is healthy.
 *
 * - `available`: the main endpoint no longer responds with 503. Servers such as Ghost respond with 503 while they migrate.
 * - `listening`: the process opens any port.
 * - `surviving`: the process keeps running for a moment without exiting.
 */
type ReadyCondition = 'available' | 'listening' | 'surviving'

/** The rules for one start of a process. All lists contain names of processes or endpoints. */
export interface ProcessSpec {
  readonly name: string
  /** The direct and indirect dependencies of the process. They are ready before it starts, and stop after it. */
  readonly needs: readonly string[]
  /** The processes that should start before this one. The peer has only guessed this order, so their failure does not block this process. */
  readonly yieldsTo: readonly string[]
  /**
   * The processes that this process may be waiting for. If this process exits before it is ready, it is restarted as long as any listed
   * process may still be starting.
   */
  readonly retriesFor: readonly string[]
  readonly readyMs: number
  readonly hasCheck: boolean
  readonly sign: ReadyCondition | undefined
  /** How long the peer waits for the process to open a port, if the process has no readiness check. */
  readonly listeningMs: number
  /** The endpoints whose ports the process does not have to open. */
  readonly optionalEndpoints: readonly string[]
  /** The optional endpoints whose ports will probably open. The start waits for these ports. */
  readonly expectedEndpoints: readonly string[]
  /** Whether exit code 0 means that the process has finished its work, instead of a crash. */
  readonly mayFinish: boolean
  /** Whether the peer forwards requests to this process. If so, requests are queued while the process is down. */
  readonly isCalled: boolean
  /** Whether this start may migrate the data. */
  readonly mayMigrate: boolean
  /** How long the process may keep migrating data after it is ready (R25). */
  readonly firstStartMs: number
}

/** Returns the rules for starting each process of a program, such as its dependencies and timeouts. Each process is listed after its dependencies. */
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
      // A process that may migrate is never retried, because a second start could hide that the migration in the first start failed halfway (R25).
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
  const withNeeds = listProcessesInStartOrder([process], all)
  // Even an unchanged process may migrate if a dependency has changed, because that dependency can put new code into a shared volume.
  const mayMigrate = facts.upgrade !== undefined && !withNeeds.every(each => facts.previous(each)?.isSame)
  const kind: ProcessTraits = {
    isMain,
    isContainer: container !== undefined,
    hasCheck: hasCustomReadinessCheck(process),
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
    // If the peer has never seen this process run, limit the wait for its port. A new background worker often uses the same image as a
    // server, but never opens the port that the image exposes.
    listeningMs: (previous ?? own) === undefined ? Math.min(readyMs, defaultReadyTimeoutMs) : readyMs,
    optionalEndpoints: optional.map(each => each.name),
    expectedEndpoints: expected.map(each => each.name),
    mayFinish: once || (container !== undefined && !container.restarts && !isMain && !kind.hasEndpoint),
    isCalled: endpoints.some(each => !isDirectEndpoint(each)),
    firstStartMs: hidesMigration ? readyMs : 0
  }
}

type ProcessTraits = Readonly<Record<'isMain' | 'isContainer' | 'hasCheck' | 'hasEndpoint' | 'listens', boolean>>

/**
 * Returns a process's rank in the guessed start order. Servers that listen only internally come first, then workers, and then the services
 * that expose an endpoint.
 */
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
