import { descriptorHash, encodeDescriptor, InstarError } from '@instar/core'
import type { Ledger, LedgerEntry } from '../keys/ledger.js'
import type { Signer } from '../keys/signer.js'
import { canonicalHash } from '../metadata/canonical.js'
import { encodeDocument, isDelegated, type Signature } from '../metadata/document.js'
import type { Expiry } from '../metadata/expiry.js'
import { verifies } from '../metadata/public-key.js'
import type { Delegator } from '../metadata/role-keys.js'
import { readRootKeys } from '../metadata/root.js'
import { missingPages } from '../trust/admission-pages.js'
import { delegatorOf } from '../trust/settle.js'
import type { TrustState } from '../trust/state.js'
import { trust } from '../trust/trust.js'
import { signBody, sortSignatures } from './bodies.js'
import { rebuildPages } from './kinds/admission.js'
import { adopt, assertAuthorized, snapshotNumbersOf, refreshTimestamp, type OnlineKeys } from './online.js'
import type { Proposal, ProposalOf } from './proposal.js'
import { assertReadable, bodyHashOf, bodyOf, numberOf, rebuiltBody, roleOf } from './propose.js'
import { baseOf, registerOf } from './register.js'

/** The inputs for signing a proposal: the signer, the trusted documents to check it against, and the ledger of the key's earlier signatures. */
export interface SignInit {
  readonly trusted: TrustState
  readonly signer: Signer
  readonly ledger: Pick<Ledger, 'record'>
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
  { trusted, signer, ledger, nowMs }: SignInit
): Promise<P> {
  const { keyId } = signer.key
  const role = roleOf(proposal)
  if (!signersOf(proposal, trusted).includes(keyId)) {
    throw new InstarError(
      'KeyNotAuthorized',
      `This network does not name key ${keyId.slice(0, 8)} for ${role}: it cannot sign this.`,
      { detail: { role, keyId } }
    )
  }
  assertFits(proposal, trusted)
  const others = proposal.signatures.filter(each => each.keyId !== keyId)
  const entry = { network: proposal.network, keyId, atMs: nowMs }
  const document = { ...entry, kind: role, number: numberOf(proposal), hash: bodyHashOf(proposal) }
  await ledger.record(proposal.kind === 'upgrade' ? upgradeEntries(proposal, document, trusted) : [document])
  const signatures = sortSignatures([...others, await signBody(bodyOf(proposal), signer)])
  return { ...proposal, signatures }
}

/**
 * Returns two ledger entries for an upgrade: one for the targets document and one for the version. The version needs its own entry: two
 * descriptors for one version cause a fork, even if their targets documents have different numbers.
 */
function upgradeEntries(proposal: ProposalOf<'upgrade'>, document: LedgerEntry, trusted: TrustState): LedgerEntry[] {
  const { descriptor } = proposal.change
  const { version } = descriptor
  const others = validSignatures(proposal, trusted).filter(each => each.keyId !== document.keyId)
  const signers = others.length === 0 ? {} : { others: others.map(each => each.keyId) }
  return [
    { ...document, adds: version },
    { ...document, ...signers, kind: 'upgrade', number: version, hash: descriptorHash(descriptor) }
  ]
}

export function isPublished(proposal: Proposal, trusted: TrustState): boolean {
  return registerOf(trusted, roleOf(proposal))?.bodyHash === bodyHashOf(proposal)
}

/** Checks that a proposal builds on the newest trusted document and makes only the change that it declares. @throws InstarError */
export function assertFits(proposal: Proposal, trusted: TrustState): void {
  if (proposal.network !== trusted.network)
    throw new InstarError('WrongNetwork', 'The proposal belongs to another network.')
  if (isPublished(proposal, trusted)) return
  const role = roleOf(proposal)
  const base = baseOf(trusted, role)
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
  if (canonicalHash(rebuiltBody(proposal, trusted)) !== bodyHashOf(proposal)) {
    if (role === 'admission' && missingPages(trusted).length > 0)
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
  assertReadable(role, proposal.body)
}

/** A threshold that a proposal has to meet, and the signatures that count toward it. */
export interface Quorum {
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
export function quorumsOf(proposal: Proposal, trusted: TrustState): readonly Quorum[] {
  const body = bodyOf(proposal)
  return delegatorsOf(proposal, trusted).map(({ by, delegator }) => {
    const { keyIds = [], threshold = Infinity } = delegator.roles[roleOf(proposal)] ?? {}
    const signed = proposal.signatures.filter(({ keyId, sig }) => {
      const key = keyIds.includes(keyId) ? delegator.keys.get(keyId) : undefined
      return key !== undefined && verifies(key, body, sig)
    })
    return { by, threshold, keyIds, signed }
  })
}

function delegatorsOf(proposal: Proposal, trusted: TrustState): Array<{ by: string; delegator: Delegator }> {
  const role = roleOf(proposal)
  const newest = delegatorOf(trusted, role)
  if (newest === undefined) return []
  const by = isDelegated(role) ? 'targets' : 'root'
  const before = { by: `${by} ${newest.version}`, delegator: newest.model }
  return role === 'root' ? [before, { by: `root ${newest.version + 1}`, delegator: readNext(proposal) }] : [before]
}

/** Reads the keys in a proposed root. These keys must sign the new root too. */
function readNext({ body }: Proposal): Delegator {
  try {
    return readRootKeys(body)
  } catch {
    // Treat a malformed proposed root as having no keys. The error is reported when the proposal is signed or published.
    return { keys: new Map(), roles: {} }
  }
}

/** Returns the ids of all keys that are authorized to sign the proposal. */
export function signersOf(proposal: Proposal, trusted: TrustState): readonly string[] {
  return [...new Set(quorumsOf(proposal, trusted).flatMap(each => each.keyIds))]
}

function validSignatures(proposal: Proposal, trusted: TrustState): readonly Signature[] {
  const signed = quorumsOf(proposal, trusted).flatMap(each => each.signed)
  return [...new Map(signed.map(each => [each.keyId, each])).values()]
}

/** Whether all thresholds of a proposal are met. */
export function isComplete(proposal: Proposal, trusted: TrustState): boolean {
  const quorums = quorumsOf(proposal, trusted)
  return quorums.length > 0 && quorums.every(({ signed, threshold }) => signed.length >= threshold)
}

/** The signed documents that result from one or more proposals. To publish the proposals, send these documents to any peer. */
export interface FinishedProposals {
  /** The documents, in the order in which peers accept them. If online keys were given, the list ends with a snapshot and a timestamp. */
  readonly documents: readonly Uint8Array[]
  /** The descriptor of the new version, if one of the proposals is an upgrade. */
  readonly descriptor?: Uint8Array
  /** The trust state of a peer that has accepted the documents. */
  readonly state: TrustState
}

/**
 * Turns sufficiently signed proposals into publishable documents. A proposal may build on the previous proposal: for example, a key
 * rotation can be followed by documents that the new keys sign.
 *
 * Repeating the call is safe, even after publication: only the timestamp changes. If no online keys are given, the result has no snapshot
 * or timestamp. A peer that has these keys signs both later.
 *
 * @throws InstarError ProposalOutdated if a proposal is not based on the newest document, NotTrusted if signatures are missing,
 *   KeyNotAuthorized if the root does not list the online keys
 */
export async function finishProposals(
  proposals: readonly Proposal[],
  trusted: TrustState,
  onlineKeys: OnlineKeys | undefined,
  nowMs: number,
  expiry: Partial<Expiry> = {}
): Promise<FinishedProposals> {
  const documents: Uint8Array[] = []
  let state = trusted
  for (const proposal of proposals) {
    const document = finishedDocument(proposal, state)
    const pages = proposal.kind === 'admission' ? rebuildPages(state, proposal.change, proposal.body).newPages : []
    documents.push(document, ...pages.map(each => each.bytes))
    if (!isPublished(proposal, state)) state = adopt(state, document, nowMs)
    for (const { bytes } of pages) state = trust(state, bytes, nowMs).state
  }
  // A snapshot must list a targets, a halt and an admission document. If any of the three is missing after a key rotation, skip the
  // snapshot until the missing document is signed.
  if (onlineKeys !== undefined && snapshotNumbersOf(state) !== undefined) {
    assertAuthorized(state, onlineKeys)
    const joined = await refreshTimestamp(state, onlineKeys, nowMs, expiry)
    for (const document of joined.documents) {
      const taken = trust(state, document, nowMs)
      // Skip the new timestamp if the peer already has a timestamp that expires later.
      if (taken.verdict.verdict !== 'accept') continue
      documents.push(document)
      state = taken.state
    }
  }
  const upgrade = proposals.find(each => each.kind === 'upgrade')
  const descriptor = upgrade === undefined ? {} : { descriptor: encodeDescriptor(upgrade.change.descriptor) }
  return { documents, ...descriptor, state }
}

function finishedDocument(proposal: Proposal, trusted: TrustState): Uint8Array {
  assertFits(proposal, trusted)
  const role = roleOf(proposal)
  const held = registerOf(trusted, role)
  // If the document is already published, return it without verifying it again. Verifying a root would need the previous root's keys.
  if (held !== undefined && isPublished(proposal, trusted)) return held.bytes
  const unmet = quorumsOf(proposal, trusted).find(({ signed, threshold }) => signed.length < threshold)
  if (unmet !== undefined) {
    const { signed, threshold, by } = unmet
    throw new InstarError(
      'NotTrusted',
      `${signed.length} of the ${threshold} ${role} keys that ${by} requires have signed: more signatures are needed before this can be published.`,
      { detail: { role, signatures: signed.length, threshold } }
    )
  }
  return encodeDocument(bodyOf(proposal), validSignatures(proposal, trusted))
}
