import { embedReasonInSentence, formatDuration, formatShortPeerIds, type ReasonOrText } from '@instar/formats'
import { buildSlotView, isOutOfService, isUpdatingInstar, isUpgradeUnfinished } from '../hosting/availability.js'
import type { Now } from '../now.js'
import {
  type AvailabilityGroup,
  type AvailabilityGroupsView,
  type BlockingAvailabilityGroup,
  computeGroupHash,
  findBlockingAvailabilityGroup,
  findGroupWhereNoMemberMayGoDown,
  findSlotBlocker,
  type SlotBlocker
} from '../roster/slots.js'
import { createGateWait, type Wait } from '../state/wait.js'
import { effectivePolicy } from '../state/policy.js'
import { isCheckWaivedByOperator, type PeerState } from '../state/state.js'
import type { StepContext } from '../state/step-context.js'
import { scheduleOf } from './schedule-gate.js'
import { isLive } from '../roster/entry.js'

/**
 * How long a request for permission to go down stays valid. The peer ignores approvals of an older request, because the members that
 * approved it may have failed since. This is only a precaution: enforcing the group's limit does not depend on clocks.
 */
export const slotRequestTtlMs = 15_000

type SlotPurpose = NonNullable<PeerState['slots']['purpose']>

/**
 * Checks the limit on how many members of a group may be down at once (R17). The gate is closed if this peer already knows that it would
 * not get permission to go down. An open gate is not that permission, which only `requestSlot` obtains.
 */
export function findGroupLimitWait(state: Readonly<PeerState>, purpose: SlotPurpose, now: Now): Wait | undefined {
  if (waitsForUpdate(state, purpose)) return updateTrialWait
  const view = slotViewIfLimited(state, purpose, now)
  if (view === undefined) return undefined
  const last = findLastMemberWait(state, view, purpose, now)
  if (last !== undefined || needsNoSlot(state, purpose, now)) return last
  const full = findFullGroup(view)
  if (full !== undefined) return createFullGroupWait(state, full)
  if (view.self.slot.standing !== 'recovering') return undefined
  const cause = state.slots.check.last?.cause
  const text = 'this member must catch up with its group first'
  return createSlotWait(cause === undefined ? text : embedReasonInSentence(cause, clause => `${text}: ${clause}`))
}

/**
 * Like `findGroupLimitWait`, but for the restart that installs an update of Instar. The gate is also closed while the service is being
 * upgraded. `waitsForUpdate` handles the opposite case.
 */
export function findGroupLimitWaitForInstarUpdate(state: Readonly<PeerState>, now: Now): Wait | undefined {
  if (!isUpgradeUnfinished(state)) return findGroupLimitWait(state, 'restart', now)
  return createSlotWait('it waits until the upgrade of the service has ended here')
}

/**
 * Asks this peer's groups for a slot. If no wait is returned, the peer may go down in the current lifecycle step. Otherwise call this
 * function again in each later step.
 */
export function requestSlot({ state, now }: StepContext, purpose: SlotPurpose): Wait | undefined {
  const view = waitsForUpdate(state, purpose) ? undefined : slotViewIfLimited(state, purpose, now)
  if (view !== undefined && !findLastMemberWait(state, view, purpose, now) && !needsNoSlot(state, purpose, now))
    Object.assign(state.slots, { isWanted: true, purpose })
  return findSlotWait(state, purpose, now)
}

/** Returns the wait until this peer has the permission to go down, without asking for it. */
export function findSlotWait(state: Readonly<PeerState>, purpose: SlotPurpose, now: Now): Wait | undefined {
  const limit = findGroupLimitWait(state, purpose, now)
  const view = slotViewIfLimited(state, purpose, now)
  if (limit !== undefined || view === undefined || needsNoSlot(state, purpose, now)) return limit
  const isGranted =
    findBlockingAvailabilityGroup(view) === undefined && now.monoMs - state.slots.askedMonoMs <= slotRequestTtlMs
  if (isGranted && hasGrantFromRemainingMember(state, view, purpose)) return undefined
  return createGateWait('limit', {
    code: 'asking',
    reason: 'it asks the other members of its group whether it may go down'
  })
}

function createSlotWait(reason: ReasonOrText): Wait {
  return createGateWait('limit', { code: 'slot', reason })
}

/** Returns a group of this peer that cannot let another member go down at the moment, or undefined if there is no such group. */
export function findGroupWithoutFreeSlot(state: Readonly<PeerState>, now: Now): BlockingAvailabilityGroup | undefined {
  const view = buildSlotView(state, now)
  return view && findFullGroup(view)
}

/** Formats a group's name for use in a sentence. */
export function formatGroupName({ group }: AvailabilityGroup): string {
  return group === undefined ? 'the cluster' : `group ${group}`
}

/** The wait of a version, or of a later update, while an update of Instar is on trial. */
export const updateTrialWait = createSlotWait('it waits until the trial of an update of Instar has ended here')

/**
 * Whether an upgrade of the service must wait until an update of Instar has finished its trial. If both were on trial at once, a failure
 * could be blamed on the wrong one. Also, the service's new version might require the new Instar, which could still be rolled back.
 */
function waitsForUpdate(state: Readonly<PeerState>, purpose: SlotPurpose): boolean {
  return purpose !== 'restart' && isUpdatingInstar(state) && scheduleOf(state, purpose) !== undefined
}

/**
 * Returns this peer's view of which members of its groups are down or may go down. Returns undefined if the peer needs no permission to go
 * down: either no group limits its downtime, or the version does not change its class.
 */
function slotViewIfLimited(
  state: Readonly<PeerState>,
  purpose: SlotPurpose,
  now: Now
): AvailabilityGroupsView | undefined {
  if (purpose !== 'restart' && scheduleOf(state, purpose) === undefined) return undefined
  const view = buildSlotView(state, now)
  return view?.groups.some(({ limit, members }) => limit < members.length) === true ? view : undefined
}

/**
 * Whether the peer already counts as down, and so needs no new permission from its group to go down. For example, a peer counts as down
 * during a trial. If a fix for the version on trial arrives, the upgrade to the fix reuses the existing permission.
 */
function needsNoSlot(state: Readonly<PeerState>, purpose: SlotPurpose, now: Now): boolean {
  return isOutOfService(state, now) || (purpose !== 'restart' && isUpgradeUnfinished(state))
}

function findFullGroup(view: AvailabilityGroupsView): BlockingAvailabilityGroup | undefined {
  return view.self.slot.request === undefined
    ? findGroupWhereNoMemberMayGoDown(view)
    : findBlockingAvailabilityGroup(view)
}

const slotBlockerTexts: Readonly<Record<SlotBlocker, string>> = {
  down: 'upgrading, on trial or out of service',
  recovering: 'starting or catching up',
  behind: 'not caught up',
  ahead: 'next in turn',
  otherList: 'with another list of members',
  silent: 'not answering'
}

/**
 * Returns the error message for replicas that may not go down because no signed group includes them. The message also says how to add them
 * to a group.
 */
export function explainReplicasWithoutGroup({ members }: AvailabilityGroup): string {
  return `no signed group contains ${formatShortPeerIds(members)}, unlike the other replicas: add each replica to the group of its cluster with \`instar member group\``
}

function createFullGroupWait(
  { roster }: Readonly<PeerState>,
  { group, obstacles }: BlockingAvailabilityGroup
): Wait | undefined {
  if (group.limit === 0) return createSlotWait(explainReplicasWithoutGroup(group))
  const parts = Object.entries(slotBlockerTexts).flatMap(([kind, text]) => {
    const peers = obstacles.filter(each => each.obstacle === kind).map(each => each.peer)
    return peers.length === 0 ? [] : `${text}: ${formatShortPeerIds(peers)}`
  })
  const limit = `at most ${group.limit} of the ${group.members.length} members of ${formatGroupName(group)} may be down`
  const peers = obstacles.map(each => each.peer)
  const needsPerson = peers.some(peer => {
    const entry = roster.get(peer)
    return entry === undefined || !isLive(entry) || entry.announcement.slot?.standing === 'behind'
  })
  return createGateWait('limit', { code: needsPerson ? 'group' : 'slot', reason: [limit, ...parts].join('; '), peers })
}

/** Returns the other members of a group that are not known to run this version. */
export function listMembersNotUpgraded(
  { self, others }: AvailabilityGroupsView,
  { members }: AvailabilityGroup,
  version: number
): readonly string[] {
  return members.filter(peer => peer !== self.peer && (others.get(peer)?.running ?? 0) < version)
}

/**
 * Returns what the last member of a group must wait for before it upgrades: either `'approval'`, or the number of milliseconds for which
 * the other members must have been up. Returns undefined if no wait is required, or if the operator has approved the upgrade.
 */
export function findWaitRequiredOfLastMember(
  state: Readonly<PeerState>,
  version: number
): number | 'approval' | undefined {
  const requirement = isCheckWaivedByOperator(state.versions.get(version), 'risk')
    ? undefined
    : scheduleOf(state, version)?.beforeLast
  return requirement === 'approval' && effectivePolicy(state).approve ? undefined : requirement
}

function findLastMemberWait(
  state: Readonly<PeerState>,
  view: AvailabilityGroupsView,
  version: SlotPurpose,
  now: Now
): Wait | undefined {
  if (version === 'restart') return undefined
  const requirement = findWaitRequiredOfLastMember(state, version)
  const stays = (peer: string): boolean => !isOutOfService(state, now) || upgradesAfterSelf(view, peer)
  const group = view.groups.find(each => !listMembersNotUpgraded(view, each, version).some(stays))
  if (requirement === undefined || group === undefined) return undefined
  const waits = `this peer is the last member of ${formatGroupName(group)} to upgrade, so it waits`
  const approval = `for \`instar peer approve ${version}\``
  if (requirement === 'approval')
    return createGateWait('limit', { code: 'lastMember', reason: `${waits} ${approval}`, kind: 'approval' })
  const { soak } = state.slots
  if (soak?.version === version && now.monoMs >= soak.sinceMonoMs + requirement) return undefined
  const reason = `${waits} until the others have been up for ${formatDuration(requirement)}, or ${approval}`
  return createGateWait('limit', { code: 'lastMember', reason })
}

/**
 * Whether `peer` will upgrade after this peer. Call this function only while this peer is out of service. Members that are out of service
 * need no permission to go down, so they could all upgrade at once, and none would count as the last. Ties between such members are
 * therefore broken by peer id: the highest id is last.
 */
function upgradesAfterSelf({ self, others }: AvailabilityGroupsView, peer: string): boolean {
  const standing = others.get(peer)?.slot.standing
  return standing === 'up' || standing === 'behind' || peer > self.peer
}

/**
 * Whether, in each group, a member that has not upgraded yet has approved this peer's request to go down. This check protects the
 * schedule's `beforeLast` rule, under which the last member of a group must wait before it upgrades. If a group lets several members go
 * down at once, the last two could otherwise upgrade together, and neither would wait.
 */
function hasGrantFromRemainingMember(
  state: Readonly<PeerState>,
  view: AvailabilityGroupsView,
  version: SlotPurpose
): boolean {
  if (version === 'restart' || findWaitRequiredOfLastMember(state, version) === undefined) return true
  return view.groups.every(group => {
    const staying = listMembersNotUpgraded(view, group, version)
    return (
      staying.length === 0 || staying.some(peer => findSlotBlocker(view, computeGroupHash(group), peer) === undefined)
    )
  })
}
