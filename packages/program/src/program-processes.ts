// The processes of one version of a program. Most programs have only the main process.
//
// A process starts when those that it names in `after` are ready, and stops before them. Processes that do not depend on each other start
// and stop at the same time. If one ends, the others keep running, and the next `start` brings only that one back.
//
// A process without a check counts as ready at once, although it may still be starting. Many compose files have such a database, and rely on
// Docker to restart the server until it can connect. So a process that ends early gets further tries while such a process is young.

import { randomBytes } from 'node:crypto'
import { once as onceEmitted } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import {
  defined,
  InstarError,
  invariant,
  listensAt,
  mainEndpoint,
  mayBeWorker,
  processesOf,
  raiseWords,
  readyCheckMs,
  readyMsDefault,
  rehearsalCommandOf,
  stopMsDefault,
  withDependencies,
  type ProcessPlan
} from '@instar/core'
import { describeProcessExit, type ProcessExit, type RunningCommand } from '@instar/sandbox'
import { assertFree, type BoundEndpoint } from './ports.js'
import { launch, mentionsFullDisk, nameOf, reportFailure, type ProgramJob } from './program-commands.js'
import { openNetwork, type ProgramNetwork } from './program-network.js'
import { subjectOf } from './program-watchdog.js'
import { checkReady, untilReady, type ReadyCheck, type Unready } from './readiness.js'

/** One run of a process that has become ready. */
export interface ReadyProcess {
  readonly job: ProgramJob
  /** The endpoints at which this process listens. */
  readonly endpoints: readonly BoundEndpoint[]
  /** Aborts when the process has ended, or is being stopped. */
  readonly over: AbortSignal
  /** Says how the process has ended, in a sentence without a full stop. */
  readonly ended: Promise<string>
  /** Stops this process alone. It then counts as crashed, with this cause. */
  readonly fail: (cause: string) => void
}

interface Run extends ReadyProcess {
  readonly command: RunningCommand
  readonly stop: () => Promise<ProcessExit>
  /** Whether the last `ready` check has failed. */
  isUnready: boolean
  /** Until this time of `performance.now()`, the process may still be starting. It is 0 if the process has passed a check. */
  readonly unsureUntilMs: number
}

/** The name of a check of a program. Only `ready` exists for each process. */
export type CheckName = 'ready' | 'caughtUp' | 'settled'

/** Usual checks, such as `pg_isready`, wait three seconds for an answer. */
const imageCheckGivesUpMs = 2500
const nextTryMs = 1000
const workerAdvice = 'If it is a worker, release it with --endpoint none. A server must listen on {port} or $PORT'

/** Starts, checks and stops the processes of one version. Do not call `start` or `stop` while one of them is in progress. */
export class ProgramProcesses {
  readonly endpoints: readonly BoundEndpoint[]
  readonly network: ProgramNetwork | undefined
  readonly #all: readonly ProcessPlan[]
  readonly #runs = new Map<string, Run>()
  /** The processes that have run once. */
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
    return this.#ordered().find(each => performance.now() < each.unsureUntilMs)?.job.process.name
  }

  /**
   * Starts those of `wanted` that do not run, and waits until they are ready. After a failure, the other processes keep running.
   *
   * @param onReady gets each process that has become ready
   * @throws InstarError HostFailed, ProcessNotStarted, DiskFull, Stopped
   */
  async start(job: ProgramJob, onReady?: (process: ReadyProcess) => void, wanted = this.#all): Promise<void> {
    const starts = new Map<string, Promise<void>>()
    for (const process of wanted) {
      const before = Promise.all(process.after.map(async name => starts.get(name)))
      starts.set(
        process.name,
        before.then(() => this.#start({ ...job, process }, onReady))
      )
    }
    // One failure does not interrupt the other starts, because a database may be creating its files.
    await Promise.allSettled(starts.values())
    await Promise.all(starts.values())
  }

  /** Stops all processes, and waits until they have exited. Each gets its own `stopMs`. */
  async stop(): Promise<void> {
    this.#isStopping = true
    this.resume()
    const stops = new Map<ProcessPlan, Promise<unknown>>()
    for (const process of this.#all.toReversed()) {
      const later = [...stops].flatMap(([each, stopped]) => (each.after.includes(process.name) ? stopped : []))
      stops.set(
        process,
        Promise.all(later).then(() => this.#runs.get(process.name)?.stop())
      )
    }
    await Promise.all(stops.values())
    await this.network?.close()
  }

  /** Suspends all processes until `resume` is called, or until `signal` aborts. */
  suspend(signal: AbortSignal): void {
    for (const { command } of this.#ordered().toReversed()) command.suspend(signal)
  }

  resume(): void {
    for (const { command } of this.#ordered()) command.resume()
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
    const unready = await checkReady(this.#checkOf(job, name), timeoutMs, signal)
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

  #ordered(): Run[] {
    return this.#all.flatMap(({ name }) => this.#runs.get(name) ?? [])
  }

  async #start(job: ProgramJob, onReady?: (process: ReadyProcess) => void): Promise<void> {
    const { process, program, copyOf } = job
    const last = this.#runs.get(process.name)
    if (last?.over.aborted === false || this.#done.has(process.name)) return
    await last?.ended
    const check = this.#checkOf(job, 'ready')
    if (last !== undefined && this.network === undefined) await assertFree(check.endpoints)
    const words = copyOf !== undefined && process.isMain ? rehearsalCommandOf(program) : process.run
    invariant(words !== undefined, 'a rehearsal skips a program that it may not start')
    const needed = this.#neededBy(process)
    const signal = AbortSignal.any([job.signal, ...needed.map(each => each.over)])
    try {
      const command = await this.#launchUntilReady(job, words, check, signal)
      if (process.once === true) return void this.#done.add(process.name)
      const run = this.#follow(job, command, check)
      this.#runs.set(process.name, run)
      onReady?.(run)
    } catch (thrown) {
      const lost = job.signal.aborted ? undefined : needed.find(each => each.over.aborted)
      if (lost === undefined) throw thrown
      throw new InstarError('HostFailed', `The ${subjectOfJob(job)} could not start, because ${await lost.ended}.`, {
        detail: { reason: 'programEnded', programFailed: true, process: lost.job.process.name }
      })
    }
  }

  async #launchUntilReady(
    job: ProgramJob,
    words: readonly string[],
    check: ReadyCheck,
    signal: AbortSignal
  ): Promise<RunningCommand> {
    const { after, once } = job.process
    // A second run of a failed migration could hide what the first one has left undone.
    const unsureUntilMs = once === true ? 0 : Math.max(...after.map(name => this.#runs.get(name)?.unsureUntilMs ?? 0))
    for (;;) {
      signal.throwIfAborted()
      const command = await launch(job, words, { source: 'program', network: this.network, group: this.#group })
      try {
        await awaitReady({ ...job, signal }, command, check)
        return command
      } catch (thrown) {
        const hasEnded = thrown instanceof InstarError && thrown.detail['reason'] === 'programEnded'
        if (!hasEnded || performance.now() >= unsureUntilMs) throw thrown
      }
      // The next round throws the reason of an abort.
      await delay(nextTryMs, undefined, { signal }).catch(() => undefined)
    }
  }

  #checkOf(job: ProgramJob, name: CheckName): ReadyCheck {
    const { process, program } = job
    const { network } = this
    // The path of `caughtUp` or `settled` belongs to the main endpoint, even if another process listens there.
    const endpoints = this.endpoints.flatMap(each => {
      if (listensAt(process, each)) return each
      return name !== 'ready' && each.name === mainEndpoint ? { ...each, ready: undefined } : []
    })
    return {
      ...{ name, checkMs: program.checkMs, ready: name === 'ready' ? process.ready : program[name] },
      givesUpMs: process.image && imageCheckGivesUpMs,
      endpoints: endpoints.map(each => ({ ...each, connect: network?.connect })),
      launch: words => launch(job, words, { source: 'check', network })
    }
  }

  #follow(job: ProgramJob, command: RunningCommand, { endpoints, ready }: ReadyCheck): Run {
    const over = new AbortController()
    let cause: string | undefined
    const stop = (): Promise<ProcessExit> => {
      over.abort()
      return command.stop(job.process.stopMs ?? stopMsDefault)
    }
    const ended = command.exited.then(exit => {
      // A rollback stops a frozen process, and `instar why` must then show its output.
      if (!this.#isStopping || run.isUnready) reportFailure(job, 'program', exit)
      over.abort()
      return cause ?? `the ${subjectOfJob(job)} ended: ${describeProcessExit(exit)}`
    })
    const fail = (words: string): void => {
      cause = words
      void stop()
    }
    const hasCheck = endpoints.length > 0 || Array.isArray(ready)
    const unsureUntilMs = hasCheck ? 0 : performance.now() + (job.process.readyMs ?? readyMsDefault)
    const run: Run = { job, command, endpoints, over: over.signal, ended, stop, fail, isUnready: false, unsureUntilMs }
    return run
  }
}

function subjectOfJob(job: ProgramJob): string {
  return subjectOf({ version: job.version, process: nameOf(job) })
}

/** Waits until a process passes its check, or has run once. A failure leaves nothing of it behind. */
async function awaitReady(job: ProgramJob, command: RunningCommand, check: ReadyCheck): Promise<void> {
  const { program, process, signal } = job
  const { once = false, readyMs = readyMsDefault } = process
  const over = new AbortController()
  const timer = setTimeout(() => over.abort('late'), readyMs)
  void command.exited.then(() => over.abort('ended'))
  const waiting = AbortSignal.any([signal, over.signal])
  const answer = await (once ? untilDone(command, waiting) : untilReady(check, waiting))
    .finally(() => clearTimeout(timer))
    .catch(async (thrown: unknown) => {
      await command.kill()
      throw thrown
    })
  if (answer === undefined) return
  const exit = await command.kill()
  signal.throwIfAborted()
  reportFailure(job, 'program', exit)
  const how = describeProcessExit(exit)
  const advice = answer.isSilent && process.isMain && mayBeWorker(program) ? `. ${workerAdvice}` : ''
  const [what, detail] =
    over.signal.reason === 'late'
      ? [
          `was not ${once ? 'done' : 'ready'} within ${readyMs} ms ${raiseWords('limitFactor', process.isMain ? '--start-timeout' : 'its `readyMs`')}: ${answer.words}${advice}`,
          { timeoutMs: readyMs, reason: 'programLate' }
        ]
      : [`${once ? 'failed' : 'ended before it was ready'}: ${how}`, { how, reason: 'programEnded' }]
  throw new InstarError(mentionsFullDisk(exit) ? 'DiskFull' : 'HostFailed', `The ${subjectOfJob(job)} ${what}.`, {
    detail: { ...detail, programFailed: true, ...defined({ process: nameOf(job) }) }
  })
}

/** Like `untilReady`, for a process that runs once. @param signal aborts at the latest when the process has ended */
async function untilDone(command: RunningCommand, signal: AbortSignal): Promise<Unready | undefined> {
  if (!signal.aborted) await onceEmitted(signal, 'abort')
  return (await command.kill()).code === 0 ? undefined : { words: 'it was still running', isSilent: false }
}
