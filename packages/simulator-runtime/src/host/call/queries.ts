import { type CallError, InFlightMap } from '@instar/core'
import type { CallRequest } from '../host-types.js'
import { argumentsOf } from './dispatch.js'
import { nameOf, type Facade, type FacadeMethod } from './facade.js'
import { busy, deadlineExceeded, disallowed } from './failures.js'
import type { Lane } from './lane.js'
import { Query } from './query.js'
import type { Requests, Serving } from './requests.js'
import { withdrawFailed } from './withdrawal.js'

/** Runs all queries of a host, up to a limit. Each query ends at its deadline, or when its caller stops waiting. */
export class Queries {
  readonly #requests: Requests
  readonly #lane: Lane
  readonly #underWay = new InFlightMap<number, Query>()
  begun = 0

  constructor(requests: Requests, lane: Lane) {
    this.#requests = requests
    this.#lane = lane
  }

  get running(): number {
    return this.#underWay.size
  }

  /** @throws CallError synchronously if the query cannot begin */
  run(serving: Serving, facade: Facade, method: FacadeMethod, request: CallRequest): Promise<Uint8Array> {
    const { limits, deadlines } = this.#requests
    if (method.disallowed !== undefined) throw disallowed(facade, method.name, method.disallowed)
    if (this.#underWay.size >= limits.queriesMax) throw busy(`${limits.queriesMax} queries are under way`)
    const args = argumentsOf(facade, method, request)
    const remainingMs = this.#requests.remainingMs(request)
    if (request.signal.aborted) throw abandoned()
    const id = this.begun++
    const query = new Query({
      serving,
      facade,
      method,
      args,
      scope: this.#requests.scope(request, remainingMs),
      onFailures: failures => this.#lane.push({ start: () => withdrawFailed(serving, failures) })
    })
    // A synchronous query has ended already, so it needs no deadline and cannot be cancelled.
    if (query.isOver) return query.answer
    this.#underWay.set(id, query)
    const abandon = (): void => void query.cut(abandoned())
    const deadline = deadlines.add(remainingMs, () => {
      query.cut(deadlineExceeded(`${nameOf(facade)} did not answer ${method.name} in time`, 'no'))
    })
    request.signal.addEventListener('abort', abandon)
    const forget = (): void => {
      this.#underWay.delete(id)
      deadline.cancel()
      request.signal.removeEventListener('abort', abandon)
    }
    query.answer.then(forget, forget)
    return query.answer
  }

  /** Warns queries that the host is about to stop. Only queries that are waiting for another peer are affected. */
  notifyStop(why: string): void {
    for (const [, each] of this.#underWay) each.notifyStop(why)
  }

  cut(error: CallError): number {
    return [...this.#underWay].filter(([, each]) => each.cut(error)).length
  }

  async settled(): Promise<void> {
    await Promise.allSettled([...this.#underWay].map(([, each]) => each.answer))
  }
}

function abandoned(): CallError {
  return deadlineExceeded('the caller stopped waiting', 'no')
}
