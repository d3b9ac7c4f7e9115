// Updates Instar itself (docs/operating/updating-instar.md). Two processes share the work:
//
//   previous release:  fetching → waiting → (rehearsal, slot) → activating → exit
//   candidate:         trial → commit, or rollingBack → exit
//
// The rules here never read which version of the service runs. So it does not matter that a walk or a newcomer skips the version of an
// update, and the service never waits for an update that has failed. An update is committed when the peer's release is at least as new.

import { backoffMs } from '../../config.js'
import { skipsSeries } from '../../descriptor/runtime.js'
import { peersWhere } from '../../gates/count.js'
import { askForSlot } from '../../gates/limit-gate.js'
import { recentCrashes } from '../../health/crashes.js'
import { errorPercentOf, errorsMin, hasRisen } from '../../health/error-rate.js'
import { type PublishedUpdate, pendingUpdates } from '../../hosting/releases.js'
import { isUpdatingInstar } from '../../hosting/standing.js'
import { type Phase, isFailurePhase } from '../../phase.js'
import type { GateState } from '../../state/gate.js'
import type { LoadOutcome } from '../../state/input.js'
import { trialPolicy } from '../../state/policy.js'
import type { PeerState, UpdateProgress } from '../../state/state.js'
import { updateStopOf } from '../../state/stop.js'
import { type Turn, wakeAtMono } from '../../state/turn.js'
import { classesAt, updateAt } from '../../version-log/version-log.js'
import { durationWords } from '../../words.js'
import { ensureBundle } from '../introduce/bundles.js'
import { announcedWait } from '../upgrade/upgrade.js'
import { updateTurnGate } from './update-gates.js'
import { maybeStartTask, moveUpdate, updateProgressOf } from './update-progress.js'
import { toReason, inSentence, reasonCodeOf, type Reason } from '../../reason.js'

/** Moves the updates of Instar on. Call it before `driveSlots`. */
export function driveUpdates(turn: Turn): void {
  const { state } = turn
  const { versions, launch } = state.update
  if (launch.trial !== undefined) return judgeCandidate(turn, updateProgressOf(turn, launch.trial.version))
  const pending = pendingUpdates(state)
  for (const version of versions.keys()) if (!pending.some(each => each.version === version)) versions.delete(version)
  const { platform } = state.config.updates ?? {}
  if (platform === undefined || isUpdatingInstar(state)) return
  const next = pending.findLast(each => obstacleTo(state, each, platform) === undefined)
  for (const update of pending) {
    const progress = updateProgressOf(turn, update.version)
    applyResume(turn, progress)
    if (isFailurePhase(progress.phase)) continue
    if (update === next) prepare(turn, progress, update, update.files[platform] ?? '')
    else {
      const { phase, reason } = standingBeside(next, obstacleTo(state, update, platform))
      moveUpdate(turn, progress, phase)
      progress.reason = reason
    }
  }
}

interface Standing {
  readonly phase: Phase
  readonly reason: string
}

function obstacleTo(
  state: PeerState,
  { version, release, files }: PublishedUpdate,
  platform: string
): Standing | undefined {
  const stop = updateStopOf(state, version)
  if (stop !== undefined) return stop
  if (files[platform] === undefined)
    return { phase: 'halted', reason: `Instar ${release} has no archive for ${platform}` }
  if (!skipsSeries(release, state.config.instar)) return undefined
  return { phase: 'known', reason: `the peer must first run the series after Instar ${state.config.instar}` }
}

/** Describes an update that is not the next one. */
function standingBeside(next: PublishedUpdate | undefined, obstacle: Standing | undefined): Standing {
  if (obstacle === undefined)
    return { phase: 'superseded', reason: `the update of version ${next?.version} replaces it` }
  if (obstacle.phase !== 'known' || next !== undefined) return obstacle
  return { phase: 'halted', reason: `${obstacle.reason}, which no version delivers: install it by hand` }
}

function applyResume(turn: Turn, progress: UpdateProgress): void {
  const order = turn.state.resumedHere.get(progress.version)?.order
  if (order === progress.afterResume) return
  progress.afterResume = order
  if (isFailurePhase(progress.phase)) progress.isExcused = true
  turn.state.rosterRevision++
  moveUpdate(turn, progress, 'known')
}

/** Fetches the candidate, and restarts the peer in its turn. Even the rehearsal waits for that turn, because it runs outside the sandbox. */
function prepare(turn: Turn, progress: UpdateProgress, update: PublishedUpdate, bundle: string): void {
  const { state, now } = turn
  const { version, release } = update
  const { status, cause } = ensureBundle(turn, bundle)
  moveUpdate(turn, progress, status === 'ready' ? 'waiting' : 'fetching')
  if (status !== 'ready') {
    progress.reason =
      cause === undefined
        ? 'its archive is being fetched'
        : inSentence(cause, clause => `its archive could not be fetched: ${clause}`)
    return
  }
  const isOpen = (gate: GateState): boolean => {
    // The short wait for each decision of the schedule is not worth an announcement.
    if (!gate.open && reasonCodeOf(gate.why) !== 'evaluating')
      Object.assign(progress, { reason: gate.why, wait: announcedWait(gate) })
    return gate.open
  }
  if (!isOpen(updateTurnGate(turn, progress, update))) return
  if (!progress.isRehearsed) {
    Object.assign(progress, { reason: `Instar ${release} is tested on a copy of the peer's data`, wait: undefined })
    return maybeStartTask(turn, progress, { step: 'rehearse', version, release, bundle })
  }
  if (state.host.switching !== undefined || state.update.work !== undefined || !isOpen(askForSlot(turn, 'restart')))
    return
  progress.before = {
    hadContact: sourcesOf(turn).length > 0,
    wasServing: state.host.status === 'up' && recentCrashes(state, now.monoMs).length === 0,
    calls: state.update.calls
  }
  moveUpdate(turn, progress, 'activating')
  maybeStartTask(turn, progress, { step: 'restart', version, release, bundle })
}

/** Runs in the candidate. The trial always ends by itself, because upgrades of the service wait for it. */
function judgeCandidate(turn: Turn, progress: UpdateProgress): void {
  const { state } = turn
  const { version } = progress
  const update = updateAt(state.log, version)
  if (state.update.work?.task.step === 'commit') return
  if (progress.phase !== 'rollingBack') {
    moveUpdate(turn, progress, 'trial')
    const cause = failureOfCandidate(turn, progress)
    if (cause === undefined && update?.release === state.config.instar && updateStopOf(state, version) === undefined)
      return maybeCommit(turn, progress, update.stableMs)
    // A halt shows nothing about the release, so it leaves no cause.
    moveUpdate(turn, progress, 'rollingBack', cause)
  }
  if (state.update.work?.task.step === 'prove') state.update.work = undefined
  maybeStartTask(turn, progress, { step: 'leave', version })
}

function failureOfCandidate(turn: Turn, { version, before }: UpdateProgress): Reason | undefined {
  const { state, now } = turn
  const { host, update, config, startedMonoMs } = state
  const { updateSilenceMs, transformMs } = config.timing
  const elapsedMs = now.monoMs - startedMonoMs
  if (elapsedMs < updateSilenceMs) wakeAtMono(turn, startedMonoMs + updateSilenceMs)
  else if (before?.hadContact === true && !update.hasProof)
    return {
      code: 'trialTimeout',
      words: `it could not sync with another member and fetch from it within ${durationWords(updateSilenceMs)}`
    }
  if (before?.wasServing !== true) return undefined
  // A program may take long for its first start.
  const downMs = host.status === 'down' ? elapsedMs : 0
  if (host.crashes >= 2 || downMs >= (host.failures > 1 ? updateSilenceMs : transformMs))
    return inSentence(
      host.lastError ?? toReason('notStarted', 'it does not start'),
      clause => `the service does not run under it: ${clause}`
    )
  const hasMoreErrors =
    update.calls.errors >= errorsMin && hasRisen(update.calls, before.calls, trialPolicy(state, version))
  return hasMoreErrors
    ? { code: 'errorRate', words: `${errorPercentOf(update.calls)} % of the calls failed under it` }
    : undefined
}

function maybeCommit(turn: Turn, progress: UpdateProgress, stableMs: number): void {
  const { state, now } = turn
  const { version, before } = progress
  const stableMonoMs = (before?.wasServing === true ? state.host.upMonoMs : state.startedMonoMs) + stableMs
  if (before?.hadContact === true && !state.update.hasProof) {
    progress.reason =
      'it must sync with another member and fetch from it, to prove that it could receive its own repair'
    const sources = sourcesOf(turn).filter(({ peer }) => state.asked.has(peer))
    if (sources.length > 0) maybeStartTask(turn, progress, { step: 'prove', version, sources })
  } else if (before?.wasServing === true && state.host.status === 'down') progress.reason = 'the service is starting'
  else if (now.monoMs < stableMonoMs) {
    progress.reason = `its trial must last ${durationWords(stableMs)} before the commit`
    wakeAtMono(turn, stableMonoMs)
  } else maybeStartTask(turn, progress, { step: 'commit', version })
}

/** Lists the connected members, each with a small bundle that it must have: the module of its class. */
function sourcesOf({ state, now }: Turn): Array<{ peer: string; bundle: string }> {
  const { log, neighbours = [], roster } = state
  const members = peersWhere(state, now, 'sources', 0, peer => peer.announcement.served !== undefined)
  return neighbours.flatMap(peer => {
    const announced = members.has(peer) ? roster.get(peer)?.announcement : undefined
    const upgrade = announced && classesAt(log, Math.min(announced.running.version, log.length)).get(announced.class)
    return upgrade === undefined ? [] : { peer, bundle: upgrade.bundle }
  })
}

/** Records the result of an `updateInstar` effect. A task that stops the peer reports only its failure. */
export function updateTaskDone(turn: Turn, id: number, outcome: LoadOutcome): void {
  const { update, config } = turn.state
  if (update.work?.id !== id) return
  const { task } = update.work
  const progress = updateProgressOf(turn, task.version)
  update.work = undefined
  if (outcome.ok) {
    if (task.step === 'rehearse') Object.assign(progress, { isRehearsed: true, cause: undefined })
    if (task.step === 'prove') update.hasProof = true
    if (task.step === 'commit') update.launch = { bundles: update.launch.bundles }
    return
  }
  if (!outcome.transient)
    return moveUpdate(turn, progress, task.step === 'prove' ? 'rollingBack' : 'failed', outcome.cause)
  if (task.step === 'restart') moveUpdate(turn, progress, 'waiting')
  if (progress.phase === 'waiting') progress.cause = outcome.cause
  progress.retryMonoMs = turn.now.monoMs + backoffMs(config.timing, task.step === 'prove' ? 1 : ++progress.attempt)
}
