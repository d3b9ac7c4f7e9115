// The processes of one version of a program. This file carries out the effects of the supervisor (supervisor/supervise.ts), and reports
// back how the processes behave. It decides no start and no stop.

import { randomBytes } from 'node:crypto'
import { addAbortListener, EventEmitter, once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import {
  defaultStopTimeoutMs,
  hasContainers,
  InstarError,
  invariant,
  listensAtEndpoint,
  listProcessesInStartOrder,
  listProgramProcesses,
  mainEndpointName,
  omitUndefined,
  readyCheckTimeoutMs,
  type ProcessPlan
} from '@instar/formats'
import type { BoundEndpoint } from '@instar/driver'
import { describeProcessExit, type ProcessExit, type RunningCommand, type TerminalSize } from '@instar/sandbox'
import type { ProgramJob } from '../launch/environment.js'
import { findProcessLabel, reportFailureOutput } from '../launch/job.js'
import { launchProgramCommand } from '../launch/launch.js'
import { serializeProcessConfig } from '../launch/operator-settings.js'
import { assertPortsFree, innerPortOf } from '../network/ports.js'
import { openProgramNetwork, type ProgramNetwork } from '../network/program-network.js'
import { buildProcessSpecs, type ProcessObservation, type ProcessSpec } from '../supervisor/process-specs.js'
import { findFailedProcess, isInFirstStart, isStartingOrStopping } from '../supervisor/queries.js'
import {
  createSupervisorState,
  isProcessInPhase,
  isProcessUp,
  selectProcesses,
  type FirstStartOutcome,
  type SupervisedProcess,
  type SupervisorEffect,
  type SupervisorEvent,
  type SupervisorState
} from '../supervisor/state.js'
import { applySupervisorEvent } from '../supervisor/supervise.js'
import {
  awaitListening,
  awaitProcessReady,
  createProcessStartError,
  describeJobProcess,
  isListening,
  type LaunchedProcess
} from './process-start.js'
import { checkReady, findClosedEndpoints, type ReadinessFailure, type ReadyCheck } from './readiness.js'

/** One run of a process that has become ready. */
export interface ReadyProcess extends LaunchedProcess {
  /** Aborts when the process has exited, or is being stopped. */
  readonly over: AbortSignal
  /** Resolves only after a crash. `cause` is a sentence without a full stop. */
  readonly crashed: Promise<{ readonly cause: string; readonly isFirstStart: boolean }>
  /** Stops only this process, which then counts as crashed with this cause. */
  readonly fail: (cause: string) => void
}

interface ProcessRun extends ReadyProcess {
  readonly terminate: () => void
  readonly reportCrash: (isFirstStart: boolean) => void
  /** Whether the last `ready` check has failed, or the process has crashed. */
  isUnready: boolean
  /** The optional endpoints whose ports were closed at the last check. */
  closed: readonly BoundEndpoint[]
}

/** The last launch of a process. */
interface LaunchAttempt {
  /** The configuration with which the process was launched; see `serializeProcessConfig`. */
  inputs?: string
  readonly killed: AbortController
  /** Why the process did not become ready. */
  error?: unknown
}

/** The name of one of a program's checks. Each process has a `ready` check, but only the main process has the other two. */
export type CheckName = 'ready' | 'caughtUp' | 'settled'

/**
 * Common health checks, such as `pg_isready`, time out by themselves after three seconds. So if a check fails only after this long, the
 * program is treated as unresponsive.
 */
const imageCheckOwnTimeoutMs = 2500

/** Runs and checks the processes of one version. Do not call `start` or `stop` while one of them is in progress. */
export class ProgramProcesses {
  readonly endpoints: readonly BoundEndpoint[]
  readonly network: ProgramNetwork | undefined
  /** The supervisor's state, which is public so that callers can pass it to the functions in supervisor/queries.ts. */
  readonly state: SupervisorState
  /** The longest extra wait for any process after its readiness checks had passed. An example is the wait for its port to open. */
  portWaitMs = 0
  /** Called for each process that becomes ready. */
  onReady: ((process: ReadyProcess) => void) | undefined
  readonly #all: readonly ProcessPlan[]
  readonly #attempts = new Map<string, LaunchAttempt>()
  readonly #runs = new Map<string, ProcessRun>()
  /** The running commands of `instar exec`, by process id. */
  readonly #execs = new Map<number, { readonly command: RunningCommand; readonly end: AbortController }>()
  /** The id of the group that all these processes share, because the operator's resource limits apply to their total. */
  readonly #group = randomBytes(16).toString('hex')
  readonly #firstStart = Promise.withResolvers<FirstStartOutcome>()
  readonly #events = new EventEmitter<{ changed: [] }>().setMaxListeners(0)
  /** The job of the last `start`. */
  #job: ProgramJob
  #timer: NodeJS.Timeout | undefined

  private constructor(job: ProgramJob, endpoints: readonly BoundEndpoint[], network: ProgramNetwork | undefined) {
    this.#job = job
    this.#all = listProgramProcesses(job.program)
    this.endpoints = endpoints
    this.network = network
    this.state = createSupervisorState(buildJobSpecs(job), job.upgrade === 'withSnapshot')
  }

  /**
   * Checks that the ports are free and opens the program's network, but starts no process. Call `close` afterwards.
   * @throws InstarError ProcessNotStarted
   */
  static async open(job: ProgramJob): Promise<ProgramProcesses> {
    const endpoints = await job.endpoints()
    await assertPortsFree(job.publish(endpoints))
    return new ProgramProcesses(job, endpoints, await openProgramNetwork(job))
  }

  /** The latest run of each process that should be up, in start order. A run may have ended already. */
  get runs(): readonly ReadyProcess[] {
    return this.#listRuns()
  }

  /** The outcome of an upgrade's first start. Undefined if that period ends as soon as the processes are ready (R25). */
  get firstStart(): Promise<FirstStartOutcome> | undefined {
    return this.state.firstStart && this.#firstStart.promise
  }

  /** Warnings for `instar status` about optional endpoints whose ports are closed. */
  get warnings(): string[] {
    return this.#listRuns().flatMap(({ job, closed }) =>
      closed.map(
        each =>
          `The ${describeJobProcess(job)} has not opened port ${innerPortOf(each)}, so the endpoint ${each.name} takes no callers. If you need it, see \`instar log\`.`
      )
    )
  }

  /**
   * Starts the processes that are down, or only those of `wanted`, and waits until they are ready. After a failure, the other processes keep running.
   *
   * @throws InstarError HostFailed, ProcessNotStarted, DiskFull, Stopped
   */
  async start(job: ProgramJob, wanted?: readonly string[]): Promise<void> {
    job.signal.throwIfAborted()
    this.#job = job
    const names = wanted ?? this.#all.map(each => each.name)
    const cancelling = addAbortListener(job.signal, () => this.#send({ event: 'cancel' }))
    this.#send({ event: 'start', specs: buildJobSpecs(job).filter(each => names.includes(each.name)) })
    await this.#until(() => !isStartingOrStopping(this.state))
    cancelling[Symbol.dispose]()
    await this.#assertStarted(findFailedProcess({ ...this.state, processes: selectProcesses(this.state, names) }))
    if (wanted === undefined) await this.recordOpenPorts()
  }

  /** Checks that no process has crashed, which can happen while a later process starts. @throws InstarError HostFailed */
  assertNoneCrashed(): Promise<void> {
    return this.#assertStarted(this.state.processes.find(each => isProcessInPhase(each, 'crashed')))
  }

  /**
   * Waits until no process is in its first start, during which it may be migrating data.
   * @throws InstarError HostFailed if a process crashes before the whole program has started
   */
  async awaitMigrations(signal: AbortSignal): Promise<void> {
    await this.#until(() => !this.state.processes.some(isInFirstStart), signal)
    if (!this.state.hasStarted) await this.#assertStarted(findFailedProcess(this.state))
  }

  /** Stops some processes, and waits until they have exited. Each gets its own grace period, `stopMs`. The next `start` runs them again. */
  async stop(names: readonly string[]): Promise<void> {
    const { state } = this
    this.resume()
    this.#send({ event: 'stop', names })
    await this.#until(() => !isStartingOrStopping(state) && !state.execs.some(each => names.includes(each.name)))
    // A process that has already finished its work needs no stop, but the record of its run must still be marked as ended.
    for (const name of names) this.#runs.get(name)?.terminate()
  }

  /** Stops all processes, and frees their ports and root file systems. */
  async close(): Promise<void> {
    await this.stop(this.#all.map(each => each.name))
    await this.network?.close()
  }

  /** Records which ports the processes have opened, so that later starts can wait for them. Never rejects. */
  async recordOpenPorts(): Promise<void> {
    const { history, version, program } = this.#job
    if (this.#all.length > 1 || hasContainers(program)) history?.store(version, await this.#observePorts())
  }

  /** Lists the names of the processes that were launched with a configuration that differs from that of `job`. */
  listOutdated(job: ProgramJob): string[] {
    return this.#all
      .filter(process => this.#attempts.get(process.name)?.inputs !== serializeProcessConfig({ ...job, process }))
      .map(each => each.name)
  }

  /** Lists the names of the processes that no request can need: they have no port, and no process with a port depends on them. */
  async listWorkers(): Promise<string[]> {
    const servers = [...(await this.#observePorts())].flatMap(([process, { listens }]) => (listens ? process : []))
    return this.#all
      .filter(each => !listProcessesInStartOrder(servers, this.#all).includes(each))
      .map(each => each.name)
  }

  /**
   * Starts a command of `instar exec` alongside a process, or in that process's container. If the process is stopped, `end` is aborted and
   * the command is killed.
   */
  async exec(
    job: ProgramJob,
    words: readonly string[],
    terminal: TerminalSize | undefined,
    end: AbortController
  ): Promise<RunningCommand> {
    // Wait while the program is suspended, because the peer is then copying the last changes of its files.
    while (this.isSuspended) await delay(20)
    const { name } = job.process
    const run = this.#runs.get(name)
    const inside = run?.command.runtimePid() === undefined ? undefined : run.command
    const options = { source: 'exec', network: this.network, group: this.#group, inside, terminal } as const
    const command = await launchProgramCommand(job, words, options)
    const id = command.pid
    this.#execs.set(id, { command, end })
    this.#send({ event: 'execStarted', id, name })
    void command.exited.then(() => {
      this.#execs.delete(id)
      this.#send({ event: 'execEnded', id })
    })
    return command
  }

  /** Kills the commands of `instar exec`. @param why continues a sentence: "The peer has ended the command, because …" */
  async killExecs(why: string, ids = [...this.#execs.keys()]): Promise<void> {
    for (const { command, end } of ids.flatMap(id => this.#execs.get(id) ?? [])) {
      end.abort(why)
      await command.kill()
    }
  }

  /** Suspends all processes until `resume` is called, or until `signal` aborts. */
  suspend(signal: AbortSignal): void {
    for (const command of this.#listCommands().toReversed()) command.suspend(signal)
  }

  resume(): void {
    for (const command of this.#listCommands()) command.resume()
  }

  get isSuspended(): boolean {
    return this.#listRuns().some(each => each.command.isSuspended)
  }

  /** Runs a check. If several processes fail it, returns the failure of the first in start order, because that one may have caused the others. */
  async check(name: CheckName, timeoutMs: number, signal: AbortSignal): Promise<ReadinessFailure | undefined> {
    const runs = this.#listRuns().filter(each => name === 'ready' || each.job.process.isMain)
    const results = await Promise.all(runs.map(each => this.#check(each, name, timeoutMs, signal)))
    return results.find(each => each !== undefined)
  }

  /** Runs the `ready` check of one process. @throws if the result is inconclusive, such as while the program is suspended or a dependency is down */
  async checkProcess({ spec, over }: ReadyProcess): Promise<ReadinessFailure | undefined> {
    const run = this.#listRuns().find(each => each.spec === spec)
    if (run === undefined) return undefined
    const assertRunning = (): void => {
      if (this.isSuspended || !selectProcesses(this.state, [spec.name]).every(isProcessUp))
        throw new Error('the program does not run now')
    }
    assertRunning()
    const unready = await this.#check(run, 'ready', readyCheckTimeoutMs, over)
    for (const needed of this.#listRuns().filter(each => unready?.isSilent && spec.needs.includes(each.spec.name)))
      if (needed.over.aborted || (await this.#check(needed, 'ready', readyCheckTimeoutMs, over))?.isSilent === true)
        throw new Error(`it may be waiting for ${needed.spec.name}`)
    run.closed = await findClosedEndpoints(run.check, spec.optionalEndpoints)
    assertRunning()
    return unready
  }

  #send(event: SupervisorEvent): void {
    clearTimeout(this.#timer)
    for (const effect of applySupervisorEvent(this.state, { ...event, nowMs: performance.now() })) this.#perform(effect)
    this.#events.emit('changed')
  }

  /** Starts an effect of the supervisor. Its result reaches the supervisor as an event, in a later call of `#send`. */
  #perform(effect: SupervisorEffect): void {
    switch (effect.effect) {
      case 'launch':
        return void this.#launch(effect.spec)
      case 'terminate':
        return this.#runs.get(effect.name)?.terminate()
      case 'kill':
        return this.#attempts.get(effect.name)?.killed.abort()
      case 'killExec':
        return void this.killExecs('its process stops', [effect.id])
      case 'reportCrash':
        return this.#runs.get(effect.name)?.reportCrash(effect.isFirstStart)
      case 'reportFirstStart':
        return this.#firstStart.resolve(effect.outcome)
      case 'wake':
        this.#timer = setTimeout(() => this.#send({ event: 'tick' }), Math.max(1, effect.atMs - performance.now()))
    }
  }

  async #until(isMet: () => boolean, signal?: AbortSignal): Promise<void> {
    while (!isMet()) await once(this.#events, 'changed', { signal })
  }

  /** Launches a process, and tells the supervisor whether it became ready. Never rejects. */
  async #launch(spec: ProcessSpec): Promise<void> {
    const { name } = spec
    const job = this.#jobFor(name)
    const [killed, over] = [new AbortController(), new AbortController()]
    const attempt: LaunchAttempt = { killed }
    this.#attempts.set(name, attempt)
    let command: RunningCommand | undefined
    try {
      attempt.inputs = serializeProcessConfig(job)
      if (this.#runs.has(name) && this.network === undefined)
        await assertPortsFree(this.endpoints.filter(each => listensAtEndpoint(job.process, each)))
      const options = { source: 'program', network: this.network, group: this.#group } as const
      command = await launchProgramCommand(job, job.chooseCommand(job), options)
      addAbortListener(killed.signal, () => void command?.kill())
      if (hasContainers(job.process) && job.process.ready)
        void awaitListening(command, over.signal).then(isOpen => isOpen && this.#send({ event: 'listening', name }))
      const launched = { job, spec, command, check: this.#buildCheck({ job, spec, command }, 'ready') }
      const start = await awaitProcessReady(launched)
      if (start.outcome === 'ready' && !killed.signal.aborted) {
        this.portWaitMs = Math.max(this.portWaitMs, start.signMs)
        this.#trackRun(launched)
        this.#send({ event: 'ready', name, isSure: start.isSure })
        return
      }
      const exit = await command.kill()
      const late = start.outcome === 'late' ? start.unready : undefined
      attempt.error = createProcessStartError(job, exit, late)
      this.#send(late ? { event: 'startFailed', name } : { event: 'exited', name, isSuccess: exit.code === 0 })
      if (!killed.signal.aborted && !this.#hasFinished(name)) reportFailureOutput(job, 'program', exit)
    } catch (thrown) {
      await command?.kill()
      attempt.error = thrown
      this.#send({ event: 'startFailed', name })
    } finally {
      over.abort()
    }
  }

  #trackRun(launched: LaunchedProcess): void {
    const { job, command } = launched
    const { name, stopMs = defaultStopTimeoutMs } = job.process
    const over = new AbortController()
    const crash = Promise.withResolvers<Awaited<ReadyProcess['crashed']>>()
    let cause: string | undefined
    let exit: ProcessExit
    const run: ProcessRun = {
      ...launched,
      over: over.signal,
      crashed: crash.promise,
      isUnready: false,
      closed: [],
      terminate: () => {
        over.abort()
        void command.stop(stopMs)
      },
      fail: words => {
        cause = words
        this.#send({ event: 'unresponsive', name })
      },
      reportCrash: isFirstStart => {
        run.isUnready = true
        crash.resolve({
          cause: cause ?? `the ${describeJobProcess(job)} ended: ${describeProcessExit(exit)}`,
          isFirstStart
        })
      }
    }
    void command.exited.then(result => {
      exit = result
      this.#send({ event: 'exited', name, isSuccess: exit.code === 0 })
      // Report the output of any unready process, not only of a crashed one. If a rollback stops a frozen process, `instar why` must show
      // its output too.
      if (run.isUnready) reportFailureOutput(job, 'program', exit)
      // A process that has exited after finishing its work is not treated as down. So its run is marked as ended only when the peer stops
      // the process.
      if (!this.#hasFinished(name)) over.abort()
    })
    this.#runs.set(name, run)
    this.onReady?.(run)
  }

  async #assertStarted(failed: SupervisedProcess | undefined): Promise<void> {
    if (failed === undefined) return
    this.#job.signal.throwIfAborted()
    const { spec, state } = failed
    const lost = state.phase === 'failed' ? state.blocker : spec.name
    if (lost === undefined) throw this.#attempts.get(spec.name)?.error
    const subject = lost === spec.name ? 'program' : describeJobProcess(this.#jobFor(spec.name))
    const crash = await this.#runs.get(lost)?.crashed
    throw new InstarError('HostFailed', `The ${subject} could not start, because ${crash?.cause}.`, {
      detail: {
        reason: 'programEnded',
        programFailed: true,
        ...omitUndefined({ process: findProcessLabel(this.#jobFor(lost)) })
      }
    })
  }

  async #observePorts(): Promise<Map<ProcessPlan, Omit<ProcessObservation, 'isSame'>>> {
    const all = new Map<ProcessPlan, Omit<ProcessObservation, 'isSame'>>(
      this.#all.map(each => [each, { listens: false }])
    )
    for (const run of this.#listRuns().filter(each => !each.over.aborted)) {
      const { job, spec, check, command } = run
      run.closed = await findClosedEndpoints(check, spec.optionalEndpoints)
      all.set(job.process, {
        listens: check.endpoints.length > 0 || (await isListening(command)),
        endpoints: Object.fromEntries(check.endpoints.map(each => [each.name, !run.closed.includes(each)]))
      })
    }
    return all
  }

  async #check(
    run: ProcessRun,
    name: CheckName,
    timeoutMs: number,
    signal: AbortSignal
  ): Promise<ReadinessFailure | undefined> {
    const unready = await checkReady(this.#buildCheck(run, name), timeoutMs, signal)
    if (name === 'ready' && !signal.aborted && !this.isSuspended) run.isUnready = unready !== undefined
    return unready && { ...unready, ...omitUndefined({ process: findProcessLabel(run.job) }) }
  }

  #buildCheck({ job, spec, command }: Omit<LaunchedProcess, 'check'>, name: CheckName): ReadyCheck {
    const { process, program } = job
    const { network } = this
    const inside = hasContainers(process) ? command : undefined
    // A `caughtUp` or `settled` check that names a URL path always sends its request to the main endpoint, even if that endpoint belongs to
    // another process.
    const endpoints = this.endpoints.flatMap(each => {
      if (listensAtEndpoint(process, each)) return each
      return name !== 'ready' && each.name === mainEndpointName ? { ...each, ready: undefined } : []
    })
    return {
      name,
      checkMs: Math.max(program.checkMs ?? 0, process.image?.container?.checkMs ?? 0),
      ready: name === 'ready' ? process.ready : program[name],
      givesUpMs: process.image && imageCheckOwnTimeoutMs,
      endpoints: endpoints.map(each => ({ ...each, connect: network?.connect })),
      skipped: spec.optionalEndpoints,
      ports: inside?.ports.bind(inside),
      launch: words => launchProgramCommand(job, words, { source: 'check', network, inside })
    }
  }

  #jobFor(name: string): ProgramJob {
    const process = this.#all.find(each => each.name === name)
    invariant(process !== undefined, 'the supervisor names only processes of its program')
    return { ...this.#job, process }
  }

  #hasFinished(name: string): boolean {
    return selectProcesses(this.state, [name]).every(each => isProcessInPhase(each, 'finished'))
  }

  #listCommands(): RunningCommand[] {
    return [...this.#listRuns(), ...this.#execs.values()].map(each => each.command)
  }

  #listRuns(): ProcessRun[] {
    return this.#all.flatMap(({ name }) => (this.#hasFinished(name) ? [] : (this.#runs.get(name) ?? [])))
  }
}

function buildJobSpecs({ program, upgrade, history, version, previousVersion }: ProgramJob): ProcessSpec[] {
  return buildProcessSpecs({
    program,
    upgrade,
    previous: process => history?.find(previousVersion, process),
    own: process => history?.find(version, process)
  })
}
