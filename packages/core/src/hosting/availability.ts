// Determines which groups this peer belongs to, and whether it counts as available in them (§3).

import {
  type AnnouncedSlotState,
  classAtVersion,
  findClassUpgrade,
  isSwitchingOrOnTrial,
  requiredHealthyDurationMs,
  serviceTraitsOf
} from '@instar/formats'
import type { Now } from '../now.js'
import { matchesClassInCertificate, type RosterEntry } from '../roster/entry.js'
import { type AvailabilityGroupsView, type GroupMemberState, listAvailabilityGroups } from '../roster/slots.js'
import { isCheckResultStableFor } from '../state/program-check.js'
import type { PeerState } from '../state/state.js'
import { currentAndPendingUpgrades } from './programs.js'
import { detectCrashLoop } from '../health/crashes.js'

/**
 * Returns this peer's groups, and each member's announced requests and grants of permission to go down. Returns undefined if the peer is in
 * no group.
 */
export function buildSlotView(state: Readonly<PeerState>, now: Now): AvailabilityGroupsView | undefined {
  const { config, slots, roster, running } = state
  const groups = listAvailabilityGroups(slots.signed, listReplicas(state)).filter(each =>
    each.members.includes(config.peer)
  )
  if (groups.length === 0) return undefined
  const others = new Map<string, GroupMemberState>()
  for (const peer of groups.flatMap(each => each.members)) {
    const { announcement, admission } = roster.get(peer) ?? {}
    if (announcement?.slot !== undefined && admission?.by === 'certificate')
      others.set(peer, { peer, running: announcement.running.version, slot: announcement.slot })
  }
  const slot = { lists: [], grants: [], ...slots.own, standing: computeAvailability(state, now) }
  return { self: { peer: config.peer, running, slot }, groups, others }
}

/**
 * Whether this peer runs a replicated program, and may not go down until it is added to a signed group. That is the case if other replicas
 * are in signed groups, but this peer is not (see `listAvailabilityGroups`).
 */
export function needsSignedReplicaGroup(state: Readonly<PeerState>, now: Now): boolean {
  return buildSlotView(state, now)?.groups.some(({ limit }) => limit === 0) === true
}

/** Returns the peers that run the same replicated program as this one. A peer is left out if its operator has never allowed it to run programs. */
function listReplicas(state: Readonly<PeerState>): readonly string[] {
  const { config, host, lineage, log, roster, running } = state
  if (lineage === undefined || (config.programs === undefined && !host.began)) return []
  if (![...currentAndPendingUpgrades(state)].some(({ upgrade }) => serviceTraitsOf(upgrade).isReplicated)) return []
  const { className } = classAtVersion(log, lineage, running)
  const others = [...roster.values()]
    .filter(entry => staysInCluster(state, entry) && matchesClassInCertificate(log, entry.announcement, className))
    .filter(({ announcement }) => announcement.slot !== undefined || announcement.served !== undefined)
  return [config.peer, ...others.map(each => each.announcement.peer)]
}

/**
 * Whether a replica still counts as a member of the cluster. A replica that was admitted once still counts if its certificate only appears
 * invalid, because of a wrong clock or a new admission key.
 */
function staysInCluster({ slots }: Readonly<PeerState>, { admission, announcement }: RosterEntry): boolean {
  if (admission.by === 'certificate') return true
  return ['NeedsNewerTrust', 'NotAdmitted'].includes(admission.code) && slots.onceAdmitted.has(announcement.peer)
}

/**
 * A program's checks count as flapping once their result has changed to a different failure this many times. A normal recovery causes fewer
 * changes: the program is first unready, then lags behind its cluster, and may fail once more after its first passed check.
 */
const flappingRelapsesMin = 6

function computeAvailability(state: Readonly<PeerState>, now: Now): AnnouncedSlotState['standing'] {
  const { host, slots } = state
  if (isUpgradeUnfinished(state) || isUpdatingInstar(state) || isOutOfService(state, now)) return 'down'
  if (isServiceRestarting(state) || host.isSpent) return 'recovering'
  const object = host.plan?.object
  if (
    !serviceTraitsOf(object).hasReadyCheck ||
    isCheckResultStableFor(slots.check.last, 'passed', requiredHealthyDurationMs(object))
  )
    return 'up'
  const { programSilenceMs } = state.config.timing
  // If the results of the program's checks keep flapping, report this member as `behind`. A member that stayed `recovering` could never
  // install a repair.
  const { count = 0, firstMonoMs = 0, lastMonoMs = 0 } = slots.check.relapses ?? {}
  const isFlapping = count >= flappingRelapsesMin && lastMonoMs - firstMonoMs >= programSilenceMs
  return isFlapping || isCheckResultStableFor(slots.check.last, 'behind', programSilenceMs) ? 'behind' : 'recovering'
}

/**
 * Whether another member of the group lets this peer upgrade first. While this peer is down or lags behind its cluster, the other member
 * gets no permission to go down. So the other member must yield, or the two would wait for each other forever.
 */
export function hasMemberYieldedToThisPeer(state: Readonly<PeerState>, version: number, now: Now): boolean {
  const view = buildSlotView(state, now)
  if (view?.self.slot.standing !== 'down' && view?.self.slot.standing !== 'behind') return false
  return [...view.others.values()].some(({ slot }) => slot.cedes === version)
}

/**
 * Whether an update of Instar is in progress: the peer has restarted for the update, and has neither committed it nor rolled it back.
 * During that time, the peer's groups count the peer as down.
 */
export function isUpdatingInstar({ update }: Readonly<PeerState>): boolean {
  return [...update.versions.values()].some(({ phase }) => isSwitchingOrOnTrial(phase))
}

/**
 * Whether this peer has begun an upgrade of its class, and has neither committed it nor rolled it back. During that time, the peer's groups
 * count the peer as down.
 */
export function isUpgradeUnfinished({ versions, log, lineage }: Readonly<PeerState>): boolean {
  return [...versions.values()].some(
    ({ version, phase }) =>
      isSwitchingOrOnTrial(phase) && lineage && findClassUpgrade(log, lineage, version) !== undefined
  )
}

/**
 * Whether the service has stopped working, so that a restart does not reduce the group's availability. A short failure does not count,
 * because a leader election can make all members of a cluster unready at once.
 */
export function isOutOfService(state: Readonly<PeerState>, now: Now): boolean {
  if (state.host.status === 'down') return detectCrashLoop(state, now.monoMs) !== undefined
  return isCheckResultStableFor(state.slots.check.last, 'unready', state.config.timing.programSilenceMs)
}

/** Whether the service is stopped, or is being replaced by another version or configuration. */
export function isServiceRestarting({ host: { status, switching, plan } }: Readonly<PeerState>): boolean {
  const next = switching?.plan ?? plan
  return (
    status === 'down' || next?.object.version !== plan?.object.version || next?.configChanges !== plan?.configChanges
  )
}
