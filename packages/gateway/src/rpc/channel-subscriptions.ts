import { CallError, toCallerName, type Verdict } from '@instar/formats'
import {
  decodeSubscribeBody,
  decodeSubscriptionNumbers,
  encodeSubscriptionUpdate,
  pullMethod,
  subscriptionsPerMessageMax,
  unwatchMethod,
  watchMethod,
  type CallHeader,
  type Cancellation
} from '@instar/rpc'
import type { AuthenticatedCaller } from '../access/access.js'
import type { Subscribe, Subscription, SubscriptionDelivery } from './watch/subscription.js'

/** A reply batches several updates only up to this size, so that it does not delay the replies to commands. */
const replyBytesMax = 256 * 1024

/** Whether {@link ChannelSubscriptions} handles the calls of this method. */
export function isSubscriptionMethod(method: string): boolean {
  return method === pullMethod || method === watchMethod || method === unwatchMethod
}

/**
 * The server side of all subscriptions on one RPC channel. The caller fetches results by long polling: they are taken only when it sends a
 * `$pull` call. So a slow channel needs no queue, and all idle subscriptions together count as one running call.
 */
export class ChannelSubscriptions {
  readonly #subscribe: Subscribe
  readonly #identify: () => AuthenticatedCaller | CallError
  readonly #open = new Map<number, Subscription>()
  /** The subscriptions that have a result or an error ready, oldest first. */
  readonly #ready = new Set<number>()
  /**
   * The functions that wake the pending long-poll calls. The key is `pull` for the `$pull` call, and the subscription number for each
   * `$watch` call.
   */
  readonly #waiting = new Map<number | 'pull', () => void>()
  /** The update that did not fit into the last reply. */
  #leftOver: Uint8Array | undefined
  #isClosed = false

  /** @param identify checks the channel's current credential */
  constructor(subscribe: Subscribe, identify: () => AuthenticatedCaller | CallError) {
    this.#subscribe = subscribe
    this.#identify = identify
  }

  /** Handles a `$watch`, `$pull` or `$unwatch` call of an admitted caller. @throws CallError */
  async handle(
    identity: AuthenticatedCaller,
    header: CallHeader,
    body: Uint8Array,
    signal: Cancellation
  ): Promise<Uint8Array> {
    this.#assertActive(signal)
    if (header.method === watchMethod) return this.#watch(identity, header, body, signal)
    if (header.method === pullMethod) return this.#pull(signal)
    for (const number of unwrapVerdict(decodeSubscriptionNumbers(body))) this.#end(number)
    return new Uint8Array()
  }

  /** Ends all subscriptions, and fails the waiting calls. Idempotent. */
  close(): void {
    this.#isClosed = true
    for (const number of this.#open.keys()) this.#end(number)
    this.#waiting.get('pull')?.()
  }

  async #watch(
    identity: AuthenticatedCaller,
    header: CallHeader,
    body: Uint8Array,
    signal: Cancellation
  ): Promise<Uint8Array> {
    const { number, method, args, lastEventId } = unwrapVerdict(decodeSubscribeBody(body))
    if (this.#open.has(number))
      throw new CallError('InvalidInput', { message: `subscription ${number} is open already` })
    const { className, version, chainId, remainingMs } = header
    const subscription = this.#subscribe(
      {
        caller: identity.caller,
        account: toQuotaAccount(identity),
        args,
        lastEventId,
        header: { className, version, chainId, method, remainingMs },
        authorize: () => this.#authorize(identity)
      },
      () => this.#onReady(number)
    )
    this.#open.set(number, subscription)
    try {
      for (;;) {
        await this.#wait(number, signal)
        this.#assertActive(signal)
        if (this.#open.get(number) !== subscription) throw createClosingError()
        const first = subscription.take()
        if (first instanceof CallError) throw first
        if (first !== undefined) return encodeDelivery(number, first)
      }
    } catch (thrown) {
      if (this.#open.get(number) === subscription) this.#end(number)
      throw thrown
    }
  }

  /**
   * Checks that the channel still belongs to the caller that subscribed. Otherwise a caller whose credential was revoked could keep its
   * subscriptions alive by sending another credential in a new hello.
   */
  #authorize({ caller }: AuthenticatedCaller): AuthenticatedCaller['token'] | CallError {
    const identity = this.#identify()
    if (identity instanceof CallError) return identity
    if (identity.caller === caller) return identity.token
    return new CallError('NotAdmitted', { message: 'The credential of the caller has changed: subscribe again.' })
  }

  #onReady(number: number): void {
    const wakeWatch = this.#waiting.get(number)
    if (wakeWatch !== undefined) return wakeWatch()
    this.#ready.add(number)
    this.#waiting.get('pull')?.()
  }

  async #pull(signal: Cancellation): Promise<Uint8Array> {
    for (;;) {
      if (this.#waiting.has('pull')) throw new CallError('InvalidInput', { message: 'another pull is waiting already' })
      const updates = this.#takeUpdates()
      if (updates.length > 0) return Buffer.concat(updates)
      await this.#wait('pull', signal)
      this.#assertActive(signal)
    }
  }

  #takeUpdates(): Uint8Array[] {
    const updates = this.#leftOver === undefined ? [] : [this.#leftOver]
    let bytes = this.#leftOver?.length ?? 0
    this.#leftOver = undefined
    for (const number of this.#ready) {
      if (bytes >= replyBytesMax || updates.length === subscriptionsPerMessageMax) break
      this.#ready.delete(number)
      const delivery = this.#open.get(number)?.take()
      if (delivery === undefined) continue
      if (delivery instanceof CallError) this.#end(number)
      const update = encodeDelivery(number, delivery)
      bytes += update.length
      if (bytes > replyBytesMax && updates.length > 0) this.#leftOver = update
      else updates.push(update)
    }
    return updates
  }

  #end(number: number): void {
    this.#open.get(number)?.close()
    this.#open.delete(number)
    this.#ready.delete(number)
    this.#waiting.get(number)?.()
  }

  #wait(key: number | 'pull', signal: Cancellation): Promise<void> {
    return new Promise(resolve => {
      const wake = (): void => {
        this.#waiting.delete(key)
        signal.removeEventListener('abort', wake)
        resolve()
      }
      this.#waiting.set(key, wake)
      signal.addEventListener('abort', wake)
    })
  }

  #assertActive(signal: Cancellation): void {
    if (this.#isClosed || signal.aborted) throw createClosingError()
  }
}

/**
 * Returns the account under which quotas count a caller. A client can create any number of peer ids, so its id cannot be the account.
 * Instead, all clients with the same token share one account, and all clients without a token share another.
 */
function toQuotaAccount({ caller, kind, token }: AuthenticatedCaller): string {
  if (kind === 'member') return caller
  // Use the account name that the token also has over HTTP, so that one limit covers the token's HTTP and libp2p subscriptions together.
  return token === undefined ? 'public' : toCallerName({ kind: 'http', token: token.name })
}

function encodeDelivery(number: number, delivery: SubscriptionDelivery | CallError): Uint8Array {
  if (delivery instanceof CallError) return encodeSubscriptionUpdate({ number, outcome: delivery })
  const { result, isReset } = delivery
  return encodeSubscriptionUpdate({ number, outcome: { id: result.id, bytes: result.bytes, isReset } })
}

function unwrapVerdict<T>(message: Verdict<T>): T {
  if (message.verdict === 'accept') return message.value
  throw new CallError('InvalidInput', { message: message.detail })
}

function createClosingError(): CallError {
  return new CallError('Unreachable', { message: 'the subscription or its connection is closing' })
}
