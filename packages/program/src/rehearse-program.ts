// Tries the upgrade of a program on a copy of its files. The rehearsal runs the same switch as the real upgrade, but in isolation.
// Recent reads go to the running release before that switch, and to the new release after it (replay/replay.ts).

import { join } from 'node:path'
import {
  closing,
  defined,
  grantsOf,
  InstarError,
  invariant,
  messageOf,
  programsOfPlan,
  rehearsalCommandOf,
  routelessBundleId,
  toClause,
  type HostPlan,
  type InconclusiveRehearsal,
  type Replay,
  type RoundTrip,
  type RoundTripPlans,
  type StateMeta
} from '@instar/core'
import { noLinks, ScratchFolder, sizeOfFolder } from '@instar/disk'
import {
  isVerdict,
  NotTried,
  rehearseOnCopy,
  SwitchClock,
  type Served,
  type StateRehearsal,
  type StateRehearsalReport,
  type StateRehearsalResult,
  type Visited
} from '@instar/driver'
import { createRedaction } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import { rollbackTestFailed, withoutOtherStates } from '@instar/simulator-runtime/host'
import type { Logger } from 'pino'
import {
  copyDatabases,
  discardDatabaseCopies,
  obstacleToDatabases,
  renewDatabaseCopies,
  type CopiedData
} from './database-copies.js'
import { dataFolderOf, findBinding } from './files/binding.js'
import { countDifferences } from './files/compare-folders.js'
import { DirectoryCopy } from './files/copy-directory.js'
import { sizeOfData } from './files/data-folder.js'
import { directoryOf, makeDirectory } from './files/directories.js'
import { decideOverlap } from './overlap.js'
import { assertNetworkPossible } from './program-network.js'
import { databasesOf, withPort, type ProgramRunner } from './program-runner.js'
import type { ReplayTarget, SampledRead } from './replay/answer.js'
import type { Baseline } from './replay/differences.js'
import { defaultPace, learnBaseline, replayReads, skippedReplay } from './replay/replay.js'
import { makeRoundTrip, nothingCompared, type WithProgram } from './round-trip.js'
import { hasTranslators, StateRecord } from './state-record.js'
import { switchProgram } from './switch-program.js'
import { jobOf } from './switch-steps.js'

interface ProgramRehearsal extends StateRehearsal {
  /** The runner of the real program. */
  readonly runner: ProgramRunner
  readonly serving: Served | undefined
  readonly network: string
  readonly values: ConfigValues
  /** The folder for the copy. If the snapshots are on another disk, the rehearsal uses that disk instead. */
  readonly scratch: ScratchFolder
  readonly visit: <T>(
    plan: HostPlan,
    signal: AbortSignal,
    work: (code: Visited) => Promise<T>,
    isMuted: boolean
  ) => Promise<T>
  /** Returns the peer's recent reads. Absent if the operator has switched the replay off. */
  readonly sample?: (() => readonly SampledRead[]) | undefined
  readonly log: Logger
}

interface OnCopy extends ProgramRehearsal, CopiedData {
  readonly serving: Served
}

type Outcome = Partial<StateRehearsalReport>

/** The reads that the running release has answered well on the copy. If there are none, `replay` can say why. */
interface Learned {
  readonly baselines: readonly Baseline[]
  readonly replay?: Replay
  /** The size of the sample. Set if the running release was started on the copy, and may have changed it. */
  readonly sampled?: number
}

/** A program is suspended for the last round of a copy only if that round is expected to be shorter than this. */
const suspendMsMax = 10_000

/** See `Driver.rehearseState`. */
export async function rehearseProgram(init: ProgramRehearsal): Promise<StateRehearsalResult> {
  const { runner, serving, log } = init
  const { stateDirectory, volumes } = runner.place
  const scratch = (): ScratchFolder => {
    const store = findBinding(stateDirectory)?.store
    return store === undefined ? init.scratch : new ScratchFolder(join(store, 'scratch'))
  }
  const place = { scratch, measure: () => sizeOfData(stateDirectory), log }
  const result = await rehearseOnCopy(place, init, (folder, signal) => {
    if (serving === undefined) throw notRunning()
    const copy: CopiedData = { stateDirectory: join(folder, 'state'), databaseCopies: [] }
    return rehearseIn({ ...init, serving, signal, ...copy }).finally(() => discardDatabaseCopies(copy))
  })
  await volumes?.discardCopy().catch((err: unknown) => log.warn({ err }, 'could not delete the volumes of a rehearsal'))
  return result
}

async function rehearseIn(init: OnCopy): Promise<Omit<StateRehearsalReport, 'elapsedMs'>> {
  // A peer that lacks the sandbox or pasta waits here, and takes no turn in the roll-out.
  await assertNetworkPossible(jobOf(init, init.plan.object))
  const { place, running } = init.runner
  await place.containers?.prepare(programsOfPlan(init.plan), place.folderOf)
  await running?.processes.remember()
  const begunMs = performance.now()
  await databasesOf(jobOf(init, init.plan.object))?.assertPermitted()
  const { files, bytes, lastRoundMs, savingMs, obstacle } = await copyData(init)
  const copyMs = performance.now() - begunMs
  const learned = obstacle === undefined && init.replays ? await learn(init) : { baselines: [] }
  const { baselines, sampled } = learned
  const outcome =
    obstacle === undefined
      ? await upgradeUnlessInconclusive(init, baselines, sampled !== undefined)
      : { skipped: obstacle }
  const replay = outcome.replay === undefined ? learned.replay : { ...outcome.replay, sampled }
  const { skipped, pauseMs = 0 } = outcome
  const roundTrip =
    init.roundTrip &&
    (skipped === undefined
      ? await roundTripOn(init, init.roundTrip, baselines)
      : { calls: 0, unchecked: [], failures: [skipped] })
  const overlap = decideOverlap(init.plan, init.runner.running?.job, jobOf(init, init.plan.object))
  return {
    ...{ stateVersion: init.serving.meta.current, files, bytesBefore: bytes, copyMs, entries: 0, entriesAfter: 0 },
    ...{ unread: [], bytesAfter: 0, diskBytes: bytes, transformMs: 0, ...outcome, ...defined({ roundTrip, replay }) },
    ...overlap,
    pauseMs: overlap.overlaps === true ? 0 : lastRoundMs + savingMs + pauseMs
  }
}

/** Makes a fresh copy of the files and the rows. With an `obstacle`, no program may run on that copy. */
async function copyData(init: OnCopy) {
  const copied = await copyFolders(init)
  const torn = 'a consistent copy of the files would suspend the running program for too long'
  // A dump shows the moment of its start, so the rows are only a little newer than the files.
  const obstacle = copied.isTorn ? torn : obstacleToCopy(init)
  return { ...copied, ...(await copyDatabases(jobOf(init, init.plan.object), init, obstacle)) }
}

/** Copies the files in rounds. The last round suspends the program, so that the copy is as consistent as the files after a crash. */
async function copyFolders(init: OnCopy) {
  const { runner, serving, plan, stateDirectory, onProgress } = init
  const { running, place } = runner
  try {
    if (running?.job.version !== serving.meta.current) throw notRunning()
    const signal = AbortSignal.any([init.signal, running.over])
    onProgress({ stage: 'copying' })
    const first = { className: serving.plan.className, meta: withoutOtherStates(serving.meta) }
    await closing(await StateRecord.open(init, first), () => Promise.resolve())
    const data = new DirectoryCopy({
      ...{ from: dataFolderOf(place.stateDirectory), signal, isLive: true },
      to: await makeDirectory(stateDirectory, serving.meta.spaces.object),
      onProgress: done => onProgress({ stage: 'copying', done })
    })
    const volumes = await place.volumes?.beginCopy([plan, serving.plan].flatMap(programsOfPlan), signal)
    const copies = [...(volumes ?? []), data]
    let lastRoundMs = 0
    for (const each of copies) lastRoundMs += await each.catchUp()
    if (lastRoundMs > suspendMsMax) return { ...data.size, lastRoundMs, isTorn: true }
    lastRoundMs = 0
    running.processes.suspend(signal)
    for (const each of copies) lastRoundMs += await each.finish()
    return { ...data.size, lastRoundMs, isTorn: false }
  } catch (thrown) {
    throw new NotTried(running?.over.aborted === true ? notRunning() : thrown)
  } finally {
    running?.processes.resume()
  }
}

/** Replaces the copy by a fresh one, and returns its obstacle. */
async function copyAgain(init: OnCopy): Promise<string | undefined> {
  await noLinks.remove(init.stateDirectory)
  return (await copyData(init)).obstacle
}

/** Makes the peer rehearse again later. A skipped rehearsal would let a release through that has just failed. */
function assertCopied(obstacle: string | undefined): void {
  if (obstacle !== undefined) throw new InstarError('Stopped', `The data cannot be copied again, because ${obstacle}.`)
}

function notRunning(): InstarError {
  return new InstarError('Stopped', 'The files cannot be copied now, because the program is down or being replaced.')
}

/** Says why a second instance of the program could cause harm. */
function obstacleToCopy({ plan, back, runner, values }: OnCopy): string | undefined {
  const programs = [plan, back ?? plan].flatMap(programsOfPlan)
  if (programs.some(each => rehearsalCommandOf(each) === undefined))
    return 'the author does not allow a second instance of the program'
  return runner.place.launcher.sandbox === undefined
    ? 'this peer has no sandbox'
    : obstacleToDatabases(programs, values)
}

/** Sends the sample to the running release on the copy. */
async function learn(init: OnCopy): Promise<Learned> {
  const nothing = (why: string): Learned => ({ baselines: [], replay: skippedReplay(why) })
  const { serving, signal } = init
  const plan = { ...serving.plan, future: [], steps: [], rollBack: undefined }
  // A future translator has a state that the copy lacks.
  const sample = init.sample?.().filter(each => each.revision <= plan.object.revision)
  if (sample === undefined) return nothing('this peer has the setting replay=false')
  if (sample.length === 0) return nothing('the peer has seen no recent read')
  if (!mayStartRunning(init)) return nothing('the running release must not run on a copy')
  init.onProgress({ stage: 'replaying recent requests' })
  const onCopy = async <T>(work: (target: ReplayTarget) => Promise<T>, isFresh: boolean): Promise<T> => {
    if (isFresh) assertCopied(await copyAgain(init))
    return withRunning(init, runner => withTarget(init, runner, plan, sample, work))
  }
  try {
    const baselines = await learnBaseline(sample, onCopy, { ...defaultPace, signal })
    if (baselines.length > 0) return { baselines, sampled: sample.length }
    return { ...nothing('the running release answers no recent read well on the copy'), sampled: sample.length }
  } catch (thrown) {
    if (!isVerdict(thrown, signal)) throw thrown
    return { ...nothing('the running release does not start on the copy'), sampled: sample.length }
  }
}

/** Lets `work` send reads to the started program, and to its translators if a read needs them. Their output could quote credentials. */
async function withTarget<T>(
  { visit, signal }: OnCopy,
  { started }: ProgramRunner,
  plan: HostPlan,
  reads: readonly SampledRead[],
  work: (target: ReplayTarget) => Promise<T>,
  needsHost = reads.some(read => plan.past.some(each => each.revision === read.revision))
): Promise<T> {
  invariant(started !== undefined, 'a replay has a started program')
  const { processes } = started
  const connect: ReplayTarget['connect'] = name => {
    const endpoint = processes.endpoints.find(each => each.name === name)
    return endpoint && processes.network?.connect(endpoint)
  }
  if (reads.length > 0) processes.mute()
  if (!needsHost) return work({ connect })
  let working: Promise<T> | undefined
  const visiting = visit(withPort(plan, started), signal, host => (working = work({ connect, host })), reads.length > 0)
  // If a read has crashed the host, its error quotes the output. The result of `work` shows the missing answers.
  return visiting.catch(() => working ?? visiting)
}

/** A failure that may not be the new version's fault is inconclusive. */
async function upgradeUnlessInconclusive(
  init: OnCopy,
  baselines: readonly Baseline[],
  isCopyUsed: boolean
): Promise<Outcome> {
  try {
    return await upgrade(init, baselines)
  } catch (thrown) {
    if (!isVerdict(thrown, init.signal)) throw thrown
    // The running release may have left work on the copy that it would finish before a real switch.
    if (isCopyUsed) {
      assertCopied(await copyAgain(init))
      return upgradeUnlessInconclusive(init, baselines, false)
    }
    const inconclusive = (doubt: InconclusiveRehearsal, words: string, cause: string): Outcome => ({
      skipped: `${words}: ${toClause(createRedaction(init.values)(cause))}`,
      doubt
    })
    const skipped = await renewDatabaseCopies(jobOf(init, init.plan.object), init)
    if (skipped !== undefined) return { skipped }
    const failure = await failureOfRunning(init)
    // If the running release starts without its grants, only a new grant can explain the failure.
    const spared = failure === undefined ? grantsOf(init.serving.plan.object.program) : []
    if (grantsOf(init.plan.object.program, 'outside').some(each => !spared.includes(each)))
      return { skipped: "the new version does not start without the machine's network or devices" }
    if (failure !== undefined)
      return inconclusive('bothFail', 'neither the new nor the running version starts in isolation', failure)
    // A release may write elsewhere only at its first start. The running version then passes, although the isolation is the cause.
    if (!/read-only file system/i.test(messageOf(thrown))) throw thrown
    const words = 'the new version cannot write outside its data folder in isolation'
    return inconclusive('writesOutside', words, messageOf(thrown))
  }
}

async function upgrade(init: OnCopy, baselines: readonly Baseline[]): Promise<Outcome> {
  const { plan, back, serving, stateDirectory, signal } = init
  const runner = init.runner.forRehearsal(stateDirectory, { databaseCopies: init.databaseCopies })
  const run = async (plan: HostPlan, meta?: StateMeta, replayed: readonly Baseline[] = []) => {
    const clock = new SwitchClock()
    try {
      await switchProgram({ ...init, tables: undefined, plan, runner, meta, clock })
      const { pauseMs, stagesMs } = clock.timings()
      const replay = await replayOn(init, runner, replayed)
      const portWaitMs = runner.started?.processes.portWaitMs || undefined
      // The real switch begins with a stop, which this one stands in for.
      const stoppingMs = performance.now()
      await runner.stop()
      return { pauseMs: pauseMs + performance.now() - stoppingMs, stagesMs, replay, portWaitMs }
    } finally {
      await runner.stop()
    }
  }
  init.onProgress({ stage: 'rehearsing' })
  const before = await sizeOfFolder(stateDirectory)
  await runner.occupy({ space: serving.meta.spaces.object }, signal)
  const { pauseMs, stagesMs, replay, portWaitMs } = await run(plan, serving.meta, baselines)
  const { transformed = 0, transforming = transformed } = stagesMs
  const sizes = {
    bytesAfter: await sizeOfData(stateDirectory),
    diskBytes: (await sizeOfFolder(stateDirectory)) - before
  }
  const outcome = { pauseMs, transformMs: transformed - transforming, ...sizes, ...defined({ replay, portWaitMs }) }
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

function mayStartRunning(init: OnCopy): boolean {
  return rehearsalCommandOf(jobOf(init, init.serving.plan.object).program) !== undefined
}

/** Runs the running version's program on the copy, for the time of `work`. */
async function withRunning<T>(init: OnCopy, work: (runner: ProgramRunner) => Promise<T>): Promise<T> {
  const { plan, meta } = init.serving
  // `instar why` must keep showing the output of the new version.
  const runner = init.runner.forRehearsal(init.stateDirectory, {
    databaseCopies: init.databaseCopies,
    onFailed: () => undefined
  })
  try {
    await runner.start(jobOf({ ...init, runner }, plan.object), meta.spaces.object)
    return await work(runner)
  } finally {
    await runner.stop()
  }
}

async function roundTripOn(init: OnCopy, plans: RoundTripPlans, baselines: readonly Baseline[]): Promise<RoundTrip> {
  const { stateDirectory, signal } = init
  const reads = baselines.map(each => each.read)
  const hasQueries = plans.before.object.bundle !== routelessBundleId || hasTranslators(plans.before)
  if (!hasQueries && reads.length === 0) return { calls: 0, unchecked: [], failures: [nothingCompared] }
  // Make a fresh copy, because the new version has already run on the first one.
  const obstacle = await copyAgain(init)
  if (obstacle !== undefined) return { calls: 0, unchecked: [], failures: [obstacle] }
  init.onProgress({ stage: 'rehearsing old → new → old' })
  const withProgram: WithProgram = async (plan, work) => {
    const runner = init.runner.forRehearsal(stateDirectory, { databaseCopies: init.databaseCopies })
    try {
      await switchProgram({ ...init, tables: undefined, plan, runner, clock: new SwitchClock() })
      return await withTarget(init, runner, plan, reads, work, hasQueries)
    } finally {
      await runner.stop()
    }
  }
  return createRedaction(init.values)(await makeRoundTrip(plans, reads, withProgram, signal))
}
