// Launches the commands of a program. `describeLaunch` builds a description of each command, which the environment's launcher then runs.

import { dirname } from 'node:path'
import { defined, InstarError, processesOf, requiredConfigOf, stopMsDefault, toConfigCommand } from '@instar/core'
import { createRedaction, type Command, type Reach, type RunningCommand } from '@instar/sandbox'
import { viewOfMembers } from '../network/member-view.js'
import { hasPrivateNetwork } from '../network/ports.js'
import {
  assertMachineFits,
  networkFilesOf,
  openNetworkOfCommand,
  type ProgramNetwork
} from '../network/program-network.js'
import { databaseValuesOf, toCommandLine } from './command-line.js'
import type { ProgramJob } from './environment.js'
import { findProcessLabel } from './job.js'
import { machineZone, ownVariablesOf } from './own-settings.js'
import { assertMountsUsable, viewOfProgram } from './program-view.js'

interface LaunchOptions extends Pick<Command, 'source' | 'group' | 'afterwards' | 'inside' | 'terminal'> {
  /** The value of `{file}`. The command may write to its folder. */
  readonly file?: string
  /** The program's private network, if it is already open. Otherwise, a program that needs one gets a temporary network for this command. */
  readonly network?: ProgramNetwork | undefined
}

/** Starts one of a program's commands. */
export async function launch(
  job: ProgramJob,
  words: readonly string[],
  options: LaunchOptions
): Promise<RunningCommand> {
  const own = options.network === undefined ? await openNetworkOfCommand(job) : undefined
  if (own === undefined) return job.launcher.start(await describeLaunch(job, words, options))
  try {
    return await job.launcher.start(
      await describeLaunch(job, words, { ...options, network: own, afterwards: own.close })
    )
  } catch (thrown) {
    await own.close()
    throw thrown
  }
}

/**
 * Sets up the sandboxes of a program's processes in advance, while the old program still serves. Call the launcher's `discardPrepared`
 * afterwards. A program with a private network is skipped, because the old program still uses its ports and root file systems. Never
 * rejects.
 */
export async function prepareSandboxes(job: ProgramJob): Promise<void> {
  if (hasPrivateNetwork(job.program)) return
  for (const process of processesOf(job.program))
    await describeLaunch({ ...job, process }, process.run, { source: 'program' }).then(
      command => job.launcher.prepare(command),
      // The error can be ignored here, because the real start will report it.
      () => undefined
    )
}

/**
 * Validates the configuration, volumes, mounts and devices that these processes need. It starts no process. Call it before stopping the
 * running program, so that a failure causes no outage (R27).
 * @throws InstarError ConfigNeeded, ProcessNotStarted, StateDamaged
 */
export async function assertLaunchable(job: ProgramJob, processes = processesOf(job.program)): Promise<void> {
  assertConfigured(job)
  job.volumes?.assertUsable(job.program)
  if (job.launcher.sandbox !== undefined) for (const process of processes) assertMountsUsable({ ...job, process })
  await assertMachineFits(job, processes)
}

function assertConfigured({ program, values, version }: ProgramJob): void {
  const missing = requiredConfigOf(program).find(name => values[name] === undefined)
  if (missing !== undefined)
    throw new InstarError(
      'ConfigNeeded',
      `${missing} is not set for version ${version}: use \`${toConfigCommand(missing)}\`.`
    )
}

async function describeLaunch(
  job: ProgramJob,
  words: readonly string[],
  { source, group, network, file, afterwards, inside, terminal }: LaunchOptions
): Promise<Command> {
  const { version, config } = job
  assertConfigured(job)
  const members = await viewOfMembers(job, () => job.listMembers(job))
  const { cwd, data, folders, previous, reach } = await viewOfProgram(job, words, file && dirname(file), members.read)
  const bindings = Object.entries(job.values).filter(([name]) => name.startsWith('database.'))
  const databases = databaseValuesOf(job.program, job.bindDatabases(job.values))
  const { argv, env } = toCommandLine(words, {
    process: job.process,
    data,
    folders,
    previous,
    endpoints: await job.endpoints(),
    config,
    configNames: job.program.config,
    databases,
    file,
    fillMembers: members.fill
  })
  const own = ownVariablesOf(job)
  const implied = { TZ: job.process.image?.container && machineZone()?.name, TERM: terminal && 'xterm' }
  return {
    // `instar exec` in an image fills in no placeholders: the operator may mean braces literally, and an image has its own paths.
    argv: source === 'exec' && job.process.image ? words : argv,
    terminal,
    reach: { ...reach, namespaces: network?.namespaces, container: network && containerOf(job, network) },
    inside,
    afterwards,
    group,
    process: source === 'program' ? findProcessLabel(job) : undefined,
    env: { ...defined(implied), ...env, ...own },
    cwd,
    version,
    source,
    stopMs: source === 'program' ? (job.process.stopMs ?? stopMsDefault) : undefined,
    redact: createRedaction({ ...config, ...own, ...Object.fromEntries(bindings) })
  }
}

function containerOf(job: ProgramJob, { networkOf }: ProgramNetwork): Reach['container'] {
  const { process, config } = job
  const container = process.image?.container
  if (container === undefined) return undefined
  const network = networkOf(process.name)
  const secrets = Object.entries(container.secrets ?? {}).map(([path, name]) => [path, config[name] ?? ''] as const)
  const files = { ...networkFilesOf(job, process, network === 'machine'), ...Object.fromEntries(secrets) }
  return { ...container, network, files }
}
