import type { PeerStatus, RollOut } from '@instar/node/control'
import type { ControlClient } from '../control/control-client.js'

/** The lists are kept for a minute among 10,000 members. Up to 60 members, this time is shorter than the pause between two looks. */
const keepMsPerPeer = 6

/**
 * Returns a function that fetches a roll-out and the status, both with all members. These lists have megabytes in a large network. So for a
 * while, the function fetches only the roll-out's counts, and repeats the last status. A new failure or outcome ends that time.
 */
export function createRollOutWatch(version: number, now: () => number = () => performance.now()) {
  let last: { readonly status: PeerStatus; readonly news: string; readonly untilMs: number } | undefined
  const toNews = ({ outcome, states }: RollOut): string => `${outcome} ${states.failed}`
  return async (client: Pick<ControlClient, 'rollOut' | 'wholeStatus'>, needsLists: boolean) => {
    if (!needsLists && last !== undefined && now() < last.untilMs) {
      const rollOut = await client.rollOut(version, 1)
      if (toNews(rollOut) === last.news) return { rollOut, status: last.status, hasLists: false }
    }
    // The status comes second, so that it has each failure that the roll-out has counted.
    const [rollOut, status] = [await client.rollOut(version), await client.wholeStatus()]
    // A peer of Instar 0.4.0 sends no counts of its waves.
    last = rollOut.waves && { status, news: toNews(rollOut), untilMs: now() + keepMsPerPeer * status.peers.length }
    return { rollOut, status, hasLists: true }
  }
}
