// Tries the upgrade of a program on a copy of its files. The rehearsal runs the same switch as the real upgrade, but in isolation. It
// replays recent read requests twice: against the old release before that switch, and against the new release after it. The data is
// counted at the same two moments (rehearsal-count.ts).

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { InconclusiveRehearsalKind, ReplayResult, RollbackTestPlans, RollbackTestResult } from '@instar/core'
import {
  createUntestedFinding,
  defaultModuleBundleId,
  errorCodeOf,
  isOpenFailure,
  listPlanPrograms,
  listRequiredGrants,
  messageOf,
  omitUndefined,
  stripFullStop,
  type DataCountRequest,
  type HostPlan,
  type StateMeta
} from '@instar/formats'
import { ScratchFolderManager } from '@instar/disk'
import {
  addExposedRoutesToResult,
  defaultReplayTiming,
  isUpgradeAtFault,
  rehearseInScratchFolder,
  replayReads,
  SwitchStageTimer,
  type ReadRequestBaseline,
  type StateRehearsalReport,
  type StateRehearsalResult
} from '@instar/driver'
import { dataFolderOf, findFolderBinding, snapshotStoreOf } from '@instar/driver/files'
import { createRedactor, type OverlayLayers } from '@instar/sandbox'
import { toRollbackRehearsalError } from '@instar/simulator-runtime/peer'
import { countFolderDifferences } from '../files/compare-folders.js'
import { discardPendingSnapshot } from '../files/data-folder.js'
import { snapshotPathOf } from '../files/directories.js'
import { listStateAndVolumeDirectories } from '../launch/job.js'
import { assertPrivateNetworkAvailable } from '../network/program-network.js'
import { createJobDatabases, type ProgramRunner } from '../processes/program-runner.js'
import { decideOverlap } from '../switch/overlap.js'
import { hasTranslators } from '../switch/state-record.js'
import { switchProgram } from '../switch/switch-program.js'
import { createVersionJob } from '../switch/switch-steps.js'
import {
  createUndecidedRehearsal,
  discardDatabaseCopies,
  recreateDatabaseCopies,
  type RehearsalData
} from './database-copies.js'
import { mayNeedLiveSocket, listPathsSharedWithLiveProcesses } from './live-paths.js'
import { createOutputSuppressingLauncher } from './muting-launcher.js'
import { mentionsMissingNetwork } from './network-errors.js'
import { runOldRelease, type OldReleaseBaseline } from './old-release.js'
import {
  assertNoCopyBlocker,
  copyDataForRehearsal,
  createProgramDownError,
  createRehearsalRunner,
  mayRunOldReleaseOnCopy,
  recreateRehearsalCopy,
  withOldReleaseOnCopy,
  type ProgramRehearsalInit,
  type RehearsalContext
} from './rehearsal-copy.js'
import {
  beginDataCount,
  hasUnconfirmedDataLoss,
  mayHaveInterruptedMigration,
  observeNewRelease,
  reportUncountedData,
  shouldCountData
} from './rehearsal-count.js'
import { measureCopiedDataBytes, measureCopyDiskUsage } from './rehearsal-files.js'
import { withReplayTarget } from './replay-target.js'
import { createUntestedRollback, nothingComparedMessage, type RunWithProgram, testExactRollback } from './round-trip.js'

type RehearsalOutcome = Partial<StateRehearsalReport>

/**
 * If a rehearsal on an overlay measures a longer pause than this, the rehearsal is repeated on a plain copy. An overlay copies a whole file
 * when that file is first written, and the real switch would not have this delay.
 */
const overlayPauseMsMax = 30_000

/** Rehearses the upgrade of a program on a copy of its data; see `Driver.rehearseState`. No switch may be running at the time of the call. */
export async function rehearseProgram(init: ProgramRehearsalInit): Promise<StateRehearsalResult> {
  const { runner, serving, back, signal } = init
  const [overlays, end, stateVersion] = [
    new Map<string, OverlayLayers>(),
    new AbortController(),
    serving?.meta.current ?? 0
  ]
  // Testing a reverse migration needs a plain copy instead of overlays, because the test compares whole folders.
  if (back !== undefined) return rehearseOnce(init, undefined)
  const over = AbortSignal.any([signal, end.signal])
  const trying = rehearseOnce({ ...init, signal: over }, overlays).then(async result => {
    const isFinal = over.aborted || isResultFinal(result, init, overlays.size > 0)
    // If the machine does not support overlays, delete the prepared snapshots to free disk space for plain copies. If the deletion fails,
    // the next cleanup retries it.
    if (!isFinal && !result.ok && result.error.code === 'ProcessNotStarted')
      for (const each of listStateAndVolumeDirectories(runner.environment))
        await discardPendingSnapshot(each).catch(() => undefined)
    runner.rehearsal = undefined
    return [result, isFinal] as const
  })
  runner.rehearsal = { version: stateVersion, end, ended: trying }
  const [first, isFinal] = await trying
  if (isFinal) return first
  // The first result may be an artefact of the overlay file system, which cannot rename folders and breaks hard links. Some machines do not
  // support overlays at all. So repeat the rehearsal on a plain copy.
  init.log.info(`repeating the rehearsal on a plain copy of the data${first.ok ? '' : `: ${first.error.message}`}`)
  const second = await rehearseOnce(init, undefined)
  // Keep the first result if it found a data loss and the second rehearsal has not run the program, because that disproves no loss.
  if (
    second.ok &&
    second.report.unrehearsed !== undefined &&
    first.ok &&
    hasUnconfirmedDataLoss(first.report.count, init.counts)
  )
    return first
  if (second.ok || second.error.code !== 'DiskFull') return second
  if (first.ok || first.error.code === 'DiskFull') return first
  if (first.transient) return second
  const cause = `the new version fails on an overlay of the data, and the disk has no room for a plain copy: ${stripFullStop(createRedactor(init.values)(first.error.message))}`
  return {
    ok: true,
    report: {
      ...emptyMeasurements,
      stateVersion,
      unrehearsed: createUndecidedRehearsal(cause),
      doubt: 'failsOnOverlay'
    }
  }
}

const emptyMeasurements = {
  files: 0,
  entries: 0,
  entriesAfter: 0,
  unread: [],
  bytesBefore: 0,
  bytesAfter: 0,
  diskBytes: 0,
  copyMs: 0,
  transformMs: 0,
  pauseMs: 0,
  elapsedMs: 0
}

/**
 * Whether the result of a rehearsal is final. It is final if a more thorough rehearsal could not improve it. That second rehearsal would
 * use a plain copy instead of overlays, and would wait until each process has finished its startup migration.
 */
function isResultFinal(result: StateRehearsalResult, { counts }: ProgramRehearsalInit, isOnOverlay: boolean): boolean {
  if (!isOnOverlay) return !result.ok || !mayHaveInterruptedMigration(result.report.count, counts)
  if (!result.ok) return ['Stopped', 'DatabaseFailed'].includes(result.error.code)
  const { doubt, replay, count, pauseMs, portWaitMs = 0, unrehearsed } = result.report
  if (unrehearsed === undefined && pauseMs - portWaitMs > overlayPauseMsMax) return false
  if (hasUnconfirmedDataLoss(count, counts) || mayHaveInterruptedMigration(count, counts)) return false
  return doubt === undefined && replay?.findings.some(isOpenFailure) !== true
}

async function rehearseOnce(
  init: ProgramRehearsalInit,
  overlays: RehearsalContext['overlays']
): Promise<StateRehearsalResult> {
  const { runner, serving, plan, log } = init
  const { stateDirectory, volumes } = runner.environment
  const scratch = (): ScratchFolderManager => {
    const store = findFolderBinding(stateDirectory)?.store
    return store === undefined ? init.scratch : new ScratchFolderManager(join(store, 'scratch'))
  }
  const others = () =>
    (
      volumes?.listRolledBackVolumes(plan.object.program).map(name => snapshotStoreOf(volumes.directoryOf(name))) ?? []
    ).filter(existsSync)
  const result = await rehearseInScratchFolder({ scratch, others, log }, init, (folder, signal) => {
    if (serving === undefined) throw createProgramDownError()
    const copy: RehearsalData = { stateDirectory: join(folder, 'state'), databaseCopies: [] }
    const launcher = createOutputSuppressingLauncher(runner.environment.launcher)
    return runRehearsal({ ...init, serving, signal, overlays, launcher, ...copy }).finally(() =>
      discardDatabaseCopies(copy)
    )
  })
  await volumes?.discardCopy().catch((err: unknown) => log.warn({ err }, 'could not delete the volumes of a rehearsal'))
  return result
}

async function runRehearsal(init: RehearsalContext): Promise<Omit<StateRehearsalReport, 'elapsedMs'>> {
  // Check for the sandbox and pasta first. A peer that lacks either one then fails during the rehearsal and waits, before it can take
  // another peer's place in the roll-out.
  await assertPrivateNetworkAvailable(createVersionJob(init, init.plan.object))
  const { environment, running } = init.runner
  await environment.containers?.prepare(listPlanPrograms(init.plan), environment.folderOf)
  await running?.processes.recordOpenPorts()
  const begunMs = performance.now()
  await createJobDatabases(createVersionJob(init, init.plan.object))?.assertPermitted()
  const { files, bytes, overlaidBytes, lastRoundMs, savingMs, unrehearsed: blocker } = await copyDataForRehearsal(init)
  const copyMs = performance.now() - begunMs
  const trying = blocker === undefined && (await shouldCountData(init)) ? init : withoutCount(init)
  const learned: OldReleaseBaseline = blocker === undefined ? await runOldRelease(trying) : { baselines: [] }
  const outcome: RehearsalOutcome =
    blocker === undefined ? await upgradeUnlessInconclusive(trying, learned) : { unrehearsed: blocker }
  const count = outcome.count ?? (await reportUncountedData(init, outcome.unrehearsed !== undefined))
  const found = outcome.replay ?? learned.replay
  const replay = found && ((await learned.complete?.(found)) ?? found)
  const { unrehearsed, pauseMs = 0 } = outcome
  const roundTrip =
    init.roundTrip &&
    (unrehearsed === undefined
      ? await testRoundTripOnCopy(init, init.roundTrip, learned.baselines)
      : createUntestedRollback(unrehearsed.result))
  const overlap = decideOverlap(init.plan, init.runner.running?.job, createVersionJob(init, init.plan.object))
  return {
    ...emptyMeasurements,
    stateVersion: init.serving.meta.current,
    files,
    bytesBefore: bytes,
    copyMs,
    ...outcome,
    ...omitUndefined({ roundTrip, replay, count }),
    // This sum can overestimate the size. An overlay holds only the written files, but a written file that replaces an old file is counted
    // together with the old one.
    bytesAfter: overlaidBytes + (outcome.bytesAfter ?? 0),
    ...overlap,
    pauseMs: overlap.overlaps === true ? 0 : lastRoundMs + savingMs + pauseMs
  }
}

function withoutCount({ counts: _, ...rest }: RehearsalContext): RehearsalContext {
  return rest
}

/** Upgrades the copy. A failure that may not be the new version's fault is returned as a finding in `unrehearsed`. */
async function upgradeUnlessInconclusive(
  init: RehearsalContext,
  learned: OldReleaseBaseline
): Promise<RehearsalOutcome> {
  try {
    return await upgradeCopy(init, learned)
  } catch (thrown) {
    if (!isUpgradeAtFault(thrown, init.signal)) throw thrown
    // Retry on a fresh copy. The old release has run on the current copy, and may have left unfinished work there. Before a real switch,
    // the old release would finish that work.
    if (learned.isCopyUsed) {
      assertNoCopyBlocker(await recreateRehearsalCopy(init))
      const { baselines, replay, refusals } = learned
      return upgradeUnlessInconclusive(init, { baselines, replay, refusals })
    }
    if (!init.launcher.isMuted()) return attributeFailureToIsolation(init, thrown)
    // Once a replay has run, the program's output is muted, because it could contain credentials (R23). So retry without the replay, to see
    // the cause of the failure, such as a full disk.
    assertNoCopyBlocker(await recreateRehearsalCopy(init))
    const outcome = await upgradeUnlessInconclusive(withoutCount(init), { baselines: [] })
    if (outcome.unrehearsed === undefined) throw thrown
    return outcome
  }
}

/**
 * If the rehearsal's isolation can explain the new version's failure, returns an outcome with `unrehearsed`.
 * @throws the original failure otherwise
 */
async function attributeFailureToIsolation(init: RehearsalContext, thrown: unknown): Promise<RehearsalOutcome> {
  const [job, message] = [createVersionJob(init, init.plan.object), messageOf(thrown)]
  const inconclusive = (doubt: InconclusiveRehearsalKind, summary: string, cause: string): RehearsalOutcome => ({
    unrehearsed: createUndecidedRehearsal(`${summary}: ${stripFullStop(createRedactor(init.values)(cause))}`),
    doubt
  })
  const unrehearsed = await recreateDatabaseCopies(job, init)
  if (unrehearsed !== undefined) return { unrehearsed }
  const failure = await findOldReleaseFailure(init)
  // If the old release starts in isolation, its grants are not essential. Only a grant that the new release adds can then explain the new
  // release's failure.
  const spared = failure === undefined ? listRequiredGrants(init.serving.plan.object.program) : []
  if (listRequiredGrants(init.plan.object.program, 'outside').some(each => !spared.includes(each))) {
    const lack = "without the machine's network or devices"
    return failure === undefined
      ? inconclusive('noNetwork', `the new version does not start ${lack}`, message)
      : { unrehearsed: createUntestedFinding('rehearsal', 'inapplicable', '', `neither version starts ${lack}`) }
  }
  if (failure !== undefined) {
    const isolation = mentionsMissingNetwork(failure) ? 'isolation, which has no network' : 'isolation'
    return inconclusive('bothFail', `neither the new nor the running version starts in ${isolation}`, failure)
  }
  // A mistyped host name causes the same error as a download that works outside the rehearsal, so only a person can decide.
  if (mentionsMissingNetwork(message))
    return inconclusive('noNetwork', 'the new version needs the network, which a rehearsal does not have', message)
  // Some releases write outside their data folder only the first time that they start. The old version has already done so, and starts in
  // isolation. The new version fails, but only because the isolation blocks that write.
  if (/read-only file system/i.test(message))
    return inconclusive('writesOutside', 'the new version cannot write outside its data folder in isolation', message)
  const isTimeout = errorCodeOf(thrown) === 'TransformTimeout'
  const live = listPathsSharedWithLiveProcesses(job, listPlanPrograms(init.plan))
  if (!(await mayNeedLiveSocket(live, { message, isTimeout }))) throw thrown
  return inconclusive('writesOutside', "the new version fails without the machine's sockets and named pipes", message)
}

async function upgradeCopy(init: RehearsalContext, learned: OldReleaseBaseline): Promise<RehearsalOutcome> {
  const { observed } = learned
  const { plan, back, serving, stateDirectory, signal } = init
  const runner = createRehearsalRunner(init)
  const run = async (
    plan: HostPlan,
    meta?: StateMeta,
    replayed: OldReleaseBaseline = { baselines: [] },
    counts?: DataCountRequest
  ) => {
    const [clock, begunMs] = [new SwitchStageTimer(), performance.now()]
    let stopMs: number | undefined
    // The real switch begins by stopping the old program. Measure the first stop as an estimate for that one, and add it to the reported pause.
    const stop = async (): Promise<void> => {
      const stoppingMs = performance.now()
      await runner.stop()
      stopMs ??= performance.now() - stoppingMs
    }
    try {
      const { spaces } = await switchProgram({ ...init, tables: undefined, plan, runner, meta, clock })
      const { pauseMs, stagesMs } = clock.timings()
      const replay = await replayOnNewRelease(init, runner, replayed)
      const portWaitMs = runner.started?.processes.portWaitMs || undefined
      const next = counts && (await observeNewRelease(init, runner, { space: spaces.object, begunMs, stop }, observed))
      await stop()
      return { pauseMs: pauseMs + (stopMs ?? 0), stagesMs, replay, portWaitMs, next }
    } finally {
      await runner.stop()
    }
  }
  const endCount = init.counts && (await beginDataCount(init, init.counts, observed))
  init.onProgress({ stage: 'rehearsing' })
  const before = await measureCopyDiskUsage(runner.environment)
  await runner.activateStateFiles({ space: serving.meta.spaces.object }, signal)
  const { pauseMs, stagesMs, replay, portWaitMs, next } = await run(plan, serving.meta, learned, init.counts)
  const { transformed = 0, transforming = transformed } = stagesMs
  const sizes = {
    bytesAfter: await measureCopiedDataBytes(runner.environment),
    diskBytes: (await measureCopyDiskUsage(runner.environment)) - before
  }
  const evaluateCount = next && (await endCount?.(next))
  const rehearseBack = async (back: HostPlan) => {
    const timings = await run(back).catch((error: unknown) => Promise.reject(toRollbackRehearsalError(error, back)))
    const old = snapshotPathOf(stateDirectory, serving.meta.spaces.object)
    const differs = await countFolderDifferences(old, dataFolderOf(stateDirectory), signal)
    return { pauseMs: timings.pauseMs, entries: 0, differs }
  }
  const reversed = back && (await rehearseBack(back))
  const found = omitUndefined({ replay, portWaitMs, back: reversed, count: await evaluateCount?.() })
  return { pauseMs, transformMs: transformed - transforming, ...sizes, ...found }
}

/** Replays the recorded read requests against the new release, which `runner` has started. */
async function replayOnNewRelease(
  init: RehearsalContext,
  runner: ProgramRunner,
  { baselines, refusals, replay: empty }: OldReleaseBaseline
): Promise<ReplayResult | undefined> {
  const { plan, serving, signal } = init
  if (baselines.length === 0 && refusals === undefined) return undefined
  init.onProgress({ stage: 'replaying recent requests' })
  const hasNewContract = plan.object.revision !== serving.plan.object.revision
  const reads = baselines.map(each => each.read)
  const pace = { ...defaultReplayTiming, signal }
  return withReplayTarget(init, runner, plan, reads, async target => {
    const replay = empty ?? (await replayReads(baselines, target, pace, hasNewContract))
    return refusals === undefined ? replay : addExposedRoutesToResult(replay, refusals, baselines, target, pace)
  })
}

/** Starts the running version's program in isolation. Returns why it fails there, for example because it needs the network. */
async function findOldReleaseFailure(init: RehearsalContext): Promise<string | undefined> {
  try {
    if (mayRunOldReleaseOnCopy(init)) await withOldReleaseOnCopy(init, () => Promise.resolve())
    return undefined
  } catch (thrown) {
    if (!isUpgradeAtFault(thrown, init.signal)) throw thrown
    return messageOf(thrown)
  }
}

async function testRoundTripOnCopy(
  init: RehearsalContext,
  plans: RollbackTestPlans,
  baselines: readonly ReadRequestBaseline[]
): Promise<RollbackTestResult> {
  const { signal } = init
  const reads = baselines.map(each => each.read)
  const hasQueries = plans.before.object.bundle !== defaultModuleBundleId || hasTranslators(plans.before)
  if (!hasQueries && reads.length === 0) return createUntestedRollback(nothingComparedMessage)
  // Make a fresh copy of the data, because the new version has already run on the first copy.
  const blocker = await recreateRehearsalCopy(init)
  if (blocker !== undefined) return createUntestedRollback(blocker.result)
  init.onProgress({ stage: 'rehearsing old → new → old' })
  const withProgram: RunWithProgram = async (plan, work) => {
    const runner = createRehearsalRunner(init)
    try {
      await switchProgram({ ...init, tables: undefined, plan, runner, clock: new SwitchStageTimer() })
      return await withReplayTarget(init, runner, plan, reads, work, hasQueries)
    } finally {
      await runner.stop()
    }
  }
  return createRedactor(init.values)(await testExactRollback(plans, reads, withProgram, signal))
}
