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

/** A peer uses no grants of an older request, because their members may have failed since. The limit itself needs no clock. */
export const requestAgeMsMax = 15_000

type Purpose = NonNullable<PeerState['slots']['purpose']>

/** Returns what is known to keep this peer from getting a slot (R17). An open gate is no permission: only `askForSlot` gives that. */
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

/** Like `limitGate`, for the restart with an update of Instar. It waits for an upgrade of the service, as `waitsForUpdate` does in reverse. */
export function updateLimitGate(state: Readonly<PeerState>, now: Now): GateState {
  if (!isChangingVersion(state)) return limitGate(state, 'restart', now)
  return closed('limit', 'R17', 'it waits until the upgrade of the service has ended here')
}

/** Asks the groups of this peer for a slot. If the result is open, the peer may go down in this step. Ask in each step until then. */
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

/** Names a group within a sentence. */
export function groupWords({ group }: Group): string {
  return group === undefined ? 'the cluster' : `group ${group}`
}

const updateGate = closed('limit', 'R17', 'it waits until the trial of an update of Instar has ended here')

/** Two trials at once would blame each other. The new version might also need the release that is on trial. */
function waitsForUpdate(state: Readonly<PeerState>, purpose: Purpose): boolean {
  return purpose !== 'restart' && isUpdatingInstar(state) && scheduleOf(state, purpose) !== undefined
}

/** Returns undefined if no limit applies. A version that does not change the class takes no member down. */
function limitedView(state: Readonly<PeerState>, purpose: Purpose, now: Now): SlotView | undefined {
  if (purpose !== 'restart' && scheduleOf(state, purpose) === undefined) return undefined
  const view = slotViewOf(state, now)
  return view?.groups.some(({ limit, members }) => limit < members.length) === true ? view : undefined
}

/** A repair of a version on trial uses the slot of that trial. */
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

/** Explains the limit of 0, which applies to replicas that the signed groups leave out. */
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

/** Returns what the authors demand before the last member of a group upgrades. The operator's approval meets both kinds of demand. */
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

/** Members that are out of service ask for no slot, and so could all go at once. Of these, the one with the highest id counts as the last. */
function staysLonger({ self, others }: SlotView, peer: string): boolean {
  const standing = others.get(peer)?.slot.standing
  return standing === 'up' || standing === 'behind' || peer > self.peer
}

/** With a limit above 1, the last two members could go together. So a member that is not the last needs a grant from one that stays. */
function leavesLastMember(state: Readonly<PeerState>, view: SlotView, version: Purpose): boolean {
  if (version === 'restart' || beforeLastOf(state, version) === undefined) return true
  return view.groups.every(group => {
    const staying = membersBefore(view, group, version)
    return staying.length === 0 || staying.some(peer => obstacleAt(view, listIdOf(group), peer) === undefined)
  })
}
