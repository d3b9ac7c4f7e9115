// Stories of the orders that stop or undo a version: an operator's refusal, a halt and a revert.
import { expect, it } from 'vitest'
import { createController, startControl } from './control.js'
import { release, runStormSteps, thenMs } from './stories.js'
import { minuteMs } from './world.js'

it("lets an operator's no refuse approvals, and outlast a signed resume and the restore of an older backup", async () => {
  const { storm, world, first, take, phases, running } = await runStormSteps(1, [], false)
  const instar = await startControl(world, 0)
  const progress = () => world.status(first).versions.at(-1)
  await instar('peer policy highest-version 1')
  storm.promises.operators[0]!.highest = 1
  await take(release({ migrates: true, stable: 60 * minuteMs }))
  const refused = await instar('peer approve 2')
  expect([refused.code, refused.err]).toEqual([2, expect.stringContaining('`instar peer policy highest-version 2`')])

  await take({ does: 'peer policy highest-version', thenMs })
  expect(phases()).toEqual(['trial'])
  await take({ does: 'halt --local', thenMs })
  expect(phases()).toEqual(['rolledBack'])
  await take({ does: 'resume', thenMs })
  expect([running(), progress()?.reason]).toEqual([[1], expect.stringContaining('on hold')])

  await take({ does: 'restore backup', thenMs })
  expect([running(), progress()?.held]).toEqual([[1], true])
  expect(createController(world, 0).policy()).toContainEqual({ rule: 'highestVersion', value: 2, from: 'operator' })
})

it("keeps an operator's approval across the restore of an old state, as the journal does", async () => {
  const { world, first, take, running } = await runStormSteps(1, [
    release({ migrates: true, schedule: 'manual' }),
    { does: 'peer approve', thenMs: 15 * minuteMs }
  ])
  expect(running()).toEqual([2])
  // This step also ends the hold that follows a restore.
  await take({ does: 'peer restore' })
  expect(running()).toEqual([1])
  world.simulation.run(() => first.isCommittedAt(2))
  expect(running()).toEqual([2])
})

it('cancels a transform at a halt, and keeps the old version with its data', async () => {
  const { world, first, take, phases, running, had } = await runStormSteps(
    1,
    [release({ migrates: true, schedule: 'manual' }), { does: 'peer approve' }],
    false
  )
  world.simulation.run(() => first.state.host.switching?.stage === 'opened')
  await take({ does: 'halt', thenMs })
  expect([phases(), running(), had(), first.state.host.status]).toEqual([['waiting'], [1], [[]], 'up'])
})

it.for([
  ['a snapshot', { migrates: true }],
  ['--back exact', { back: 'exact' }]
] as const)('reverts a release with %s to the snapshot only where the operator approves', async ([, change]) => {
  const { world, first, take, running, had } = await runStormSteps(2, [release({ ...change, schedule: 'eager' })])
  const rollbacks = world.peers.map(peer => {
    const modes: unknown[] = []
    const act = peer.act.bind(peer)
    peer.act = effect => {
      if (effect.effect === 'switchHost' && effect.plan.rollBack !== undefined) modes.push(effect.plan.rollBack)
      act(effect)
    }
    return modes
  })
  await take({ does: 'revert', on: 'snapshot', thenMs })
  expect(running()).toEqual([2, 2])
  expect(world.status(first).peers[0]?.versions.at(-1)?.reason).toContain('instar peer approve 3')
  await take({ does: 'peer approve', thenMs })
  expect(running()).toEqual([3, 2])
  await take({ does: 'peer approve', at: 1, thenMs })
  expect([world.peers.map(each => each.isCommittedAt(3)), had(), rollbacks]).toEqual([
    [true, true],
    [[], []],
    [['copy'], ['copy']]
  ])
})
