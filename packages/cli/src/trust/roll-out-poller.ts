import type { PeerStatus, RollOut } from '@instar/node/control'
import type { ControlClient } from '../control/control-client.js'

/**
 * How long the member lists are cached, per member. With 10,000 members, that is a minute. Below 60 members, the cache expires before the
 * next poll.
 */
const cacheMsPerPeer = 6

/**
 * Returns a function that fetches a roll-out and the peer's status, both with lists of all members. In a large network, these lists have
 * megabytes. So the function caches the status for a while, and fetches only the roll-out's counts. A new failure or outcome invalidates
 * the cache.
 */
export function createRollOutPoller(version: number, now: () => number = () => performance.now()) {
  let last: { readonly status: PeerStatus; readonly news: string; readonly untilMs: number } | undefined
  const toChangeKey = ({ outcome, states }: RollOut): string => `${outcome} ${states.failed}`
  return async (client: Pick<ControlClient, 'rollOut' | 'wholeStatus'>, needsLists: boolean) => {
    if (!needsLists && last !== undefined && now() < last.untilMs) {
      const rollOut = await client.rollOut(version, 1)
      if (toChangeKey(rollOut) === last.news) return { rollOut, status: last.status, hasLists: false }
    }
    // Fetch the status after the roll-out, so that the status includes every failure that the roll-out has counted.
    const [rollOut, status] = [await client.rollOut(version), await client.wholeStatus()]
    // Do not cache for a peer of Instar 0.4.0, because it sends no counts of its waves.
    last = rollOut.waves && {
      status,
      news: toChangeKey(rollOut),
      untilMs: now() + cacheMsPerPeer * status.peers.length
    }
    return { rollOut, status, hasLists: true }
  }
}
