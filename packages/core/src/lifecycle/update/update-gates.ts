// Decides when this peer has its turn for an update of Instar. The peers that have opted in count as one class.

import { pausedByOf, reportsFailure } from '../../announcement/announcement.js'
import { countPeers, stoppingShare } from '../../gates/count.js'
import { isPausedBySchedule } from '../../gates/pause.js'
import { contactGate, lacksApproval, nextWindowMs, policyGate, strategyGate } from '../../gates/schedule-gate.js'
import { trustGate } from '../../gates/trust-gate.js'
import { hasFailedWidely } from '../../health/judge.js'
import { type PublishedUpdate, updateProgressIn } from '../../hosting/releases.js'
import { isChangingVersion } from '../../hosting/standing.js'
import { comparePhases, isStopped, occupiesLimit } from '../../phase.js'
import { defined } from '../../primitives/defined.js'
import { type CountedPeer, rollOutPositionOf } from '../../roster/counted-peer.js'
import { groupsOf } from '../../roster/entry.js'
import { placeOf } from '../../roster/roll-out-position.js'
import { closed, open, type GateState, namePeers } from '../../state/gate.js'
import { effectivePolicy, trialPolicy } from '../../state/policy.js'
import type { PeerFacts } from '../../state/schedule-inputs.js'
import type { UpdateProgress } from '../../state/state.js'
import { type Turn, nextEffectId, wakeAtMono, wakeAtWall } from '../../state/turn.js'
import { type VersionLog, entryOf } from '../../version-log/version-log.js'
import { isStillAsking } from '../join.js'
import { restMsOf, selfFacts } from '../schedule/schedule-inputs.js'
import { beginMs, noteWaits, waitedMs } from '../schedule/wait-times.js'
import { isEarly } from '../upgrade/upgrade.js'
import { inSentence } from '../../reason.js'

/** Returns the first gate that keeps this peer from running the candidate. The caller asks for the slot afterwards. */
export function updateTurnGate(turn: Turn, progress: UpdateProgress, update: PublishedUpdate): GateState {
  const { state, now } = turn
  const own = ownGate(turn, progress, update)
  const isFree = own.open && !lacksApproval(state, progress, update.schedule)
  progress.freeSinceMs = isFree ? Math.min(progress.freeSinceMs ?? Infinity, now.wallMs) : undefined
  const others = othersGate(turn, progress, update)
  const isInQueue = isFree && !others.open && others.cause.kind === 'peers'
  noteWaits(state, progress.waited, isInQueue ? [...others.waitsFor] : [], now.monoMs)
  if (!others.open && others.cause.kind === 'failures') return others
  return [own, others].find(each => !each.open) ?? contactGate(state, progress, now)
}

/** Checks the reasons for which other peers should pass this one over. */
function ownGate(turn: Turn, progress: UpdateProgress, { version, schedule }: PublishedUpdate): GateState {
  const { state, now } = turn
  wakeAtWall(turn, nextWindowMs(state, now))
  if (now.monoMs < progress.retryMonoMs) {
    wakeAtMono(turn, progress.retryMonoMs)
    return closed(
      'limit',
      '§1',
      inSentence(progress.cause ?? 'no cause is known', clause => `this machine cannot install it now: ${clause}`)
    )
  }
  if (isChangingVersion(state))
    return closed('limit', 'R17', 'it waits until the upgrade of the service has ended here')
  const trust = trustGate(state, version, now)
  return trust.open ? policyGate(state, progress, schedule, now) : trust
}

/** Checks the failures at other peers, and the schedule. The deadline neither replaces an approval nor ends a pause (R16). */
function othersGate(turn: Turn, progress: UpdateProgress, update: PublishedUpdate): GateState {
  const { state, now } = turn
  const { version, schedule } = update
  if (progress.passesPause) return open
  if (state.roster.size > 0 && isStillAsking(turn))
    return closed('schedule', 'R15', 'it asks how far the other peers are')
  const members = membersOf(turn, progress, update)
  const failed = members.filter(({ phase = 'known' }) => reportsFailure({ phase })).map(each => each.peer)
  const tried = members.filter(({ phase = 'known' }) => comparePhases(phase, 'waiting') > 0)
  if (
    failed.length >= stoppingShare * members.length &&
    hasFailedWidely(failed.length, tried.length, trialPolicy(state, version))
  )
    return closed('health', '§1', `the update has failed at ${namePeers(failed)}`, failed, { kind: 'failures' })
  if (progress.goNow || effectivePolicy(state).goNow) return open

  maybeEvaluate(turn, progress, update, members)
  const gate = strategyGate(state, progress, now)
  const isPause = isPausedBySchedule(progress) || progress.schedule?.rosterRevision !== state.rosterRevision
  if ((failed.length > 0 && isPause) || lacksApproval(state, progress, schedule)) return gate
  const entry = entryOf(state.log, version)
  const allowedMs = Date.parse(schedule.deadline) - Date.parse(entry.descriptor.createdAt)
  const spreadMs = placeOf(state.config.peer, entry.chainId) * schedule.deadlineSpreadMs
  return now.wallMs >= (progress.readyMs ?? now.wallMs) + allowedMs + spreadMs ? open : gate
}

function maybeEvaluate(
  turn: Turn,
  progress: UpdateProgress,
  update: PublishedUpdate,
  members: readonly PeerFacts[]
): void {
  const { state, now } = turn
  const { version, schedule, stableMs } = update
  const last = progress.schedule
  if (progress.effect !== undefined) return
  if (last !== undefined && isEarly(last, now)) {
    if (last.rosterRevision === state.rosterRevision) return wakeAtMono(turn, last.lookAgainMonoMs)
    const restedMonoMs = last.keptUntilMonoMs + restMsOf(state)
    if (now.monoMs < restedMonoMs) return wakeAtMono(turn, restedMonoMs)
  }
  if (last?.decision === 'upgrade') progress.schedule = undefined
  progress.effect = nextEffectId(turn)
  progress.evaluating = state.rosterRevision
  const overstays = ({ peer, phase = 'known' }: PeerFacts): boolean =>
    waitedMs(progress.waited, peer, now.monoMs) > (occupiesLimit(phase) ? 2 * (beginMs + stableMs) : beginMs)
  const inputs = {
    ...{ version, stableMs, nowMs: now.wallMs, isWholeClass: true, counts: [] },
    approved: progress.approved || effectivePolicy(state).approve,
    self: { ...selfFacts(state, progress, now), class: 'Instar' },
    members: members.map(each => ({ ...each, overstays: overstays(each) }))
  }
  turn.effects.push({ effect: 'evaluateSchedule', id: progress.effect, schedule, inputs })
}

/** Lists the other peers that take this update. A signed resume takes the peers that had failed before it out of the count. */
function membersOf(
  { state, now }: Turn,
  { afterResume }: UpdateProgress,
  update: PublishedUpdate
): readonly PeerFacts[] {
  const { log } = state
  const lists = countPeers<PeerFacts>(state, now, {
    name: 'updating',
    version: update.version,
    parameter: afterResume,
    keyOf({ announcement }) {
      const there = updateProgressIn(announcement, update)
      const isResumed = there.isExcused ?? (afterResume !== undefined && there.afterResume !== afterResume)
      const isOut = announcement.updates === undefined || isStopped(there.phase) || (reportsFailure(there) && isResumed)
      return isOut ? undefined : 'members'
    },
    listing: { itemOf: peer => factsOf(peer, log, update), isBefore: (a, b) => a.peer < b.peer, isVolatile: true }
  })
  return lists.get('members')?.toArray() ?? []
}

function factsOf(counted: CountedPeer, log: VersionLog, update: PublishedUpdate): PeerFacts {
  const { announcement, entry } = counted
  const { peer, labels = {}, load = 0, running, newest, instar } = announcement
  const there = updateProgressIn(announcement, update)
  // The peer may have skipped this release for a repair that is not known here yet.
  const isUnproven = there.phase === 'committed' && newest > log.length && instar !== update.release
  return {
    ...{ peer, labels, load, class: 'Instar', groups: groupsOf(entry), running: running.version, overstays: false },
    phase: isUnproven ? 'waiting' : there.phase,
    place: rollOutPositionOf(entryOf(log, update.version).chainId, counted).place,
    reachable: counted.isReachable,
    ...defined({ isBlocked: there.isBlocked, pausedBy: pausedByOf(there) })
  }
}
