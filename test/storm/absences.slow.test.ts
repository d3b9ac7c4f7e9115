// Stories of peers that join late, return late, or never return.
import { shortenPeerId } from '@instar/formats'
import { expect, it } from 'vitest'
import type { SimulatedPeer } from '../../packages/core/test/simulation.js'
import { startControl } from './control.js'
import { explainVersion, release, runStormSteps, thenMs } from './stories.js'
import { minuteMs, type World } from './world.js'

/** Each of these releases has a new contract, and converts the state. */
const upgrade = { migrates: true } as const

/** Returns the versions that a peer has run, beginning with the one at which it joined. */
const listVersionsRun = ({ disk }: SimulatedPeer) =>
  disk.journal.flatMap(each => (each.type === 'joined' || each.type === 'running' ? each.version : []))

/** Excludes the peers that the command in an advice names. */
function followAdviceToExclude(world: World, command: 'gone' | 'revoke', advice = ''): void {
  const names = new RegExp(`\`instar member ${command} ([^\`]*) --keys <dir>\``).exec(advice)?.[1]?.split(' ')
  for (const peer of world.peers) if (names?.includes(shortenPeerId(peer.id))) world.exclude(peer)
  world.pass(10_000)
}

it('starts a newcomer at the version that most peers have committed, and lets it take part in the next upgrade', async () => {
  const { world, take, running, had } = await runStormSteps(
    3,
    [
      release({ ...upgrade, schedule: 'manual' }),
      { does: 'peer approve' },
      { does: 'peer approve', at: 2, thenMs },
      { does: 'newcomer', thenMs }
    ],
    false
  )
  const newcomer = world.peers[3]!
  expect(world.status(newcomer)).toMatchObject({ running: { version: 2 }, floor: 2, newest: 2, served: [1, 2] })
  expect([running(), listVersionsRun(newcomer)]).toEqual([[2, 1, 2, 2], [2]])

  await take(release({ ...upgrade, schedule: 'eager' }))
  expect([running(), listVersionsRun(newcomer)]).toEqual([
    [3, 1, 3, 3],
    [2, 3]
  ])
  await take({ does: 'peer approve', at: 1, back: 1, thenMs })
  const { served, peers } = world.status(newcomer)
  expect([served, peers.map(each => each.floor), had()]).toEqual([[1, 3], [3, 3, 3], Array(4).fill([1, 2])])
})

it('upgrades a peer that returns two versions behind in one switch, to the state of the others', async () => {
  const { world, first, had } = await runStormSteps(
    3,
    [
      { does: 'leave', at: 2, thenMs },
      release(upgrade, 6 * thenMs),
      release(upgrade, 6 * thenMs),
      { does: 'return', at: 2, thenMs }
    ],
    false
  )
  const late = world.peers[2]!
  expect([first, late].map(listVersionsRun)).toEqual([
    [1, 2, 3],
    [1, 3]
  ])
  expect(late.disk.journal.filter(each => each.type === 'walk')).toMatchObject([{ from: 1, version: 3 }])
  expect([late.isCommittedAt(3), late.served(), had()]).toEqual([true, [1, 3], Array(3).fill([1, 2])])
})

it('names a silent peer and the command that declares it gone, also in an upgrade that waits for it', async () => {
  const { world, first, take, problems } = await runStormSteps(3, [{ does: 'leave', at: 2, thenMs }], false)
  const name = shortenPeerId(world.peers[2]!.id)
  expect(problems()).toMatch(
    new RegExp(`cannot reach ${name}. It has been silent since .*\`instar member gone ${name}`)
  )
  const instar = await startControl(world, 0)
  const { code, out } = await instar('status --check --json')
  expect([code, out]).toEqual([1, expect.stringContaining(`instar member gone ${name}`)])

  await take(release({ ...upgrade, hasExtra: true, schedule: 'manual', deadline: 60 * minuteMs }, thenMs))
  const waits = world.status(first).problems.find(each => each.startsWith(`Version 2 waits here for ${name}.`))
  expect(waits).toMatch(/It has been silent since .* The wait ends at \S+Z at the latest/)
  expect(problems()).toMatch(/^Version 2 is due here by .*`instar peer approve 2`/m)
  const { deadline, gate } = explainVersion(first)
  expect(deadline?.then).toMatch(/nothing changes.*`instar peer approve 2`/)
  expect(gate('schedule')?.ends).toMatch(/until \S+Z at the latest/)

  followAdviceToExclude(world, 'gone', waits)
  expect(problems()).not.toContain(name)
})

it('names the peers whose failures stop a version, and the command that excludes them', async () => {
  const { world, take, phases, problems } = await runStormSteps(
    4,
    [
      release({ schedule: 'manual' }),
      ...[0, 1].flatMap(
        at =>
          [
            { does: 'peer approve --now', at, thenMs: 20_000 },
            { does: 'halt --local', at, thenMs }
          ] as const
      )
    ],
    false
  )
  const third = world.peers[2]!
  expect(problems(third)).toMatch(/^Version 2 has failed at …\w+(,| and) …\w+: .*`instar resume 2`/m)
  const instar = await startControl(world, 2)
  const { out } = await instar('why')
  expect(out).toMatch(/health +closed .*`instar member revoke \S+ \S+ --keys <dir>` excludes all of them/i)

  followAdviceToExclude(world, 'revoke', out)
  expect(problems(third)).not.toContain('has failed at')
  expect(explainVersion(third).gate('health')?.open).toBe(true)
  await take({ does: 'peer approve --now', at: 2, thenMs: 20_000 })
  expect(phases()[2]).toBe('trial')
})
