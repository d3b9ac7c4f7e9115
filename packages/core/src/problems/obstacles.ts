// An operator's command that would have no effect fails with a message that names the blocker. A wait that ends by itself is not a blocker.
// So an operator can approve a version before its download, its wave or its maintenance window.

import { badVerdictOf, isCaught, whyInconclusive } from '../hosting/judged-version.js'
import { pendingUpdates } from '../hosting/releases.js'
import { isFailurePhase, isStopped, isSwitching, phaseWords } from '../phase.js'
import { ownWords, inSentence, type Words } from '../reason.js'
import { floorOf, rollbackTargetOf } from '../state/history.js'
import {
  haltOrForkOf,
  heldOnPathTo,
  isHeld,
  localStopOf,
  serviceLocalStopOf,
  snapshotRevertOf,
  stopOf,
  updateStopOf
} from '../state/stop.js'
import { effectivePolicy } from '../state/policy.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { supersederOf, updateAt, upgradeAt } from '../version-log/version-log.js'
import { isOffPath, isOfOtherChannel, ownChannel, supersederHere, usesChannels } from '../state/upgrade-path.js'
import { areSkipsFixed, planSkips, skipReason } from '../state/skips.js'
import { stepPlanOf } from '../state/step-record.js'
import { toClause } from '../words.js'
import { adviceOn, isBlocking, type OperatorOrder, type Problem } from './advice.js'
import { isRevertHalt } from '../old-texts.js'
import { announcedProblems, inconclusiveCode } from './problems.js'

type State = Readonly<PeerState>

/** Builds the message and the advice for a problem of this peer. The advice suggests only commands that the peer would accept now. */
export function adviceHere(state: State, problem: Problem): ReturnType<typeof adviceOn> {
  const halt = state.halted.get(problem.version)
  return adviceOn(problem, {
    log: state.log,
    running: state.running,
    channel: usesChannels(state) && !state.isWithoutService ? ownChannel(state) : undefined,
    stop: halt && (isRevertHalt(halt) ? 'reverted' : 'halted'),
    accepts: ({ order, version }) => order === undefined || obstacleToOrder(state, order, version) === undefined
  })
}

/**
 * Describes an inconclusive rehearsal or trial, with the evidence and the operator's options. The text completes the sentence "The version
 * is …". Returns undefined if the version is not inconclusive.
 */
export function inconclusiveWords(state: State, progress: VersionProgress): Words | undefined {
  const evidence = whyInconclusive(progress)
  if (evidence === undefined) return undefined
  const { next } = adviceHere(state, {
    code: inconclusiveCode(progress),
    version: progress.version
  })
  return inSentence(
    evidence,
    clause => `inconclusive: ${clause}; ${next.charAt(0).toLowerCase()}${toClause(next.slice(1))}`
  )
}

/**
 * Returns why an operator's command would have no effect, as a sentence that says what to do instead. Returns undefined if nothing blocks
 * the command.
 *
 * @param version a version that the peer knows, or undefined for all versions
 */
export function obstacleToOrder(state: State, order: OperatorOrder, version: number | undefined): string | undefined {
  if (version === undefined) return order === 'resume' ? toResumeAll(state) : undefined
  const isForService = state.isWithoutService && !isUpdate(state, version)
  // `hold` and the `resume` of a hold also work for a version of another channel. An operator may hold a version before changing the
  // channel, or end the hold afterwards.
  const isForeign =
    !isUpdate(state, version) &&
    isOfOtherChannel(state, version) &&
    order !== 'hold' &&
    !(order === 'resume' && isHeld(state, version))
  const obstacle = isForeign
    ? `it is not on this peer's upgrade path in the channel ${ownChannel(state)}`
    : isForService
      ? 'this peer has no service'
      : obstacles[order](state, version)
  return obstacle && `Version ${version} cannot be ${participles[order]} here: ${obstacle}.`
}

/** Returns why the operator cannot retire a version, as a sentence that says what to do instead. */
export function obstacleToRetirement(state: State, version: number): string | undefined {
  const refusal = `Version ${version} cannot be retired here`
  if (state.lineage === undefined) return `${refusal}: this peer runs no service.`
  if (version >= state.running) return `${refusal}: this peer runs version ${state.running}; name an older version.`
  if (version < floorOf(state)) return undefined
  return `${refusal}: version ${state.running} is not committed; repeat the command after its trial.`
}

const obstacles = { approve: obstacleToApproval, goNow: toGoNow, hold: toHold, resume: toResume, rollBack: toRollBack }
const participles = { approve: 'approved', goNow: 'approved', hold: 'held', resume: 'resumed', rollBack: 'rolled back' }

/** Returns why the peer would refuse to approve a version on its upgrade path, as a clause. */
export function obstacleToApproval(state: State, version: number): string | undefined {
  if (badVerdictOf(state)?.version === version) return undefined
  if (isInstalled(state, version)) return 'it needs no approval, because this peer has installed or passed it'
  const own = whyStopped(state, version, true)
  if (own !== undefined || isUpdate(state, version) || version === state.running) return own
  if (snapshotRevertOf(state, version)?.hasSnapshot === false)
    return `this peer has no snapshot from before version ${state.running}; ask the authors for a repair`
  // Peers install versions in order (R4), so a stopped earlier version blocks this one. That does not apply to a peer that has not joined
  // yet, because it can start at a later version.
  const first = state.lineage === undefined ? version : state.running + (isOnHeldTrial(state) ? 0 : 1)
  const skips = planSkips(state, version)
  if (skips.has(version)) return `this peer skips it for version ${skips.get(version)}`
  for (let earlier = first; earlier < version; earlier++) {
    if (skips.has(earlier) || isOffPath(state, earlier) || isUpdate(state, earlier)) continue
    const stopped = whyStopped(state, earlier)
    if (stopped === undefined) continue
    const step = stepPlanOf(state, version, each => each === earlier || skips.has(each))?.obstacle
    const noSkip = step === undefined ? '' : `; it cannot skip version ${earlier}, because ${step}`
    return `it waits for version ${earlier}, and ${stopped}${noSkip}`
  }
  return undefined
}

/**
 * `approve --now` fails while a local problem, such as a full disk, blocks the upgrade. If the version is waiting at a closed gate, the
 * command is still accepted, because it opens that gate.
 */
function toGoNow(state: State, version: number): string | undefined {
  const { announcedWithOutput: own } = state
  const skips = planSkips(state, version)
  const onPath = isUpdate(state, version)
    ? own?.updates?.versions.filter(each => each.version === version)
    : own?.versions.filter(each => each.version <= version && !skips.has(each.version))
  const block = onPath
    ?.filter(each => each.wait === undefined)
    .flatMap(announcedProblems)
    .find(each => isBlocking(each.code))
  const words =
    block && `${toClause(ownWords(block.cause ?? 'it is blocked'))}. ${toClause(adviceHere(state, block).next)}`
  return obstacleToApproval(state, version) ?? words
}

function isOnHeldTrial(state: State): boolean {
  return state.versions.get(state.running)?.phase === 'trial' && heldOnPathTo(state, state.running) !== undefined
}

function toHold(state: State, version: number): string | undefined {
  if (!isInstalled(state, version)) return undefined
  if (isUpdate(state, version)) return 'this peer has committed that release of Instar; release another update'
  const { running, versions } = state
  if (versions.get(running)?.phase === 'trial' && version > rollbackTargetOf(state, running))
    return `it is part of the trial of version ${running}; \`instar halt --local ${running}\` rolls that back`
  return 'this peer has committed or passed it, and only a trial rolls back; see `instar revert` and `instar peer restore`'
}

function toRollBack(state: State, version: number): string | undefined {
  const phase = progressAt(state, version)?.phase
  if (isInstalled(state, version)) return toHold(state, version)
  if (phase === 'rollingBack') return undefined
  if (phase !== 'trial') return `it is not on trial; \`instar halt --local ${version}\` holds it`
  if (isUpdate(state, version)) return undefined
  const later = [...state.versions.values()].find(each => each.version > version && isSwitching(each.phase))
  if (later !== undefined) return `version ${later.version} is replacing it`
  if (state.lineage === undefined || upgradeAt(state.log, state.lineage, version)?.back !== 'none') return undefined
  return 'its upgrade has no rollback; publish a version that supersedes it'
}

/**
 * Returns why a `resume` would have no effect. It has an effect if it ends the version's own hold or retries a failure, even if the version
 * stays stopped for another reason.
 */
function toResume(state: State, version: number): string | undefined {
  const { phase = 'known', attempt = 0 } = progressAt(state, version) ?? {}
  if (phase === 'rollingBack')
    return attempt > 0 ? undefined : 'it is being rolled back; repeat the command when that has ended'
  if (isHeld(state, version) || badVerdictOf(state)?.version === version) return undefined
  if (isInstalled(state, version)) return 'this peer has installed or passed it, so there is nothing to resume'
  const progress = state.versions.get(version)
  if (progress?.skippedFor !== undefined)
    return progress.pastFailure && !areSkipsFixed(state) ? undefined : skipReason(progress.skippedFor).words
  if (progress !== undefined && isCaught(progress))
    return whyStopped(state, version) ?? `its rehearsal has caught it; \`instar peer approve ${version}\` accepts that`
  if (!isFailurePhase(phase)) return whyStopped(state, version)
  return (isUpdate(state, version) ? updateStopOf(state, version) : stopOf(state, version))?.reason
}

function toResumeAll(state: State): string | undefined {
  if (effectivePolicy(state).hold) return undefined
  for (const { version } of state.log) {
    const isOver =
      isInstalled(state, version) ||
      (isUpdate(state, version) ? supersederOf(state.log, version) !== undefined : isOffPath(state, version))
    const stopped = isOver ? undefined : (whyStoppedHere(state, version) ?? whyFailed(state, version))
    if (stopped !== undefined)
      return `This peer has no hold on all versions. Version ${version} stays stopped: ${stopped}.`
  }
  return undefined
}

/**
 * Returns why this peer will not install a version until a person acts, for example because of a halt, a hold or a failure.
 * @param isApproved whether to assume that the operator approves the version now
 */
function whyStopped(state: State, version: number, isApproved = false): string | undefined {
  const progress = progressAt(state, version)
  if (isUpdate(state, version) && state.config.updates === undefined)
    return 'this peer has not opted in to updates of Instar; restart it with --set selfUpdate=true'
  const by = supersederHere(state, version)
  if (by !== undefined && progress?.phase !== 'trial') return `version ${by} supersedes it`
  const signed = isUpdate(state, version) ? updateStopOf(state, version) : haltOrForkOf(state, version)
  const unusable = isUpdate(state, version) && progress && isStopped(progress.phase) ? progress.reason : undefined
  const isAnswered = isApproved && localStopOf(state, version)?.scope === 'unapproved'
  return (
    signed?.reason ??
    (isAnswered ? undefined : whyStoppedHere(state, version)) ??
    whyFailed(state, version) ??
    ownWords(unusable)
  )
}

function whyStoppedHere(state: State, version: number): string | undefined {
  if (progressAt(state, version)?.phase !== 'trial') return localStopOf(state, version)?.reason
  const held = heldOnPathTo(state, version)
  return held === undefined ? undefined : serviceLocalStopOf(state, held)?.reason
}

function whyFailed(state: State, version: number): string | undefined {
  const { phase = 'known', attempt = 0 } = progressAt(state, version) ?? {}
  const retry = `\`instar resume --local ${version}\` tries it again`
  if (phase === 'rollingBack')
    return `it has failed here, and ${attempt > 0 ? `so has its rollback; ${retry}` : 'is being rolled back'}`
  return isFailurePhase(phase) ? `it has failed here, and is ${phaseWords(phase)}; ${retry}` : undefined
}

/** Whether the upgrade or update is over, so that no command can stop or speed it up. */
function isInstalled(state: State, version: number): boolean {
  const { running, versions, update } = state
  if (isUpdate(state, version))
    return (
      !pendingUpdates(state).some(each => each.version === version) ||
      (update.work?.task.step === 'commit' && update.work.task.version === version)
    )
  const phase = versions.get(running)?.phase
  return version < running || (version === running && phase !== 'trial' && phase !== 'rollingBack')
}

function isUpdate({ log }: State, version: number): boolean {
  return updateAt(log, version) !== undefined
}

function progressAt(state: State, version: number): VersionProgress | undefined {
  return (isUpdate(state, version) ? state.update.versions : state.versions).get(version)
}
