// Runs the commands that convert the data of a program: a transform or its reverse, the missing steps, and `onUpgrade`, in this order.

import { delimiter, dirname, posix } from 'node:path'
import {
  endpointsOf,
  InstarError,
  isStepFile,
  processesOf,
  withDependencies,
  type ProgramPlan,
  type UpgradeStep
} from '@instar/core'
import { describeProcessExit } from '@instar/sandbox'
import {
  launch,
  mentionsFullDisk,
  reportFailure,
  syncChanges,
  untilExit,
  type ProgramJob
} from '../launch/program-commands.js'
import { ProgramProcesses } from '../processes/program-processes.js'

/** One command, with the release whose files it sees. */
export interface Migration {
  readonly job: ProgramJob
  readonly words: readonly string[]
  /** The name of the file, if the command is a step. */
  readonly step?: string
}

/** Returns the commands of an upgrade. @param jobOf gives the job of the new release, or of an earlier one */
export function migrationsOf(
  { to, program, included = [], missing = [], isRevert }: Omit<UpgradeStep, 'transform'>,
  jobOf: (release: { readonly version: number; readonly program?: ProgramPlan | undefined }) => ProgramJob
): Migration[] {
  const own = jobOf({ version: to, program })
  const steps = missing.flatMap(each => {
    const job = each.version === to ? own : jobOf(each)
    if (!isStepFile(each.name)) return commandOf(job, 'migrate')
    const path = posix.join(job.program.migrations ?? '', each.name)
    return { job, words: [posix.isAbsolute(path) ? path : `./${path}`], step: each.name }
  })
  return [
    ...[...included.map(jobOf), own].flatMap(job => commandOf(job, 'migrate')),
    ...steps,
    ...(isRevert ? [] : commandOf(own, 'onUpgrade'))
  ]
}

/** Returns one of a program's commands as a list, which is empty if the program lacks it. */
export function commandOf(job: ProgramJob, name: 'migrate' | 'reverse' | 'onUpgrade'): Migration[] {
  const words = job.program[name]
  return words === undefined ? [] : [{ job, words }]
}

/**
 * Runs commands on the data folder, and flushes the result to disk. The processes that start before the main process run meanwhile, because
 * one of them may be its database.
 *
 * @throws InstarError TransformFailed, HostFailed, DiskFull
 */
export async function runMigrations(migrations: readonly Migration[], signal: AbortSignal): Promise<void> {
  const [first] = migrations
  if (first === undefined) return
  const job = { ...first.job, signal, isUpgrade: true }
  const other = migrations.findIndex(each => each.job.version !== job.version)
  const count = other === -1 ? migrations.length : other
  const begunMs = Date.now()
  const needed = withDependencies([job.process], processesOf(job.program)).filter(each => !each.isMain)
  const processes = needed.length === 0 ? undefined : await ProgramProcesses.open(job)
  try {
    await processes?.start(job, undefined, needed)
    for (const each of migrations.slice(0, count)) await run({ ...each, job }, processes)
  } finally {
    await processes?.stop()
  }
  await syncChanges(job, begunMs)
  await runMigrations(migrations.slice(count), signal)
}

async function run({ job, words, step }: Migration, processes: ProgramProcesses | undefined): Promise<void> {
  const options = { source: 'migration', network: processes?.network } as const
  const exit = await untilExit(await launch(step === undefined ? job : withVariables(job), words, options), job.signal)
  if (exit.code === 0) return
  reportFailure(job, 'migration', exit)
  const how = describeProcessExit(exit)
  const subject = words === job.program.onUpgrade ? 'command of --on-upgrade' : step ? `step ${step}` : 'migration'
  // Unlike a server, a migration gets no further try, because it may have done a part of its work.
  const unsure = processes?.unsure
  const advice = unsure === undefined ? '' : ` The process ${unsure} may not have been ready: give it a health check.`
  throw new InstarError(
    mentionsFullDisk(exit) ? 'DiskFull' : 'TransformFailed',
    `The ${subject} of version ${job.version} failed: ${how}.${words === job.program.onUpgrade ? '' : ' Its changes are undone.'}${advice}`,
    { detail: { reason: 'migration', how } }
  )
}

/** A step has no arguments, so it gets `{data}` as `INSTAR_DATA`, and the other placeholders likewise. */
function withVariables(job: ProgramJob): ProgramJob {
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
    // `#!/usr/bin/env node` must find the same Node.js as `{node}`, also on a machine without another one.
    ...(!isImage && { PATH: [dirname(process.execPath), process.env['PATH'] ?? '/usr/bin:/bin'].join(delimiter) }),
    ...job.process.env
  }
  return { ...job, process: { ...job.process, env } }
}
