import { isDeepStrictEqual } from 'node:util'
import { InstarError } from '@instar/formats'
import * as z from 'zod'
import { encodeCanonicalJson, type JsonObject } from '../../metadata/canonical-json.js'
import { documentBytesMax } from '../../metadata/document.js'
import { haltOrderSchema, haltTargetPath, readHaltMetadata, type HaltOrder } from '../../metadata/halt.js'
import { effectiveHaltOrders } from '../../trust/halt-selection.js'
import { formatVersionTitleSuffix } from '../../trust/trust-queries.js'
import type { TrustState } from '../../trust/state.js'
import { buildDelegatedRoleBody } from '../document-bodies.js'
import {
  describeMissingBaseDocument,
  invalidProposalChangeError,
  type NextDocumentHeader,
  type ProposalRules
} from '../proposal-rules.js'

/** Orders to halt or to resume versions. Without any order, the change only renews the halt document. */
export interface HaltChange {
  readonly orders: readonly HaltOrder[]
}

/** The input of the commands `halt` and `resume`. */
export interface HaltOrderInit {
  readonly version: number
  readonly order: 'halt' | 'resume'
  readonly unload?: boolean
  readonly reason: string
  readonly nowMs: number
}

/** Bytes reserved in a halt document for 16 signatures and the surrounding JSON. */
const envelopeBytes = 5000

const changeSchema = z.strictObject({ orders: z.array(haltOrderSchema).max(100) })

export const haltProposalRules: ProposalRules<HaltChange> = {
  role: 'halt',
  next: buildNextHaltBody,
  describe: describeHalt,
  warn: describeLostOrders,
  parse: value => changeSchema.parse(value)
}

/** Creates an order to halt or resume a version that this peer knows. @throws InstarError UnknownVersion, BadInput */
export function createHaltOrder(
  trusted: TrustState,
  { version, order, unload, reason, nowMs }: HaltOrderInit
): HaltOrder {
  const named = trusted.named.run[version - 1]
  if (named === undefined) {
    throw new InstarError(
      'UnknownVersion',
      `Version ${version} is not known here; the newest is ${trusted.named.run.length}.`
    )
  }
  if (order === 'resume' && unload === true) throw invalidProposalChangeError('a resumed version cannot be unloaded')
  const at = new Date(nowMs).toISOString()
  const fields = { format: 1, version, chainId: named.chainId, order, unload: unload ?? false, reason, at }
  const parsed = haltOrderSchema.safeParse(fields)
  if (parsed.success) return parsed.data
  throw invalidProposalChangeError('its reason is longer than 300 characters')
}

/** Builds the next halt document. It repeats all orders that still apply. A new order replaces the older one for the same version. */
function buildNextHaltBody(
  trusted: TrustState,
  { orders }: HaltChange,
  { version, expires }: NextDocumentHeader
): JsonObject {
  const current = new Map([...effectiveHaltOrders(trusted), ...orders.map(each => [each.version, each] as const)])
  if (new Set(orders.map(each => each.version)).size !== orders.length)
    throw invalidProposalChangeError('it has two orders for one version')
  const changed = new Set(orders.map(each => each.version))
  for (const order of orders) {
    const named = trusted.named.run[order.version - 1]
    // Check the order's chain id only if a trusted document lists the version. Right after a rotation of the authors' keys, no trusted
    // document does.
    if (named !== undefined && named.chainId !== order.chainId)
      throw invalidProposalChangeError(`its order is for version ${order.version} of another history`)
  }
  for (;;) {
    const sorted = [...current.values()].sort((a, b) => a.version - b.version)
    const values = sorted.map(order => [haltTargetPath(order.version), order] as const)
    const body = buildDelegatedRoleBody('halt', version, values, expires)
    if (encodeCanonicalJson(body).byteLength + envelopeBytes <= documentBytesMax.halt) return body
    const oldest = selectOrderToEvict(current, changed)
    if (oldest === undefined) throw invalidProposalChangeError('the document is too long: shorten the reasons')
    current.delete(oldest)
  }
}

/**
 * Picks the entry to evict from a full halt document: the `resume` order with the lowest version. Evicting that order affects only peers
 * that received the version's `halt` order but missed its `resume` order.
 */
function selectOrderToEvict(current: ReadonlyMap<number, HaltOrder>, changed: ReadonlySet<number>): number | undefined {
  const free = [...current.values()].filter(each => !changed.has(each.version) && each.order === 'resume')
  return free.length === 0 ? undefined : Math.min(...free.map(each => each.version))
}

/** Describes the halt and resume orders that a proposed halt document adds, keeps and drops. */
function describeHalt(trusted: TrustState, change: HaltChange, body: JsonObject): readonly string[] {
  const [before, { orders: after }] = [effectiveHaltOrders(trusted), readHaltMetadata(body)]
  const same = [...after.values()].filter(each => isDeepStrictEqual(each, before.get(each.version)))
  const changed = [...after.values()].filter(each => !same.includes(each))
  const isRenewal = changed.length === 0 && same.length === before.size
  return [
    ...(isRenewal ? ['renews the halt document: its orders stay the same'] : []),
    ...changed.flatMap(each => describeOrder(trusted, each)),
    ...same.map(each => `keeps: version ${each.version} ${pastTense[each.order]} (${each.reason})`),
    ...describeLostOrders(trusted, change, body)
  ]
}

/** Describes the earlier orders that a proposed halt document lacks, or may lack. */
function describeLostOrders(trusted: TrustState, _change: HaltChange, body: JsonObject): readonly string[] {
  const { orders } = readHaltMetadata(body)
  const gone = [...effectiveHaltOrders(trusted).values()].filter(each => !orders.has(each.version))
  return [
    ...describeMissingBaseDocument(trusted, 'halt', 'halts'),
    ...gone.map(each => `leaves out because the document is full: version ${each.version} was ${pastTense[each.order]}`)
  ]
}

const pastTense = { halt: 'halted', resume: 'resumed' }

function describeOrder(trusted: TrustState, { version, order, unload, reason, at }: HaltOrder): readonly string[] {
  const title = formatVersionTitleSuffix(trusted, trusted.named.run[version - 1]?.hash)
  return [
    `${order}s version ${version}${title}`,
    ...(order === 'resume'
      ? [
          '  peers may introduce it and upgrade to it again',
          '  no replay and no single failing route stops it any more, but a peer that would lose data still waits'
        ]
      : [
          '  peers do not introduce it or upgrade to it; peers on trial roll back',
          unload
            ? '  its simulation objects are withdrawn, so its callers are refused'
            : '  its simulation objects continue to serve its callers'
        ]),
    `  reason: ${reason}`,
    `  issued ${at}`
  ]
}
