// An operator's command that would have no effect fails with a message that names the blocker. A wait that ends by itself is not a blocker.
// So an operator can approve a version before its download, its wave or its maintenance window.

import {
  classAtVersion,
  describePhase,
  embedReasonInSentence,
  findClassUpgrade,
  findInstarUpdate,
  findSupersedingVersion,
  isFailurePhase,
  isRevertHalt,
  isStoppedPhase,
  isSwitchingPhase,
  publicTextOf,
  type ReasonOrText,
  stripFullStop
} from '@instar/formats'
import {
  findFailureAfterCommit,
  findInconclusiveReason,
  hasRehearsalFoundRegression
} from '../hosting/monitored-version.js'
import { findUpdateStop, listPendingUpdates } from '../hosting/instar-releases.js'
import { lowestRunnableVersion, rollbackTargetOf } from '../state/history.js'
import {
  findHaltOfServiceVersion,
  findHaltOrFork,
  findHeldVersionOnPath,
  findOperatorRestriction,
  findOperatorRestrictionOnService,
  findReasonToStopInstarUpdate,
  findReasonToStopVersion,
  findSnapshotRevert,
  isVersionOnHold
} from '../state/stop.js'
import { effectivePolicy } from '../state/policy.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import {
  findSupersedingVersionInOwnChannel,
  followedChannel,
  isOffUpgradePath,
  isVersionOfOtherChannel,
  usesChannels
} from '../state/upgrade-path.js'
import { areVersionSkipsFrozen, createSkipReason, planVersionSkips } from '../state/skips.js'
import { planMigrationStepsForPeer } from '../state/applied-migration-steps.js'
import { buildProblemAdvice, isLocalBlockerCode, type OperatorCommandKind, type Problem } from './advice.js'
import { listAnnouncedProblems, toInconclusiveProblemCode } from './problems.js'
import type { Wait } from '../state/wait.js'

type State = Readonly<PeerState>

/** Builds the message and the advice for a problem of this peer. The advice suggests only commands that the peer would accept now. */
export function buildOperatorAdvice(state: State, problem: Problem): ReturnType<typeof buildProblemAdvice> {
  const halt = state.halted.get(problem.version)
  return buildProblemAdvice(problem, {
    log: state.log,
    running: state.running,
    channel: usesChannels(state) && !state.isWithoutService ? followedChannel(state) : undefined,
    stop: halt && (isRevertHalt(halt) ? 'reverted' : 'halted'),
    accepts: ({ order, version }) =>
      order === undefined || findOperatorCommandBlocker(state, order, version) === undefined
  })
}

/**
 * Describes an inconclusive rehearsal or trial, with the evidence and the operator's options. The text completes the sentence "The version
 * is …". Returns undefined if the version is not inconclusive.
 */
export function describeInconclusiveVersion(state: State, progress: VersionProgress): ReasonOrText | undefined {
  const evidence = findInconclusiveReason(progress)
  if (evidence === undefined) return undefined
  const { next } = buildOperatorAdvice(state, {
    code: toInconclusiveProblemCode(progress),
    version: progress.version
  })
  return embedReasonInSentence(evidence, clause => `inconclusive: ${clause}; ${toClause(next)}`)
}

/** Returns the wait for a person's decision on an inconclusive rehearsal or trial. */
export function findInconclusiveWait(state: State, progress: VersionProgress): Wait | undefined {
  const doubt = describeInconclusiveVersion(state, progress)
  return doubt === undefined
    ? undefined
    : { code: 'inconclusive', reason: embedReasonInSentence(doubt, clause => `it is ${clause}`) }
}

/** Explains how a person can unblock a version that waits for an earlier one. Returns undefined if no earlier version needs a person. */
export function explainBlockByEarlierVersion(state: State, version: number): string | undefined {
  const skips = planVersionSkips(state, version)
  for (let earlier = state.running; earlier < version; earlier++) {
    const progress = state.versions.get(earlier)
    if (progress === undefined || progress.phase === 'committed' || isOffUpgradePath(state, earlier)) continue
    if (skips.get(earlier) === version && findApprovalBlocker(state, version) === undefined)
      return `version ${earlier} comes first; \`instar peer approve ${version}\` skips it`
    const hasFailed = isFailurePhase(progress.phase) || progress.trial?.failure !== undefined
    const cause = hasFailed ? 'has failed here' : findHaltOfServiceVersion(state, earlier) && 'is halted'
    if (cause === undefined) continue
    const { next } = buildOperatorAdvice(state, { code: 'blocksLater', version: earlier })
    return `it is blocked by version ${earlier}, which ${cause}; ${toClause(next)}`
  }
  return undefined
}

function toClause(sentence: string): string {
  return sentence.charAt(0).toLowerCase() + stripFullStop(sentence.slice(1))
}

/**
 * Returns why an operator's command would have no effect, as a sentence that says what to do instead. Returns undefined if nothing blocks
 * the command.
 *
 * @param version a version that the peer knows, or undefined for all versions
 */
export function findOperatorCommandBlocker(
  state: State,
  order: OperatorCommandKind,
  version: number | undefined
): string | undefined {
  if (version === undefined) return order === 'resume' ? findResumeAllBlocker(state) : undefined
  const isForService = state.isWithoutService && !isUpdate(state, version)
  // Commands are rejected for a version of another channel, except for `hold` and for a `resume` that ends a hold. An operator may want to
  // hold a version before changing the channel, or to end the hold afterwards.
  const isForeign =
    !isUpdate(state, version) &&
    isVersionOfOtherChannel(state, version) &&
    order !== 'hold' &&
    !(order === 'resume' && isVersionOnHold(state, version))
  const blocker = isForeign
    ? `it is not on this peer's upgrade path in the channel ${followedChannel(state)}`
    : isForService
      ? 'this peer has no service'
      : blockerFinders[order](state, version)
  return blocker && `Version ${version} cannot be ${participles[order]} here: ${blocker}.`
}

/** Returns why the operator cannot retire a version, as a sentence that says what to do instead. */
export function findRetirementBlocker(state: State, version: number): string | undefined {
  const messagePrefix = `Version ${version} cannot be retired here`
  if (state.lineage === undefined) return `${messagePrefix}: this peer runs no service.`
  if (version >= state.running)
    return `${messagePrefix}: this peer runs version ${state.running}; name an older version.`
  if (version < lowestRunnableVersion(state)) return undefined
  return `${messagePrefix}: version ${state.running} is not committed; repeat the command after its trial.`
}

const blockerFinders = {
  approve: findApprovalBlocker,
  goNow: findGoNowBlocker,
  hold: findHoldBlocker,
  resume: findResumeBlocker,
  rollBack: findRollbackBlocker
}
const participles = { approve: 'approved', goNow: 'approved', hold: 'held', resume: 'resumed', rollBack: 'rolled back' }

/** Returns why the peer would refuse to approve a version on its upgrade path, as a clause. */
export function findApprovalBlocker(state: State, version: number): string | undefined {
  if (findFailureAfterCommit(state)?.version === version) return undefined
  if (isInstalled(state, version)) return 'it needs no approval, because this peer has installed or passed it'
  const own = explainStop(state, version, true)
  if (own !== undefined || isUpdate(state, version) || version === state.running) return own
  if (findSnapshotRevert(state, version)?.hasSnapshot === false)
    return `this peer has no snapshot from before version ${state.running}; ask the authors for a repair`
  // Peers install versions in order (R4), so a stopped earlier version blocks this one. A peer that has not joined yet is the exception,
  // because it can start directly at a later version.
  const first = state.lineage === undefined ? version : state.running + (isOnHeldTrial(state) ? 0 : 1)
  const skips = planVersionSkips(state, version)
  if (skips.has(version)) return `this peer skips it for version ${skips.get(version)}`
  for (let earlier = first; earlier < version; earlier++) {
    if (skips.has(earlier) || isOffUpgradePath(state, earlier) || isUpdate(state, earlier)) continue
    const stopped = explainStop(state, earlier)
    if (stopped === undefined) continue
    const step = planMigrationStepsForPeer(state, version, each => each === earlier || skips.has(each))?.obstacle
    const noSkip = step === undefined ? '' : `; it cannot skip version ${earlier}, because ${step}`
    return `it waits for version ${earlier}, and ${stopped}${noSkip}`
  }
  return undefined
}

/**
 * Returns why `approve --now` would have no effect. A local problem, such as a full disk, blocks the command. A closed gate does not block
 * it, because the command opens that gate.
 */
function findGoNowBlocker(state: State, version: number): string | undefined {
  const { announcedWithOutput: own } = state
  const skips = planVersionSkips(state, version)
  const onPath = isUpdate(state, version)
    ? own?.updates?.versions.filter(each => each.version === version)
    : own?.versions.filter(each => each.version <= version && !skips.has(each.version))
  const block = onPath?.flatMap(listAnnouncedProblems).find(each => isLocalBlockerCode(each.code))
  const blockMessage =
    block &&
    `${stripFullStop(publicTextOf(block.cause ?? 'it is blocked'))}. ${stripFullStop(buildOperatorAdvice(state, block).next)}`
  return findApprovalBlocker(state, version) ?? blockMessage
}

function isOnHeldTrial(state: State): boolean {
  return (
    state.versions.get(state.running)?.phase === 'trial' && findHeldVersionOnPath(state, state.running) !== undefined
  )
}

function findHoldBlocker(state: State, version: number): string | undefined {
  return isInstalled(state, version) && !isReplacedReleaseWithAssets(state, version)
    ? explainInstalled(state, version)
    : undefined
}

/** Whether open pages may still load the assets of an earlier release. A hold on that release ends this. */
function isReplacedReleaseWithAssets(state: State, version: number): boolean {
  const { log, lineage, running, versions } = state
  if (lineage === undefined || version < lineage.since || version >= running) return false
  if (versions.get(running)?.phase === 'trial' && version > rollbackTargetOf(state, running)) return false
  const { codeVersion, upgrade } = classAtVersion(log, lineage, version)
  const isReplaced = codeVersion === version && version < classAtVersion(log, lineage, running).codeVersion
  return isReplaced && upgrade.uses?.includes('assets') === true
}

function explainInstalled(state: State, version: number): string {
  if (isUpdate(state, version)) return 'this peer has committed that release of Instar; release another update'
  const { running, versions } = state
  if (versions.get(running)?.phase === 'trial' && version > rollbackTargetOf(state, running))
    return `it is part of the trial of version ${running}; \`instar halt --local ${running}\` rolls that back`
  return 'this peer has committed or passed it, and only a trial rolls back; see `instar revert` and `instar peer restore`'
}

function findRollbackBlocker(state: State, version: number): string | undefined {
  const phase = findProgress(state, version)?.phase
  if (isInstalled(state, version)) return explainInstalled(state, version)
  if (phase === 'rollingBack') return undefined
  if (phase !== 'trial') return `it is not on trial; \`instar halt --local ${version}\` holds it`
  if (isUpdate(state, version)) return undefined
  const later = [...state.versions.values()].find(each => each.version > version && isSwitchingPhase(each.phase))
  if (later !== undefined) return `version ${later.version} is replacing it`
  if (state.lineage === undefined || findClassUpgrade(state.log, state.lineage, version)?.back !== 'none')
    return undefined
  return 'its upgrade has no rollback; publish a version that supersedes it'
}

/**
 * Returns why a `resume` would have no effect, or undefined if it would have one. Ending the operator's hold on the version counts as an
 * effect, and so does retrying the version after a failure. Both count even if the version then stays stopped for another reason.
 */
function findResumeBlocker(state: State, version: number): string | undefined {
  const { phase = 'known', attempt = 0 } = findProgress(state, version) ?? {}
  if (phase === 'rollingBack')
    return attempt > 0 ? undefined : 'it is being rolled back; repeat the command when that has ended'
  if (isVersionOnHold(state, version) || findFailureAfterCommit(state)?.version === version) return undefined
  if (isInstalled(state, version)) return 'this peer has installed or passed it, so there is nothing to resume'
  const progress = state.versions.get(version)
  if (progress?.skippedFor !== undefined)
    return progress.pastFailure && !areVersionSkipsFrozen(state)
      ? undefined
      : createSkipReason(progress.skippedFor).words
  if (progress !== undefined && hasRehearsalFoundRegression(progress))
    return explainStop(state, version) ?? `its rehearsal has caught it; \`instar peer approve ${version}\` accepts that`
  if (!isFailurePhase(phase)) return explainStop(state, version)
  return (
    isUpdate(state, version) ? findReasonToStopInstarUpdate(state, version) : findReasonToStopVersion(state, version)
  )?.reason
}

function findResumeAllBlocker(state: State): string | undefined {
  if (effectivePolicy(state).hold) return undefined
  for (const { version } of state.log) {
    const isOver =
      isInstalled(state, version) ||
      (isUpdate(state, version)
        ? findSupersedingVersion(state.log, version) !== undefined
        : isOffUpgradePath(state, version))
    const stopped = isOver ? undefined : (explainLocalStop(state, version) ?? explainFailure(state, version))
    if (stopped !== undefined)
      return `This peer has no hold on all versions. Version ${version} stays stopped: ${stopped}.`
  }
  return undefined
}

/**
 * Returns why this peer will not install a version until a person acts, for example because of a halt, a hold or a failure.
 * @param isApproved whether to assume that the operator approves the version now
 */
function explainStop(state: State, version: number, isApproved = false): string | undefined {
  const progress = findProgress(state, version)
  if (isUpdate(state, version) && state.config.updates === undefined)
    return 'this peer has not opted in to updates of Instar; restart it with --set selfUpdate=true'
  const by = findSupersedingVersionInOwnChannel(state, version)
  if (by !== undefined && progress?.phase !== 'trial') return `version ${by} supersedes it`
  const signed = isUpdate(state, version)
    ? findReasonToStopInstarUpdate(state, version)
    : findHaltOrFork(state, version)
  const unusable =
    isUpdate(state, version) && progress && isStoppedPhase(progress.phase) ? findUpdateStop(state, version) : undefined
  const isWaivedByApproval = isApproved && findOperatorRestriction(state, version)?.scope === 'unapproved'
  return (
    signed?.reason ??
    (isWaivedByApproval ? undefined : explainLocalStop(state, version)) ??
    explainFailure(state, version) ??
    unusable?.reason
  )
}

function explainLocalStop(state: State, version: number): string | undefined {
  if (findProgress(state, version)?.phase !== 'trial') return findOperatorRestriction(state, version)?.reason
  const held = findHeldVersionOnPath(state, version)
  return held === undefined ? undefined : findOperatorRestrictionOnService(state, held)?.reason
}

function explainFailure(state: State, version: number): string | undefined {
  const { phase = 'known', attempt = 0 } = findProgress(state, version) ?? {}
  const retry = `\`instar resume --local ${version}\` tries it again`
  if (phase === 'rollingBack')
    return `it has failed here, and ${attempt > 0 ? `so has its rollback; ${retry}` : 'is being rolled back'}`
  return isFailurePhase(phase) ? `it has failed here, and is ${describePhase(phase)}; ${retry}` : undefined
}

/** Whether the upgrade or update has finished, so that no command can stop it or speed it up. */
function isInstalled(state: State, version: number): boolean {
  const { running, versions, update } = state
  if (isUpdate(state, version))
    return (
      !listPendingUpdates(state).some(each => each.version === version) ||
      (update.work?.task.step === 'commit' && update.work.task.version === version)
    )
  const phase = versions.get(running)?.phase
  return version < running || (version === running && phase !== 'trial' && phase !== 'rollingBack')
}

function isUpdate({ log }: State, version: number): boolean {
  return findInstarUpdate(log, version) !== undefined
}

function findProgress(state: State, version: number): VersionProgress | undefined {
  return (isUpdate(state, version) ? state.update.versions : state.versions).get(version)
}
