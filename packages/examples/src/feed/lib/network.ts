// The options of the application's own libp2p node. They have nothing to do with the overlay of the Instar peers.

import { gossipsub } from '@libp2p/gossipsub'
import { createTopicScoreParams } from '@libp2p/gossipsub/score'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import type { Libp2pOptions } from 'libp2p'
import { privateKey } from './identity.ts'
import { libp2pHost, libp2pPort } from './settings.ts'

export const nodeOptions: Omit<Libp2pOptions, 'services'> = {
  privateKey,
  addresses: { listen: [`/ip4/${libp2pHost}/tcp/${libp2pPort}`] },
  transports: [tcp()],
  connectionEncrypters: [noise()],
  streamMuxers: [yamux()]
}

/** A neighbour gains score for each new post, and loses much more for an invalid one. A feed can be quiet, so silence costs nothing. */
const scoring = createTopicScoreParams({
  topicWeight: 1,
  invalidMessageDeliveriesWeight: -1000,
  invalidMessageDeliveriesDecay: 0.99,
  timeInMeshWeight: 0,
  firstMessageDeliveriesCap: 10,
  meshMessageDeliveriesWeight: 0,
  meshFailurePenaltyWeight: 0
})

export const services = {
  identify: identify(),
  pubsub: gossipsub({
    // The posts have signatures of their own.
    globalSignaturePolicy: 'StrictNoSign',
    allowPublishToZeroTopicPeers: true,
    scoreParams: { topics: { '/feed/posts': scoring } }
  })
}
