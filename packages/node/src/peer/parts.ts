import { createPeerFoundation, type PeerComponentsInit } from './foundation.js'
import { createNetworkComponents } from './network-parts.js'
import { createServiceComponents } from './service-parts.js'
import { createOperatorComponents } from './operator-parts.js'
import { InstarUpdater } from './updater.js'

export type PeerComponents = Awaited<ReturnType<typeof createPeerComponents>>

/**
 * Creates and wires up a peer's components without starting them. The core makes all decisions. The network and service components send
 * events to the core and carry out its decisions. The operator components expose its state.
 */
export async function createPeerComponents(init: PeerComponentsInit) {
  // Each component depends only on the components created before it. To reach a later component, it emits an event (peer-events.ts). If a
  // return value is needed, the later component registers a callback instead, as with `connectMembers`.
  const foundation = await createPeerFoundation(init)
  const network = await createNetworkComponents(foundation)
  const object = createServiceComponents(foundation, network)
  const operator = createOperatorComponents(foundation, network, object)
  return {
    ...foundation,
    ...network,
    ...object,
    ...operator,
    updater: new InstarUpdater({ ...foundation, ...object, ...operator })
  }
}
