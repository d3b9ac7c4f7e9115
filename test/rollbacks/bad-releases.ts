// The set-up of the tests in which a bad release stops at the first of two real peers. They use the default schedule, and HTTP callers
// without a token. The tests of one service share a network, in which each release supersedes the failed ones before it.

import { cp, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { runCliCaptured } from '@instar/cli'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest'
import { isServing } from '../faults/recover.js'

export const pollOptions = { timeout: 200_000, interval: 250 }

export let network: LocalNetwork
export let peers: readonly LocalPeer[]
let moduleOf: (release: string) => Promise<string>
/** The newest version of the network. */
export let version: number

/** Starts two peers of the shop for the tests of a suite. */
export function useNetwork(form: 'asClass' | 'asProgram'): void {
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
    const words = ['--allow-programs', '--http', '0']
    peers = await network.startPeers(['peer 1', 'peer 2'], { words })
    for (const peer of peers)
      await peer.until('knows the other', status => isServing(status) && status.peerCounts.admitted === 1)
  })
  afterAll(async () => {
    await network.stop()
    await rm(source, { recursive: true })
  })
}

export const instar = (peer: LocalPeer, ...words: string[]) => runCliCaptured([...words, '--data', peer.dataDirectory])
const check = (peer: LocalPeer) => instar(peer, 'status', '--check')
export const peersExcept = (...some: unknown[]) => peers.filter(each => !some.includes(each))
export const progressOf = ({ versions }: PeerStatus) => versions.find(each => each.version === version)
export const call = async (peer: LocalPeer, method: string, ...args: string[]) =>
  (await peer.control.call({ method, args, timeoutMs: 60_000 })).result

export async function release(name: string, ...options: string[]): Promise<void> {
  version++
  const places = ['--keys', network.keysDirectory, '-o', join(network.directory, `v${version}`)]
  // These faults are meant for the peers, so the check must not stop them before signing.
  const words = ['release', await moduleOf(name), ...places, '--yes', '--no-wait', '--no-check']
  const { code, err } = await instar(peers[0]!, ...words, '--probation', '1s', ...options)
  expect(code, err).toBe(0)
}

/** Places an order. Returns the name of the release that has handled it, or undefined if the call has failed. */
export async function order(peer: LocalPeer, number: number): Promise<unknown> {
  const response = await fetch(`${peer.httpUrl}/orders`, { method: 'POST', body: String(number) })
  const answer: unknown = await response.json()
  return response.ok ? answer : undefined
}

/**
 * Calls each peer five times a second. The returned function stops the calls, and returns how many have failed. It asserts that the first
 * release has handled all calls, except those to the canary.
 */
export function startCallers(): (canary?: LocalPeer) => Promise<number> {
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
export async function untilAnyPeerInPhase(phase: string): Promise<LocalPeer> {
  let seen: Array<ReturnType<typeof progressOf>> = []
  const look = async () => (seen = await Promise.all(peers.map(async peer => progressOf(await peer.status()))))
  await expect.poll(look, pollOptions).toContainEqual(expect.objectContaining({ phase }))
  return peers[seen.findIndex(each => each?.phase === phase)]!
}

/** Asserts that the newest version fails at one peer, that the others pause, and that the first release still serves. Returns that peer. */
export async function expectStopped(phase: string, cause: RegExp, kind = cause): Promise<LocalPeer> {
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

export async function expectProblem(cause: RegExp): Promise<void> {
  for (const peer of peers) {
    await expect.poll(async () => (await peer.status()).problems.join('\n'), pollOptions).toMatch(cause)
    expect(await check(peer)).toMatchObject({ code: 1 })
  }
}
