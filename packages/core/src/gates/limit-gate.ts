import { isChangingVersion, isOutOfService, slotViewOf, isUpdatingInstar } from '../hosting/standing.js'
import type { Now } from '../now.js'
import {
  busyGroup,
  groupWithoutSlot,
  listIdOf,
  obstacleAt,
  type FullGroup,
  type Group,
  type Obstacle,
  type SlotView
} from '../roster/slots.js'
import { closed, namePeers, open, type GateState } from '../state/gate.js'
import { effectivePolicy } from '../state/policy.js'
import { isWaived, type PeerState } from '../state/state.js'
import type { Turn } from '../state/turn.js'
import { durationWords } from '../words.js'
import { scheduleOf } from './schedule-gate.js'
import { inSentence } from '../reason.js'

/**
 * A peer ignores the grants for a slot request that is older than this, because the granting members may have failed since. The group's
 * limit itself does not depend on clocks.
 */
export const requestAgeMsMax = 15_000

type Purpose = NonNullable<PeerState['slots']['purpose']>

/**
 * Returns a closed gate if something is known to keep this peer from getting a slot (R17). An open gate does not permit the peer to go
 * down. Only `askForSlot` does.
 */
export function limitGate(state: Readonly<PeerState>, purpose: Purpose, now: Now): GateState {
  if (waitsForUpdate(state, purpose)) return updateGate
  const view = limitedView(state, purpose, now)
  if (view === undefined) return open
  const last = lastMemberGate(state, view, purpose, now)
  if (!last.open || needsNoSlot(state, purpose, now)) return last
  const full = fullGroupOf(view)
  if (full !== undefined) return fullGate(full)
  if (view.self.slot.standing !== 'recovering') return open
  const cause = state.slots.check.last?.cause
  const words = 'this member must catch up with its group first'
  return closed('limit', 'R17', cause === undefined ? words : inSentence(cause, clause => `${words}: ${clause}`))
}

/**
 * Like `limitGate`, for the restart that installs an update of Instar. The update waits for a running upgrade of the service, just as an
 * upgrade waits for an update (`waitsForUpdate`).
 */
export function updateLimitGate(state: Readonly<PeerState>, now: Now): GateState {
  if (!isChangingVersion(state)) return limitGate(state, 'restart', now)
  return closed('limit', 'R17', 'it waits until the upgrade of the service has ended here')
}

/**
 * Requests a slot, the permission to go down, from this peer's groups. If the returned gate is open, the peer may go down in this step.
 * Otherwise call it again in each step.
 */
export function askForSlot({ state, now }: Turn, purpose: Purpose): GateState {
  if (waitsForUpdate(state, purpose)) return updateGate
  const view = limitedView(state, purpose, now)
  if (view === undefined) return open
  const last = lastMemberGate(state, view, purpose, now)
  if (!last.open || needsNoSlot(state, purpose, now)) return last
  state.slots.isWanted = true
  state.slots.purpose = purpose
  const gate = limitGate(state, purpose, now)
  if (!gate.open) return gate
  const isGranted = groupWithoutSlot(view) === undefined && now.monoMs - state.slots.askedMonoMs <= requestAgeMsMax
  if (isGranted && leavesLastMember(state, view, purpose)) return open
  return closed('limit', 'R17', 'it asks the other members of its group whether it may go down')
}

/** Returns the group in which this peer waits for a slot, if there is one. */
export function awaitedGroup(state: Readonly<PeerState>, now: Now): FullGroup | undefined {
  const view = slotViewOf(state, now)
  return view && fullGroupOf(view)
}

/** Formats a group's name for use in a sentence. */
export function groupWords({ group }: Group): string {
  return group === undefined ? 'the cluster' : `group ${group}`
}

const updateGate = closed('limit', 'R17', 'it waits until the trial of an update of Instar has ended here')

/**
 * Whether an upgrade of the service must wait for an update of Instar. With two trials at once, a failure could be blamed on the wrong one.
 * The new version might also need the release that is on trial.
 */
function waitsForUpdate(state: Readonly<PeerState>, purpose: Purpose): boolean {
  return purpose !== 'restart' && isUpdatingInstar(state) && scheduleOf(state, purpose) !== undefined
}

/** Returns this peer's view of its groups' slots, or undefined if no limit applies. A version that does not change the class needs no slot. */
function limitedView(state: Readonly<PeerState>, purpose: Purpose, now: Now): SlotView | undefined {
  if (purpose !== 'restart' && scheduleOf(state, purpose) === undefined) return undefined
  const view = slotViewOf(state, now)
  return view?.groups.some(({ limit, members }) => limit < members.length) === true ? view : undefined
}

/**
 * Whether the peer already counts as down, and so needs no further slot. For example, the repair of a version on trial uses the slot of
 * that trial.
 */
function needsNoSlot(state: Readonly<PeerState>, purpose: Purpose, now: Now): boolean {
  return isOutOfService(state, now) || (purpose !== 'restart' && isChangingVersion(state))
}

function fullGroupOf(view: SlotView): FullGroup | undefined {
  return view.self.slot.request === undefined ? busyGroup(view) : groupWithoutSlot(view)
}

const obstacleWords: Readonly<Record<Obstacle, string>> = {
  down: 'upgrading, on trial or out of service',
  recovering: 'starting or catching up',
  behind: 'not caught up',
  ahead: 'next in turn',
  otherList: 'with another list of members',
  silent: 'not answering'
}

/** Explains why a replica that no signed group contains has the limit 0, and how to fix that. */
export function leftOutWords({ members }: Group): string {
  return `no signed group contains ${namePeers(members)}, unlike the other replicas: add each replica to the group of its cluster with \`instar member group\``
}

function fullGate({ group, obstacles }: FullGroup): GateState {
  if (group.limit === 0) return closed('limit', 'R17', leftOutWords(group))
  const parts = Object.entries(obstacleWords).flatMap(([kind, words]) => {
    const peers = obstacles.filter(each => each.obstacle === kind).map(each => each.peer)
    return peers.length === 0 ? [] : `${words}: ${namePeers(peers)}`
  })
  const limit = `at most ${group.limit} of the ${group.members.length} members of ${groupWords(group)} may be down`
  const peers = obstacles.map(each => each.peer)
  return closed('limit', 'R17', [limit, ...parts].join('; '), peers)
}

/** Returns the other members of a group that are not known to run this version. */
export function membersBefore({ self, others }: SlotView, { members }: Group, version: number): readonly string[] {
  return members.filter(peer => peer !== self.peer && (others.get(peer)?.running ?? 0) < version)
}

/**
 * Returns what the last member of a group must wait for before it upgrades: an approval, or a time in milliseconds. The operator's approval
 * ends both kinds of wait.
 */
export function beforeLastOf(state: Readonly<PeerState>, version: number): number | 'approval' | undefined {
  const demand = isWaived(state.versions.get(version), 'risk') ? undefined : scheduleOf(state, version)?.beforeLast
  return demand === 'approval' && effectivePolicy(state).approve ? undefined : demand
}

function lastMemberGate(state: Readonly<PeerState>, view: SlotView, version: Purpose, now: Now): GateState {
  if (version === 'restart') return open
  const demand = beforeLastOf(state, version)
  const stays = (peer: string): boolean => !isOutOfService(state, now) || staysLonger(view, peer)
  const group = view.groups.find(each => !membersBefore(view, each, version).some(stays))
  if (demand === undefined || group === undefined) return open
  const waits = `this peer is the last member of ${groupWords(group)} to upgrade, so it waits`
  const approval = `for \`instar peer approve ${version}\``
  if (demand === 'approval') return closed('limit', '§3', `${waits} ${approval}`, [], { kind: 'approval' })
  const { soak } = state.slots
  if (soak?.version === version && now.monoMs >= soak.sinceMonoMs + demand) return open
  return closed('limit', '§3', `${waits} until the others have been up for ${durationWords(demand)}, or ${approval}`)
}

/**
 * Whether another member will upgrade after this one, which is out of service. Such members request no slot, and so could all upgrade at
 * once. To prevent that, the one with the highest id counts as the last.
 */
function staysLonger({ self, others }: SlotView, peer: string): boolean {
  const standing = others.get(peer)?.slot.standing
  return standing === 'up' || standing === 'behind' || peer > self.peer
}

/**
 * Whether a member that has not upgraded yet has granted this peer's request in each group. With a limit above 1, the last two members
 * could otherwise upgrade together, and bypass the wait of the last member.
 */
function leavesLastMember(state: Readonly<PeerState>, view: SlotView, version: Purpose): boolean {
  if (version === 'restart' || beforeLastOf(state, version) === undefined) return true
  return view.groups.every(group => {
    const staying = membersBefore(view, group, version)
    return staying.length === 0 || staying.some(peer => obstacleAt(view, listIdOf(group), peer) === undefined)
  })
}
