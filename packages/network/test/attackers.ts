// Attackers for tests. They are libp2p nodes that use the protocols of peers, and can send any data.

import { generateKeyPair } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import type { Json } from '@instar/formats'
import { onTestFinished } from 'vitest'
import { createNode, type Libp2pNode } from '../src/overlay/libp2p-node.js'
import { announcementTopicName, trustHeadsTopicName } from '../src/overlay/topics.js'
import { until, type TestPeer } from './peers.js'

export async function startAttacker(network: string, victim: TestPeer, identity?: PrivateKey): Promise<Libp2pNode> {
  const attacker = await createNode({
    identity: identity ?? (await generateKeyPair('Ed25519')),
    listen: [],
    topics: [trustHeadsTopicName(network), announcementTopicName(network)],
    sameMachine: true,
    connectionGater: {}
  })
  onTestFinished(async () => attacker.stop())
  await attacker.start()
  await attacker.dial(multiaddr(victim.address))
  return attacker
}

export async function joinTopicMesh(attacker: Libp2pNode, topic: string): Promise<void> {
  const { pubsub } = attacker.services
  pubsub.subscribe(topic)
  const { mesh } = pubsub as unknown as { readonly mesh: ReadonlyMap<string, ReadonlySet<string>> }
  await until(() => (mesh.get(topic)?.size ?? 0) > 0, 'the attacker is in the mesh')
}

/** Returns the gossipsub score that `peer` gives to `other`. If it is negative, `peer` stops sending gossip directly to `other`. */
export function gossipScoreOf(peer: TestPeer, other: string): number {
  return peer.overlay.gossipScore(other)
}

export const toPlainJson = (value: object): Json => JSON.parse(JSON.stringify(value)) as Json

export const countRejectionsByReason = (peer: TestPeer, kind: string): Readonly<Record<string, number>> =>
  Object.fromEntries(
    peer.refusals
      .all()
      .filter(each => each.kind === kind)
      .map(({ reason, count }) => [reason, count])
  )
