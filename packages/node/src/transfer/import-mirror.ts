import { InstarError, manifestBytesMax, maybeParseJson, parseBundleManifest } from '@instar/formats'
import {
  createEmptyTrustState,
  documentBytesMax,
  missingAdmissionPages,
  restoreTrustState,
  type TrustState,
  verifyTrustDocument
} from '@instar/signer/internal'
import * as z from 'zod'
import { exportedAnnouncementsMax } from '../operator/control/exported-announcements.js'
import { toDocumentVerdict } from '../operator/control/trust-documents.js'
import type { DocumentVerdict } from '../operator/schema/control-types.js'
import { collectBundleIds } from './bundle-ids.js'
import type { MirrorTransferPeer } from './transfer-peer.js'
import { createMirrorFileError, type MirrorFetcher } from './mirror-fetcher.js'
import { readTufRepository } from './read-repository.js'

export interface ImportMirrorInit {
  readonly peer: MirrorTransferPeer
  readonly mirror: MirrorFetcher
  readonly nowMs: number
  readonly withBundles?: boolean
  readonly dryRun?: boolean
  readonly onStep?: (step: string) => void
}

/** A summary of what the import of a mirror has sent to a peer. */
export interface MirrorImportResult {
  readonly documents: number
  /** The number of documents that were not new: the peer already had the same or a newer version. */
  readonly known: number
  /** The number of documents that the peer ignored because it lacks the documents that authorize them. */
  readonly unused: number
  readonly heard: number
  readonly bundles: readonly string[]
  /** The bundles that are missing both at the peer and in the mirror. */
  readonly missingBundles: readonly string[]
}

const batchBytesMax = 512 * 1024
const batchMax = 100
const announcementsBytesMax = 32 * 1024 * 1024
const announcementsSchema = z.object({
  madeMs: z.number().min(0),
  announcements: z.array(z.object({ envelope: z.string(), ageMs: z.int().min(0) })).max(exportedAnnouncementsMax)
})

/**
 * Reads a mirror as the TUF standard describes, starting from the newest root document that the peer trusts. Then sends the verified
 * documents to the peer. The peer checks them as if a neighbour had sent them, so an outdated mirror does no harm.
 *
 * Trust documents come first, because they can contain a halt (P1). Descriptors come last, because the peer starts upgrading as soon as it
 * has one. By then the peer has the version's code, and knows which versions other peers have committed (§14).
 *
 * @throws InstarError MirrorRefused, OfflineFileInvalid, NotTrusted, Unreachable, Timeout, or an error of the peer
 */
export async function importMirror(init: ImportMirrorInit): Promise<MirrorImportResult> {
  const { peer, mirror, nowMs, onStep, dryRun = false } = init
  const trusted = await peer.trustDocuments()
  let state = restoreTrustState(peer.network, [...trusted.documents, ...trusted.descriptors])
  const root = state.roots.at(-1)?.bytes ?? (await fetchFirstRoot(mirror, peer.network, nowMs))
  const { metadata, descriptors } = await readTufRepository({ mirror, root, known: state.descriptors, onStep })
  const verifyLocally = (document: Uint8Array): DocumentVerdict => {
    const judged = verifyTrustDocument(state, document, nowMs)
    state = judged.state
    return toDocumentVerdict(judged.verdict, ({ role }) => role, 'a document')
  }
  const counts = { documents: 0, known: 0, unused: 0 }
  const submit = async (all: readonly Uint8Array[]): Promise<void> => {
    for (const documents of splitIntoBatches(all, each => each.byteLength))
      for (const verdict of dryRun ? documents.map(verifyLocally) : await peer.submit({ documents }))
        counts[classifyDocumentVerdict(verdict)]++
  }

  await submit(metadata)
  await submit(await fetchAdmissionPages(init, state, metadata))
  const bundles: string[] = []
  const missingBundles: string[] = []
  for (const id of init.withBundles === true ? collectBundleIds(descriptors) : []) {
    if ((await peer.bundle(id)).complete) continue
    if (await importBundle(init, id)) bundles.push(id)
    else missingBundles.push(id)
  }
  // A dry run counts no announcements, because only the peer can determine which of them are new.
  const heard = dryRun ? 0 : await importAnnouncements(init)
  await submit(descriptors)
  return { ...counts, heard, bundles, missingBundles }
}

/**
 * Fetches the missing pages of the admission document, which is split into pages if it is large. If the mirror lacks a page, the
 * peer's status reports it as missing.
 */
async function fetchAdmissionPages(
  { mirror, nowMs }: ImportMirrorInit,
  before: TrustState,
  metadata: readonly Uint8Array[]
): Promise<Uint8Array[]> {
  let state = metadata.reduce((each, document) => verifyTrustDocument(each, document, nowMs).state, before)
  const pages: Uint8Array[] = []
  const wanted = new Set(missingAdmissionPages(state))
  for (const hash of wanted) {
    const page = await mirror.fetch('targets', ['admission', `${hash}.page`], documentBytesMax.targets)
    if (page === undefined) continue
    state = verifyTrustDocument(state, page, nowMs).state
    if (missingAdmissionPages(state).includes(hash))
      throw createMirrorFileError(`${hash}.page`, 'it is not the page that was signed')
    pages.push(page)
    for (const further of missingAdmissionPages(state)) wanted.add(further)
  }
  return pages
}

/**
 * Returns the name of the counter in `MirrorImportResult` to increment for a document.
 * @throws InstarError NotTrusted for a document that can never become valid
 */
function classifyDocumentVerdict({
  document,
  verdict,
  code,
  detail
}: DocumentVerdict): 'documents' | 'known' | 'unused' {
  if (verdict === 'accept') return 'documents'
  if (verdict === 'ignore') return code === 'Known' || code === 'Older' ? 'known' : 'unused'
  const message = `The peer refused ${document}: ${detail ?? code ?? 'it gave no reason'}.`
  throw new InstarError('NotTrusted', message, { detail: { code } })
}

/** Splits items into batches that fit into one request to the peer. */
function* splitIntoBatches<T>(items: readonly T[], bytesOf: (item: T) => number): Generator<T[]> {
  const batch: T[] = []
  for (const item of items) {
    const bytes = batch.reduce((sum, each) => sum + bytesOf(each), bytesOf(item))
    if (batch.length === batchMax || (batch.length > 0 && bytes > batchBytesMax)) yield batch.splice(0)
    batch.push(item)
  }
  if (batch.length > 0) yield batch
}

/**
 * Sends the mirror's announcements to the peer, and returns how many the peer has accepted. A rejection is not an error, because an
 * announcement may be outdated, or come from a revoked peer.
 */
async function importAnnouncements({ peer, mirror, nowMs }: ImportMirrorInit): Promise<number> {
  const bytes = await mirror.fetch('metadata', ['announcements.json'], announcementsBytesMax)
  if (bytes === undefined) return 0
  const { data } = announcementsSchema.safeParse(maybeParseJson(Buffer.from(bytes).toString()))
  if (data === undefined)
    throw createMirrorFileError(
      'announcements.json',
      `it is not a list of at most ${exportedAnnouncementsMax} announcements`
    )
  const aged = data.announcements.map(({ envelope, ageMs }) => ({
    envelope: new Uint8Array(Buffer.from(envelope, 'base64')),
    ageMs: ageMs + Math.max(0, Math.round(nowMs - data.madeMs))
  }))
  let heard = 0
  for (const batch of splitIntoBatches(aged, each => each.envelope.byteLength))
    heard += (await peer.hear(batch)).filter(each => each.verdict === 'accept').length
  return heard
}

/** Fetches the first root document for a peer that has none. Every peer knows the network id, which is the hash of this document. */
async function fetchFirstRoot(mirror: MirrorFetcher, network: string, nowMs: number): Promise<Uint8Array> {
  const bytes = await mirror.fetch('metadata', ['1.root.json'], documentBytesMax.root)
  const verdict = bytes && verifyTrustDocument(createEmptyTrustState(network), bytes, nowMs).verdict
  if (bytes !== undefined && verdict?.verdict === 'accept') return bytes
  const problem = verdict === undefined ? 'it has no 1.root.json' : `its first root document belongs to another network`
  throw new InstarError('MirrorRefused', `The mirror does not belong to network ${network.slice(0, 16)}…: ${problem}.`)
}

/** Sends the files of a bundle that the peer lacks. Returns false if the mirror does not have the bundle. */
async function importBundle({ peer, mirror, dryRun, onStep }: ImportMirrorInit, id: string): Promise<boolean> {
  const bytes = await mirror.fetch('bundles', [id, 'manifest.json'], manifestBytesMax)
  if (bytes === undefined) return false
  onStep?.(`bundle ${id.slice(0, 16)}`)
  const manifest = parseBundleManifest(bytes, id)
  if (manifest.verdict !== 'accept') throw createBundleRefusedError(id, manifest.detail)
  if (dryRun === true) return true
  const missing = new Set((await peer.putManifest(id, bytes)).missing)
  for (const { path, bytes: bytesMax } of manifest.value.files) {
    if (!missing.has(path)) continue
    const upload = (parts: AsyncIterable<Uint8Array>) => peer.putFile(id, path, parts).then(() => true)
    const isUploaded = await mirror.stream('bundles', [id, 'files', ...path.split('/')], bytesMax, upload)
    if (isUploaded === undefined) throw createBundleRefusedError(id, `${path} is missing`)
  }
  if ((await peer.bundle(id)).complete) return true
  throw new InstarError('BundleInvalid', `The peer did not complete the bundle ${id}; see its log.`)
}

function createBundleRefusedError(id: string, problem: string): InstarError {
  return new InstarError('MirrorRefused', `The bundle ${id} of the mirror was refused: ${problem}.`)
}
