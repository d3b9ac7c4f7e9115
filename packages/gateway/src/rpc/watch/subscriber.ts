import { hash, randomUUID } from 'node:crypto'
import { CallError, toCallerNameSeenByService } from '@instar/formats'
import type { WatchedQueryResult } from '@instar/simulator-runtime/peer'
import type { CallerQuota } from '../../access/quota.js'
import type { Subscription, SubscriptionDelivery, WatchRequest, WatchResult } from './subscription.js'

/** A finished run of a watched query. */
export interface FinishedQueryRun extends WatchResult, Pick<WatchedQueryResult, 'headers' | 'inputs'> {
  /** The run's sequence number. A later run has a higher number, and has seen a state that is at least as new. */
  readonly number: number
  /** Combines the result's `id` with a hash of its value. Runs with the same digest have the same result. */
  readonly digest: string
}

/** A failure of a subscription, with all its retries. It lasts until the next result. */
export interface SubscriptionFailure {
  /** Whether the failure has counted towards the health of the running code. */
  isCounted: boolean
  /** Whether the query worked before a switch, and then failed although no write had touched its data. */
  isCausedBySwitch: boolean
}

/** The quotas and callbacks that all subscribers of a peer share. */
export interface SubscriberInit {
  readonly count: CallerQuota
  readonly memory: CallerQuota
  /** Returns an error if the caller may not call the query now. */
  readonly checkAccess: (request: WatchRequest) => CallError | undefined
  readonly onEnd: (subscriber: Subscriber) => void
}

/** The server-side state of one subscription: its newest delivery, its access check and its share of the quotas. */
export class Subscriber implements Subscription {
  readonly request: WatchRequest
  /** A key that is equal for subscribers with the same version, method and arguments. */
  readonly query: string
  /** A unique key that `toSharingKey` returns if this subscriber cannot share query runs with others. */
  readonly ownKey = randomUUID()
  /** What has happened since the newest result: nothing, only a switch, or a write to its data. Without a result, it is `outdated` too. */
  resultAge: 'current' | 'beforeSwitch' | 'outdated' = 'outdated'
  failure: SubscriptionFailure | undefined
  readonly #init: SubscriberInit
  readonly #onReady: () => void
  readonly #firstRun: number
  #next: FinishedQueryRun | CallError | undefined
  #offered: Pick<FinishedQueryRun, 'number' | 'digest'> | undefined
  #takenId: string | undefined
  #takenDigest: string | undefined
  #heldBytes = 0
  #isEnded = false
  #isClosed = false

  /** @param firstRun the number of the next run. Results of earlier runs are ignored, because they may lack the caller's own last write. */
  constructor(request: WatchRequest, onReady: () => void, firstRun: number, init: SubscriberInit) {
    const { version, chainId, className, method } = request.header
    // Copy the arguments, because they can be a view that keeps a much larger buffer alive.
    this.request = { ...request, args: new Uint8Array(request.args) }
    this.#init = init
    this.#firstRun = firstRun
    this.#onReady = onReady
    this.query = JSON.stringify([version, chainId, className, method, hash('sha256', request.args, 'base64')])
    this.#takenId = request.lastEventId
  }

  get hasResult(): boolean {
    return this.#offered !== undefined
  }

  get isEnded(): boolean {
    return this.#isEnded
  }

  /** Charges the subscription to the quotas. Returns an error if it exceeds a quota, or if the caller has no access. */
  reserve(): CallError | undefined {
    const { count, checkAccess } = this.#init
    count.add(this.request.account, 1)
    return checkAccess(this.request) ?? count.errorIfExceeded(this.request.account) ?? this.#chargeMemory(0)
  }

  /**
   * Returns a key made of the query and the inputs that this run has read, such as headers. Subscribers with the same key can share the
   * run's result.
   */
  toSharingKey({ headers, inputs }: FinishedQueryRun): string {
    if (inputs.includes('random')) return this.ownKey
    const { caller, headers: list = [] } = this.request
    const values = headers.map(name => list.filter((_, at) => at % 2 === 1 && list[at - 1]?.toLowerCase() === name))
    return (
      this.query + JSON.stringify([inputs.includes('caller') && toCallerNameSeenByService(caller), headers, values])
    )
  }

  /**
   * Makes this run's result the subscriber's next delivery, replacing any pending one. Does nothing if the subscriber was already offered
   * the same result or a newer one.
   */
  offer(run: FinishedQueryRun): void {
    const before = this.#offered
    if (this.#isEnded || run.number < (before?.number ?? this.#firstRun)) return
    this.#offered = { number: run.number, digest: run.digest }
    this.resultAge = 'current'
    this.failure = undefined
    if (run.digest === before?.digest) return
    const rejection = this.#chargeMemory(run.bytes.byteLength)
    if (rejection === undefined) this.#setNext(run)
    else this.fail(rejection)
  }

  fail(error: CallError): void {
    if (this.#isEnded) return
    this.#end()
    // The request stays in memory until the caller takes the error, so it still counts towards the memory quota.
    this.#chargeMemory(0)
    this.#setNext(error)
  }

  take(): SubscriptionDelivery | CallError | undefined {
    const next = this.#next
    this.#next = undefined
    if (next instanceof CallError) this.close()
    if (next === undefined || next instanceof CallError) return next
    const rejection = this.#init.checkAccess(this.request)
    if (rejection !== undefined) {
      this.close()
      return rejection
    }
    // The value has changed and then changed back while the subscriber was busy, so there is nothing to deliver.
    if (next.digest === this.#takenDigest) return undefined
    const isReset = this.#takenId !== undefined && this.#takenId !== next.id
    this.#takenId = next.id
    this.#takenDigest = next.digest
    return { result: next, isReset }
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#next = undefined
    if (!this.#isEnded) this.#end()
    this.#init.count.add(this.request.account, -1)
    this.#init.memory.add(this.request.account, -this.#heldBytes)
  }

  #setNext(next: FinishedQueryRun | CallError): void {
    const isNotified = this.#next !== undefined
    this.#next = next
    if (!isNotified) this.#onReady()
  }

  /**
   * Charges the arguments and the newest result to the memory quota. A result is charged until the next one arrives, because it can stay in
   * the send buffer that long.
   */
  #chargeMemory(resultBytes: number): CallError | undefined {
    const { account, args } = this.request
    const bytes = args.byteLength + resultBytes
    this.#init.memory.add(account, bytes - this.#heldBytes)
    this.#heldBytes = bytes
    return this.#init.memory.errorIfExceeded(account)
  }

  #end(): void {
    this.#isEnded = true
    this.#init.onEnd(this)
  }
}
