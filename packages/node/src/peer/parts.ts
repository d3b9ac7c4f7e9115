import { createFoundation, type PartsInit } from './foundation.js'
import { createNetworkParts } from './network-parts.js'
import { createObjectParts } from './object-parts.js'
import { createOperatorParts } from './operator-parts.js'
import { Updater } from './updater.js'

export type Parts = Awaited<ReturnType<typeof createParts>>

/**
 * Creates and wires up a peer's components without starting them. The core makes all decisions. The network and service components send
 * events to the core and carry out its decisions. The operator components expose its state.
 */
export async function createParts(init: PartsInit) {
  // Each part depends only on the parts created before it. To reach a later part, it emits an event (peer-events.ts), or uses `connect` if
  // it needs a return value.
  const foundation = await createFoundation(init)
  const network = await createNetworkParts(foundation)
  const object = createObjectParts(foundation, network)
  const operator = createOperatorParts(foundation, network, object)
  return {
    ...foundation,
    ...network,
    ...object,
    ...operator,
    updater: new Updater({ ...foundation, ...object, ...operator })
  }
}
