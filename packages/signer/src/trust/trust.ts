import { accept, ignore, type Verdict } from '@instar/formats'
import { isAdmissionPage } from '../metadata/admission-page.js'
import { jsonField, nativeSha256Hex } from '../metadata/canonical-json.js'
import {
  canonicaliseEnvelope,
  documentBytesMax,
  parseEnvelope,
  parseTrustDocumentJson,
  type TufDocument
} from '../metadata/document.js'
import { selectRoleSignatures } from '../metadata/role-keys.js'
import { verifyAdmissionPage } from './admission-pages.js'
import { verifyDescriptor } from './descriptors.js'
import { diffTrustStates } from './trust-events.js'
import { verifyRoleDocument } from './role-documents.js'
import { verifyRootDocument } from './root-chain.js'
import { findDelegatingDocument, listEvidenceDocuments, listNonRootDocuments } from './resolve-trust-state.js'
import type { AcceptedDocument, DocumentInfo, TrustState, TrustStateEvent } from './state.js'

/** The verdict on one trust document, and the resulting trust state. */
export interface TrustResult {
  readonly verdict: Verdict<DocumentInfo>
  readonly state: TrustState
  /** Changes that the peer has to act on. Forks come first. */
  readonly facts: readonly TrustStateEvent[]
}

/**
 * Verifies one document from any sender and returns the new trust state. Never throws. Work on unverified input takes at most linear time
 * (R19). The verdict is one of:
 * - `accept`: the state has changed. Store the document and forward it.
 * - `ignore` with `Known`: this peer already has the document.
 * - `ignore` with `NeedsNewerTrust`: fetch newer documents from the sender, then retry.
 * - `ignore` with `Older`: the sender is behind.
 * - `ignore` with `LivesTooLong`: the signer's or this peer's clock is wrong.
 * - `reject` with `BadMetadata`: the right keys have signed the document, but this release cannot read its content.
 * - any other `reject`: the document can never become valid.
 */
export function verifyTrustDocument(state: TrustState, document: Uint8Array, nowMs: number): TrustResult {
  const verified = verifyByDocumentType(state, document, nowMs)
  if (verified.verdict !== 'accept') return { verdict: verified, state, facts: [] }
  const { info, next } = verified.value
  return { verdict: accept(info), state: next, facts: diffTrustStates(state, next) }
}

function verifyByDocumentType(state: TrustState, bytes: Uint8Array, nowMs: number): Verdict<AcceptedDocument> {
  if (isKnownDocument(state, bytes)) return ignore('Known', 'this document is here already')
  const shape = parseTrustDocumentJson(bytes)
  if (shape.verdict !== 'accept') return shape
  if (isAdmissionPage(shape.value)) return verifyAdmissionPage(state, bytes, shape.value)
  if (jsonField(shape.value, 'signed') === undefined) return verifyDescriptor(state, bytes, shape.value)
  const envelope = parseEnvelope(shape.value, bytes.byteLength)
  if (envelope.verdict !== 'accept') return envelope
  const { role } = envelope.value
  const delegator = role === 'root' ? undefined : findDelegatingDocument(state, role)
  if (delegator !== undefined) {
    const claimed = selectRoleSignatures(envelope.value, role, delegator.model)
    if (claimed.verdict !== 'accept') return claimed
  }
  const document = canonicaliseEnvelope(envelope.value)
  if (document.verdict !== 'accept') return document
  const next =
    role === 'root' ? verifyRootDocument(state, document.value) : verifyRoleDocument(state, document.value, nowMs)
  if (next.verdict !== 'accept') return next
  return accept({ info: toDocumentInfo(next.value, document.value, nowMs), next: next.value })
}

/**
 * Whether this peer already has the document. Gossip delivers each document several times, so this check is cheap: it computes only one
 * hash.
 */
function isKnownDocument(state: TrustState, bytes: Uint8Array): boolean {
  if (bytes.byteLength > documentBytesMax.targets) return false
  const hash = nativeSha256Hex(bytes)
  return (
    state.descriptors.has(hash) || [...state.roots, ...listNonRootDocuments(state)].some(each => each.hash === hash)
  )
}

function toDocumentInfo(next: TrustState, document: TufDocument, nowMs: number): DocumentInfo {
  const held = [...next.roots, ...listNonRootDocuments(next)].find(each => each.bodyHash === document.bodyHash)
  const isEvidence = listEvidenceDocuments(next).some(each => each.bodyHash === document.bodyHash)
  return {
    role: document.role,
    version: document.version,
    hash: held?.hash ?? document.bodyHash,
    as: isEvidence ? 'evidence' : 'trusted',
    expired: document.expiresMs <= nowMs
  }
}
