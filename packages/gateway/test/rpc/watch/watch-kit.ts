import type { VersionRoute } from '@instar/core'
import { CallError } from '@instar/formats'
import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import { onTestFinished, vi } from 'vitest'
import { CallStatistics } from '../../../src/rpc/call-statistics.js'
import type { WatchRequest } from '../../../src/rpc/watch/subscription.js'
import { SubscriptionManager, type SubscriptionManagerInit } from '../../../src/rpc/watch/subscriptions.js'

export type WatchOptions = Partial<WatchRequest> & { readonly version?: number; readonly isSlow?: boolean }

/** Creates subscriptions for versions 1 to 3 of a class. Their clock ticks only when the test calls `tick`. */
export function createSubscriptions(init: Pick<SubscriptionManagerInit, 'host'> & Partial<SubscriptionManagerInit>) {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
  const entries = [1, 2, 3].map((version): VersionRoute => ({
    version,
    revision: version,
    chainId: '',
    className: 'Any',
    state: 'served'
  }))
  const used: number[] = []
  let monoMs = 0
  const record = new CallStatistics({
    newest: () => 3,
    onUse: version => used.push(version),
    monoMs: () => monoMs,
    wallMs: () => 0
  })
  const subscriptions = new SubscriptionManager({
    routes: () => ({ entries, served: [1, 3], newest: 3 }),
    record,
    now: () => 0,
    ...init
  })
  onTestFinished(() => {
    subscriptions.stop()
    vi.useRealTimers()
  })

  function watch(method: string, args: readonly unknown[] = [], { version = 1, isSlow, ...rest }: WatchOptions = {}) {
    const header = { version, className: 'Any', method, remainingMs: 5000 }
    const request = {
      caller: 'ada',
      account: 'ada',
      authorize: () => undefined,
      header,
      args: encodeValue(args),
      ...rest
    }
    /** All deliveries so far, in order: the plain value for a result, `{ reset: value }` for a reset, and the code for an error. */
    const seen: unknown[] = []
    let changed = Promise.withResolvers<undefined>()
    let readCount = 0
    const subscription = subscriptions.subscribe(request, () => {
      if (isSlow !== true) watcher.take()
    })
    const watcher = {
      seen,
      lastEventId: '',
      message: '',
      close: () => subscription.close(),
      take(): void {
        const delivery = subscription.take()
        if (delivery === undefined) return
        if (delivery instanceof CallError) {
          watcher.message = delivery.message
          seen.push(delivery.code)
        } else {
          const value = decodeValue(delivery.result.bytes)
          watcher.lastEventId = delivery.result.id
          seen.push(delivery.isReset ? { reset: value } : value)
        }
        changed.resolve(undefined)
        changed = Promise.withResolvers()
      },
      async next(): Promise<unknown> {
        if (readCount === seen.length) await changed.promise
        return seen[readCount++]
      }
    }
    return watcher
  }

  return {
    subscriptions,
    record,
    used,
    watch,
    setRoute: (version: number, route: Partial<VersionRoute>) => Object.assign(entries[version - 1] ?? {}, route),
    tick: (): void => {
      monoMs += 1000
      vi.advanceTimersByTime(1000)
    }
  }
}
