// Each story compares what `instar release` reports, in its plan and at its end, with what the peers really do.
import { shortenPeerId } from '@instar/formats'
import { findRollOutBlocker } from '@instar/planner'
import { describe, expect, it } from 'vitest'
import { tallyServiceRollOut } from '../../packages/cli/src/trust/follow-roll-out.js'
import { certifiedAdmission } from '../../packages/core/test/claims.js'
import { buildWhyReport } from '../../packages/node/src/operator/status/why.js'
import { createController } from './control.js'
import type { StormStep } from './steps.js'
import { planLastVersion, release, runStormSteps, thenMs } from './stories.js'
import { Storm } from './storm.js'
import { minuteMs, stateOf, type World } from './world.js'

describe('damaged code that no other peer has', () => {
  const damage: StormStep = { does: 'trouble', trouble: 'damagedCode', at: 1 }
  const restart: StormStep = { does: 'crash', at: 1, thenMs: minuteMs }
  const variants = [
    ['a program that still runs', true, [damage]],
    ['a class that still runs', false, [damage]],
    ['a program after a restart', true, [damage, restart]],
    ['a class after a restart', false, [damage, restart]]
  ] as const
  const [serving, down] = [variants.slice(0, 2), variants.slice(2)]

  describe.for([{}, { migrates: true }, { back: 'exact' }] as const)('and a release with %o', change => {
    it.for(down)('of %s does not delay the release, because the service is down', async ([, isProgram, steps]) => {
      const { world } = await runStormSteps(2, [...steps, release(change)], isProgram)
      expect(world.peers[1]!.state.versions.get(2)?.phase).toBe('committed')
    })

    it.for(serving)('of %s delays the release until the approval that it names', async ([, isProgram, steps]) => {
      const { world, take, running } = await runStormSteps(2, [...steps, release(change)], isProgram)
      expect(running()).toEqual([2, 1])
      expect(findRollOutBlocker(world.log, world.status(world.peers[0]!))?.next).toContain('instar peer approve 2')
      await take({ does: 'peer approve', at: 1, thenMs })
      expect(world.peers[1]!.state.versions.get(2)?.phase).toBe('committed')
    })
  })

  describe.for([true, false])('and a repair, with isProgram %s', isProgram => {
    it.for([{}, { migrates: true }])('lets it replace a committed release with %o', async change => {
      const { first, author, take, running } = await runStormSteps(2, [release(change), damage], isProgram)
      await author.release(first, change, { supersedes: 2, reads: [2] })
      await take({ does: 'return', thenMs: 2 * thenMs })
      expect(running()).toEqual([3, 3])
    })

    it('lets it replace a release on trial that cannot return to the lost code', async () => {
      const { world, first, author, take, running } = await runStormSteps(1, [], isProgram)
      const { program, bundle } = first.state.host.plan!.object
      await author.release(first, {})
      world.simulation.run(() => first.state.versions.get(2)?.phase === 'trial')
      world.damage(first, program?.bundle ?? bundle)
      await take({ does: 'halt', thenMs })
      await author.release(first, {}, { supersedes: 2 })
      await take({ does: 'return', thenMs: 2 * thenMs })
      expect(running()).toEqual([3])
    })
  })

  it.for(serving)('of %s ends the next release with the remedy', async ([, isProgram, steps]) => {
    const { world, first, take, running } = await runStormSteps(2, [...steps, release({})], isProgram)
    for (const peer of [first, world.peers[1]!])
      expect(findRollOutBlocker(world.log, world.status(peer))).toMatchObject({
        peer: world.peers[1]!.id,
        error: expect.stringContaining('the code of version 1 is damaged or missing') as unknown,
        next: expect.stringContaining('instar peer add-bundle <path>') as unknown,
        patience: 1
      })
    expect(running()).toEqual([2, 1])
    expect(world.status(world.peers[1]!).problems).toContainEqual(
      expect.stringContaining('add-bundle <path>` with the code of version 1')
    )
    await take({ does: 'trouble', trouble: undefined, at: 1, thenMs })
    expect(running()).toEqual([2, 2])
  })

  it.for(variants)('of %s breaks no promise', async ([, isProgram, steps]) => {
    await new Storm({ seed: 3, peersCount: 3, isProgram, steps: [...steps, release({})] }).run()
  })

  it('retires no version while the next release needs an approval, and names the risk of that approval', async () => {
    const releases = [release({ migrates: true }), release({ migrates: true, schedule: 'manual' })]
    const { world, take, running } = await runStormSteps(2, [...releases, damage, { ...restart, thenMs }], false)
    const peer = world.peers[1]!
    expect(peer.state.versions.get(1)?.phase).toBe('committed')
    expect(world.status(peer).problems.join()).toContain('without a rehearsal')
    await take({ does: 'peer approve', at: 1, thenMs })
    expect(running()[1]).toBe(3)
  })

  it('does not keep a peer in the rollback for a revert', async () => {
    const steps: StormStep[] = [release({ extends: true }), { ...damage, at: 0, thenMs }, { does: 'revert', thenMs }]
    await new Storm({ seed: 1, peersCount: 3, isProgram: false, steps }).run()
  })

  it('does not keep a late peer from catching up on several versions', async () => {
    const away: StormStep[] = [damage, { does: 'leave', at: 1 }, release({}), release({}), release({})]
    const { running } = await runStormSteps(3, [...away, { does: 'return', at: 1, thenMs }], false)
    expect(running()).toEqual([4, 4, 4])
  })

  it('does not keep a later release behind a trial that cannot start', async () => {
    const update: StormStep = { does: 'update', isBad: false }
    const steps: StormStep[] = [{ ...damage, at: 0 }, update, release({}, 0), { does: 'crash' }]
    await new Storm({ seed: 0, peersCount: 3, isProgram: false, steps }).run()
  })

  it('is named although another peer stays in the trial of a halted version', async () => {
    const steps: StormStep[] = [
      { does: 'return', thenMs },
      { ...damage, at: 2 },
      { ...release({ back: 'none' }, 3000), at: 1 },
      { does: 'halt', thenMs },
      release({ flaw: 'route', flawAt: 2, migrates: true, edit: 'delete' }, 40_000),
      { does: 'halt --local' }
    ]
    await new Storm({ seed: 1303554684, peersCount: 3, isProgram: true, steps }).run()
  })

  it('of the new release is named as such, and not as a lack of the machine', async () => {
    const { world, first, take } = await runStormSteps(1, [release({ schedule: 'manual' })], false)
    world.damage(first, world.log[1]!.descriptor.classes[0]!.bundle)
    await take({ does: 'peer approve', thenMs })
    expect(findRollOutBlocker(world.log, world.status(first))?.next).toContain(
      'add-bundle <path> with the code of version 2'
    )
  })
})

describe('damaged code that another peer has', () => {
  const offline: StormStep[] = [
    { does: 'trouble', trouble: 'damagedCode', at: 1 },
    release({ migrates: true }),
    { does: 'cut off', at: 1 },
    { does: 'crash', at: 1, thenMs }
  ]

  it('is not given up while the peer is offline, so the release is still rehearsed', async () => {
    const { world, take, running } = await runStormSteps(3, offline)
    await take({ does: 'trouble', trouble: undefined, at: 1, thenMs: 0 }, { does: 'return', at: 1, thenMs })
    expect(running()).toEqual([2, 2, 2])
    expect(world.peers[1]!.state.versions.get(2)?.rehearsal.passed).toBeDefined()
  })

  it('is given up at an offline peer after an approval', async () => {
    const { take, running } = await runStormSteps(3, [...offline, { does: 'peer approve', at: 1, thenMs: 0 }])
    await take({ does: 'idle', thenMs: minuteMs })
    expect(running()).toEqual([2, 2, 2])
  })

  it('is fetched again while the release still runs', async () => {
    const { world, first, take } = await runStormSteps(2, [])
    const { bundle } = first.state.host.plan!.object.program!
    world.damage(first, bundle)
    await take({ does: 'trouble', trouble: undefined, thenMs: minuteMs })
    expect(first.disk.bundles).toContain(bundle)
  })

  it('is fetched again if the rehearsal of a new release finds the damage', async () => {
    const { world, first, author, take, running } = await runStormSteps(1, [], false)
    await author.release(first, {})
    world.simulation.run(() => first.state.versions.get(2)?.phase === 'rehearsing')
    world.damage(first, world.log[1]!.descriptor.classes[0]!.bundle)
    await take({ does: 'trouble', trouble: undefined, thenMs })
    expect(running()).toEqual([2])
  })
})

it('does not claim that the schedule of a failed version is being evaluated', async () => {
  const { first, take } = await runStormSteps(1, [release({ flaw: 'start' })])
  await take({ does: 'crash', thenMs })
  const { versions } = buildWhyReport(stateOf(first), first.now, [], certifiedAdmission, { peer: undefined, limit: 1 })
  expect(versions.at(-1)).toMatchObject({ version: 2, phase: 'failed' })
  expect(JSON.stringify(versions)).not.toContain('being evaluated')
})

describe('a group with a limit of 1, and a member in each of two channels', () => {
  async function planAndRelease(channel: string, steps: readonly StormStep[] = [], beforeLast?: 'approval') {
    const { world, first, author, take, running } = await runStormSteps(['stable', 'beta'], [])
    const groups = [{ group: 'g', members: world.peers.map(each => each.id).sort(), limit: 1 }]
    for (const peer of world.peers) peer.input({ fact: 'groups', groups })
    await take({ does: 'return', thenMs: minuteMs }, ...steps)
    const status = world.status(first)
    const terms = author.terms.bind(author)
    author.terms = change => ({ ...terms(change), ...(beforeLast && { beforeLast }) })
    await take(release({ channel }))
    const { rollOut, furtherRollOuts = [] } = await planLastVersion(world, status, groups)
    return { rollOuts: [rollOut, ...furtherRollOuts], running: running() }
  }

  it.for([
    ['beta', [1, 2]],
    ['stable', [2, 1]],
    ['all', [2, 2]]
  ] as const)('has no member down in the plan of a release for %s', async ([channel, versions]) => {
    const { rollOuts, running } = await planAndRelease(channel)
    expect([rollOuts.flatMap(each => each.warnings), running]).toEqual([[], versions])
  })

  it('has its silent beta member down in the plan of a stable release', async () => {
    const { rollOuts, running } = await planAndRelease('stable', [{ does: 'leave', at: 1, thenMs }])
    expect([rollOuts[0]!.warnings, running[0]]).toEqual([[expect.stringContaining('down now')], 1])
  })

  it('needs no approval for a last member, because the other member stays on its version', async () => {
    const { rollOuts, running } = await planAndRelease('beta', [], 'approval')
    expect([rollOuts[0], running]).toMatchObject([{ approvals: [], warnings: [] }, [1, 2]])
  })
})

it('counts the silent stable replica of a cluster as down in the plan of a beta', async () => {
  const { world, first, take } = await runStormSteps(['beta', 'stable'], [{ does: 'leave', at: 1, thenMs }])
  const status = world.status(first)
  await take(release({ channel: 'beta' }, 0))
  const { rollOut } = await planLastVersion(world, status, [], last => ({
    ...last,
    classes: last.classes.map(each => ({ ...each, program: { ...each.program!, replicated: true } }))
  }))
  expect(rollOut.warnings).toEqual([expect.stringContaining(`down now: ${shortenPeerId(world.peers[1]!.id)}`)])
})

describe('a peer that has run a beta, and has returned to stable', () => {
  const steps: StormStep[] = [
    release({ channel: 'beta', migrates: true }),
    { does: 'peer policy channel', channel: 'stable', at: 1, thenMs: 10_000 },
    release({})
  ]
  const readEnding = (world: World, at = 0) =>
    tallyServiceRollOut(
      world.log,
      createController(world, at).rollOut(world.log.length),
      world.status(world.peers[at]!),
      []
    )

  it.for([0, 1])('is counted and named at the end of a stable fix from peer %i', async at => {
    const { world } = await runStormSteps(['stable', 'beta'], steps)
    const { id } = world.peers[1]!
    const { end, shown } = readEnding(world, at)
    expect(end).toMatchObject({
      words: expect.stringContaining('committed at 1 of 2 live peers in stable') as unknown,
      leftBehind: [id],
      error: expect.stringContaining(`${shortenPeerId(id)} cannot install version 3`) as unknown,
      notes: [expect.stringMatching(`does not reach ${shortenPeerId(id)}.*--channel stable --reads 2`)]
    })
    expect(shown.peers.map(each => each.peer)).not.toContain(id)
  })

  it('is named while it is silent, and is not promised the fix', async () => {
    const { world } = await runStormSteps(['stable', 'beta'], [...steps, { does: 'leave', at: 1, thenMs }])
    const { end } = readEnding(world)
    expect(end).toMatchObject({ silent: 0, leftBehind: [world.peers[1]!.id] })
    expect([end?.words, end?.error]).toEqual([expect.stringContaining('1 of 1 live peers'), undefined])
  })

  it('is listed in the plan, the roll-out, the overview and the explanation', async () => {
    const { world } = await runStormSteps(['stable', 'beta'], steps)
    const { id } = world.peers[1]!
    expect((await planLastVersion(world)).peers).toContainEqual(expect.objectContaining({ peer: id, will: 'stay' }))
    const control = createController(world, 0)
    const summary = `Version 3 (stable) is committed at 1 of 2 peers, and does not reach ${shortenPeerId(id)}.`
    expect(control.rollOut(3)).toMatchObject({
      outcome: 'complete',
      summary,
      peers: [{ peer: id, state: 'stopped', detail: 'it has no upgrade path from version 2' }, { state: 'committed' }]
    })
    expect(control.overview().summary).toBe(summary)
    const first = world.peers[0]!
    expect(buildWhyReport(stateOf(first), first.now, [], certifiedAdmission, { peer: id, limit: 1 }).summary).toContain(
      'no upgrade path to version 3'
    )
  })

  it('gets the release that the ending advises, and is then no longer named', async () => {
    const { world, author, first, take, running } = await runStormSteps(['stable', 'beta'], steps)
    await author.release(first, {}, { reads: [2] })
    await take({ does: 'return', thenMs: 2 * thenMs })
    expect(running()).toEqual([4, 4])
    expect(readEnding(world).end).not.toHaveProperty('leftBehind')
    expect(createController(world, 0).rollOut(3).summary).not.toContain('does not reach')
  })

  it('breaks no promise', async () => {
    await new Storm({ seed: 3, peersCount: 2, isProgram: true, channels: ['stable', 'beta'], steps }).run()
  })
})
