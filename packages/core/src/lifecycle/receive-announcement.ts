import { isSameJson, selectDecisionRelevantFields } from '@instar/formats'
import { isLive, silentSinceMonoMs, type RosterEntry } from '../roster/entry.js'
import type { CoreEvent } from '../state/input.js'
import { canRunLifecycleRules } from '../state/state.js'
import { wakeAtWallClockTime, type StepContext } from '../state/step-context.js'

/** Stores the announcement of another peer, if it is newer than the known one. */
export function receiveAnnouncement(
  { state, now }: StepContext,
  fact: Extract<CoreEvent, { fact: 'announcement' }>
): void {
  const { announcement, admission } = fact
  if (announcement.peer === state.config.peer) return
  const before = state.roster.get(announcement.peer)
  const isNamed = state.config.namedPeers.has(announcement.peer)
  const heardMonoMs = now.monoMs - fact.ageMs
  // Date a failure by the arrival of its announcement, and not by the age that is reported with it. The date matters because a resume
  // clears only the failures that this peer already knew. The exception is an announcement that is restored from disk at startup, because
  // it really arrived in an earlier run.
  const isRestored = !canRunLifecycleRules(state) && before === undefined
  // A restored announcement proves that its peer was once admitted, because only the announcements of admitted peers are stored.
  if (announcement.slot !== undefined && (isRestored || admission.by === 'certificate'))
    state.slots.onceAdmitted.add(announcement.peer)
  const after = state.roster.storeAnnouncement(
    { announcement, heardMonoMs, silentMonoMs: computeSilentSince(before, fact, now.monoMs), admission },
    isNamed,
    isRestored ? heardMonoMs : now.monoMs
  )
  if (after !== undefined && !isSameJson(selectScheduleFields(before), selectScheduleFields(after)))
    state.rosterRevision++
}

/**
 * Returns since when a peer counts as silent, given its new announcement. The neighbour that relays the announcement also reports for how
 * long the peer has been silent. That neighbour may lie. So its report can neither turn a live peer into a silent one, nor lengthen a
 * silence that this peer already knows of.
 */
function computeSilentSince(
  before: RosterEntry | undefined,
  { announcement, silentMs }: Extract<CoreEvent, { fact: 'announcement' }>,
  monoMs: number
): number | undefined {
  const claimedMs = silentMs === undefined ? Infinity : monoMs - silentMs
  const fromMs = Math.max(claimedMs, before === undefined ? -Infinity : silentSinceMonoMs(before))
  if (fromMs !== Infinity) return fromMs
  return announcement.hasStopped === true ? monoMs : undefined
}

/** Marks peers as silent or as live. A peer that has announced its stop stays silent until its next announcement. */
export function updatePeerLiveness(
  { state, now }: StepContext,
  { peers, silentMs }: Extract<CoreEvent, { fact: 'silence' }>
): void {
  const silentMonoMs = silentMs === undefined ? undefined : now.monoMs - silentMs
  for (const peer of peers) {
    const entry = state.roster.get(peer)
    if (entry === undefined || entry.announcement.hasStopped || isLive(entry) === (silentMs === undefined)) continue
    state.roster.set(peer, { ...entry, silentMonoMs })
    if (entry.admission.by !== 'nothing') state.rosterRevision++
  }
}

/** Returns the part of an announcement that schedules read. Only a change in this part triggers a new evaluation of the schedules. */
function selectScheduleFields(entry: RosterEntry | undefined): readonly unknown[] {
  // Schedules do not read announcements of peers that are not admitted.
  if (entry === undefined || entry.admission.by === 'nothing') return []
  const { announcement, admission } = entry
  const { versions, updates } = announcement
  const phases = [
    versions.map(selectDecisionRelevantFields),
    updates?.committed,
    updates?.versions.map(selectDecisionRelevantFields)
  ]
  const keys = ['pastFailures', 'tested', 'class', 'channel', 'groups', 'labels', 'running', 'floor', 'served'] as const
  return [phases, ...keys.map(key => announcement[key]), admission, isLive(entry)]
}

/** Re-evaluates the schedules when a certificate becomes valid or expires, because no message signals those events. */
export function watchCertificateValidity(context: StepContext): void {
  const { state, now } = context
  if (now.wallMs >= state.admissionChangesAtMs) state.rosterRevision++
  state.admissionChangesAtMs = state.roster.certificatesChangeAtMs
  wakeAtWallClockTime(context, state.admissionChangesAtMs)
}

/** Deletes the peers that have departed (§14). Runs at most once every `lookEveryMs`. */
export function maybePruneDepartedPeers({ state, now, effects }: StepContext): void {
  if (!canRunLifecycleRules(state) || now.monoMs < state.forgetMonoMs) return
  const { departedAfterMs, lookEveryMs } = state.config.timing
  state.forgetMonoMs = now.monoMs + lookEveryMs
  const peers = state.roster.evictDeparted(departedAfterMs, now)
  if (peers.length === 0) return
  state.rosterRevision++
  effects.push({ effect: 'forgetPeers', peers })
}
