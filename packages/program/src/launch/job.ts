// The steps that all commands of a job share: time limits, volumes, flushing, and reports of failures.

import { defined, InstarError, processesOf, raiseWords, withDependencies } from '@instar/core'
import type { ProcessExit, RunningCommand } from '@instar/sandbox'
import { stateError, unbuildable } from '@instar/simulator-runtime/host'
import { dataFolderOf } from '../files/binding.js'
import { syncTree } from '../files/directories.js'
import type { Environment, ProgramJob, ProgramOutput } from './environment.js'

/** Returns the name of a job's process for messages. The only process of a program needs none. */
export function findProcessLabel({ program, process }: ProgramJob): string | undefined {
  return program.processes === undefined ? undefined : process.name
}

/** Names the processes that start before the process of a job. */
export function listDependencies({ program, process }: ProgramJob): string[] {
  return withDependencies([process], processesOf(program)).flatMap(({ name }) => (name === process.name ? [] : name))
}

/** Lists the directories of a state's parts: the state directory, and those of all volumes. */
export function listPartDirectories({ stateDirectory, volumes }: Environment): string[] {
  return [stateDirectory, ...(volumes?.directories() ?? [])]
}

/** Flushes the files that a command has changed since the wall clock time `begunMs`. */
export async function syncChanges(job: ProgramJob, begunMs: number): Promise<void> {
  const { stateDirectory, signal } = job
  // Some file systems round the times of files down to two seconds.
  const sinceMs = begunMs - 2000
  await syncTree(dataFolderOf(stateDirectory), signal, sinceMs)
  // A kept folder can be too large to scan while callers wait.
  for (const { name, path, copy = path } of job.volumes?.mountsOf(job.program) ?? [])
    if (job.volumes?.rolledBack(job.program).includes(name)) await syncTree(copy, signal, sinceMs)
}

/** Gives `work` a job that ends after the time limit of a transform. @throws InstarError TransformTimeout */
export async function withinLimit<T>(job: ProgramJob, work: (limited: ProgramJob) => Promise<T>): Promise<T> {
  const { transformMs } = job.limits
  const late = new AbortController()
  const timer = setTimeout(() => late.abort(), transformMs)
  try {
    return await work({ ...job, signal: AbortSignal.any([job.signal, late.signal]) })
  } catch (cause) {
    if (!late.signal.aborted) throw stateError(cause, job.stateDirectory)
    const what = `Preparing the data for version ${job.version} took longer than ${transformMs} ms ${raiseWords('transformMs')}. The old state is unchanged.`
    throw new InstarError('TransformTimeout', what, { cause })
  } finally {
    clearTimeout(timer)
  }
}

/** Prepares the folder volumes for commands on a state. @throws InstarError DiskFull, StateDamaged */
export async function enterVolumes(job: ProgramJob, space: string): Promise<void> {
  await job.volumes?.enter(job.program, { version: job.version, space }, job.signal).catch((thrown: unknown) => {
    throw unbuildable(thrown, (thrown as { path?: string }).path ?? job.stateDirectory)
  })
}

/** Keeps the last lines of a failed command for `instar why`. They can contain private data, so they are never announced. */
export function reportFailure(job: ProgramJob, source: ProgramOutput['source'], { lastLines = [] }: ProcessExit): void {
  const named = defined({ process: source === 'program' ? findProcessLabel(job) : undefined })
  job.onFailed?.({ version: job.version, source, ...named, rehearsal: false, lines: [...lastLines] })
}

/** Waits for a command. If `signal` aborts, it kills the command and throws. */
export async function untilExit(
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
