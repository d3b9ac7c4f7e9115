import { descriptorHash, InstarError } from '@instar/core'
import type { Ledger, LedgerEntry } from '../keys/ledger.js'
import type { Signer } from '../keys/signer.js'
import { canonicalHash } from '../metadata/canonical.js'
import type { TrustState } from '../trust/state.js'
import { signBody, sortSignatures } from './bodies.js'
import type { Proposal, ProposalOf } from './proposal.js'
import { assertReadable, bodyHashOf, bodyOf, numberOf, rebuiltBody, roleOf } from './propose.js'
import { baseOf, registerOf } from './register.js'
import { signersOf, validSignatures } from './signatures.js'

/** The signer, the trusted documents to compare with, and the ledger of everything that the key has signed. */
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
    throw new InstarError(
      'BadInput',
      `The proposal changes more in the ${role} document than it shows: do not sign it.`,
      { detail: { role } }
    )
  }
  assertReadable(role, proposal.body)
}
