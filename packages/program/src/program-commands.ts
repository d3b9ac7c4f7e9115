import { dirname } from 'node:path'
import {
  foldersOf,
  InstarError,
  invariant,
  mainEndpoint,
  mayBeWorker,
  raiseWords,
  readyMsDefault,
  rehearsalCommandOf,
  requiredConfigOf,
  stopMsDefault,
  type HostPlan,
  type ProcessPlan,
  type ProgramPlan
} from '@instar/core'
import type { ConfigValues } from '@instar/simulator-runtime'
import { dataFolderOf } from './files/binding.js'
import { stateError, unbuildable } from '@instar/simulator-runtime/host'
import { syncTree } from './files/directories.js'
import type { FolderVolumes } from './files/folder-volumes.js'
import {
  describeProcessExit,
  type ProcessExit,
  createRedaction,
  type Command,
  type Launcher,
  type RunningCommand
} from '@instar/sandbox'
import { databaseValuesOf, toCommandLine } from './command-line.js'
import { assertFree, type Address, type BoundEndpoint } from './ports.js'
import { openNetwork, openNetworkOfCommand, type ProgramNetwork } from './program-network.js'
import { untilReady, type ReadyCheck } from './readiness.js'
import type { DatabaseWatch } from './database-watch.js'
import type { PartPaths } from './files/state-parts.js'
import { viewOfProgram } from './program-view.js'

/** The last lines of a program or migration that failed. */
export interface ProgramOutput {
  readonly version: number
  readonly source: 'program' | 'migration'
  readonly rehearsal: boolean
  /** The time of the failure, in ISO 8601. */
  readonly at: string
  readonly lines: string[]
}

/** Where and how the commands of programs run. */
export interface ProgramPlace {
  readonly launcher: Pick<Launcher, 'start' | 'sandbox' | 'openNamespaces'>
  /** Returns the verified folder of a bundle with a program's files. */
  readonly folderOf: (bundle: string) => Promise<string>
  readonly stateDirectory: string
  /** The folder for the saved rows of own databases. Absent in a rehearsal. */
  readonly databases?: string | undefined
  /** Set in a rehearsal: the real state directory, of which `stateDirectory` is a copy. All commands then run in isolation. */
  readonly copyOf?: string
  /** Where the parts of the states lie. Absent in a rehearsal. */
  readonly parts?: PartPaths | undefined
  /** Absent in a rehearsal. */
  readonly databaseWatch?: DatabaseWatch | undefined
  readonly volumes?: FolderVolumes | undefined
  /** Returns the loopback addresses at which a program reaches the other members. */
  readonly memberAddresses?: (() => readonly Address[]) | undefined
  /** Receives the last lines of a program or migration that has failed. */
  readonly onFailed?: (output: Omit<ProgramOutput, 'at'>) => void
}

/** One version of a program, with the operator's configuration values for it. */
export interface ProgramJob extends ProgramPlace {
  readonly program: ProgramPlan
  /** The process whose files and environment the commands get. Default: the main process. */
  readonly process: ProcessPlan
  readonly version: number
  readonly limits: HostPlan['limits']
  readonly config: ConfigValues
  /** All values of the operator, including the bindings. */
  readonly values: ConfigValues
  /** Returns the program's endpoints with their addresses at this peer. */
  readonly endpoints: () => Promise<readonly BoundEndpoint[]>
  /** Aborting this signal kills a running migration, or a program that is not ready yet. */
  readonly signal: AbortSignal
}

export interface ReadyProgram {
  readonly command: RunningCommand
  /** The port at which a host reaches the main endpoint. */
  readonly port: number | undefined
  readonly check: ReadyCheck
}

const workerAdvice = 'If it is a worker, release it with --endpoint none. A server must listen on {port} or $PORT'

/**
 * Starts a program and waits until it is ready. A failure leaves no process behind.
 *
 * @throws InstarError HostFailed, ProcessNotStarted, DiskFull, Stopped
 */
export async function runProgram(job: ProgramJob): Promise<ReadyProgram> {
  const { program, copyOf } = job
  const endpoints = await job.endpoints()
  if (copyOf === undefined) await assertFree(endpoints)
  const words = copyOf === undefined ? program.run : rehearsalCommandOf(program)
  invariant(words !== undefined, 'a rehearsal skips a program that it may not start')
  const network = await openNetwork(job)
  try {
    const command = await launch(job, words, { source: 'program', network, afterwards: network?.close })
    return await awaitReady(job, command, endpoints, network)
  } catch (thrown) {
    await network?.close()
    throw thrown
  }
}

async function awaitReady(
  job: ProgramJob,
  command: RunningCommand,
  endpoints: readonly BoundEndpoint[],
  network: ProgramNetwork | undefined
): Promise<ReadyProgram> {
  const { program, signal } = job
  const { ready, checkMs, readyMs = readyMsDefault } = program
  const port = network?.mainPort ?? endpoints.find(each => each.name === mainEndpoint)?.port
  const check: ReadyCheck = {
    ready,
    checkMs,
    endpoints: endpoints.map(each => ({ ...each, connect: network?.connect })),
    launch: words => launch(job, words, { source: 'check', network })
  }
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
  const advice = answer.isSilent && mayBeWorker(program) ? `. ${workerAdvice}` : ''
  const [what, detail] =
    over.signal.reason === 'late'
      ? [
          `was not ready within ${readyMs} ms ${raiseWords('limitFactor', '--start-timeout')}: ${answer.words}${advice}`,
          { timeoutMs: readyMs, reason: 'programLate' }
        ]
      : [`ended before it was ready: ${how}`, { how, reason: 'programEnded' }]
  const code = mentionsFullDisk(exit) ? 'DiskFull' : 'HostFailed'
  throw new InstarError(code, `The program of version ${job.version} ${what}.`, {
    detail: { ...detail, programFailed: true }
  })
}

/** Runs a migration or its reverse in the data folder, and flushes the result to disk. @throws InstarError TransformFailed, DiskFull */
export async function runMigration(job: ProgramJob, words: readonly string[]): Promise<void> {
  const begunMs = Date.now()
  await untilSuccess(job, await launch(job, words, { source: 'migration' }))
  await syncChanges(job, begunMs)
}

/** Flushes the files that a command has changed since the wall clock time `begunMs`. */
export async function syncChanges(job: ProgramJob, begunMs: number): Promise<void> {
  const { stateDirectory, signal } = job
  // Some file systems round the times of files down to two seconds.
  const sinceMs = begunMs - 2000
  await syncTree(dataFolderOf(stateDirectory), signal, sinceMs)
  // A kept folder can be too large to scan while callers wait.
  for (const { name, path, copy = path } of job.volumes?.mountsOf(job.program) ?? [])
    if (foldersOf(job.program, 'rolled back').includes(name)) await syncTree(copy, signal, sinceMs)
}

/** Gives `work` a job that ends after the time limit of a transform. @throws InstarError TransformTimeout */
export async function withinLimit(job: ProgramJob, work: (limited: ProgramJob) => Promise<void>): Promise<void> {
  const { transformMs } = job.limits
  const late = new AbortController()
  const timer = setTimeout(() => late.abort(), transformMs)
  try {
    await work({ ...job, signal: AbortSignal.any([job.signal, late.signal]) })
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

/** Keeps the last lines of a failed command for `instar why`. They stay at this peer, because they can contain private data. */
export function reportFailure(job: ProgramJob, source: ProgramOutput['source'], { lastLines = [] }: ProcessExit): void {
  job.onFailed?.({ version: job.version, source, rehearsal: job.copyOf !== undefined, lines: [...lastLines] })
}

/** Waits for a command. If `signal` aborts, it kills the command and throws. */
export async function untilExit(command: RunningCommand, signal: AbortSignal): Promise<ProcessExit> {
  const kill = (): void => void command.kill()
  signal.addEventListener('abort', kill)
  if (signal.aborted) kill()
  const exit = await command.exited
  signal.removeEventListener('abort', kill)
  signal.throwIfAborted()
  return exit
}

async function untilSuccess(job: ProgramJob, command: RunningCommand): Promise<void> {
  const { signal, version } = job
  const exit = await untilExit(command, signal)
  if (exit.code === 0) return
  reportFailure(job, 'migration', exit)
  throw new InstarError(
    mentionsFullDisk(exit) ? 'DiskFull' : 'TransformFailed',
    `The migration of version ${version} failed: ${describeProcessExit(exit)}. Its changes are undone.`,
    { detail: { reason: 'migration' } }
  )
}

interface LaunchOptions extends Pick<Command, 'source' | 'afterwards'> {
  /** The value of `{file}`. The command may write to its folder. */
  readonly file?: string
  /** The open network of the program. Without it, a program with a private network gets one for this command. */
  readonly network?: ProgramNetwork | undefined
}

/** Starts one of a program's commands. */
export async function launch(
  job: ProgramJob,
  words: readonly string[],
  options: LaunchOptions
): Promise<RunningCommand> {
  const own = options.network === undefined ? await openNetworkOfCommand(job) : undefined
  if (own === undefined) return launchIn(job, words, options)
  return launchIn(job, words, { ...options, network: own, afterwards: own.close }).catch(async (thrown: unknown) => {
    await own.close()
    throw thrown
  })
}

async function launchIn(
  job: ProgramJob,
  words: readonly string[],
  { source, network, file, afterwards }: LaunchOptions
): Promise<RunningCommand> {
  const { version, config, copyOf } = job
  const isRehearsal = copyOf !== undefined
  const missing = requiredConfigOf(job.program).find(name => job.values[name] === undefined)
  if (missing !== undefined)
    throw new InstarError(
      'ConfigNeeded',
      `${missing} is not set for version ${version}: use \`instar service config --set\`.`
    )
  const { cwd, data, folders, previous, reach } = await viewOfProgram(job, words, file && dirname(file))
  const bindings = Object.entries(job.values).filter(([name]) => name.startsWith('database.'))
  const databases = databaseValuesOf(job.program, isRehearsal ? {} : job.values)
  const { argv, env } = toCommandLine(words, {
    data,
    folders,
    previous,
    endpoints: await job.endpoints(),
    config,
    isRehearsal,
    databases,
    file
  })
  return job.launcher.start({
    argv,
    reach: { ...reach, namespaces: network?.namespaces },
    afterwards,
    env,
    cwd,
    version,
    source: isRehearsal && source !== 'check' ? 'rehearsal' : source,
    stopMs: source === 'program' && !isRehearsal ? (job.program.stopMs ?? stopMsDefault) : undefined,
    redact: createRedaction({ ...config, ...Object.fromEntries(bindings) })
  })
}

/**
 * Detects a full disk from the usual error messages, because the exit code does not show it. A full disk must not be blamed on the new
 * version (§1).
 */
export function mentionsFullDisk({ lastStderr, lastLines = [] }: ProcessExit): boolean {
  return /no space left on device|disk is full|disk quota exceeded/i.test([lastStderr, ...lastLines].join('\n'))
}
