import type { PeerFacts } from '@instar/core'
import { namePeers } from '@instar/core/for-schedules'
import { go } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'
import { comesBefore, inOrderOfTurns } from '../stages.js'
import { standingOf } from '../standing.js'

/** How long a peer that has just become ready waits for the members before it to become ready too. */
const catchUpMs = 60_000

/**
 * A schedule for upgrades that lose a peer's state, so that the peer must recover it from the other members of its groups. A peer upgrades
 * only while all those members are reachable and none is upgrading. Members take turns in id order.
 *
 * A member is skipped if it does not start in its turn. It can later start at the same time as another member, so the order is not a safety
 * guarantee (R17).
 */
export function minimizeStateLoss(): ScheduleFunction {
  return facts => {
    const { self, now, inputs } = facts
    const isOwn = (group: string) => self.groups.includes(group)
    const replicas = inputs.members.filter(each => each.groups.some(isOwn))
    const failed = replicas.filter(each => standingOf(each) === 'failed')
    if (failed.length > 0) return waitWithoutTimeout('the version failed at', 'failures', failed)
    const missing = replicas.filter(each => !each.reachable || standingOf(each) === 'upgrading')
    if (missing.length > 0) return waitWithoutTimeout('their copy of the state may be missing:', 'peers', missing)
    const ahead = replicas.filter(each => !each.overstays && comesBefore(each, facts))
    // Members often become ready at almost the same time. If this peer ignored such a member, both would start together.
    const leftMs = self.readyMs + catchUpMs - now
    const almostReady = ahead.filter(
      each => each.phase === 'probation' || (leftMs > 0 && standingOf(each) === 'behind')
    )
    if (almostReady.length > 0)
      return {
        ...waitWithoutTimeout('not ready yet:', 'peers', almostReady),
        ...(leftMs > 0 && { lookAgainMs: leftMs })
      }
    const before = ahead.filter(each => standingOf(each) === 'ready')
    const [next] = inOrderOfTurns(before, facts)
    if (next === undefined) return go('minimizeStateLoss: all other members have the state')
    // Members in `waitsFor` time out, so list only the next one. Leave it out too if it may be waiting for another of its groups.
    const waitsFor = next.groups.every(isOwn) ? [next.peer] : []
    return { ...waitWithoutTimeout('before this peer:', 'peers', before), waitsFor }
  }
}

/** Returns a decision that names these members, but starts no timeout for them. */
function waitWithoutTimeout(words: string, kind: 'failures' | 'peers', peers: readonly PeerFacts[]) {
  const blockedBy = peers.map(each => each.peer)
  return { decision: 'wait', kind, reason: `minimizeStateLoss: ${words} ${namePeers(blockedBy)}`, blockedBy } as const
}
