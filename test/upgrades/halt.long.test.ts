// A signed halt stops a version at all peers, in every phase, and even if the trust documents have expired. A signed resume ends the halt
// (§4).

import { intSet } from '@instar/examples'
import type { LocalPeer } from '@instar/cli/testing'
import { describe, expect, test } from 'vitest'
import { intSetModule, twinModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { pauseBetweenCalls } from '../fixtures/pace.js'
import { isVersionInPhase, publishHaltOrResume } from './halt.js'

/** Inserts and reads elements until the signal aborts. Throws an error if an answer is wrong. */
async function keepCalling(peer: LocalPeer, signal: AbortSignal): Promise<number> {
  const client = await network.client()
  const set = client.object(intSet, peer.id, { version: 1, deadlineMs: 60_000 })
  let calls = 0
  for (; !signal.aborted; calls++) {
    await set.insert(calls)
    if (!(await set.contains(calls))) throw new Error(`${calls} was acknowledged, and is not there`)
    await pauseBetweenCalls()
  }
  return calls
}

describe('a halt', () => {
  test('makes trials roll back without an error for any caller, and a resume starts them again', async () => {
    await createNetwork({ classes: [intSetModule(1)] })
    const [one, two] = (await network.startPeers(['one', 'two'])) as [LocalPeer, LocalPeer]
    await network.upgrade(one, { modules: [twinModule], stable: '1h' })
    for (const peer of [one, two]) await peer.until('has version 2 on trial', isVersionInPhase(2, 'trial'))
    const stop = new AbortController()
    const callers = [one, two].map(peer => keepCalling(peer, stop.signal))

    await publishHaltOrResume('halt', one)
    for (const peer of [one, two]) {
      const { problems, trust } = await peer.until('has rolled back', isVersionInPhase(2, 'rolledBack'))
      expect(trust.halts).toMatchObject([{ version: 2, reason: 'it loses colours' }])
      expect(problems.join()).toContain('Version 2 is halted')
      expect((await peer.control.why()).versions.find(each => each.version === 2)?.summary).toContain(
        'it loses colours'
      )
    }
    await publishHaltOrResume('resume', two)
    for (const peer of [one, two]) await peer.until('has it on trial again', isVersionInPhase(2, 'trial'))
    stop.abort()
    for (const calls of await Promise.all(callers)) expect(calls).toBeGreaterThan(0)
  })
})
