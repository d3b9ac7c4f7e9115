// Helpers that all commands of a job share: timeouts, preparing volumes, flushing files, and reporting failures.

import {
  formatHintToRaiseTimeout,
  InstarError,
  listProcessesInStartOrder,
  listProgramProcesses,
  omitUndefined
} from '@instar/formats'
import type { ProgramFailureOutput } from '@instar/driver'
import { dataFolderOf, syncChangedEntries } from '@instar/driver/files'
import type { ProcessExit, RunningCommand } from '@instar/sandbox'
import { toStateBuildError, toStateDatabaseError } from '@instar/simulator-runtime/peer'
import type { ProgramEnvironment, ProgramJob } from './environment.js'

/** Returns the name of a job's process for use in messages, or undefined if the program has only one process. */
export function findProcessLabel({ program, process }: ProgramJob): string | undefined {
  return program.processes === undefined ? undefined : process.name
}

/** Lists the names of the processes on which a job's process depends, directly or indirectly. */
export function listDependencies({ program, process }: ProgramJob): string[] {
  return listProcessesInStartOrder([process], listProgramProcesses(program)).flatMap(({ name }) =>
    name === process.name ? [] : name
  )
}

/** Lists the directories that hold a program's files: the state directory, and the directory of each volume. */
export function listStateAndVolumeDirectories({ stateDirectory, volumes }: ProgramEnvironment): string[] {
  return [stateDirectory, ...(volumes?.directories() ?? [])]
}

/** Flushes the files that a command has changed since the wall clock time `begunMs`. */
export async function flushChangedFiles(job: ProgramJob, begunMs: number): Promise<void> {
  const { stateDirectory, signal } = job
  // The margin is needed because some file systems round modification times down to two seconds.
  const sinceMs = begunMs - 2000
  await syncChangedEntries(dataFolderOf(stateDirectory), signal, sinceMs)
  // Skip the volumes that are marked as kept, because they can be too large to scan while callers wait.
  for (const { name, path, copy = path } of job.volumes?.mountsOf(job.program) ?? [])
    if (job.volumes?.listRolledBackVolumes(job.program).includes(name)) await syncChangedEntries(copy, signal, sinceMs)
}

/** Runs `work` with a job whose signal aborts after the timeout `transformMs`. @throws InstarError TransformTimeout */
export async function withTransformTimeout<T>(job: ProgramJob, work: (limited: ProgramJob) => Promise<T>): Promise<T> {
  const { transformMs } = job.limits
  const late = new AbortController()
  const timer = setTimeout(() => late.abort(), transformMs)
  try {
    return await work({ ...job, signal: AbortSignal.any([job.signal, late.signal]) })
  } catch (cause) {
    if (!late.signal.aborted) throw toStateDatabaseError(cause, job.stateDirectory)
    const what = `Preparing the data for version ${job.version} took longer than ${transformMs} ms ${formatHintToRaiseTimeout('transformMs')}. The old state is unchanged.`
    throw new InstarError('TransformTimeout', what, { cause })
  } finally {
    clearTimeout(timer)
  }
}

/** Prepares the folder volumes so that the job's commands can run on the state `space`. @throws InstarError DiskFull, StateDamaged */
export async function prepareVolumes(job: ProgramJob, space: string): Promise<void> {
  await job.volumes?.enter(job.program, { version: job.version, space }, job.signal).catch((thrown: unknown) => {
    throw toStateBuildError(thrown, (thrown as { path?: string }).path ?? job.stateDirectory)
  })
}

/**
 * Reports a failed command's last lines of output, which `instar why` shows. They can contain private data, so they are never sent to other
 * peers.
 */
export function reportFailureOutput(
  job: ProgramJob,
  source: ProgramFailureOutput['source'],
  { lastLines = [] }: ProcessExit
): void {
  const named = omitUndefined({ process: source === 'program' ? findProcessLabel(job) : undefined })
  job.onFailed?.({ version: job.version, source, ...named, rehearsal: false, lines: [...lastLines] })
}

/** Waits until a command exits. If `signal` aborts, kills the command and throws. */
export async function awaitCommandExit(
  command: Pick<RunningCommand, 'exited' | 'kill'>,
  signal: AbortSignal
): Promise<ProcessExit> {
  const kill = (): void => void command.kill()
  signal.addEventListener('abort', kill)
  if (signal.aborted) kill()
  const exit = await command.exited
  signal.removeEventListener('abort', kill)
  signal.throwIfAborted()
  return exit
}

/**
 * Detects a full disk from the usual error messages, because the exit code does not show it. A full disk must not be blamed on the new
 * version (§1).
 */
export function mentionsFullDisk({ lastStderr, lastLines = [] }: ProcessExit): boolean {
  return /no space left on device|disk is full|disk quota exceeded/i.test([lastStderr, ...lastLines].join('\n'))
}
