// The protocol by which the members of a group agree on which of them get a slot (§3). The protocol is Raymond's k-mutual exclusion
// algorithm, and its messages are announcements.
//
// A member announces a request. Each other member that is up announces that it grants the request. The requesting member has a slot when
// fewer than `limit` grants are missing. A member that is down, disconnected or slow grants nothing, and so counts against the limit.
//
// A member that grants a request replaces its own request with a new one. So a member that goes down has a newer request than any that it
// has granted.
//
// This keeps the limit. Suppose that `limit` + 1 members were down, and consider the one with the newest request. None of the other `limit`
// members can have granted that request, so the member cannot have had a slot. This proof relies on no clock, no stored data and no order
// of messages.

import { type AnnouncedSlotState, groupsPerPeerMax, sha256Hex, slotGrantsPerMemberMax } from '@instar/formats'

/** A group of members, of which at most `limit` may be down at the same time. */
export interface AvailabilityGroup {
  /** The name of a signed group. The default group of a replicated program has none. */
  readonly group?: string
  /** The peer ids, in ascending order. */
  readonly members: readonly string[]
  readonly limit: number
}

/**
 * Returns the signed groups, plus a default group. The default group contains the peers of a replicated program (`replicas`) that are in no
 * signed group.
 *
 * If the default group contains all replicas, one of its members may be down at a time. If some replicas are in signed groups, no member of
 * the default group may go down. The signed groups would not notice that outage, although they may belong to the same cluster.
 */
export function listAvailabilityGroups(
  signed: readonly AvailabilityGroup[],
  replicas: readonly string[]
): readonly AvailabilityGroup[] {
  const members = replicas.filter(peer => !signed.some(each => each.members.includes(peer))).sort()
  return members.length === 0 ? signed : [...signed, { members, limit: members.length === replicas.length ? 1 : 0 }]
}

/** Caches the hashes of groups, because each step needs the same few hashes many times. */
const groupHashCache = new Map<string, string>()

/** Returns a short hash of a group's members and limit. Members compare these hashes to check that they define the group in the same way. */
export function computeGroupHash({ limit, members }: AvailabilityGroup): string {
  const text = `${limit} ${members.join()}`
  const id = groupHashCache.get(text) ?? sha256Hex(text).slice(0, 12)
  if (groupHashCache.size > 2 * groupsPerPeerMax) groupHashCache.clear()
  groupHashCache.set(text, id)
  return id
}

/**
 * The state of a group member, according to its newest announcement. `slot` contains the member's availability, its request to go down, and
 * the requests that it grants.
 */
export interface GroupMemberState {
  readonly peer: string
  readonly running: number
  readonly slot: AnnouncedSlotState
}

/** One member's view of its groups, from which it decides whether it may go down. */
export interface AvailabilityGroupsView {
  readonly self: GroupMemberState
  /** The groups of this member. */
  readonly groups: readonly AvailabilityGroup[]
  /** The other members of these groups, as far as they are known. */
  readonly others: ReadonlyMap<string, GroupMemberState>
}

/**
 * Why another member counts against the group's limit on unavailable members. `silent` means that the other member has not granted this
 * member's request to go down. Making a request can remove the blocker `silent`, but none of the others.
 */
export type SlotBlocker = Exclude<AnnouncedSlotState['standing'], 'up'> | 'ahead' | 'otherList' | 'silent'

/**
 * A group that does not permit a member to go down. `obstacles` lists the other members that count against the group's limit on unavailable
 * members.
 */
export interface BlockingAvailabilityGroup {
  readonly group: AvailabilityGroup
  readonly obstacles: ReadonlyArray<{ readonly peer: string; readonly obstacle: SlotBlocker }>
}

/** Returns a group that does not permit this member to go down. If there is no such group, the member may go down. */
export function findBlockingAvailabilityGroup(view: AvailabilityGroupsView): BlockingAvailabilityGroup | undefined {
  return findGroupWhereNoMemberMayGoDown(view) ?? findBlockedGroup(view, () => true)
}

/**
 * Returns a group that has reached its limit: the announcements already show that no further member may go down. While there is such a
 * group, a request to go down is pointless.
 */
export function findGroupWhereNoMemberMayGoDown(view: AvailabilityGroupsView): BlockingAvailabilityGroup | undefined {
  return findBlockedGroup(view, obstacle => obstacle !== 'silent')
}

function findBlockedGroup(
  view: AvailabilityGroupsView,
  counts: (obstacle: SlotBlocker) => boolean
): BlockingAvailabilityGroup | undefined {
  for (const group of view.groups) {
    const list = computeGroupHash(group)
    const obstacles = group.members.flatMap(peer => {
      const obstacle = peer === view.self.peer ? undefined : findSlotBlocker(view, list, peer)
      return obstacle !== undefined && counts(obstacle) ? [{ peer, obstacle }] : []
    })
    if (obstacles.length >= group.limit) return { group, obstacles }
  }
  return undefined
}

/**
 * Returns why another member counts against a group's limit on unavailable members. Returns undefined if the other member has granted this
 * member's request to go down. `list` is the group's hash; see `computeGroupHash`.
 */
export function findSlotBlocker(
  { self, others }: AvailabilityGroupsView,
  list: string,
  peer: string
): SlotBlocker | undefined {
  const other = others.get(peer)
  if (other === undefined) return 'silent'
  const { standing, lists, request, grants } = other.slot
  // A member has the status `behind` if it has been failing its checks for a long time. Two such members may still permit each other to go
  // down. Otherwise, if the `caughtUp` check failed at all members, none could install the release that fixes the check.
  if (standing !== 'up' && !(standing === 'behind' && self.slot.standing === 'behind')) return standing
  // The other member defines the group differently, so its grant is not safe to use. The other member may also be granting the requests of
  // peers that this member does not count as part of the group.
  if (!lists.includes(list)) return 'otherList'
  if (self.slot.request !== undefined && grants.includes(self.slot.request)) return undefined
  return request !== undefined && compareRequestPriority(other, self) < 0 ? 'ahead' : 'silent'
}

/** Orders competing requests to go down. The member with the older version goes first, so that the members' versions stay close together. */
function compareRequestPriority(a: GroupMemberState, b: GroupMemberState): number {
  return a.running - b.running || (a.peer < b.peer ? -1 : 1)
}

/**
 * Returns the other members' requests to go down that this member is willing to grant. While this member wants to go down itself, it grants
 * only requests with a higher priority than its own.
 */
export function selectSlotRequestsToGrant(
  { self, others }: AvailabilityGroupsView,
  isRequesting: boolean
): readonly string[] {
  return [...others.values()]
    .filter(other => !isRequesting || compareRequestPriority(other, self) < 0)
    .sort(compareRequestPriority)
    .flatMap(({ slot }) => slot.request ?? [])
    .slice(0, slotGrantsPerMemberMax)
}

/** The local inputs from which a member decides whether it requests to go down, and which requests of other members it grants. */
export interface SlotAnnouncementInputs {
  readonly wantsSlot: boolean
  /** Whether this member has checked the health of its own service since it first saw the other member's request. */
  readonly isChecked: (request: string) => boolean
  /** Returns a request id that has never been used, not even before a restart. */
  readonly newRequest: () => string
}

/**
 * Returns what this member announces to its groups next: its status, its request to go down, and the requests that it grants. `view.self`
 * contains the member's current status, and its previous request and grants.
 */
export function computeNextSlotAnnouncement(
  view: AvailabilityGroupsView,
  { wantsSlot, isChecked, newRequest }: SlotAnnouncementInputs
): AnnouncedSlotState {
  const { standing, request, grants } = view.self.slot
  const lists = view.groups.map(computeGroupHash)
  const isRequesting = wantsSlot && standing !== 'recovering' && findGroupWhereNoMemberMayGoDown(view) === undefined
  const mayGrant = standing === 'up' || standing === 'behind'
  const due = mayGrant
    ? selectSlotRequestsToGrant(view, isRequesting).filter(each => grants.includes(each) || isChecked(each))
    : []
  const isNewGrant = due.some(each => !grants.includes(each))
  // Keep the old list of grants unless it must change. A grant for a request that has ended does no harm, and removing it would require a
  // new announcement.
  const slot = { standing, lists, grants: isNewGrant || !mayGrant ? due : grants }
  return isRequesting ? { ...slot, request: isNewGrant || request === undefined ? newRequest() : request } : slot
}
