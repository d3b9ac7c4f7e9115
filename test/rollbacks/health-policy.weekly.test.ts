// These tests check which real calls a peer counts in a trial. test/storm/trials.slow.test.ts varies the health policy.

import { colorSet, intSet } from '@instar/examples'
import type { LocalPeer } from '@instar/cli/testing'
import { describe, expect, it } from 'vitest'
import { branch } from '../fixtures/branch.js'
import { fixtureModule, intSetModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

const elements = Array.from({ length: 20 }, (_, i) => i)

async function start(): Promise<LocalPeer> {
  await createNetwork({ classes: [intSetModule(1)] })
  const [peer] = (await network.startPeers(['peer'])) as [LocalPeer]
  await peer.until('serves', ({ served }) => served !== undefined)
  return peer
}

const untilPhase = (peer: LocalPeer, phase: string) =>
  peer.until(`is ${phase}`, ({ versions }) => versions.some(each => each.version === 2 && each.phase === phase))

const publish = (via: LocalPeer, stable: string) =>
  network.upgrade(via, {
    modules: [fixtureModule('faulty/twin-fails-often')],
    schedule: 'manual',
    stable,
    health: 'min-calls:20',
    retireAfter: '1h'
  })

async function approveAndStartTrial(peer: LocalPeer): Promise<void> {
  await peer.until('serves version 2', ({ served }) => served?.[1] === 2)
  await peer.control.approve(2)
  await untilPhase(peer, 'trial')
}

async function createSetCaller(peer: LocalPeer) {
  const client = await network.client()
  return {
    client,
    o: client.object(intSet, peer.id, { version: 1, deadlineMs: 30_000 }),
    so: client.object(colorSet, peer.id, { version: 2, deadlineMs: 2000 })
  }
}

describe('a version that fails three of ten calls', () => {
  it('rolls back by itself, reports why, and no acknowledged call of either version is lost', async () => {
    const peer = await start()
    const { o, so } = await createSetCaller(peer)
    await Promise.all(elements.map(element => o.insert(element)))
    await publish(peer, '10m')
    await approveAndStartTrial(peer)
    await Promise.all([o.insert(101), so.insertColor(102, 'red'), o.delete(19), so.delete(18)])
    const went = untilPhase(peer, 'rolledBack')
    await Promise.allSettled(elements.map(element => so.getColor(element)))
    const { running, versions, problems } = await went
    expect(running.version).toBe(1)
    const sentence = /\d+(\.\d)? % of its calls failed \(\d+ of \d+; before: 0 %\)/
    expect(versions.find(each => each.version === 2)?.reason).toMatch(sentence)
    expect(problems).toEqual([expect.stringMatching(sentence)])
    const left = await Promise.all([...elements, 101, 102].map(element => o.contains(element)))
    expect(left).toEqual([...elements.map(element => element < 18), true, true])
    expect(await o.size()).toBe(20)
  })
})

it('a caller cannot make a trial fail with invalid input', async () => {
  const peer = await start()
  await publish(peer, '10s')
  const { client } = await createSetCaller(peer)
  await approveAndStartTrial(peer)
  const call = { className: 'ColorSet', version: 2, method: 'getColor', args: ['no number'], retry: false }
  for (let calls = 0; calls < 40; calls++)
    await expect(client.call(peer.id, call)).rejects.toMatchObject({ name: 'CallError' })
  await untilPhase(peer, 'committed')
})

it('commits a version although some calls had failed before the upgrade', async () => {
  await createNetwork({ classes: [fixtureModule('branch-bad')] })
  const [peer] = (await network.startPeers(['peer'])) as [LocalPeer]
  const object = (await network.client()).object(branch, peer.id, { version: 1 })
  await object.balance()
  await expect(object.deposit(1)).rejects.toMatchObject({ code: 'OutOfContract' })
  await network.upgrade(peer, {
    modules: [fixtureModule('branch-v2')],
    schedule: 'eager',
    stable: '2s'
  })
  expect((await untilPhase(peer, 'committed')).problems).toEqual([])
})
