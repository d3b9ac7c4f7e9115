import { createPeerFoundation, type PeerPartsInit } from './foundation.js'
import { createNetworkParts } from './network-parts.js'
import { createServiceParts } from './service-parts.js'
import { createOperatorParts } from './operator-parts.js'
import { InstarUpdater } from './updater.js'

export type PeerParts = Awaited<ReturnType<typeof createPeerParts>>

/**
 * Creates and wires up a peer's components without starting them. The core makes all decisions. The network and service components send
 * events to the core and carry out its decisions. The operator components expose its state.
 */
export async function createPeerParts(init: PeerPartsInit) {
  // Each component depends only on the components created before it. To reach a later component, it emits an event (peer-events.ts). If a
  // return value is needed, the later component registers a callback instead, as with `connectMembers`.
  const foundation = await createPeerFoundation(init)
  const network = await createNetworkParts(foundation)
  const object = createServiceParts(foundation, network)
  const operator = createOperatorParts(foundation, network, object)
  return {
    ...foundation,
    ...network,
    ...object,
    ...operator,
    updater: new InstarUpdater({ ...foundation, ...object, ...operator })
  }
}
