import { setTimeout as sleep } from 'node:timers/promises'

/** A round should take about this long, because commands wait behind its queries. */
const roundMs = 50
const roundSizeMax = 64
const restMsMax = 250
/** After this time, a round stops waiting for runs that do not block the host. */
const patienceMs = 200
/** The number of such runs that a lane can leave behind. */
const slowRunsMax = 16

/** A query that waits for its run. */
interface Queued {
  readonly method: string
  readonly account: string
}

interface RunQueueInit<T> {
  /** Must not reject. */
  readonly run: (item: T) => Promise<void>
  /** Resolves when the host has responded to a trivial call. */
  readonly pingHost: () => Promise<void>
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

/** The waiting items of each account. The first account has the next turn. */
type Lane<T> = Map<string, Set<T>>

/**
 * Paces the runs of watched queries, so that they never starve commands. Runs go to the host in rounds, and each round is followed by a
 * rest of the same length. Each method has its own lane, in which the accounts take turns.
 */
export class RunQueue<T extends Queued> {
  readonly #init: RunQueueInit<T>
  readonly #lanes = new Map<string, Lane<T>>()

  constructor(init: RunQueueInit<T>) {
    this.#init = init
  }

  /** An item that already waits keeps its place. */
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
    // Let the caller add the other items of the same write or request.
    await Promise.resolve()
    for (let size = 1; lane.size > 0;) {
      const begunMs = now()
      const isPatient = runningCount >= slowRunsMax
      const items = takeTurns(lane, size)
      runningCount += items.length
      const round = Promise.all(items.map(item => run(item).finally(() => runningCount--)))
      await (isPatient ? round : this.#awaitWhileBusy(round))
      const elapsedMs = Math.max(now() - begunMs, 1)
      size = Math.max(1, Math.min(Math.floor((items.length * roundMs) / elapsedMs), 2 * items.length, roundSizeMax))
      await sleep(Math.min(elapsedMs, restMsMax))
    }
    this.#lanes.delete(method)
  }

  /** A query that waits for another service must not delay the rest of its lane. */
  async #awaitWhileBusy(round: Promise<unknown>): Promise<void> {
    let timer: NodeJS.Timeout | undefined
    const idle = new Promise(resolve => (timer = setTimeout(() => resolve(this.#init.pingHost()), patienceMs)))
    await Promise.race([round, idle])
    clearTimeout(timer)
  }
}

function takeTurns<T>(lane: Lane<T>, count: number): T[] {
  const taken: T[] = []
  // The loop also visits the accounts that it moves to the end.
  for (const [account, items] of lane) {
    const item = items.values().next().value as T
    items.delete(item)
    lane.delete(account)
    if (items.size > 0) lane.set(account, items)
    if (taken.push(item) === count) break
  }
  return taken
}
