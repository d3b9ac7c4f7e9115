// Replays the recent queries of a class, by the same rules as for programs (docs/concepts/health.md#the-replay). First the running code
// serves the queries on a copy of the state. The new code then upgrades that copy, and serves the same queries.
//
// The arguments can be secrets, so the peer drops all output and errors of the replay's processes (R23). But the author needs to see the
// errors of the rest of the rehearsal. So the replay runs separately, after the rehearsal and on its own copy. That copy contains the whole
// state, because even correct code fails if entries are missing.

import { createEmptyReplay, reasonsForSkippingReplay, type ReplayResult, type RouteOmissionCause } from '@instar/core'
import { isBlockingFinding, type HostPlan } from '@instar/formats'
import {
  addExposedRoutesToResult,
  addOmittedRoutesToResult,
  defaultReplayTiming,
  recordRefusals,
  recordReplayBaselines,
  RehearsalNotRunError,
  rehearseInScratchFolder,
  replayReads,
  type ReadRequestBaseline,
  type Refusals,
  type ReplayTarget,
  type ReplayTiming,
  type SampledRead,
  type StateRehearsalReport,
  type StateRehearsalResult,
  type StrangerRead
} from '@instar/driver'
import { startCpuMeter } from '@instar/sandbox'
import type { FacadeDescription } from '@instar/simulator-runtime/peer'
import type { HostProcess } from '../supervisor/host-process.js'
import { replayWithBackfillControl } from './backfill-control.js'
import {
  copyStateToFolder,
  toCallableHost,
  wasKilledFromOutside,
  withHostOnStateCopy,
  type StateRehearsalInit
} from './rehearsal.js'

interface QueryReplayInit extends StateRehearsalInit {
  /** The plan of the serving host. */
  readonly serving: HostPlan
  readonly queries: readonly SampledRead[]
  /** The queries with which the replay checks that private methods still refuse strangers. */
  readonly strangers?: readonly StrangerRead[] | undefined
}

/**
 * How long the replay waits before it retries a query whose responses differ. A host has all its data as soon as it is open, so the delay
 * only needs to outlast a short load spike on the machine.
 */
const settleMs = 1000

/** Thrown to end a replay that cannot compare anything. The message is the cause, and follows the word "because". */
class EmptyReplayError extends Error {
  constructor(
    readonly kind: 'inapplicable' | 'undecided',
    cause: string
  ) {
    super(cause)
  }
}

/** Whether a host serves the named method as a query. `facades` describes the methods of each version that the host serves. */
export function isQueryOffered(facades: readonly FacadeDescription[], revision: number, name: string): boolean {
  const method = facades.find(each => each.revision === revision)?.methods.find(each => each.name === name)
  return method?.kind === 'query' && method.disallowed === undefined
}

/**
 * Replays the sampled queries after a rehearsal, and adds the result to the rehearsal's report. It never marks the version as failed, and
 * its promise never rejects.
 */
export async function replayQueriesAndExtendReport(
  init: QueryReplayInit,
  report: StateRehearsalReport
): Promise<StateRehearsalResult> {
  const { scratch, log, queries, strangers = [] } = init
  if (queries.length + strangers.length === 0 || report.replay?.findings.some(isBlockingFinding) === true)
    return { ok: true, report }
  const withReplay = (replay: ReplayResult): StateRehearsalReport => ({
    ...report,
    replay: { ...replay, sampled: queries.length, ...(report.replay && { entries: report.replay.reads }) }
  })
  const result = await rehearseInScratchFolder({ scratch: () => scratch, log }, init, async (folder, signal) =>
    withReplay(
      await replayWithBackfillControl(
        queries,
        (some, isBackfilled) => replayOnCopy({ ...init, queries: some, signal }, folder, isBackfilled),
        signal
      )
    )
  )
  if (result.ok)
    return { ok: true, report: { ...result.report, elapsedMs: report.elapsedMs + result.report.elapsedMs } }
  const { code, cause } = result.error
  if (cause instanceof EmptyReplayError)
    return { ok: true, report: withReplay(createEmptyReplay(cause.kind, cause.message)) }
  // The running release may have filled the disk, and that must not block its repair.
  const kind = init.isRepair ? 'inapplicable' : 'undecided'
  if (code === 'DiskFull')
    return { ok: true, report: withReplay(createEmptyReplay(kind, 'the disk has no room for a copy')) }
  return { ...result, transient: true }
}

async function replayOnCopy(init: QueryReplayInit, folder: string, isBackfilled: boolean): Promise<ReplayResult> {
  const { serving, queries, strangers = [], signal } = init
  const pace = { ...defaultReplayTiming, settleMs, signal }
  const copy = { folder, replayAtMs: Date.now() }
  let refusals: Refusals = { refused: [], shown: new Set() }
  const onFreshCopy = async <T>(work: (target: ReplayTarget) => Promise<T>): Promise<T> => {
    await copyStateToFolder(folder, init)
    if (isBackfilled && (await withHostOnStateCopy(init, folder, host => host.backfill(signal))) === 0)
      throw new Error('the upgrade fills in no value')
    init.onProgress({ stage: 'replaying recent requests' })
    return withMutedHost({ ...init, plan: serving }, copy, 'running', async host => {
      const result = await work(toReplayTarget(host))
      if (!isBackfilled) refusals = await recordRefusals(strangers, toReplayTarget(host), pace, init.isRepair)
      return result
    })
  }
  const causes = new Map<SampledRead, RouteOmissionCause>()
  const baselines = await recordReplayBaselines(queries, onFreshCopy, pace, (read, cause) => causes.set(read, cause))
  const whyEmpty =
    queries.length === 0
      ? reasonsForSkippingReplay.noQuery
      : 'the running release answers no recent query well on the copy'
  if (baselines.length + refusals.refused.length === 0) throw new EmptyReplayError('inapplicable', whyEmpty)
  return withMutedHost(init, copy, 'new', async host => {
    const replay =
      baselines.length === 0
        ? createEmptyReplay('inapplicable', whyEmpty)
        : await compareQueries(init, host, baselines, causes, pace)
    return addExposedRoutesToResult(replay, refusals, baselines, toReplayTarget(host), pace)
  })
}

async function compareQueries(
  init: QueryReplayInit,
  host: HostProcess,
  baselines: readonly ReadRequestBaseline[],
  causes: Map<SampledRead, RouteOmissionCause>,
  pace: ReplayTiming
): Promise<ReplayResult> {
  // Skip the queries that the new release does not offer. An upgrade may disallow a method or stop serving a version, and its signers have
  // approved that.
  const offered = baselines.filter(({ read }) => isQueryOffered(host.facades, read.revision, read.route))
  if (offered.length === 0)
    return createEmptyReplay('inapplicable', 'the new release offers none of the recent queries')
  for (const each of baselines) if (!offered.includes(each)) causes.set(each.read, 'unshared')
  const replay = await replayReads(
    await markPreservedResults(init, host, offered),
    toReplayTarget(host),
    pace,
    init.plan.object.revision !== init.serving.object.revision
  )
  return addOmittedRoutesToResult(replay, causes)
}

/**
 * Marks the queries that must return the same result after a pure conversion. Other results may differ on purpose: those after a repair,
 * after several upgrades at once, or through the simulation object of another upgrade.
 */
async function markPreservedResults(
  { plan, serving, isRepair }: QueryReplayInit,
  host: HostProcess,
  baselines: readonly ReadRequestBaseline[]
): Promise<readonly ReadRequestBaseline[]> {
  const [step, ...later] = plan.steps.filter(each => each.to > serving.object.version)
  if (step === undefined || later.length > 0 || isRepair === true) return baselines
  const preserved = await host.listPreservedResults(step.to)
  return baselines.map(baseline => {
    const { revision, route } = baseline.read
    const preserves = preserved.find(each => revision === serving.object.revision && each.method === route)
    return { ...baseline, preserves }
  })
}

/**
 * Starts a host that runs `init.plan` on the copy of the state, and keeps it running until `work` ends. The errors that this function
 * throws never quote the process's output, which may contain secrets (R23).
 */
async function withMutedHost<T>(
  init: StateRehearsalInit,
  { folder, replayAtMs }: { readonly folder: string; readonly replayAtMs: number },
  release: 'running' | 'new',
  work: (host: HostProcess) => Promise<T>
): Promise<T> {
  const { signal } = init
  const kind = release === 'new' ? 'undecided' : 'inapplicable'
  const killed = new EmptyReplayError(
    init.isRepair ? kind : 'undecided',
    `the ${release} release was killed on the copy`
  )
  const muted = { ...init, log: init.log.child({}, { level: 'silent' }), onException: undefined }
  const openAndWork = async (host: HostProcess) => {
    await host.open({ signal })
    return { result: await work(host), wasKilled: await wasKilledFromOutside(host) }
  }
  const { result, wasKilled } = await withHostOnStateCopy(muted, folder, openAndWork, { replayAtMs }).catch(
    (thrown: unknown) => {
      signal.throwIfAborted()
      // A kill from outside says nothing about the release.
      throw thrown instanceof RehearsalNotRunError
        ? killed
        : new EmptyReplayError(kind, `the ${release} release does not start on the copy`)
    }
  )
  if (wasKilled) throw killed
  return result
}

function toReplayTarget(host: HostProcess): ReplayTarget {
  return { connect: () => undefined, host: toCallableHost(host), startCpuMeter: () => startCpuMeter([host.pid]) }
}
