// The host's half of a subscription. The gateway numbers each run of a watched query. The host remembers what that run has read, and reports
// its number once, when a stored write makes the result stale. The gateway decides whether and when the query runs again.

import { CallError } from '@instar/core'
import { target } from '../call/dispatch.js'
import type { Serving } from '../call/requests.js'
import { encodeValue } from '../codec/codec.js'
import type { CallRequest } from '../host-types.js'
import { isInRange, type ByteKey, type Layer } from '../state/layer.js'
import { allStates } from '../state/spaces.js'
import { Histories } from './history.js'
import { ReadIndex, type StateReads } from './read-index.js'
import { ReadSet, type QueryInput } from '../state/read-set.js'

/** The response to a call with a `watchId`. */
export interface WatchedRun {
  /** The query's encoded result. */
  readonly bytes: Uint8Array
  /** Changes when the state goes back. */
  readonly history: string
  /** The names of the headers that the query has read, sorted. */
  readonly headers: readonly string[]
  readonly inputs: readonly QueryInput[]
}

interface WatchedQueriesInit extends Pick<Serving, 'store' | 'simulations'> {
  readonly bytesMax: number
  readonly onStale: ((ids: readonly number[]) => void) | undefined
}

/** What has changed since a running query has taken its snapshot. */
interface Missed {
  readonly keys: Set<ByteKey>
  isEverything: boolean
}

const missedKeysMax = 1024
/** Stands for the list of members in the index. It lies among the states, so a reader of all keys reads it too. */
const membersKey = allStates.lower

/** Runs watched queries, and finds those that a write makes stale. */
export class WatchedQueries {
  readonly #init: WatchedQueriesInit
  readonly #index: ReadIndex
  readonly #histories: Histories
  readonly #running = new Set<Missed>()

  constructor(init: WatchedQueriesInit) {
    this.#init = init
    this.#index = new ReadIndex(init.bytesMax)
    this.#histories = new Histories(init.store, revision => init.simulations.chain.facades.has(revision))
  }

  /**
   * Runs a query with `call`, and returns an encoded {@link WatchedRun}.
   *
   * @throws CallError InvalidInput if the method is no query, Disallowed if it calls another peer, and the errors of `call`
   */
  async run(
    id: number,
    request: CallRequest,
    call: (request: CallRequest) => Promise<Uint8Array>
  ): Promise<Uint8Array> {
    const { name, kind } = target(this.#init.simulations.chain, request).method
    if (kind !== 'query')
      throw new CallError('InvalidInput', { message: `${name} is a ${kind}, and only a query can be watched` })
    const reads = new ReadSet()
    const missed: Missed = { keys: new Set(), isEverything: false }
    this.#running.add(missed)
    try {
      // Refuse afterwards. An error inside the query could be caught, or would count against an interceptor.
      const bytes = await call({ ...request, reads }).finally(() => assertLocal(name, reads))
      const { keys, ranges, headers, inputs } = reads
      if (inputs.has('members')) keys.add(membersKey)
      if (hasRead({ keys, ranges }, missed)) this.#init.onStale?.([id])
      else this.#index.add(id, { keys, ranges })
      const history = this.#histories.getOrCreate(request.revision)
      return encodeValue({ bytes, history, headers: [...headers].sort(), inputs: [...inputs] } satisfies WatchedRun)
    } finally {
      this.#running.delete(missed)
    }
  }

  /** Stops reporting on these runs. */
  forget(ids: readonly number[]): void {
    for (const id of ids) this.#index.delete(id)
  }

  /** Call it when queries can see a batch. */
  invalidateWritten({ entries }: Layer): void {
    if (this.#index.isEmpty && this.#running.size === 0) return
    this.#invalidate([...entries.keys()].filter(key => isInRange(allStates, key)))
  }

  invalidateMembers(): void {
    this.#invalidate([membersKey])
  }

  /** Call it when other code serves a version. */
  invalidateAll(): void {
    for (const missed of this.#running) missed.isEverything = true
    const ids = [...this.#index.ids()]
    this.forget(ids)
    if (ids.length > 0) this.#init.onStale?.(ids)
  }

  #invalidate(keys: readonly ByteKey[]): void {
    for (const missed of this.#running) {
      missed.isEverything ||= missed.keys.size + keys.length > missedKeysMax
      if (!missed.isEverything) for (const key of keys) missed.keys.add(key)
    }
    const stale: number[] = []
    for (const key of keys)
      for (const id of this.#index.findReaders(key)) {
        this.#index.delete(id)
        stale.push(id)
      }
    if (stale.length > 0) this.#init.onStale?.(stale)
  }
}

function hasRead({ keys, ranges }: StateReads, missed: Missed): boolean {
  const isRead = (key: ByteKey): boolean => keys.has(key) || ranges.some(range => isInRange(range, key))
  return missed.isEverything || [...missed.keys].some(isRead)
}

function assertLocal(method: string, { inputs }: ReadSet): void {
  if (!inputs.has('peers')) return
  const reason = 'it calls another peer'
  const message = `${method} cannot be watched, because ${reason}: watch the query at that peer, or copy its data with ctx.after`
  throw new CallError('Disallowed', { message, reason })
}
