import type { PeerFacts } from '@instar/core'
import { namePeers } from '@instar/core/for-schedules'
import { go, wait } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'
import { comesBefore, inOrderOfTurns } from '../stages.js'
import { standingOf } from '../standing.js'

/** Peers that are stuck in their upgrade are ignored, unless they make up at least this share of the group. */
const stuckShare = 0.05

/**
 * Lets at most `maxUnavailable` members of a group upgrade at the same time, in the order of their peer ids. Each peer counts the members
 * that are upgrading or ahead of it in the queue, and upgrades when that count is below `maxUnavailable`.
 *
 * - A peer that goes silent during its upgrade still counts as upgrading, not as failed (R18).
 * - A queued peer is skipped if it is unreachable or does not start in time.
 * - Peers that are stuck in their upgrade are ignored, unless they make up at least 5 % of the group.
 *
 * The limit relies on announcements, so it is not a safety guarantee (R17).
 */
export function rolling({
  maxUnavailable,
  group
}: {
  readonly maxUnavailable: number
  readonly group?: string | undefined
}): ScheduleFunction {
  return facts => {
    const { self, version, inputs } = facts
    if (group !== undefined && !self.groups.includes(group)) return go(`rolling: this peer is not in group ${group}`)
    if (group === undefined && !inputs.isWholeClass)
      throw new Error('rolling needs the name of a group here, because a function does not get all peers one by one')
    const upgrading: PeerFacts[] = []
    const before: PeerFacts[] = []
    let count = 1
    for (const each of inputs.members) {
      if (group !== undefined && !each.groups.includes(group)) continue
      const standing = standingOf(each)
      count++
      if (standing === 'upgrading') upgrading.push(each)
      else if (
        each.running < version &&
        comesBefore(each, facts) &&
        each.reachable &&
        standing !== 'failed' &&
        !each.overstays
      )
        before.push(each)
    }
    const inTime = upgrading.filter(each => !each.overstays)
    const away = upgrading.length - inTime.length < stuckShare * count ? inTime : upgrading
    const taken = away.length + before.length
    if (taken < maxUnavailable) return go(`rolling: ${taken} of ${maxUnavailable} places are taken`)
    // Put only the peers that may start now into `waitsFor`. Peers further back in the queue cannot start yet, so they must not time out.
    const next = inOrderOfTurns(before, facts).slice(0, Math.max(0, maxUnavailable - away.length))
    const [named, words] = away.length > 0 ? [away, 'upgrading now'] : [before, 'before this peer']
    return wait(`rolling: ${maxUnavailable} at a time; ${words}: ${namePeers(named.map(each => each.peer))}`, {
      kind: 'peers',
      waitsFor: [...away, ...next].map(each => each.peer)
    })
  }
}
