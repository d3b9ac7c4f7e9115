import type { Json } from '@instar/formats'
import { runInstar, type LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

const call = async (peer: LocalPeer, method: string, ...args: Json[]) =>
  (await peer.control.call({ method, args, timeoutMs: 60_000 })).result
const untilBooked = (peer: LocalPeer, fee: string) =>
  expect.poll(() => call(peer, 'booked'), { timeout: 60_000 }).toContain(fee)

test('a member that has not approved an upgrade gets the calls that fit, and a timer outlives its contract', async () => {
  await createNetwork({ classes: [fixtureModule('till/v1')] })
  const [ada, ben] = (await network.startPeers(['ada', 'ben'])) as [LocalPeer, LocalPeer]
  const atBen = (...words: string[]) => runInstar([...words, '--data', ben.dataDirectory])
  await atBen('peer', 'policy', 'ask', 'on')
  await call(ada, 'subscribe', { price: 1 })
  await network.upgrade(ada, { modules: [fixtureModule('till/v2')], stable: '0s', retireAfter: '1s' })
  // The list must not fail while one host replaces another.
  while ((await ada.status()).floor !== 2) expect(await ada.control.timers(1)).toMatchObject([{ name: 'fee' }])

  await call(ada, 'bookAt', ben.id, { price: 200 })
  await call(ada, 'send', ben.id, { price: 300 })
  await call(ada, 'send', ben.id, { price: 400, note: '!' })
  await ben.until('names the waiting call', ({ warnings = [] }) =>
    /calls of peer .* wait, because a call of book needs version 2.*asks its operator/.test(warnings.join())
  )
  await ada.until('says why', ({ warnings = [] }) =>
    /call of book gets `NotYet`.*asks its operator/.test(warnings.join())
  )
  expect(await call(ben, 'booked')).toEqual(['2 dollars', '3 dollars'])

  await atBen('peer', 'approve', '2')
  await untilBooked(ben, '400 cents!')
  await ben.until('has no waiting call', ({ warnings = [] }) => !warnings.join().includes('calls of peer'))
  const { problems } = await ada.until('retires version 1', ({ served }) => served?.[0] === 2)
  expect(problems).toEqual([])
  expect((await runInstar(['service', 'timers', '--data', ada.dataDirectory])).out).toMatch(/fee +book +2 /)
  await untilBooked(ada, '100 cents')
})
