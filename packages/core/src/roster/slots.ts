// How the members of a group agree on who may go down (§3). This is Raymond's k-mutual exclusion, carried by announcements.
//
// A member announces a request. Each other member that is up announces a grant of that request. The member has a slot when fewer than
// `limit` grants are missing. A member that is down, cut off or slow grants nothing, and so counts against the limit.
//
// A member that grants a request starts its own request over. So a member only ever goes down on a request that is younger than all
// requests that it has granted. Now take any `limit` + 1 members that are down. The one with the youngest request got no grant from the
// others, and so it had no slot. This argument needs no clock, no stored data and no order of messages.

import { grantsMax, groupsPerPeerMax, type AnnouncedSlot } from '../announcement/announcement.js'
import { sha256Hex } from '../codec/hash.js'

/** Members of which at most `limit` may be down at once. */
export interface Group {
  /** The name of a signed group. The default group of a replicated program has none. */
  readonly group?: string
  /** The peer ids, in ascending order. */
  readonly members: readonly string[]
  readonly limit: number
}

/**
 * Returns the signed groups, and one group for the peers of a replicated program (`replicas`) that are in none of them. That group has a
 * limit of 1. Its limit is 0 if other replicas are in signed groups, because those may share a cluster with peers that they do not count.
 */
export function limitedGroups(signed: readonly Group[], replicas: readonly string[]): readonly Group[] {
  const members = replicas.filter(peer => !signed.some(each => each.members.includes(peer))).sort()
  return members.length === 0 ? signed : [...signed, { members, limit: members.length === replicas.length ? 1 : 0 }]
}

/** Each step needs the same few hashes many times. */
const listIds = new Map<string, string>()

/** Identifies the members and the limit of a group. */
export function listIdOf({ limit, members }: Group): string {
  const text = `${limit} ${members.join()}`
  const id = listIds.get(text) ?? sha256Hex(text).slice(0, 12)
  if (listIds.size > 2 * groupsPerPeerMax) listIds.clear()
  listIds.set(text, id)
  return id
}

/** What a member has announced last. */
export interface Member {
  readonly peer: string
  readonly running: number
  readonly slot: AnnouncedSlot
}

/** What one member knows. */
export interface SlotView {
  readonly self: Member
  /** The groups of this member. */
  readonly groups: readonly Group[]
  /** The other members of these groups, as far as they are known. */
  readonly others: ReadonlyMap<string, Member>
}

/** Why another member counts against the limit. Only `silent` can end by a request. */
export type Obstacle = Exclude<AnnouncedSlot['standing'], 'up'> | 'ahead' | 'otherList' | 'silent'

/** A group in which a member has no slot, with the other members that count against the limit. */
export interface FullGroup {
  readonly group: Group
  readonly obstacles: ReadonlyArray<{ readonly peer: string; readonly obstacle: Obstacle }>
}

/** Returns a group in which this member has no slot. If there is none, the member may go down. */
export function groupWithoutSlot(view: SlotView): FullGroup | undefined {
  return busyGroup(view) ?? fullGroup(view, () => true)
}

/** Returns a group in which a request is pointless now, because the announcements already show that no slot is free. */
export function busyGroup(view: SlotView): FullGroup | undefined {
  return fullGroup(view, obstacle => obstacle !== 'silent')
}

function fullGroup(view: SlotView, counts: (obstacle: Obstacle) => boolean): FullGroup | undefined {
  for (const group of view.groups) {
    const list = listIdOf(group)
    const obstacles = group.members.flatMap(peer => {
      const obstacle = peer === view.self.peer ? undefined : obstacleAt(view, list, peer)
      return obstacle !== undefined && counts(obstacle) ? [{ peer, obstacle }] : []
    })
    if (obstacles.length >= group.limit) return { group, obstacles }
  }
  return undefined
}

/** Returns why another member counts against the limit of a list (see `listIdOf`), or undefined if it has granted this member's request. */
export function obstacleAt({ self, others }: SlotView, list: string, peer: string): Obstacle | undefined {
  const other = others.get(peer)
  if (other === undefined) return 'silent'
  const { standing, lists, request, grants } = other.slot
  // Members that are behind take turns among themselves. Otherwise no repair could replace a `caughtUp` check that always fails.
  if (standing !== 'up' && !(standing === 'behind' && self.slot.standing === 'behind')) return standing
  // A member with another list may grant requests of members that this one does not count.
  if (!lists.includes(list)) return 'otherList'
  if (self.slot.request !== undefined && grants.includes(self.slot.request)) return undefined
  return request !== undefined && byTurn(other, self) < 0 ? 'ahead' : 'silent'
}

/** Breaks ties between requests. Older versions go first, so that the members stay close together. */
function byTurn(a: Member, b: Member): number {
  return a.running - b.running || (a.peer < b.peer ? -1 : 1)
}

/** Returns the requests that this member is willing to grant. While it asks itself, it grants only those that come before its own. */
export function requestsToGrant({ self, others }: SlotView, isAsking: boolean): readonly string[] {
  return [...others.values()]
    .filter(other => !isAsking || byTurn(other, self) < 0)
    .sort(byTurn)
    .flatMap(({ slot }) => slot.request ?? [])
    .slice(0, grantsMax)
}

/** What a member knows about itself when it answers. */
export interface SlotIntent {
  readonly wantsSlot: boolean
  /** Whether the member has checked its service since it first saw this request. */
  readonly isChecked: (request: string) => boolean
  /** Returns an id that no request has had before, even before a restart. */
  readonly newRequest: () => string
}

/** Returns what this member announces next. `view.self` has its current standing, and its previous request and grants. */
export function nextSlot(view: SlotView, { wantsSlot, isChecked, newRequest }: SlotIntent): AnnouncedSlot {
  const { standing, request, grants } = view.self.slot
  const lists = view.groups.map(listIdOf)
  const isAsking = wantsSlot && standing !== 'recovering' && busyGroup(view) === undefined
  const mayGrant = standing === 'up' || standing === 'behind'
  const due = mayGrant ? requestsToGrant(view, isAsking).filter(each => grants.includes(each) || isChecked(each)) : []
  const isNewGrant = due.some(each => !grants.includes(each))
  // Grants of requests that have ended do no harm, and removing them would cost an announcement.
  const slot = { standing, lists, grants: isNewGrant || !mayGrant ? due : grants }
  return isAsking ? { ...slot, request: isNewGrant || request === undefined ? newRequest() : request } : slot
}
