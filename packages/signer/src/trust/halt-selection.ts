import { compareDocuments, type VerifiedDocument } from '../metadata/document.js'
import type { HaltMetadata, HaltOrder } from '../metadata/halt.js'
import type { TrustState } from './state.js'

type HaltDocument = VerifiedDocument<HaltMetadata>

/** The newest halt document, and older halt documents whose halt or resume orders still apply. */
export interface HaltSelection {
  /** The newest halt document, or undefined if a key rotation invalidated it. An older document never takes its place (R19). */
  readonly halt: HaltDocument | undefined
  readonly haltEvidence: readonly HaltDocument[]
  /**
   * Halt documents that a key rotation invalidated. The peer keeps the newest of these documents, and every other one that contains a halt
   * that is still in force (P1).
   */
  readonly lapsedHalts: readonly HaltDocument[]
}

/** How many older halt documents a peer keeps. Without a limit, a signer could fill the memory of all peers. */
const evidenceMax = 8

/**
 * Picks the halt documents to keep (§5). For each version, the newest halt or resume order applies. Only a `resume` order ends a halt. The
 * halt stays in force if a later document omits it, or if the halt keys are rotated.
 *
 * If another document has the same number as the newest one, it is kept as evidence of the conflict (R20).
 */
export function selectHaltDocuments(verified: readonly HaltDocument[], lapsed: readonly HaltDocument[]): HaltSelection {
  const sorted = [...verified, ...lapsed].sort((a, b) => compareDocuments(b, a))
  const [winner, ...others] = sorted
  if (winner === undefined) return { halt: undefined, haltEvidence: [], lapsedHalts: [] }
  const orders = [...findEffectiveOrders(sorted).values()]
  const deciding = new Set(orders.map(each => each.document))
  const stopping = new Set(orders.flatMap(({ order, document }) => (order.order === 'halt' ? [document] : [])))
  const rival = others.find(each => each.version === winner.version)
  const isLapsed = (each: HaltDocument) => lapsed.includes(each)
  const evidence = others.filter(each => !isLapsed(each) && (each === rival || deciding.has(each)))
  return {
    halt: isLapsed(winner) ? undefined : winner,
    haltEvidence: evidence.slice(0, evidenceMax),
    lapsedHalts: sorted.filter(each => isLapsed(each) && (each === winner || stopping.has(each))).slice(0, evidenceMax)
  }
}

interface EffectiveOrder {
  readonly order: HaltOrder
  readonly document: HaltDocument
}

/**
 * Finds the halt or resume order in force for each version. The newest document that mentions the version wins. If two such documents have
 * the same number, `halt` beats `resume`, because a mistaken halt can be undone and a mistaken resume cannot.
 *
 * A version is identified by its number and the hash of its history, because authors may have signed two versions with the same number.
 */
function findEffectiveOrders(documents: readonly HaltDocument[]): ReadonlyMap<string, EffectiveOrder> {
  const orders = new Map<string, EffectiveOrder>()
  for (const document of documents) {
    for (const order of document.model.orders.values()) {
      const key = `${order.version} ${order.chainId}`
      const known = orders.get(key)
      if (known === undefined || compareEffective({ order, document }, known) > 0) orders.set(key, { order, document })
    }
  }
  return orders
}

function compareEffective(a: EffectiveOrder, b: EffectiveOrder): number {
  return (
    a.document.version - b.document.version ||
    compareOrders(a.order, b.order) ||
    compareDocuments(a.document, b.document)
  )
}

/** Returns a positive number if halt order `a` is stricter than `b`. */
function compareOrders(a: HaltOrder, b: HaltOrder): number {
  return strictnessOf(a) - strictnessOf(b)
}

function strictnessOf({ order, unload }: HaltOrder): number {
  return order === 'resume' ? 0 : unload ? 2 : 1
}

/**
 * Returns the halt or resume order in force for each version, sorted by version (§4). These orders apply even if the trust documents have
 * expired.
 *
 * Normally, an order applies only if it names the version's chain id. That check is impossible if the chain id is unknown, or if the
 * history contains two conflicting descriptors. In those cases, the strictest order for the version applies.
 */
export function effectiveHaltOrders({ halt, haltEvidence, lapsed, named }: TrustState): ReadonlyMap<number, HaltOrder> {
  const documents = [...(halt === undefined ? [] : [halt]), ...haltEvidence, ...lapsed.halts]
  const firstFork = named.forks[0]?.version ?? Infinity
  const halts = new Map<number, HaltOrder>()
  for (const { order } of findEffectiveOrders(documents).values()) {
    const own = order.version < firstFork ? named.run[order.version - 1] : undefined
    if (own !== undefined && own.chainId !== order.chainId) continue
    const known = halts.get(order.version)
    if (known === undefined || compareOrders(order, known) > 0) halts.set(order.version, order)
  }
  return new Map([...halts].sort(([a], [b]) => a - b))
}
