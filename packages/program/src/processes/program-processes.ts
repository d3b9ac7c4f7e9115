// The processes of one version of a program. Most programs have only the main process.
//
// A process starts when those that it names in `after` are ready, and stops before them. Processes that do not depend on each other start
// and stop at the same time. If one ends, the others keep running, and the next `start` brings only that one back.
//
// A process that ends before it is ready gets further tries while another one may still be starting. In an upgrade, only an unchanged
// process gets them (process-start.ts).

import { randomBytes } from 'node:crypto'
import { once as onceEmitted } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import {
  defined,
  hasContainers,
  InstarError,
  invariant,
  listensAt,
  mainEndpoint,
  processesOf,
  readyCheckMs,
  readyMsDefault,
  rehearsalCommandOf,
  stopMsDefault,
  withDependencies,
  type ProcessPlan
} from '@instar/core'
import { describeProcessExit, type ProcessExit, type RunningCommand, type TerminalSize } from '@instar/sandbox'
import { inputsOf } from '../launch/own-settings.js'
import { assertFree, type BoundEndpoint } from '../network/ports.js'
import { launch, nameOf, reportFailure, type ProgramJob } from '../launch/program-commands.js'
import { openNetwork, type ProgramNetwork } from '../network/program-network.js'
import { awaitReady, impliedDependenciesOf, isDone, mayMigrate, subjectOfJob, untilListening } from './process-start.js'
import { checkReady, type ReadyCheck, type Unready } from './readiness.js'

/** One run of a process that has become ready. */
export interface ReadyProcess {
  readonly job: ProgramJob
  /** The endpoints at which this process listens. */
  readonly endpoints: readonly BoundEndpoint[]
  /** Aborts when the process has ended, or is being stopped. */
  readonly over: AbortSignal
  /** Says how the process has ended, in a sentence without a full stop. */
  readonly ended: Promise<string>
  /** Whether the process is in its first start after an upgrade, and has no check that would show the end of a migration. */
  readonly isFirstStart: () => boolean
  /** Set if the peer has stopped this process alone, and on purpose. */
  isDismissed?: true
  /** Stops this process alone. It then counts as crashed, with this cause. */
  readonly fail: (cause: string) => void
}

interface Run extends ReadyProcess {
  readonly command: RunningCommand
  readonly stop: () => Promise<ProcessExit>
  /** Whether the last `ready` check has failed. */
  isUnready: boolean
}

/** The name of a check of a program. Only `ready` exists for each process. */
export type CheckName = 'ready' | 'caughtUp' | 'settled'

/** Usual checks, such as `pg_isready`, wait three seconds for an answer. */
const imageCheckGivesUpMs = 2500
const nextTryMs = 1000

/** Starts, checks and stops the processes of one version. Do not call `start` or `stop` while one of them is in progress. */
export class ProgramProcesses {
  readonly endpoints: readonly BoundEndpoint[]
  readonly network: ProgramNetwork | undefined
  /** The longest time for which the peer has waited for a process beyond its checks. */
  portWaitMs = 0
  /** Until this time of `performance.now()`, each process may still be starting. */
  readonly #unsureUntilMs = new Map<string, number>()
  readonly #all: readonly ProcessPlan[]
  readonly #runs = new Map<string, Run>()
  /** The values with which each process has started; see `inputsOf`. */
  readonly #inputs = new Map<string, string>()
  /** The operator's commands, each with the name of its process and the signal that ends it. */
  readonly #execs = new Map<RunningCommand, { readonly name: string; readonly end: AbortController }>()
  /** The processes that have done their work. */
  readonly #done = new Set<string>()
  /** All processes together must stay within the operator's limits. */
  readonly #group = randomBytes(16).toString('hex')
  #isStopping = false

  private constructor(job: ProgramJob, endpoints: readonly BoundEndpoint[], network: ProgramNetwork | undefined) {
    this.#all = processesOf(job.program)
    this.endpoints = endpoints
    this.network = network
  }

  /** Starts no process yet. Call `stop` in the end. @throws InstarError ProcessNotStarted */
  static async open(job: ProgramJob): Promise<ProgramProcesses> {
    const endpoints = await job.endpoints()
    if (job.copyOf === undefined) await assertFree(endpoints)
    return new ProgramProcesses(job, endpoints, await openNetwork(job))
  }

  /** The last run of each process that keeps running, in the order of their start. It may have ended. */
  get runs(): readonly ReadyProcess[] {
    return this.#ordered()
  }

  /** The name of a young process without a check, which may still be starting. */
  get unsure(): string | undefined {
    return this.#all.find(each => this.#isUnsure(each))?.name
  }

  /**
   * Starts those of `wanted` that do not run, and waits until they are ready. After a failure, the other processes keep running.
   *
   * @param onReady gets each process that has become ready
   * @throws InstarError HostFailed, ProcessNotStarted, DiskFull, Stopped
   */
  async start(job: ProgramJob, onReady?: (process: ReadyProcess) => void, wanted = this.#all): Promise<void> {
    const starts = new Map<string, Promise<void>>()
    const turns = new Map(wanted.map(({ name }) => [name, Promise.withResolvers<undefined>()]))
    for (const process of wanted) {
      const own = { ...job, process }
      const endTurn = (): void => turns.get(process.name)?.resolve(undefined)
      if (!this.#runs.has(process.name) && !this.#done.has(process.name)) this.#setUnsure(process)
      const implied = impliedDependenciesOf(own).map(async name => turns.get(name)?.promise)
      const before = Promise.all([...process.after.map(async name => starts.get(name)), ...implied])
      starts.set(process.name, before.then(() => this.#start(own, endTurn, onReady)).finally(endTurn))
    }
    // One failure does not interrupt the other starts, because a database may be creating its files.
    await Promise.allSettled(starts.values())
    await Promise.all(starts.values())
    await this.assertAllRun(process => mayMigrate({ ...job, process }))
    if (wanted === this.#all) await this.remember()
  }

  /** A process can end while a later one starts. @throws InstarError HostFailed */
  async assertAllRun(isMeant = (_: ProcessPlan) => true): Promise<void> {
    const lost = this.#ordered().find(each => each.over.aborted && isMeant(each.job.process))
    if (lost === undefined) return
    throw new InstarError('HostFailed', `The program could not start, because ${await lost.ended}.`, {
      detail: { reason: 'programEnded', programFailed: true, ...defined({ process: nameOf(lost.job) }) }
    })
  }

  /** Notes which processes listen, so that later starts wait for them. Never rejects. */
  async remember(): Promise<void> {
    const job = this.#ordered()[0]?.job
    if (job === undefined || (this.#all.length === 1 && !hasContainers(job.program))) return
    job.history?.note(job, await this.#listening())
  }

  async #listening(): Promise<Map<ProcessPlan, boolean>> {
    const all = new Map<ProcessPlan, boolean>()
    for (const process of this.#all) {
      const { endpoints = [], command } = this.#runs.get(process.name) ?? {}
      // Linux hides the ports while too many files are open.
      all.set(process, endpoints.length > 0 || ((await command?.ports().catch(() => []))?.length ?? 0) > 0)
    }
    return all
  }

  /** Stops all processes, and waits until they have exited. Each gets its own `stopMs`. */
  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#stop(this.#all)
    await this.network?.close()
  }

  /** Stops some processes, so that the next `start` runs them again. That counts as no crash. */
  async dismiss(processes: readonly ProcessPlan[]): Promise<void> {
    for (const { name } of processes) {
      Object.assign(this.#runs.get(name) ?? {}, { isDismissed: true })
      this.#done.delete(name)
    }
    await this.#stop(processes)
  }

  /** Lists the processes that have started with other values than `job` has. */
  outdatedBy(job: ProgramJob): ProcessPlan[] {
    return this.#all.filter(process => this.#inputs.get(process.name) !== inputsOf({ ...job, process }))
  }

  /** Lists the processes that no request can need: they have no port, and none with a port depends on them. */
  async workers(): Promise<ProcessPlan[]> {
    const servers = [...(await this.#listening())].flatMap(([process, listens]) => (listens ? process : []))
    return this.#all.filter(each => !withDependencies(servers, this.#all).includes(each))
  }

  /** Starts a command of the operator beside a process, or in its container. The stop of that process aborts `end`, and kills the command. */
  async exec(
    job: ProgramJob,
    words: readonly string[],
    terminal: TerminalSize | undefined,
    end: AbortController
  ): Promise<RunningCommand> {
    // A rehearsal is copying the last changes.
    while (this.isSuspended) await delay(20)
    const { name } = job.process
    const run = this.#runs.get(name)
    const inside = run?.command.runtimePid() === undefined ? undefined : run.command
    const command = await launch(job, words, {
      source: 'exec',
      network: this.network,
      group: this.#group,
      inside,
      terminal
    })
    this.#execs.set(command, { name, end })
    void command.exited.then(() => this.#execs.delete(command))
    return command
  }

  /** Kills the operator's commands. @param why continues a sentence: "The peer has ended the command, because …" */
  async endExecs(why: string, processes = this.#all): Promise<void> {
    for (const [command, { name, end }] of this.#execs) {
      if (!processes.some(each => each.name === name)) continue
      end.abort(why)
      await command.kill()
    }
  }

  async #stop(processes: readonly ProcessPlan[]): Promise<void> {
    await this.endExecs('its process stops', processes)
    this.resume()
    const stops = new Map<ProcessPlan, Promise<unknown>>()
    for (const process of processes.toReversed()) {
      const later = [...stops].flatMap(([each, stopped]) => (each.after.includes(process.name) ? stopped : []))
      stops.set(
        process,
        Promise.all(later).then(() => this.#runs.get(process.name)?.stop())
      )
    }
    await Promise.all(stops.values())
  }

  /** Suspends all processes until `resume` is called, or until `signal` aborts. */
  suspend(signal: AbortSignal): void {
    for (const command of this.#commands().toReversed()) command.suspend(signal)
  }

  resume(): void {
    for (const command of this.#commands()) command.resume()
  }

  /** Drops all further output of the running processes. */
  mute(): void {
    for (const { command } of this.#ordered()) command.output.mute()
  }

  get isSuspended(): boolean {
    return this.#ordered().some(each => each.command.isSuspended)
  }

  /** Runs a check. Of several failures, it returns that of the process which starts first, because this may have caused the others. */
  async check(name: CheckName, timeoutMs: number, signal: AbortSignal): Promise<Unready | undefined> {
    const runs = this.#ordered().filter(each => name === 'ready' || each.job.process.isMain)
    const results = await Promise.all(runs.map(each => this.#check(each.job, name, timeoutMs, signal)))
    return results.find(each => each !== undefined)
  }

  /** Runs the `ready` check of one process. @throws if the result says nothing about this process */
  async checkAlone({ job, over }: ReadyProcess): Promise<Unready | undefined> {
    const assertAwake = (): void => {
      if (this.isSuspended || this.#isStopping) throw new Error('the program does not run now')
    }
    assertAwake()
    const unready = await this.#check(job, 'ready', readyCheckMs, over)
    for (const needed of unready?.isSilent === true ? this.#neededBy(job.process) : [])
      if (needed.over.aborted || (await this.#check(needed.job, 'ready', readyCheckMs, over))?.isSilent === true)
        throw new Error(`it may be waiting for ${needed.job.process.name}`)
    assertAwake()
    return unready
  }

  async #check(job: ProgramJob, name: CheckName, timeoutMs: number, signal: AbortSignal): Promise<Unready | undefined> {
    const run = this.#runs.get(job.process.name)
    if (this.#done.has(job.process.name)) return undefined
    const unready = await checkReady(this.#checkOf(job, name, run?.command), timeoutMs, signal)
    if (run !== undefined && name === 'ready' && !signal.aborted && !this.isSuspended)
      run.isUnready = unready !== undefined
    return unready && { ...unready, ...defined({ process: nameOf(job) }) }
  }

  /** Returns the runs of the processes that start before this one. */
  #neededBy(process: ProcessPlan): Run[] {
    return withDependencies([process], this.#all).flatMap(({ name }) =>
      name === process.name ? [] : (this.#runs.get(name) ?? [])
    )
  }

  #commands(): RunningCommand[] {
    return [...this.#ordered().map(each => each.command), ...this.#execs.keys()]
  }

  #ordered(): Run[] {
    return this.#all.flatMap(({ name }) => this.#runs.get(name) ?? [])
  }

  async #start(job: ProgramJob, endTurn: () => void, onReady?: (process: ReadyProcess) => void): Promise<void> {
    const { process, program, copyOf } = job
    const last = this.#runs.get(process.name)
    if (last?.over.aborted === false || this.#done.has(process.name)) return
    await last?.ended
    this.#inputs.set(process.name, inputsOf(job))
    const check = this.#checkOf(job, 'ready')
    if (last !== undefined && this.network === undefined) await assertFree(check.endpoints)
    const words = copyOf !== undefined && process.isMain ? rehearsalCommandOf(program) : process.run
    invariant(words !== undefined, 'a rehearsal skips a program that it may not start')
    const needed = this.#neededBy(process)
    const signal = AbortSignal.any([job.signal, ...needed.map(each => each.over)])
    try {
      const command = await this.#launchUntilReady({ ...job, signal }, words, endTurn)
      if (command === undefined) {
        this.#runs.delete(process.name)
        return void this.#done.add(process.name)
      }
      const run = this.#follow(job, command, check)
      this.#runs.set(process.name, run)
      onReady?.(run)
    } catch (thrown) {
      this.#setUnsure(process, false)
      const lost = job.signal.aborted ? undefined : needed.find(each => each.over.aborted)
      if (lost === undefined) throw thrown
      throw new InstarError('HostFailed', `The ${subjectOfJob(job)} could not start, because ${await lost.ended}.`, {
        detail: { reason: 'programEnded', programFailed: true, process: lost.job.process.name }
      })
    }
  }

  /** Returns undefined if the process has done its work. @param endTurn lets those containers start that only the peer has put later */
  async #launchUntilReady(
    job: ProgramJob,
    words: readonly string[],
    endTurn: () => void
  ): Promise<RunningCommand | undefined> {
    const { process, signal } = job
    for (;;) {
      signal.throwIfAborted()
      const mayRetry = this.#mayRetry(job)
      const command = await launch(job, words, { source: 'program', network: this.network, group: this.#group })
      const over = new AbortController()
      // The peer has only guessed the order. So the process or its check may be waiting for a later one.
      const timer = setTimeout(endTurn, (process.readyMs ?? readyMsDefault) / 2)
      if (hasContainers(process) && process.ready) void untilListening(command, over.signal).then(endTurn)
      try {
        const onSigns = (ms: number): void => void (this.portWaitMs = Math.max(this.portWaitMs, Math.floor(ms)))
        const outcome = await awaitReady(job, command, this.#checkOf(job, 'ready', command), onSigns)
        this.#setUnsure(process, outcome === 'unsure')
        return outcome === 'done' ? undefined : command
      } catch (thrown) {
        const hasEnded = thrown instanceof InstarError && thrown.detail['reason'] === 'programEnded'
        if (!hasEnded || !mayRetry) throw thrown
      } finally {
        clearTimeout(timer)
        over.abort()
        endTurn()
      }
      // The next round throws the reason of an abort.
      await delay(nextTryMs, undefined, { signal }).catch(() => undefined)
    }
  }

  /** A second start could hide what a failed migration has left undone. The core restarts a process that has been ready. */
  #mayRetry(job: ProgramJob): boolean {
    const { process } = job
    if (process.once || this.#runs.has(process.name) || mayMigrate(job)) return false
    const mayBeNeeded = (other: ProcessPlan): boolean =>
      hasContainers(process)
        ? withDependencies([other], this.#all).every(each => each.name !== process.name)
        : process.after.includes(other.name)
    return this.#all.some(other => mayBeNeeded(other) && this.#isUnsure(other))
  }

  #setUnsure({ name, readyMs = readyMsDefault }: ProcessPlan, isUnsure = true): void {
    this.#unsureUntilMs.set(name, isUnsure ? performance.now() + readyMs : 0)
  }

  #isUnsure({ name }: ProcessPlan): boolean {
    return performance.now() < (this.#unsureUntilMs.get(name) ?? 0)
  }

  #checkOf(job: ProgramJob, name: CheckName, command?: RunningCommand): ReadyCheck {
    const { process, program } = job
    const { network } = this
    const inside = hasContainers(process) ? command : undefined
    const checkMs = Math.max(program.checkMs ?? 0, process.image?.container?.checkMs ?? 0)
    // The path of `caughtUp` or `settled` belongs to the main endpoint, even if another process listens there.
    const endpoints = this.endpoints.flatMap(each => {
      if (listensAt(process, each)) return each
      return name !== 'ready' && each.name === mainEndpoint ? { ...each, ready: undefined } : []
    })
    return {
      ...{ name, checkMs, ready: name === 'ready' ? process.ready : program[name] },
      givesUpMs: process.image && imageCheckGivesUpMs,
      endpoints: endpoints.map(each => ({ ...each, connect: network?.connect })),
      ports: inside?.ports.bind(inside),
      launch: words => launch(job, words, { source: 'check', network, inside })
    }
  }

  #follow(job: ProgramJob, command: RunningCommand, { endpoints }: ReadyCheck): Run {
    const over = new AbortController()
    let cause: string | undefined
    const stop = (): Promise<ProcessExit> => {
      over.abort()
      return command.stop(job.process.stopMs ?? stopMsDefault)
    }
    const ended = command.exited.then(async exit => {
      if (!over.signal.aborted && isDone(job, exit)) {
        this.#done.add(job.process.name)
        // The program lacks nothing, so this run counts until the program stops.
        await onceEmitted(over.signal, 'abort')
      }
      // A rollback stops a frozen process, and `instar why` must then show its output.
      if (!(this.#isStopping || run.isDismissed) || run.isUnready) reportFailure(job, 'program', exit)
      over.abort()
      return cause ?? `the ${subjectOfJob(job)} ended: ${describeProcessExit(exit)}`
    })
    const fail = (words: string): void => {
      cause = words
      void stop()
    }
    // An open port proves little, because many images start their web server before they migrate.
    const isWatched = mayMigrate(job) && hasContainers(job.program) && (job.process.ready ?? 'port') === 'port'
    const untilMs = performance.now() + (job.process.readyMs ?? readyMsDefault)
    const isFirstStart = (): boolean => isWatched && performance.now() < untilMs
    const run: Run = { isFirstStart, job, command, endpoints, over: over.signal, ended, stop, fail, isUnready: false }
    return run
  }
}
