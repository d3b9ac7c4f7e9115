// The steps that both ways of switching a program share: stop then start, and an overlap (switch-program.ts).

import {
  createThrottle,
  errorCodeOf,
  InstarError,
  invariant,
  messageOf,
  omitUndefined,
  readyCheckTimeoutMs,
  type HostPlan,
  type ProgramPlan,
  type StateMeta
} from '@instar/formats'
import type { GateRequestScope, SwitchStageTimer } from '@instar/driver'
import type { ConfigValues } from '@instar/simulator-runtime'
import {
  addFailedVersionToError,
  collectReferencedKeySpaces,
  planStateVersionChanges,
  selectRetainedStateAsRollbackTarget,
  toStateBuildError,
  type StateVersionChange
} from '@instar/simulator-runtime/peer'
import {
  discardPendingSnapshot,
  listPathsAddedSinceSnapshot,
  prepareSnapshot,
  prepareSnapshotRestore,
  takeSnapshot
} from '../files/data-folder.js'
import { findDataFolderOccupant, findStateFolder, requireStateFolder } from '../files/directories.js'
import { deleteUnreferencedSnapshots, loadFingerprints } from '../files/snapshot-base.js'
import { assertRollbackStateComplete, recordStateParts } from '../files/state-parts.js'
import type { ProgramJob } from '../launch/environment.js'
import { listStateAndVolumeDirectories, prepareVolumes, withTransformTimeout } from '../launch/job.js'
import { assertLaunchable } from '../launch/launch.js'
import { assertPrivateNetworkAvailable } from '../network/program-network.js'
import {
  listMigrationCommands,
  runMigrations,
  selectMigrationCommand,
  type MigrationCommand,
  type MigrationResult
} from '../processes/migrations.js'
import { createJobDatabases, type ProgramRunner } from '../processes/program-runner.js'
import {
  assertDiskSpaceForRetry,
  canConsumeDataOutsideSnapshot,
  hasStepsOutsideSnapshot,
  isAnyDiskFull,
  planReturnToRecordedState,
  protectAttemptStateFromDeletion,
  protectUnfinishedUpgradeState
} from './attempts.js'
import { setAsideStatesWithUniqueWrites } from './old-states.js'
import { StateRecord, type StateRecordLocation } from './state-record.js'

export interface ProgramSwitchInit extends StateRecordLocation {
  readonly plan: HostPlan
  readonly runner: ProgramRunner
  /** The operator's configuration values. */
  readonly values: ConfigValues
  /** The state record from before the switch. If it is absent, no files are copied in advance. */
  readonly meta?: StateMeta | undefined
  readonly clock: SwitchStageTimer
  readonly signal: AbortSignal
  /** Stops the translators' host process, which must not run while the state record is open. */
  readonly closeHost?: () => Promise<void>
  /**
   * Starts the translators, and lets requests through to the program again. Returns the newest state record. Absent in a rehearsal, which
   * has no callers.
   */
  readonly release?: (recorded: StateMeta) => Promise<StateMeta>
  /** Work to run while no process has the state open, such as a backup. */
  readonly whileClosed?: (() => Promise<void>) | undefined
  /** Called if the switch has to stop the old program first, although the authors allow an overlap. */
  readonly onNoOverlap?: (why: string) => void
  /** Called whenever the switch has read or written the state record. */
  readonly onRecord?: (meta: StateMeta) => void
}

/** A switch in progress: its inputs, and the context for running the target version's commands. */
export interface ProgramSwitchContext extends ProgramSwitchInit {
  /** The context for running the commands of the switch's target version. */
  readonly job: ProgramJob
  /** Called once the state record is open, so that a failed switch can close it. */
  readonly onOpen: (record: StateRecord) => void
}

/** Creates the context (`ProgramJob`) for running the commands of one version. The context uses the plan's limits. */
export function createVersionJob(
  { runner, plan: { limits }, values, signal }: Pick<ProgramSwitchInit, 'runner' | 'plan' | 'values' | 'signal'>,
  { version, program }: { readonly version: number; readonly program?: ProgramPlan | undefined }
): ProgramJob {
  invariant(program !== undefined, 'the driver of programs gets only programs')
  return runner.createJob({ version, program }, { limits, values, signal })
}

/**
 * Returns the `ProgramJob` fields that mark a program's start as part of an upgrade, during which the program may migrate data. For a
 * rollback it returns no fields, because that start is not expected to migrate.
 */
export function buildUpgradeJobFields(
  { plan }: ProgramSwitchInit,
  { from, made }: StateVersionChange
): Pick<ProgramJob, 'upgrade' | 'previousVersion'> {
  if (plan.rollBack !== undefined) return {}
  return { upgrade: made === undefined ? 'withoutSnapshot' : 'withSnapshot', previousVersion: from.current }
}

/**
 * Checks those preconditions of a switch that do not depend on a running process, such as the program's configuration. This function
 * neither starts nor stops a process (R27).
 */
export async function assertSwitchPreconditions(init: ProgramSwitchInit): Promise<void> {
  const { plan, meta } = init
  const job = createVersionJob(init, plan.object)
  await assertLaunchable(job)
  if (job.parts !== undefined && meta !== undefined) assertRollbackStateComplete(job.parts, plan, meta)
}

/**
 * Unpacks the new release while the old one serves, and detects failures before the old release is stopped. For example, it checks that the
 * servers of the program's own databases respond, because a version change must dump those databases.
 */
export async function prepareProgramSwitch({
  plan,
  runner,
  meta,
  clock,
  job,
  whileClosed
}: ProgramSwitchContext): Promise<void> {
  await runner.prepare(plan, job)
  // Check the private network only if work such as a backup runs while the program is stopped. A plain restart skips the check, because a
  // restart is the remedy for a program that has used up the process limit.
  if (whileClosed !== undefined) await assertPrivateNetworkAvailable(job)
  const savesDatabases = whileClosed !== undefined || (meta !== undefined && meta.current !== job.version)
  const outcome = savesDatabases ? await job.databaseWatch?.check(job.program, 'own') : undefined
  if (outcome?.ok === false)
    throw new InstarError('DatabaseFailed', `The database ${outcome.silent} does not answer: bring its server back.`)
  clock.reached('loaded')
}

/**
 * Copies most files for a snapshot, or for a rollback to one, while the program still serves. Only the last changes then have to be copied
 * while calls wait.
 * @throws InstarError DiskFull, StateDamaged
 */
export async function copyFilesAheadOfSwitch({ plan, runner, meta, clock, signal }: ProgramSwitchInit): Promise<void> {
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
    for (const each of listStateAndVolumeDirectories(runner.environment)) await loadFingerprints(each)
    await discardPreparedSnapshots(runner, Infinity)
    const before =
      meta && plan.rollBack === 'copy' ? selectRetainedStateAsRollbackTarget(meta, plan.object).before : undefined
    if (before?.current === plan.object.version) {
      await volumes?.prepareRestore(before.spaces.object, signal, openFiles)
      await prepareSnapshotRestore(stateDirectory, before.spaces.object, signal, openFiles)
    }
    if (meta === undefined || step === undefined || step.program?.replicated === true) return
    await assertDiskSpaceForRetry(runner.environment, plan, meta)
    await volumes?.prepareSnapshots(plan.object.program, meta.spaces.object, signal, openFiles)
    if (findDataFolderOccupant(stateDirectory) === undefined) return
    await prepareSnapshot(stateDirectory, isDurable, signal, { onProgress, openFiles })
  } catch (thrown) {
    throw toStateBuildError(thrown, stateDirectory)
  }
}

/**
 * Waits for the running program to finish its requests, transfers and jobs, while the program still serves. A rollback does not wait,
 * because the writes made during the wait might be set aside by the rollback.
 * @param which the requests to wait for. Before an overlap, pass `leaving`: only the release that the previous overlap replaced then has to
 *   finish
 * @throws InstarError Stopped with the reason `unsettled`, if the program has begun work that the switch must not interrupt
 */
export async function awaitInFlightWork(
  { plan, runner, clock, signal }: ProgramSwitchInit,
  which: GateRequestScope
): Promise<void> {
  const { gate, running } = runner
  const { drainMs } = plan.limits
  // A backup restarts the program with the plan of its last upgrade. That plan says which running work the upgrade had to wait for
  // (`patience`). Ignore these settings for the restart.
  const isRestart = running === undefined || running.job.version === plan.object.version
  const patience = isRestart ? undefined : plan.patience
  // Abort long uploads and downloads instead of waiting for them, if the switch undoes or replaces a bad release (a rollback, a revert or a repair).
  if (!isRestart && patience === undefined) await gate.abortTransfers(signal, which)
  if (plan.rollBack === undefined && which === 'all') await gate.awaitRunningRequests(drainMs, signal)
  const onWait = (): void => clock.reached('loaded', { awaitsTransfers: true })
  if (patience !== undefined) await gate.awaitTransfers({ ...patience, drainMs }, signal, onWait, which)
  signal.throwIfAborted()
  if (patience?.mustSettle !== true) return
  // Queue requests during the `settled` check, so that no request can start a job between the check and the stop. In the scope `leaving` no
  // queue is needed, because that release has already been replaced and receives no new requests.
  assertSettledCheckPassed(
    await (which === 'all' ? gate.holdDuring(() => runSettledCheck(runner)) : runSettledCheck(runner))
  )
}

/** Runs the program's `settled` check, which fails while background work is in progress. Returns why the check failed, or undefined if it passed. */
export function runSettledCheck(runner: ProgramRunner): Promise<string | undefined> {
  return runner.check(readyCheckTimeoutMs, 'settled').then(each => each?.words, messageOf)
}

/** Throws if the program's `settled` check has returned a failure message. @throws InstarError Stopped with the reason `unsettled` */
export function assertSettledCheckPassed(failure: string | undefined): void {
  if (failure !== undefined) throw new InstarError('Stopped', failure, { detail: { reason: 'unsettled' } })
}

/**
 * Stops the translators, and opens the state record. The callback `stop` stops the old program. It is called as late as possible, so that
 * the old program serves for as long as possible.
 */
export async function openStateRecordForSwitch(
  init: ProgramSwitchContext,
  stop?: () => Promise<void>
): Promise<StateRecord> {
  const { runner, clock, whileClosed } = init
  const open = async (): Promise<StateRecord> => {
    const record = await StateRecord.open(init)
    init.onOpen(record)
    return record
  }
  clock.reached('holding')
  await init.closeHost?.()
  // Try to open the state record before the old program is stopped, to shorten the pause. If opening fails, the second attempt below
  // reports the error.
  const early = runner.running && !whileClosed ? await open().catch(() => undefined) : undefined
  await stop?.()
  clock.reached('drained')
  await whileClosed?.()
  clock.reached('closed')
  const record = early ?? (await open())
  clock.reached('opened')
  return record
}

/**
 * Brings the state to the version of the plan. The callback `apply` performs each version change. A change is written to the state record
 * only after it has succeeded.
 */
export async function applyVersionChanges(
  init: ProgramSwitchContext,
  record: StateRecord,
  apply: (change: StateVersionChange, next: ProgramJob) => Promise<void>
): Promise<void> {
  const { plan, clock, job } = init
  await restoreRecordedFiles(init, record.meta)
  const unfinished = protectUnfinishedUpgradeState(record.meta)
  if (unfinished !== undefined) await record.replace(unfinished)
  if (init.meta === undefined) await assertDiskSpaceForRetry(job, plan, record.meta)
  for (const change of planStateVersionChanges(record.init, record.stored)) {
    const { from, to, step } = change
    const next =
      to.current === job.version ? job : createVersionJob(init, { version: to.current, program: step?.program })
    const traces = plan.rollBack === 'exact' ? await collectTrialTraces(job, from, to) : undefined
    // Before new code runs, durably mark the state as unique (it may hold data that no other state has). A failure then sets the state
    // aside instead of deleting it (R24). A rehearsal skips the mark, because its data is only a copy.
    if (change.made !== undefined && job.isDurable)
      await record.replace(protectAttemptStateFromDeletion(record.meta, to))
    try {
      await apply(change, next)
    } catch (error) {
      await restoreRecordedFiles(init, record.meta)
      throw plan.rollBack === undefined ? addFailedVersionToError(to.current, error) : error
    }
    await record.write(change, traces)
    if (step !== undefined) clock.reached('transformed', { transform: { to: to.current } })
  }
}

/**
 * Starts the program, unless a version change has already started it, and closes the state record. If the data is newly created, the
 * program's `onUpgrade` command runs first. It runs before every start until it has succeeded once.
 */
export async function finishProgramSwitch(
  { runner, job }: ProgramSwitchContext,
  record: StateRecord
): Promise<StateMeta> {
  const { isNew, ...setUp } = record.meta
  if (isNew !== undefined) {
    await runner.migrate(job, setUp.spaces.object, selectMigrationCommand(job, 'onUpgrade'))
    await record.replace(setUp)
  }
  const meta = await record.settle()
  try {
    if (runner.started === undefined) await runner.start(job, meta.spaces.object)
  } catch (error) {
    // Set the data of a failed upgrade attempt aside now, so that the peer's status lists that data even if no program can start. If moving
    // the data fails, the next start retries the move.
    await setAsideStatesWithUniqueWrites(job, meta, job.signal).catch(() => undefined)
    throw error
  }
  await record.close()
  return meta
}

/**
 * Deletes the snapshots that `copyFilesAheadOfSwitch` has prepared, unless a rehearsal uses them.
 * @param keptMs a snapshot that was prepared within this time is not deleted
 */
export async function discardPreparedSnapshots({ environment, rehearsal }: ProgramRunner, keptMs = 0): Promise<void> {
  if (rehearsal === undefined)
    for (const each of listStateAndVolumeDirectories(environment)) await discardPendingSnapshot(each, keptMs)
}

/**
 * Moves the files of the state that the state record names into the data folder. That folder may still hold the files of a failed or
 * interrupted upgrade attempt.
 */
async function restoreRecordedFiles({ runner }: ProgramSwitchInit, meta: StateMeta, discarded?: string): Promise<void> {
  await runner.activateStateFiles(planReturnToRecordedState(meta, discarded), new AbortController().signal)
  await requireStateFolder(runner.environment.stateDirectory, meta.spaces.object)
}

/**
 * Takes a snapshot, and runs the migrations of one version change. A migration and its reverse both run with the program files of the newer
 * version.
 */
export async function migrateProgramData(
  init: ProgramSwitchInit,
  change: StateVersionChange,
  recorded: StateMeta,
  migrations: readonly MigrationCommand[]
): Promise<MigrationResult> {
  const { from, to, step } = change
  const { plan, runner, clock, signal } = init
  const isReverse = plan.rollBack !== undefined
  const newer = createVersionJob(init, { version: isReverse ? from.current : to.current, program: step?.program })
  await runner.activateStateFiles({ space: from.spaces.object }, signal)
  // Delete unused states first. Otherwise a multi-version upgrade could fill the disk with one state for each version.
  await deleteUnreferencedSnapshots(newer.stateDirectory, collectReferencedKeySpaces(recorded), signal)
  const writesOutside = hasStepsOutsideSnapshot(migrations) || undefined
  clock.reached('transforming', { transform: { to: to.current, done: 0 }, ...omitUndefined({ writesOutside }) })
  try {
    const job = { ...newer, previousVersion: from.current, ...buildUpgradeJobFields(init, change) }
    return await snapshotAndMigrate(
      runner,
      job,
      { from: from.spaces.object, to: to.spaces.object, isReverse },
      migrations
    )
  } catch (error) {
    if (![newer, ...migrations.map(each => each.job)].some(canConsumeDataOutsideSnapshot))
      await undoFailedMigration(init, recorded, to.spaces.object)
    throw error
  }
}

/**
 * Undoes a failed migration that could access only data that the snapshot also contains. The files of the failed attempt are normally set
 * aside. They are deleted instead if a full disk would otherwise keep the old program from starting (R24, R27).
 */
async function undoFailedMigration(init: ProgramSwitchInit, recorded: StateMeta, attempt: string): Promise<void> {
  const discard = (): Promise<void> => restoreRecordedFiles(init, recorded, attempt)
  if (await isAnyDiskFull(init.runner.environment)) return discard()
  await restoreRecordedFiles(init, recorded).catch((error: unknown) => {
    if (errorCodeOf(error) !== 'DiskFull') throw error
    return discard()
  })
}

/** Lists the migration commands of one version change: the forward ones for an upgrade, or the reverse one for a rollback. */
export function listStepMigrations(init: ProgramSwitchInit, step: StateVersionChange['step']): MigrationCommand[] {
  if (step === undefined) return []
  if (init.plan.rollBack === undefined) return listMigrationCommands(step, each => createVersionJob(init, each))
  invariant(step.program?.reverse !== undefined, 'the core refuses a transform function for a program')
  return selectMigrationCommand(createVersionJob(init, { version: step.from, program: step.program }), 'reverse')
}

/** Saves the files and databases of the state `from` as a snapshot. The data folder then becomes the state `to`, and the migrations run on it. */
export function snapshotAndMigrate(
  runner: ProgramRunner,
  newer: ProgramJob,
  { from, to, isReverse }: { readonly from: string; readonly to: string; readonly isReverse: boolean },
  migrations: readonly MigrationCommand[]
): Promise<MigrationResult> {
  return withTransformTimeout(newer, async job => {
    await runner.prepareState(job, from, true)
    await createJobDatabases(job)?.leave(from, isReverse)
    await takeSnapshot(job.stateDirectory, { from, to }, job.signal)
    await prepareVolumes(job, to)
    await createJobDatabases(job)?.enter(to)
    if (job.parts !== undefined) await recordStateParts(job.parts, from)
    await job.containers?.enter(job)
    if (job.program.setsOwners && !isReverse) await job.containers?.setOwners(job)
    return runMigrations(migrations, job)
  })
}

/**
 * Lists up to five paths that the new version has created during its trial. After an exact rollback, the old version continues with the
 * same files, including these paths.
 */
async function collectTrialTraces(
  { stateDirectory }: ProgramJob,
  from: StateMeta,
  to: StateMeta
): Promise<StateMeta['traces']> {
  const old = from.kept?.findLast(each => each.current === to.current)
  const snapshot = old && (await findStateFolder(stateDirectory, old.spaces.object))
  const files = await requireStateFolder(stateDirectory, from.spaces.object)
  const added = snapshot === undefined ? [] : await listPathsAddedSinceSnapshot(files, snapshot)
  const earlier = from.traces?.to === to.current ? from.traces.added : []
  return { from: from.current, to: to.current, added: [...new Set([...earlier, ...added])].slice(0, 5) }
}
