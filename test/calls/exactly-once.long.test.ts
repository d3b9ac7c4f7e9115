import { connect } from '@instar/client'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { createBreakableDialler } from '../fixtures/breakable-line.js'
import { counter } from '../fixtures/counter.js'
import { fixtureModule } from '../fixtures/modules.js'

let network: LocalNetwork
beforeEach(async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('counter')] })
})
afterEach(() => network.stop())

const deadlineMs = 60_000

/**
 * Starts a peer whose host process is killed once. The kill comes after the process has committed its n-th command, and before it sends the
 * answer.
 */
async function startDoomed(name: string, command: number): Promise<LocalPeer> {
  const peer = network.addPeer(name)
  await peer.start({ faults: `kill-host:after:command:${command}` })
  return peer
}

const hostRestarts = async (peer: LocalPeer) => (await peer.status()).host.restarts

describe('a command whose host was killed between commit and answer', () => {
  const places = [
    ['the first of its session', 1],
    ['a later one of its session', 3]
  ] as const
  test.each(places)('runs once and gets one answer if it is %s', async (_, count) => {
    const peer = await startDoomed('doomed', count)
    const client = await network.client()
    const object = client.object(counter, peer.id, { version: 1, deadlineMs })
    for (let i = 1; i <= count; i++) {
      expect(await hostRestarts(peer)).toBe(0)
      expect(await object.increment()).toBe(i)
    }
    expect(await hostRestarts(peer)).toBe(1)
    expect(await object.value()).toBe(count)
    expect(await object.increment()).toBe(count + 1)
    expect(client.counters).toMatchObject({ failed: 0, sessionsRenewed: 0 })
  })

  test('runs once among many concurrent commands, and each gets its own answer', async () => {
    const peer = await startDoomed('busy', 40)
    const client = await network.client()
    const object = client.object(counter, peer.id, { version: 1, deadlineMs })
    const answers = await Promise.all(Array.from({ length: 100 }, () => object.increment()))
    expect([...answers].sort((a, b) => a - b)).toEqual(Array.from({ length: 100 }, (_, i) => i + 1))
    expect(await hostRestarts(peer)).toBe(1)
    expect(await object.value()).toBe(100)
  })

  test('runs once if another peer made the call', async () => {
    const caller = network.addPeer('caller')
    await caller.start()
    const peer = await startDoomed('called', 1)
    const increment = { method: 'increment', args: [], timeoutMs: deadlineMs, peer: peer.id }
    expect(await caller.control.call(increment)).toMatchObject({ result: 1 })
    expect(await hostRestarts(peer)).toBe(1)
    expect(await caller.control.call(increment)).toMatchObject({ result: 2 })
  })
})

describe('a command whose answer was lost with the connection', () => {
  const places = [
    ['the first of its session', 0],
    ['a later one of its session', 2]
  ] as const
  test.each(places)(
    'runs once if it is %s and another program makes 1,050 calls before the connection is back',
    async (_, before) => {
      const peer = network.addPeer('called')
      await peer.start()
      const line = await createBreakableDialler()
      const client = await connect({ ticket: await network.clientTicket(), dialler: line })
      try {
        const object = client.object(counter, peer.id, { version: 1, deadlineMs })
        const other = await network.client()
        const value = () => other.object(counter, peer.id, { version: 1 }).value()
        // This call also confirms that the peer serves the version. Later the test drops all answers, and could not notice a refusal.
        expect(await value()).toBe(0)
        for (let i = 1; i <= before; i++) expect(await object.increment()).toBe(i)
        line.loseAnswersFrom('increment')
        const answer = object.increment()
        await vi.waitFor(async () => expect(await value()).toBe(before + 1), { timeout: deadlineMs })
        line.break()
        const call = () => other.call(peer.id, { method: 'increment', args: [] })
        for (let i = 0; i < 21; i++) await Promise.all(Array.from({ length: 50 }, call))
        line.repair()
        expect(await answer).toBe(before + 1)
        expect(await value()).toBe(before + 1 + 1050)
      } finally {
        await client.close()
      }
    }
  )
})
