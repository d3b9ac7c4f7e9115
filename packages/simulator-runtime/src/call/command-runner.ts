import { type CallError, InFlightMap } from '@instar/formats'
import type { Facade, FacadeMethod } from '../code/facade.js'
import {
  createBusyError,
  createDeadlineExceededError,
  createDisallowedError,
  createUpgradingError,
  formatFacadeName
} from '../code/call-errors.js'
import type { HostCallRequest } from '../host-types.js'
import type { SerialCommandQueue } from '../state/command-queue.js'
import type { StoredTimer } from '../timers/timer.js'
import {
  type CommandOrigin,
  SessionCommandOrigin,
  SessionlessCommandOrigin,
  TimerCommandOrigin
} from './command-origin.js'
import { CommandExecution } from './command.js'
import { validateRequestArguments, type ValidatedArgumentsGetter } from './dispatch.js'
import { deduplicateRequest, type HostComponents, type RequestEnvironment } from './request-environment.js'

/** Validates and queues the commands of a host. If a caller retries a command in a session, it gets the stored result of the first run (§12). */
export class CommandRunner {
  readonly #requests: RequestEnvironment
  readonly #lane: SerialCommandQueue
  readonly #inFlight = new InFlightMap<number, CommandExecution>()
  /** Counts the commands since the start of the host, except those that were refused immediately. */
  begun = 0

  constructor(requests: RequestEnvironment, lane: SerialCommandQueue) {
    this.#requests = requests
    this.#lane = lane
  }

  /** Queues a command, and resolves with its encoded result. @throws CallError */
  async run(
    serving: HostComponents,
    facade: Facade,
    method: FacadeMethod,
    request: HostCallRequest
  ): Promise<Uint8Array> {
    const remainingMs = this.#requests.remainingMs(request)
    // Look for a stored result before checking the queue limit, so that a retry gets its result even when the queue is full.
    const permit = deduplicateRequest(serving.sessions, this.#requests.deadlines, method, request, remainingMs)
    if (permit instanceof Promise) return permit
    try {
      this.#assertCanQueue(serving)
    } catch (error) {
      permit?.drop()
      throw error
    }
    const origin =
      permit === undefined ? new SessionlessCommandOrigin(request) : new SessionCommandOrigin(serving, permit)
    return this.#queue(serving, facade, method, request, remainingMs, origin)
  }

  /** Runs the command of a due timer. @throws CallError */
  async runTimer(
    serving: HostComponents,
    facade: Facade,
    method: FacadeMethod,
    request: HostCallRequest,
    timer: StoredTimer
  ): Promise<Uint8Array> {
    this.#assertCanQueue(serving)
    const remainingMs = this.#requests.remainingMs(request)
    return this.#queue(serving, facade, method, request, remainingMs, new TimerCommandOrigin(serving, request, timer))
  }

  /** Aborts all commands whose results are not being written yet. Returns how many were aborted. */
  abortAll(error: CallError): number {
    return [...this.#inFlight].filter(([, each]) => each.abort(error)).length
  }

  #assertCanQueue({ store }: HostComponents): void {
    const { commandsWaitingMax } = this.#requests.limits
    if (store.broken) throw createUpgradingError('the state cannot be written; commands wait for a new host')
    if (this.#lane.waiting >= commandsWaitingMax) throw createBusyError(`${commandsWaitingMax} commands wait already`)
  }

  #queue(
    serving: HostComponents,
    facade: Facade,
    method: FacadeMethod,
    request: HostCallRequest,
    remainingMs: number,
    origin: CommandOrigin
  ): Promise<Uint8Array> {
    // Without a session, refuse an invalid command immediately. The error is not stored, so the command need not wait in the queue.
    const args = validateCommandArguments(facade, method, request, origin instanceof SessionCommandOrigin)
    const id = this.begun++
    const command = new CommandExecution({
      serving,
      facade,
      method,
      args,
      origin,
      scope: this.#requests.createScopeOptions(request, remainingMs),
      futureCommandMsMax: this.#requests.limits.futureCommandMsMax,
      onSettled: () => this.#inFlight.delete(id)
    })
    this.#inFlight.set(id, command)
    this.#lane.push(command)
    return this.#requests.deadlines.withTimeout(command.answer, remainingMs, () =>
      createDeadlineExceededError(
        `${formatFacadeName(facade)} did not answer ${method.name} in time`,
        command.timeOut()
      )
    )
  }
}

/**
 * Validates the arguments. In a session, an invalid command is not refused immediately. Its error is stored as its outcome, so that a retry
 * gets the same error.
 */
function validateCommandArguments(
  facade: Facade,
  method: FacadeMethod,
  request: HostCallRequest,
  asOutcome: boolean
): ValidatedArgumentsGetter {
  try {
    if (method.disallowed !== undefined) throw createDisallowedError(facade, method.name, method.disallowed)
    return validateRequestArguments(facade, method, request)
  } catch (error) {
    if (!asOutcome) throw error
    return () => {
      throw error
    }
  }
}
