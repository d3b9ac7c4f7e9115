import type { HaltOrder } from '../metadata/halt.js'
import { compareOrders, effectiveOrders } from './halt-register.js'
import type { TrustState } from './state.js'

/**
 * Returns the halt or resume order in force for each version, sorted by version (§4). These orders apply even if the trust documents have
 * expired.
 *
 * An order applies only if it names the version's chain id (the hash of its history). The exception is a version with an unknown chain id
 * or with two conflicting descriptors. For such a version, the strictest order applies.
 */
export function haltsOf({ halt, haltEvidence, lapsed, named }: TrustState): ReadonlyMap<number, HaltOrder> {
  const documents = [...(halt === undefined ? [] : [halt]), ...haltEvidence, ...lapsed.halts]
  const firstFork = named.forks[0]?.version ?? Infinity
  const halts = new Map<number, HaltOrder>()
  for (const { order } of effectiveOrders(documents).values()) {
    const own = order.version < firstFork ? named.run[order.version - 1] : undefined
    if (own !== undefined && own.chainId !== order.chainId) continue
    const known = halts.get(order.version)
    if (known === undefined || compareOrders(order, known) > 0) halts.set(order.version, order)
  }
  return new Map([...halts].sort(([a], [b]) => a - b))
}
