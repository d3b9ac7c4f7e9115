// Launches the commands of a program. `buildLaunchCommand` builds a description of each command, which the environment's launcher then runs.

import { dirname } from 'node:path'
import {
  defaultStopTimeoutMs,
  formatCommandToSetConfig,
  InstarError,
  listProgramProcesses,
  listRequiredConfigNames,
  omitUndefined
} from '@instar/formats'
import { hasPrivateNetwork } from '@instar/driver'
import { createRedactor, type LaunchCommand, type RunningCommand, type SandboxAccess } from '@instar/sandbox'
import { buildMemberView } from '../network/member-view.js'
import {
  assertAddressesAndDevicesUsable,
  buildEtcNetworkFiles,
  openNetworkForCommand,
  type ProgramNetwork
} from '../network/program-network.js'
import { buildCommandLine, buildDatabaseVariables } from './command-line.js'
import type { ProgramJob } from './environment.js'
import { findProcessLabel } from './job.js'
import { collectOperatorVariables, findMachineTimeZone } from './operator-settings.js'
import { assertMountsUsable, buildCommandFolderView } from './program-view.js'

interface LaunchOptions extends Pick<LaunchCommand, 'source' | 'group' | 'afterwards' | 'inside' | 'terminal'> {
  /** The value of `{file}`. The command may write to its folder. */
  readonly file?: string
  /** The program's private network, if it is already open. Otherwise, a program that needs one gets a temporary network for this command. */
  readonly network?: ProgramNetwork | undefined
}

/** Starts one of a program's commands. */
export async function launchProgramCommand(
  job: ProgramJob,
  words: readonly string[],
  options: LaunchOptions
): Promise<RunningCommand> {
  const own = options.network === undefined ? await openNetworkForCommand(job) : undefined
  if (own === undefined) return job.launcher.start(await buildLaunchCommand(job, words, options))
  try {
    return await job.launcher.start(
      await buildLaunchCommand(job, words, { ...options, network: own, afterwards: own.close })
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
  for (const process of listProgramProcesses(job.program))
    await buildLaunchCommand({ ...job, process }, process.run, { source: 'program' }).then(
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
export async function assertLaunchable(job: ProgramJob, processes = listProgramProcesses(job.program)): Promise<void> {
  assertConfigured(job)
  job.volumes?.assertUsable(job.program)
  if (job.launcher.sandbox !== undefined) for (const process of processes) assertMountsUsable({ ...job, process })
  await assertAddressesAndDevicesUsable(job, processes)
}

function assertConfigured({ program, values, version }: ProgramJob): void {
  const missing = listRequiredConfigNames(program).find(name => values[name] === undefined)
  if (missing !== undefined)
    throw new InstarError(
      'ConfigNeeded',
      `${missing} is not set for version ${version}: use \`${formatCommandToSetConfig(missing)}\`.`
    )
}

async function buildLaunchCommand(
  job: ProgramJob,
  words: readonly string[],
  { source, group, network, file, afterwards, inside, terminal }: LaunchOptions
): Promise<LaunchCommand> {
  const { version, config } = job
  assertConfigured(job)
  const members = await buildMemberView(job, () => job.listMembers(job))
  const topics = await job.openTopics(job)
  const { cwd, data, folders, previous, reach } = await buildCommandFolderView(job, words, file && dirname(file), [
    ...members.read,
    ...(topics?.read ?? [])
  ])
  const bindings = Object.entries(job.values).filter(([name]) => name.startsWith('database.'))
  const databases = buildDatabaseVariables(job.program, job.bindDatabases(job.values))
  const { argv, env } = buildCommandLine(words, {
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
  const own = collectOperatorVariables(job)
  const implied = { TZ: job.process.image?.container && findMachineTimeZone()?.name, TERM: terminal && 'xterm' }
  return {
    // `instar exec` in an image fills in no placeholders: the operator may mean braces literally, and an image has its own paths.
    argv: source === 'exec' && job.process.image ? words : argv,
    terminal,
    reach: { ...reach, namespaces: network?.namespaces, container: network && buildContainerSettings(job, network) },
    inside,
    afterwards,
    group,
    process: source === 'program' ? findProcessLabel(job) : undefined,
    env: { ...omitUndefined(implied), ...env, ...own, ...topics?.env },
    cwd,
    version,
    source,
    stopMs: source === 'program' ? (job.process.stopMs ?? defaultStopTimeoutMs) : undefined,
    redact: createRedactor({ ...config, ...own, ...Object.fromEntries(bindings) })
  }
}

function buildContainerSettings(job: ProgramJob, { networkOf }: ProgramNetwork): SandboxAccess['container'] {
  const { process, config } = job
  const container = process.image?.container
  if (container === undefined) return undefined
  const network = networkOf(process.name)
  const secrets = Object.entries(container.secrets ?? {}).map(([path, name]) => [path, config[name] ?? ''] as const)
  const files = { ...buildEtcNetworkFiles(job, process, network === 'machine'), ...Object.fromEntries(secrets) }
  return { ...container, network, files }
}
