// Decides which removals (revocations and gone members) stay in the admission document, and which overflow to its pages (§5). Releases
// before 0.5.0 read only the document, so it is filled by priority. First come the revocations that it already lists, then further
// revocations, and then gone members, with the newly declared ones first.

import {
  admissionPagesMax,
  createAdmissionPage,
  isRevocation,
  splitIntoAdmissionPages,
  type AdmissionPage,
  type AdmissionRemoval
} from '../../metadata/admission-page.js'
import { pageLinkToExclusion, type PeerExclusion } from '../../metadata/admission.js'
import { encodeCanonicalJson, type JsonObject } from '../../metadata/canonical-json.js'
import { documentBodyBytesMax } from '../../metadata/document.js'
import {
  admissionWithListedPages,
  admissionWithoutPages,
  hasPagedRevocations,
  includesRemoval,
  listRemovals,
  missingAdmissionPages
} from '../../trust/admission-pages.js'
import type { TrustState } from '../../trust/state.js'
import { cannotProposeError } from '../proposal-rules.js'

/** The fields of an admission change that remove peers or certificates, or that undo such a removal. */
interface RemovalChange {
  readonly revoke?: readonly string[]
  readonly forget?: readonly string[]
  readonly exclude?: readonly PeerExclusion[]
  readonly readmit?: readonly string[]
  readonly forgetPages?: readonly string[]
}

/** The next admission document, and its pages in the order in which a peer accepts them. */
export interface AdmissionLayout {
  readonly body: JsonObject
  readonly pages: readonly AdmissionPage[]
}

type BuildBody = (removals: readonly AdmissionRemoval[]) => JsonObject

/**
 * The extra bytes that an admission document may use for the link to its pages. They come from the space reserved for signatures, which
 * even 16 signatures do not fill. So the link fits into a document that is already full.
 */
export const pageLinkBytesMax = 384
/**
 * Entries for gone members must leave this many bytes of the document free. Instar 0.4.0 cannot create pages, and can use this space to
 * publish about 60 revocations.
 */
const revocationReserveBytes = 4096
const bytesMax = documentBodyBytesMax('admission')

/**
 * Applies a change, and splits the resulting removals between the admission document and its pages. Pages that this peer lacks stay linked,
 * so a missing page does not prevent a revocation.
 * @throws InstarError BadInput
 */
export function paginateAdmissionDocument(
  trusted: TrustState,
  change: RemovalChange,
  build: BuildBody
): AdmissionLayout {
  const document = admissionWithoutPages(trusted)
  const { exclude = [], forget = [], readmit = [], forgetPages = [] } = change
  const onlyRevokes = exclude.every(isRevocation) && forget.length + readmit.length + forgetPages.length === 0
  if (onlyRevokes) {
    // Instar 0.4.0 builds the same body for this change, so a signer with that release can sign the proposal too.
    const body = build([
      ...applyChange(listRemovals(document), change),
      ...(document.links ?? []).map(pageLinkToExclusion)
    ])
    if (encodeCanonicalJson(body).byteLength <= bytesMax) return { body, pages: trusted.paged?.listed ?? [] }
  }
  const missing = missingAdmissionPages(trusted).filter(hash => !forgetPages.includes(hash))
  if (missing.length > 0 && forget.length + readmit.length > 0)
    throw cannotProposeError('this peer lacks a page of the admission document, so undo the removal at another peer')
  const all = applyChange(listRemovals(admissionWithListedPages(trusted)), change)
  const whole = { body: build(all), pages: [] }
  if (missing.length === 0 && encodeCanonicalJson(whole.body).byteLength <= bytesMax) return whole

  const inside = selectUnpagedRemovals(all, each => includesRemoval(document, each), build)
  const chosen = new Set(inside)
  const outside = all.filter(each => !chosen.has(each))
  const pages = fillPages(outside, trusted.paged?.listed ?? [], missing)
  if (pages.length + missing.length > admissionPagesMax / (exclude.every(isRevocation) ? 1 : 2))
    throw cannotProposeError(`the admission document has no space for ${all.length} removals, so undo some first`)
  const hasRevocations = outside.some(isRevocation) || (missing.length > 0 && hasPagedRevocations(document))
  return { body: build([...inside, pageLinkToExclusion({ hash: pages[0].hash, hasRevocations })]), pages }
}

/** Returns the list of removals after a change, with the new removals first. */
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
  const link = pageLinkToExclusion({ hash: '0'.repeat(64), hasRevocations: true })
  // Measure with the longest possible document number. Otherwise a later number with one more digit could push a revocation out of the document.
  const measure = (removals: readonly AdmissionRemoval[]) =>
    encodeCanonicalJson({ ...build([...removals, link]), version: Number.MAX_SAFE_INTEGER }).byteLength
  if (measure([]) > bytesMax + pageLinkBytesMax)
    throw cannotProposeError(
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
    // The estimate above ignores the list's path, hash and length. Drop entries until the measured size fits.
    while (inside.length > countBefore && measure(inside) > limit) inside.pop()
  }
  return inside
}

/**
 * Keeps each existing removal on its page, and adds new removals to the first page. After a change, peers then usually need to fetch only
 * the first page.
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
