import { defined, defaultTiming, InstarError, shortPeer } from '@instar/core'
import type { CertificateStatus, NeighbourStatus, PeerStatus } from '@instar/node/control'

/** A peer that will get a certificate. The certificate names its class and groups. */
export interface Admittee {
  readonly peer: string
  readonly class: string
  readonly groups: readonly string[]
  /** When the peer's current certificate expires (ISO 8601). Absent if the local peer does not know the certificate. */
  readonly until?: string
}

interface Terms {
  readonly class?: string
  readonly group?: readonly string[]
}

type Counted = Pick<NeighbourStatus, 'peer' | 'class' | 'groups' | 'lastHeardMs'> & {
  readonly certificate?: CertificateStatus | undefined
}

/**
 * Returns the peers that are named on the command line, with the class and groups for their certificates.
 * - Without `terms.class`, a peer keeps the class that it announces. An unknown peer gets the class of the local peer.
 * - Without `terms.group`, a peer keeps the groups of its current certificate.
 *
 * @throws InstarError BadInput if a peer is revoked
 */
export function namedAdmittees(peers: readonly string[], terms: Terms, status: PeerStatus): readonly Admittee[] {
  const revoked = peers.filter(peer =>
    status.admission.excluded.some(each => each.peer === peer && each.upToEpoch === undefined)
  )
  if (revoked.length > 0)
    throw new InstarError(
      'BadInput',
      `${revoked.map(shortPeer).join(', ')} ${revoked.length === 1 ? 'is' : 'are'} revoked. Take back the revocation first: instar member revoke --undo ${revoked.join(' ')} --keys <dir>`
    )
  return peers.map(peer => {
    const known = peer === status.peer ? selfOf(status) : status.peers.find(each => each.peer === peer)
    const certificate = known?.certificate
    return {
      peer,
      class: terms.class ?? known?.class ?? localClass(status),
      groups: terms.group ?? certificate?.groups ?? [],
      ...defined({ until: certificate?.expires })
    }
  })
}

/** The peers that need a new certificate, for `instar member admit --all`. */
export interface Renewals {
  readonly due: readonly Admittee[]
  /** Ids of peers that get no new certificate, because they have been silent for 30 days. */
  readonly silent: readonly string[]
}

/**
 * Returns the admitted peers that need a new certificate. A certificate is replaced if it expires within `withinMs` or came from an
 * invitation.
 */
export function dueAdmittees(status: PeerStatus, withinMs: number, nowMs: number): Renewals {
  const counted: readonly Counted[] = [
    ...(status.admission.admitted ? [selfOf(status)] : []),
    ...status.peers.filter(({ admitted }) => admitted)
  ]
  const due = counted.filter(
    ({ certificate }) =>
      certificate?.invitation !== undefined || Date.parse(certificate?.expires ?? '1970') - nowMs <= withinMs
  )
  const isSilent = ({ lastHeardMs }: Counted): boolean => lastHeardMs > defaultTiming.departedAfterMs
  return {
    due: due
      .filter(each => !isSilent(each))
      .map(({ peer, class: name, groups, certificate }) => ({
        ...{ peer, class: name, groups: certificate?.groups ?? groups },
        ...defined({ until: certificate?.expires })
      })),
    silent: due.filter(isSilent).map(({ peer }) => peer)
  }
}

/**
 * Returns the class of the local peer, which is the default class for new peers.
 *
 * @throws InstarError BadInput if the local peer has not joined yet
 */
export function localClass({ joined, class: name }: PeerStatus): string {
  if (joined) return name
  throw new InstarError(
    'BadInput',
    'The local peer has not joined the network yet, so it has no class: give one with --class.'
  )
}

function selfOf({ peer, class: name, groups, admission }: PeerStatus): Counted {
  return { peer, class: name, groups, lastHeardMs: 0, certificate: admission.certificate }
}
