import type { Client } from '@instar/client'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { alarms } from '../fixtures/alarms/v1.js'
import { fixtureModule } from '../fixtures/modules.js'

let network: LocalNetwork
let peer: LocalPeer
let client: Client
beforeEach(async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('alarms/v1')] })
  peer = network.addPeer('one')
  await start()
})
afterEach(() => network.stop())

async function start(): Promise<void> {
  await peer.start()
  client = await network.client()
}

const at = (version: number) => client.object(alarms, peer.id, { version, deadlineMs: 60_000 })
const timer = async (...words: string[]) =>
  (await runInstar(['service', 'timers', ...words, '--data', peer.dataDirectory])).out
const reaches = (phase: string) =>
  peer.until(phase, ({ versions }) => versions.some(each => each.version === 2 && each.phase === phase))
const patiently = { timeout: 60_000 }

test('timers run once despite SIGKILL, call the contract that they name, and delay its retirement', async () => {
  await at(1).repeat('tick', 500)
  await network.upgrade(peer, { modules: [fixtureModule('alarms/v2')], retireAfter: '0s' })
  await reaches('committed')

  const names = Array.from({ length: 100 }, (_, i) => `alarm ${i}`)
  const rung = async () => (await at(2).rung()).filter(each => each.startsWith('alarm'))
  await Promise.all(names.map((name, i) => at(2).once(name, 10 * i)))
  await expect.poll(rung, patiently).not.toEqual([])
  await peer.kill()
  await start()
  const { needed } = await peer.until('only the recurring timer is left', ({ host }) => host.timers === 1)
  expect((await rung()).sort()).toEqual(names.sort())
  await expect.poll(async () => (await at(2).rung()).at(-1), patiently).toBe('tick at version 1')

  expect(needed[0]?.reason).toContain('timers of the object will call it')
  expect(await timer()).toMatch(/tick +ring +1 /)
  await at(2).cancel('tick')
  await peer.until('has retired version 1', ({ served }) => served?.[0] === 2)
})

test('the operator is told about timers whose version has reached its retirement date, and removes them', async () => {
  await at(1).once('tomorrow', 86_400_000)
  await network.upgrade(peer, { modules: [fixtureModule('alarms/v2')], deadline: '5s', retireBy: '10s' })
  await peer.until('reports the timer', ({ problems }) => problems.join().includes('timers of version 1 cannot run'))
  expect(await timer('--remove', '--at-version', '1')).toBe('Removed 1 timer.\n')
  await peer.until('reports it no more', ({ problems }) => !problems.join().includes('timers'))
})
