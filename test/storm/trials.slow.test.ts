// Stories of rehearsals and trials: what a health policy decides at one peer, and what the other peers then do and say.
import { createFailureReason } from '@instar/formats'
import { findRollOutBlocker } from '@instar/planner'
import { describe, expect, it } from 'vitest'
import { startControl } from './control.js'
import type { StormStep } from './steps.js'
import { explainVersion, release, runStormSteps, thenMs } from './stories.js'
import { minuteMs } from './world.js'

const hourMs = 60 * minuteMs
const approveAt = (at: number, waitMs = thenMs): StormStep => ({ does: 'peer approve', at, thenMs: waitMs })

describe('a version whose calls fail', () => {
  it.for([
    ['class', false],
    ['program', true]
  ] as const)('runs at one of five peers of a %s, and the others name that peer', async ([, isProgram]) => {
    const { world, running, phases, problems } = await runStormSteps(5, [release({ flaw: 'errors' })], isProgram)
    expect([running(), phases().toSorted()]).toEqual([
      [1, 1, 1, 1, 1],
      ['rolledBack', 'waiting', 'waiting', 'waiting', 'waiting']
    ])
    const canary = world.peers[phases().indexOf('rolledBack')]!
    for (const peer of world.peers) expect(problems(peer)).toContain('100 % of its calls failed')
    for (const peer of world.peers.filter(each => each !== canary))
      expect(explainVersion(peer).gate('schedule')).toMatchObject({
        reason: expect.stringContaining('the roll-out is paused') as unknown,
        waitsFor: [canary.id]
      })
  })

  it('is not tried again after a restart, and after two failures a third peer waits for its operator', async () => {
    const { world, first, take, phases } = await runStormSteps(3, [
      release({ flaw: 'errors', schedule: 'manual' }),
      approveAt(0),
      approveAt(1),
      { does: 'crash', thenMs }
    ])
    expect(phases()).toEqual(['rolledBack', 'rolledBack', 'waiting'])
    expect(first.disk.journal.filter(each => each.type === 'running' && each.version === 2)).toHaveLength(1)
    expect([first, world.peers[2]!].map(peer => explainVersion(peer).gate('health'))).toMatchObject([
      { open: false, reason: expect.stringContaining('failed here') as unknown },
      { open: false, reason: expect.stringContaining('failed at 2 of') as unknown }
    ])
    await take({ does: 'idle', at: 2 }, approveAt(2, 30_000))
    expect(phases()[2]).toBe('trial')
    await take({ does: 'halt --local', at: 2, thenMs })
    expect(phases()[2]).toBe('rolledBack')
  })
})

describe('a failed trial with on-failure:hold', () => {
  const held = release({ flaw: 'errors', schedule: 'manual', health: { onFailure: 'hold' } })

  it('keeps running until the operator decides', async () => {
    const { world, first, take, phases } = await runStormSteps(1, [held, approveAt(0)])
    expect([phases(), world.status(first).problems]).toEqual([
      ['trial'],
      [expect.stringMatching(/is on trial here and failed: .* `instar halt --local 2`/)]
    ])
    await take(approveAt(0))
    expect([phases(), world.status(first).problems]).toEqual([['committed'], []])
  })

  it('at two peers stops a third one, which names them', async () => {
    const { world } = await runStormSteps(3, [held, approveAt(0), approveAt(1)])
    expect(explainVersion(world.peers[2]!).gate('health')).toMatchObject({
      open: false,
      reason: expect.stringContaining('failed at 2 of') as unknown
    })
    const instar = await startControl(world, 2)
    expect((await instar('status')).out.match(/v2 failed on trial/g)).toHaveLength(2)
  })

  it('is not called committed if it keeps crashing', async () => {
    const { world, first, problems } = await runStormSteps(1, [held, approveAt(0)], false)
    for (let kills = 0; kills < 10 && !problems().includes('keeps crashing'); kills++) {
      world.simulation.run(() => first.state.host.status === 'up')
      first.input({
        fact: 'hostExited',
        plan: first.state.host.plan!.plan,
        cause: createFailureReason('hostEnded', 'SIGKILL')
      })
    }
    expect(problems()).toContain('Version 2 is on trial, and its host process keeps crashing')
  })
})

it('commits a version without calls after the idle time, and not before', async () => {
  const { world, first, phases } = await runStormSteps(1, [
    { does: 'idle' },
    release({ stable: 0, health: { idleCommitMs: 10 * minuteMs } }, thenMs)
  ])
  const progress = () => world.status(first).versions.at(-1)!
  const { reason, since } = progress()
  expect(reason).toContain('fewer than 20 calls have succeeded; it can be committed anyway 10 min after the switch')
  world.pass(2 * thenMs)
  expect(phases()).toEqual(['committed'])
  expect(Date.parse(progress().since) - Date.parse(since)).toBe(10 * minuteMs)
})

it('reports a version that keeps crashing after its commit at every peer, and pauses the later waves', async () => {
  const { world, phases, problems } = await runStormSteps(5, [release({ stable: thenMs }, 0)], false)
  world.pass(2 * thenMs, () => phases().includes('committed') && phases().includes('trial'))
  const [committed, onTrial] = [phases().indexOf('committed'), phases().indexOf('trial')]
  expect(world.peers.map(problems).join('')).toBe('')

  Object.assign(world.codeOf(world.peers[committed]!.state.host.plan!.object), { flaw: 'crash', flawAt: committed })
  world.pass(2 * thenMs)
  expect(phases()[onTrial]).toBe('committed')
  for (const peer of world.peers) expect(problems(peer)).toMatch(/crash.*instar revert/)
  const waiting = world.peers.filter((_, at) => phases()[at] === 'waiting')
  expect(waiting.map(peer => peer.reasonOf(2))).toEqual(
    Array(3).fill(expect.stringContaining('the roll-out is paused'))
  )
})

describe('an inconclusive trial', () => {
  it('of a canary that refuses all calls holds the other peer past the deadline, until a resume', async () => {
    const { world, first, take, running, problems } = await runStormSteps(2, [release({ flaw: 'refusals' })])
    const at = running().indexOf(1)
    const other = world.peers[at]!
    expect(findRollOutBlocker(world.log, world.status(first))?.error).toContain('Version 2 is inconclusive')
    expect(problems(other)).toMatch(/is inconclusive at .*accepted only 0 of \d+ calls.*`instar resume 2`/)
    const instar = await startControl(world, at)
    const { code, out } = await instar('status --check')
    expect([code, out]).toEqual([1, expect.stringContaining('is inconclusive at')])

    await take({ does: 'a week passes', thenMs: hourMs })
    expect([running()[at], problems(other)]).toEqual([1, expect.stringMatching(/overdue.*inconclusive/)])
    await take({ does: 'resume', thenMs })
    expect(running()).toEqual([2, 2])
  })

  it('of a route that the replay has not tested ends the release, and names the route', async () => {
    const { world, first } = await runStormSteps(1, [release({ flaw: 'route', health: { replay: false } })])
    const status = world.status(first)
    expect(status).toMatchObject({ running: { version: 2 }, floor: 1 })
    expect(findRollOutBlocker(world.log, status)?.error).toMatch(/inconclusive .*GET \/private worked before/)
  })
})

describe('a rehearsal', () => {
  it('replays nothing if the authors have waived the replay, and the status says so', async () => {
    const { world, running } = await runStormSteps(1, [release({ flaw: 'route', health: { replay: false } })])
    const instar = await startControl(world, 0)
    expect(running()).toEqual([2])
    expect((await instar('status')).out).toContain(
      'v2: nothing was replayed, because the authors have waived the replay'
    )
  })

  it('that fails at one peer lets the other upgrade, and runs again only after a resume', async () => {
    const { world, first, take, phases } = await runStormSteps(
      2,
      [release({ flaw: 'transform', flawAt: 0, migrates: true, schedule: 'eager' })],
      false
    )
    expect(phases()).toEqual(['failed', 'committed'])
    expect(first.reasonOf(2)).toMatch(/rehearsal on a copy .* stumbles over 13/)
    expect(world.status(world.peers[1]!).peers[0]?.versions).toMatchObject([
      { phase: 'failed', reason: 'it could not convert the state' }
    ])

    // The defect moves to a peer that does not exist, as if the operator had deleted the bad entry.
    for (const code of world.codes.values()) Object.assign(code, { flawAt: 2 })
    await take({ does: 'crash', thenMs })
    expect(phases()[0]).toBe('failed')
    await take({ does: 'resume --local', thenMs })
    expect(phases()[0]).toBe('committed')
  })
})
