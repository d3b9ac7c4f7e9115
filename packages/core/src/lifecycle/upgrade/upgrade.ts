import { waitsForMax, type AnnouncedWait } from '../../announcement/announcement.js'
import { defined } from '../../primitives/defined.js'
import { durationWords } from '../../words.js'
import { functionsOf, type Schedule } from '../../descriptor/schedule.js'
import { mayBypassStrategy, nextWindowMs, overdueFromMs, scheduleOf } from '../../gates/schedule-gate.js'
import { firstClosed } from '../../gates/all-gates.js'
import { hasWaves } from '../../gates/waves.js'
import { askForSlot } from '../../gates/limit-gate.js'
import { askingWords, askSettled } from '../../gates/settled-check.js'
import { type ClosedGate } from '../../state/gate.js'
import type { ScheduleDecision } from '../../state/schedule-inputs.js'
import { firstOf } from '../../roster/sorted-list.js'
import { repairedBy } from '../../state/upgrade-path.js'
import { backoffMs } from '../../config.js'
import { awaitAnnouncements } from '../join.js'
import { retryReason } from './switch-host.js'
import { nextVersion } from '../../hosting/goal.js'
import type { ScheduleOutcome } from '../../state/input.js'
import type { Now } from '../../now.js'
import { pauseReason, rehearseBeforeUpgrade, withPause } from '../introduce/rehearse-state.js'
import { ensureFunctions } from '../introduce/bundles.js'
import { maybeMeasureMachine, preflight, recheckLack } from '../introduce/preflight.js'
import { recordUpgradeTo } from './record-upgrade.js'
import { isLooping } from '../../hosting/supervise.js'
import { lacksProbeBaseline } from '../trial/probe.js'
import { isStuckRollingBack, maybeRollBackFirst } from '../trial/trial.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { nextEffectId, progressOf, setPhase, wakeAtMono, wakeAtWall, type Turn } from '../../state/turn.js'
import { restMsOf, scheduleInputs } from '../schedule/schedule-inputs.js'
import { noteWaits } from '../schedule/schedule-peers.js'
import { type Words, inSentence } from '../../reason.js'
import { termsOf } from '../../state/terms.js'
import { localStopOf } from '../../state/stop.js'

/**
 * Begins the upgrade to the next version if all four checks (trust, health, limit and schedule) allow it. Otherwise records the reason for
 * the delay (§1, R16, R18).
 */
export function decideUpgrade(turn: Turn): void {
  const { state, now } = turn
  const version = nextVersion(state)
  if (version === undefined || state.lineage === undefined) return
  const progress = progressOf(state, version)
  if (progress.phase !== 'introduced' && progress.phase !== 'waiting') return
  const waitBecause = (reason: Words): void => setPhase(turn, version, 'waiting', { reason })
  // During a trial, only a version that repairs the running one is allowed to replace it (§4).
  const isRepair = repairedBy(state, version).includes(state.running)
  const runs = state.versions.get(state.running)?.phase
  if (runs === 'trial' && !isRepair)
    return waitBecause(`it waits until the trial of version ${state.running} has ended here`)
  // During a rollback, upgrade only to a version that fixes the running one, and only after a rollback attempt has failed.
  if (runs === 'rollingBack' && !(isRepair && isStuckRollingBack(state)))
    return waitBecause(`it waits until version ${state.running}, which failed its trial, is rolled back`)
  if (now.monoMs < progress.retryMonoMs) {
    wakeAtMono(turn, progress.retryMonoMs)
    return waitBecause(retryReason(state.config.timing, progress.attempt, progress.cause ?? 'unknown'))
  }
  maybeEvaluateSchedule(turn, progress)
  // Keep reporting the resource shortage while the schedule is being evaluated, so that the status text does not flicker.
  if (progress.lack !== undefined && progress.effect !== undefined) return
  const rehearsal = rehearseBeforeUpgrade(turn, progress)
  const closed = firstClosed(state, progress, now)
  const gate = closed?.gate === 'limit' ? undefined : closed
  const reason = rehearsal ?? (gate === undefined ? undefined : withPause(state, progress, gate.why))
  if (reason !== undefined) {
    recheckLack(turn, progress, 'upgrade')
    const wait = rehearsal === undefined && gate !== undefined ? { wait: announcedWait(gate) } : {}
    setPhase(turn, version, 'waiting', { reason, ...wait })
    return
  }
  const { host } = state
  // A read-only host cannot build the new state. Repeated upgrade attempts would also keep the peer from replacing that host.
  if (host.isSpent) return waitBecause('the host process cannot write, and is replaced first')
  if (host.switching === undefined && host.status === 'down' && !isLooping(turn)) {
    const cause = host.lastError ?? 'it is starting'
    return waitBecause(inSentence(cause, clause => `the host process is down: ${clause}; the upgrade waits for it`))
  }
  if (host.switching !== undefined) return
  if (lacksProbeBaseline(turn, progress))
    return waitBecause('it probes the running version first, to compare the two versions')
  beginUpgrade(turn, progress)
}

/** Begins an upgrade as soon as the machine has the resources, this peer has a slot in its groups, and its program has no work in progress. */
function beginUpgrade(turn: Turn, progress: VersionProgress): void {
  const { state, now } = turn
  const { host } = state
  const { version } = progress
  // Check the machine's resources late, so that the measurement is fresh. A shortage during the switch would make the upgrade fail.
  const checked = preflight(turn, progress, 'upgrade')
  if (checked === 'asked') return
  if (checked !== 'clear') {
    setPhase(turn, version, 'waiting', { reason: checked.lacks })
    return
  }
  if (scheduleOf(state, version) === undefined) {
    recordUpgradeTo(turn, version)
    return
  }
  const limit = askForSlot(turn, version)
  if (!limit.open) return setPhase(turn, version, 'waiting', { reason: limit.why, wait: announcedWait(limit) })
  if (!askSettled(turn, progress)) return setPhase(turn, version, 'waiting', { reason: askingWords })
  if (maybeRollBackFirst(turn, version)) return
  setPhase(turn, version, 'preparing', pauseReason(state, progress))
  // The restart backoff applies only to the old version's host, so the new version's host starts immediately.
  if (host.status === 'down') host.retryMonoMs = now.monoMs
}

/** Evaluates the schedule again when an input changes, or at the time that the schedule's last decision requested (R15). */
export function maybeEvaluateSchedule(turn: Turn, progress: VersionProgress): void {
  const { state, now } = turn
  const upgrade = termsOf(state, progress)
  if (upgrade === undefined || progress.effect !== undefined) return
  // If the operator keeps the version's code out, do not evaluate the schedule, because a scheduling function is code of the version too.
  if (localStopOf(state, progress.version)?.keepsCodeOut === true) return
  const { schedule } = upgrade
  const overdueMs = overdueFromMs(state, schedule, progress.version)
  // Set no wake-up for a deadline that has passed. If something else still blocks the upgrade, the peer would wake up in a tight loop.
  if (now.wallMs < overdueMs) wakeAtWall(turn, overdueMs)
  wakeAtWall(turn, nextWindowMs(state, now))
  // After a restart, wait for fresh announcements. The stored ones do not show whether another peer has taken this peer's position in a wave.
  if (hasWaves(schedule.strategy) && state.epoch > 1 && state.roster.size > 0 && awaitAnnouncements(turn)) return
  const last = progress.schedule
  if (last !== undefined && last.rosterRevision === state.rosterRevision && isEarly(last, now)) {
    wakeAtWall(turn, last.lookAgainAtMs)
    wakeAtMono(turn, last.lookAgainMonoMs)
    return
  }
  if (last !== undefined && now.monoMs < last.keptUntilMonoMs) return wakeAtMono(turn, last.keptUntilMonoMs)
  if (last !== undefined && isEarly(last, now) && isResting(turn)) {
    wakeAtWall(turn, last.lookAgainAtMs)
    wakeAtMono(turn, Math.min(last.lookAgainMonoMs, state.schedulesRestMonoMs))
    return
  }
  // Do not let an outdated `upgrade` decision start the upgrade while the schedule is being re-evaluated.
  if (last?.decision === 'upgrade') progress.schedule = undefined
  if (functionsOf(schedule.strategy).length > 0 && !prepareFunctions(turn, progress, schedule)) return
  state.schedulesRestMonoMs = now.monoMs + restMsOf(state)
  progress.effect = nextEffectId(turn)
  progress.evaluating = state.rosterRevision
  const inputs = scheduleInputs(state, progress, upgrade, now)
  progress.evaluatingCounts = inputs.counts
  turn.effects.push({ effect: 'evaluateSchedule', id: progress.effect, schedule, inputs })
}

function isResting({ state, now, effects }: Turn): boolean {
  // Evaluate the schedules of all versions in the same step, because a multi-version upgrade needs a fresh decision from each schedule.
  return now.monoMs < state.schedulesRestMonoMs && !effects.some(({ effect }) => effect === 'evaluateSchedule')
}

/** How long a measurement of the state's size stays valid as an input to scheduling functions. */
const stateSizeAgeMsMax = 60_000

/** Fetches the code of custom scheduling functions and measures the state's size for them. Returns whether the functions should run now. */
function prepareFunctions(turn: Turn, progress: VersionProgress, schedule: Schedule): boolean {
  if (mayBypassStrategy(turn.state, progress, schedule, turn.now)) return false
  // Evaluate the schedule even after a failed download, so that the resulting error shows the operator which bundle is missing.
  const isFetched = ensureFunctions(turn, schedule).every(({ status, attempt }) => status === 'ready' || attempt > 0)
  return maybeMeasureMachine(turn, progress.version, stateSizeAgeMsMax) && isFetched
}

/** Whether the time at which a schedule's decision expires has not come yet. */
function isEarly(last: NonNullable<VersionProgress['schedule']>, now: Now): boolean {
  return now.wallMs < last.lookAgainAtMs && now.monoMs < last.lookAgainMonoMs
}

/**
 * Stores the decision of the schedule. If the evaluation failed, the decision is "wait", with the failure as its reason. The peer then
 * evaluates the schedule again after a delay, which doubles with each failure (R15).
 */
export function scheduleEvaluated(turn: Turn, progress: VersionProgress, outcome: ScheduleOutcome): void {
  const rosterRevision = progress.evaluating
  progress.effect = undefined
  const { wallMs, monoMs } = turn.now
  if (outcome.ok) {
    const { decision, reason } = outcome.decision
    const {
      waitsFor = [],
      blockedBy = [],
      kind = 'condition',
      untilMs
    } = outcome.decision.decision === 'wait' ? outcome.decision : {}
    const cause = { kind, ...defined({ untilMs }) }
    const lookAgainAtMs = lookAgainAt(outcome.decision, wallMs)
    const lookAgainMonoMs = monoMs + Math.max(0, lookAgainAtMs - wallMs)
    const schedule = termsOf(turn.state, progress)?.schedule
    const hasFunction = schedule !== undefined && functionsOf(schedule.strategy).length > 0
    // Keep a custom scheduling function's decision valid for a while. In a large network, the next announcement would otherwise invalidate
    // the decision at once.
    const keptUntilMonoMs = monoMs + (hasFunction ? keptMs(turn.state, decision) : 0)
    const times = { lookAgainAtMs, lookAgainMonoMs, keptUntilMonoMs }
    const peers = { waitsFor, blockedBy, counts: progress.evaluatingCounts }
    progress.schedule = { decision, reason, ...times, ...peers, failuresCount: 0, rosterRevision, cause }
    // Waiting times are costly to track, and serve only to time out slow `members`. So skip them if the schedule has no `members` input.
    const isCounted =
      kind !== 'failures' &&
      waitsFor.length > 0 &&
      canHaveMembers(turn.state, progress) &&
      waitsOnlyForStrategy(turn, progress)
    noteWaits(turn.state, progress.waited, isCounted ? waitsFor : [], monoMs)
  } else {
    // Pause the timeouts for other peers. The scheduling function is probably failing there too, so the delay is not their fault.
    noteWaits(turn.state, progress.waited, [], monoMs)
    const failuresCount = (progress.schedule?.failuresCount ?? 0) + 1
    const pauseMs = backoffMs(turn.state.config.timing, failuresCount)
    progress.schedule = {
      decision: 'wait',
      reason: inSentence(
        outcome.cause,
        clause => `the schedule could not be evaluated: ${clause}; retrying after ${durationWords(pauseMs)}`
      ),
      lookAgainAtMs: wallMs + pauseMs,
      lookAgainMonoMs: monoMs + pauseMs,
      keptUntilMonoMs: monoMs + pauseMs,
      failuresCount,
      rosterRevision,
      waitsFor: [],
      cause: { kind: 'condition' }
    }
  }
}

/**
 * Whether only the schedule's strategy delays this peer. Any other blocker, such as a halt, probably also delays the peers ahead in the
 * queue. If those peers timed out meanwhile, all peers would upgrade at once when the blocker is gone.
 */
function waitsOnlyForStrategy({ state, now }: Turn, progress: VersionProgress): boolean {
  if (progress.rehearsal.effect !== undefined) return false
  // A planned multi-version upgrade (`walk`) has already passed the other checks, so only the strategy can delay it.
  return (state.walk !== undefined && !progress.isUpdate) || firstClosed(state, progress, now)?.rule === 'R15'
}

function canHaveMembers(state: PeerState, progress: VersionProgress): boolean {
  const schedule = termsOf(state, progress)?.schedule
  return state.config.groups.length > 0 || (schedule !== undefined && hasWaves(schedule.strategy))
}

/**
 * Converts the reason for a blocked upgrade to the form used in announcements. Other peers use it to trace which peer is waiting for which
 * (R18).
 */
export function announcedWait({ waitsFor, cause: { kind, untilMs } }: ClosedGate): AnnouncedWait {
  return {
    kind,
    ...defined({
      untilMs: untilMs === undefined || untilMs < 0 ? undefined : Math.round(untilMs),
      for: waitsFor.length === 0 ? undefined : firstOf(waitsFor, waitsForMax)
    })
  }
}

/** The delay before a schedule is evaluated again, if its decision contains neither `untilMs` nor `lookAgainMs`. */
const lookAgainMsDefault = 60_000
/** The minimum interval between evaluations of a schedule whose inputs have not changed. */
const lookAgainMsMin = 1000

/**
 * Returns how long a custom scheduling function's decision stays cached. A `wait` decision is cached longer in a larger network, where
 * evaluations cost more: about 0.05 ms for each peer with unique labels.
 */
function keptMs({ roster }: PeerState, decision: ScheduleDecision['decision']): number {
  return Math.max(lookAgainMsMin, decision === 'wait' ? Math.min(3 * roster.size, 30_000) : 0)
}

/** Returns the wall clock time of the schedule's next evaluation. */
function lookAgainAt(decision: ScheduleDecision, nowMs: number): number {
  // An `upgrade` decision also expires, because the schedule's time window may close while something else delays the upgrade.
  if (decision.decision === 'upgrade') return nowMs + lookAgainMsDefault
  const { untilMs = Infinity, lookAgainMs = Number.isFinite(untilMs) ? Infinity : lookAgainMsDefault } = decision
  return Math.max(nowMs + lookAgainMsMin, Math.min(untilMs, nowMs + lookAgainMs))
}
