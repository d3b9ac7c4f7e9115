import {
  chainIdPrefixOf,
  classAtVersion,
  defaultPolicy,
  findClassUpgrade,
  findInstarUpdate,
  findSupersedingVersion,
  isFailurePhase,
  isRepairUnreachable,
  isRevertibleToSnapshot,
  isSwitchingOrOnTrial,
  type LocalPolicy,
  omitUndefined,
  type PolicyOverrides,
  stripFullStop
} from '@instar/formats'
import {
  findHistoryConflict,
  findRemovedFeatureNeededByVersion,
  findVersionToRevert,
  rollbackTargetOf
} from './history.js'
import { isCheckWaivedByOperator, type Halt, type OperatorHold, type PeerState } from './state.js'
import {
  findSupersedingVersionInOwnChannel,
  followedChannel,
  isOffUpgradePath,
  isVersionOfOtherChannel
} from './upgrade-path.js'
import type { JournalEntry } from './journal-entries.js'
import { effectivePolicy } from './policy.js'

/** The reason why this peer must stop working on a version, such as a halt or a fork. The peer must stop even if all upgrade checks pass. */
export interface VersionStopReason {
  readonly phase: 'halted' | 'forked' | 'superseded'
  readonly reason: string
  /** Set if the version is stopped only until the operator approves it. */
  readonly code?: 'approval'
}

/**
 * Returns why this peer must stop working on a version, or undefined if there is no reason. If the version is superseded, that reason takes
 * priority, because the peer skips the version anyway (R4).
 */
export function findReasonToStopVersion(state: Readonly<PeerState>, version: number): VersionStopReason | undefined {
  if (isVersionOfOtherChannel(state, version))
    return {
      phase: 'superseded',
      reason: `it is not on this peer's upgrade path in the channel ${followedChannel(state)}`
    }
  const by = findSupersedingVersionInOwnChannel(state, version)
  if (by !== undefined) return createSupersededStop(by)
  const keptOut = findReasonNotToLoadCode(state, version)
  const local = keptOut === undefined ? undefined : ({ phase: 'halted', reason: keptOut } as const)
  if (local !== undefined && findOperatorRestrictionOnService(state, version)?.scope !== 'unapproved') return local
  // Ask the operator for an approval only if it would help, that is, if no halt or fork also stops the version.
  const question = local && (findHaltOrFork(state, version) ?? ({ ...local, code: 'approval' } as const))
  if (!lacksUpgradePathToRepairVersion(state, version)) return question ?? findHaltOrFork(state, version)
  const revert = findSnapshotRevert(state, version)
  if (revert === undefined && question !== undefined) return question
  const reason = revert?.reason ?? `it has no upgrade from version ${state.running}, which runs here`
  const needsApproval = revert?.isApproved === false && revert.hasSnapshot !== false
  return { phase: 'halted', reason, ...(needsApproval && { code: 'approval' }) }
}

function createSupersededStop(repair: number): VersionStopReason {
  return { phase: 'superseded', reason: `version ${repair} supersedes it` }
}

/** Whether this peer cannot reach `repair`, a version that supersedes bad versions, because `repair` has no upgrade from the running version (§4). */
export function lacksUpgradePathToRepairVersion(
  { log, lineage, running }: Readonly<PeerState>,
  repair: number
): boolean {
  return lineage !== undefined && repair <= log.length && isRepairUnreachable(log, lineage, running, repair)
}

/**
 * Whether this peer may still install a future version. The version must be on the upgrade path. False if the version, or an earlier one on
 * that path, is stopped or has failed.
 *
 * A future version can permit other members to call the service. Those permissions apply only while this function returns true.
 */
export function mayInstallVersion(state: Readonly<PeerState>, version: number): boolean {
  const isClear = (each: number): boolean =>
    (findReasonToStopVersion(state, each) ?? findOperatorRestrictionOnService(state, each)) === undefined &&
    !isFailurePhase(state.versions.get(each)?.phase ?? 'known')
  const ahead = state.log.slice(state.running, version).map(each => each.version)
  return !isOffUpgradePath(state, version) && ahead.every(each => isOffUpgradePath(state, each) || isClear(each))
}

/** Returns why the operator forbids this peer to load any code of the version, or undefined if loading is allowed. */
export function findReasonNotToLoadCode(state: Readonly<PeerState>, version: number): string | undefined {
  const stop = version > state.running ? findOperatorRestrictionOnService(state, version) : undefined
  return stop?.keepsCodeOut === true ? stop.reason : undefined
}

/**
 * Returns the halt order for a version of the service. Returns undefined if the version is an update of Instar itself, because the halt of
 * an update must not block later versions of the service.
 */
export function findHaltOfServiceVersion({ log, halted }: Readonly<PeerState>, version: number): Halt | undefined {
  return findInstarUpdate(log, version) === undefined ? halted.get(version) : undefined
}

/**
 * Returns why this peer must not install an update of Instar: it is superseded, halted or forked. This is the counterpart of `findReasonToStopVersion` for
 * updates.
 */
export function findReasonToStopInstarUpdate(
  state: Readonly<PeerState>,
  version: number
): VersionStopReason | undefined {
  const by = findSupersedingVersion(state.log, version)
  if (by !== undefined) return createSupersededStop(by)
  return findHaltOrFork(state, version, state.halted.get(version))
}

/** Returns the fork or halt that stops this version, or undefined (R20, §6, §4). */
export function findHaltOrFork(
  state: Readonly<PeerState>,
  version: number,
  halt = findHaltOfServiceVersion(state, version)
): VersionStopReason | undefined {
  const forked = Math.min(...[...state.forked].filter(each => each <= version))
  if (Number.isFinite(forked)) {
    const reason = `two valid descriptors of version ${forked} are known: no peer upgrades to it until the root role decides`
    return { phase: 'forked', reason }
  }
  const at = findHistoryConflict(state)
  if (at !== undefined && at <= version) return { phase: 'forked', reason: describeRejectedDescriptor(state, at) }
  if (halt === undefined) return undefined
  return {
    phase: 'halted',
    reason: `version ${version} is halted: ${stripFullStop(halt.reason)}; \`instar resume ${version}\` ends that`
  }
}

/** Explains why the network does not accept this peer's descriptor of a version. */
export function describeRejectedDescriptor({ trusted, decided }: Readonly<PeerState>, version: number): string {
  if (decided.get(version) === 'none') return `the root role has decided that there is no version ${version}`
  if (decided.has(version)) return `the root role has chosen another descriptor for version ${version}`
  return trusted.length < version
    ? `the network has no valid version ${version}`
    : `the network uses another descriptor for version ${version}`
}

/** Returns the error message of a diverged peer. */
export function describeDivergence(state: Readonly<PeerState>, at: number): string {
  return `${describeRejectedDescriptor(state, at)}, and this peer has committed its own; it answers no call at version ${at} or above until you run \`instar peer reset\``
}

/**
 * A signed revert that asks this peer to restore a snapshot of its program's data (§4). The snapshot was taken before the upgrade to the
 * running version.
 */
interface SnapshotRevert {
  /**
   * Whether the operator has approved this specific version. The policy setting `approve` is not enough, because the revert loses writes,
   * and the operator must agree to that explicitly.
   */
  readonly isApproved: boolean
  /** Whether this peer has the snapshot to which the revert returns. Undefined until a host process has listed the state backups. */
  readonly hasSnapshot: boolean | undefined
  /** A sentence fragment that says which data the revert loses. */
  readonly effect: string
  /** A sentence fragment that says what the revert does, or what it waits for. */
  readonly reason: string
}

/**
 * If version `repair` is a revert that makes the running program restore its snapshot, returns the details of that revert. Otherwise
 * returns undefined.
 */
export function findSnapshotRevert(state: Readonly<PeerState>, repair: number): SnapshotRevert | undefined {
  const { log, lineage, running, oldStates, versions } = state
  if (log[repair - 1]?.descriptor.reverts !== 'snapshot' || lineage === undefined) return undefined
  const reverted = findVersionToRevert(state, lineage)
  if (
    reverted === state.joinedAt ||
    isVersionOfOtherChannel(state, repair) ||
    ![running, reverted].every(each => isRepairUnreachable(log, lineage, each, repair))
  )
    return undefined
  const upgrade = findClassUpgrade(log, lineage, reverted)
  if (upgrade === undefined || !isRevertibleToSnapshot(upgrade)) return undefined
  const target = rollbackTargetOf(state, reverted)
  if (findRemovedFeatureNeededByVersion(state, reverted, target) !== undefined) return undefined
  const isApproved = isCheckWaivedByOperator(versions.get(repair), 'question')
  const { codeVersion } = classAtVersion(log, lineage, target)
  const hasSnapshot = oldStates?.some(each => each.version === codeVersion)
  const effect = `it returns to the data from before version ${reverted}, and sets all newer writes aside`
  const wait = isApproved ? '' : `; \`instar peer approve ${repair}\` allows that`
  const reason = hasSnapshot === false ? `this peer has no snapshot from before version ${reverted}` : effect + wait
  return { isApproved, hasSnapshot, effect, reason }
}

// An operator can keep this peer from installing versions in these ways (§1):
// - A hold stops one version.
// - The policy setting `hold` stops all versions.
// - `highestVersion` stops the versions above a number.
// - `keepOut` and `hold: unload` also forbid loading the code of the stopped versions.
// - `ask` stops each version, and forbids loading its code, until the operator approves it.
//
// Only the operator can lift such a restriction. So holds are not stored in a version's progress record, which a rollback, a restore or a
// signed order would reset.

/** A restriction by which the operator keeps this peer from installing a version. It is either a hold (`instar halt --local`) or a policy setting. */
export interface OperatorRestriction {
  /** Which versions the operator has stopped: this version, all versions above a number, all versions, or all unapproved versions. */
  readonly scope: 'version' | 'above' | 'all' | 'unapproved'
  /** Whether the peer loads none of the version's code, even for a rehearsal. */
  readonly keepsCodeOut: boolean
  /** The command that lifts the restriction. */
  readonly command: string
  /** A sentence fragment that describes the restriction, and names the command that lifts it. */
  readonly reason: string
}

/**
 * Returns the operator's restriction that keeps this peer from installing a version of the service or an update of Instar. A restriction is
 * a hold (`instar halt --local`) or a policy setting. If several apply, the most specific one is returned.
 */
export function findOperatorRestriction(
  state: Readonly<PeerState>,
  version: number,
  skipsVersionChecks = false
): OperatorRestriction | undefined {
  const isUnapproved = !skipsVersionChecks && needsOperatorConsent(state, version)
  const { hold, highestVersion = Infinity, keepOut } = effectivePolicy(state)
  const stop = (scope: OperatorRestriction['scope'], words: string, command: string): OperatorRestriction => {
    const keepsCodeOut = keepOut || hold === 'unload' || isUnapproved
    const reason = `${words}${keepsCodeOut ? ', and keeps its code out' : ''}; \`${command}\` ends that`
    return { scope, keepsCodeOut, command, reason }
  }
  if (!skipsVersionChecks && isVersionOnHold(state, version))
    return stop('version', 'an operator has put it on hold', `instar resume --local ${version}`)
  if (version > highestVersion) {
    const words = `the policy of this peer allows no version above ${highestVersion}`
    return stop('above', words, `instar peer policy highest-version ${version}`)
  }
  if (hold) return stop('all', 'an operator has put it on hold with all versions', 'instar resume --local')
  if (!isUnapproved) return undefined
  const command = `instar peer approve ${version}`
  return {
    scope: 'unapproved',
    keepsCodeOut: true,
    command,
    reason: `this peer asks its operator first; \`${command}\` allows it`
  }
}

/**
 * Whether this peer must wait for its operator to approve a version, because the policy setting `ask` is on. A version that contains no new
 * code for this peer needs no approval.
 */
export function needsOperatorConsent(state: Readonly<PeerState>, version: number): boolean {
  const { log, lineage, running } = state
  if (!effectivePolicy(state).ask || version > log.length) return false
  const isUpdate = findInstarUpdate(log, version) !== undefined
  const progress = (isUpdate ? state.update.versions : state.versions).get(version)
  const { phase = 'known' } = progress ?? {}
  // A version that has failed is stopped anyway, so it needs no approval. The peer asks for approval only after the version has been
  // resumed, which clears the failure.
  if (isCheckWaivedByOperator(progress, 'question') || isFailurePhase(phase)) return false
  if (isUpdate) return progress !== undefined && !isSwitchingOrOnTrial(phase)
  if (lineage === undefined) return !state.isWithoutService
  if (version <= running) return false
  const isRevert =
    log[version - 1]?.descriptor.reverts !== undefined && isRepairUnreachable(log, lineage, running, version)
  return isRevert || findClassUpgrade(log, lineage, version) !== undefined
}

/**
 * Returns the operator's restriction that keeps the service from advancing to a version. Unlike `findOperatorRestriction`, this function ignores a
 * hold or a missing approval if the version is an update of Instar. Otherwise, holding back one update would block all later versions of
 * the service.
 */
export function findOperatorRestrictionOnService(
  state: Readonly<PeerState>,
  version: number
): OperatorRestriction | undefined {
  return findOperatorRestriction(state, version, findInstarUpdate(state.log, version) !== undefined)
}

/** Whether the operator has put this specific version on hold. A hold on all versions is ignored here. */
export function isVersionOnHold({ holds, log }: Readonly<PeerState>, version: number): boolean {
  const hold = holds.get(version)
  return hold !== undefined && isSameVersion(hold.chainId, chainIdPrefixOf(log, version))
}

/**
 * Returns a version that the operator has put on hold, and that the switch to `version` would install. Policy settings, such as a hold on
 * all versions, are ignored here, because they do not stop an upgrade that has begun.
 */
export function findHeldVersionOnPath(state: Readonly<PeerState>, version: number): number | undefined {
  return [...state.holds.keys()].find(
    each =>
      each <= version &&
      each > rollbackTargetOf(state, version) &&
      (each === version || !isOffUpgradePath(state, each)) &&
      findOperatorRestrictionOnService(state, each)?.scope === 'version'
  )
}

/**
 * Whether two chain ids identify the same version. Version numbers are not enough, because two versions can share a number after a fork
 * (§6). An undefined chain id matches any other.
 */
function isSameVersion(a: string | undefined, b: string | undefined): boolean {
  return a === undefined || b === undefined || a === b
}

/**
 * Updates `holds`, the versions that the operator has put on hold, from one journal entry. The entry may be about a version that the peer
 * does not know, for example after a restore.
 */
export function applyJournalEntryToHolds(holds: Map<number, OperatorHold>, entry: JournalEntry): void {
  if (entry.type !== 'update' && entry.type !== 'operator') return
  const { version, chainId } = entry
  const word = entry.type === 'operator' ? entry.word : entry.held ? 'hold' : 'resume'
  if (word === 'hold') holds.set(version, { chainId, isUpdate: entry.type === 'update' })
  if (word === 'resume' && isSameVersion(holds.get(version)?.chainId, chainId)) holds.delete(version)
}

/**
 * Returns the entries that add these holds to a journal. A hold on an update of Instar is written as an `update` entry, so that
 * `applyJournalEntryToHolds` can tell it from a hold on a version of the service.
 */
export function holdsToJournalEntries(
  holds: ReadonlyMap<number, OperatorHold>,
  journal: readonly JournalEntry[]
): JournalEntry[] {
  const updates = journal.filter(each => each.type === 'update')
  return [...holds].map(([version, { chainId, isUpdate }]) => {
    if (!isUpdate) return { type: 'operator', word: 'hold', version, ...omitUndefined({ chainId }) }
    const last = updates.findLast(each => each.version === version && each.chainId === chainId)
    const untouched = { phase: 'known', approved: false, goNow: false, passesPause: false } as const
    return { type: 'update', version, chainId: chainId ?? '', ...untouched, ...last, held: true }
  })
}

/**
 * The stored settings with which an operator keeps this peer from installing versions: holds (`instar halt --local`) and the policy. They
 * are stored in the journal and in the configuration file.
 */
export interface StoredOperatorRestrictions {
  readonly journal: readonly JournalEntry[]
  /** The policy that the configuration file sets. */
  readonly policy: Partial<LocalPolicy>
}

/**
 * Preserves the operator's restrictions across a restore or a reset. `present` is the data that the peer has now, and `next` is the data
 * that replaces it. Returns the entries to append to the journal of `next`, so that every version that is stopped now stays stopped.
 *
 * A restore also keeps the other policy settings of `present`. Otherwise the backup could bring back a permission that the operator has
 * since withdrawn.
 */
export function carryOverOperatorRestrictions(
  present: StoredOperatorRestrictions,
  next: StoredOperatorRestrictions
): JournalEntry[] {
  const [mine, theirs] = [loadOperatorRestrictions(present), loadOperatorRestrictions(next)]
  const { hold, highestVersion = Infinity, keepOut, ask, channel } = mine.policy
  const strength = (value: LocalPolicy['hold']): number => [false, true, 'unload'].indexOf(value)
  const stricter: PolicyOverrides = {
    ...(strength(hold) > strength(theirs.policy.hold) && { hold }),
    ...(highestVersion < (theirs.policy.highestVersion ?? Infinity) && { highestVersion }),
    ...(keepOut && !theirs.policy.keepOut && { keepOut }),
    ...(ask && !theirs.policy.ask && { ask }),
    // Keep the current channel. The setting in the restored data could move the peer back to a channel that its operator has left.
    ...(channel !== undefined && channel !== theirs.policy.channel && { channel }),
    ...(mine.overrides.channel === null && { channel: null })
  }
  const stops = Object.entries(theirs.overrides).filter(([name]) => name in { hold, highestVersion, keepOut, ask })
  const isRestore = present.journal.length > 0 && next.journal.length > 0
  const set = { ...(isRestore ? mine : theirs).overrides, ...Object.fromEntries(stops), ...stricter }
  const isSame = JSON.stringify(set) === JSON.stringify(theirs.overrides)
  return [...holdsToJournalEntries(mine.holds, next.journal), ...(isSame ? [] : [{ type: 'policy', set } as const])]
}

function loadOperatorRestrictions({ journal, policy }: StoredOperatorRestrictions) {
  const holds = new Map<number, OperatorHold>()
  for (const entry of journal) applyJournalEntryToHolds(holds, entry)
  const overrides = journal.findLast(each => each.type === 'policy')?.set ?? {}
  const config = { policy: { ...defaultPolicy, ...policy } }
  return { holds, overrides, policy: effectivePolicy({ config, policy: overrides }) }
}
