import { defined, InstarError, shortPeer, noClass } from '@instar/core'
import type { CertificateStatus, PeerStatus } from '@instar/node/control'

/** A peer that will get a certificate. The certificate names its class and groups. */
export interface Admittee {
  readonly peer: string
  readonly class: string
  readonly groups: readonly string[]
  /** How long the new certificate is valid. Absent if it is valid until it is revoked. */
  readonly lifeMs?: number
  /** When the peer's current certificate expires (ISO 8601). Absent if it does not expire, or is unknown. */
  readonly until?: string
}

interface Terms {
  readonly class?: string
  readonly group?: readonly string[]
}

/**
 * Returns the peers that are named on the command line, with the class and groups for their certificates.
 * - Without `terms.class`, a peer keeps the class that it announces. An unknown peer gets the class of the local peer.
 * - Without `terms.group`, a peer keeps the groups of its current certificate.
 *
 * @throws InstarError BadInput if a peer is revoked
 */
export function namedAdmittees(
  peers: readonly string[],
  terms: Terms,
  status: PeerStatus,
  classes: readonly string[]
): readonly Admittee[] {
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
      class: terms.class ?? known?.class ?? localClass(status, classes),
      groups: terms.group ?? certificate?.groups ?? [],
      ...defined({ until: certificate?.expires, lifeMs: certificate?.memberMs })
    }
  })
}

/** Returns the members, even silent and lapsed ones, whose certificate matches. Each keeps the terms of that certificate. */
export function membersWith(
  status: PeerStatus,
  matches: (certificate: CertificateStatus) => boolean
): readonly Admittee[] {
  // A peer shows its own certificate even if that is revoked. The list of expiries contains only certificates that are not.
  const isMember = status.admission.admitted || status.expiries.some(({ name }) => name === status.peer)
  const known = [...(isMember ? [selfOf(status)] : []), ...status.peers]
  return known.flatMap(({ peer, class: name, admitted, certificate }) => {
    if (certificate === undefined || !matches(certificate)) return []
    const { groups, expires: until, memberMs: lifeMs } = certificate
    // The class that a peer announces has been checked only if the peer is admitted.
    return { peer, class: admitted ? name : certificate.class, groups, ...defined({ until, lifeMs }) }
  })
}

/** Whether a renewal includes something with this expiry. It looks so far ahead that the next warning is at least a year away. */
export function isRenewed(expires: string | undefined, nowMs: number): boolean {
  return expires !== undefined && Date.parse(expires) - nowMs <= 400 * 86_400_000
}

/**
 * Returns the class of the local peer, which is the default class for new peers. A member without a service takes the only one of `classes`.
 *
 * @throws InstarError BadInput if there is no such class
 */
export function localClass({ joined, class: name }: PeerStatus, classes: readonly string[] = []): string {
  const [only, other] = name === noClass ? classes : [name]
  if (joined && only !== undefined && other === undefined) return only
  const cause = joined ? 'has no service' : 'has not joined the network yet'
  throw new InstarError('BadInput', `The local peer ${cause}, so it has no class: give one with --class.`)
}

function selfOf({ peer, class: name, admission }: PeerStatus) {
  return { peer, class: name, admitted: admission.admitted, certificate: admission.certificate }
}
