// Stories of the order of a roll-out: which peer goes first, for which peer the others say that they wait, and what the plan has predicted.
import { expect, it } from 'vitest'
import { createController } from './control.js'
import type { StormStep } from './steps.js'
import { explainVersion, planLastVersion, release, runStormSteps, thenMs } from './stories.js'
import { minuteMs } from './world.js'

/** A twin must be introduced before the upgrade, so each peer waits for its wave twice. */
const twin = { migrates: true, hasExtra: true }

it('lets the labelled canary load and upgrade first, and pauses the roll-out when its second stage fails', async () => {
  const { world, first: last, take, phases } = await runStormSteps(3, [], false)
  const [, early = last, second = last] = world.peers
  const rings = [{ ring: 'early' }, { ring: 'second' }]
  for (const [i, labels] of rings.entries()) world.machines[i + 1]!.labels = labels
  await take({ does: 'crash', at: 1 }, { does: 'crash', at: 2, thenMs: minuteMs })
  expect(world.status(early).labels).toEqual(rings[0])
  expect(world.status(last).peers.map(each => each.labels)).toEqual(expect.arrayContaining(rings))

  const schedule = { type: 'canary', stages: rings.map(labels => ({ labels })), soakMs: minuteMs } as const
  await take({ does: 'leave', at: 1 }, release({ ...twin, schedule }, thenMs))
  for (const peer of [second, last]) {
    const { phase, gate } = explainVersion(peer)
    expect([phase, gate('schedule')]).toMatchObject(['rehearsing', { kind: 'peers', waitsFor: [early.id] }])
  }
  await take({ does: 'return', at: 1 })
  world.pass(2 * thenMs, () => phases()[1] === 'trial' && phases()[0] === 'waiting')
  expect([phases()[0], explainVersion(last).gate('schedule')?.kind]).toEqual(['waiting', 'peers'])

  world.pass(2 * thenMs, () => phases()[2] === 'trial')
  expect(phases()).toEqual(['waiting', 'committed', 'trial'])
  await take({ does: 'halt --local', at: 2, thenMs })
  expect(phases()).toEqual(['waiting', 'committed', 'rolledBack'])
  expect(explainVersion(last).gate('schedule')).toMatchObject({
    kind: 'failures',
    waitsFor: [second.id],
    reason: expect.stringContaining('the roll-out is paused, because the version failed at') as unknown
  })
})

it('makes four peers whose holds end during the trial of the fifth wait for it, and pause when it fails', async () => {
  const holds = [0, 1, 2, 3, 4].map((at): StormStep => ({ does: 'halt --local', at }))
  const { world, take, phases } = await runStormSteps(
    5,
    [release({ ...twin, stable: 60 * minuteMs }, 500), ...holds],
    false
  )
  world.pass(2 * thenMs)
  const rows = createController(world, 0).rollOut(2).peers
  expect(rows.map(each => each.waitsFor)).toEqual(Array(5).fill('its operator'))
  const fifth = world.peers.find(each => each.id === rows.find(row => row.wave === 4)?.peer)!
  const others = world.peers.filter(each => each !== fifth)
  const expectOthersToWait = (kind: string): void => {
    for (const { phase, gate } of others.map(peer => explainVersion(peer)))
      expect([phase, gate('schedule')]).toMatchObject(['waiting', { kind, waitsFor: [fifth.id] }])
  }

  await take({ does: 'resume --local', at: fifth.index, thenMs })
  expect(phases()[fifth.index]).toBe('trial')
  for (const { index } of others) await take({ does: 'resume --local', at: index, thenMs: minuteMs })
  expectOthersToWait('peers')
  await take({ does: 'halt --local', at: fifth.index, thenMs })
  expectOthersToWait('failures')
})

it('upgrades five peers in the order of the plan', async () => {
  const { world, first, take } = await runStormSteps(5, [], false)
  const status = world.status(first)
  await take(release(twin, 4 * thenMs))
  const { rollOut } = await planLastVersion(world, status)
  const commits = world.peers.map(peer => ({ id: peer.id, ...world.status(peer).versions.at(-1)! }))
  expect(commits.map(each => each.phase)).toEqual(Array(5).fill('committed'))
  expect(commits.toSorted((a, b) => a.since.localeCompare(b.since)).map(each => [each.id])).toEqual(
    rollOut.waves.map(each => each.peers)
  )
})
