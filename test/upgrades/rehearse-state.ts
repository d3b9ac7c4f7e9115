// The set-up and the steps that the tests of rehearsals share.

import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { LocalPeer } from '@instar/cli/testing'
import { modules } from '../fixtures/faulty/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

const timing = { retryMinMs: 200, retryMaxMs: 1000 }
export const waitTimeoutMs = 90_000

export async function startPeers(...names: readonly string[]): Promise<LocalPeer[]> {
  await createNetwork({ classes: [modules.intSet] })
  const peers = [...(await network.startPeers([...names], { timing }))]
  for (const peer of peers) await peer.until('serves', status => status.served !== undefined)
  return peers
}

export const insert = (peer: LocalPeer, element: number) =>
  peer.control.call({ method: 'insert', args: [element], version: 1, timeoutMs: 20_000 })
export const contains = async (peer: LocalPeer, element: number, version = 1) =>
  (await peer.control.call({ method: 'contains', args: [element], version, timeoutMs: 20_000 })).result
export const publish = (peer: LocalPeer, module: string, schedule: 'eager' | 'manual' = 'eager') =>
  network.upgrade(peer, { modules: [module], schedule, stable: '0s', retireAfter: '1h' })
export const untilPhase = (peer: LocalPeer, phase: string) =>
  peer.until(
    `version 2 is ${phase}`,
    ({ versions }) => versions.some(each => each.version === 2 && each.phase === phase),
    waitTimeoutMs
  )
export const listScratchFolder = (peer: LocalPeer) => readdir(join(peer.dataDirectory, 'scratch'))
