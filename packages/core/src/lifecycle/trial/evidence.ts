import { isTimerCaller } from '../../call/timer-caller.js'
import type { HealthPolicy } from '../../descriptor/health.js'
import { isAdmitted } from '../../roster/entry.js'
import { isVouchedFor } from '../../roster/vouched.js'
import type { CausedBy, HostExited, Now } from '../input.js'
import type { PeerState, VersionProgress } from '../state.js'
import type { Turn } from '../turn.js'
import { isSuspect, newlyFailing, ofDirect } from './error-rate.js'
import type { TrialWatch } from './health.js'

// When a peer announces that a version has failed, that report can stop the upgrade at all peers (§1). But anyone can call a peer, and a
// malicious caller must not be able to stop an upgrade, even with many identities.
//
// So a peer blames the version for failures during calls only if several trusted callers have triggered them (decision 59). A caller is
// trusted ("vouched") if it has a certificate or the local operator has listed it.

/** How many trusted callers must trigger a failure before it counts as evidence against the version. */
const witnessesMin = 2

/** Whether a caller is trusted: it has a valid certificate, the operator has listed it, or it is this peer itself. */
export function isVouchedCaller(state: Readonly<PeerState>, caller: string, now: Now): boolean {
  if (caller === state.config.peer) return true
  const entry = state.roster.get(caller)
  return entry !== undefined && isAdmitted(state, entry, now) && isVouchedFor(state.config, entry)
}

/**
 * Whether a direct call of the named caller has certainly caused a failure. Forwarded calls and timers are not direct, because their input
 * can come from a stranger (decision 113).
 */
export function isByDirectCall(by: CausedBy): by is Exclude<CausedBy, 'unknown'> {
  return by !== 'unknown' && by.isForwarded !== true && by.isUncertain !== true && !isTimerCaller(by.caller)
}

/** Whether a caller that is not trusted may have caused a crash. `by` is the result of {@link causeOnTrial}. */
export function mayBeByStranger({ state, now }: Turn, by: CausedBy | undefined): boolean {
  if (by === undefined) return false
  return !isByDirectCall(by) || !isVouchedCaller(state, by.caller, now)
}

/** Whether a failure is evidence against the version, so that this peer announces it. Also records the caller if it is trusted. */
export function isEvidence(
  { state, now }: Turn,
  { witnesses }: VersionProgress,
  { by, mayBeByStrangers }: Pick<HostExited, 'by' | 'mayBeByStrangers'>
): boolean {
  if (by === undefined) return true
  if (!isByDirectCall(by) || mayBeByStrangers === true) return false
  if (by.caller === state.config.peer) return true
  if (isVouchedCaller(state, by.caller, now)) witnesses.add(by.caller)
  return witnesses.size >= witnessesMin
}

/**
 * Like {@link isEvidence}, but also counts calls that may have failed because of a stranger's input. Such failures make this peer
 * give up the version, but must not stop other peers (decision 115).
 */
export function isLocalEvidence(
  { state, now }: Turn,
  { possibleWitnesses }: VersionProgress,
  by: CausedBy | undefined
): boolean {
  if (by === undefined || !isByDirectCall(by) || !isVouchedCaller(state, by.caller, now)) return false
  return possibleWitnesses.add(by.caller).size >= witnessesMin
}

/** Returns what a trial records as the cause of a crash. If an untrusted caller may have caused the crash, it is never evidence. */
export function causeOnTrial({ by, mayBeByStrangers }: HostExited): CausedBy | undefined {
  if (mayBeByStrangers !== true) return by
  return typeof by === 'object' ? { ...by, isUncertain: true } : 'unknown'
}

/**
 * Whether a failure during the trial can be blamed on the version. Any one of these is enough: a crash while no call was running, enough
 * missed probes that other callers cannot have delayed, or failed direct calls of several trusted callers. Errors count only if the
 * peer has measured enough direct calls of trusted callers, both before the upgrade and during the trial.
 */
export function hasTrialEvidence({ state, now }: Turn, watch: TrialWatch, policy: HealthPolicy): boolean {
  const { crashes, probes, crashedBefore } = watch
  // Crashes and missed probes prove nothing if the previous version may have had them too.
  if (crashes.isOutsideCalls && !crashedBefore) return true
  if (probes.missed >= (policy.probe?.missesMax ?? Infinity) && !probes.isUncertain && probes.areMissesNew) return true
  // Use only the direct calls of trusted callers, also for the baseline. A stranger can add to all other calls.
  const direct = ofDirect(watch)
  const suspects = isSuspect(direct, policy) ? newlyFailing(direct, policy) : []
  // The failing callers alone must have made `minCalls` calls.
  const failing = suspects.reduce((sum, { calls }) => sum + calls, 0) >= policy.minCalls ? suspects : []
  const callers = new Set([...(crashedBefore ? [] : crashes.witnesses), ...failing.map(({ caller }) => caller)])
  return [...callers].filter(caller => isVouchedCaller(state, caller, now)).length >= witnessesMin
}

/**
 * Whether the call was addressed to the failed version, or to a version that depends on the failed one. If so, the peer refuses such calls
 * from now on. If not, the failed code merely observed a call to another version, and that call must still be answered (P2).
 *
 * @param failed the contract revision whose code failed
 * @param object the contract revision of the object
 */
export function wasAddressedToFailedVersion(by: CausedBy | undefined, failed: number, object: number): boolean {
  if (by === undefined || by === 'unknown') return false
  return failed > object ? by.revision >= failed : by.revision <= failed
}
