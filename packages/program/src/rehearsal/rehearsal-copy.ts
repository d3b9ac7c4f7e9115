// Copies a program's data for a rehearsal, and runs programs on that copy.

import { InstarError, listPlanPrograms, rehearsalCommandOf, useAndClose } from '@instar/core'
import { type ScratchFolder, symlinkSafeFs } from '@instar/disk'
import { RehearsalNotRunError, type SampledRead, type ServedPlan, type StateRehearsalRequest } from '@instar/driver'
import type { RootLayers } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import { keepOnlyCurrentState } from '@instar/simulator-runtime/host'
import type { Logger } from 'pino'
import { ProgramRunner } from '../processes/program-runner.js'
import { StateRecord } from '../switch/state-record.js'
import { createVersionJob } from '../switch/switch-steps.js'
import { copyDatabases, findDatabaseCopyBlocker, type RehearsalData } from './database-copies.js'
import { findIsolationBlocker, listSharedLivePaths } from './live-paths.js'
import type { MutingLauncher } from './muting-launcher.js'
import { createRehearsalEnvironment } from './rehearsal-environment.js'
import { copyFilesForRehearsal } from './rehearsal-files.js'
import type { WithIsolatedHost } from './replay-target.js'

/** The inputs for rehearsing the upgrade of a program. */
export interface ProgramRehearsalInit extends StateRehearsalRequest {
  /** The runner of the live program. */
  readonly runner: ProgramRunner
  readonly serving: ServedPlan | undefined
  readonly network: string
  readonly values: ConfigValues
  /** The folder for the copy. If the snapshots are on another disk, the rehearsal uses that disk instead. */
  readonly scratch: ScratchFolder
  readonly visit: WithIsolatedHost
  /** Returns the peer's recent reads. Absent if the operator has switched the replay off. */
  readonly sample?: (() => readonly SampledRead[]) | undefined
  readonly log: Logger
}

/** A rehearsal in progress: its inputs, the location of its copy, and the launcher for commands on that copy. */
export interface RehearsalContext extends ProgramRehearsalInit, RehearsalData {
  readonly serving: ServedPlan
  /** The folders that are mounted as overlays. Undefined in a thorough rehearsal, which copies all files and waits for each first start to end. */
  readonly overlays: Map<string, RootLayers> | undefined
  readonly launcher: MutingLauncher
}

/** Makes a fresh copy of the program's files and databases. If the result has an `obstacle`, no program may run on that copy. */
export async function copyDataForRehearsal(init: RehearsalContext) {
  const copied = await copyFolders(init)
  const torn = 'a consistent copy of the files would suspend the running program for too long'
  // A dump is a snapshot of the moment when it starts, so the copied rows are only slightly newer than the copied files.
  const blocker = copied.isTorn ? torn : await findRehearsalBlocker(init)
  return { ...copied, ...(await copyDatabases(createVersionJob(init, init.plan.object), init, blocker)) }
}

async function copyFolders(init: RehearsalContext) {
  const [{ serving, onProgress }, { running }] = [init, init.runner]
  try {
    if (running?.job.version !== serving.meta.current) throw createProgramDownError()
    const signal = AbortSignal.any([init.signal, running.over])
    onProgress({ stage: 'copying' })
    const first = { className: serving.plan.className, meta: keepOnlyCurrentState(serving.meta) }
    await useAndClose(await StateRecord.open(init, first), () => Promise.resolve())
    return await copyFilesForRehearsal(init, running, signal)
  } catch (thrown) {
    throw new RehearsalNotRunError(running?.over.aborted === true ? createProgramDownError() : thrown)
  }
}

/** Replaces the rehearsal's copy with a fresh one. Returns the reason if no program may run on the new copy. */
export async function recreateRehearsalCopy(init: RehearsalContext): Promise<string | undefined> {
  await symlinkSafeFs.remove(init.stateDirectory)
  const { obstacle } = await copyDataForRehearsal(init)
  init.launcher.unmute()
  return obstacle
}

/**
 * Throws `Stopped` if the data could not be copied again, so that the peer retries the rehearsal later. Skipping it instead would let
 * through a release that has just failed.
 */
export function assertNoCopyBlocker(blocker: string | undefined): void {
  if (blocker !== undefined) throw new InstarError('Stopped', `The data cannot be copied again, because ${blocker}.`)
}

/** Creates the error for a rehearsal that cannot copy the files because the program is down. The peer retries once the program runs. */
export function createProgramDownError(): InstarError {
  return new InstarError('Stopped', 'The files cannot be copied now, because the program is down or being replaced.')
}

/** Returns why a second instance of the program cannot safely run on the copy, or undefined if it can. */
async function findRehearsalBlocker(init: RehearsalContext): Promise<string | undefined> {
  const { plan, back, runner, values } = init
  const programs = [plan, back ?? plan].flatMap(listPlanPrograms)
  if (programs.some(each => rehearsalCommandOf(each) === undefined))
    return 'the author does not allow a second instance of the program'
  if (runner.environment.launcher.sandbox === undefined) return 'this peer has no sandbox'
  const job = createVersionJob(init, plan.object)
  return findDatabaseCopyBlocker(programs, values) ?? findIsolationBlocker(job, listSharedLivePaths(job, programs))
}

/** Creates a runner for the copy. With `isQuiet`, the peer does not keep the output of its failures. */
export function createRehearsalRunner(init: RehearsalContext, isQuiet = false): ProgramRunner {
  const environment = createRehearsalEnvironment({ ...init.runner.environment, launcher: init.launcher }, init)
  return new ProgramRunner(isQuiet ? { ...environment, onFailed: undefined } : environment)
}

/** Whether the authors allow a second instance of the running release. */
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
    // Like the new version, the old one must open all ports that the live program has open.
    await runner.start(
      { ...createVersionJob({ ...init, runner }, plan.object), previousVersion: meta.current },
      meta.spaces.object
    )
    return await work(runner)
  } finally {
    await runner.stop()
  }
}
