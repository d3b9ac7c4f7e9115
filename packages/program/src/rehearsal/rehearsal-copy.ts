// Copies a program's data for a rehearsal, and runs programs on that copy.

import {
  createUntestedFinding,
  type Finding,
  InstarError,
  listPlanPrograms,
  rehearsalCommandOf,
  useAndClose
} from '@instar/formats'
import { type ScratchFolderManager, symlinkSafeFs } from '@instar/disk'
import {
  isUpgradeAtFault,
  RehearsalNotRunError,
  type RunWithIsolatedHost,
  type SampledRead,
  type StrangerRead,
  type ServedHostPlan,
  type StateRehearsalRequest
} from '@instar/driver'
import type { OverlayLayers } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import { pickMetaOfCurrentState } from '@instar/simulator-runtime/peer'
import type { Logger } from 'pino'
import { findStateFolder } from '../files/directories.js'
import { ProgramRunner } from '../processes/program-runner.js'
import { StateRecord } from '../switch/state-record.js'
import { createVersionJob } from '../switch/switch-steps.js'
import { copyDatabases, findDatabaseCopyBlocker, type RehearsalData } from './database-copies.js'
import { findIsolationBlocker, listPathsSharedWithLiveProcesses } from './live-paths.js'
import type { OutputSuppressingLauncher } from './muting-launcher.js'
import { createRehearsalEnvironment, toRehearsalHomePath } from './rehearsal-environment.js'
import { copyFilesForRehearsal } from './rehearsal-files.js'

/** The inputs for rehearsing the upgrade of a program. */
export interface ProgramRehearsalInit extends StateRehearsalRequest {
  /** The runner of the live program. */
  readonly runner: ProgramRunner
  readonly serving: ServedHostPlan | undefined
  readonly network: string
  readonly values: ConfigValues
  /**
   * The folder for the rehearsal's copy of the data. If the program's snapshots are stored on another disk, the copy is made on that disk
   * instead.
   */
  readonly scratch: ScratchFolderManager
  readonly visit: RunWithIsolatedHost
  /** Returns the recent read requests that the rehearsal replays. Absent if the operator has switched the replay off. */
  readonly sample?: (() => readonly SampledRead[]) | undefined
  /** Returns the requests with which a rehearsal checks that private routes still refuse strangers. */
  readonly strangers?: (() => readonly StrangerRead[]) | undefined
  readonly log: Logger
}

/** A rehearsal in progress: its inputs, the location of its copy, and the launcher for commands on that copy. */
export interface RehearsalContext extends ProgramRehearsalInit, RehearsalData {
  readonly serving: ServedHostPlan
  /**
   * The folders that are mounted as overlays. Undefined in a thorough rehearsal, which copies all files and waits until each process has
   * finished its startup migration.
   */
  readonly overlays: Map<string, OverlayLayers> | undefined
  readonly launcher: OutputSuppressingLauncher
}

/** Makes a fresh copy of the program's files and databases. If no program may run on that copy, the result's `unrehearsed` gives the reason. */
export async function copyDataForRehearsal(init: RehearsalContext) {
  const copied = await copyFolders(init)
  // Dump the databases right after copying the files. A dump shows a database as it was when the dump began, so the copied rows are only
  // slightly newer than the copied files.
  const blocker = (await findRehearsalBlocker(init)) ?? (copied.isTorn ? reportTornCopy(init) : undefined)
  return { ...copied, ...(await copyDatabases(createVersionJob(init, init.plan.object), init, blocker)) }
}

/** A running release that writes without a pause must not block its own repair. */
function reportTornCopy({ isRepair }: RehearsalContext): Finding {
  const cause = 'a consistent copy of the files would suspend the running program for too long'
  return createUntestedFinding('rehearsal', isRepair ? 'inapplicable' : 'undecided', '', cause)
}

async function copyFolders(init: RehearsalContext) {
  const [{ serving, onProgress }, { running }] = [init, init.runner]
  try {
    if (running?.job.version !== serving.meta.current) throw createProgramDownError()
    const signal = AbortSignal.any([init.signal, running.over])
    onProgress({ stage: 'copying' })
    const first = { className: serving.plan.className, meta: pickMetaOfCurrentState(serving.meta) }
    await useAndClose(await StateRecord.open(init, first), () => Promise.resolve())
    return await copyFilesForRehearsal(init, running, signal)
  } catch (thrown) {
    throw new RehearsalNotRunError(running?.over.aborted === true ? createProgramDownError() : thrown)
  }
}

/** Replaces the rehearsal's copy with a fresh one. Returns the reason if no program may run on the new copy. */
export async function recreateRehearsalCopy(init: RehearsalContext): Promise<Finding | undefined> {
  await symlinkSafeFs.remove(init.stateDirectory)
  await symlinkSafeFs.remove(toRehearsalHomePath(init.stateDirectory))
  const { unrehearsed } = await copyDataForRehearsal(init)
  init.launcher.unmute()
  return unrehearsed
}

/**
 * Gives the copy the old release's data again, after the new release has run on it. The snapshot of the rehearsed switch holds exactly the
 * data from before the migration. If that snapshot does not cover all data, the live data is copied again.
 */
export async function resetCopyToOldRelease(init: RehearsalContext): Promise<void> {
  const { plan, serving, overlays, databaseCopies, stateDirectory, signal } = init
  const space = serving.meta.spaces.object
  await symlinkSafeFs.remove(toRehearsalHomePath(stateDirectory))
  const isCovered =
    !overlays?.size && databaseCopies.length === 0 && plan.steps.every(each => each.program?.replicated !== true)
  if (isCovered && (await findStateFolder(stateDirectory, space)) !== undefined)
    await createRehearsalRunner(init).activateStateFiles({ space, keep: [space] }, signal)
  else assertNoCopyBlocker(await recreateRehearsalCopy(init))
}

/**
 * Throws `Stopped` if the data could not be copied again, so that the peer retries the rehearsal later. Skipping the rehearsal instead
 * would let a release pass although it has just failed.
 */
export function assertNoCopyBlocker(blocker: Finding | undefined): void {
  if (blocker !== undefined)
    throw new InstarError('Stopped', `The data cannot be copied again, because ${blocker.result}.`)
}

/** Creates the error for a rehearsal that cannot copy the files because the program is down. The peer retries once the program runs. */
export function createProgramDownError(): InstarError {
  return new InstarError('Stopped', 'The files cannot be copied now, because the program is down or being replaced.')
}

/** Returns why a second instance of the program cannot safely run on the copy, or undefined if it can. */
async function findRehearsalBlocker(init: RehearsalContext): Promise<Finding | undefined> {
  const cause = await explainRehearsalBlocker(init)
  return cause === undefined ? undefined : createUntestedFinding('rehearsal', 'inapplicable', '', cause)
}

async function explainRehearsalBlocker(init: RehearsalContext): Promise<string | undefined> {
  const { plan, back, runner, values } = init
  const programs = [plan, back ?? plan].flatMap(listPlanPrograms)
  if (programs.some(each => rehearsalCommandOf(each) === undefined))
    return 'the author does not allow a second instance of the program'
  if (runner.environment.launcher.sandbox === undefined) return 'this peer has no sandbox'
  const job = createVersionJob(init, plan.object)
  return (
    findDatabaseCopyBlocker(programs, values) ??
    findIsolationBlocker(job, listPathsSharedWithLiveProcesses(job, programs))
  )
}

/**
 * Creates a runner that starts programs on the rehearsal's copy. If `isQuiet` is set, the peer does not keep the output of commands that
 * fail in this runner.
 */
export function createRehearsalRunner(init: RehearsalContext, isQuiet = false): ProgramRunner {
  const environment = createRehearsalEnvironment({ ...init.runner.environment, launcher: init.launcher }, init)
  return new ProgramRunner(isQuiet ? { ...environment, onFailed: undefined } : environment)
}

/** Whether the authors allow a rehearsal to start a second instance of the running release. */
export function mayRunOldReleaseOnCopy(init: RehearsalContext): boolean {
  return rehearsalCommandOf(createVersionJob(init, init.serving.plan.object).program) !== undefined
}

/** Starts the currently serving version on the copy, runs `work`, and stops that instance again. */
export async function withOldReleaseOnCopy<T>(
  init: RehearsalContext,
  work: (runner: ProgramRunner) => Promise<T>
): Promise<T> {
  const { plan, meta } = init.serving
  // Discard the old version's output, because `instar why` must keep showing the output of the new version.
  const runner = createRehearsalRunner(init, true)
  try {
    // Pass `previousVersion`, so that the old version must open all ports that the live program has open. The new version must meet the
    // same requirement.
    await runner.start(
      { ...createVersionJob({ ...init, runner }, plan.object), previousVersion: meta.current },
      meta.spaces.object
    )
    return await work(runner)
  } finally {
    await runner.stop()
  }
}

/** Returns undefined if the release itself fails on the copy. A problem of the machine, such as a full disk, is still thrown. */
export function ignoreReleaseFailure<T>({ signal }: RehearsalContext, work: Promise<T>): Promise<T | undefined> {
  return work.catch((thrown: unknown) => {
    if (!isUpgradeAtFault(thrown, signal)) throw thrown
    return undefined
  })
}
