import { setTimeout as delay } from 'node:timers/promises'
import { CallError, toCallError } from '@instar/formats'
import pLimit from 'p-limit'
import type { CallHeader } from '../call/call-header.js'
import type { Channel, RequestOptions } from '../channel/channel.js'
import {
  decodeSubscriptionUpdates,
  encodeSubscribeBody,
  encodeSubscriptionNumbers,
  pullMethod,
  subscriptionsPerMessageMax,
  unwatchMethod,
  watchMethod,
  type EncodedWatchEvent,
  type SubscribeBody,
  type SubscriptionUpdate
} from './messages.js'

/** A query to watch over one channel. */
interface ChannelSubscription extends Omit<SubscribeBody, 'number'> {
  readonly header: Pick<CallHeader, 'className' | 'version' | 'chainId' | 'remainingMs'>
  /** Ends the subscription. */
  readonly signal: AbortSignal
  readonly onEvent: (event: EncodedWatchEvent) => void
}

/**
 * The maximum number of `$watch` calls in flight. Each counts as a running call until its first result, so this limit leaves most of the
 * caller's quota for commands.
 */
const pendingWatchesMax = 64
const busyRetryDelayMs = 50
/**
 * The call header of `$pull` and `$unwatch`. It names no class, because the peer does not route these calls. Its deadline is the longest
 * possible one. A shorter deadline is unnecessary, because the channel's pings detect a dead peer.
 */
const unroutedHeader = { className: '', version: 1, seq: 0, doneBelow: 0, remainingMs: 0xffffffff }

/** The caller's end of all subscriptions of one channel. One outstanding `$pull` fetches the updates of all of them. */
export class ChannelSubscriber {
  readonly #channel: Pick<Channel, 'request'>
  readonly #receivers = new Map<number, (outcome: SubscriptionUpdate['outcome']) => void>()
  readonly #limit = pLimit(pendingWatchesMax)
  /** The ended subscriptions that the next `$unwatch` reports. */
  readonly #closedSubscriptions: number[] = []
  #pulling: AbortController | undefined
  #lastNumber = 0

  constructor(channel: Pick<Channel, 'request'>) {
    this.#channel = channel
  }

  /** Opens a subscription, and resolves after its first event. `ended` resolves with the error that later ends the subscription. @throws CallError */
  subscribe(query: ChannelSubscription): Promise<{ readonly ended: Promise<CallError> }> {
    const deadlineMs = performance.now() + query.header.remainingMs
    return this.#limit(() => this.#open(query, Math.ceil(deadlineMs - performance.now())))
  }

  async #open(
    { header, signal, onEvent, ...opening }: ChannelSubscription,
    remainingMs: number
  ): Promise<{ ended: Promise<CallError> }> {
    const number = (this.#lastNumber = (this.#lastNumber + 1) % 2 ** 32)
    const body = encodeSubscribeBody({ ...opening, number })
    const ended = Promise.withResolvers<CallError>()
    const onAbort = (): void => receive(new CallError('Unreachable', { message: 'the subscription was closed here' }))
    const receive = (outcome: SubscriptionUpdate['outcome']): void => {
      if (!this.#receivers.has(number)) return
      if (!(outcome instanceof CallError)) return onEvent(outcome)
      signal.removeEventListener('abort', onAbort)
      this.#close(number)
      ended.resolve(outcome)
    }
    // An update from a pending `$pull` can arrive before the reply to `$watch`. Buffer the update until the first result, which that reply
    // contains, has been delivered.
    let early: SubscriptionUpdate['outcome'] | undefined
    this.#receivers.set(number, outcome => (early = coalesceUpdates(early, outcome)))
    signal.addEventListener('abort', onAbort)
    try {
      const call = { ...header, method: watchMethod, seq: 0, doneBelow: 0, remainingMs }
      for (const { outcome } of toUpdates(await this.#channel.request(call, body, { signal }))) receive(outcome)
    } catch (thrown) {
      receive(toCallError(thrown))
      throw thrown
    }
    if (early !== undefined) receive(early)
    if (this.#receivers.has(number)) {
      this.#receivers.set(number, receive)
      if (this.#pulling === undefined) void this.#pull()
    }
    return { ended: ended.promise }
  }

  async #pull(): Promise<void> {
    const { signal } = (this.#pulling = new AbortController())
    try {
      while (!signal.aborted)
        for (const { number, outcome } of toUpdates(await this.#request(pullMethod, new Uint8Array(), { signal })))
          this.#receivers.get(number)?.(outcome)
    } catch (thrown) {
      if (signal.aborted) return
      this.#pulling = undefined
      // The failed `$pull` may have lost updates, so all subscriptions end with its error.
      for (const receive of this.#receivers.values()) receive(toCallError(thrown))
    }
  }

  #close(number: number): void {
    this.#receivers.delete(number)
    if (this.#closedSubscriptions.push(number) === 1) setImmediate(() => this.#sendUnwatch())
    if (this.#receivers.size > 0) return
    this.#pulling?.abort()
    this.#pulling = undefined
  }

  #sendUnwatch(): void {
    // Ignore errors. The request fails only if the channel has ended or the caller is not admitted, and in both cases the serving peer ends
    // the subscriptions itself.
    while (this.#closedSubscriptions.length > 0)
      this.#request(
        unwatchMethod,
        encodeSubscriptionNumbers(this.#closedSubscriptions.splice(0, subscriptionsPerMessageMax))
      ).catch(() => undefined)
  }

  /** Sends a request, and retries it while the peer responds `Busy` because other calls use up the caller's quota. */
  async #request(method: string, body: Uint8Array, options?: RequestOptions): Promise<Uint8Array> {
    for (;;)
      try {
        return await this.#channel.request({ ...unroutedHeader, method }, body, options)
      } catch (thrown) {
        if (toCallError(thrown).code !== 'Busy') throw thrown
        await delay(busyRetryDelayMs)
      }
  }
}

/** Merges an unread update with the next one. The newer update wins, except that an unread error stays and an unread reset flag carries over. */
export function coalesceUpdates<Outcome extends SubscriptionUpdate['outcome']>(
  unread: Outcome | undefined,
  next: Outcome
): Outcome | EncodedWatchEvent {
  if (unread instanceof CallError) return unread
  return unread?.isReset === true && !(next instanceof CallError)
    ? { id: next.id, bytes: next.bytes, isReset: true }
    : next
}

function toUpdates(reply: Uint8Array): readonly SubscriptionUpdate[] {
  const updates = decodeSubscriptionUpdates(reply)
  if (updates.verdict === 'accept') return updates.value
  throw new CallError('OutOfContract', { message: `the reply of the peer cannot be read: ${updates.detail}` })
}
