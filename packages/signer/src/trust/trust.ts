import { accept, ignore, type Verdict } from '@instar/core'
import { isPage } from '../metadata/admission-page.js'
import { field, hashOf } from '../metadata/canonical.js'
import { canonicalise, documentBytesMax, parseEnvelope, parseShape, type Document } from '../metadata/document.js'
import { claimedSignatures } from '../metadata/role-keys.js'
import { judgePage } from './admission-pages.js'
import { judgeDescriptor } from './descriptors.js'
import { factsBetween } from './facts.js'
import { judgeRegister } from './registers.js'
import { judgeRoot } from './root-chain.js'
import { delegatorOf, evidenceOf, heldDocuments } from './settle.js'
import type { DocumentInfo, TrustFact, TrustState, Judged } from './state.js'

/** The verdict on one trust document, and the resulting trust state. */
export interface TrustResult {
  readonly verdict: Verdict<DocumentInfo>
  readonly state: TrustState
  /** Changes that the peer has to act on. Forks (conflicting descriptors) come first. */
  readonly facts: readonly TrustFact[]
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
export function trust(state: TrustState, document: Uint8Array, nowMs: number): TrustResult {
  const judged = judge(state, document, nowMs)
  if (judged.verdict !== 'accept') return { verdict: judged, state, facts: [] }
  const { info, next } = judged.value
  return { verdict: accept(info), state: next, facts: factsBetween(state, next) }
}

function judge(state: TrustState, bytes: Uint8Array, nowMs: number): Verdict<Judged> {
  if (isHeld(state, bytes)) return ignore('Known', 'this document is here already')
  const shape = parseShape(bytes)
  if (shape.verdict !== 'accept') return shape
  if (isPage(shape.value)) return judgePage(state, bytes, shape.value)
  if (field(shape.value, 'signed') === undefined) return judgeDescriptor(state, bytes, shape.value)
  const envelope = parseEnvelope(shape.value, bytes.byteLength)
  if (envelope.verdict !== 'accept') return envelope
  const { role } = envelope.value
  const delegator = role === 'root' ? undefined : delegatorOf(state, role)
  if (delegator !== undefined) {
    const claimed = claimedSignatures(envelope.value, role, delegator.model)
    if (claimed.verdict !== 'accept') return claimed
  }
  const document = canonicalise(envelope.value)
  if (document.verdict !== 'accept') return document
  const next = role === 'root' ? judgeRoot(state, document.value) : judgeRegister(state, document.value, nowMs)
  if (next.verdict !== 'accept') return next
  return accept({ info: infoOf(next.value, document.value, nowMs), next: next.value })
}

/**
 * Whether this peer already has the document. Gossip delivers each document several times, so this check is cheap: it computes only one
 * hash.
 */
function isHeld(state: TrustState, bytes: Uint8Array): boolean {
  if (bytes.byteLength > documentBytesMax.targets) return false
  const hash = hashOf(bytes)
  return state.descriptors.has(hash) || [...state.roots, ...heldDocuments(state)].some(each => each.hash === hash)
}

function infoOf(next: TrustState, document: Document, nowMs: number): DocumentInfo {
  const held = [...next.roots, ...heldDocuments(next)].find(each => each.bodyHash === document.bodyHash)
  const isEvidence = evidenceOf(next).some(each => each.bodyHash === document.bodyHash)
  return {
    role: document.role,
    version: document.version,
    hash: held?.hash ?? document.bodyHash,
    as: isEvidence ? 'evidence' : 'trusted',
    expired: document.expiresMs <= nowMs
  }
}
