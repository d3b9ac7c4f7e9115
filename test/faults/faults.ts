// Shared set-up and helpers for the tests that inject a single fault.

import type { LocalNetwork, LocalPeer, LocalPeerStartOptions, PublishInit } from '@instar/cli/testing'
import { modules } from '../fixtures/faulty/modules.js'
import { createNetwork } from '../fixtures/network.js'

export const fastRetries = { retryMinMs: 200, retryMaxMs: 1000 }
export const waitTimeoutMs = 90_000

export async function startNetwork(
  options?: LocalPeerStartOptions
): Promise<{ network: LocalNetwork; peer: LocalPeer }> {
  const network = await createNetwork({ classes: [modules.intSet] })
  const [peer] = await network.startPeers(['peer'], options)
  await peer!.until('serves', status => status.served !== undefined)
  return { network, peer: peer! }
}

export async function publish(network: LocalNetwork, peer: LocalPeer, module: string, more: Partial<PublishInit> = {}) {
  await network.upgrade(peer, { modules: [module], stable: '0s', ...more })
}

export const insert = (peer: LocalPeer, element: number) =>
  peer.control.call({ method: 'insert', args: [element], version: 1, timeoutMs: 20_000 })
export const contains = async (peer: LocalPeer, element: number, version = 1) =>
  (await peer.control.call({ method: 'contains', args: [element], version, timeoutMs: 20_000 })).result
