// The set-up and the steps that the tests of health policies share.

import { colorSet, intSet } from '@instar/examples'
import type { LocalPeer } from '@instar/cli/testing'
import { fixtureModule, intSetModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

const failsOften = fixtureModule('faulty/twin-fails-often')
export const elements = Array.from({ length: 20 }, (_, i) => i)

export async function start(...names: string[]): Promise<readonly LocalPeer[]> {
  await createNetwork({ classes: [intSetModule(1)] })
  const peers = await network.startPeers(names)
  for (const peer of peers) await peer.until('serves', ({ served }) => served !== undefined)
  return peers
}

type Status = Awaited<ReturnType<LocalPeer['status']>>
export const isPhase =
  (phase: string) =>
  ({ versions }: Status): boolean =>
    versions.some(each => each.version === 2 && each.phase === phase)
export const untilPhase = (peer: LocalPeer, phase: string) => peer.until(`is ${phase}`, isPhase(phase))

export const publish = (via: LocalPeer, health: string, stable = '10m') =>
  network.upgrade(via, { modules: [failsOften], schedule: 'manual', stable, health, retireAfter: '1h' })

export async function approveAndStartTrial(peer: LocalPeer): Promise<void> {
  await peer.until('serves version 2', ({ served }) => served?.[1] === 2)
  await peer.control.approve(2)
  await untilPhase(peer, 'trial')
}

export async function createSetCaller(peer: LocalPeer) {
  const client = await network.client()
  return {
    client,
    o: client.object(intSet, peer.id, { version: 1, deadlineMs: 30_000 }),
    so: client.object(colorSet, peer.id, { version: 2, deadlineMs: 2000 })
  }
}

export const queryAllColors = (caller: Awaited<ReturnType<typeof createSetCaller>>) =>
  Promise.allSettled(elements.map(element => caller.so.getColor(element)))
