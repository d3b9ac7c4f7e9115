import type { VersionRoute } from '@instar/core'
import { CallError } from '@instar/formats'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { vi } from 'vitest'
import type { Subscribe, SubscriptionDelivery, WatchRequest } from '../src/rpc/watch/subscription.js'

interface FakeSubscription {
  readonly request: WatchRequest
  isClosed: boolean
  /** Sets the subscription's next delivery to a value or a `CallError`. It replaces a delivery that has not been taken yet. */
  push(value: unknown, options?: { id?: string; isReset?: boolean }): void
}

/** Creates subscriptions whose deliveries the test chooses. `opened(n)` waits for the subscription with that index. */
export function createFakeSubscriptions() {
  const all: FakeSubscription[] = []
  const subscribe: Subscribe = (request, onReady) => {
    const waiting: Array<SubscriptionDelivery | CallError> = []
    const fake: FakeSubscription = {
      request,
      isClosed: false,
      push(value, { id = 'a', isReset = false } = {}) {
        const wasReady = waiting.length > 0
        waiting[0] = value instanceof CallError ? value : { result: { id, bytes: encodeValue(value) }, isReset }
        if (!wasReady) onReady()
      }
    }
    all.push(fake)
    return { take: () => waiting.pop(), close: () => void (fake.isClosed = true) }
  }
  const opened = (index: number) => vi.waitUntil(() => all[index], { interval: 2, timeout: 30_000 })
  return { all, subscribe, opened }
}

/** Builds the routes for versions 1, 2 and so on. Each argument gives one version's contract revision and its state, which defaults to `served`. */
export function toRoutes(...versions: Array<[revision: number, state?: VersionRoute['state']]>) {
  const entries = versions.map(([revision, state = 'served'], at) => ({
    version: at + 1,
    className: 'Notes',
    chainId: '',
    state,
    ...(state === 'served' && { revision })
  }))
  return {
    routes: { entries, served: [1, versions.length] as const, newest: versions.length },
    contractIdOf: ({ version }: VersionRoute) => `${versions[version - 1]?.[0]}`.repeat(16)
  }
}
