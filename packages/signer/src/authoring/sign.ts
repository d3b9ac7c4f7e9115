import { descriptorHash, encodeDescriptor, InstarError } from '@instar/formats'
import type { LedgerEntry, SigningLedger } from '../keys/ledger.js'
import type { Signer } from '../keys/signer.js'
import { hashCanonicalJson } from '../metadata/canonical-json.js'
import { encodeDocument, isDelegatedRole, type Signature } from '../metadata/document.js'
import type { DocumentLifetimes } from '../metadata/expiry.js'
import { isValidSignature } from '../metadata/public-key.js'
import type { DelegatingDocument } from '../metadata/role-keys.js'
import { readRootKeys } from '../metadata/root.js'
import { missingAdmissionPages } from '../trust/admission-pages.js'
import { findDelegatingDocument } from '../trust/resolve-trust-state.js'
import type { TrustState } from '../trust/state.js'
import { verifyTrustDocument } from '../trust/trust.js'
import { signBody, sortSignatures } from './document-bodies.js'
import { rebuildAdmissionPages } from './kinds/admission.js'
import {
  applyLocallySignedDocument,
  assertOnlineKeysAuthorized,
  collectSnapshotDocumentNumbers,
  type OnlineKeys,
  refreshTimestamp
} from './online-signing.js'
import type { Proposal, ProposalOf } from './proposal.js'
import {
  assertValidDocumentBody,
  encodeProposalBody,
  hashProposalBody,
  proposalRoleOf,
  proposedDocumentNumber,
  rebuildProposalBody
} from './propose.js'
import { currentRoleDocument, findBaseDocument } from './proposal-rules.js'

/** The inputs for signing a proposal: the signer, the trusted documents to check it against, and the ledger of the key's earlier signatures. */
export interface SignProposalInit {
  readonly trusted: TrustState
  readonly signer: Signer
  readonly ledger: Pick<SigningLedger, 'record'>
  readonly nowMs: number
}

/**
 * Adds one signature to a proposal, after two safety steps. First, it rebuilds the body and compares it with the proposal's body, so that
 * people sign only what `describeProposal` showed them. Second, it records the body in the ledger, so that the key never signs two
 * documents with the same number.
 *
 * @throws InstarError KeyNotAuthorized if the key may not sign the proposal, ProposalOutdated if the proposal is not based on the newest
 *   document, ProposalConflict if the key has signed different content for the same document or version number
 */
export async function signProposal<P extends Proposal>(
  proposal: P,
  { trusted, signer, ledger, nowMs }: SignProposalInit
): Promise<P> {
  const { keyId } = signer.key
  const role = proposalRoleOf(proposal)
  if (!listAuthorizedKeyIds(proposal, trusted).includes(keyId)) {
    throw new InstarError(
      'KeyNotAuthorized',
      `This network does not name key ${keyId.slice(0, 8)} for ${role}: it cannot sign this.`,
      { detail: { role, keyId } }
    )
  }
  assertProposalValid(proposal, trusted)
  const others = proposal.signatures.filter(each => each.keyId !== keyId)
  const entry = { network: proposal.network, keyId, atMs: nowMs }
  const document = { ...entry, kind: role, number: proposedDocumentNumber(proposal), hash: hashProposalBody(proposal) }
  await ledger.record(proposal.kind === 'upgrade' ? buildUpgradeLedgerEntries(proposal, document, trusted) : [document])
  const signatures = sortSignatures([...others, await signBody(encodeProposalBody(proposal), signer)])
  return { ...proposal, signatures }
}

/**
 * Returns two ledger entries for an upgrade: one for the targets document and one for the version. The version needs its own entry, because
 * two descriptors for one version are a fork even if their targets documents have different numbers.
 */
function buildUpgradeLedgerEntries(
  proposal: ProposalOf<'upgrade'>,
  document: LedgerEntry,
  trusted: TrustState
): LedgerEntry[] {
  const { descriptor } = proposal.change
  const { version } = descriptor
  const others = listValidSignatures(proposal, trusted).filter(each => each.keyId !== document.keyId)
  const signers = others.length === 0 ? {} : { others: others.map(each => each.keyId) }
  return [
    { ...document, adds: version },
    { ...document, ...signers, kind: 'upgrade', number: version, hash: descriptorHash(descriptor) }
  ]
}

export function isProposalPublished(proposal: Proposal, trusted: TrustState): boolean {
  return currentRoleDocument(trusted, proposalRoleOf(proposal))?.bodyHash === hashProposalBody(proposal)
}

/** Checks that a proposal builds on the newest trusted document and makes only the change that it declares. @throws InstarError */
export function assertProposalValid(proposal: Proposal, trusted: TrustState): void {
  if (proposal.network !== trusted.network)
    throw new InstarError('WrongNetwork', 'The proposal belongs to another network.')
  if (isProposalPublished(proposal, trusted)) return
  const role = proposalRoleOf(proposal)
  const base = findBaseDocument(trusted, role)
  const detail = { role, base: proposal.base.version, newest: base?.version }
  if (base === undefined && proposal.base.hash !== trusted.network) {
    throw new InstarError(
      'NotTrusted',
      `The proposal follows ${role} ${proposal.base.version}, which this peer never saw because it joined after a rotation: use a peer that was in the network before.`,
      { detail }
    )
  }
  if (base !== undefined && (proposal.base.version !== base.version || proposal.base.hash !== base.bodyHash)) {
    throw new InstarError(
      'ProposalOutdated',
      `The proposal follows ${role} ${proposal.base.version}, the network is at ${base.version}: re-base it, and have it signed again.`,
      { detail }
    )
  }
  if (hashCanonicalJson(rebuildProposalBody(proposal, trusted)) !== hashProposalBody(proposal)) {
    if (role === 'admission' && missingAdmissionPages(trusted).length > 0)
      throw new InstarError(
        'NotTrusted',
        'This peer lacks a page of the admission document, so it cannot check the proposal: use another peer.'
      )
    throw new InstarError(
      'BadInput',
      `The proposal changes more in the ${role} document than it shows: do not sign it.`,
      { detail: { role } }
    )
  }
  assertValidDocumentBody(role, proposal.body)
}

/** A threshold that a proposal has to meet, and the signatures that count toward it. */
export interface ProposalQuorum {
  /** The document that sets the threshold, such as `root 3` or `targets 7`. */
  readonly by: string
  readonly threshold: number
  /** The ids of all keys that are allowed to sign. */
  readonly keyIds: readonly string[]
  /** The valid signatures of the keys in `keyIds`. */
  readonly signed: readonly Signature[]
}

/**
 * Returns the signature thresholds that a proposal must meet. A new root must meet both the current root's threshold and its own. The
 * result is empty if this peer does not know which keys may sign.
 */
export function listProposalQuorums(proposal: Proposal, trusted: TrustState): readonly ProposalQuorum[] {
  const body = encodeProposalBody(proposal)
  return listDelegators(proposal, trusted).map(({ by, delegator }) => {
    const { keyIds = [], threshold = Infinity } = delegator.roles[proposalRoleOf(proposal)] ?? {}
    const signed = proposal.signatures.filter(({ keyId, sig }) => {
      const key = keyIds.includes(keyId) ? delegator.keys.get(keyId) : undefined
      return key !== undefined && isValidSignature(key, body, sig)
    })
    return { by, threshold, keyIds, signed }
  })
}

function listDelegators(proposal: Proposal, trusted: TrustState): Array<{ by: string; delegator: DelegatingDocument }> {
  const role = proposalRoleOf(proposal)
  const newest = findDelegatingDocument(trusted, role)
  if (newest === undefined) return []
  const by = isDelegatedRole(role) ? 'targets' : 'root'
  const before = { by: `${by} ${newest.version}`, delegator: newest.model }
  return role === 'root'
    ? [before, { by: `root ${newest.version + 1}`, delegator: readProposedRootKeys(proposal) }]
    : [before]
}

/** Reads the keys in a proposed root. These keys must sign the new root too. */
function readProposedRootKeys({ body }: Proposal): DelegatingDocument {
  try {
    return readRootKeys(body)
  } catch {
    // Treat a malformed proposed root as having no keys. The error is reported when the proposal is signed or published.
    return { keys: new Map(), roles: {} }
  }
}

/** Returns the ids of all keys that are authorized to sign the proposal. */
export function listAuthorizedKeyIds(proposal: Proposal, trusted: TrustState): readonly string[] {
  return [...new Set(listProposalQuorums(proposal, trusted).flatMap(each => each.keyIds))]
}

function listValidSignatures(proposal: Proposal, trusted: TrustState): readonly Signature[] {
  const signed = listProposalQuorums(proposal, trusted).flatMap(each => each.signed)
  return [...new Map(signed.map(each => [each.keyId, each])).values()]
}

/** Whether all thresholds of a proposal are met. */
export function hasEnoughSignatures(proposal: Proposal, trusted: TrustState): boolean {
  const quorums = listProposalQuorums(proposal, trusted)
  return quorums.length > 0 && quorums.every(({ signed, threshold }) => signed.length >= threshold)
}

/** The signed documents that result from one or more proposals. To publish the proposals, send these documents to any peer. */
export interface PublishableDocuments {
  /** The documents, in the order in which peers accept them. If online keys were given, the list ends with a snapshot and a timestamp. */
  readonly documents: readonly Uint8Array[]
  /** The descriptor of the new version, if one of the proposals is an upgrade. */
  readonly descriptor?: Uint8Array
  /** The trust state that a peer has after it accepts these documents. */
  readonly state: TrustState
}

/**
 * Turns sufficiently signed proposals into publishable documents. A proposal may build on the previous proposal: for example, a key
 * rotation can be followed by documents that the new keys sign.
 *
 * Repeating the call is safe, even after publication: only the timestamp changes. Without the online keys, the result has no snapshot or
 * timestamp. A peer that has these keys then signs the snapshot and the timestamp later.
 *
 * @throws InstarError ProposalOutdated if a proposal is not based on the newest document, NotTrusted if signatures are missing,
 *   KeyNotAuthorized if the root does not list the online keys
 */
export async function buildPublishableDocuments(
  proposals: readonly Proposal[],
  trusted: TrustState,
  onlineKeys: OnlineKeys | undefined,
  nowMs: number,
  expiry: Partial<DocumentLifetimes> = {}
): Promise<PublishableDocuments> {
  const documents: Uint8Array[] = []
  let state = trusted
  for (const proposal of proposals) {
    const document = encodeSignedProposal(proposal, state)
    const pages =
      proposal.kind === 'admission' ? rebuildAdmissionPages(state, proposal.change, proposal.body).newPages : []
    documents.push(document, ...pages.map(each => each.bytes))
    if (!isProposalPublished(proposal, state)) state = applyLocallySignedDocument(state, document, nowMs)
    for (const { bytes } of pages) state = verifyTrustDocument(state, bytes, nowMs).state
  }
  // A snapshot must list a targets, a halt and an admission document. If any of the three is missing after a key rotation, skip the
  // snapshot until the missing document is signed.
  if (onlineKeys !== undefined && collectSnapshotDocumentNumbers(state) !== undefined) {
    assertOnlineKeysAuthorized(state, onlineKeys)
    const joined = await refreshTimestamp(state, onlineKeys, nowMs, expiry)
    for (const document of joined.documents) {
      const taken = verifyTrustDocument(state, document, nowMs)
      // The new timestamp is not accepted if the trust state already has a timestamp that expires later. In that case, leave it out.
      if (taken.verdict.verdict !== 'accept') continue
      documents.push(document)
      state = taken.state
    }
  }
  const upgrade = proposals.find(each => each.kind === 'upgrade')
  const descriptor = upgrade === undefined ? {} : { descriptor: encodeDescriptor(upgrade.change.descriptor) }
  return { documents, ...descriptor, state }
}

function encodeSignedProposal(proposal: Proposal, trusted: TrustState): Uint8Array {
  assertProposalValid(proposal, trusted)
  const role = proposalRoleOf(proposal)
  const held = currentRoleDocument(trusted, role)
  // If the document is already published, return it without verifying it again. For a root document, verification would need the previous
  // root's keys, which are no longer the current keys.
  if (held !== undefined && isProposalPublished(proposal, trusted)) return held.bytes
  const unmet = listProposalQuorums(proposal, trusted).find(({ signed, threshold }) => signed.length < threshold)
  if (unmet !== undefined) {
    const { signed, threshold, by } = unmet
    throw new InstarError(
      'NotTrusted',
      `${signed.length} of the ${threshold} ${role} keys that ${by} requires have signed: more signatures are needed before this can be published.`,
      { detail: { role, signatures: signed.length, threshold } }
    )
  }
  return encodeDocument(encodeProposalBody(proposal), listValidSignatures(proposal, trusted))
}
