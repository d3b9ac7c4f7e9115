// The steps that both kinds of switch share (switch-program.ts).

import {
  createThrottle,
  errorCodeOf,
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
  unbuildable,
  withCopyFor,
  type StateChange
} from '@instar/simulator-runtime/host'
import { addedPaths, discardSnapshot, prepareReturn, prepareSnapshot, takeSnapshot } from '../files/data-folder.js'
import { findDirectory, findOccupant, openDirectory } from '../files/directories.js'
import { deleteOtherDirectories, loadFingerprints } from '../files/snapshot-base.js'
import { assertRollbackParts, recordParts } from '../files/state-parts.js'
import type { ProgramJob } from '../launch/environment.js'
import { listPartDirectories, enterVolumes, withinLimit } from '../launch/job.js'
import { assertLaunchable } from '../launch/launch.js'
import type { Requests } from '../network/program-gate.js'
import { assertNetworkPossible } from '../network/program-network.js'
import { commandOf, migrationsOf, runMigrations, type Migrated, type Migration } from '../processes/migrations.js'
import { databasesOf, type ProgramRunner } from '../processes/program-runner.js'
import {
  assertRetryFits,
  canTakeOutsideData,
  isAnyDiskFull,
  markAttempt,
  markUnfinished,
  toOccupation
} from './attempts.js'
import { setDueFilesAside } from './old-states.js'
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

/** A switch that has begun. */
export interface Switching extends ProgramSwitch {
  /** The commands of the version to which the switch leads. */
  readonly job: ProgramJob
  /** Runs once the record is open, so that a failed switch can close it. */
  readonly onOpen: (record: StateRecord) => void
}

/** Describes the commands of one version of a plan. */
export function jobOf(
  { runner, plan: { limits }, values, signal }: Pick<ProgramSwitch, 'runner' | 'plan' | 'values' | 'signal'>,
  { version, program }: { readonly version: number; readonly program?: ProgramPlan | undefined }
): ProgramJob {
  invariant(program !== undefined, 'the driver of programs gets only programs')
  return runner.jobOf({ version, program }, { limits, values, signal })
}

/** Says how a change of the version affects the starts on its data. A rollback migrates nothing unseen. */
export function describeUpgrade(
  { plan }: ProgramSwitch,
  { from, made }: StateChange
): Pick<ProgramJob, 'upgrade' | 'previousVersion'> {
  if (plan.rollBack !== undefined) return {}
  return { upgrade: made === undefined ? 'withoutSnapshot' : 'withSnapshot', previousVersion: from.current }
}

/** Finds the failures of a switch that no running process can have caused. It starts no process, and stops none (R27). */
export async function assertSwitchable(init: ProgramSwitch): Promise<void> {
  const { plan, meta } = init
  const job = jobOf(init, plan.object)
  await assertLaunchable(job)
  if (job.parts !== undefined && meta !== undefined) assertRollbackParts(job.parts, plan, meta)
}

/**
 * Unpacks the new release while the old one serves, and finds failures for which the old one need not stop. For example, another version
 * needs the own databases saved.
 */
export async function prepare({ plan, runner, meta, clock, job, whileClosed }: Switching): Promise<void> {
  await runner.prepare(plan, job)
  // A restart skips this check, because it is the remedy for a program that has taken all processes.
  if (whileClosed !== undefined) await assertNetworkPossible(job)
  const savesDatabases = whileClosed !== undefined || (meta !== undefined && meta.current !== job.version)
  const outcome = savesDatabases ? await job.databaseWatch?.check(job.program, 'own') : undefined
  if (outcome?.ok === false)
    throw new InstarError('DatabaseFailed', `The database ${outcome.silent} does not answer: bring its server back.`)
  clock.reached('loaded')
}

/** Prepares the snapshot or the return to one, so that only the last changes are copied while calls wait. @throws InstarError DiskFull, StateDamaged */
export async function copyAhead({ plan, runner, meta, clock, signal }: ProgramSwitch): Promise<void> {
  const { stateDirectory, volumes, isDurable, launcher } = runner.environment
  const isDue = createThrottle({ spanMs: 1000, now: () => performance.now() })
  const onProgress = (snapshotBytes: number): void => {
    if (isDue('copy')) clock.reached('loaded', { snapshotBytes })
  }
  const openFiles = () => launcher.openFiles()
  const step = (plan.reverse ?? plan.steps).find(each => each.from === meta?.current)
  try {
    const rehearsal = runner.rehearsal?.version === plan.object.version ? undefined : runner.rehearsal
    rehearsal?.end.abort()
    await rehearsal?.ended
    for (const each of listPartDirectories(runner.environment)) await loadFingerprints(each)
    await discardSnapshots(runner, Infinity)
    const before = meta && plan.rollBack === 'copy' ? withCopyFor(meta, plan.object).before : undefined
    if (before?.current === plan.object.version) {
      await volumes?.prepareRestore(before.spaces.object, signal, openFiles)
      await prepareReturn(stateDirectory, before.spaces.object, signal, openFiles)
    }
    if (meta === undefined || step === undefined || step.program?.replicated === true) return
    await assertRetryFits(runner.environment, plan, meta)
    await volumes?.prepareSnapshots(plan.object.program, meta.spaces.object, signal, openFiles)
    if (findOccupant(stateDirectory) === undefined) return
    await prepareSnapshot(stateDirectory, isDurable, signal, { onProgress, openFiles })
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
export async function awaitWork({ plan, runner, clock, signal }: ProgramSwitch, which: Requests): Promise<void> {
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

/** Runs the `settled` check. Returns undefined if it passes. */
export function whyUnsettled(runner: ProgramRunner): Promise<string | undefined> {
  return runner.check(readyCheckMs, 'settled').then(each => each?.words, messageOf)
}

/** @throws InstarError Stopped with the reason `unsettled`, if the check has failed */
export function assertSettled(words: string | undefined): void {
  if (words !== undefined) throw new InstarError('Stopped', words, { detail: { reason: 'unsettled' } })
}

/** Ends the translators, and opens the record. `stop` runs as late as it can, so that the old program answers meanwhile. */
export async function openRecord(init: Switching, stop?: () => Promise<void>): Promise<StateRecord> {
  const { runner, clock, whileClosed } = init
  const open = async (): Promise<StateRecord> => {
    const record = await StateRecord.open(init)
    init.onOpen(record)
    return record
  }
  clock.reached('holding')
  await init.closeHost?.()
  // After a failure, the second try reports the error.
  const early = runner.running && !whileClosed ? await open().catch(() => undefined) : undefined
  await stop?.()
  clock.reached('drained')
  await whileClosed?.()
  clock.reached('closed')
  const record = early ?? (await open())
  clock.reached('opened')
  return record
}

/** Brings the state to the version of the plan. `apply` makes each change of the version, which is recorded only after it has succeeded. */
export async function applyChanges(
  init: Switching,
  record: StateRecord,
  apply: (change: StateChange, next: ProgramJob) => Promise<void>
): Promise<void> {
  const { plan, clock, job } = init
  await useRecordedFiles(init, record.meta)
  const unfinished = markUnfinished(record.meta)
  if (unfinished !== undefined) await record.replace(unfinished)
  if (init.meta === undefined) await assertRetryFits(job, plan, record.meta)
  for (const change of changesOf(record.init, record.stored)) {
    const { from, to, step } = change
    const next = to.current === job.version ? job : jobOf(init, { version: to.current, program: step?.program })
    const traces = plan.rollBack === 'exact' ? await tracesOf(job, from, to) : undefined
    // R24: the mark is on the disk before new code runs. The data of a rehearsal is only a copy.
    if (change.made !== undefined && job.isDurable) await record.replace(markAttempt(record.meta, to))
    try {
      await apply(change, next)
    } catch (error) {
      await useRecordedFiles(init, record.meta)
      throw plan.rollBack === undefined ? failedAt(to.current, error) : error
    }
    await record.write(change, traces)
    if (step !== undefined) clock.reached('transformed', { transform: { to: to.current } })
  }
}

/** Starts the program, unless a change has done that, and closes the record. New data first gets `onUpgrade`, until that has succeeded. */
export async function finish({ runner, job }: Switching, record: StateRecord): Promise<StateMeta> {
  const { isNew, ...setUp } = record.meta
  if (isNew !== undefined) {
    await runner.migrate(job, setUp.spaces.object, commandOf(job, 'onUpgrade'))
    await record.replace(setUp)
  }
  const meta = await record.settle()
  try {
    if (runner.started === undefined) await runner.start(job, meta.spaces.object)
  } catch (error) {
    // The status must name the data of a failed attempt, also while no program starts. The next start repeats a failed move.
    await setDueFilesAside(job, meta, job.signal).catch(() => undefined)
    throw error
  }
  await record.close()
  return meta
}

/** Deletes the copies of `copyAhead`, unless a rehearsal uses them. @param keptMs see `discardSnapshot` */
export async function discardSnapshots({ environment, rehearsal }: ProgramRunner, keptMs = 0): Promise<void> {
  if (rehearsal === undefined) for (const each of listPartDirectories(environment)) await discardSnapshot(each, keptMs)
}

/** Brings the files of the recorded state into the data folder, where a failed or interrupted attempt may have left its own. */
async function useRecordedFiles({ runner }: ProgramSwitch, meta: StateMeta, discarded?: string): Promise<void> {
  await runner.occupy(toOccupation(meta, discarded), new AbortController().signal)
  await openDirectory(runner.environment.stateDirectory, meta.spaces.object)
}

/** Builds the files of one change. The migration and its reverse both belong to the newer version. */
export async function convert(
  init: ProgramSwitch,
  change: StateChange,
  recorded: StateMeta,
  migrations: readonly Migration[]
): Promise<Migrated> {
  const { from, to, step } = change
  const { plan, runner, clock, signal } = init
  const isReverse = plan.rollBack !== undefined
  const newer = jobOf(init, { version: isReverse ? from.current : to.current, program: step?.program })
  await runner.occupy({ space: from.spaces.object }, signal)
  // Without this, the disk could fill up with one state for each version.
  await deleteOtherDirectories(newer.stateDirectory, spacesOf(recorded), signal)
  clock.reached('transforming', { transform: { to: to.current, done: 0 } })
  try {
    const job = { ...newer, previousVersion: from.current, ...describeUpgrade(init, change) }
    return await snapshotAndMigrate(
      runner,
      job,
      { from: from.spaces.object, to: to.spaces.object, isReverse },
      migrations
    )
  } catch (error) {
    if (![newer, ...migrations.map(each => each.job)].some(canTakeOutsideData))
      await returnOrDiscard(init, recorded, to.spaces.object)
    throw error
  }
}

/** Undoes a failed migration that had only the snapshot's data. Its files are deleted if they would keep the old program down (R24, R27). */
async function returnOrDiscard(init: ProgramSwitch, recorded: StateMeta, attempt: string): Promise<void> {
  const discard = (): Promise<void> => useRecordedFiles(init, recorded, attempt)
  if (await isAnyDiskFull(init.runner.environment)) return discard()
  await useRecordedFiles(init, recorded).catch((error: unknown) => {
    if (errorCodeOf(error) !== 'DiskFull') throw error
    return discard()
  })
}

/** Returns the commands that one change of the version runs. */
export function commandsOf(init: ProgramSwitch, step: StateChange['step']): Migration[] {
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
): Promise<Migrated> {
  return withinLimit(newer, async job => {
    await runner.enter(job, from, true)
    await databasesOf(job)?.leave(from, isReverse)
    await takeSnapshot(job.stateDirectory, { from, to }, job.signal)
    await enterVolumes(job, to)
    await databasesOf(job)?.enter(to)
    if (job.parts !== undefined) await recordParts(job.parts, from)
    await job.containers?.enter(job)
    if (job.program.setsOwners && !isReverse) await job.containers?.setOwners(job)
    return runMigrations(migrations, job)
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
