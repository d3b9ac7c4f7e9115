import { isAdmittedPeer, lowestRunnableVersion, noServiceClassName } from '@instar/core'
import { chainIdPrefixOf, classAtVersion, instarVersion, omitUndefined } from '@instar/formats'
import type { Overlay } from '@instar/network'
import {
  helloAddressesMax,
  helloRevokedPeersMax,
  helloVersionsMax,
  sortByReachability,
  type RpcHello
} from '@instar/rpc'
import { effectiveAdmissionRules, type TrustState } from '@instar/signer/internal'
import { sampleClocks } from '../clock.js'
import type { Engine } from '../engine/engine.js'

/**
 * Creates the hello, the first message that this peer sends to each connected peer or client. The hello is sent again when its content
 * changes.
 */
export function buildOwnRpcHello(
  engine: Engine,
  overlay: Pick<Overlay, 'peerId' | 'addresses' | 'knownPeers'>,
  network: string
): RpcHello {
  const { state } = engine
  const { entries, served } = engine.routes()
  const { members = [], strangers = [] } = Object.groupBy(overlay.knownPeers(helloAddressesMax), ({ peer }) =>
    isAdmittedPeer(state, peer, sampleClocks()) ? 'members' : 'strangers'
  )
  const others = [members, strangers].flatMap(peers => sortByReachability(peers.flatMap(peer => peer.addresses)))
  return {
    format: { min: 1, max: 1 },
    network,
    role: 'peer',
    peer: overlay.peerId,
    ...(state.lineage === undefined
      ? state.isWithoutService && { class: noServiceClassName }
      : {
          class: classAtVersion(state.log, state.lineage, state.running).className,
          running: state.running,
          floor: Math.max(lowestRunnableVersion(state), 1)
        }),
    ...omitUndefined({ served: served && ([served[0], served[1]] as [number, number]) }),
    versions: entries
      .slice(-helloVersionsMax)
      .map(({ version }) => [version, chainIdPrefixOf(state.log, version) ?? ''] as [number, string]),
    addresses: [...overlay.addresses(), ...others].slice(0, helloAddressesMax),
    strangers: strangers.map(({ peer }) => peer),
    instar: instarVersion
  }
}

/**
 * Removes all information about members from a hello. In a private network, a peer that accepts callers without a credential sends them
 * this reduced hello.
 */
export function redactMembershipFromHello({
  addresses: _,
  strangers: __,
  revoked: ___,
  certificate: ____,
  ...rest
}: RpcHello): RpcHello {
  return rest
}

/**
 * Returns the revoked peers to list in the hello. If there are too many, it prefers the peers from which this peer has recently received
 * announcements.
 */
export function listRevokedPeersForHello({ state }: Engine, trusted: TrustState): string[] {
  const heard = state.roster
    .listStrangers()
    .filter(
      ({ admission }) => admission.by === 'nothing' && ['PeerRevoked', 'CertificateRevoked'].includes(admission.code)
    )
    .map(({ announcement }) => announcement.peer)
  const listed = [...effectiveAdmissionRules(trusted).excluded.values()]
    .filter(each => each.upToEpoch === undefined)
    .slice(0, helloRevokedPeersMax)
    .map(each => each.peer)
  return [...new Set([...heard, ...listed])].slice(0, helloRevokedPeersMax).sort()
}
