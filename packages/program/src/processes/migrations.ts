// Runs the commands that convert the data of a program, in this order: the state transform or its reverse, the migration steps that have
// not run yet, and the `onUpgrade` command.

import { delimiter, dirname, posix } from 'node:path'
import { endpointsOf, InstarError, isMigrationStepFileName, type ProgramPlan, type UpgradeStep } from '@instar/formats'
import { describeProcessExit } from '@instar/sandbox'
import type { ProgramJob } from '../launch/environment.js'
import {
  awaitCommandExit,
  flushChangedFiles,
  listDependencies,
  mentionsFullDisk,
  reportFailureOutput
} from '../launch/job.js'
import { launchProgramCommand } from '../launch/launch.js'
import { findPossiblyStartingProcess, selectProcessesToStopAfterMigration } from '../supervisor/queries.js'
import { ProgramProcesses } from './program-processes.js'

/** One command that converts a program's data. `job` belongs to the release that provides the command's files. */
export interface MigrationCommand {
  readonly job: ProgramJob
  readonly words: readonly string[]
  /** The name of the file, if the command is a step. */
  readonly step?: string
}

/** Lists the migration commands of an upgrade, in the order in which they run. @param jobOf gives the job of the new release, or of an earlier one */
export function listMigrationCommands(
  { to, program, included = [], missing = [], isRevert }: Omit<UpgradeStep, 'transform'>,
  jobOf: (release: { readonly version: number; readonly program?: ProgramPlan | undefined }) => ProgramJob
): MigrationCommand[] {
  const own = jobOf({ version: to, program })
  const steps = missing.flatMap(each => {
    const job = each.version === to ? own : jobOf(each)
    if (!isMigrationStepFileName(each.name)) return selectMigrationCommand(job, 'migrate')
    const path = posix.join(job.program.migrations ?? '', each.name)
    return { job, words: [posix.isAbsolute(path) ? path : `./${path}`], step: each.name }
  })
  return [
    ...[...included.map(jobOf), own].flatMap(job => selectMigrationCommand(job, 'migrate')),
    ...steps,
    ...(isRevert ? [] : selectMigrationCommand(own, 'onUpgrade'))
  ]
}

/** Returns a program's `migrate`, `reverse` or `onUpgrade` command as a list of one. The list is empty if the program has no such command. */
export function selectMigrationCommand(job: ProgramJob, name: 'migrate' | 'reverse' | 'onUpgrade'): MigrationCommand[] {
  const words = job.program[name]
  return words === undefined ? [] : [{ job, words }]
}

/** The result of running the migration commands of an upgrade. */
export interface MigrationResult {
  /**
   * The processes of the new version that were left running, because a restart could interrupt their data migration. The caller must start
   * the other processes, or close all of them (R25).
   */
  readonly processes?: ProgramProcesses | undefined
  /** How long the peer has waited for intermediate releases to finish their first start, in which they may migrate data. */
  readonly waitedMs: number
}

/**
 * Runs migration commands on the data folder, and flushes the result to disk. The processes on which the main process depends run
 * meanwhile, because one of them may be the program's database.
 * @param target the job of the version to which the data is migrated. The result can contain running processes only if this job's upgrade
 *   has taken a snapshot
 * @throws InstarError TransformFailed, HostFailed, DiskFull
 */
export async function runMigrations(
  migrations: readonly MigrationCommand[],
  target: ProgramJob
): Promise<MigrationResult> {
  const [first] = migrations
  if (first === undefined) return { waitedMs: 0 }
  const { signal, previousVersion, upgrade = 'withoutSnapshot' } = target
  const job = { ...first.job, signal, previousVersion, upgrade }
  const other = migrations.findIndex(each => each.job.version !== job.version)
  const count = other === -1 ? migrations.length : other
  const begunMs = Date.now()
  const needed = listDependencies(job)
  const processes = needed.length === 0 ? undefined : await ProgramProcesses.open(job)
  let waitedMs = 0
  try {
    await processes?.start(job, needed)
    for (const each of migrations.slice(0, count)) await runMigrationCommand({ ...each, job }, processes)
    if (processes !== undefined && upgrade === 'withSnapshot') {
      const stopping = selectProcessesToStopAfterMigration(processes.state)
      if (stopping !== 'all' && other === -1 && job.version === target.version) {
        await processes.stop(stopping)
        await flushChangedFiles(job, begunMs)
        return { processes, waitedMs }
      }
      const sinceMs = performance.now()
      await processes.awaitMigrations(signal)
      waitedMs = Math.floor(performance.now() - sinceMs)
    }
  } catch (thrown) {
    await processes?.close()
    throw thrown
  }
  await processes?.close()
  await flushChangedFiles(job, begunMs)
  const rest = await runMigrations(migrations.slice(count), target)
  return { ...rest, waitedMs: waitedMs + rest.waitedMs }
}

async function runMigrationCommand(
  { job, words, step }: MigrationCommand,
  processes: ProgramProcesses | undefined
): Promise<void> {
  const options = { source: 'migration', network: processes?.network } as const
  const exit = await awaitCommandExit(
    await launchProgramCommand(step === undefined ? job : withStepVariables(job), words, options),
    job.signal
  )
  if (exit.code === 0) return
  reportFailureOutput(job, 'migration', exit)
  const how = describeProcessExit(exit)
  const subject = words === job.program.onUpgrade ? 'command of --on-upgrade' : step ? `step ${step}` : 'migration'
  // A failed migration is not retried, because it may have done part of its work. So the error only names a process that may not have been ready yet.
  const unsure = processes && findPossiblyStartingProcess(processes.state, performance.now())
  const advice = unsure === undefined ? '' : ` The process ${unsure} may not have been ready: give it a health check.`
  throw new InstarError(
    mentionsFullDisk(exit) ? 'DiskFull' : 'TransformFailed',
    `The ${subject} of version ${job.version} failed: ${how}.${words === job.program.onUpgrade ? '' : ' Its changes are undone.'}${advice}`,
    { detail: { reason: 'migration', how } }
  )
}

/** Adds the placeholders as environment variables, such as `INSTAR_DATA` for `{data}`, because a step gets no arguments. */
function withStepVariables(job: ProgramJob): ProgramJob {
  const { volumes = {}, config, previous } = job.program
  const isImage = job.process.image !== undefined
  const ports = endpointsOf(job.program).map(each => each.name)
  const names = [
    'data',
    ...Object.keys(volumes),
    ...ports,
    ...(previous ? ['previous'] : []),
    ...(isImage ? [] : ['node'])
  ]
  const env = {
    ...Object.fromEntries(config.map(name => [name, `{${name}}`])),
    ...Object.fromEntries(names.map(name => [`INSTAR_${name.toUpperCase()}`, `{${name}}`])),
    // Put the peer's Node.js first in `PATH`. A step with `#!/usr/bin/env node` then runs the same Node.js as `{node}`, even if the machine
    // has no other installation.
    ...(!isImage && { PATH: [dirname(process.execPath), process.env['PATH'] ?? '/usr/bin:/bin'].join(delimiter) }),
    ...job.process.env
  }
  return { ...job, process: { ...job.process, env } }
}
