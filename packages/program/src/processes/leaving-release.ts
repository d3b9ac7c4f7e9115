import { setTimeout as delay } from 'node:timers/promises'
import { readyCheckMs } from '@instar/core'
import type { ProgramJob } from '../launch/environment.js'
import type { ProgramGate } from '../network/program-gate.js'
import type { ProgramProcesses } from './program-processes.js'
import type { Unready } from './readiness.js'

/** How long a leaving release may go on, and whether it also waits for its `settled` check. */
export interface Leave {
  readonly limitMs: number
  readonly mustSettle: boolean
}

interface LeavingInit extends Leave {
  readonly job: ProgramJob
  readonly processes: ProgramProcesses
  readonly gate: ProgramGate
}

const settledEveryMs = 1000

/** The old release of an overlap. It takes no new callers, and stops when its running work has ended. */
export class LeavingRelease {
  readonly processes: ProgramProcesses
  readonly #mustSettle: boolean
  readonly #hurry = new AbortController()
  readonly #gone: Promise<void>

  /** @param onGone runs when all its processes have exited */
  constructor(init: LeavingInit, onGone: () => void) {
    this.processes = init.processes
    this.#mustSettle = init.mustSettle
    this.#gone = this.#leave(init).then(onGone)
  }

  /** Returns a sentence for the status, while any process runs. */
  describe(): string | undefined {
    const jobs = this.processes.runs.flatMap(each => (each.over.aborted ? [] : each.job))
    const names = jobs.map(each => each.process.name).join(', ')
    return (
      jobs[0] && `Version ${jobs[0].version} still finishes its open requests and work, with these processes: ${names}.`
    )
  }

  /** Returns the failure of its `settled` check, if the release must pass that. A check that cannot run is no reason to wait. */
  async findWork(): Promise<Unready | undefined> {
    const { signal } = this.#hurry
    if (!this.#mustSettle || signal.aborted) return undefined
    const busy = await this.processes.check('settled', readyCheckMs, signal).catch(() => undefined)
    return [signal, ...this.processes.runs.map(each => each.over)].some(each => each.aborted) ? undefined : busy
  }

  /** Ends its last requests, and waits until its processes have exited. */
  end(): Promise<void> {
    this.#hurry.abort()
    return this.#gone
  }

  async #leave({ job, processes, gate, limitMs, mustSettle }: LeavingInit): Promise<void> {
    const [{ signal }, untilMs] = [this.#hurry, performance.now() + limitMs]
    // With a `settled` check, the authors say that the workers must finish their jobs.
    const dismissing = mustSettle ? undefined : processes.workers().then(workers => processes.stop(workers))
    await gate.awaitLeaving(limitMs, signal)
    // The last requests may have begun a job.
    while (performance.now() < untilMs && (await this.findWork()) !== undefined)
      await delay(settledEveryMs, undefined, { signal }).catch(() => undefined)
    await Promise.all([gate.drainLeaving(job.limits.drainMs), dismissing])
    await processes.close()
  }
}
