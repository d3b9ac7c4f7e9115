import { describe, expect, test } from 'vitest'
import {
  call,
  expectProblem,
  expectStopped,
  order,
  peers,
  peersExcept,
  pollOptions,
  progressOf,
  release,
  startCallers,
  untilAnyPeerInPhase,
  useNetwork,
  version
} from './bad-releases.js'

// These trials are short, so a peer that notices a fault too late commits the bad release.
const stable = '15s'

describe('a release of a class', () => {
  useNetwork('asClass')

  test('that crashes on one call in ten is rolled back at the second crash, and no other call fails', async () => {
    const stopFrontEnds = startCallers()
    await release('crashes', '--stable', stable)
    const canary = await expectStopped('rolledBack', /it crashed 2 times, last in order .*code 9/, /it crashed 2 times/)
    expect(await stopFrontEnds(canary)).toBe(2)
  })

  test.each(['fails its probe', 'hangs in its probe'])('that %s is rolled back without any caller', async name => {
    await release(name, '--stable', stable, '--health', 'probe:check/1s/3s')
    await expectStopped('rolledBack', /it missed 3 probes of check in a row/, /it missed 3 probes/)
  })

  test('that cannot load fails no call', async () => {
    const stopFrontEnds = startCallers()
    await release('cannot load', '--stable', stable)
    await expectStopped('failed', /a library is missing/, /its code could not be loaded/)
    await stopFrontEnds()
  })

  test.each([
    ['throws', 'queued call'],
    ['throws', 'timer'],
    ['crashes', 'queued call'],
    ['crashes', 'timer']
  ])('that %s in a %s is rolled back, and then the old version runs that call once', async (name, kind) => {
    await release(name, '--stable', '1h')
    const canary = await untilAnyPeerInPhase('trial')
    const sender = kind === 'timer' ? canary : peersExcept(canary)[0]!
    const parcel = `parcel ${version}`
    await (kind === 'timer' ? call(sender, 'shipLater', parcel) : call(sender, 'shipAt', canary.id, parcel))
    if (name === 'throws') {
      await canary.until('has counted the error', status => (progressOf(status)?.trial?.errors ?? 0) > 0)
      // Make more calls, because the retries of one call are too few to fail the trial quickly.
      for (let number = 0; number < 20; number++) await order(canary, number)
    }
    await expectStopped(
      'rolledBack',
      name === 'throws' ? /% of its calls failed/ : /it crashed 2 times, last in ship/,
      name === 'throws' ? /% of its calls failed/ : /it crashed 2 times/
    )
    const shipped = async () => ((await call(canary, 'shipped')) as string[]).filter(each => each.startsWith(parcel))
    await expect.poll(shipped, pollOptions).not.toEqual([])
    await sender.until('has nothing left to send', ({ host }) => !host.timers && !host.outbox?.waiting)
    expect(await shipped()).toEqual([`${parcel} by first`])
  })
})

describe('a release of a program', () => {
  useNetwork('asProgram')

  const starts = [
    ['cannot start', 0],
    ['starts only in rehearsals', 1]
  ] as const
  test.each(starts)('that %s fails no call, and the old program is stopped %i times', async (name, stops) => {
    const countStarts = async (): Promise<number> => {
      const counts = await Promise.all(peers.map(async peer => (await fetch(`${peer.httpUrl}/starts`)).text()))
      return counts.reduce((sum, count) => sum + Number(count), 0)
    }
    const before = await countStarts()
    const stopFrontEnds = startCallers()
    await release(name, '--stable', stable)
    await expectProblem(new RegExp(`Version ${version} .*ended before it was ready`))
    expect(JSON.stringify(await Promise.all(peers.map(async peer => progressOf(await peer.status()))))).toContain(
      'code 3'
    )
    await stopFrontEnds()
    expect((await countStarts()) - before).toBe(stops)
  })
})
