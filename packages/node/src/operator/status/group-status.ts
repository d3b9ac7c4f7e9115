import {
  type AvailabilityGroup,
  buildSlotView,
  explainReplicasWithoutGroup,
  formatGroupName,
  type Now,
  type PeerState
} from '@instar/core'
import { formatShortPeerIds, fullTextOf, omitUndefined, shortenPeerId, stripFullStop } from '@instar/formats'
import type { PeerStatus } from '../schema/status.js'
import { formatExcludePeersCommand, isPeerLost } from './silent-peers.js'

/**
 * Lists the groups that limit when this peer may go down. Each entry says how many members may be down at once, and which members are down
 * now. Returns undefined if there are no such groups.
 */
export function listGroupAvailabilityLimits(state: Readonly<PeerState>, now: Now): PeerStatus['limits'] {
  const view = buildSlotView(state, now)
  return view?.groups.map(group => {
    const lost = listLostMembers(state, group, now)
    const isUp = (peer: string) => (peer === view.self.peer ? view.self : view.others.get(peer))?.slot.standing === 'up'
    const down = group.members.filter(peer => lost.includes(peer) || !isUp(peer))
    return { ...omitUndefined({ group: group.group }), limit: group.limit, membersCount: group.members.length, down }
  })
}

/**
 * Reports each group in which so many members are unreachable that no member may upgrade. Also reports a problem if this peer's replicated
 * program does not catch up with its cluster (R18).
 */
export function listGroupProblems(state: Readonly<PeerState>, now: Now, { isOwnOnly = false } = {}): string[] {
  const view = buildSlotView(state, now)
  if (view === undefined) return []
  const problems = view.groups.flatMap(group => {
    if (group.limit === 0) return `This peer cannot upgrade, because ${explainReplicasWithoutGroup(group)}.`
    const lost = listLostMembers(state, group, now)
    if (isOwnOnly || lost.length < group.limit) return []
    const stopped = `Upgrades of ${formatGroupName(group)} are stopped, because at most ${group.limit} of its members may be down, and this peer gets no response from ${formatShortPeerIds(lost)}.`
    // If most members seem lost, this peer is probably the one that is cut off.
    if (lost.length > group.members.length / 2) return stopped
    return `${stopped} If they are permanently lost, ${formatLeaveGroupCommand(group, lost)} lets the other members continue.`
  })
  if (view.self.slot.standing !== 'behind') return problems
  const cause = stripFullStop(
    fullTextOf(state.slots.check.last?.cause) ?? 'its checks alternate between passing and failing'
  )
  return [...problems, `The program does not catch up with its cluster, so this member counts as down: ${cause}.`]
}

/** Formats the command line that takes these members out of a group. */
export function formatLeaveGroupCommand({ group }: AvailabilityGroup, peers: readonly string[]): string {
  if (group === undefined) return formatExcludePeersCommand('gone', peers)
  return `\`instar member group ${group} ${peers.map(peer => `--remove ${shortenPeerId(peer)}`).join(' ')} --keys <dir>\``
}

function listLostMembers(state: Readonly<PeerState>, { members }: AvailabilityGroup, now: Now): string[] {
  return members.filter(peer => {
    if (peer === state.config.peer) return false
    const entry = state.roster.get(peer)
    return entry?.admission.by !== 'certificate' || isPeerLost(state, entry, now)
  })
}
