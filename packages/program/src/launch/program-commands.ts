import { dirname } from 'node:path'
import {
  defined,
  InstarError,
  processesOf,
  raiseWords,
  requiredConfigOf,
  toConfigCommand,
  stopMsDefault,
  type HostPlan,
  type ProcessPlan,
  type ProgramPlan
} from '@instar/core'
import type { ConfigValues } from '@instar/simulator-runtime'
import { dataFolderOf } from '../files/binding.js'
import { stateError, unbuildable } from '@instar/simulator-runtime/host'
import { syncTree } from '../files/directories.js'
import type { FolderVolumes } from '../files/folder-volumes.js'
import {
  type ProcessExit,
  createRedaction,
  type Command,
  type Launcher,
  type Reach,
  type RootLayers,
  type RunningCommand
} from '@instar/sandbox'
import { databaseValuesOf, toCommandLine } from './command-line.js'
import { hasPrivateNetwork, type BoundEndpoint } from '../network/ports.js'
import type { ContainerFiles } from '../files/containers.js'
import type { ProcessHistory } from '../processes/process-history.js'
import {
  networkFilesOf,
  openNetworkOfCommand,
  type DatabaseCopy,
  type ProgramNetwork
} from '../network/program-network.js'
import type { DatabaseWatch } from '../databases/database-watch.js'
import type { PartPaths } from '../files/state-parts.js'
import { viewOfMembers, type MemberSource } from './member-view.js'
import { machineZone, ownVariablesOf } from './own-settings.js'
import { viewOfProgram } from './program-view.js'

/** The last lines of a program or migration that failed. */
export interface ProgramOutput {
  readonly version: number
  readonly source: 'program' | 'migration'
  /** The process that has failed, if the program has several. */
  readonly process?: string
  readonly rehearsal: boolean
  /** The time of the failure, in ISO 8601. */
  readonly at: string
  readonly lines: string[]
}

/** Where and how the commands of programs run. */
export interface ProgramPlace {
  readonly launcher: Pick<
    Launcher,
    'start' | 'prepare' | 'discardPrepared' | 'openFiles' | 'sandbox' | 'openNamespaces'
  >
  /** Returns the verified folder of a bundle with a program's files. */
  readonly folderOf: (bundle: string) => Promise<string>
  readonly stateDirectory: string
  /** The folder for the saved rows of own databases. Absent in a rehearsal. */
  readonly databases?: string | undefined
  /** Set in a rehearsal: the real state directory, of which `stateDirectory` is a copy. All commands then run in isolation. */
  readonly copyOf?: string
  /** Set in a rehearsal, whose commands get only these databases. */
  readonly databaseCopies?: readonly DatabaseCopy[]
  /** Set in a rehearsal: the volumes whose copies hold only the writes to an overlay, by their names. */
  readonly overlays?: ReadonlyMap<string, RootLayers> | undefined
  /** Where the parts of the states lie. Absent in a rehearsal. */
  readonly parts?: PartPaths | undefined
  /** Absent in a rehearsal. */
  readonly databaseWatch?: DatabaseWatch | undefined
  readonly volumes?: FolderVolumes | undefined
  readonly containers?: ContainerFiles | undefined
  readonly history?: ProcessHistory | undefined
  /** Lists the names of the values that any version declares. */
  readonly declaredNames?: (() => readonly string[]) | undefined
  readonly members?: MemberSource | undefined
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
  /** Set for the first start on the data of another version. That start may migrate the data. */
  readonly isUpgrade?: boolean
  /** Aborting this signal kills a running migration, or a program that is not ready yet. */
  readonly signal: AbortSignal
}

/** Returns the name of a job's process for messages. The only process of a program needs none. */
export function nameOf({ program, process }: ProgramJob): string | undefined {
  return program.processes === undefined ? undefined : process.name
}

/** Lists the state directory, and the directories of all volumes. */
export function directoriesOf({ stateDirectory, volumes }: ProgramPlace): string[] {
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

/** Keeps the last lines of a failed command for `instar why`. They can contain private data, so they are never announced. */
export function reportFailure(job: ProgramJob, source: ProgramOutput['source'], { lastLines = [] }: ProcessExit): void {
  const named = defined({ process: source === 'program' ? nameOf(job) : undefined })
  job.onFailed?.({ version: job.version, source, ...named, rehearsal: job.copyOf !== undefined, lines: [...lastLines] })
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

interface LaunchOptions extends Pick<Command, 'source' | 'group' | 'afterwards' | 'inside' | 'terminal'> {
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
  if (own === undefined) return job.launcher.start(await toCommand(job, words, options))
  try {
    return await job.launcher.start(await toCommand(job, words, { ...options, network: own, afterwards: own.close }))
  } catch (thrown) {
    await own.close()
    throw thrown
  }
}

/**
 * Sets up the sandboxes of a program's processes while the old program still serves. Call the launcher's `discardPrepared` in the end. A
 * private network cannot be prepared, because the old program still has its ports and roots. Never rejects.
 */
export async function prepareSandboxes(job: ProgramJob): Promise<void> {
  if (job.copyOf !== undefined || hasPrivateNetwork(job.program)) return
  for (const process of processesOf(job.program))
    await toCommand({ ...job, process }, process.run, { source: 'program' }).then(
      command => job.launcher.prepare(command),
      // The start reports the same error.
      () => undefined
    )
}

async function toCommand(
  job: ProgramJob,
  words: readonly string[],
  { source, group, network, file, afterwards, inside, terminal }: LaunchOptions
): Promise<Command> {
  const { version, config, copyOf } = job
  const isRehearsal = copyOf !== undefined
  const missing = requiredConfigOf(job.program).find(name => job.values[name] === undefined)
  if (missing !== undefined)
    throw new InstarError(
      'ConfigNeeded',
      `${missing} is not set for version ${version}: use \`${toConfigCommand(missing)}\`.`
    )
  const members = await viewOfMembers(job)
  const { cwd, data, folders, previous, reach } = await viewOfProgram(job, words, file && dirname(file), members.read)
  const bindings = Object.entries(job.values).filter(([name]) => name.startsWith('database.'))
  const copies = (job.databaseCopies ?? []).map(({ name, binding }) => [`database.${name}`, binding] as const)
  const databases = databaseValuesOf(job.program, isRehearsal ? Object.fromEntries(copies) : job.values)
  const { argv, env } = toCommandLine(words, {
    process: job.process,
    data,
    folders,
    previous,
    endpoints: await job.endpoints(),
    config,
    configNames: job.program.config,
    isRehearsal,
    databases,
    file,
    fillMembers: members.fill
  })
  const own = ownVariablesOf(job)
  const implied = { TZ: job.process.image?.container && machineZone()?.name, TERM: terminal && 'xterm' }
  return {
    // The operator may mean braces as they are, and an image has its own paths.
    argv: source === 'exec' && job.process.image ? words : argv,
    terminal,
    reach: { ...reach, namespaces: network?.namespaces, container: network && containerOf(job, network) },
    inside,
    afterwards,
    group,
    process: source === 'program' ? nameOf(job) : undefined,
    env: { ...defined(implied), ...env, ...own },
    cwd,
    version,
    source: isRehearsal && source !== 'check' ? 'rehearsal' : source,
    stopMs: source === 'program' && !isRehearsal ? (job.process.stopMs ?? stopMsDefault) : undefined,
    redact: createRedaction({ ...config, ...own, ...Object.fromEntries(bindings) })
  }
}

function containerOf(job: ProgramJob, { networkOf }: ProgramNetwork): Reach['container'] {
  const { process, config, copyOf } = job
  const container = process.image?.container
  if (container === undefined) return undefined
  const network = networkOf(process.name)
  const secrets = Object.entries(container.secrets ?? {}).map(([path, name]) => [path, config[name] ?? ''] as const)
  const files = { ...networkFilesOf(job, process, network === 'machine'), ...Object.fromEntries(secrets) }
  return { ...container, network, files, devices: copyOf === undefined ? container.devices : undefined }
}

/**
 * Detects a full disk from the usual error messages, because the exit code does not show it. A full disk must not be blamed on the new
 * version (§1).
 */
export function mentionsFullDisk({ lastStderr, lastLines = [] }: ProcessExit): boolean {
  return /no space left on device|disk is full|disk quota exceeded/i.test([lastStderr, ...lastLines].join('\n'))
}
