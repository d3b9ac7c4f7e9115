import type { PeerFacts } from '@instar/core'
import { namePeers } from '@instar/core/for-schedules'
import { go } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'
import { comesBefore, inOrderOfTurns } from '../stages.js'
import { standingOf } from '../standing.js'

/**
 * A schedule for upgrades that lose a peer's state, so that the peer must recover it from the other members of its groups. A peer upgrades
 * only while all those members are reachable and none is upgrading. Members take turns in id order.
 *
 * A member is skipped if it does not start in its turn. It can later start at the same time as another member, so the order is not a safety
 * guarantee (R17).
 */
export function minimizeStateLoss(): ScheduleFunction {
  return facts => {
    const { self, inputs } = facts
    const isOwn = (group: string) => self.groups.includes(group)
    const replicas = inputs.members.filter(each => each.groups.some(isOwn))
    const failed = replicas.filter(each => standingOf(each) === 'failed')
    if (failed.length > 0) return waitFor('the version failed at', 'failures', failed)
    const missing = replicas.filter(each => !each.reachable || standingOf(each) === 'upgrading')
    if (missing.length > 0) return waitFor('their copy of the state may be missing:', 'peers', missing)
    const before = replicas.filter(each => standingOf(each) === 'ready' && !each.overstays && comesBefore(each, facts))
    const [next] = inOrderOfTurns(before, facts)
    if (next === undefined) return go('minimizeStateLoss: all other members have the state')
    // Only a member that can start now may time out. A member of a further group may be waiting for that group.
    return { ...waitFor('before this peer:', 'peers', before), waitsFor: next.groups.every(isOwn) ? [next.peer] : [] }
  }
}

/** Returns a decision that names these members, but starts no timeout for them. */
function waitFor(words: string, kind: 'failures' | 'peers', peers: readonly PeerFacts[]) {
  const blockedBy = peers.map(each => each.peer)
  return { decision: 'wait', kind, reason: `minimizeStateLoss: ${words} ${namePeers(blockedBy)}`, blockedBy } as const
}
