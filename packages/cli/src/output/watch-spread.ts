import type { PeerStatus } from '@instar/node/control'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import type { PeerOptions } from '../options/common.js'

export interface Spread {
  /** How many of the reachable admitted peers (`peers`) have learned of the version. */
  readonly known: number
  readonly peers: number
}

/** Waits until all reachable admitted peers know a version, or until `waitMs` is over. */
export async function watchSpread(options: PeerOptions, io: Io, version: number, waitMs: number): Promise<Spread> {
  let spread: Spread = { known: 0, peers: 0 }
  try {
    await withPeer({ ...options, timeout: waitMs }, io, async client => {
      for await (const event of client.events()) {
        if (event.type !== 'status') continue
        spread = spreadOf(event.status, version)
        if (spread.known === spread.peers) return
      }
    })
  } catch (thrown) {
    // On timeout, return the most recent peer counts.
    if ((thrown as { code?: unknown }).code !== 'Timeout') throw thrown
  }
  return spread
}

function spreadOf({ peerCounts, versions }: PeerStatus, version: number): Spread {
  const peers = peerCounts.admitted - peerCounts.silent
  // The status omits retired versions. Treat such a version as known to all peers.
  return { known: versions.find(each => each.version === version)?.spread.known ?? peers, peers }
}
