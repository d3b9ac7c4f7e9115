import { isPaused } from '../../gates/pause.js'
import type { OperatorCommand } from '../../state/journal-entries.js'
import { chainIdPrefix, updateAt } from '../../version-log/version-log.js'
import { isFailurePhase, occupiesLimit } from '../../phase.js'
import { isHeld, lacksConsent } from '../../state/local-stops.js'
import { holdAll } from '../../state/policy.js'
import { stopOf, updateStopOf } from '../../state/stop.js'
import { toUpdateEntry, ensureUpdateProgress } from '../progress/update-progress.js'
import { recordResume } from './stops.js'
import { approveTrial, operatorRollback, rollBack, restartTrialChecks } from '../trial/trial.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { newProgress, type Turn } from '../../state/turn.js'
import { whyInconclusive, isCaught } from '../../hosting/why-inconclusive.js'
import { acceptReplay } from '../../state/replays.js'
import { installationOf, isAhead } from '../../state/terms.js'

/**
 * Applies a command from this peer's operator. Commands override the schedule, but not a halt or the availability limit. They persist
 * across restarts.
 */
export function applyOperatorOrder(turn: Turn, word: OperatorCommand, version: number | undefined): void {
  const { state } = turn
  if (version === undefined) {
    if (word === 'hold' || word === 'resume') holdAll(turn, word === 'hold')
    return
  }
  if (word === 'approve' && lacksConsent(state, version)) return applyOperatorOrder(turn, 'consent', version)
  const wasHeld = isHeld(state, version)
  const isUpdate = updateAt(state.log, version) !== undefined
  const { phase = 'known' } = installationOf(state, version) ?? {}
  // Without the hold, a signed resume would install the version again.
  if (word === 'rollBack' && occupiesLimit(phase)) applyOperatorOrder(turn, 'hold', version)
  if (word === 'hold') state.holds.set(version, { chainId: chainIdPrefix(state.log, version), isUpdate })
  if (word === 'resume') state.holds.delete(version)
  if (isUpdate) {
    const update = ensureUpdateProgress(turn, version)
    obey(turn, update, word, wasHeld)
    turn.entries.push(toUpdateEntry(state, update))
    return
  }
  turn.entries.push({ type: 'operator', word, ...ofVersion(turn, version) })
  const progress = state.versions.get(version)
  if (state.lineage === undefined) foldOrder(state, version, word, turn.now.wallMs)
  else if (progress !== undefined) obey(turn, progress, word, wasHeld)
}

function obey(turn: Turn, progress: VersionProgress, word: OperatorCommand, wasHeld: boolean): void {
  const { state } = turn
  const { version, phase } = progress
  // An approval passes only a pause or an inconclusive result that the operator can know of. An earlier approval does not.
  const isApproval = word === 'approve' || word === 'goNow'
  const isInconclusive = isApproval && whyInconclusive(progress) !== undefined
  if (isInconclusive && isCaught(progress)) acceptReplay(turn, progress)
  else if (isInconclusive && isAhead(state, progress)) applyOperatorOrder(turn, 'passDoubt', version)
  if (isApproval && isPaused(state, progress, turn.now)) applyOperatorOrder(turn, 'passPause', version)
  const endsOnlyHold = wasHeld && isAhead(state, progress) && !isFailurePhase(progress.pastFailure?.phase ?? phase)
  // Discard the result of any running schedule evaluation, because it predates the operator's command.
  state.rosterRevision++
  state.schedulesRestMonoMs = -Infinity
  progress.schedule = undefined
  applyOrder(progress, word)
  if (word === 'approve' || isInconclusive) approveTrial(turn, progress)
  if (word === 'rollBack') rollBack(turn, version, operatorRollback)
  if (word !== 'resume' || endsOnlyHold) return
  // During a rollback, the command asks for another attempt at that rollback.
  if (wasHeld && phase === 'rollingBack') applyOperatorOrder(turn, 'hold', version)
  restartTrialChecks(turn, progress)
  progress.attempt = 0
  progress.retryMonoMs = progress.rehearsal.retryMonoMs = 0
  // A failed version is retried only after a `resume` (§4), and only if it is not halted.
  const stop = progress.isUpdate ? updateStopOf(state, version) : stopOf(state, version)
  if (isAhead(state, progress) && stop === undefined) recordResume(turn, version)
}

/**
 * Stores an operator's command for a version, even if the peer does not know the version yet. Used before the peer joins the network and
 * during journal replay.
 */
export function foldOrder({ versions }: PeerState, version: number, word: OperatorCommand, wallMs: number): void {
  // `PeerState.holds` has these, also for versions that the peer has passed.
  if (word === 'hold' || word === 'resume') return
  const progress = versions.get(version) ?? newProgress(version, 'known', wallMs)
  versions.set(version, progress)
  applyOrder(progress, word)
}

function applyOrder(progress: VersionProgress, word: OperatorCommand): void {
  if (word !== 'hold' && word !== 'resume' && word !== 'rollBack') progress.approval.add(word)
  // The peer rehearses once more. The operator may have removed the cause, and the isolation must then not get the blame.
  if (word === 'passDoubt') Object.assign(progress.rehearsal, { doubt: undefined, retryMonoMs: 0 })
}

/**
 * Returns the version number with its history hash (chain id). After a fork, two versions can share a number, and the hash ties an
 * operator's command to the right one (§6).
 */
function ofVersion({ state }: Turn, version: number): { version: number; chainId?: string } {
  const chainId = chainIdPrefix(state.log, version)
  return chainId === undefined ? { version } : { version, chainId }
}
