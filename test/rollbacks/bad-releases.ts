// Tests that the roll-out of a bad release stops at the first peer. They use real peers, the default schedule, and HTTP callers without a
// token.
// The tests of one service share a network, in which each release supersedes the failed ones before it.

import { cp, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { runCliCaptured } from '@instar/cli'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { isServing, phaseOf } from '../faults/recover.js'

const pollOptions = { timeout: 200_000, interval: 250 }

let network: LocalNetwork
let peers: readonly LocalPeer[]
let moduleOf: (release: string) => Promise<string>
/** The newest version of the network. */
let version: number

/** Which CI job runs the tests. The main job (`slow`) runs one test for a class and one for a program. The long job runs all tests. */
type Job = 'slow' | 'long'

/** Declares the tests for bad releases of a class, in a network of `size` peers. A trial that does not fail lasts for `stable`. */
export function describeBadClass(job: Job, size: number, stable: string): void {
  describe('a release of a class', () => {
    useNetwork('asClass', size)

    test('that throws on three calls in ten is rolled back, and `why` names the peer, the method and the caller', async () => {
      const stopFrontEnds = startCallers()
      await release('throws', '--stable', stable)
      const canary = await expectStopped('rolledBack', /% of its calls failed/)
      expect(await stopFrontEnds(canary)).toBeGreaterThanOrEqual(5)
      for (const peer of peersExcept(canary)) {
        const { out } = await instar(peer, 'why')
        expect(out).toContain(`peer-${network.peers.indexOf(canary) + 1}`)
      }
      expect((await instar(canary, 'why')).out).toContain('last in order called by http:(local)')
    })

    if (job === 'slow') return

    test('that crashes on one call in ten is rolled back at the second crash, and no other call fails', async () => {
      const stopFrontEnds = startCallers()
      await release('crashes', '--stable', stable)
      const canary = await expectStopped(
        'rolledBack',
        /it crashed 2 times, last in order .*code 9/,
        /it crashed 2 times/
      )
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

    test('that keeps crashing after its commit is a problem at every peer, and later waves wait', async () => {
      // A trial ends only when this test has made enough calls.
      await release('crashes', '--stable', '0s', '--health', 'idle-commit:1h')
      const commit = async (peer: LocalPeer): Promise<void> => {
        for (let calls = 0; calls < 20; calls++) expect(await order(peer, 1)).toBe('crashes')
        await peer.until('has committed', status => phaseOf(status, version) === 'committed')
      }
      const first = await untilAnyPeerInPhase('trial')
      await commit(first)
      const second = await untilAnyPeerInPhase('trial')
      for (const peer of peers) await expect.poll(() => check(peer), pollOptions).toMatchObject({ code: 0 })

      for (let crashes = 0; crashes < 3; crashes++) {
        expect(await order(first, 0)).toBeUndefined()
        expect(await order(first, 1)).toBe('crashes')
      }
      await expectProblem(/crash.*instar revert/)
      await commit(second)
      for (const peer of peersExcept(first, second)) {
        await peer.until('has heard of both commits', status => {
          const heard = status.peers.find(each => each.peer === second.id)
          return heard?.versions.some(each => each.version === version && each.phase === 'trial') === false
        })
        await expectPaused(peer)
      }
    })
  })
}

/** Declares the tests for bad releases of a program, in a network of `size` peers. A trial that does not fail lasts for `stable`. */
export function describeBadProgram(job: Job, size: number, stable: string): void {
  describe('a release of a program', () => {
    useNetwork('asProgram', size)

    test('that answers with status 500 is rolled back', async () => {
      const stopFrontEnds = startCallers()
      await release('answers 500', '--stable', stable)
      const canary = await expectStopped('rolledBack', /100 % of its calls failed/)
      expect(await stopFrontEnds(canary)).toBeGreaterThanOrEqual(20)
    })

    if (job === 'slow') return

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
}

function useNetwork(form: 'asClass' | 'asProgram', size: number): void {
  let source: string
  beforeAll(async () => {
    source = await mkdtemp(join(tmpdir(), 'instar-shop-'))
    await cp(join(import.meta.dirname, '../fixtures/shop'), source, { recursive: true })
    await symlink(join(import.meta.dirname, '../../node_modules'), join(source, 'node_modules'))
    moduleOf = async name => {
      const path = join(source, `v${version}.ts`)
      await writeFile(path, `import { ${form} } from './shop.js'\nexport default ${form}('${name}')\n`)
      return path
    }
    version = 1
    network = await createLocalNetwork({ classes: [await moduleOf('first')] })
    const names = Array.from({ length: size }, (_, i) => `peer ${i + 1}`)
    const words = ['--allow-programs', '--http', '0']
    peers = await network.startPeers(names, { words })
    for (const peer of peers)
      await peer.until('knows the others', status => isServing(status) && status.peerCounts.admitted === size - 1)
  })
  afterAll(async () => {
    await network.stop()
    await rm(source, { recursive: true })
  })
}

const instar = (peer: LocalPeer, ...words: string[]) => runCliCaptured([...words, '--data', peer.dataDirectory])
const check = (peer: LocalPeer) => instar(peer, 'status', '--check')
const peersExcept = (...some: unknown[]) => peers.filter(each => !some.includes(each))
const progressOf = ({ versions }: PeerStatus) => versions.find(each => each.version === version)
const call = async (peer: LocalPeer, method: string, ...args: string[]) =>
  (await peer.control.call({ method, args, timeoutMs: 60_000 })).result

async function release(name: string, ...options: string[]): Promise<void> {
  version++
  const places = ['--keys', network.keysDirectory, '-o', join(network.directory, `v${version}`)]
  const words = ['release', await moduleOf(name), ...places, '--yes', '--no-wait']
  const { code, err } = await instar(peers[0]!, ...words, '--probation', '1s', ...options)
  expect(code, err).toBe(0)
}

/** Places an order. Returns the name of the release that has handled it, or undefined if the call has failed. */
async function order(peer: LocalPeer, number: number): Promise<unknown> {
  const response = await fetch(`${peer.httpUrl}/orders`, { method: 'POST', body: String(number) })
  const answer: unknown = await response.json()
  return response.ok ? answer : undefined
}

/**
 * Calls each peer five times a second. The returned function stops the calls, and returns how many have failed. It asserts that the first
 * release has handled all calls, except those to the canary.
 */
function startCallers(): (canary?: LocalPeer) => Promise<number> {
  const over = new AbortController()
  const calling = peers.map(async peer => {
    const answers: unknown[] = []
    while (!over.signal.aborted) {
      answers.push(await order(peer, answers.length))
      await setTimeout(200)
    }
    return { peer, answers }
  })
  const stop = () => {
    over.abort()
    return Promise.all(calling)
  }
  onTestFinished(async () => {
    await stop()
  })
  return async canary => {
    const results = await stop()
    for (const { peer, answers } of results) if (peer !== canary) expect([...new Set(answers)]).toEqual(['first'])
    const all = results.flatMap(each => each.answers)
    const failed = all.filter(each => each === undefined).length
    console.log(`version ${version}: ${failed} of ${all.length} calls failed`)
    return failed
  }
}

/** Waits until the newest version has this phase at some peer, and returns that peer. */
async function untilAnyPeerInPhase(phase: string): Promise<LocalPeer> {
  let seen: Array<ReturnType<typeof progressOf>> = []
  const look = async () => (seen = await Promise.all(peers.map(async peer => progressOf(await peer.status()))))
  await expect.poll(look, pollOptions).toContainEqual(expect.objectContaining({ phase }))
  return peers[seen.findIndex(each => each?.phase === phase)]!
}

/** Asserts that the newest version fails at one peer, that the others pause, and that the first release still serves. Returns that peer. */
async function expectStopped(phase: string, cause: RegExp, kind = cause): Promise<LocalPeer> {
  const canary = await untilAnyPeerInPhase(phase)
  expect(progressOf(await canary.status())?.reason).toMatch(cause)
  expect(await order(canary, 0)).toBe('first')
  for (const peer of peersExcept(canary)) await expectPaused(peer)
  // The other peers learn only the kind of the failure.
  await expectProblem(new RegExp(`${cause.source}|${kind.source}`))
  return canary
}

async function expectPaused(peer: LocalPeer): Promise<void> {
  await expect
    .poll(async () => progressOf(await peer.status()), pollOptions)
    .toMatchObject({ phase: 'waiting', reason: expect.stringContaining('the roll-out is paused') as string })
  expect(await order(peer, 0)).toBe('first')
}

async function expectProblem(cause: RegExp): Promise<void> {
  for (const peer of peers) {
    await expect.poll(async () => (await peer.status()).problems.join('\n'), pollOptions).toMatch(cause)
    expect(await check(peer)).toMatchObject({ code: 1 })
  }
}
