import type { PeerStatus, RollOut } from '@instar/node/control'
import type { ControlClient } from '../control/control-client.js'

/**
 * The cache lifetime of the member lists is this value times the number of members. With 10,000 members, that is a minute. With fewer than
 * 60 members, the cache expires before the next poll.
 */
const cacheMsPerPeer = 6

/**
 * Returns a function that fetches the progress of a roll-out and the peer's status. Both contain lists of all members, which take megabytes
 * in a large network. So the function caches the status for a while, and meanwhile fetches only the counts of the roll-out. A new failure
 * or outcome invalidates the cache.
 */
export function createRollOutPoller(version: number, now: () => number = () => performance.now()) {
  let last: { readonly status: PeerStatus; readonly news: string; readonly untilMs: number } | undefined
  const toChangeKey = ({ outcome, states }: RollOut): string => `${outcome} ${states.failed}`
  return async (client: Pick<ControlClient, 'rollOut' | 'wholeStatus'>, needsLists: boolean) => {
    if (!needsLists && last !== undefined && now() < last.untilMs) {
      const rollOut = await client.rollOut(version, 1)
      if (toChangeKey(rollOut) === last.news) return { rollOut, status: last.status, hasLists: false }
    }
    // Fetch the roll-out's progress first and the status second, so that the status includes every failure that the progress has counted.
    const [rollOut, status] = [await client.rollOut(version), await client.wholeStatus()]
    last = {
      status,
      news: toChangeKey(rollOut),
      untilMs: now() + cacheMsPerPeer * status.peers.length
    }
    return { rollOut, status, hasLists: true }
  }
}
