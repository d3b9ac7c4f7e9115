import { buildSlotView, isChangingVersion, isOutOfService, isUpdatingInstar } from '../hosting/availability.js'
import type { Now } from '../now.js'
import {
  computeGroupHash,
  type DownLimitGroup,
  findGroupAtDownLimit,
  findGroupWithoutSlot,
  findSlotBlocker,
  type GroupWithoutSlot,
  type SlotBlocker,
  type SlotView
} from '../roster/slots.js'
import { createClosedGate, formatShortPeerIds, type GateState, openGateState } from '../state/gate.js'
import { effectivePolicy } from '../state/policy.js'
import { isCheckWaivedByOperator, type PeerState } from '../state/state.js'
import type { StepContext } from '../state/step-context.js'
import { formatDuration } from '../format.js'
import { scheduleOf } from './schedule-gate.js'
import { embedReasonInSentence } from '../reason.js'

/**
 * A peer ignores the grants for its slot request (for permission to go down) once the request is older than this. The members that granted
 * it may have failed since. The group's limit itself does not depend on clocks.
 */
export const slotRequestAgeMsMax = 15_000

type SlotPurpose = NonNullable<PeerState['slots']['purpose']>

/**
 * Returns a closed gate if something is known to keep this peer from getting a slot, which is its group's permission to go down (R17). An
 * open gate does not permit the peer to go down. Only `requestSlot` does.
 */
export function evaluateLimitGate(state: Readonly<PeerState>, purpose: SlotPurpose, now: Now): GateState {
  if (waitsForUpdate(state, purpose)) return updateTrialGate
  const view = slotViewIfLimited(state, purpose, now)
  if (view === undefined) return openGateState
  const last = evaluateLastMemberGate(state, view, purpose, now)
  if (!last.open || needsNoSlot(state, purpose, now)) return last
  const full = findFullGroup(view)
  if (full !== undefined) return closeGateForFullGroup(full)
  if (view.self.slot.standing !== 'recovering') return openGateState
  const cause = state.slots.check.last?.cause
  const text = 'this member must catch up with its group first'
  return createClosedGate(
    'limit',
    'R17',
    cause === undefined ? text : embedReasonInSentence(cause, clause => `${text}: ${clause}`)
  )
}

/**
 * Like `evaluateLimitGate`, for the restart that installs an update of Instar. The update waits for a running upgrade of the service, just as an
 * upgrade waits for an update (`waitsForUpdate`).
 */
export function evaluateUpdateLimitGate(state: Readonly<PeerState>, now: Now): GateState {
  if (!isChangingVersion(state)) return evaluateLimitGate(state, 'restart', now)
  return createClosedGate('limit', 'R17', 'it waits until the upgrade of the service has ended here')
}

/**
 * Requests a slot, the permission to go down, from this peer's groups. If the returned gate is open, the peer may go down in this step.
 * Otherwise call this function again in each step.
 */
export function requestSlot({ state, now }: StepContext, purpose: SlotPurpose): GateState {
  if (waitsForUpdate(state, purpose)) return updateTrialGate
  const view = slotViewIfLimited(state, purpose, now)
  if (view === undefined) return openGateState
  const last = evaluateLastMemberGate(state, view, purpose, now)
  if (!last.open || needsNoSlot(state, purpose, now)) return last
  state.slots.isWanted = true
  state.slots.purpose = purpose
  const gate = evaluateLimitGate(state, purpose, now)
  if (!gate.open) return gate
  const isGranted =
    findGroupWithoutSlot(view) === undefined && now.monoMs - state.slots.askedMonoMs <= slotRequestAgeMsMax
  if (isGranted && hasGrantFromRemainingMember(state, view, purpose)) return openGateState
  return createClosedGate('limit', 'R17', 'it asks the other members of its group whether it may go down')
}

/** Returns the group in which this peer waits for a slot (permission to go down), if there is one. */
export function findGroupWithoutFreeSlot(state: Readonly<PeerState>, now: Now): GroupWithoutSlot | undefined {
  const view = buildSlotView(state, now)
  return view && findFullGroup(view)
}

/** Formats a group's name for use in a sentence. */
export function formatGroupName({ group }: DownLimitGroup): string {
  return group === undefined ? 'the cluster' : `group ${group}`
}

const updateTrialGate = createClosedGate(
  'limit',
  'R17',
  'it waits until the trial of an update of Instar has ended here'
)

/**
 * Whether an upgrade of the service must wait for an update of Instar. With two trials at once, a failure could be blamed on the wrong one.
 * The new version might also need the release that is on trial.
 */
function waitsForUpdate(state: Readonly<PeerState>, purpose: SlotPurpose): boolean {
  return purpose !== 'restart' && isUpdatingInstar(state) && scheduleOf(state, purpose) !== undefined
}

/**
 * Returns this peer's view of its groups' slots (permissions to go down), or undefined if no limit on downtime applies. A version that does
 * not change the class needs no slot.
 */
function slotViewIfLimited(state: Readonly<PeerState>, purpose: SlotPurpose, now: Now): SlotView | undefined {
  if (purpose !== 'restart' && scheduleOf(state, purpose) === undefined) return undefined
  const view = buildSlotView(state, now)
  return view?.groups.some(({ limit, members }) => limit < members.length) === true ? view : undefined
}

/**
 * Whether the peer already counts as down, and so needs no further slot (its group's permission to go down). For example, if a version is
 * on trial, the upgrade to its repair reuses the slot of that trial.
 */
function needsNoSlot(state: Readonly<PeerState>, purpose: SlotPurpose, now: Now): boolean {
  return isOutOfService(state, now) || (purpose !== 'restart' && isChangingVersion(state))
}

function findFullGroup(view: SlotView): GroupWithoutSlot | undefined {
  return view.self.slot.request === undefined ? findGroupAtDownLimit(view) : findGroupWithoutSlot(view)
}

const slotBlockerTexts: Readonly<Record<SlotBlocker, string>> = {
  down: 'upgrading, on trial or out of service',
  recovering: 'starting or catching up',
  behind: 'not caught up',
  ahead: 'next in turn',
  otherList: 'with another list of members',
  silent: 'not answering'
}

/** Explains why replicas that belong to no signed group may not go down (their limit is 0), and how to fix that. */
export function describeUngroupedReplicas({ members }: DownLimitGroup): string {
  return `no signed group contains ${formatShortPeerIds(members)}, unlike the other replicas: add each replica to the group of its cluster with \`instar member group\``
}

function closeGateForFullGroup({ group, obstacles }: GroupWithoutSlot): GateState {
  if (group.limit === 0) return createClosedGate('limit', 'R17', describeUngroupedReplicas(group))
  const parts = Object.entries(slotBlockerTexts).flatMap(([kind, text]) => {
    const peers = obstacles.filter(each => each.obstacle === kind).map(each => each.peer)
    return peers.length === 0 ? [] : `${text}: ${formatShortPeerIds(peers)}`
  })
  const limit = `at most ${group.limit} of the ${group.members.length} members of ${formatGroupName(group)} may be down`
  const peers = obstacles.map(each => each.peer)
  return createClosedGate('limit', 'R17', [limit, ...parts].join('; '), peers)
}

/** Returns the other members of a group that are not known to run this version. */
export function listMembersNotUpgraded(
  { self, others }: SlotView,
  { members }: DownLimitGroup,
  version: number
): readonly string[] {
  return members.filter(peer => peer !== self.peer && (others.get(peer)?.running ?? 0) < version)
}

/**
 * Returns what the last member of a group must wait for before it upgrades: an approval, or a time in milliseconds. The operator's approval
 * ends both kinds of wait.
 */
export function findLastMemberWaitCondition(
  state: Readonly<PeerState>,
  version: number
): number | 'approval' | undefined {
  const requirement = isCheckWaivedByOperator(state.versions.get(version), 'risk')
    ? undefined
    : scheduleOf(state, version)?.beforeLast
  return requirement === 'approval' && effectivePolicy(state).approve ? undefined : requirement
}

function evaluateLastMemberGate(state: Readonly<PeerState>, view: SlotView, version: SlotPurpose, now: Now): GateState {
  if (version === 'restart') return openGateState
  const requirement = findLastMemberWaitCondition(state, version)
  const stays = (peer: string): boolean => !isOutOfService(state, now) || upgradesAfterSelf(view, peer)
  const group = view.groups.find(each => !listMembersNotUpgraded(view, each, version).some(stays))
  if (requirement === undefined || group === undefined) return openGateState
  const waits = `this peer is the last member of ${formatGroupName(group)} to upgrade, so it waits`
  const approval = `for \`instar peer approve ${version}\``
  if (requirement === 'approval')
    return createClosedGate('limit', '§3', `${waits} ${approval}`, [], { kind: 'approval' })
  const { soak } = state.slots
  if (soak?.version === version && now.monoMs >= soak.sinceMonoMs + requirement) return openGateState
  return createClosedGate(
    'limit',
    '§3',
    `${waits} until the others have been up for ${formatDuration(requirement)}, or ${approval}`
  )
}

/**
 * Whether another member will upgrade after this peer, given that this peer is out of service. Members that are out of service request no
 * slot (permission to go down), so they could all upgrade at once. To prevent that, the one with the highest peer id counts as the last to
 * upgrade.
 */
function upgradesAfterSelf({ self, others }: SlotView, peer: string): boolean {
  const standing = others.get(peer)?.slot.standing
  return standing === 'up' || standing === 'behind' || peer > self.peer
}

/**
 * Whether, in each group, this peer's slot request has been granted by a member that has not upgraded yet. The last member of a group must
 * wait before it upgrades. If a group lets several members go down at once, its last two members could otherwise upgrade together, and both
 * bypass that wait.
 */
function hasGrantFromRemainingMember(state: Readonly<PeerState>, view: SlotView, version: SlotPurpose): boolean {
  if (version === 'restart' || findLastMemberWaitCondition(state, version) === undefined) return true
  return view.groups.every(group => {
    const staying = listMembersNotUpgraded(view, group, version)
    return (
      staying.length === 0 || staying.some(peer => findSlotBlocker(view, computeGroupHash(group), peer) === undefined)
    )
  })
}
