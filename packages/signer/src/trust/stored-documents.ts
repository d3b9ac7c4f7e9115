import {
  canonicaliseEnvelope,
  isDelegatedRole,
  parseEnvelope,
  parseTrustDocumentJson,
  type VerifiedDocument
} from '../metadata/document.js'
import { verifySignatureThreshold } from '../metadata/role-keys.js'
import type { TargetsMetadata } from '../metadata/targets.js'
import { createEmptyTrustState, type DocumentInfo, type TrustState } from './state.js'
import { listAdmissionPagesToStore, restoreAdmissionPages, toPageDocumentInfo } from './admission-pages.js'
import { restoreDescriptor } from './descriptors.js'
import { addCandidateDocument } from './role-documents.js'
import { collectCandidateDocuments, listEvidenceDocuments, resolveTrustState } from './resolve-trust-state.js'
import { verifyTrustDocument } from './trust.js'

/** A trust document with the exact bytes that are stored and sent. */
export interface TrustedDocument {
  readonly info: DocumentInfo
  readonly bytes: Uint8Array
}

/**
 * Returns all documents to store, in the order in which `trust` accepts them. The list includes evidence of attacks, and documents that a
 * key rotation has invalidated.
 */
export function listDocumentsToStore(state: TrustState): readonly TrustedDocument[] {
  const { halts, admissions, snapshots, timestamps, lapsed } = collectCandidateDocuments(state)
  const evidence = new Set(listEvidenceDocuments(state))
  const toTrusted = (held: VerifiedDocument<unknown>) => toDocument(held, evidence.has(held) ? 'evidence' : 'trusted')
  const toLapsed = (held: VerifiedDocument<unknown>) => toDocument(held, 'lapsed')
  return [
    ...[...state.roots, ...sortTargetsForStorage(state)].map(toTrusted),
    ...lapsed.targets.map(toLapsed),
    ...[...halts, ...admissions].map(toTrusted),
    ...[...lapsed.halts, ...lapsed.admissions].map(toLapsed),
    ...listAdmissionPagesToStore(state).map(page => ({ info: toPageDocumentInfo(state, page), bytes: page.bytes })),
    ...[...snapshots, ...timestamps].map(toTrusted),
    ...[...state.descriptors.values()]
      .sort((a, b) => a.version - b.version)
      .map(({ version, hash, bytes }) => ({
        info: { role: 'descriptor' as const, version, hash, as: 'trusted' as const, expired: false },
        bytes
      }))
  ]
}

/**
 * Sorts the targets documents for storage, so that the documents that list the descriptors in use come first. If two descriptors conflict,
 * a peer uses the one that it sees first. So with this order, the peer chooses the same descriptor after a restart.
 */
function sortTargetsForStorage({
  targets,
  targetsEvidence,
  named
}: TrustState): readonly VerifiedDocument<TargetsMetadata>[] {
  if (targets === undefined) return []
  const agrees = ({ model }: VerifiedDocument<TargetsMetadata>) =>
    named.run.every(each => (model.upgrades.get(each.version)?.hash ?? each.hash) === each.hash)
  const all = [targets, ...targetsEvidence]
  return [...all.filter(agrees), ...all.filter(each => !agrees(each))]
}

function toDocument(
  { role, version, hash, bytes }: VerifiedDocument<unknown>,
  as: DocumentInfo['as']
): TrustedDocument {
  return { info: { role, version, hash, as, expired: false }, bytes }
}

/**
 * Rebuilds the trust state from the documents that {@link listDocumentsToStore} returned. It verifies each document again, and skips those that are
 * not valid. So a damaged store can lose trusted documents, but it cannot add wrong ones. The peer then fetches the missing documents from
 * other peers.
 */
export function restoreTrustState(network: string, documents: Iterable<Uint8Array>): TrustState {
  let state = createEmptyTrustState(network)
  const refused: Uint8Array[] = []
  for (const document of documents) {
    // Pass `Infinity` as the current time, which disables the check that the document does not expire too far in the future. The document
    // already passed that check when it arrived.
    const result = verifyTrustDocument(state, document, Infinity)
    state = result.state
    if (result.verdict.verdict === 'accept') continue
    // A key rotation may have invalidated the stored document. If so, keep the document in the `lapsed` list, because the role's next
    // document will be based on its content.
    const lapsed = result.verdict.code === 'NeedsNewerTrust' ? restoreLapsed(state, document) : undefined
    if (lapsed === undefined) refused.push(document)
    else state = lapsed
  }
  return refused.reduce(restoreDescriptor, restoreAdmissionPages(state, refused))
}

/**
 * Restores a lapsed document. Returns undefined for any other document. A lapsed targets document is restored only if its signatures meet
 * the threshold of at least one known root document.
 */
function restoreLapsed(state: TrustState, bytes: Uint8Array): TrustState | undefined {
  const shape = parseTrustDocumentJson(bytes)
  const envelope = shape.verdict === 'accept' ? parseEnvelope(shape.value, bytes.byteLength) : shape
  const document = envelope.verdict === 'accept' ? canonicaliseEnvelope(envelope.value) : envelope
  if (document.verdict !== 'accept') return undefined
  const { role, signatures } = document.value
  if (role === 'targets') {
    const verified = state.roots.some(
      ({ model }) => verifySignatureThreshold(document.value, 'targets', model).verdict === 'accept'
    )
    if (!verified) return undefined
  } else if (!isDelegatedRole(role)) return undefined
  const nothing = collectCandidateDocuments(createEmptyTrustState(state.network))
  const read = addCandidateDocument(nothing, document.value, signatures)
  if (read.verdict !== 'accept') return undefined
  const { targets, halts, admissions } = read.value
  const candidates = collectCandidateDocuments(state)
  const { lapsed } = candidates
  return resolveTrustState(state, {
    ...candidates,
    lapsed: {
      targets: [...lapsed.targets, ...targets],
      halts: [...lapsed.halts, ...halts],
      admissions: [...lapsed.admissions, ...admissions]
    }
  })
}
