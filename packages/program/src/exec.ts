// Runs the commands of `instar exec`. They run alongside the program's processes. If the program is down, they get their own network and
// root file systems, and the processes on which they depend are started. In that case, the program cannot start until the commands have
// exited.

import { addAbortListener } from 'node:events'
import { constants } from 'node:os'
import {
  InstarError,
  listProgramProcesses,
  useAndClose,
  type HostPlan,
  type ProcessPlan,
  type ProgramPlan
} from '@instar/formats'
import type { ExecRequest, RunningExec } from '@instar/driver'
import { resizeTerminal } from '@instar/sandbox'
import type { ProgramJob } from './launch/environment.js'
import { listDependencies } from './launch/job.js'
import { ProgramProcesses } from './processes/program-processes.js'
import type { ProgramRunner } from './processes/program-runner.js'
import { StateRecord, type StateRecordLocation } from './switch/state-record.js'
import { createVersionJob } from './switch/switch-steps.js'

interface ExecContext extends Omit<StateRecordLocation, 'stateDirectory'> {
  readonly runner: ProgramRunner
  readonly host: { readonly close: () => Promise<void> }
  readonly config: () => ProgramJob['values']
  readonly dataProblem?: () => string | undefined
}

/** How long an interrupted command may clean up. */
const cleanUpGraceMs = 2000

/** Prepares the files and databases of a program that is down, so that `instar exec` can run a command on them. @throws InstarError */
export async function prepareStateForExec(
  { runner, host, config, dataProblem, network, tables }: ExecContext,
  plan: HostPlan | undefined,
  signal: AbortSignal
): Promise<ProgramJob> {
  const problem = dataProblem?.()
  if (plan === undefined || problem !== undefined)
    throw new InstarError('BadInput', problem ?? 'This peer has no program that takes commands: see `instar status`.')
  const job = createVersionJob({ runner, plan, values: config(), signal }, plan.object)
  await host.close()
  const record = await StateRecord.open({ stateDirectory: job.stateDirectory, network, tables, plan, signal })
  const { current, spaces } = await useAndClose(record, ({ meta }) => Promise.resolve(meta))
  if (current !== job.version)
    throw new InstarError('Stopped', 'The data is between two versions: see `instar status`.')
  await runner.prepare(plan, job)
  await runner.prepareStateAndDatabases(job, spaces.object)
  return job
}

/** Returns the process with this name, or else the main one. @throws InstarError BadInput */
export function selectProcessPlan(program: ProgramPlan, name: string | undefined): ProcessPlan {
  const all = listProgramProcesses(program)
  const found = all.find(each => (name === undefined ? each.isMain : each.name === name))
  if (found !== undefined) return found
  throw new InstarError(
    'BadInput',
    `The program has no process ${name}: choose from ${all.map(each => each.name).join(', ')}.`
  )
}

/** Runs the commands of `instar exec` for one `ProgramRunner`. Call one method at a time, and none during a switch. */
export class ExecManager {
  readonly #runner: ProgramRunner
  #own: { readonly job: ProgramJob; readonly processes: ProgramProcesses } | undefined

  constructor(runner: ProgramRunner) {
    this.#runner = runner
  }

  /** Whether no command runs. */
  get isIdle(): boolean {
    return ((this.#own ?? this.#runner.started)?.processes.state.execs.length ?? 0) === 0
  }

  /** The version whose program is down, and cannot start, while commands of `instar exec` use its files. */
  get blockedVersion(): number | undefined {
    return this.#own?.job.version
  }

  /** Starts a command, which is stopped when `signal` aborts. @param enter prepares the files of a program that is down @throws InstarError */
  async start(request: ExecRequest, signal: AbortSignal, enter: () => Promise<ProgramJob>): Promise<RunningExec> {
    const { started } = this.#runner
    const { job, processes } = started ?? (this.#own ??= await openProcesses(await enter()))
    const process = selectProcessPlan(job.program, request.process)
    if (started === undefined) await processes.start(job, listDependencies({ ...job, process }))
    signal.throwIfAborted()
    const end = new AbortController()
    const command = await processes.exec({ ...job, process }, request.command, request.terminal, end)
    const killing = addAbortListener(
      signal,
      () => void (request.terminal ? command.kill() : command.stop(cleanUpGraceMs))
    )
    const exited = command.exited.then(exit => {
      killing[Symbol.dispose]()
      const message = end.signal.aborted
        ? `The peer has ended the command, because ${String(end.signal.reason)}.`
        : undefined
      return { code: exit.code ?? 128 + constants.signals[exit.signal ?? 'SIGKILL'], message }
    })
    return { streams: command.streams, exited, resize: size => resizeTerminal(command.pid, size) }
  }

  /** Kills all commands of `instar exec`, and releases their resources, so that the program can use its files again. */
  async end(why: string): Promise<void> {
    await (this.#own ?? this.#runner.started)?.processes.killExecs(why)
    await this.#own?.processes.close()
    this.#own = undefined
  }
}

async function openProcesses(job: ProgramJob) {
  return { job, processes: await ProgramProcesses.open(job) }
}
