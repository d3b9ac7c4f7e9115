// Tries the upgrade of a program on a copy of its files. The rehearsal runs the same switch as the real upgrade, but in isolation.
// Recent reads go to the running release before that switch, and to the new release after it. The data is
// counted at the same two moments (rehearsal-count.ts).

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import {
  defined,
  errorCodeOf,
  grantsOf,
  messageOf,
  programsOfPlan,
  routelessBundleId,
  toClause,
  type CountOrder,
  type HostPlan,
  type InconclusiveRehearsal,
  type Replay,
  type RoundTrip,
  type RoundTripPlans,
  type StateMeta
} from '@instar/core'
import { ScratchFolder } from '@instar/disk'
import {
  defaultPace,
  isVerdict,
  rehearseOnCopy,
  replayReads,
  SwitchClock,
  type Baseline,
  type StateRehearsalReport,
  type StateRehearsalResult
} from '@instar/driver'
import { createRedaction, type RootLayers } from '@instar/sandbox'
import { rollbackTestFailed } from '@instar/simulator-runtime/host'
import { dataFolderOf, findBinding, storeOf } from '../files/binding.js'
import { countDifferences } from '../files/compare-folders.js'
import { discardSnapshot } from '../files/data-folder.js'
import { directoryOf } from '../files/directories.js'
import { listPartDirectories } from '../launch/job.js'
import { assertNetworkPossible } from '../network/program-network.js'
import { databasesOf, type ProgramRunner } from '../processes/program-runner.js'
import { decideOverlap } from '../switch/overlap.js'
import { hasTranslators } from '../switch/state-record.js'
import { switchProgram } from '../switch/switch-program.js'
import { jobOf } from '../switch/switch-steps.js'
import { discardDatabaseCopies, renewDatabaseCopies, type CopiedData } from './database-copies.js'
import { estimateSocketNeed, listLivePaths } from './live-paths.js'
import { createMutingLauncher } from './muting-launcher.js'
import { runOldRelease, type Learned } from './old-release.js'
import {
  assertCopied,
  copyAgain,
  copyData,
  mayStartRunning,
  notRunning,
  runnerOn,
  withRunning,
  type OnCopy,
  type ProgramRehearsal
} from './rehearsal-copy.js'
import {
  beginCount,
  completeCount,
  hasDoubtfulLoss,
  hasEarlyLoss,
  isWorthCounting,
  observeNext
} from './rehearsal-count.js'
import { sizeOfCopiedData, sizeOfCopyOnDisk } from './rehearsal-files.js'
import { withTarget } from './replay-target.js'
import { makeRoundTrip, nothingCompared, type WithProgram } from './round-trip.js'

/** A partial report of a rehearsal. `isEarly` means that the data was counted during a first start. */
type Outcome = Partial<StateRehearsalReport> & { readonly isEarly?: boolean }

/**
 * A longer pause on an overlay is measured again on a plain copy. An overlay copies a whole file at its first write, a delay that the real
 * switch would not have.
 */
const trustedPauseMs = 30_000

/** Rehearses the upgrade of a program on a copy of its data; see `Driver.rehearseState`. No switch may be running at the time of the call. */
export async function rehearseProgram(init: ProgramRehearsal): Promise<StateRehearsalResult> {
  const { runner, serving, back, signal } = init
  const [overlays, end, stateVersion] = [
    new Map<string, RootLayers>(),
    new AbortController(),
    serving?.meta.current ?? 0
  ]
  // Testing a reverse migration needs a plain copy instead of overlays, because it compares whole folders.
  if (back !== undefined) return rehearseOnce(init, undefined)
  const over = AbortSignal.any([signal, end.signal])
  const trying = rehearseOnce({ ...init, signal: over }, overlays).then(async result => {
    const isFinal = over.aborted || isClear(result, init, overlays.size > 0)
    // On a machine without overlays, delete the prepared snapshots to free disk space for plain copies. If that fails, the next cleanup retries it.
    if (!isFinal && !result.ok && result.error.code === 'ProcessNotStarted')
      for (const each of listPartDirectories(runner.environment)) await discardSnapshot(each).catch(() => undefined)
    runner.rehearsal = undefined
    return [result, isFinal] as const
  })
  runner.rehearsal = { version: stateVersion, end, ended: trying }
  const [first, isFinal] = await trying
  if (isFinal) return first
  // The overlay may have caused the result: it cannot rename folders, and it breaks hard links. Some machines have no overlays at all.
  init.log.info(`repeating the rehearsal on a plain copy of the data${first.ok ? '' : `: ${first.error.message}`}`)
  const second = await rehearseOnce(init, undefined)
  // If the second rehearsal was skipped, it has not disproved the data loss that the first one found.
  if (second.ok && second.report.skipped !== undefined && first.ok && hasDoubtfulLoss(first.report.count, init.counts))
    return first
  if (second.ok || second.error.code !== 'DiskFull') return second
  if (first.ok || first.error.code === 'DiskFull') return first
  if (first.transient) return second
  const skipped = `the new version fails on an overlay of the data, and the disk has no room for a plain copy: ${toClause(createRedaction(init.values)(first.error.message))}`
  return { ok: true, report: { ...unmeasured, stateVersion, skipped, doubt: 'failsOnOverlay' } }
}

const unmeasured = {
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

/** Whether a result is final: a second rehearsal, on a plain copy and with a wait for each first start, could not improve it. */
function isClear(result: StateRehearsalResult, { counts }: ProgramRehearsal, isOnOverlay: boolean): boolean {
  if (!isOnOverlay) return !result.ok || !hasEarlyLoss(result.report.count, counts)
  if (!result.ok) return ['Stopped', 'DatabaseFailed'].includes(result.error.code)
  const { doubt, replay, count, pauseMs, portWaitMs = 0, skipped } = result.report
  if (skipped === undefined && pauseMs - portWaitMs > trustedPauseMs) return false
  if (hasDoubtfulLoss(count, counts)) return false
  return doubt === undefined && replay?.differences.some(each => each.isCaught) !== true
}

async function rehearseOnce(init: ProgramRehearsal, overlays: OnCopy['overlays']): Promise<StateRehearsalResult> {
  const { runner, serving, plan, log } = init
  const { stateDirectory, volumes } = runner.environment
  const scratch = (): ScratchFolder => {
    const store = findBinding(stateDirectory)?.store
    return store === undefined ? init.scratch : new ScratchFolder(join(store, 'scratch'))
  }
  const others = () =>
    (volumes?.rolledBack(plan.object.program).map(name => storeOf(volumes.directoryOf(name))) ?? []).filter(existsSync)
  const result = await rehearseOnCopy({ scratch, others, log }, init, (folder, signal) => {
    if (serving === undefined) throw notRunning()
    const copy: CopiedData = { stateDirectory: join(folder, 'state'), databaseCopies: [] }
    const launcher = createMutingLauncher(runner.environment.launcher)
    return rehearseIn({ ...init, serving, signal, overlays, launcher, ...copy }).finally(() =>
      discardDatabaseCopies(copy)
    )
  })
  await volumes?.discardCopy().catch((err: unknown) => log.warn({ err }, 'could not delete the volumes of a rehearsal'))
  return result
}

async function rehearseIn(init: OnCopy): Promise<Omit<StateRehearsalReport, 'elapsedMs'>> {
  // A peer that lacks the sandbox or pasta fails here and waits, so that it does not occupy a place in the roll-out.
  await assertNetworkPossible(jobOf(init, init.plan.object))
  const { environment, running } = init.runner
  await environment.containers?.prepare(programsOfPlan(init.plan), environment.folderOf)
  await running?.processes.remember()
  const begunMs = performance.now()
  await databasesOf(jobOf(init, init.plan.object))?.assertPermitted()
  const { files, bytes, overlaidBytes, lastRoundMs, savingMs, obstacle } = await copyData(init)
  const copyMs = performance.now() - begunMs
  const trying = obstacle === undefined && (await isWorthCounting(init)) ? init : withoutCount(init)
  const learned: Learned = obstacle === undefined ? await runOldRelease(trying) : { baselines: [] }
  const { isEarly, ...outcome }: Outcome =
    obstacle === undefined ? await upgradeUnlessInconclusive(trying, learned) : { skipped: obstacle }
  const count = await completeCount(init, { ...outcome, isEarly })
  const found = outcome.replay ?? learned.replay
  const replay = found && ((await learned.complete?.(found)) ?? found)
  const { skipped, pauseMs = 0 } = outcome
  const roundTrip =
    init.roundTrip &&
    (skipped === undefined
      ? await roundTripOn(init, init.roundTrip, learned.baselines)
      : { calls: 0, unchecked: [], failures: [skipped] })
  const overlap = decideOverlap(init.plan, init.runner.running?.job, jobOf(init, init.plan.object))
  return {
    ...unmeasured,
    stateVersion: init.serving.meta.current,
    files,
    bytesBefore: bytes,
    copyMs,
    ...outcome,
    ...defined({ roundTrip, replay, count }),
    // This can overestimate the size: an overlay holds only the written files, but some of them replace old files.
    bytesAfter: overlaidBytes + (outcome.bytesAfter ?? 0),
    ...overlap,
    pauseMs: overlap.overlaps === true ? 0 : lastRoundMs + savingMs + pauseMs
  }
}

function withoutCount({ counts: _, ...rest }: OnCopy): OnCopy {
  return rest
}

/** Upgrades the copy. A failure that may not be the new version's fault is returned as an inconclusive or skipped rehearsal. */
async function upgradeUnlessInconclusive(init: OnCopy, learned: Learned): Promise<Outcome> {
  try {
    return await upgrade(init, learned)
  } catch (thrown) {
    if (!isVerdict(thrown, init.signal)) throw thrown
    // Retry on a fresh copy. The old release may have left unfinished work on this one, which it would finish before a real switch.
    if (learned.isCopyUsed) {
      assertCopied(await copyAgain(init))
      return upgradeUnlessInconclusive(init, { baselines: learned.baselines })
    }
    if (!init.launcher.isMuted()) return excuseFailure(init, thrown)
    // After the replay, the output is muted (R23). So retry without the replay, to see the cause of the failure, such as a full disk.
    assertCopied(await copyAgain(init))
    const outcome = await upgradeUnlessInconclusive(withoutCount(init), { baselines: [] })
    if (outcome.skipped === undefined) throw thrown
    return outcome
  }
}

/** Returns a skipped or inconclusive rehearsal if the isolation can explain a failure of the new version. @throws that failure otherwise */
async function excuseFailure(init: OnCopy, thrown: unknown): Promise<Outcome> {
  const [job, message] = [jobOf(init, init.plan.object), messageOf(thrown)]
  const inconclusive = (doubt: InconclusiveRehearsal, words: string, cause: string): Outcome => ({
    skipped: `${words}: ${toClause(createRedaction(init.values)(cause))}`,
    doubt
  })
  const skipped = await renewDatabaseCopies(job, init)
  if (skipped !== undefined) return { skipped }
  const failure = await failureOfRunning(init)
  // If the old release starts in isolation, it does not need its grants, such as devices. Only a new grant can then explain the failure.
  const spared = failure === undefined ? grantsOf(init.serving.plan.object.program) : []
  if (grantsOf(init.plan.object.program, 'outside').some(each => !spared.includes(each)))
    return { skipped: "the new version does not start without the machine's network or devices" }
  if (failure !== undefined)
    return inconclusive('bothFail', 'neither the new nor the running version starts in isolation', failure)
  // A release may write outside its data folder only at its first start. The old version then starts in isolation, although the isolation
  // is what makes the new one fail.
  if (/read-only file system/i.test(message))
    return inconclusive('writesOutside', 'the new version cannot write outside its data folder in isolation', message)
  const isTimeout = errorCodeOf(thrown) === 'TransformTimeout'
  const need = await estimateSocketNeed(listLivePaths(job, programsOfPlan(init.plan)), { message, isTimeout })
  if (need === 'none') throw thrown
  const words = "the new version fails without the machine's sockets and named pipes"
  return need === 'likely' ? { skipped: words } : inconclusive('writesOutside', words, message)
}

async function upgrade(init: OnCopy, { baselines, observed }: Learned): Promise<Outcome> {
  const { plan, back, serving, stateDirectory, signal } = init
  const runner = runnerOn(init)
  const run = async (plan: HostPlan, meta?: StateMeta, replayed: readonly Baseline[] = [], counts?: CountOrder) => {
    const clock = new SwitchClock()
    try {
      await switchProgram({ ...init, tables: undefined, plan, runner, meta, clock })
      const { pauseMs, stagesMs } = clock.timings()
      const replay = await replayOn(init, runner, replayed)
      const portWaitMs = runner.started?.processes.portWaitMs || undefined
      const next = counts && (await observeNext(init, runner))
      // Add the time of this stop to the pause, as an estimate for the stop with which the real switch begins.
      const stoppingMs = performance.now()
      await runner.stop()
      return { pauseMs: pauseMs + performance.now() - stoppingMs, stagesMs, replay, portWaitMs, next }
    } finally {
      await runner.stop()
    }
  }
  const endCount = init.counts && (await beginCount(init, init.counts, observed))
  init.onProgress({ stage: 'rehearsing' })
  const before = await sizeOfCopyOnDisk(runner.environment)
  await runner.occupy({ space: serving.meta.spaces.object }, signal)
  const { pauseMs, stagesMs, replay, portWaitMs, next } = await run(plan, serving.meta, baselines, init.counts)
  const { transformed = 0, transforming = transformed } = stagesMs
  const sizes = {
    bytesAfter: await sizeOfCopiedData(runner.environment),
    diskBytes: (await sizeOfCopyOnDisk(runner.environment)) - before
  }
  const found = defined({ replay, portWaitMs, count: next && (await endCount?.(next)), isEarly: next?.isEarly })
  const outcome = { pauseMs, transformMs: transformed - transforming, ...sizes, ...found }
  if (back === undefined) return outcome
  const timings = await run(back).catch((error: unknown) => Promise.reject(rollbackTestFailed(error, back)))
  const old = directoryOf(stateDirectory, serving.meta.spaces.object)
  const differs = await countDifferences(old, dataFolderOf(stateDirectory), signal)
  return { ...outcome, back: { pauseMs: timings.pauseMs, entries: 0, differs } }
}

/** Sends the reads to the new release, which `runner` has started. */
async function replayOn(
  init: OnCopy,
  runner: ProgramRunner,
  baselines: readonly Baseline[]
): Promise<Replay | undefined> {
  const { plan, serving, signal } = init
  if (baselines.length === 0) return undefined
  init.onProgress({ stage: 'replaying recent requests' })
  const hasNewContract = plan.object.revision !== serving.plan.object.revision
  const reads = baselines.map(each => each.read)
  return withTarget(init, runner, plan, reads, target =>
    replayReads(baselines, target, { ...defaultPace, signal }, hasNewContract)
  )
}

/** Starts the running version's program in isolation. Returns why it fails there, for example because it needs the network. */
async function failureOfRunning(init: OnCopy): Promise<string | undefined> {
  try {
    if (mayStartRunning(init)) await withRunning(init, () => Promise.resolve())
    return undefined
  } catch (thrown) {
    if (!isVerdict(thrown, init.signal)) throw thrown
    return messageOf(thrown)
  }
}

async function roundTripOn(init: OnCopy, plans: RoundTripPlans, baselines: readonly Baseline[]): Promise<RoundTrip> {
  const { signal } = init
  const reads = baselines.map(each => each.read)
  const hasQueries = plans.before.object.bundle !== routelessBundleId || hasTranslators(plans.before)
  if (!hasQueries && reads.length === 0) return { calls: 0, unchecked: [], failures: [nothingCompared] }
  // Make a fresh copy, because the new version has already run on the first one.
  const obstacle = await copyAgain(init)
  if (obstacle !== undefined) return { calls: 0, unchecked: [], failures: [obstacle] }
  init.onProgress({ stage: 'rehearsing old → new → old' })
  const withProgram: WithProgram = async (plan, work) => {
    const runner = runnerOn(init)
    try {
      await switchProgram({ ...init, tables: undefined, plan, runner, clock: new SwitchClock() })
      return await withTarget(init, runner, plan, reads, work, hasQueries)
    } finally {
      await runner.stop()
    }
  }
  return createRedaction(init.values)(await makeRoundTrip(plans, reads, withProgram, signal))
}
