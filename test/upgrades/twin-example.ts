// The set-up and the steps that the tests of twins share.

import { fileURLToPath } from 'node:url'
import { colorSet, intSet } from '@instar/examples'
import type { LocalPeer } from '@instar/cli/testing'
import { expect } from 'vitest'
import { fixtureModule, intSetModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

export const twin = fileURLToPath(new URL('../../packages/examples/src/int-set/v2-twin.ts', import.meta.url))

export async function start(faults?: string): Promise<LocalPeer> {
  await createNetwork({ classes: [intSetModule(1)] })
  const peer = network.addPeer('twin')
  await peer.start(faults === undefined ? {} : { faults })
  return peer
}

export async function createVersionCallers(peer: LocalPeer, deadlineMs = 60_000) {
  const client = await network.client()
  return {
    o: client.object(intSet, peer.id, { version: 1, deadlineMs }),
    so: client.object(colorSet, peer.id, { version: 2, deadlineMs })
  }
}

export const publish = (via: LocalPeer, module: string, stable = '0s') =>
  network.upgrade(via, { modules: [module], schedule: 'manual', stable, retireAfter: '1h' })
export const untilServesBothVersions = (peer: LocalPeer) =>
  peer.until('serves version 2', status => status.served?.[1] === 2)
export const isVersionInPhase =
  (version: number, phase: string) => (status: Awaited<ReturnType<LocalPeer['status']>>) =>
    status.versions.some(each => each.version === version && each.phase === phase)

/** Makes the old class fail twice on trial, and asserts that the peer rolls back with every acknowledged call. */
export async function expectRollback(faults: string): Promise<void> {
  const peer = await start(faults)
  await publish(peer, fixtureModule('faulty/twin-throws-on-trial'), '10m')
  await untilServesBothVersions(peer)
  const { o, so } = await createVersionCallers(peer)
  await peer.control.approve(2)
  await peer.until('is on trial', isVersionInPhase(2, 'trial'))
  await so.insertColor(7, 'red')
  await o.insert(8)
  // The client retries this call until its deadline, and then reports the error.
  const insertThirteen = async (): Promise<unknown> =>
    (await createVersionCallers(peer, 3000)).so.insertColor(13, 'green').catch((error: unknown) => error)
  const refused = Promise.all([insertThirteen(), insertThirteen()])
  await peer.ended()
  await peer.start()
  // Repeat the calls, because the peer may have been killed before it recorded the failures.
  await Promise.all([insertThirteen(), insertThirteen()])
  const status = await peer.until('rolled back', isVersionInPhase(2, 'rolledBack'))
  expect(status.running.version).toBe(1)
  expect(status.versions.find(each => each.version === 2)?.reason).toMatch(/no thirteen today/)
  // These calls must fail and leave no data, because the peer no longer serves version 2.
  for (const each of await refused)
    expect(each).toMatchObject({
      code: expect.stringMatching(/NotYet|DeadlineExceeded|Unreachable|Upgrading/) as unknown
    })
  const { o: old } = await createVersionCallers(peer)
  expect([await old.contains(7), await old.contains(8), await old.contains(13)]).toEqual([true, true, false])
  expect(await old.size()).toBe(2)
}
