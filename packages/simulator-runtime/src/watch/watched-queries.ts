// Implements the host's side of subscriptions to query results. The gateway gives each run of a watched query an id. The host records which
// keys that run has read. When a stored write makes the result stale, the host reports the id, once. The gateway then decides whether and
// when the query runs again.

import { CallError } from '@instar/formats'
import { resolveCallTarget } from '../call/dispatch.js'
import type { HostComponents } from '../call/request-environment.js'
import { encodeValue } from '../codec/codec.js'
import type { HostCallRequest } from '../host-types.js'
import { isKeyInRange, type ByteKey, type WriteLayer } from '../state/write-layer.js'
import { allStatesKeyRange } from '../state/key-spaces.js'
import { recordClockReads } from './clock-reads.js'
import { SubscriptionHistoryIds } from './history-ids.js'
import { type KeysAndRangesRead, QueryReadIndex } from './read-index.js'
import { QueryReadSet, type QueryDependency } from '../state/read-set.js'

/** The response to a call with a `watchId`. */
export interface WatchedQueryResult {
  /** The query's encoded result. */
  readonly bytes: Uint8Array
  /**
   * A random id that changes when the state is rolled back or restored. A new id tells subscribers that the state has returned to an
   * earlier point.
   */
  readonly history: string
  /** The names of the headers that the query has read, sorted. */
  readonly headers: readonly string[]
  readonly inputs: readonly QueryDependency[]
}

interface WatchedQueryTrackerInit extends Pick<HostComponents, 'store' | 'simulations'> {
  readonly bytesMax: number
  readonly onStale: ((ids: readonly number[] | 'all') => void) | undefined
}

/** The keys that were written since a running query took its snapshot. */
interface ConcurrentWrites {
  readonly keys: Set<ByteKey>
  isEverything: boolean
}

const missedKeysMax = 1024
/**
 * A pseudo key that stands for the member list: a query that uses the members is recorded as having read this key. The key lies inside the
 * key range of the states on purpose. A query with too many reads is recorded as having read that whole range, and must also become stale
 * when the members change.
 */
const membersKey = allStatesKeyRange.lower

/** Runs watched queries, and finds those that a write makes stale. */
export class WatchedQueryTracker {
  readonly #init: WatchedQueryTrackerInit
  readonly #index: QueryReadIndex
  readonly #histories: SubscriptionHistoryIds
  readonly #running = new Set<ConcurrentWrites>()
  /** The keys that were written since the code last changed. Undefined after `missedKeysMax` writes: every key then counts as written. */
  #writtenSinceSwitch: ByteKey[] | undefined = []

  constructor(init: WatchedQueryTrackerInit) {
    this.#init = init
    this.#index = new QueryReadIndex(init.bytesMax)
    this.#histories = new SubscriptionHistoryIds(init.store, revision => init.simulations.chain.facades.has(revision))
  }

  /**
   * Runs a query with `call`, and returns an encoded {@link WatchedQueryResult}.
   *
   * @throws CallError InvalidInput if the method is not a query, Disallowed if it calls another peer, and the errors of `call`
   */
  async run(
    id: number,
    request: HostCallRequest,
    call: (request: HostCallRequest) => Promise<Uint8Array>
  ): Promise<Uint8Array> {
    const { name, kind } = resolveCallTarget(this.#init.simulations.chain, request).method
    if (kind !== 'query')
      throw new CallError('InvalidInput', { message: `${name} is a ${kind}, and only a query can be watched` })
    const reads = new QueryReadSet()
    const missed: ConcurrentWrites = { keys: new Set(), isEverything: false }
    this.#running.add(missed)
    try {
      // A watched query must not call other peers. Throw that error only after the query has ended. Inside the query, the author's code
      // could catch the error, or a simulation object that forwards the query would be blamed for it.
      const bytes = await recordClockReads(reads, () => call({ ...request, reads })).finally(() =>
        assertNoPeerCalls(name, reads)
      )
      const { keys, ranges, headers, inputs } = reads
      if (inputs.has('members')) keys.add(membersKey)
      if (hasRead({ keys, ranges }, missed)) this.#init.onStale?.([id])
      else this.#index.add(id, { keys, ranges })
      const history = this.#histories.getOrCreate(request.revision)
      return encodeValue({
        bytes,
        history,
        headers: [...headers].sort(),
        inputs: [...inputs]
      } satisfies WatchedQueryResult)
    } catch (thrown) {
      const written = { keys: new Set(this.#writtenSinceSwitch), isEverything: this.#writtenSinceSwitch === undefined }
      if (!(thrown instanceof CallError) || !hasRead(reads, written)) throw thrown
      throw new CallError(thrown.code, { ...thrown.detail, hasReadNewData: true })
    } finally {
      this.#running.delete(missed)
    }
  }

  /** Stops tracking these runs, so that they are no longer reported as stale. */
  forget(ids: readonly number[]): void {
    for (const id of ids) this.#index.delete(id)
  }

  /** Reports a query run as stale if it has read a key that this batch writes. Call this method once the batch is visible to queries. */
  invalidateWritten({ entries }: WriteLayer): void {
    if (this.#index.isEmpty && this.#running.size === 0 && this.#writtenSinceSwitch === undefined) return
    this.#invalidate([...entries.keys()].filter(key => isKeyInRange(allStatesKeyRange, key)))
  }

  invalidateMembers(): void {
    this.#invalidate([membersKey])
  }

  /** Reports all runs as stale. Call it when the code that serves a version changes. */
  invalidateAll(): void {
    for (const missed of this.#running) missed.isEverything = true
    const ids = [...this.#index.ids()]
    this.forget(ids)
    this.#writtenSinceSwitch = []
    if (ids.length > 0) this.#init.onStale?.('all')
  }

  #invalidate(keys: readonly ByteKey[]): void {
    if ((this.#writtenSinceSwitch?.length ?? 0) + keys.length > missedKeysMax) this.#writtenSinceSwitch = undefined
    this.#writtenSinceSwitch?.push(...keys)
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

function hasRead({ keys, ranges }: KeysAndRangesRead, missed: ConcurrentWrites): boolean {
  const isRead = (key: ByteKey): boolean => keys.has(key) || ranges.some(range => isKeyInRange(range, key))
  return missed.isEverything || [...missed.keys].some(isRead)
}

function assertNoPeerCalls(method: string, { inputs }: QueryReadSet): void {
  if (!inputs.has('peers')) return
  const reason = 'it calls another peer'
  const message = `${method} cannot be watched, because ${reason}: watch the query at that peer, or copy its data with ctx.after`
  throw new CallError('Disallowed', { message, reason })
}
