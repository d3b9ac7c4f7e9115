import { defined, chainIdPrefix, classAt, floorOf, isAdmittedPeer, instarVersion, noClass } from '@instar/core'
import type { Overlay } from '@instar/network'
import { helloAddressesMax, helloRevokedMax, helloVersionsMax, widestFirst, type Hello } from '@instar/rpc'
import { admissionOf, type TrustState } from '@instar/signer'
import { readNow } from '../clock.js'
import type { Engine } from '../engine/engine.js'

/**
 * Creates the hello, the first message that this peer sends to each connected peer or client. The hello is sent again when its content
 * changes.
 */
export function helloOf(
  engine: Engine,
  overlay: Pick<Overlay, 'peerId' | 'addresses' | 'knownPeers'>,
  network: string
): Hello {
  const { state } = engine
  const { entries, served } = engine.routes()
  const { members = [], strangers = [] } = Object.groupBy(overlay.knownPeers(helloAddressesMax), ({ peer }) =>
    isAdmittedPeer(state, peer, readNow()) ? 'members' : 'strangers'
  )
  const others = [members, strangers].flatMap(peers => widestFirst(peers.flatMap(peer => peer.addresses)))
  return {
    format: { min: 1, max: 1 },
    network,
    role: 'peer',
    peer: overlay.peerId,
    ...(state.lineage === undefined
      ? state.isWithoutService && { class: noClass }
      : {
          class: classAt(state.log, state.lineage, state.running).className,
          running: state.running,
          floor: Math.max(floorOf(state), 1)
        }),
    ...defined({ served: served && ([served[0], served[1]] as [number, number]) }),
    versions: entries
      .slice(-helloVersionsMax)
      .map(({ version }) => [version, chainIdPrefix(state.log, version) ?? ''] as [number, string]),
    addresses: [...overlay.addresses(), ...others].slice(0, helloAddressesMax),
    strangers: strangers.map(({ peer }) => peer),
    instar: instarVersion
  }
}

/**
 * Removes all information about members from a hello. A public peer of a private network sends this reduced hello to callers without a
 * credential.
 */
export function withoutMembers({
  addresses: _,
  strangers: __,
  revoked: ___,
  certificate: ____,
  ...rest
}: Hello): Hello {
  return rest
}

/** Returns the revoked peers to list in the hello. If there are too many, it prefers those whose announcements this peer has recently received. */
export function revokedPeers({ state }: Engine, trusted: TrustState): string[] {
  const heard = state.roster
    .strangers()
    .filter(
      ({ admission }) => admission.by === 'nothing' && ['PeerRevoked', 'CertificateRevoked'].includes(admission.code)
    )
    .map(({ announcement }) => announcement.peer)
  const listed = [...admissionOf(trusted).excluded.values()]
    .filter(each => each.upToEpoch === undefined)
    .slice(0, helloRevokedMax)
    .map(each => each.peer)
  return [...new Set([...heard, ...listed])].slice(0, helloRevokedMax).sort()
}
