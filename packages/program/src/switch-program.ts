// The switch of a program, from top to bottom: copy ahead, hold, stop, snapshot, migrate, start, record, release.
//
// The record alone decides which state is current, and it is written only after the new program is ready. So after a failure or a kill at
// any line, the next switch moves the recorded files back into the data folder, and goes on from there (R13).
//
// If the releases overlap (overlap.ts), the start comes first, and the stop comes last: start, snapshot, record, release, stop. Neither
// release uses the files that the snapshot covers, so the old one serves until the record is written.

import { randomBytes } from 'node:crypto'
import {
  createThrottle,
  InstarError,
  invariant,
  messageOf,
  readyCheckMs,
  type HostPlan,
  type ProgramPlan,
  type StateMeta
} from '@instar/core'
import type { SwitchClock } from '@instar/driver'
import type { ConfigValues } from '@instar/simulator-runtime'
import {
  changesOf,
  failedAt,
  spacesOf,
  stateError,
  unbuildable,
  withCopyFor,
  type StateChange
} from '@instar/simulator-runtime/host'
import { addedPaths, discardSnapshot, prepareSnapshot, takeSnapshot } from './files/data-folder.js'
import { deleteOtherDirectories, findDirectory, openDirectory } from './files/directories.js'
import { assertRollbackParts, recordParts } from './files/state-parts.js'
import { decideOverlap } from './overlap.js'
import { enterVolumes, prepareSandboxes, withinLimit, type ProgramJob } from './program-commands.js'
import type { Requests } from './program-gate.js'
import { commandOf, migrationsOf, runMigrations, type Migration } from './migrations.js'
import { databasesOf, type ProgramRunner } from './program-runner.js'
import { StateRecord, type RecordPlace } from './state-record.js'

export interface ProgramSwitch extends RecordPlace {
  readonly plan: HostPlan
  readonly runner: ProgramRunner
  /** The operator's configuration values. */
  readonly values: ConfigValues
  /** The record of the state before the switch. Without it, no files are copied ahead. */
  readonly meta?: StateMeta | undefined
  readonly clock: SwitchClock
  readonly signal: AbortSignal
  /** Ends the host of the translators, which must not run while the record is open. */
  readonly closeHost?: () => Promise<void>
  /** Starts the translators, and lets the callers through. Returns the newest record. A rehearsal has no callers. */
  readonly release?: (recorded: StateMeta) => Promise<StateMeta>
  /** Runs while no process has the state open. */
  readonly whileClosed?: (() => Promise<void>) | undefined
  /** Runs if the switch has to stop the old program first, although the authors allow an overlap. */
  readonly onNoOverlap?: (why: string) => void
  /** Runs whenever the switch has read or written the record. */
  readonly onRecord?: (meta: StateMeta) => void
}

/**
 * Replaces the running program, if any, by the program of a plan, and brings the state to that version. After a failure, no program runs,
 * unless the failure came before calls were held. In an overlap, the old program runs on unless the record was already open.
 *
 * @throws InstarError
 */
export async function switchProgram(init: ProgramSwitch): Promise<StateMeta> {
  const { plan, runner, clock, signal } = init
  const job = jobOf(init, plan.object)
  let record: StateRecord | undefined
  try {
    // Copy ahead, while the old program still serves.
    await runner.prepare(plan, job)
    if (job.parts !== undefined && init.meta !== undefined) assertRollbackParts(job.parts, plan, init.meta)
    await assertDatabasesAnswer(init, job)
    clock.reached('loaded')
    const { overlaps: mayOverlap = false, whyNoOverlap } = decideOverlap(plan, init.meta && runner.running?.job, job)
    if (whyNoOverlap !== undefined) init.onNoOverlap?.(whyNoOverlap)
    if (runner.running !== undefined && !mayOverlap) await prepareSandboxes(job)
    await copyAhead(init)

    // Start the new program beside the old one. Or else hold the callers, and stop the old program.
    const overlaps = mayOverlap && (await startBeside(init, job))
    if (!overlaps) {
      await awaitWork(init, 'all')
      clock.hold()
    }
    clock.reached('holding')
    await init.closeHost?.()
    // The rest of an overlap is short. If a halt interrupted it, the old program would have to restart.
    const rest = overlaps ? { ...init, signal: new AbortController().signal } : init
    // The old program still answers while the record opens. After a failure, the second try reports the error.
    if (runner.running !== undefined && init.whileClosed === undefined)
      record = await StateRecord.open(rest).catch(() => undefined)
    if (!overlaps) await runner.stop()
    clock.reached('drained')
    await init.whileClosed?.()
    clock.reached('closed')
    record ??= await StateRecord.open(rest)
    clock.reached('opened')

    // Snapshot, migrate, start and record.
    await applyChanges(rest, record, overlaps)
    await maybeSetUp(runner, job, record)
    const meta = await record.settle()
    if (runner.started === undefined) await runner.start(job, meta.spaces.object)
    await record.close()

    // Release the callers.
    if (overlaps) await handOver(init)
    return (await init.release?.(meta)) ?? meta
  } catch (error) {
    await (record === undefined ? runner.stopBeside() : Promise.all([runner.stop(), record.close()]))
    await discardSnapshots(runner).catch(() => undefined)
    signal.throwIfAborted()
    throw stateError(error, job.stateDirectory)
  } finally {
    await job.launcher.discardPrepared()
  }
}

/** Brings the state to the version of the plan. Each version on the way starts once, because many programs then convert their files. */
async function applyChanges(init: ProgramSwitch, record: StateRecord, overlaps: boolean): Promise<void> {
  const { plan, runner, clock } = init
  const job = jobOf(init, plan.object)
  await useRecordedFiles(init, record.meta)
  for (const change of changesOf(record.init, record.stored)) {
    const { from, to, step } = change
    const next = to.current === job.version ? job : jobOf(init, { version: to.current, program: step?.program })
    const traces = plan.rollBack === 'exact' ? await tracesOf(job, from, to) : undefined
    try {
      if (!overlaps) await runner.stop()
      const migrations = overlaps ? [] : commandsOf(init, step)
      // A member of a cluster has no snapshot.
      if (change.made === undefined) await runner.migrate(next, to.spaces.object, migrations)
      else await convert(init, change, record.meta, migrations)
      await (overlaps ? runner.enterBeside(to.spaces.object) : runner.start(next, to.spaces.object))
    } catch (error) {
      // Delete the new files at once, because the old program may need the disk space.
      await useRecordedFiles(init, record.meta)
      throw plan.rollBack === undefined ? failedAt(to.current, error) : error
    }
    await record.write(change, traces)
    if (step !== undefined) clock.reached('transformed', { transform: { to: to.current } })
  }
}

/** Runs `onUpgrade` on new data. The record asks for it until it has succeeded. */
async function maybeSetUp(runner: ProgramRunner, job: ProgramJob, record: StateRecord): Promise<void> {
  const { isNew, ...meta } = record.meta
  if (isNew === undefined) return
  await runner.migrate(job, meta.spaces.object, commandOf(job, 'onUpgrade'))
  await record.replace(meta)
}

/** Describes the commands of one version of a plan. */
export function jobOf(
  { runner, plan: { limits }, values, signal }: Pick<ProgramSwitch, 'runner' | 'plan' | 'values' | 'signal'>,
  { version, program }: { readonly version: number; readonly program?: ProgramPlan | undefined }
): ProgramJob {
  invariant(program !== undefined, 'the driver of programs gets only programs')
  return runner.jobOf({ version, program }, { limits, values, signal })
}

/** Another version needs the own databases saved. The running program is not stopped for a switch that would fail at that. */
async function assertDatabasesAnswer({ meta }: ProgramSwitch, job: ProgramJob): Promise<void> {
  if (meta === undefined || meta.current === job.version || job.copyOf !== undefined) return
  const outcome = await job.databaseWatch?.check(job.program, 'own')
  if (outcome?.ok === false)
    throw new InstarError('DatabaseFailed', `The database ${outcome.silent} does not answer: bring its server back.`)
}

/** Takes most of the snapshot, so that only the last changes are copied while calls wait. @throws InstarError DiskFull, StateDamaged */
async function copyAhead({ plan, runner, meta, clock, signal }: ProgramSwitch): Promise<void> {
  const { stateDirectory, volumes, copyOf, launcher } = runner.place
  const isDue = createThrottle({ spanMs: 1000, now: () => performance.now() })
  const onProgress = (snapshotBytes: number): void => {
    if (isDue('copy')) clock.reached('loaded', { snapshotBytes })
  }
  const openFiles = () => launcher.openFiles()
  const step = (plan.reverse ?? plan.steps).find(each => each.from === meta?.current)
  try {
    await discardSnapshots(runner)
    if (meta === undefined || step === undefined || step.program?.replicated === true) return
    await volumes?.prepareSnapshots(plan.object.program, meta.spaces.object, signal, openFiles)
    await prepareSnapshot(stateDirectory, copyOf === undefined, signal, { onProgress, openFiles })
  } catch (thrown) {
    throw unbuildable(thrown, stateDirectory)
  }
}

/**
 * Lets the running program finish its work, while it still serves. A rollback does not wait, because it may set new writes aside.
 *
 * @param which before an overlap, only the release that is still leaving from the last overlap has to finish
 * @throws InstarError Stopped with the reason `unsettled`, if the program has begun work that the switch must not interrupt
 */
async function awaitWork({ plan, runner, clock, signal }: ProgramSwitch, which: Requests): Promise<void> {
  const { gate, running } = runner
  const { drainMs } = plan.limits
  // A backup restarts the program with the plan of its last upgrade, whose patience does not apply.
  const isRestart = running === undefined || running.job.version === plan.object.version
  const patience = isRestart ? undefined : plan.patience
  // A rollback, a revert or a repair does not wait for an upload.
  if (!isRestart && patience === undefined) await gate.cutTransfers(signal, which)
  if (plan.rollBack === undefined && which === 'all') await gate.awaitRunning(drainMs, signal)
  const onWait = (): void => clock.reached('loaded', { awaitsTransfers: true })
  if (patience !== undefined) await gate.awaitTransfers({ ...patience, drainMs }, signal, onWait, which)
  signal.throwIfAborted()
  if (patience?.mustSettle !== true) return
  // No request may begin a job between this check and the stop. A leaving release gets no new requests.
  assertSettled(await (which === 'all' ? gate.holdDuring(() => whyUnsettled(runner)) : whyUnsettled(runner)))
}

function whyUnsettled(runner: ProgramRunner): Promise<string | undefined> {
  return runner.check(readyCheckMs, 'settled').then(each => each?.words, messageOf)
}

function assertSettled(words: string | undefined): void {
  if (words !== undefined) throw new InstarError('Stopped', words, { detail: { reason: 'unsettled' } })
}

/**
 * Starts the new program while the old one serves. A failure changes neither the record nor the data folder.
 *
 * @returns false if a rollback has to stop the running program first
 */
async function startBeside(init: ProgramSwitch, job: ProgramJob): Promise<boolean> {
  const { plan, runner, meta, clock, signal } = init
  invariant(meta !== undefined, 'a program that serves has a record')
  await awaitWork(init, 'leaving')
  clock.reached('loaded', { startsBeside: true })
  const current = meta.spaces.object
  const before = plan.rollBack === 'copy' ? withCopyFor(meta, plan.object).before?.spaces.object : current
  // The state of an upgrade gets its name only when the record is open.
  const next = (plan.rollBack && before) ?? `beside.${randomBytes(4).toString('hex')}`
  try {
    await runner.startBeside(job, { current, next }, plan.rollBack === undefined && !plan.steps.at(-1)?.isRevert)
  } catch (error) {
    if (plan.rollBack === undefined) throw failedAt(job.version, error)
    signal.throwIfAborted()
    // The bad release may hold what the good one needs, such as a lock, the memory or all connections to the database.
    await runner.stopBeside()
    init.onNoOverlap?.(`version ${job.version} could not start while version ${meta.current} was running`)
    return false
  }
  if (plan.patience?.mustSettle === true) assertSettled(await whyUnsettled(runner))
  signal.throwIfAborted()
  return true
}

/** Gives the new callers to the new program. After a rollback or a repair, the old program gets only `drainMs` for its running requests. */
async function handOver({ plan: { patience, limits }, runner, clock }: ProgramSwitch): Promise<void> {
  await runner.handOver({ limitMs: patience?.transfersMs ?? limits.drainMs, mustSettle: patience?.mustSettle === true })
  clock.hold()
}

async function discardSnapshots({ place }: ProgramRunner): Promise<void> {
  await discardSnapshot(place.stateDirectory)
  await place.volumes?.discardSnapshots()
}

/** Brings the files of the recorded state into the data folder, where a failed or interrupted attempt may have left its own. */
async function useRecordedFiles({ runner }: ProgramSwitch, meta: StateMeta): Promise<void> {
  await runner.occupy({ space: meta.spaces.object, keep: [...spacesOf(meta)] }, new AbortController().signal)
  await openDirectory(runner.place.stateDirectory, meta.spaces.object)
}

/** Builds the files of one change. The migration and its reverse both belong to the newer version. */
async function convert(
  init: ProgramSwitch,
  { from, to, step }: StateChange,
  recorded: StateMeta,
  migrations: readonly Migration[]
): Promise<void> {
  const { plan, runner, clock, signal } = init
  const isReverse = plan.rollBack !== undefined
  const newer = jobOf(init, { version: isReverse ? from.current : to.current, program: step?.program })
  await runner.occupy({ space: from.spaces.object }, signal)
  // Without this, the disk could fill up with one state for each version.
  await deleteOtherDirectories(newer.stateDirectory, spacesOf(recorded), signal)
  clock.reached('transforming', { transform: { to: to.current, done: 0 } })
  await snapshotAndMigrate(runner, newer, { from: from.spaces.object, to: to.spaces.object, isReverse }, migrations)
}

/** Returns the commands that one change of the version runs. */
function commandsOf(init: ProgramSwitch, step: StateChange['step']): Migration[] {
  if (step === undefined) return []
  if (init.plan.rollBack === undefined) return migrationsOf(step, each => jobOf(init, each))
  invariant(step.program?.reverse !== undefined, 'the core refuses a transform function for a program')
  return commandOf(jobOf(init, { version: step.from, program: step.program }), 'reverse')
}

/** Keeps the files and rows of the state `from` as a snapshot. The data folder continues as `to`, and gets the migrations. */
export function snapshotAndMigrate(
  runner: ProgramRunner,
  newer: ProgramJob,
  { from, to, isReverse }: { readonly from: string; readonly to: string; readonly isReverse: boolean },
  migrations: readonly Migration[]
): Promise<void> {
  return withinLimit(newer, async job => {
    await runner.enter(job, from)
    await databasesOf(job)?.leave(from, isReverse)
    await takeSnapshot(job.stateDirectory, { from, to }, job.signal)
    await enterVolumes(job, to)
    await databasesOf(job)?.enter(to)
    if (job.parts !== undefined) await recordParts(job.parts, from)
    await runMigrations(migrations, job.signal)
  })
}

/** Describes what a trial leaves in the files that the old version takes over. */
async function tracesOf({ stateDirectory }: ProgramJob, from: StateMeta, to: StateMeta): Promise<StateMeta['traces']> {
  const old = from.kept?.findLast(each => each.current === to.current)
  const snapshot = old && (await findDirectory(stateDirectory, old.spaces.object))
  const files = await openDirectory(stateDirectory, from.spaces.object)
  const added = snapshot === undefined ? [] : await addedPaths(files, snapshot)
  const earlier = from.traces?.to === to.current ? from.traces.added : []
  return { from: from.current, to: to.current, added: [...new Set([...earlier, ...added])].slice(0, 5) }
}
