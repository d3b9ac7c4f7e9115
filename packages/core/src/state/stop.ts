import { toClause } from '../words.js'
import { supersederOf, updateAt } from '../version-log/version-log.js'
import { conflictAt } from './history.js'
import { serviceLocalStopOf } from './local-stops.js'
import { snapshotRevertOf } from './snapshot-revert.js'
import type { Halt, PeerState } from './state.js'
import { lacksUpgrade } from '../version-log/layout.js'
import { isOffPath, isOfOtherChannel, ownChannel, supersederHere } from './upgrade-path.js'
import { isFailurePhase } from '../phase.js'

/** The reason why this peer must stop working on a version, such as a halt or a fork. It applies even if all upgrade checks pass. */
export interface Stop {
  readonly phase: 'halted' | 'forked' | 'superseded'
  readonly rule: string
  readonly reason: string
  /** Set if an approval of the operator would end the stop. */
  readonly code?: 'approval'
}

/**
 * Returns why this peer must stop working on a version, or undefined if there is no reason. `superseded` takes priority over other reasons,
 * because the peer skips a superseded version anyway (R4).
 */
export function stopOf(state: Readonly<PeerState>, version: number): Stop | undefined {
  if (isOfOtherChannel(state, version))
    return {
      phase: 'superseded',
      rule: '§4',
      reason: `it is not on this peer's upgrade path in the channel ${ownChannel(state)}`
    }
  const by = supersederHere(state, version)
  if (by !== undefined) return supersededBy(by)
  const keptOut = keptOutReason(state, version)
  const local = keptOut === undefined ? undefined : ({ phase: 'halted', rule: '§1', reason: keptOut } as const)
  if (local !== undefined && serviceLocalStopOf(state, version)?.scope !== 'unapproved') return local
  // The peer asks its operator only if an approval would help.
  const question = local && (haltOrForkOf(state, version) ?? ({ ...local, code: 'approval' } as const))
  if (!isLeftBehind(state, version)) return question ?? haltOrForkOf(state, version)
  const revert = snapshotRevertOf(state, version)
  if (revert === undefined && question !== undefined) return question
  const reason = revert?.reason ?? `it has no upgrade from version ${state.running}, which runs here`
  const needsApproval = revert?.isApproved === false && revert.hasSnapshot !== false
  return { phase: 'halted', rule: '§4', reason, ...(needsApproval && { code: 'approval' }) }
}

function supersededBy(repair: number): Stop {
  return { phase: 'superseded', rule: '§4', reason: `version ${repair} supersedes it` }
}

/** Whether a repair has no upgrade from the version that this peer runs (§4). */
export function isLeftBehind({ log, lineage, running }: Readonly<PeerState>, repair: number): boolean {
  return lineage !== undefined && repair <= log.length && lacksUpgrade(log, lineage, running, repair)
}

/** Whether a later version is on this peer's upgrade path, and no stop or failure lies before its upgrade. Only then may it open the service to members. */
export function mayInstall(state: Readonly<PeerState>, version: number): boolean {
  const isClear = (each: number): boolean =>
    (stopOf(state, each) ?? serviceLocalStopOf(state, each)) === undefined &&
    !isFailurePhase(state.versions.get(each)?.phase ?? 'known')
  const ahead = state.log.slice(state.running, version).map(each => each.version)
  return !isOffPath(state, version) && ahead.every(each => isOffPath(state, each) || isClear(each))
}

/** Returns why the operator forbids this peer to load any code of the version, if so. */
export function keptOutReason(state: Readonly<PeerState>, version: number): string | undefined {
  const stop = version > state.running ? serviceLocalStopOf(state, version) : undefined
  return stop?.keepsCodeOut === true ? stop.reason : undefined
}

/** Returns the halt of a version of the service. A peer passes a halted update of Instar, which would otherwise block all later versions. */
export function serviceHaltOf({ log, halted }: Readonly<PeerState>, version: number): Halt | undefined {
  return updateAt(log, version) === undefined ? halted.get(version) : undefined
}

/** Like `stopOf`, for the installation of an update of Instar. */
export function updateStopOf(state: Readonly<PeerState>, version: number): Stop | undefined {
  const by = supersederOf(state.log, version)
  if (by !== undefined) return supersededBy(by)
  return haltOrForkOf(state, version, state.halted.get(version))
}

/** Returns the fork or halt that stops this version, or undefined (R20, §6, §4). */
export function haltOrForkOf(
  state: Readonly<PeerState>,
  version: number,
  halt = serviceHaltOf(state, version)
): Stop | undefined {
  const forked = Math.min(...[...state.forked].filter(each => each <= version))
  if (Number.isFinite(forked)) {
    const reason = `two valid descriptors of version ${forked} are known: no peer upgrades to it until the root role decides`
    return { phase: 'forked', rule: 'R20', reason }
  }
  const at = conflictAt(state)
  if (at !== undefined && at <= version) return { phase: 'forked', rule: '§6', reason: decisionWords(state, at) }
  if (halt === undefined) return undefined
  return {
    phase: 'halted',
    rule: '§4',
    reason: `version ${version} is halted: ${toClause(halt.reason)}; \`instar resume ${version}\` ends that`
  }
}

/** Explains why the network does not accept this peer's descriptor of a version. */
export function decisionWords({ trusted, decided }: Readonly<PeerState>, version: number): string {
  if (decided.get(version) === 'none') return `the root role has decided that there is no version ${version}`
  if (decided.has(version)) return `the root role has chosen another descriptor for version ${version}`
  return trusted.length < version
    ? `the network has no valid version ${version}`
    : `the network uses another descriptor for version ${version}`
}

/** Returns the error message of a diverged peer, which has committed a version that the network does not accept. */
export function divergedWords(state: Readonly<PeerState>, at: number): string {
  return `${decisionWords(state, at)}, and this peer has committed its own; it answers no call at version ${at} or above until you run \`instar peer reset\``
}
