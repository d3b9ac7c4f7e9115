// Decides which removals stay in the admission document, and which move to its overflow pages (§5). A page can arrive late or never, so the
// document itself holds the most important removals, in this order:
// 1. the revocations that the document already lists
// 2. other revocations
// 3. members declared gone, the newly declared ones first
//
// Each signer rebuilds a proposal from its change, and compares the bytes. So this layout is part of the format of proposals (§16).

import {
  admissionPagesMax,
  createAdmissionPage,
  isRevocation,
  splitIntoAdmissionPages,
  type AdmissionPage,
  type AdmissionRemoval
} from '../../metadata/admission-page.js'
import { encodePageLinkAsExclusion, type PeerExclusion } from '../../metadata/admission.js'
import { encodeCanonicalJson, type JsonObject } from '../../metadata/canonical-json.js'
import { documentBodyBytesMax } from '../../metadata/document.js'
import {
  admissionRulesWithoutPages,
  admissionRulesWithReceivedPages,
  hasPagedRevocations,
  includesRemoval,
  listAdmissionRemovals,
  missingAdmissionPages
} from '../../trust/admission-pages.js'
import type { TrustState } from '../../trust/state.js'
import { invalidProposalChangeError } from '../proposal-rules.js'

/** The fields of an admission change that revoke certificates, exclude peers, or undo a revocation or exclusion. */
interface RemovalChange {
  readonly revoke?: readonly string[]
  readonly forget?: readonly string[]
  readonly exclude?: readonly PeerExclusion[]
  readonly readmit?: readonly string[]
  readonly forgetPages?: readonly string[]
}

/** The next admission document and its overflow pages. The pages are in the order in which a peer accepts them. */
export interface AdmissionLayout {
  readonly body: JsonObject
  readonly pages: readonly AdmissionPage[]
}

type BuildBody = (removals: readonly AdmissionRemoval[]) => JsonObject

/**
 * The extra bytes that an admission document may use for the link to its overflow pages. These bytes are taken from the space reserved for
 * signatures, which has that much to spare even with 16 signatures. So the link fits even into a document that is otherwise full.
 */
export const pageLinkBytesMax = 384
/**
 * Entries that declare members gone must leave this many bytes of the admission document free. So about 60 further revocations fit into
 * the document itself, and need no new page.
 */
const revocationReserveBytes = 4096
const bytesMax = documentBodyBytesMax('admission')

/**
 * Applies a change to the list of removals. Then splits that list between the admission document and its overflow pages. If this peer lacks
 * a page, the new document still links to that page. So the peer can propose a revocation even while a page is missing.
 * @throws InstarError BadInput
 */
export function paginateAdmissionDocument(
  trusted: TrustState,
  change: RemovalChange,
  build: BuildBody
): AdmissionLayout {
  const document = admissionRulesWithoutPages(trusted)
  const { exclude = [], forget = [], readmit = [], forgetPages = [] } = change
  const onlyRevokes = exclude.every(isRevocation) && forget.length + readmit.length + forgetPages.length === 0
  if (onlyRevokes) {
    // If the change only revokes, first try to leave the pages as they are. The revocation then needs no new page to take effect.
    const body = build([
      ...applyChange(listAdmissionRemovals(document), change),
      ...(document.links ?? []).map(encodePageLinkAsExclusion)
    ])
    if (encodeCanonicalJson(body).byteLength <= bytesMax) return { body, pages: trusted.paged?.listed ?? [] }
  }
  const missing = missingAdmissionPages(trusted).filter(hash => !forgetPages.includes(hash))
  if (missing.length > 0 && forget.length + readmit.length > 0)
    throw invalidProposalChangeError(
      'this peer lacks a page of the admission document, so undo the removal at another peer'
    )
  const all = applyChange(listAdmissionRemovals(admissionRulesWithReceivedPages(trusted)), change)
  const whole = { body: build(all), pages: [] }
  if (missing.length === 0 && encodeCanonicalJson(whole.body).byteLength <= bytesMax) return whole

  const inside = selectUnpagedRemovals(all, each => includesRemoval(document, each), build)
  const chosen = new Set(inside)
  const outside = all.filter(each => !chosen.has(each))
  const pages = fillPages(outside, trusted.paged?.listed ?? [], missing)
  if (pages.length + missing.length > admissionPagesMax / (exclude.every(isRevocation) ? 1 : 2))
    throw invalidProposalChangeError(
      `the admission document has no space for ${all.length} removals, so undo some first`
    )
  const hasRevocations = outside.some(isRevocation) || (missing.length > 0 && hasPagedRevocations(document))
  return { body: build([...inside, encodePageLinkAsExclusion({ hash: pages[0].hash, hasRevocations })]), pages }
}

/** Returns the list of removals after a change. The new removals come first. */
function applyChange(before: readonly AdmissionRemoval[], change: RemovalChange): AdmissionRemoval[] {
  const { revoke = [], exclude = [], forget = [], readmit = [] } = change
  const next = new Map([...exclude, ...revoke].map(each => [toKey(each), each]))
  const readmitted = new Set(readmit.map(peer => toKey({ peer })))
  for (const each of before) if (!next.has(toKey(each)) && !readmitted.has(toKey(each))) next.set(toKey(each), each)
  for (const serial of forget) next.delete(serial)
  return [...next.values()]
}

function toKey(removal: AdmissionRemoval): string {
  return typeof removal === 'string' ? removal : `peer ${removal.peer}`
}

function selectUnpagedRemovals(
  all: readonly AdmissionRemoval[],
  wasInside: (removal: AdmissionRemoval) => boolean,
  build: BuildBody
): AdmissionRemoval[] {
  const link = encodePageLinkAsExclusion({ hash: '0'.repeat(64), hasRevocations: true })
  // Measure the size with the longest possible document number. Otherwise a later document whose number has one more digit could become too
  // large, and a revocation would have to move to an overflow page.
  const measure = (removals: readonly AdmissionRemoval[]) =>
    encodeCanonicalJson({ ...build([...removals, link]), version: Number.MAX_SAFE_INTEGER }).byteLength
  if (measure([]) > bytesMax + pageLinkBytesMax)
    throw invalidProposalChangeError(
      'the admission document has no space for so many tokens, group members and support members, so remove some first'
    )
  const revocations = all.filter(isRevocation)
  const ranks = [
    [revocations.filter(wasInside), bytesMax + pageLinkBytesMax],
    [revocations.filter(each => !wasInside(each)), bytesMax],
    [all.filter(each => !isRevocation(each)), bytesMax - revocationReserveBytes]
  ] as const
  const inside: AdmissionRemoval[] = []
  for (const [candidates, limit] of ranks) {
    if (candidates.length === 0) continue
    const countBefore = inside.length
    let room = limit - measure(inside)
    for (const each of candidates) {
      room -= JSON.stringify(each).length + 1
      if (room < 0) break
      inside.push(each)
    }
    // The size estimate above ignores the TUF metadata of each list (its path, hash and length). So measure the real size, and drop entries
    // until the document fits.
    while (inside.length > countBefore && measure(inside) > limit) inside.pop()
  }
  return inside
}

/**
 * Distributes removals over the overflow pages. Each existing removal stays on its page, and new removals go to the first page. So after a
 * change, peers usually need to fetch only the first page.
 */
function fillPages(
  removals: readonly AdmissionRemoval[],
  before: readonly AdmissionPage[],
  missing: readonly string[]
): [AdmissionPage, ...AdmissionPage[]] {
  const left = new Set(removals)
  const kept = before
    .slice(1)
    .map(page => page.removals.filter(each => left.delete(each)))
    .filter(each => each.length > 0)
    .map(each => createAdmissionPage(each))
  const added = splitIntoAdmissionPages([...left])
  const others = [...kept, ...added.slice(0, -1)]
  return [createAdmissionPage(added.at(-1)?.removals ?? [], [...others.map(each => each.hash), ...missing]), ...others]
}
