// Merges the newest admission document with its overflow pages (§5). The document applies immediately, even if its pages arrive later or
// never. Until all pages have arrived, the revocations and exclusions from earlier admission documents stay in force. So a neighbour cannot
// readmit a revoked peer by withholding a page (R19).

import { isDeepStrictEqual } from 'node:util'
import { accept, ignore, type Verdict } from '@instar/formats'
import {
  admissionPagesMax,
  isAdmissionPage,
  isRevocation,
  readAdmissionPage,
  splitIntoAdmissionPages,
  type AdmissionPage,
  type AdmissionRemoval
} from '../metadata/admission-page.js'
import { emptyAdmissionMetadata, type AdmissionMetadata } from '../metadata/admission.js'
import { type JsonObject, nativeSha256Hex } from '../metadata/canonical-json.js'
import { parseTrustDocumentJson } from '../metadata/document.js'
import type { AcceptedDocument, AdmissionRulesWithPages, TrustState } from './state.js'

/**
 * Returns the content of the newest admission document without its overflow pages. The document is used even if a key rotation has
 * invalidated it.
 */
export function admissionRulesWithoutPages({ admission, lapsed }: TrustState): AdmissionMetadata {
  return (admission ?? lapsed.admissions[0])?.model ?? emptyAdmissionMetadata
}

/**
 * Returns the content of the newest admission document, merged with those of its overflow pages that have arrived. Pages of earlier
 * documents are not included.
 */
export function admissionRulesWithReceivedPages(state: TrustState): AdmissionMetadata {
  return withRemovals(admissionRulesWithoutPages(state), state.paged?.listed.flatMap(each => each.removals) ?? [])
}

/** Returns the hashes of the overflow pages that the admission document links to, but that this peer has not received. */
export function missingAdmissionPages({ paged }: TrustState): readonly string[] {
  return paged?.missing ?? []
}

/** Whether some revocations did not fit into the admission document and are in its overflow pages. */
export function hasPagedRevocations({ links = [] }: AdmissionMetadata): boolean {
  return links.some(each => each.hasRevocations)
}

/**
 * Whether an overflow page that this peer lacks may contain a revocation. Missing a page that only declares members gone is harmless: this
 * peer just waits longer for those members.
 */
export function mayBeMissingRevocations(state: TrustState): boolean {
  return missingAdmissionPages(state).length > 0 && hasPagedRevocations(admissionRulesWithoutPages(state))
}

/** Returns the admission pages that the peer must store: those of the newest document, and earlier pages that still apply. */
export function listAdmissionPagesToStore({ paged }: TrustState): readonly AdmissionPage[] {
  return paged === undefined ? [] : [...paged.listed, ...paged.earlier]
}

/** Lists the revoked serial numbers, and then the excluded peers. */
export function listAdmissionRemovals({
  revoked,
  excluded
}: Pick<AdmissionMetadata, 'revoked' | 'excluded'>): AdmissionRemoval[] {
  return [...revoked, ...excluded.values()]
}

/** Whether the admission rules contain this removal, or an exclusion of the same peer that lasts longer. */
export function includesRemoval(
  rules: Pick<AdmissionMetadata, 'revoked' | 'excluded'>,
  removal: AdmissionRemoval
): boolean {
  if (typeof removal === 'string') return rules.revoked.has(removal)
  const held = rules.excluded.get(removal.peer)
  return held !== undefined && (held.upToEpoch ?? Infinity) >= (removal.upToEpoch ?? Infinity)
}

/**
 * Adds removals to admission rules. If a peer is excluded twice, the exclusion that lasts longer wins. A peer can be excluded twice if its
 * revocation is on a page that a command could not read, and that command then declared the peer gone.
 */
function withRemovals(model: AdmissionMetadata, removals: readonly AdmissionRemoval[]): AdmissionMetadata {
  const rules = { ...model, revoked: new Set(model.revoked), excluded: new Map(model.excluded) }
  for (const each of removals)
    if (typeof each === 'string') rules.revoked.add(each)
    else if (!includesRemoval(rules, each)) rules.excluded.set(each.peer, each)
  return rules
}

/**
 * Follows an admission document's links to its overflow pages, and merges the revocations and exclusions of the available pages into the
 * admission rules. Also reports which linked pages are missing.
 */
export function mergeAdmissionPages(
  model: AdmissionMetadata,
  available: readonly AdmissionPage[]
): AdmissionRulesWithPages {
  const byHash = new Map(available.map(each => [each.hash, each]))
  const hashes = new Set(model.links?.slice(0, admissionPagesMax).map(each => each.hash))
  // Limit the number of pages, so that an attacker with stolen admission keys cannot exhaust this peer's memory.
  for (const hash of hashes)
    for (const further of byHash.get(hash)?.pages ?? []) if (hashes.size < admissionPagesMax) hashes.add(further)
  const listed = [...hashes].flatMap(hash => byHash.get(hash) ?? [])
  const missing = [...hashes].filter(hash => !byHash.has(hash))
  const unlisted = missing.length === 0 ? [] : [...byHash.values()].filter(each => !hashes.has(each.hash))
  const earlier = unlisted.slice(0, 2 * admissionPagesMax)
  // If the document's link to its pages says that no page contains a revocation, the document itself lists all revocations. In that case,
  // drop the revocations from the pages of earlier documents.
  const kept = earlier.flatMap(each => each.removals).filter(each => hasPagedRevocations(model) || !isRevocation(each))
  return { listed, missing, earlier, rules: withRemovals(model, [...listed.flatMap(each => each.removals), ...kept]) }
}

/** Copies the known overflow pages from the old trust state into the new one. The new state may have a different admission document. */
export function carryOverAdmissionPages(before: TrustState, after: TrustState): TrustState {
  const [old, model] = [admissionRulesWithoutPages(before), admissionRulesWithoutPages(after)]
  if (old === model) return Object.freeze(after)
  // If the new document omits a revocation or exclusion, that entry may have moved to an overflow page that has not arrived yet. Put such
  // entries into a locally created page, so that they stay in force until the real pages arrive.
  const hasNewPages = model.links !== undefined && !isDeepStrictEqual(old.links, model.links)
  const moved = hasNewPages ? listAdmissionRemovals(old).filter(each => !includesRemoval(model, each)) : []
  return withPages(after, splitIntoAdmissionPages(moved))
}

function withPages(state: TrustState, more: readonly AdmissionPage[]): TrustState {
  const [model, { earlier = [], listed = [] } = {}] = [admissionRulesWithoutPages(state), state.paged]
  return Object.freeze({ ...state, paged: model.links && mergeAdmissionPages(model, [...earlier, ...listed, ...more]) })
}

/** Accepts a page only if the newest admission document links to its hash, directly or through another page. */
export function verifyAdmissionPage(
  state: TrustState,
  bytes: Uint8Array,
  shape: JsonObject
): Verdict<AcceptedDocument> {
  const hash = nativeSha256Hex(bytes)
  if (listAdmissionPagesToStore(state).some(each => each.hash === hash))
    return ignore('Known', 'this page is here already')
  if (!missingAdmissionPages(state).includes(hash))
    return ignore('NeedsNewerTrust', 'the admission document of this peer does not list this page')
  const page = readAdmissionPage(bytes, shape)
  if (page.verdict !== 'accept') return page
  return accept({ info: toPageDocumentInfo(state, page.value), next: withPages(state, [page.value]) })
}

/** Returns the `DocumentInfo` of a page. A page has no number of its own, so it uses the number of the admission document. */
export function toPageDocumentInfo(
  { admission, lapsed }: TrustState,
  { hash }: AdmissionPage
): AcceptedDocument['info'] {
  const version = (admission ?? lapsed.admissions[0])?.version ?? 0
  return { role: 'admission-page', version, hash, as: 'trusted', expired: false }
}

/**
 * Restores the overflow pages of earlier admission documents from the peer's store. These pages can no longer be verified. Using them is
 * still safe, because a page can only exclude peers and never admits one.
 */
export function restoreAdmissionPages(state: TrustState, documents: readonly Uint8Array[]): TrustState {
  if (missingAdmissionPages(state).length === 0) return state
  const pages = documents.flatMap(bytes => {
    const shape = parseTrustDocumentJson(bytes)
    const page =
      shape.verdict === 'accept' && isAdmissionPage(shape.value) ? readAdmissionPage(bytes, shape.value) : undefined
    return page?.verdict === 'accept' ? page.value : []
  })
  return withPages(state, pages)
}
