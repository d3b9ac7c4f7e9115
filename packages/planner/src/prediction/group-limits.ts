import { type AvailabilityGroup, explainReplicasWithoutGroup } from '@instar/core'
import { formatCount, formatShortPeerIds, type RemotePeerAttributes } from '@instar/formats'
import { wait } from '@instar/scheduler'
import {
  estimateTrialMs,
  type RollOutSimulationInit,
  type SimulatedRollOutPeer,
  type WaitDecision
} from './planned-peer.js'

interface CountedGroup {
  readonly group: AvailabilityGroup
  readonly index: number
  /**
   * The members that are down, because they are unreachable or on trial. They are in the same order as in the group. The next call of
   * `findWait` removes the members whose trial has ended.
   */
  down: Array<{ readonly peer: string; readonly position: number; readonly untilMs: number }>
  waitingCount: number
  lastEndMs: number
}

/** Applies the groups' limits on unavailable members to a simulated roll-out (§3). The simulated time must never decrease between calls. */
export class SimulatedGroupLimits {
  readonly #byPeer = new Map<string, Array<{ readonly counted: CountedGroup; readonly position: number }>>()

  constructor(
    { groups, others = [] }: RollOutSimulationInit,
    peers: readonly RemotePeerAttributes[],
    planned: ReadonlyMap<string, SimulatedRollOutPeer>
  ) {
    const reachable = new Set([...peers.filter(each => each.reachable), ...others].map(each => each.peer))
    // While one member stays on its version, no other member is the last to upgrade.
    const staying = new Set(others.filter(each => !each.getsRelease).map(each => each.peer))
    for (const [index, group] of groups.entries()) {
      const counted: CountedGroup = { group, index, down: [], waitingCount: 0, lastEndMs: 0 }
      for (const [position, peer] of group.members.entries()) {
        if (planned.has(peer) || staying.has(peer)) counted.waitingCount++
        if (!reachable.has(peer)) counted.down.push({ peer, position, untilMs: Infinity })
        this.#byPeer.set(peer, [...(this.#byPeer.get(peer) ?? []), { counted, position }])
      }
    }
  }

  /** Returns a key that is equal for all peers that belong to the same groups. */
  groupsKeyOf(peer: string): string {
    return (
      this.#byPeer
        .get(peer)
        ?.map(each => each.counted.index)
        .join() ?? ''
    )
  }

  /**
   * Returns the reason why one of the peer's groups keeps the peer from upgrading now, or undefined if no group does. The schedule may
   * require an approval before the last member of a group upgrades. For that member, this method also simulates the approval.
   */
  findWait(planned: SimulatedRollOutPeer, nowMs: number): WaitDecision | undefined {
    const { beforeLast } = planned.upgrade.schedule
    for (const { counted } of this.#byPeer.get(planned.peer) ?? []) {
      const { limit } = counted.group
      if (limit === 0) return wait(explainReplicasWithoutGroup(counted.group))
      counted.down = counted.down.filter(each => nowMs < each.untilMs)
      if (counted.down.length >= limit)
        return wait(
          `its group may have ${formatCount(limit, 'member')} down; down now: ${formatShortPeerIds(counted.down.map(each => each.peer))}`
        )
      if (beforeLast === undefined || counted.waitingCount > 1) continue
      const untilMs = Math.max(planned.readyMs, counted.lastEndMs) + (beforeLast === 'approval' ? 0 : beforeLast)
      planned.approved ||= beforeLast === 'approval'
      if (nowMs < untilMs) return wait('it is the last member of its group', { untilMs })
    }
    return undefined
  }

  /** Begins the upgrade of a peer. The peer counts as down until its trial ends. */
  beginUpgrade(planned: SimulatedRollOutPeer, nowMs: number): void {
    const { peer } = planned
    planned.startMs = nowMs
    planned.endMs = nowMs + estimateTrialMs(planned)
    for (const { counted, position } of this.#byPeer.get(peer) ?? []) {
      counted.down = [...counted.down, { peer, position, untilMs: planned.endMs }].sort(
        (a, b) => a.position - b.position
      )
      counted.waitingCount--
      counted.lastEndMs = Math.max(counted.lastEndMs, planned.endMs)
    }
  }
}
