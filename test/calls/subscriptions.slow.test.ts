// Subscriptions with the real runtime and a real database, in one process.

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CallError, type Token } from '@instar/formats'
import type { HostCallHeader } from '@instar/driver'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { encodeValue } from '../../packages/simulator-runtime/src/codec/index.js'
import {
  command,
  defineClass,
  defineContract,
  Failed,
  query,
  type ObjectContext
} from '../../packages/simulator-runtime/src/index.js'
import { createTestObject, type TestObjectInit } from '../../packages/simulator-runtime/src/testing/index.js'
import * as twins from '../../packages/simulator-runtime/test/fixtures/twins.js'
import type { SubscriptionManagerInit } from '../../packages/gateway/src/rpc/watch/subscriptions.js'
import { createSubscriptions } from '../../packages/gateway/test/rpc/watch/watch-kit.js'

const plain = query(z.tuple([]), z.unknown())
const notes = defineContract('Notes', {
  put: command(z.tuple([z.string(), z.string()]), z.void()),
  get: query(z.tuple([z.string()]), z.string()),
  newest: plain,
  held: plain,
  mine: plain,
  dice: plain,
  login: plain,
  memberCount: plain,
  remote: plain
})
let whileReading = (): Promise<unknown> => Promise.resolve()

class Notes {
  constructor(readonly ctx: ObjectContext) {}
  put(key: string, text: string): Promise<void> {
    return this.ctx.state.put(key, text)
  }
  async get(key: string): Promise<string> {
    const text = (await this.ctx.state.get<string, string>(key)) ?? ''
    if (text === 'bug') throw new Error(`a bug in the call of ${this.ctx.caller}`)
    if (text.startsWith('bug for') && text.endsWith(this.ctx.caller)) throw new Error('a bug')
    return text
  }
  newest() {
    return this.ctx.state.values({ gt: 'n', lt: 'o', reverse: true, limit: 2 }).all()
  }
  async held() {
    await whileReading()
    return this.get('a')
  }
  async mine() {
    return `${this.ctx.caller} ${await this.get('a')}`
  }
  async dice() {
    return (await this.get('a')) + this.ctx.randomUUID()
  }
  login() {
    if (this.ctx.now() > 100) throw new Failed('expired')
    return 'valid'
  }
  memberCount() {
    return this.ctx.members(notes).length
  }
  remote() {
    return this.ctx
      .peer('other', notes)
      .get('a')
      .catch(() => 'caught')
  }
}

const notesClass = defineClass(notes, Notes)
const brokenNotesClass = defineClass(
  notes,
  class extends Notes {
    override async get(key: string): Promise<string> {
      throw new Error(`a new bug with ${await super.get(key)}`)
    }
  }
)

async function serve(
  versions: TestObjectInit['versions'] = [notesClass, notesClass],
  init: Partial<SubscriptionManagerInit> = {}
) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-watch-'))
  const clock = { nowMs: 0 }
  const runs: HostCallHeader[] = []
  /** The failed runs, and how many of them count towards the version's health. */
  const errors = { all: 0, counted: 0 }
  let switching: Promise<unknown> | undefined
  const object = await createTestObject({
    versions,
    directory,
    keepBefore: true,
    overrides: {
      now: () => clock.nowMs,
      outgoing: () => Promise.resolve(encodeValue('far')),
      onStale: ids => kit.subscriptions.invalidate(ids)
    }
  })
  onTestFinished(async () => {
    await object.close()
    await rm(directory, { recursive: true })
  })
  const kit = createSubscriptions({
    ...init,
    forgetRuns: ids => object.host.forgetRuns(ids),
    host: {
      async call(header, args, signal) {
        if (header.watchId !== undefined) runs.push(header)
        await switching
        const { className: _any, ...request } = header
        return object.host.call({ ...request, args, signal }).catch((thrown: unknown) => {
          errors.all++
          if (header.takeJudged?.('error') ?? true) errors.counted++
          throw thrown
        })
      }
    }
  })
  const switchBy = async (change: Promise<unknown>): Promise<void> => {
    await (switching = change)
    kit.subscriptions.invalidate('all')
  }
  return { ...kit, object, clock, runs, errors, switchBy, put: object.at(1, notes).put }
}

const nextOfAll = (watchers: ReadonlyArray<{ next(): Promise<unknown> }>) =>
  Promise.all(watchers.map(each => each.next()))

describe('a watched query', () => {
  it('runs again only after a write to a key that it has read, even an absent one', async () => {
    const { watch, put, runs } = await serve()
    const a = watch('get', ['a'])
    expect(await a.next()).toBe('')
    await put('b', 'other')
    await put('a', 'one')
    expect(await a.next()).toBe('one')
    expect(runs).toHaveLength(2)
  })

  it('depends only on the part of a range that it has read', async () => {
    const { watch, put, runs } = await serve()
    const newest = watch('newest')
    expect(await newest.next()).toEqual([])
    await put('n3', '3')
    expect(await newest.next()).toEqual(['3'])
    await put('n2', '2')
    expect(await newest.next()).toEqual(['3', '2'])
    await put('n1', '1')
    await put('o', 'beyond')
    await put('n4', '4')
    expect(await newest.next()).toEqual(['4', '3'])
    expect(runs).toHaveLength(4)
  })

  it('notices a write between its snapshot and its read', async () => {
    const { watch, put } = await serve()
    let writing: Promise<void> | undefined
    whileReading = () => (writing ??= put('a', 'late'))
    const held = watch('held')
    expect([await held.next(), await held.next()]).toEqual(['', 'late'])
  })

  it('follows the members and the time', async () => {
    const { watch, object, clock, tick, runs } = await serve()
    const [count, login] = [watch('memberCount'), watch('login')]
    expect(await nextOfAll([count, login])).toEqual([1, 'valid'])
    object.setMembers(notes, [{ id: 'self' }, { id: 'other' }])
    clock.nowMs = 101
    tick()
    expect(await nextOfAll([count, login])).toEqual([2, 'Failed'])
    expect(runs).toHaveLength(4)
  })

  it('must be a query that calls no other peer', async () => {
    const { watch, object } = await serve()
    const refused = [watch('put', ['a', 'x']), watch('$open'), watch('remote'), watch('get', [1])]
    expect(await nextOfAll(refused)).toEqual(['InvalidInput', 'UnknownMethod', 'Disallowed', 'InvalidInput'])
    expect(await object.at(1, notes).get('a')).toBe('')
  })

  it.each([
    ['get', ['a'], 1],
    ['mine', [], 2],
    ['dice', [], 3]
  ])('shares the runs of %s only between callers that it cannot tell apart', async (method, args, count) => {
    const { watch, put, runs } = await serve()
    const watchers = ['ada', 'ada', 'bob'].map(caller => watch(method, args, { caller }))
    expect(new Set(await nextOfAll(watchers)).size).toBe(count)
    await put('a', 'one')
    expect(new Set(await nextOfAll(watchers)).size).toBe(count)
    expect(runs).toHaveLength(2 * count)
  })
})

describe('a subscription', () => {
  it('gets the writes of another version, before and after the upgrade, and ends with Retired', async () => {
    const { watch, object, switchBy, setRoute, tick, used } = await serve([twins.v1, twins.v2()])
    await object.introduce(2)
    const both = [watch('all'), watch('painted', ['blue'], { version: 2 })] as const
    await nextOfAll(both)
    await object.at(1, twins.numbers).insert(1)
    expect(await nextOfAll(both)).toEqual([[1], [1]])
    await switchBy(object.upgrade())
    await object.at(2, twins.colours).paint(2, 'blue')
    expect((await nextOfAll(both)).map(String)).toEqual(['1,2', '1,2'])
    used.length = 0
    setRoute(1, { state: 'retired' })
    tick()
    expect(await both[0].next()).toBe('Retired')
    expect(used).toEqual([2])
  })

  it('gets a reset after a rollback to a copy, also with an equal value, and also if it reconnects later', async () => {
    const { watch, object, put, switchBy } = await serve()
    const [a, b] = [watch('get', ['a']), watch('get', ['b'])]
    await nextOfAll([a, b])
    const { lastEventId } = a
    await switchBy(object.upgrade())
    await put('a', 'lost')
    expect(await a.next()).toBe('lost')
    await switchBy(object.restart())
    expect(await watch('get', ['a'], { lastEventId }).next()).toBe('lost')
    await switchBy(object.rollBack(1, 'copy'))
    expect(await nextOfAll([a, b])).toEqual([{ reset: '' }, { reset: '' }])
    await switchBy(object.upgrade())
    expect(await watch('get', ['a'], { lastEventId }).next()).toEqual({ reset: '' })
    expect(await watch('get', ['a'], { lastEventId: a.lastEventId }).next()).toBe('')
  })

  it('ends with NotYet when its version is taken back, and the retry gets a reset when that returns without its data', async () => {
    const { watch, object, switchBy } = await serve([twins.v1, twins.v2()])
    await object.introduce(2)
    await object.at(2, twins.colours).paint(1, 'red')
    const colour = watch('colourOf', [1], { version: 2 })
    expect(await colour.next()).toBe('red')
    await switchBy(object.withdraw(2))
    expect(await colour.next()).toBe('NotYet')
    await switchBy(object.introduce(2))
    const retry = watch('colourOf', [1], { version: 2, lastEventId: colour.lastEventId })
    expect(await retry.next()).toEqual({ reset: 'blue' })
  })

  it('outlasts a bug on trial, and ends at a bug in committed code without quoting another caller', async () => {
    const { watch, put, setRoute, runs } = await serve()
    const both = [watch('get', ['a']), watch('get', ['a'], { caller: 'bob' })] as const
    await nextOfAll(both)
    setRoute(1, { isProvisional: true })
    await put('a', 'bug')
    await expect.poll(() => runs.length).toBeGreaterThan(3)
    await put('a', 'repaired')
    expect(await nextOfAll(both)).toEqual(['repaired', 'repaired'])
    setRoute(1, { isProvisional: undefined as never })
    await put('a', 'bug')
    expect(await nextOfAll(both)).toEqual(['OutOfContract', 'OutOfContract'])
    expect(both.map(each => each.message.includes('ada'))).toEqual([true, false])
  })

  it('counts a failure once for the health, whichever side retries', async () => {
    const { watch, object, put, setRoute, switchBy, errors } = await serve()
    const tab = watch('get', ['a'])
    await tab.next()
    setRoute(1, { isProvisional: true })
    await switchBy(object.upgrade())
    await put('a', 'fine')
    await tab.next()
    await put('a', 'bug')
    await expect.poll(() => errors.all).toBeGreaterThan(1)
    tab.close()
    const { lastEventId } = tab
    for (const options of [{ lastEventId }, { lastEventId }, {}])
      expect(await watch('get', ['a'], options).next()).toBe('OutOfContract')
    expect(errors.counted).toBe(1)
    await watch('get', ['a'], { lastEventId, caller: 'bob', account: 'bob' }).next()
    expect(errors.counted).toBe(2)
  })

  it('counts a timeout of its first run once, although the client retries', async () => {
    let counted = 0
    const call = ({ takeJudged }: HostCallHeader) => {
      if (takeJudged?.('error') ?? true) counted++
      return Promise.reject(new CallError('DeadlineExceeded', { message: 'hangs' }))
    }
    const { watch, record } = createSubscriptions({ host: { call } })
    for (let i = 0; i < 3; i++) await watch('get', ['a']).next()
    expect([counted, record.countPerVersion()[1]?.errors]).toEqual([1, 1])
  })

  it.each([
    ['each retry', 'no write', undefined, true],
    ['each retry', 'a write to another key', 'b', true],
    ['one failure', 'a write to its key', 'a', false]
  ])('counts %s if its query stops working after a switch and %s', async (_count, _write, key, countsAll) => {
    const { watch, object, put, setRoute, subscriptions, errors } = await serve([notesClass, brokenNotesClass])
    await watch('get', ['a']).next()
    setRoute(1, { isProvisional: true })
    await object.upgrade()
    // The peer sends the commands that have waited for the switch before it reruns the queries.
    if (key !== undefined) await put(key, 'written')
    subscriptions.invalidate('all')
    await expect.poll(() => errors.all).toBeGreaterThan(2)
    expect(errors.counted).toBe(countsAll ? errors.all : 1)
  })

  it('outlasts a bug that concerns only another member of its group', async () => {
    const { watch, put } = await serve()
    const both = [watch('get', ['a']), watch('get', ['a'], { caller: 'bob' })]
    await nextOfAll(both)
    await put('a', 'bug for ada')
    expect(await nextOfAll(both)).toEqual(['OutOfContract', 'bug for ada'])
  })

  it('ends without a run if its method has just crashed the host', async () => {
    const crash = new CallError('OutOfContract', { message: 'crashed', executed: 'unknown' })
    const { watch, subscriptions } = createSubscriptions({ host: { call: () => Promise.reject(crash) } })
    expect(new Set(await nextOfAll([1, 2, 3].map(key => watch('get', [key]))))).toEqual(new Set(['OutOfContract']))
    expect(subscriptions.counts()).toEqual({ open: 0, runs: 1 })
  })

  it('keeps only the newest result for a slow subscriber, and counts only ten successful reruns for the health', async () => {
    const { watch, put, runs, record } = await serve()
    const [slow, fast] = [watch('get', ['a'], { isSlow: true }), watch('get', ['a'])]
    await fast.next()
    for (let i = 1; i <= 15; i++) await put('a', `${i}`).then(() => fast.next())
    slow.take()
    slow.take()
    expect(slow.seen).toEqual(['15'])
    await watch('get', ['a'], { lastEventId: fast.lastEventId }).next()
    expect(runs.filter(each => each.takeJudged?.('success') ?? true)).toHaveLength(1 + 10)
    expect(runs.at(-1)?.takeJudged?.('error')).toBe(true)
    expect(record.countPerVersion()[1]?.calls).toBe(1)
  })

  it('checks the access before the first run, before each delivery, and while it is idle', async () => {
    const { watch, put, tick, runs } = await serve()
    let token: Token | CallError = { name: 'shop', key: '', expires: '', methods: ['get'] }
    const options = { authorize: () => token }
    const [a, b, other] = [watch('get', ['a'], options), watch('get', ['b'], options), watch('mine', [], options)]
    expect(await nextOfAll([a, b, other])).toEqual(['', '', 'NotAdmitted'])
    expect(runs).toHaveLength(2)
    token = new CallError('NotAdmitted', { message: 'revoked' })
    await put('a', 'secret')
    expect(await a.next()).toBe('NotAdmitted')
    tick()
    expect(await b.next()).toBe('NotAdmitted')
  })

  it('counts after its failure until the caller takes the error', async () => {
    const { watch, put } = await serve(undefined, { watchLimits: { subscriptionsMax: 4, memoryBytesMax: 200 } })
    const [unread, read] = [watch('get', ['a'], { isSlow: true }), watch('get', ['a'])]
    await read.next()
    await put('a', 'x'.repeat(101))
    expect(await read.next()).toBe('Busy')
    expect(await nextOfAll([watch('get', ['b']), watch('get', ['b'])])).toEqual(['', 'Busy'])
    unread.take()
    expect(await unread.next()).toBe('Busy')
    expect(await watch('get', ['b']).next()).toBe('')
  })

  it('is bounded for each caller and each peer, in number and in size', async () => {
    const { watch, put } = await serve(undefined, { watchLimits: { subscriptionsMax: 2, memoryBytesMax: 200 } })
    const open = (account: string) => watch('get', ['a'], { account })
    const ada = open('ada')
    expect(await nextOfAll([ada, open('ada')])).toEqual(['', 'Busy'])
    expect(await nextOfAll([open('bob'), open('cyd')])).toEqual(['', 'Busy'])
    ada.close()
    const cyd = open('cyd')
    expect(await cyd.next()).toBe('')
    await put('a', 'x'.repeat(101))
    expect(await cyd.next()).toBe('Busy')
  })
})
