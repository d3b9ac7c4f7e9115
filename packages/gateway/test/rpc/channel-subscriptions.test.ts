import { CallError } from '@instar/formats'
import { Channel, createTransportPair, QueryWatcher, type EncodedWatchEvent, type WatchedCall } from '@instar/rpc'
import { expect, onTestFinished, test } from 'vitest'
import type { AuthenticatedCaller } from '../../src/access/access.js'
import { ChannelSubscriptions } from '../../src/rpc/channel-subscriptions.js'
import type { Subscribe, SubscriptionDelivery, WatchRequest } from '../../src/rpc/watch/subscription.js'

/** A watcher and a peer with a real channel between them. The test sets the results of the peer's query. */
class Link {
  readonly open = new Map<WatchRequest, (delivery: SubscriptionDelivery | CallError) => void>()
  readonly requests: WatchRequest[] = []
  readonly watcher = new QueryWatcher({
    reach: async () => ({
      channel: this.channel.open ? this.channel : (this.channel = this.#connect())
    }),
    chainIdAt: () => undefined
  })
  current: SubscriptionDelivery | CallError = result('a')
  who: AuthenticatedCaller = { caller: 'ann', kind: 'member' }
  takes = 0
  channel = this.#connect()

  constructor() {
    onTestFinished(() => this.watcher.close())
  }

  watch(query: Partial<WatchedCall> = {}): AsyncGenerator<EncodedWatchEvent, undefined> {
    return this.watcher.watch({
      peers: () => ['peer'],
      at: () => ({ className: 'set', version: 1 }),
      method: 'list',
      args: Buffer.from('x'),
      remainingMs: 20_000,
      lastEventId: undefined,
      signal: new AbortController().signal,
      ...query
    })
  }

  /** Resolves when the peer has sent the delivery to all subscribers. */
  async publish(delivery: SubscriptionDelivery | CallError): Promise<void> {
    const takes = this.takes + this.open.size
    this.current = delivery
    for (const offer of this.open.values()) offer(delivery)
    await expect.poll(() => this.takes).toBeGreaterThanOrEqual(takes)
  }

  send(method: string, ...body: number[]): Promise<Uint8Array> {
    return this.channel.request(
      { className: 'set', version: 1, method, seq: 0, doneBelow: 0, remainingMs: 5000 },
      Uint8Array.from(body)
    )
  }

  #connect(): Channel {
    const [near, far] = createTransportPair()
    const served = new ChannelSubscriptions(
      (...input) => this.#subscribe(...input),
      () => this.who
    )
    const peer = new Channel({
      transport: far,
      onCall: (header, body, { cancellation }) => served.handle(this.who, header, body, cancellation)
    })
    void peer.closed.then(() => served.close())
    return new Channel({ transport: near })
  }

  #subscribe(request: WatchRequest, onReady: () => void): ReturnType<Subscribe> {
    const unread: Array<SubscriptionDelivery | CallError> = []
    const offer = (delivery: SubscriptionDelivery | CallError): void => {
      if (unread.push(delivery) === 1) onReady()
    }
    this.requests.push(request)
    this.open.set(request, offer)
    queueMicrotask(() => offer(this.current))
    return {
      take: () => {
        this.takes++
        return unread.splice(0).at(-1)
      },
      close: () => void this.open.delete(request)
    }
  }
}

function result(text: string, id = 'first', isReset = false): SubscriptionDelivery {
  return { result: { id, bytes: Buffer.from(text) }, isReset }
}

async function next(events: AsyncIterator<EncodedWatchEvent, undefined>): Promise<string | undefined> {
  const { value } = await events.next()
  return value && `${value.isReset ? 'reset ' : ''}${Buffer.from(value.bytes).toString()}`
}

test('a slow loop gets only the newest result, and keeps the reset of a skipped one', async () => {
  const link = new Link()
  const events = link.watch()
  expect(await next(events)).toBe('a')
  for (const each of [result('b'), result('c', 'second', true), result('a', 'second')]) await link.publish(each)
  expect(await next(events)).toBe('reset a')
})

test.each(['NotYet', 'OutOfContract'] as const)(
  'after a broken channel, the watcher retries a temporary %s beyond its deadline, passes the last id, and skips the equal result',
  async code => {
    const link = new Link()
    const events = link.watch({ remainingMs: 200 })
    await next(events)
    const second = next(events)
    link.current = new CallError(code, { message: 'on trial', retryAfterMs: 100 })
    link.channel.abort('killed')
    await expect.poll(() => link.requests.length).toBeGreaterThan(4)
    link.current = result('a')
    await expect.poll(() => [...link.open.keys()].map(each => each.lastEventId)).toEqual(['first'])
    await link.publish(result('b'))
    expect(await second).toBe('b')
  }
)

test.each(['Retired', 'Failed', 'NotAdmitted'] as const)('%s ends the loop after the last result', async code => {
  const link = new Link()
  const events = link.watch()
  await next(events)
  await link.publish(result('b'))
  await link.publish(new CallError(code, { message: 'no more' }))
  expect(await next(events)).toBe('b')
  await expect(next(events)).rejects.toMatchObject({ code, message: 'no more' })
  expect(link.open.size).toBe(0)
})

test('the deadline limits the wait for the first result', async () => {
  const link = new Link()
  link.current = new CallError('NotYet', { message: 'starting', retryAfterMs: 10_000 })
  await expect(next(link.watch({ remainingMs: 200 }))).rejects.toBeInstanceOf(CallError)
})

test.each(['a break', 'the signal', 'close'])(
  '%s ends the subscription at both ends, and leaves no running call',
  async how => {
    const link = new Link()
    const controller = new AbortController()
    for await (const _ of link.watch({ signal: controller.signal })) {
      if (how === 'a break') break
      setImmediate(() => (how === 'close' ? link.watcher.close() : controller.abort()))
    }
    await expect.poll(() => [link.open.size, link.channel.counters().pending]).toEqual([0, 0])
  }
)

test('2,000 idle subscriptions are one running call, and all get the next result', async () => {
  const link = new Link()
  const all = Array.from({ length: 2000 }, () => link.watch())
  await Promise.all(all.map(next))
  expect(link.channel.counters().pending).toBe(1)
  await link.publish(result('b'))
  expect(new Set(await Promise.all(all.map(next)))).toEqual(new Set(['b']))
  link.watcher.close()
  await expect.poll(() => link.open.size).toBe(0)
})

test('results that exceed one frame together arrive in several', async () => {
  const link = new Link()
  const all = [link.watch(), link.watch(), link.watch()]
  await Promise.all(all.map(next))
  const sizes = [100_000, 4 * 1024 * 1024, 1]
  for (const [i, offer] of [...link.open.values()].entries()) offer(result('x'.repeat(sizes[i]!)))
  expect((await Promise.all(all.map(next))).map(each => each?.length)).toEqual(sizes)
})

test('the peer refuses malformed bodies, a number that is in use, and a second pull', async () => {
  const link = new Link()
  const events = link.watch()
  await next(events)
  const calls = [
    link.send('$watch', 0, 0, 0, 2, 9),
    link.send('$watch', 0, 0, 0, 1, 0, 0),
    link.send('$unwatch', 1),
    link.send('$pull')
  ]
  await Promise.all(calls.map(call => expect(call).rejects.toMatchObject({ code: 'InvalidInput' })))
  await link.publish(result('b'))
  expect(await next(events)).toBe('b')
})

test('another credential on the same channel does not keep a subscription alive', async () => {
  const link = new Link()
  await next(link.watch())
  expect(link.requests[0]?.authorize()).toBeUndefined()
  link.who = { caller: 'bob', kind: 'client' }
  expect(link.requests[0]?.authorize()).toMatchObject({ code: 'NotAdmitted' })
})
