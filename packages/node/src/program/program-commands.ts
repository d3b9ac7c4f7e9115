import { resolve } from 'node:path'
import { InstarError, rehearsalCommandOf, type ProgramPlan } from '@instar/core'
import type { ConfigValues } from '@instar/simulator-runtime'
import {
  copyDirectory,
  makeDirectory,
  openDirectory,
  removeDirectory,
  stateError,
  syncDirectory
} from '@instar/simulator-runtime/host'
import type { ProgramOutput } from '../control/schema/why.js'
import { describeProcessExit, type ProcessExit } from '../host/process-exit.js'
import { createRedaction } from '../service-config/redaction.js'
import { toCommandLine } from './command-line.js'
import type { Launcher } from './process/launcher.js'
import type { RunningCommand } from './process/running-command.js'
import { freePort, untilReady, type ReadyCheck } from './readiness.js'

/** Where and how the commands of programs run. */
export interface ProgramPlace {
  readonly launcher: Pick<Launcher, 'start'>
  /** Returns the verified folder of a bundle with a program's files. */
  readonly folderOf: (bundle: string) => Promise<string>
  readonly stateDirectory: string
  readonly isRehearsal: boolean
  /** Receives the last lines of a program or migration that has failed. */
  readonly onFailed?: (output: Omit<ProgramOutput, 'at'>) => void
}

/** One version of a program, with the operator's configuration values for it. */
export interface ProgramJob extends ProgramPlace {
  readonly program: ProgramPlan
  readonly version: number
  readonly config: ConfigValues
  /** Aborting this signal kills a running migration, or a program that is not ready yet. */
  readonly signal: AbortSignal
}

export interface ReadyProgram {
  readonly command: RunningCommand
  readonly port: number
  readonly check: ReadyCheck
}

export const readyMsDefault = 60_000
export const stopMsDefault = 10_000

/**
 * Starts a program and waits until it is ready. In a rehearsal, returns undefined if the author forbids starting the program. A failure
 * leaves no process behind.
 *
 * @throws InstarError HostFailed, ProcessNotStarted, DiskFull, Stopped
 */
export async function runProgram(job: ProgramJob, space: string): Promise<ReadyProgram | undefined> {
  const { program, isRehearsal, signal } = job
  const { ready, readyMs = readyMsDefault } = program
  const words = isRehearsal ? rehearsalCommandOf(program) : program.run
  if (words === undefined) return undefined
  const port = await freePort(isRehearsal ? undefined : program.port)
  const data = await openDirectory(job.stateDirectory, space)
  const command = await launch(job, words, data, port)
  const check: ReadyCheck = { ready, port, launch: checkWords => launch(job, checkWords, data, port, 'check') }
  const over = new AbortController()
  const timer = setTimeout(() => over.abort('late'), readyMs)
  void command.exited.then(() => over.abort('ended'))
  const answer = await untilReady(check, AbortSignal.any([signal, over.signal]))
    .finally(() => clearTimeout(timer))
    .catch(async (thrown: unknown) => {
      await command.kill()
      throw thrown
    })
  if (answer === undefined) return { command, port, check }
  const exit = await command.kill()
  signal.throwIfAborted()
  reportFailure(job, 'program', exit)
  const how = describeProcessExit(exit)
  const [what, detail] =
    over.signal.reason === 'late'
      ? [`was not ready within ${readyMs} ms: ${answer}`, { timeoutMs: readyMs }]
      : [`ended before it was ready: ${how}`, { how }]
  const code = mentionsFullDisk(exit) ? 'DiskFull' : 'HostFailed'
  throw new InstarError(code, `The program of version ${job.version} ${what}.`, { detail })
}

/**
 * Copies a state's directory, runs a command in the copy, and flushes the result to disk. A failure deletes the copy.
 *
 * @throws InstarError TransformFailed, ProcessNotStarted, DiskFull, Stopped
 */
export async function runMigration(
  job: ProgramJob,
  words: readonly string[] | undefined,
  spaces: { readonly from: string; readonly to: string }
): Promise<void> {
  const { stateDirectory, signal } = job
  let copy: string | undefined
  try {
    copy = await makeDirectory(stateDirectory, spaces.to)
    await copyDirectory(await openDirectory(stateDirectory, spaces.from), copy, signal)
    if (words !== undefined) await untilSuccess(job, await launch(job, words, copy))
    await syncDirectory(copy, signal)
  } catch (thrown) {
    if (copy !== undefined) await removeDirectory(copy)
    throw stateError(thrown, stateDirectory)
  }
}

/** Keeps the last lines of a failed command for `instar why`. They stay at this peer, because they can contain private data. */
export function reportFailure(job: ProgramJob, source: ProgramOutput['source'], { lastLines = [] }: ProcessExit): void {
  job.onFailed?.({ version: job.version, source, rehearsal: job.isRehearsal, lines: [...lastLines] })
}

async function untilSuccess(job: ProgramJob, command: RunningCommand): Promise<void> {
  const { signal, version } = job
  const kill = (): void => void command.kill()
  signal.addEventListener('abort', kill)
  if (signal.aborted) kill()
  const exit = await command.exited
  signal.removeEventListener('abort', kill)
  signal.throwIfAborted()
  if (exit.code === 0) return
  reportFailure(job, 'migration', exit)
  throw new InstarError(
    mentionsFullDisk(exit) ? 'DiskFull' : 'TransformFailed',
    `The migration of version ${version} failed: ${describeProcessExit(exit)}. The current files are unchanged.`
  )
}

async function launch(
  job: ProgramJob,
  words: readonly string[],
  data: string,
  port?: number,
  source?: 'check'
): Promise<RunningCommand> {
  const { version, config, isRehearsal } = job
  const missing = job.program.config.find(name => config[name] === undefined)
  if (missing !== undefined)
    throw new InstarError('ConfigNeeded', `${missing} is not set for version ${version}: use \`instar config set\`.`)
  return job.launcher.start({
    ...toCommandLine(words, { data: resolve(data), port, config, isRehearsal }),
    cwd: await job.folderOf(job.program.bundle),
    version,
    source: source ?? (isRehearsal ? 'rehearsal' : port === undefined ? 'migration' : 'program'),
    redact: createRedaction(config)
  })
}

/**
 * Detects a full disk from the usual error messages, because the exit code does not show it. A full disk must not be blamed on the new
 * version (§1).
 */
function mentionsFullDisk({ lastStderr, lastLines = [] }: ProcessExit): boolean {
  return /no space left on device|disk is full|disk quota exceeded/i.test([lastStderr, ...lastLines].join('\n'))
}
