import { accept, ignore, type Verdict } from '@instar/formats'
import { readAdmissionMetadata } from '../metadata/admission.js'
import type { JsonObject } from '../metadata/canonical-json.js'
import { exceedsMaxLifetime } from '../metadata/expiry.js'
import {
  readDocumentContent,
  toVerifiedDocument,
  type MetadataRole,
  type Signature,
  type TufDocument,
  type VerifiedDocument
} from '../metadata/document.js'
import { readHaltMetadata } from '../metadata/halt.js'
import { documentNumberLimit } from '../metadata/document-numbers.js'
import { verifySignatureThreshold } from '../metadata/role-keys.js'
import { readSnapshotMetadata, readTimestampMetadata } from '../metadata/snapshot.js'
import { readTargetsMetadata } from '../metadata/targets.js'
import {
  collectCandidateDocuments,
  findDelegatingDocument,
  listNonRootDocuments,
  resolveTrustState,
  type CandidateDocuments
} from './resolve-trust-state.js'
import type { LapsedDocuments, TrustState } from './state.js'

/**
 * Verifies and applies a document of any role except root. The content is fully parsed only after the signatures are verified (R19).
 * {@link resolveTrustState} then chooses between the new document and the existing documents.
 */
export function verifyRoleDocument(state: TrustState, document: TufDocument, nowMs: number): Verdict<TrustState> {
  const delegator = findDelegatingDocument(state, document.role)
  if (delegator === undefined) return ignore('NeedsNewerTrust', 'the keys of this role are not known here yet')
  const verified = verifySignatureThreshold(document, document.role, delegator.model)
  if (verified.verdict !== 'accept') return verified
  const limit = documentNumberLimit(document.role, delegator.version)
  if (document.version >= limit) {
    const detail = `${document.role} ${document.version} must have a number below ${limit} according to the trust documents of this peer`
    return ignore('NeedsNewerTrust', detail)
  }
  if (exceedsMaxLifetime(document, nowMs)) {
    const until = new Date(document.expiresMs).toISOString()
    const detail = `${document.role} ${document.version} is valid until ${until}, longer than a document signed now could be: the clock of its signer is ahead, or the clock here is behind`
    return ignore('LivesTooLong', detail)
  }
  const known = listNonRootDocuments(state).find(
    each => each.role === document.role && each.bodyHash === document.bodyHash
  )
  const signatures = mergeSignatures(known?.signatures ?? [], verified.value)
  if (known !== undefined && signatures.length === known.signatures.length) {
    return ignore('Known', `${document.role} ${document.version} is here already`)
  }
  const next = insert(state, document, signatures)
  if (next.verdict !== 'accept' || containsDocument(next.value, document)) return next
  // An older document never replaces a newer one (R19). Use `ignore` rather than `reject`, because the sender may simply be behind.
  const detail = `${document.role} ${document.version} is behind: ${explainOutdatedDocument(state, document.role)}`
  return replaceOverlongDocument(state, document, signatures, nowMs) ?? ignore('Older', detail)
}

function containsDocument(state: TrustState, { role, bodyHash }: TufDocument): boolean {
  return listNonRootDocuments(state).some(each => each.role === role && each.bodyHash === bodyHash)
}

/**
 * If the stored snapshot or timestamp expires too far in the future, replaces it with the new, valid document. The peer may have accepted
 * the bad document while the peer's clock was wrong, or while it ran an older Instar release. If the bad document stayed, its high number
 * or late expiry would block all valid successors.
 */
function replaceOverlongDocument(
  state: TrustState,
  document: TufDocument,
  signatures: readonly Signature[],
  nowMs: number
): Verdict<TrustState> | undefined {
  const { role, bodyHash } = document
  const credible = <T extends TufDocument>(held: T | undefined): T | undefined =>
    held !== undefined && exceedsMaxLifetime(held, nowMs) ? undefined : held
  if ((role !== 'snapshot' && role !== 'timestamp') || credible(state[role]) === state[role]) return undefined
  const timestamps = { timestamp: credible(state.timestamp), timestampAhead: credible(state.timestampAhead) }
  const without = { ...state, ...timestamps, ...(role === 'snapshot' ? { snapshot: undefined } : {}) }
  const next = insert(without, document, signatures)
  return next.verdict === 'accept' && next.value[role]?.bodyHash === bodyHash ? next : undefined
}

function insert(state: TrustState, document: TufDocument, signatures: readonly Signature[]): Verdict<TrustState> {
  const candidates = addCandidateDocument(collectCandidateDocuments(state), document, signatures)
  return candidates.verdict === 'accept' ? accept(resolveTrustState(state, candidates.value)) : candidates
}

/** Adds a verified document to the candidates from which `settle` chooses the active documents. */
export function addCandidateDocument(
  candidates: CandidateDocuments,
  document: TufDocument,
  signatures: readonly Signature[]
): Verdict<CandidateDocuments> {
  const among = <Model>(read: (signed: JsonObject) => Model, list: readonly VerifiedDocument<Model>[]) => {
    const model = readDocumentContent(document, read)
    return model.verdict === 'accept'
      ? accept(replace(list, toVerifiedDocument(document, signatures, model.value)))
      : model
  }
  const lapsed = removeFromLapsed(candidates.lapsed, document.bodyHash)
  const put = <Name extends keyof CandidateDocuments>(
    name: Name,
    list: Verdict<CandidateDocuments[Name]>
  ): Verdict<CandidateDocuments> =>
    list.verdict === 'accept' ? accept({ ...candidates, lapsed, [name]: list.value }) : list
  switch (document.role) {
    case 'targets':
      return put('targets', among(readTargetsMetadata, candidates.targets))
    case 'halt':
      return put('halts', among(readHaltMetadata, candidates.halts))
    case 'admission':
      return put('admissions', among(readAdmissionMetadata, candidates.admissions))
    case 'snapshot':
      return put('snapshots', among(readSnapshotMetadata, candidates.snapshots))
    case 'timestamp':
      return put('timestamps', among(readTimestampMetadata, candidates.timestamps))
    case 'root':
      return ignore('Known', 'a root document is verified against the previous root')
  }
}

/** Removes a document from the list of lapsed documents, once a copy with enough valid signatures arrives. */
function removeFromLapsed({ targets, halts, admissions }: LapsedDocuments, bodyHash: string): LapsedDocuments {
  const isOther = (each: TufDocument) => each.bodyHash !== bodyHash
  return {
    targets: targets.filter(isOther),
    halts: halts.filter(isOther),
    admissions: admissions.filter(isOther)
  }
}

/** Combines the signatures of two copies of one document. Each copy can have different valid signatures (§5). */
function mergeSignatures(held: readonly Signature[], more: readonly Signature[]): readonly Signature[] {
  return [...held, ...more.filter(each => !held.some(({ keyId }) => keyId === each.keyId))]
}

function replace<Model>(
  list: readonly VerifiedDocument<Model>[],
  held: VerifiedDocument<Model>
): readonly VerifiedDocument<Model>[] {
  return [...list.filter(each => each.bodyHash !== held.bodyHash), held]
}

function explainOutdatedDocument(
  { targets, halt, admission, snapshot, lapsed }: TrustState,
  role: MetadataRole
): string {
  if (role === 'snapshot') return 'it does not name the newest documents known here, or a newer snapshot does'
  if (role === 'timestamp')
    return `it expires no later than the one held here, or names a snapshot older than ${snapshot?.version ?? 0}`
  const held = {
    halt: halt ?? lapsed.halts[0],
    admission: admission ?? lapsed.admissions[0],
    targets: targets ?? lapsed.targets[0],
    root: undefined
  }[role]
  return `number ${held?.version ?? 0} is held here`
}
