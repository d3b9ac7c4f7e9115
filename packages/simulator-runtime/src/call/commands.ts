import { type CallError, InFlightMap } from '@instar/core'
import { nameOf, type Facade, type FacadeMethod } from '../code/facade.js'
import { busy, deadlineExceeded, disallowed, upgrading } from '../code/failures.js'
import type { CallRequest } from '../host-types.js'
import type { Lane } from '../state/lane.js'
import type { Timer } from '../timers/timer.js'
import { FromCaller, FromSession, FromTimer, type Origin } from './command-origin.js'
import { Command } from './command.js'
import { argumentsOf, type Arguments } from './dispatch.js'
import { deduplicateRequest, type Requests, type Serving } from './requests.js'

/** Validates and queues the commands of a host. If a caller retries a command in a session, it gets the stored result of the first run (§12). */
export class Commands {
  readonly #requests: Requests
  readonly #lane: Lane
  readonly #underWay = new InFlightMap<number, Command>()
  /** Counts the commands since the start of the host, except those that were refused immediately. */
  begun = 0

  constructor(requests: Requests, lane: Lane) {
    this.#requests = requests
    this.#lane = lane
  }

  /** Queues a command, and resolves with its encoded result. @throws CallError */
  async run(serving: Serving, facade: Facade, method: FacadeMethod, request: CallRequest): Promise<Uint8Array> {
    const remainingMs = this.#requests.remainingMs(request)
    // Look for a stored result before checking the queue limit, so that a retry gets its result even when the queue is full.
    const permit = deduplicateRequest(serving.sessions, this.#requests.deadlines, method, request, remainingMs)
    if (permit instanceof Promise) return permit
    try {
      this.#assertRoom(serving)
    } catch (error) {
      permit?.drop()
      throw error
    }
    const origin = permit === undefined ? new FromCaller(request) : new FromSession(serving, permit)
    return this.#queue(serving, facade, method, request, remainingMs, origin)
  }

  /** Runs the command of a due timer. @throws CallError */
  async runTimer(
    serving: Serving,
    facade: Facade,
    method: FacadeMethod,
    request: CallRequest,
    timer: Timer
  ): Promise<Uint8Array> {
    this.#assertRoom(serving)
    const remainingMs = this.#requests.remainingMs(request)
    return this.#queue(serving, facade, method, request, remainingMs, new FromTimer(serving, request, timer))
  }

  /** Aborts all commands whose results are not being written yet. Returns how many were aborted. */
  cut(error: CallError): number {
    return [...this.#underWay].filter(([, each]) => each.cut(error)).length
  }

  #assertRoom({ store }: Serving): void {
    const { commandsWaitingMax } = this.#requests.limits
    if (store.broken) throw upgrading('the state cannot be written; commands wait for a new host')
    if (this.#lane.waiting >= commandsWaitingMax) throw busy(`${commandsWaitingMax} commands wait already`)
  }

  #queue(
    serving: Serving,
    facade: Facade,
    method: FacadeMethod,
    request: CallRequest,
    remainingMs: number,
    origin: Origin
  ): Promise<Uint8Array> {
    // Without a session, refuse an invalid command immediately. The error is not stored, so the command need not wait in the queue.
    const args = admit(facade, method, request, origin instanceof FromSession)
    const id = this.begun++
    const command = new Command({
      serving,
      facade,
      method,
      args,
      origin,
      scope: this.#requests.scope(request, remainingMs),
      futureCommandMsMax: this.#requests.limits.futureCommandMsMax,
      onSettled: () => this.#underWay.delete(id)
    })
    this.#underWay.set(id, command)
    this.#lane.push(command)
    return this.#requests.deadlines.limit(command.answer, remainingMs, () =>
      deadlineExceeded(`${nameOf(facade)} did not answer ${method.name} in time`, command.overrun())
    )
  }
}

/**
 * Validates the arguments. In a session, an invalid command is not refused immediately. Its error is stored as its outcome, so that a retry
 * gets the same error.
 */
function admit(facade: Facade, method: FacadeMethod, request: CallRequest, asOutcome: boolean): Arguments {
  try {
    if (method.disallowed !== undefined) throw disallowed(facade, method.name, method.disallowed)
    return argumentsOf(facade, method, request)
  } catch (error) {
    if (!asOutcome) throw error
    return () => {
      throw error
    }
  }
}
