import type { PeerFacts } from '@instar/core'
import { namePeers } from '@instar/core/for-schedules'
import { go, wait } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'
import { comesBefore } from '../stages.js'
import { standingOf } from '../standing.js'

/**
 * A schedule for upgrades that lose a peer's state, so that the peer must recover it from the other members of its groups. A peer upgrades
 * only while all those members are reachable and none is upgrading. Members take turns in id order.
 */
export function minimizeStateLoss(): ScheduleFunction {
  return facts => {
    const { self, inputs } = facts
    const replicas = inputs.members.filter(each => each.groups.some(group => self.groups.includes(group)))
    const failed = replicas.filter(each => standingOf(each) === 'failed')
    if (failed.length > 0) return waitFor('the version failed at', 'failures', failed)
    const missing = replicas.filter(each => !each.reachable || standingOf(each) === 'upgrading')
    if (missing.length > 0) return waitFor('their copy of the state may be missing:', 'peers', missing)
    const before = replicas.filter(each => standingOf(each) === 'ready' && !each.overstays && comesBefore(each, facts))
    return before.length === 0
      ? go('minimizeStateLoss: all other members have the state')
      : waitFor('before this peer:', 'peers', before)
  }
}

function waitFor(words: string, kind: 'failures' | 'peers', peers: readonly PeerFacts[]) {
  const waitsFor = peers.map(each => each.peer)
  return wait(`minimizeStateLoss: ${words} ${namePeers(waitsFor)}`, { kind, waitsFor })
}
