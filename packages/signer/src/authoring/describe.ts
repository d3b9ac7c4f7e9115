import { InstarError, messageOf, toOneLine, type Json, plural } from '@instar/core'
import { field } from '../metadata/canonical.js'
import type { TrustState } from '../trust/state.js'
import { kinds, type DiscardedProposal, type Proposal, type ProposalKind, type ProposalOf } from './proposal.js'
import { numberOf, roleOf } from './propose.js'
import { baseOf, registerOf } from './register.js'
import { assertFits, isPublished, quorumsOf, type Quorum } from './sign.js'
import { listOf, short } from '../text.js'

/** Describes what a signer approves by signing this proposal. Each string is one line, even if an author's text contains line breaks. */
export function describeProposal(proposal: Proposal, trusted: TrustState): readonly string[] {
  const quorums = quorumsOf(proposal, trusted)
  return [
    ...describeChange(proposal, trusted),
    describeFrame(proposal, trusted),
    ...describeMisfit(proposal, trusted),
    ...(quorums.length === 0 ? ['cannot be signed: this peer does not know which keys may sign it'] : []),
    ...quorums.map(each => describeQuorum(each, roleOf(proposal))),
    ...(proposal.discarded ?? []).map(describeDiscarded)
  ].map(toOneLine)
}

function describeChange<Kind extends ProposalKind>(proposal: ProposalOf<Kind>, trusted: TrustState): readonly string[] {
  try {
    return kinds[proposal.kind].describe(trusted, proposal.change, proposal.body)
  } catch {
    // The proposal is malformed. Ignoring the error here is safe, because signing rejects such a proposal.
    return ['its content cannot be read']
  }
}

function describeFrame(proposal: Proposal, trusted: TrustState): string {
  const role = roleOf(proposal)
  const what = role === 'targets' ? 'targets revision' : role
  const { base } = proposal
  // Show `none` if the document has no predecessor, in which case `base.hash` is the network id. Root documents are excluded from this
  // test, because the network id is also the hash of root 1.
  const from = role !== 'root' && base.hash === trusted.network ? 'none' : String(base.version)
  const until = textOf(field(proposal.body, 'expires'))
  const before = registerOf(trusted, role)
  const current = before === undefined ? '' : `, the current one ${textOf(field(before.signed, 'expires'))}`
  return `${what} ${from} → ${numberOf(proposal)}, expires ${until}${current}${baseRemark(proposal, trusted)}`
}

function baseRemark(proposal: Proposal, trusted: TrustState): string {
  if (isPublished(proposal, trusted)) return ' (published already)'
  const base = baseOf(trusted, roleOf(proposal))?.bodyHash ?? trusted.network
  return base === proposal.base.hash ? '' : ' (OUTDATED: the network has a newer document; sign with --rebase)'
}

/**
 * Adds a warning to the description if the proposal cannot be signed. For example, a tampered proposal could declare one change but contain
 * a different one.
 */
function describeMisfit(proposal: Proposal, trusted: TrustState): readonly string[] {
  try {
    assertFits(proposal, trusted)
    return []
  } catch (thrown) {
    const isOutdated = thrown instanceof InstarError && thrown.code === 'ProposalOutdated'
    return isOutdated ? [] : [`CANNOT BE SIGNED: ${messageOf(thrown)}`]
  }
}

function describeQuorum({ by, threshold, keyIds, signed }: Quorum, role: string): string {
  const signers = role === 'targets' ? 'authors' : `${role} keys`
  const whose = role === 'root' ? ` of ${by}` : ''
  const needed = Number.isFinite(threshold) ? threshold : '?'
  const spare = keyIds.length > threshold ? `, which ${plural(keyIds.length, 'key')} may give` : ''
  return `signed by ${signed.length} of ${needed} ${signers}${whose}${listOf(signed.map(each => short(each.keyId)))}${spare}`
}

function describeDiscarded({ hash, keyIds }: DiscardedProposal): string {
  return `REPLACES a proposal for the same version (descriptor ${short(hash)}) that was discarded after ${plural(keyIds.length, 'key')} had signed it${listOf(keyIds.map(short))}: if enough keys sign both, anyone can publish both, and then no peer upgrades`
}

function textOf(value: Json | undefined): string {
  return typeof value === 'string' && /^[0-9TZ:-]{1,30}$/.test(value) ? value : '?'
}
