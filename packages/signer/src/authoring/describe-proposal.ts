import { formatCount, InstarError, type Json, messageOf, toOneLine } from '@instar/formats'
import { jsonField } from '../metadata/canonical-json.js'
import type { TrustState } from '../trust/state.js'
import {
  proposalRulesByKind,
  type DiscardedProposal,
  type Proposal,
  type ProposalKind,
  type ProposalOf
} from './proposal.js'
import { proposalRoleOf, proposedDocumentNumber } from './propose.js'
import { currentRoleDocument, findBaseDocument } from './proposal-rules.js'
import { assertProposalValid, isProposalPublished, listProposalQuorums, type ProposalQuorum } from './sign.js'
import { formatParenthesizedList, shortenHex } from '../text.js'

/** Describes what a signer approves by signing this proposal. Each string is one line, even if an author's text contains line breaks. */
export function describeProposal(proposal: Proposal, trusted: TrustState): readonly string[] {
  const quorums = listProposalQuorums(proposal, trusted)
  return [
    ...describeChange(proposal, trusted),
    describeNumberAndExpiry(proposal, trusted),
    ...describeSigningBlocker(proposal, trusted),
    ...(quorums.length === 0 ? ['cannot be signed: this peer does not know which keys may sign it'] : []),
    ...quorums.map(each => describeQuorum(each, proposalRoleOf(proposal))),
    ...(proposal.discarded ?? []).map(describeDiscarded)
  ].map(toOneLine)
}

/**
 * Returns the lines of {@link describeProposal} that even the author of a proposal must see: side effects on other entries of the document,
 * and reasons why the proposal cannot be signed.
 */
export function listProposalWarnings<Kind extends ProposalKind>(
  proposal: ProposalOf<Kind>,
  trusted: TrustState
): readonly string[] {
  return [
    ...(proposalRulesByKind[proposal.kind].warn?.(trusted, proposal.change, proposal.body) ?? []),
    ...describeSigningBlocker(proposal as Proposal, trusted)
  ].map(toOneLine)
}

function describeChange<Kind extends ProposalKind>(proposal: ProposalOf<Kind>, trusted: TrustState): readonly string[] {
  try {
    return proposalRulesByKind[proposal.kind].describe(trusted, proposal.change, proposal.body)
  } catch {
    // The proposal is malformed. Ignoring the error here is safe, because signing rejects such a proposal.
    return ['its content cannot be read']
  }
}

function describeNumberAndExpiry(proposal: Proposal, trusted: TrustState): string {
  const role = proposalRoleOf(proposal)
  const what = role === 'targets' ? 'targets revision' : role
  const { base } = proposal
  // Show `none` if the document has no predecessor. In that case, `base.hash` is the network id. Skip this test for root documents: the
  // network id is also the hash of root 1, so root 2 would seem to have no predecessor.
  const from = role !== 'root' && base.hash === trusted.network ? 'none' : String(base.version)
  const until = formatExpiry(jsonField(proposal.body, 'expires'))
  const before = currentRoleDocument(trusted, role)
  const current = before === undefined ? '' : `, the current one ${formatExpiry(jsonField(before.signed, 'expires'))}`
  return `${what} ${from} → ${proposedDocumentNumber(proposal)}, expires ${until}${current}${describeBaseStatus(proposal, trusted)}`
}

function describeBaseStatus(proposal: Proposal, trusted: TrustState): string {
  if (isProposalPublished(proposal, trusted)) return ' (published already)'
  const base = findBaseDocument(trusted, proposalRoleOf(proposal))?.bodyHash ?? trusted.network
  return base === proposal.base.hash ? '' : ' (OUTDATED: the network has a newer document; sign with --rebase)'
}

/**
 * Adds a warning to the description if the proposal cannot be signed. For example, a tampered proposal could declare one change but contain
 * a different one.
 */
function describeSigningBlocker(proposal: Proposal, trusted: TrustState): readonly string[] {
  try {
    assertProposalValid(proposal, trusted)
    return []
  } catch (thrown) {
    const isOutdated = thrown instanceof InstarError && thrown.code === 'ProposalOutdated'
    return isOutdated ? [] : [`CANNOT BE SIGNED: ${messageOf(thrown)}`]
  }
}

function describeQuorum({ by, threshold, keyIds, signed }: ProposalQuorum, role: string): string {
  const signers = role === 'targets' ? 'authors' : `${role} keys`
  const whose = role === 'root' ? ` of ${by}` : ''
  const needed = Number.isFinite(threshold) ? threshold : '?'
  const spare = keyIds.length > threshold ? `, which ${formatCount(keyIds.length, 'key')} may give` : ''
  return `signed by ${signed.length} of ${needed} ${signers}${whose}${formatParenthesizedList(signed.map(each => shortenHex(each.keyId)))}${spare}`
}

function describeDiscarded({ hash, keyIds }: DiscardedProposal): string {
  return `REPLACES a proposal for the same version (descriptor ${shortenHex(hash)}) that was discarded after ${formatCount(keyIds.length, 'key')} had signed it${formatParenthesizedList(keyIds.map(shortenHex))}: if enough keys sign both, anyone can publish both, and then no peer upgrades`
}

function formatExpiry(value: Json | undefined): string {
  return typeof value === 'string' && /^[0-9TZ:-]{1,30}$/.test(value) ? value : '?'
}
