import { formatCount, InstarError, satisfiesInstarRequirement } from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import type { Proposal, TrustState } from '@instar/signer/internal'
import { withControlClient } from '../control/connect.js'
import type { Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'
import type { VisitorPeerOptions } from './visitor-peer.js'

const listedMembersMax = 20

/**
 * The members that need an update of Instar, and a warning about the entries of the admission document that these members ignore until they
 * are updated.
 */
interface OutdatedMembers {
  readonly needUpdate: readonly string[]
  readonly warning: string
}

/**
 * Finds the members whose release of Instar is too old to read the overflow pages of a proposed admission document. These pages hold the
 * entries that do not fit into the document itself (§5).
 * @throws InstarError OtherRelease if the local peer cannot store new pages, or if a member would lose a revocation; BadInput if the new
 *   pages would be stored only by the temporary peer of `--ticket`
 */
export async function checkForOutdatedMembers(
  proposal: Proposal,
  trusted: TrustState,
  options: PeerCommandOptions & VisitorPeerOptions,
  io: Io
): Promise<OutdatedMembers | undefined> {
  const { releasesSupportingAdmissionPages, findAdmissionOverflow } = await import('@instar/signer/internal')
  const overflow =
    proposal.kind === 'admission' ? findAdmissionOverflow(trusted, proposal.change, proposal.body) : undefined
  if (overflow === undefined) return undefined
  if (overflow.hasNewPages && options.isVisitor === true)
    throw new InstarError(
      'BadInput',
      'The admission document is full, and its further pages could be lost when this command ends: publish at a running member with --data.'
    )
  const status = await withControlClient(options, io, client => client.wholeStatus())
  if (overflow.hasNewPages && !satisfiesInstarRequirement(releasesSupportingAdmissionPages, status.instar))
    throw new InstarError(
      'OtherRelease',
      `The admission document is full, and this peer's Instar ${status.instar} cannot store its further pages: update this peer, or run the command at a peer with Instar 0.5.0 or later.`
    )
  const older = status.peers.filter(
    ({ peer, epoch, admitted, instar }) =>
      admitted &&
      !satisfiesInstarRequirement(releasesSupportingAdmissionPages, instar) &&
      !overflow.excludes(peer, epoch)
  )
  if (older.length === 0) return undefined
  const members = `${formatCount(older.length, 'member')} with an Instar before 0.5.0`
  if (overflow.displacedCount > 0)
    throw new InstarError(
      'OtherRelease',
      `This change moves ${formatCount(overflow.displacedCount, 'revocation')} from the admission document to its further pages, which ${members} cannot read: first update ${formatMemberList(older, io)}.`
    )
  const effect = overflow.hasRevocations ? 'accept some revoked peers' : 'wait for some gone members'
  const warning = `Warning: the admission document is full, so ${members} will still ${effect}. Update ${formatMemberList(older, io)}.`
  return { needUpdate: older.map(each => each.peer), warning }
}

/** Prints the warning that {@link checkForOutdatedMembers} has returned, if there is one. */
export function warnOfOutdatedMembers(older: OutdatedMembers | undefined, io: Io): void {
  if (older !== undefined) io.result({ needUpdate: older.needUpdate }, () => io.style('yellow', older.warning))
}

function formatMemberList(members: PeerStatus['peers'], io: Io): string {
  const named = members.slice(0, listedMembersMax).map(({ peer }) => io.names.formatNameAndId(peer))
  const more = members.length - named.length
  return `${named.join(', ')}${more > 0 ? ` and ${more} more (instar status --peers --json lists all releases)` : ''}`
}
