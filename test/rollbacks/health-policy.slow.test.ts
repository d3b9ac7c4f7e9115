// These tests check how a peer judges a new version's health during its trial. See also bad-releases.ts.

import type { LocalPeer } from '@instar/local-network'
import { describe, expect, it } from 'vitest'
import { branch } from '../fixtures/branch.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { askAll, callerOf, elements, publish, start, takeUp, untilPhase } from './health-policy.js'

describe('a version that fails three of ten calls', () => {
  it('rolls back by itself, reports why, and no acknowledged call of either version is lost', async () => {
    const [peer] = await start('peer')
    const caller = await callerOf(peer!)
    const { o, so } = caller
    await Promise.all(elements.map(element => o.insert(element)))
    await publish(peer!, 'min-calls:20')
    await takeUp(peer!)
    await Promise.all([o.insert(101), so.insertColor(102, 'red'), o.delete(19), so.delete(18)])
    const went = untilPhase(peer!, 'rolledBack')
    await askAll(caller)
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
