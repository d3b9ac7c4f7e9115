// Revocations and gone members that do not fit into the admission document lie in pages (§5). The document links to one page by its hash,
// and that page lists the hashes of the others. So the document's signatures and its number cover all pages.

import { accept, defined, reject, type Verdict } from '@instar/core'
import * as z from 'zod'
import { exclusionSchema, serialText, type Exclusion } from './admission.js'
import { canonicalBytes, field, hashOf, type JsonObject } from './canonical.js'
import { digest } from './target-entry.js'

/** How many revocations and gone members one page of the admission document holds. */
export const admissionPageEntriesMax = 1000
/** How many pages an admission document can have. Gone members may fill half of them. */
export const admissionPagesMax = 256

/** The releases of Instar that read pages. */
export const admissionPagesRuntime = '>=0.5.0'

/** The serial number of a revoked certificate or invitation, or an excluded peer. */
export type Removal = string | Exclusion

const pageType = 'admission-page'
const pageSchema = z.object({
  format: z.literal(1),
  pages: z.array(digest).max(admissionPagesMax),
  removals: z.array(z.union([serialText, exclusionSchema])).max(admissionPageEntriesMax)
})

/** One page, with the exact bytes that are stored and sent. */
export interface AdmissionPage {
  readonly hash: string
  readonly bytes: Uint8Array
  /** The hashes of further pages. */
  readonly pages: readonly string[]
  readonly removals: readonly Removal[]
}

/** Whether a removal is permanent. The other kind declares a member gone. */
export function isRevocation(removal: Removal): boolean {
  return typeof removal === 'string' || removal.upToEpoch === undefined
}

/** Encodes one page. Equal content gives an equal hash. */
export function createPage(removals: readonly Removal[], pages: readonly string[] = []): AdmissionPage {
  const json = removals.map(each => (typeof each === 'string' ? each : toExclusionJson(each)))
  const bytes = canonicalBytes({ _type: pageType, format: 1, pages, removals: json })
  return { hash: hashOf(bytes), bytes, pages, removals }
}

/** Splits removals into pages, of which only the last may have room left. */
export function createPages(removals: readonly Removal[]): AdmissionPage[] {
  return Array.from({ length: Math.ceil(removals.length / admissionPageEntriesMax) }, (_, i) =>
    createPage(removals.slice(i * admissionPageEntriesMax, (i + 1) * admissionPageEntriesMax))
  )
}

/** Converts an exclusion to its signed form. */
export function toExclusionJson({ peer, upToEpoch }: Exclusion): JsonObject {
  return { peer, ...defined({ upToEpoch }) }
}

/** Whether parsed JSON claims to be a page. */
export function isPage(shape: JsonObject): boolean {
  return field(shape, '_type') === pageType
}

/** Reads a page from its bytes and their parsed JSON. Never throws. */
export function readPage(bytes: Uint8Array, shape: JsonObject): Verdict<AdmissionPage> {
  const { data } = pageSchema.safeParse(shape)
  if (data === undefined) return reject('BadMetadata', 'a page of the admission document has an unknown form')
  return accept({ hash: hashOf(bytes), bytes: new Uint8Array(bytes), pages: data.pages, removals: data.removals })
}
