// These tests check how a peer judges a new version's health during its trial. See also bad-releases.ts.

import { runInstar, type LocalPeer } from '@instar/cli/testing'
import { describe, expect, it } from 'vitest'
import { branch } from '../fixtures/branch.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { describeBadClass, describeBadProgram } from './bad-releases.js'
import {
  approveAndStartTrial,
  createSetCaller,
  elements,
  isPhase,
  publish,
  queryAllColors,
  start,
  untilPhase
} from './health-policy.js'

describe('a version that fails three of ten calls', () => {
  it('rolls back by itself, reports why, and no acknowledged call of either version is lost', async () => {
    const [peer] = await start('peer')
    const caller = await createSetCaller(peer!)
    const { o, so } = caller
    await Promise.all(elements.map(element => o.insert(element)))
    await publish(peer!, 'min-calls:20')
    await approveAndStartTrial(peer!)
    await Promise.all([o.insert(101), so.insertColor(102, 'red'), o.delete(19), so.delete(18)])
    const went = untilPhase(peer!, 'rolledBack')
    await queryAllColors(caller)
    const { running, versions, problems } = await went
    expect(running.version).toBe(1)
    const sentence = /\d+(\.\d)? % of its calls failed \(\d+ of \d+; before: 0 %\)/
    expect(versions.find(each => each.version === 2)?.reason).toMatch(sentence)
    expect(problems).toEqual([expect.stringMatching(sentence)])
    const left = await Promise.all([...elements, 101, 102].map(element => o.contains(element)))
    expect(left).toEqual([...elements.map(element => element < 18), true, true])
    expect(await o.size()).toBe(20)
  })

  it('is not tried again after a restart, and after two failures a third peer waits for its operator', async () => {
    const peers = await start('first', 'second', 'third')
    const [first, second, third] = peers as [LocalPeer, LocalPeer, LocalPeer]
    await publish(first, 'min-calls:20')
    await untilPhase(third, 'waiting')
    for (const peer of [first, second]) {
      await approveAndStartTrial(peer)
      await queryAllColors(await createSetCaller(peer))
      await untilPhase(peer, 'rolledBack')
    }
    await third.until('has heard of both', ({ peers: others }) =>
      others.every(each => each.versions.some(({ version, phase }) => version === 2 && phase === 'rolledBack'))
    )
    await first.kill()
    await first.start()
    expect(isPhase('rolledBack')(await first.status())).toBe(true)
    const health = async (peer: LocalPeer) =>
      (await peer.control.why()).versions[0]?.gates.find(each => each.gate === 'health')
    expect(await health(first)).toMatchObject({ open: false, reason: expect.stringMatching(/failed here/) as string })
    expect(await health(third)).toMatchObject({
      open: false,
      reason: expect.stringMatching(/failed at 2 of/) as string
    })
    await third.control.approve(2)
    await untilPhase(third, 'trial')
    expect((await third.status()).running.version).toBe(2)
    await third.control.rollBack(2)
    await untilPhase(third, 'rolledBack')
  })

  it('is put on hold during its trial if its policy says so, until the operator decides', async () => {
    const [peer] = await start('peer')
    await publish(peer!, 'idle-commit:1h,on-failure:hold', '5s')
    await approveAndStartTrial(peer!)
    await queryAllColors(await createSetCaller(peer!))
    const { problems } = await peer!.until('is held', status => isPhase('trial')(status) && status.problems.length > 0)
    expect(problems).toEqual([expect.stringMatching(/is on trial here and failed: .* `instar halt --local 2`/)])
    await peer!.control.approve(2)
    await untilPhase(peer!, 'committed')
    expect((await peer!.status()).problems).toEqual([])
  })
})

describe('a version that fails its probe, and is held on trial', () => {
  it('stops a third peer, which names the two peers that hold it, and is not called committed if it crashes', async () => {
    await createNetwork({ classes: [fixtureModule('counter')] })
    const peers = await network.startPeers(['first', 'second', 'third'])
    const [first, second, third] = peers as [LocalPeer, LocalPeer, LocalPeer]
    await network.upgrade(first, {
      modules: [fixtureModule('faulty/counter-cannot-read')],
      schedule: 'manual',
      stable: '10m',
      health: 'probe:value/1s,on-failure:hold'
    })
    await untilPhase(third, 'waiting')
    for (const peer of [first, second]) await approveAndStartTrial(peer)
    await third.until('has heard of both', status =>
      status.peers.every(({ versions }) => versions.some(({ hasFailed }) => hasFailed))
    )
    const [why] = (await third.control.why()).versions
    const gate = why?.gates.find(each => each.gate === 'health')
    expect(gate).toMatchObject({ open: false, reason: expect.stringContaining('failed at 2 of') as string })
    const { out } = await runInstar(['status', '--data', third.dataDirectory])
    expect(out.match(/v2 failed on trial/g)).toHaveLength(2)

    let killed: number | undefined
    const { problems } = await first.until('reports the crashes', ({ host: { pid }, problems }) => {
      if (pid !== undefined && pid !== killed) process.kill((killed = pid), 'SIGKILL')
      return problems.join().includes('keeps crashing')
    })
    expect(problems).toContainEqual(
      expect.stringContaining('Version 2 is on trial, and its host process keeps crashing')
    )
  })
})

describe('a caller', () => {
  it.each([
    ['with invalid input', 'min-calls:20', 'no number'],
    ['with errors, if the authors have signed with `--health off`', 'off', 0]
  ])('cannot make a trial fail %s', async (_, health, argument) => {
    const [peer] = await start('peer')
    await publish(peer!, health, '10s')
    const { client } = await createSetCaller(peer!)
    await approveAndStartTrial(peer!)
    const call = { className: 'ColorSet', version: 2, method: 'getColor', args: [argument], retry: false }
    for (let calls = 0; calls < 40; calls++)
      await expect(client.call(peer!.id, call)).rejects.toMatchObject({ name: 'CallError' })
    await untilPhase(peer!, 'committed')
  })
})

describe('a peer without calls', () => {
  it('commits after its idle time, and not before', async () => {
    const [peer] = await start('peer')
    await publish(peer!, 'idle-commit:4s', '0s')
    await approveAndStartTrial(peer!)
    const { versions } = await peer!.status()
    const trial = versions.find(each => each.version === 2)
    expect(trial?.reason).toMatch(/fewer than 20 calls have succeeded; it can be committed anyway 4 s after the switch/)
    const beganAt = Date.parse(trial!.since)
    const committed = await untilPhase(peer!, 'committed')
    expect(Date.parse(committed.versions.find(each => each.version === 2)!.since) - beganAt).toBeGreaterThanOrEqual(
      3990
    )
  })
})

// These trials are short, so a peer that notices a fault too late commits the bad release.
describeBadClass('long', 5, '15s')
describeBadProgram('long', 5, '15s')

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
