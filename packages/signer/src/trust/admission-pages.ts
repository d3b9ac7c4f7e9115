// Joins the newest admission document with its pages (§5). The document applies at once, even if its pages arrive later or never. Until all
// have arrived, the earlier removals stay in force, so a neighbour cannot readmit a peer by withholding a page (R19).

import { isDeepStrictEqual } from 'node:util'
import { accept, ignore, type Verdict } from '@instar/core'
import {
  admissionPagesMax,
  createPages,
  isPage,
  isRevocation,
  readPage,
  type AdmissionPage,
  type Removal
} from '../metadata/admission-page.js'
import { emptyAdmission, type AdmissionMetadata } from '../metadata/admission.js'
import { hashOf, type JsonObject } from '../metadata/canonical.js'
import { parseShape } from '../metadata/document.js'
import type { Judged, PagedAdmission, TrustState } from './state.js'

/** Returns the content of the newest admission document without its pages, even if a key rotation invalidated it. */
export function unpagedAdmission({ admission, lapsed }: TrustState): AdmissionMetadata {
  return (admission ?? lapsed.admissions[0])?.model ?? emptyAdmission
}

/** Returns the content of the newest admission document, with those of its own pages that have arrived. */
export function listedAdmission(state: TrustState): AdmissionMetadata {
  return withRemovals(unpagedAdmission(state), state.paged?.listed.flatMap(each => each.removals) ?? [])
}

/** Returns the hashes of the pages that this peer knows of, but lacks. */
export function missingPages({ paged }: TrustState): readonly string[] {
  return paged?.missing ?? []
}

/** Whether the admission document has no room for some revocations. Releases before 0.5.0 do not obey those. */
export function hasPagedRevocations({ links = [] }: AdmissionMetadata): boolean {
  return links.some(each => each.hasRevocations)
}

/** Whether a missing page may contain a revocation. Missing gone members only make this peer wait longer. */
export function lacksRevocations(state: TrustState): boolean {
  return missingPages(state).length > 0 && hasPagedRevocations(unpagedAdmission(state))
}

/** Returns all pages to store. */
export function heldPages({ paged }: TrustState): readonly AdmissionPage[] {
  return paged === undefined ? [] : [...paged.listed, ...paged.earlier]
}

/** Lists the revoked serial numbers, and then the excluded peers. */
export function listRemovals({ revoked, excluded }: Pick<AdmissionMetadata, 'revoked' | 'excluded'>): Removal[] {
  return [...revoked, ...excluded.values()]
}

/** Whether the rules contain a removal, or one of the same peer that lasts longer. */
export function includesRemoval(rules: Pick<AdmissionMetadata, 'revoked' | 'excluded'>, removal: Removal): boolean {
  if (typeof removal === 'string') return rules.revoked.has(removal)
  const held = rules.excluded.get(removal.peer)
  return held !== undefined && (held.upToEpoch ?? Infinity) >= (removal.upToEpoch ?? Infinity)
}

/** The longer exclusion of a peer wins, because a command that cannot see a page may declare a revoked peer gone. */
function withRemovals(model: AdmissionMetadata, removals: readonly Removal[]): AdmissionMetadata {
  const rules = { ...model, revoked: new Set(model.revoked), excluded: new Map(model.excluded) }
  for (const each of removals)
    if (typeof each === 'string') rules.revoked.add(each)
    else if (!includesRemoval(rules, each)) rules.excluded.set(each.peer, each)
  return rules
}

/** Follows a document's links through the available pages. */
export function joinPages(model: AdmissionMetadata, available: readonly AdmissionPage[]): PagedAdmission {
  const byHash = new Map(available.map(each => [each.hash, each]))
  const hashes = new Set(model.links?.slice(0, admissionPagesMax).map(each => each.hash))
  // The limit keeps a thief of the admission keys from filling the memory.
  for (const hash of hashes)
    for (const further of byHash.get(hash)?.pages ?? []) if (hashes.size < admissionPagesMax) hashes.add(further)
  const listed = [...hashes].flatMap(hash => byHash.get(hash) ?? [])
  const missing = [...hashes].filter(hash => !byHash.has(hash))
  const unlisted = missing.length === 0 ? [] : [...byHash.values()].filter(each => !hashes.has(each.hash))
  const earlier = unlisted.slice(0, 2 * admissionPagesMax)
  // If no page has a revocation, the document alone says which peers are revoked.
  const kept = earlier.flatMap(each => each.removals).filter(each => hasPagedRevocations(model) || !isRevocation(each))
  return { listed, missing, earlier, rules: withRemovals(model, [...listed.flatMap(each => each.removals), ...kept]) }
}

/** Carries the pages over to a state that may have another admission document. */
export function settlePages(before: TrustState, after: TrustState): TrustState {
  const [old, model] = [unpagedAdmission(before), unpagedAdmission(after)]
  if (old === model) return Object.freeze(after)
  // A removal that has left the document may have moved to a new page. A page that only this peer has keeps it in force meanwhile.
  const hasNewPages = model.links !== undefined && !isDeepStrictEqual(old.links, model.links)
  const moved = hasNewPages ? listRemovals(old).filter(each => !includesRemoval(model, each)) : []
  return withPages(after, createPages(moved))
}

function withPages(state: TrustState, more: readonly AdmissionPage[]): TrustState {
  const [model, { earlier = [], listed = [] } = {}] = [unpagedAdmission(state), state.paged]
  return Object.freeze({ ...state, paged: model.links && joinPages(model, [...earlier, ...listed, ...more]) })
}

/** Accepts a page if the newest admission document leads to its hash. */
export function judgePage(state: TrustState, bytes: Uint8Array, shape: JsonObject): Verdict<Judged> {
  const hash = hashOf(bytes)
  if (heldPages(state).some(each => each.hash === hash)) return ignore('Known', 'this page is here already')
  if (!missingPages(state).includes(hash))
    return ignore('NeedsNewerTrust', 'the admission document of this peer does not list this page')
  const page = readPage(bytes, shape)
  if (page.verdict !== 'accept') return page
  return accept({ info: describePage(state, page.value), next: withPages(state, [page.value]) })
}

/** Identifies a page. It has the number of the admission document. */
export function describePage({ admission, lapsed }: TrustState, { hash }: AdmissionPage): Judged['info'] {
  const version = (admission ?? lapsed.admissions[0])?.version ?? 0
  return { role: 'admission-page', version, hash, as: 'trusted', expired: false }
}

/** Restores the earlier pages among stored documents. They cannot be verified any more, but they admit no peer. */
export function restorePages(state: TrustState, documents: readonly Uint8Array[]): TrustState {
  if (missingPages(state).length === 0) return state
  const pages = documents.flatMap(bytes => {
    const shape = parseShape(bytes)
    const page = shape.verdict === 'accept' && isPage(shape.value) ? readPage(bytes, shape.value) : undefined
    return page?.verdict === 'accept' ? page.value : []
  })
  return withPages(state, pages)
}
