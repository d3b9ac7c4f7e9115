import { setImmediate as nextTurn } from 'node:timers/promises'
import type { StateMeta } from '@instar/formats'
import type { ProgramGate } from '@instar/driver'
import type { Logger } from 'pino'
import { listFileOwnershipWarnings } from '../files/foreign-owners.js'
import type { ProgramJob } from '../launch/environment.js'
import { describeUnenforcedLimits } from '../launch/limit-warnings.js'
import { listExposedPortWarnings } from '../network/ports.js'
import { deleteUnusedStateFiles } from './old-states.js'

/** The longest time that the cleanup waits for running requests to finish before it deletes unused files. */
const delayMsMax = 50

/** Does the slow work after a switch in the background: it deletes unused files, and collects warnings about the running program. */
export class BackgroundCleanup {
  /** Resolves when all cleanup work that has started is done. Never rejects. */
  done = Promise.resolve()
  readonly #gate: ProgramGate
  readonly #log: Logger
  #cancelled = new AbortController()
  #warnings: readonly string[] = []
  #ownerWarnings: readonly string[] = []

  constructor(gate: ProgramGate, log: Logger) {
    this.#gate = gate
    this.#log = log
  }

  /** Warnings for `instar status`. */
  get warnings(): readonly string[] {
    return [...this.#warnings, ...this.#ownerWarnings]
  }

  /** Schedules a cleanup, which runs after any earlier cleanup. `meta` is the state record of the running program. */
  begin(job: ProgramJob, meta: StateMeta): void {
    const { signal } = this.#cancelled
    this.done = this.done
      // Yield first, so that the requests that were queued during the switch get their responses before the cleanup begins.
      .then(() => nextTurn())
      .then(() => this.#gate.awaitRunningRequests(delayMsMax, signal))
      .then(() => deleteUnusedStateFiles(job, meta, signal))
      .then(() => this.#updateWarnings(job))
      .then(() => this.checkOwners(job, signal))
      .catch((err: unknown) => this.#log.warn({ err }, 'old states could not be deleted; the next switch tries again'))
  }

  /** Cancels the cleanup at its next safe point, and waits for that. Call it before moving any files. */
  async cancel(): Promise<void> {
    this.#cancelled.abort()
    await this.done
    this.#cancelled = new AbortController()
  }

  /** Updates the warnings about file owners that a snapshot cannot preserve (R26). Never rejects. */
  async checkOwners(job: ProgramJob, signal: AbortSignal): Promise<void> {
    // Errors are ignored here, because taking the snapshot will report an unreadable folder.
    const found = await listFileOwnershipWarnings(job, signal).catch(() => [])
    if (!signal.aborted) this.#ownerWarnings = found
  }

  async #updateWarnings(job: ProgramJob): Promise<void> {
    const found = [
      ...(await listExposedPortWarnings(await job.endpoints())),
      ...((await job.volumes?.describeLeftoverFiles()) ?? [])
    ]
    found.push(...describeUnenforcedLimits(job.program, job.launcher))
    for (const warning of found) if (!this.#warnings.includes(warning)) this.#log.warn(warning)
    this.#warnings = found
  }
}
