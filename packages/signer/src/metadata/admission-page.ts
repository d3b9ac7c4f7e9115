// The admission document lists revocations and members that were declared gone. Entries that do not fit into it are stored in separate
// documents, called pages (§5). The admission document contains the hash of the first page, and the first page lists the hashes of the
// others. So the admission document's signatures and number also cover all pages.

import { accept, omitUndefined, reject, type Verdict } from '@instar/formats'
import * as z from 'zod'
import { exclusionSchema, serialNumberSchema, type PeerExclusion } from './admission.js'
import { encodeCanonicalJson, jsonField, type JsonObject, nativeSha256Hex } from './canonical-json.js'
import { sha256HexSchema } from './target-entry.js'

/** The maximum number of entries (revocations and members declared gone) on one overflow page of the admission document. */
export const admissionPageEntriesMax = 1000
/**
 * The maximum number of overflow pages of an admission document. Entries that declare members gone may fill at most half of the pages, so
 * that space remains for revocations.
 */
export const admissionPagesMax = 256

/** One entry that removes members. It is either the serial number of a revoked certificate or invitation, or the exclusion of a peer. */
export type AdmissionRemoval = string | PeerExclusion

const pageType = 'admission-page'
const pageSchema = z.object({
  format: z.literal(1),
  pages: z.array(sha256HexSchema).max(admissionPagesMax),
  removals: z.array(z.union([serialNumberSchema, exclusionSchema])).max(admissionPageEntriesMax)
})

/** One overflow page of the admission document, with the exact bytes that are stored and sent. */
export interface AdmissionPage {
  readonly hash: string
  readonly bytes: Uint8Array
  /** The hashes of the other pages that this page links to. */
  readonly pages: readonly string[]
  readonly removals: readonly AdmissionRemoval[]
}

/**
 * Whether a removal is a permanent revocation. The only other kind of removal declares a member gone, which excludes the member until it
 * restarts.
 */
export function isRevocation(removal: AdmissionRemoval): boolean {
  return typeof removal === 'string' || removal.upToEpoch === undefined
}

/** Encodes one page of the admission document. The same content always gives the same hash. */
export function createAdmissionPage(
  removals: readonly AdmissionRemoval[],
  pages: readonly string[] = []
): AdmissionPage {
  const json = removals.map(each => (typeof each === 'string' ? each : toExclusionJson(each)))
  const bytes = encodeCanonicalJson({ _type: pageType, format: 1, pages, removals: json })
  return { hash: nativeSha256Hex(bytes), bytes, pages, removals }
}

/** Splits removals into overflow pages. Every page except the last is full. */
export function splitIntoAdmissionPages(removals: readonly AdmissionRemoval[]): AdmissionPage[] {
  return Array.from({ length: Math.ceil(removals.length / admissionPageEntriesMax) }, (_, i) =>
    createAdmissionPage(removals.slice(i * admissionPageEntriesMax, (i + 1) * admissionPageEntriesMax))
  )
}

/** Converts a peer's exclusion to the JSON form that is signed. */
export function toExclusionJson({ peer, upToEpoch }: PeerExclusion): JsonObject {
  return { peer, ...omitUndefined({ upToEpoch }) }
}

/** Whether the `_type` of parsed JSON marks it as a page of the admission document. Does not validate the content. */
export function isAdmissionPage(shape: JsonObject): boolean {
  return jsonField(shape, '_type') === pageType
}

/** Reads an overflow page of the admission document. It takes both the page's bytes and the JSON parsed from them. Never throws. */
export function readAdmissionPage(bytes: Uint8Array, shape: JsonObject): Verdict<AdmissionPage> {
  const { data } = pageSchema.safeParse(shape)
  if (data === undefined) return reject('BadMetadata', 'a page of the admission document has an unknown form')
  return accept({
    hash: nativeSha256Hex(bytes),
    bytes: new Uint8Array(bytes),
    pages: data.pages,
    removals: data.removals
  })
}
