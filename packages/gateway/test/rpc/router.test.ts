import type { RoutingTable } from '@instar/core'
import { CallError, callErrorCodes, type CallErrorCode } from '@instar/formats'
import type { HostCallHeader } from '@instar/driver'
import { describe, expect, it } from 'vitest'
import { CallStatistics } from '../../src/rpc/call-statistics.js'
import { createRouter, type Router } from '../../src/rpc/router.js'

const routes: RoutingTable = {
  entries: [{ version: 1, chainId: 'c'.repeat(16), className: 'set', state: 'served', revision: 1 }],
  served: [1, 1],
  newest: 1
}
const header = { version: 1, className: 'set', method: 'size', seq: 0, doneBelow: 0, remainingMs: 100 }
const noBytes = new Uint8Array(0)
const call = { from: 'member' as const, signal: new AbortController().signal, remainingMs: 70 }

function setUp(answer: (header: HostCallHeader) => Promise<Uint8Array> = async () => noBytes) {
  const uses: number[] = []
  const pulls: unknown[] = []
  let time = 0
  const record = new CallStatistics({
    newest: () => 1,
    onUse: version => uses.push(version),
    monoMs: () => time,
    wallMs: () => time
  })
  const callsOfAlice = () => record.listRecentCallers(1)[0]?.calls ?? 0
  const router: Router = createRouter({
    routes: () => routes,
    host: { call: answer },
    record,
    onHigherVersion: (peer, version) => pulls.push([peer, version]),
    now: () => time
  })
  return { router, record, uses, callsOfAlice, pulls, advance: (ms: number) => (time += ms) }
}

describe('the router', () => {
  it('passes the authenticated caller and the remaining time to the host, and not the values in the header', async () => {
    const seen: HostCallHeader[] = []
    const { router } = setUp(async each => {
      seen.push(each)
      return noBytes
    })
    await router('alice', { ...header, caller: 'bob', revision: 9 }, noBytes, call)
    expect(seen).toEqual([{ ...header, caller: 'alice', revision: 1, remainingMs: 70 }])
  })

  it('refuses a call that has come through too many peers, and names the last ones', async () => {
    const reached: number[] = []
    const { router, record } = setUp(async each => {
      reached.push(each.hops ?? 0)
      return noBytes
    })
    const trail = '… → ring.next at …aaaaaaaa → ring.next at …bbbbbbbb'
    await router('alice', { ...header, hops: 32, trail }, noBytes, call)
    await expect(router('alice', { ...header, hops: 33, trail }, noBytes, call)).rejects.toMatchObject({
      code: 'TooManyHops',
      message: `set.size was called through 33 peers, at most 32 are allowed: ${trail} → set.size`,
      detail: { executed: 'no' }
    })
    expect(reached).toEqual([32])
    expect([...record.entries()].map(each => each.outcome)).toEqual(['ok', 'TooManyHops'])
  })

  it.each([
    ['Disallowed', true, 1, 1000],
    ['Disallowed', false, 1, undefined],
    ['Disallowed', true, 0, undefined],
    ['OutOfContract', true, 1, 1000],
    ['InvalidInput', true, 1, 1000],
    ['Failed', true, 1, undefined]
  ] as const)(
    'answers %s of provisional code (%s) after %i hops with the retry time %s',
    async (code, isProvisional, hops, retryAfterMs) => {
      const entries = routes.entries.map(each => (isProvisional ? { ...each, isProvisional } : each))
      const router = createRouter({
        routes: () => ({ ...routes, entries }),
        host: { call: () => Promise.reject(new CallError(code, { message: 'refused' })) },
        record: new CallStatistics({ newest: () => 1, monoMs: () => 0, wallMs: () => 0 }),
        now: () => 0
      })
      const error = (await router('alice', { ...header, hops }, noBytes, call).catch(
        (thrown: unknown) => thrown
      )) as CallError
      expect([error.code, error.detail.retryAfterMs]).toEqual([code, retryAfterMs])
    }
  )

  it('still counts the calls of a real version after calls of many invented ones', async () => {
    const { router, record } = setUp()
    for (let version = 2; version < 1000; version++)
      await router('stranger', { ...header, version }, noBytes, call).catch(() => undefined)
    await router('alice', header, noBytes, call)
    expect(record.countPerVersion()).toEqual({ 1: { calls: 1, disallowed: 0, errors: 0 } })
  })

  it('reports used and unknown versions at most once a second', async () => {
    const { router, uses, pulls, advance } = setUp()
    const above = (caller: string): Promise<unknown> =>
      router(caller, { ...header, version: 5 }, noBytes, call).catch((error: unknown) => error)
    for (const ms of [0, 500, 500]) {
      advance(ms)
      await router('alice', header, noBytes, call)
      await above('alice')
    }
    await above('bob')
    expect(uses).toEqual([1, 1])
    expect(pulls).toEqual([
      ['alice', 5],
      ['alice', 5],
      ['bob', 5]
    ])
  })

  it.each(['client', 'http'] as const)('fetches no documents from a caller of the kind %s', async from => {
    const { router, pulls } = setUp()
    await expect(router('alice', { ...header, version: 5 }, noBytes, { ...call, from })).rejects.toThrow('not known')
    expect(pulls).toEqual([])
  })

  it('counts only executed calls as use of a version', async () => {
    const codes = callErrorCodes.filter(code => code !== 'NotYet')
    let code: CallErrorCode | undefined
    const { router, uses, callsOfAlice, advance } = setUp(async () => {
      if (code !== undefined) throw new CallError(code, { message: code })
      return noBytes
    })
    const isUse = async (method = 'size'): Promise<boolean> => {
      const before = [uses.length, callsOfAlice()]
      advance(2000)
      await router('alice', { ...header, method }, noBytes, call).catch((error: unknown) => error)
      expect([uses.length - before[0]!, callsOfAlice() - before[1]!]).toEqual(
        uses.length > before[0]! ? [1, 1] : [0, 0]
      )
      return uses.length > before[0]!
    }
    expect(await isUse()).toBe(true)
    expect(await isUse('$contract')).toBe(false)
    expect(await isUse('$open')).toBe(false)
    const used: CallErrorCode[] = []
    for (code of codes) if (await isUse()) used.push(code)
    expect(used).toEqual(['OutOfContract', 'Failed', 'OutgoingCallInCommand', 'TooManyHops'])
    code = undefined
    await router('alice', { ...header, className: 'map' }, noBytes, call).catch((error: unknown) => error)
    expect(uses).toHaveLength(1 + used.length)
  })

  it('counts calls, disallowed calls and errors of each version', async () => {
    const outcomes = [undefined, 'Disallowed', 'OutOfContract', 'Upgrading'] as const
    let turn = 0
    const { router, record } = setUp(async () => {
      const code = outcomes[turn++]
      if (code !== undefined) throw new CallError(code, { message: code })
      return noBytes
    })
    for (const _ of outcomes) await router('alice', header, noBytes, call).catch((error: unknown) => error)
    expect(record.countPerVersion()).toEqual({ 1: { calls: 4, disallowed: 1, errors: 1 } })
  })

  it('turns other errors into call errors', async () => {
    const { router } = setUp(() => Promise.reject(new Error('pipe')))
    await expect(router('alice', header, noBytes, call)).rejects.toMatchObject({
      code: 'Failed',
      detail: { executed: 'unknown' }
    })
  })
})
