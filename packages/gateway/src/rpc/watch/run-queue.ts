import { setTimeout as sleep } from 'node:timers/promises'

/** The target duration of one round of queries. It is short, because commands wait behind the round's queries. */
const roundMs = 50
const roundSizeMax = 64
const roundDelayMsMax = 250
/** After this time, the next round may start without waiting for slow runs, provided that they do not block the host. */
const slowRunTimeoutMs = 200
/**
 * The maximum number of slow runs of one method that may be in flight. At this limit, the method's queue waits for each round (batch of
 * runs) to finish before it starts the next.
 */
const slowRunsMax = 16

/** A query that waits for its run. */
interface QueuedQuery {
  readonly method: string
  readonly account: string
}

interface QueryRunQueueInit<T> {
  /** Runs one query. Must not reject. */
  readonly run: (item: T) => Promise<void>
  /** Resolves when the host has responded to a trivial call. */
  readonly pingHost: () => Promise<void>
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

/** The waiting items of one method, grouped by account. Accounts are served round-robin, and the first one is next. */
type Lane<T> = Map<string, Set<T>>

/**
 * Rate-limits the runs of watched queries, so that they never starve commands. Runs go to the host in batches, called rounds, and each
 * round is followed by a delay of the same length. Each method has its own queue, called a lane, which serves the accounts round-robin.
 */
export class QueryRunQueue<T extends QueuedQuery> {
  readonly #init: QueryRunQueueInit<T>
  readonly #lanes = new Map<string, Lane<T>>()

  constructor(init: QueryRunQueueInit<T>) {
    this.#init = init
  }

  /** Queues an item. An item that is already queued keeps its position. */
  add(item: T): void {
    const { method, account } = item
    const lane = this.#lanes.get(method) ?? new Map<string, Set<T>>()
    lane.set(account, (lane.get(account) ?? new Set<T>()).add(item))
    if (!this.#lanes.has(method)) void this.#drain(method, lane)
  }

  delete(item: T): void {
    const lane = this.#lanes.get(item.method)
    const items = lane?.get(item.account)
    items?.delete(item)
    if (items?.size === 0) lane?.delete(item.account)
  }

  async #drain(method: string, lane: Lane<T>): Promise<void> {
    const { run, now } = this.#init
    let runningCount = 0
    this.#lanes.set(method, lane)
    // Yield once, so that all queries that one write or request triggers are queued before the first round starts.
    await Promise.resolve()
    for (let size = 1; lane.size > 0;) {
      const begunMs = now()
      const mustAwaitRound = runningCount >= slowRunsMax
      const items = takeRoundRobin(lane, size)
      runningCount += items.length
      const round = Promise.all(items.map(item => run(item).finally(() => runningCount--)))
      await (mustAwaitRound ? round : this.#awaitWhileBusy(round))
      const elapsedMs = Math.max(now() - begunMs, 1)
      size = Math.max(1, Math.min(Math.floor((items.length * roundMs) / elapsedMs), 2 * items.length, roundSizeMax))
      await sleep(Math.min(elapsedMs, roundDelayMsMax))
    }
    this.#lanes.delete(method)
  }

  /**
   * Waits for a round (a batch of query runs) to finish. After a timeout, it pings the host, and stops waiting as soon as the host
   * responds. So a query that merely waits for another service does not delay the other queued runs of its method.
   */
  async #awaitWhileBusy(round: Promise<unknown>): Promise<void> {
    let timer: NodeJS.Timeout | undefined
    const idle = new Promise(resolve => (timer = setTimeout(() => resolve(this.#init.pingHost()), slowRunTimeoutMs)))
    await Promise.race([round, idle])
    clearTimeout(timer)
  }
}

function takeRoundRobin<T>(lane: Lane<T>, count: number): T[] {
  const taken: T[] = []
  // Round-robin: an account that still has items is moved to the end of the map, where this loop visits it again.
  for (const [account, items] of lane) {
    const item = items.values().next().value as T
    items.delete(item)
    lane.delete(account)
    if (items.size > 0) lane.set(account, items)
    if (taken.push(item) === count) break
  }
  return taken
}
