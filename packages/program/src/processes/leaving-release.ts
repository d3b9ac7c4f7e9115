import { setTimeout as delay } from 'node:timers/promises'
import { readyCheckTimeoutMs } from '@instar/formats'
import type { ProgramGate } from '@instar/driver'
import type { ProgramJob } from '../launch/environment.js'
import type { ProgramProcesses } from './program-processes.js'
import type { ReadinessFailure } from './readiness.js'

/**
 * Limits for stopping the old release of an overlap: how long it may keep running, and whether the peer also waits for its `settled` check
 * (no unfinished work).
 */
export interface ReleaseDrainOptions {
  readonly limitMs: number
  readonly mustSettle: boolean
}

interface DrainingReleaseInit extends ReleaseDrainOptions {
  readonly job: ProgramJob
  readonly processes: ProgramProcesses
  readonly gate: ProgramGate
}

const settledEveryMs = 1000

/** The old release of an overlap. It takes no new callers, and stops when its running work has ended. */
export class DrainingRelease {
  readonly processes: ProgramProcesses
  readonly #mustSettle: boolean
  readonly #forceStop = new AbortController()
  readonly #exited: Promise<void>

  /** @param onExited called when all processes of the release have exited */
  constructor(init: DrainingReleaseInit, onExited: () => void) {
    this.processes = init.processes
    this.#mustSettle = init.mustSettle
    this.#exited = this.#drainAndStop(init).then(onExited)
  }

  /** Returns a sentence for `instar status` that names the processes that still run, or undefined if all have exited. */
  describe(): string | undefined {
    const jobs = this.processes.runs.flatMap(each => (each.over.aborted ? [] : each.job))
    const names = jobs.map(each => each.process.name).join(', ')
    return (
      jobs[0] && `Version ${jobs[0].version} still finishes its open requests and work, with these processes: ${names}.`
    )
  }

  /**
   * Runs the release's `settled` check, which fails while work is unfinished, and returns the failure. Returns undefined if the check
   * passes, is not required before the stop, or cannot run.
   */
  async findUnfinishedWork(): Promise<ReadinessFailure | undefined> {
    const { signal } = this.#forceStop
    if (!this.#mustSettle || signal.aborted) return undefined
    const busy = await this.processes.check('settled', readyCheckTimeoutMs, signal).catch(() => undefined)
    return [signal, ...this.processes.runs.map(each => each.over)].some(each => each.aborted) ? undefined : busy
  }

  /** Ends the grace period early: drains the remaining requests, and waits until the release's processes have exited. */
  end(): Promise<void> {
    this.#forceStop.abort()
    return this.#exited
  }

  async #drainAndStop({ job, processes, gate, limitMs, mustSettle }: DrainingReleaseInit): Promise<void> {
    const [{ signal }, untilMs] = [this.#forceStop, performance.now() + limitMs]
    // Workers normally stop at once. If the authors have defined a `settled` check, the workers must finish their jobs first.
    const stoppingWorkers = mustSettle ? undefined : processes.listWorkers().then(workers => processes.stop(workers))
    await gate.awaitLeavingRequests(limitMs, signal)
    // Poll the `settled` check, because the last requests may have started a background job.
    while (performance.now() < untilMs && (await this.findUnfinishedWork()) !== undefined)
      await delay(settledEveryMs, undefined, { signal }).catch(() => undefined)
    await Promise.all([gate.drainLeaving(job.limits.drainMs), stoppingWorkers])
    await processes.close()
  }
}
