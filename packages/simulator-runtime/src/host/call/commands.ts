import { CallError, InFlightMap } from '@instar/core'
import { decodeValue } from '../../codec/codec.js'
import type { CallRequest } from '../host-types.js'
import type { Timer } from '../timers/timer.js'
import { Command } from './command.js'
import { argumentsOf, type Arguments } from './dispatch.js'
import { nameOf, type Facade, type FacadeMethod } from './facade.js'
import { busy, deadlineExceeded, disallowed, upgrading } from './failures.js'
import type { Lane } from './lane.js'
import { deduplicateRequest } from './deduplicate-request.js'
import type { Requests, Serving } from './requests.js'
import type { Turn } from './sessions.js'

/** Runs all commands of a host. If a caller repeats a command in a session, it gets the stored answer of the first run (§12). */
export class Commands {
  readonly #requests: Requests
  readonly #lane: Lane
  readonly #underWay = new InFlightMap<number, Command>()
  /** Counts the commands since the start of the host, except those that were refused immediately. */
  begun = 0
  repeats = 0

  constructor(requests: Requests, lane: Lane) {
    this.#requests = requests
    this.#lane = lane
  }

  /** @throws CallError */
  async run(serving: Serving, facade: Facade, method: FacadeMethod, request: CallRequest): Promise<Uint8Array> {
    const remainingMs = this.#requests.remainingMs(request)
    // Look for a stored answer before checking the queue limit, so that a retry gets its answer even when the queue is full.
    const once = deduplicateRequest(serving.sessions, this.#requests.deadlines, method, request, remainingMs)
    if (once instanceof Promise) {
      this.repeats++
      return once
    }
    try {
      this.#assertRoom(serving)
    } catch (error) {
      once?.drop()
      throw error
    }
    return this.#begin(serving, facade, method, request, remainingMs, once)
  }

  /** Runs the command of a due timer. The request contains the timer's name in place of the arguments. @throws CallError */
  async runTimer(serving: Serving, facade: Facade, method: FacadeMethod, request: CallRequest): Promise<Uint8Array> {
    if (method.kind !== 'command')
      throw new CallError('UnknownMethod', { message: `${nameOf(facade)} has no command ${method.name}` })
    this.#assertRoom(serving)
    const timer = serving.timers.taken(decodeValue(request.args) as string)
    const remainingMs = this.#requests.remainingMs(request)
    return this.#begin(serving, facade, method, { ...request, args: timer.args }, remainingMs, undefined, timer)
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

  #begin(
    serving: Serving,
    facade: Facade,
    method: FacadeMethod,
    request: CallRequest,
    remainingMs: number,
    turn: Turn | undefined,
    timer?: Timer
  ): Promise<Uint8Array> {
    // Without a session, refuse an invalid command immediately. The refusal is not stored, so the command need not wait in the queue.
    const args = admit(facade, method, request, turn !== undefined)
    const id = this.begun++
    const command = new Command({
      serving,
      facade,
      method,
      args,
      turn,
      timer,
      scope: this.#requests.scope(request, remainingMs),
      futureCommandMsMax: this.#requests.limits.futureCommandMsMax,
      abandoned: () => request.signal.aborted,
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
