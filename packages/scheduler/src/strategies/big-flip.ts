import { go, wait, waitForPeers } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'
import { formatPeerList } from '../words.js'

/** The upgrade begins even if this share of the peers is not ready, because some peers are always joining or being repaired. */
const behindShare = 0.05

/** All peers upgrade together, once the given time has come and they are ready. Use this if two versions cannot run side by side. */
export function bigFlip({ time }: { readonly time: string }): ScheduleFunction {
  const fromMs = Date.parse(time)
  return ({ peers, now }) => {
    if (now < fromMs) return wait(`bigFlip: all peers upgrade at ${time}`, { kind: 'time', untilMs: fromMs })
    if (peers.share('behind') <= behindShare) return go('bigFlip: all peers are ready')
    const behind = peers.some('behind')
    return waitForPeers(
      `bigFlip: not ready yet: ${formatPeerList({ peers: behind, count: peers.count('behind') })}`,
      behind
    )
  }
}
