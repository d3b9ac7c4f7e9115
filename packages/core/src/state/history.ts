import {
  appendVersion,
  chainIdPrefixOf,
  classAtVersion,
  type ClassLineage,
  computeChainId,
  type Descriptor,
  descriptorHash,
  findClassUpgrade,
  findRemovedFeature,
  findSupersedingVersion,
  isSwitchingPhase,
  listUpgradePathToVersion,
  omitUndefined,
  type Phase,
  previousVersionOnUpgradePath,
  type RemovedFeature,
  type VersionEntry,
  type VersionLog,
  type VersionRef
} from '@instar/formats'
import type { JournalEntry } from './journal-entries.js'
import type { PeerState, VersionProgress } from './state.js'
import {
  createPeerWaitTimes,
  createVersionProgress,
  resetRehearsal,
  setPhase,
  type StepContext
} from './step-context.js'
import { buildChannelField, isVersionSkippedByThisPeer, usesChannels } from './upgrade-path.js'

// A peer keeps two version histories, because authors can fork a version by signing two descriptors for it (§6). `log` is the peer's own
// history, which always contains the running version. `trusted` is the network's history. They differ if the root key holders reject a
// descriptor in `log`, or a key rotation invalidates it.
//
// The peer's reaction depends on its running version:
//
// - The version predates the fork: the peer unloads all rejected versions, and then adopts `trusted`.
// - The version is rejected, but did not change the class: the peer only lowers its version number.
// - The version is rejected and still on trial: the peer rolls back if it can, and then adopts `trusted`.
// - The version is rejected and cannot be rolled back: the peer is *diverged*. It refuses calls to rejected versions and waits for its
//   operator. It does not start, commit or retire any version.
//
// The peer does not store which case applies, but derives it by comparing the two histories.

/** Adds a version to the history of the network. A different descriptor for a known version replaces that version and all later ones. */
export function addTrustedVersion(state: PeerState, descriptor: Descriptor): void {
  const known = state.trusted[descriptor.version - 1]
  if (known?.descriptorHash === descriptorHash(descriptor)) return
  state.trusted = appendVersion(state.trusted.slice(0, descriptor.version - 1), descriptor)
}

/** Creates a progress record in the phase `known` for each new version above the running one. */
export function trackNewVersions(context: StepContext): void {
  const { state } = context
  if (state.lineage === undefined) return
  for (const entry of state.log) {
    if (entry.version <= state.running || state.versions.has(entry.version)) continue
    state.versions.set(entry.version, createVersionProgress(entry.version, 'known', context.now.wallMs))
  }
}

/**
 * Applies the root key holders' choice between two descriptors of a version. If the network's history contains the rejected descriptor,
 * that version and all later ones are removed until the chosen descriptor arrives.
 */
export function applyForkDecision(state: PeerState, version: number, keep: string): void {
  state.decided.set(version, keep)
  state.forked.delete(version)
  const named = state.trusted[version - 1]
  if (named !== undefined && named.descriptorHash !== keep) state.trusted = state.trusted.slice(0, version - 1)
}

/** Returns the first version at which this peer's history contradicts the network's, or undefined if they agree. */
export function findHistoryConflict({ log, trusted, decided }: Readonly<PeerState>): number | undefined {
  if (log === trusted) return undefined
  const common = Math.min(log.length, trusted.length)
  for (let i = 0; i < common; i++) if (log[i]?.descriptorHash !== trusted[i]?.descriptorHash) return i + 1
  // The local history can be longer than the network's. That is a conflict only if the root key holders have rejected the first extra
  // version.
  const next = log[trusted.length]
  const kept = next === undefined ? undefined : decided.get(next.version)
  return kept === undefined || kept === next?.descriptorHash ? undefined : next?.version
}

/**
 * Returns the first version at which this peer is diverged (§6), or undefined. Diverged means that the peer runs a version that the network
 * does not accept, and cannot roll back from it.
 */
export function findDivergedVersion(state: Readonly<PeerState>): number | undefined {
  const at = findHistoryConflict(state)
  if (at === undefined || state.lineage === undefined || state.running < at) return undefined
  if (classAtVersion(state.log, state.lineage, state.running).codeVersion < at) return undefined
  return canRollBackBelow(state, at) ? undefined : at
}

/**
 * Whether the peer can roll back to a version before this one. This is possible only during a trial, or while the peer is already rolling
 * back.
 */
function canRollBackBelow(state: Readonly<PeerState>, at: number): boolean {
  const { running, lineage, log, versions } = state
  const phase: Phase | undefined = versions.get(running)?.phase
  if (lineage === undefined || (phase !== 'trial' && phase !== 'rollingBack')) return false
  return rollbackTargetOf(state, running) < at && findClassUpgrade(log, lineage, running)?.back !== 'none'
}

/** Returns the version that the peer would run after a rollback from this one. */
export function rollbackTargetOf({ versions, joinedAt, walk }: Readonly<PeerState>, version: number): number {
  if (walk?.isBegun === true && walk.to === version) return walk.from
  for (let v = version - 1; v > joinedAt; v--) if (versions.get(v)?.phase !== 'superseded') return v
  return joinedAt
}

/**
 * Returns the version that a revert must roll back: the newest one that has changed this peer's class. The running version can be a later
 * one, such as an update of Instar.
 */
export function findVersionToRevert(state: Readonly<PeerState>, lineage: ClassLineage): number {
  let version = state.running
  while (version > state.joinedAt && findClassUpgrade(state.log, lineage, version) === undefined)
    version = rollbackTargetOf(state, version)
  return version
}

/** The lowest version that this peer can still run. During a trial, this is the version that the peer would roll back to (§13). */
export function lowestRunnableVersion(state: Readonly<PeerState>): number {
  const phase = state.versions.get(state.running)?.phase
  return phase === 'trial' || phase === 'rollingBack' ? rollbackTargetOf(state, state.running) : state.running
}

/** Switches this peer to the network's version history as soon as the peer no longer runs code from a rejected history. */
export function adoptTrustedHistory(context: StepContext): void {
  const { state } = context
  const { log, trusted, lineage } = state
  const at = findHistoryConflict(state)
  if (at === undefined) {
    if (trusted.length >= log.length) state.log = trusted
    return
  }
  if (lineage !== undefined) {
    if (state.running >= at && classAtVersion(log, lineage, state.running).codeVersion < at)
      lowerRunningVersion(context, lineage, at - 1)
    if (!hasUnloadedVersionsFrom(state, at)) return
    cancelMultiVersionUpgrade(context, at)
    // Reset the rejected versions to the phase `known` in the journal. The root key holders may still accept these versions later. Without
    // the reset, a restarted peer would then continue from their old phases.
    for (const { version } of state.versions.values()) if (version >= at) setPhase(context, version, 'known')
  }
  // Delete the progress of the rejected versions, including any approvals that the operator gave before this peer joined. Otherwise an
  // approval would carry over to a different version with the same number.
  for (const version of [...state.versions.keys()]) if (version >= at) state.versions.delete(version)
  state.log = trusted
}

/** Lowers the running version number. The object stays the same, because the abandoned versions did not change its class. */
export function lowerRunningVersion(context: StepContext, { since, className }: ClassLineage, version: number): void {
  const { state, entries } = context
  const chainId = chainIdPrefixOf(state.log, version) ?? ''
  if (version < state.joinedAt) {
    state.joinedAt = version
    entries.push({ type: 'joined', lineage: { since, className }, version, chainId })
  }
  // The peer may already have retired the version to which it returns. It must serve that version again, or it would serve nothing.
  if (state.versions.get(version)?.phase === 'retired') setPhase(context, version, 'committed')
  state.lowest = Math.min(state.lowest, version)
  state.running = version
  entries.push({ type: 'served', low: state.lowest }, { type: 'running', version, chainId })
}

/** Cancels a multi-version upgrade that leads to version `at` or a later one. */
function cancelMultiVersionUpgrade({ state, effects }: StepContext, at: number): void {
  const { walk } = state
  if (walk === undefined || walk.to < at) return
  if (walk.effect !== undefined) effects.push({ effect: 'cancelRehearsal', id: walk.effect })
  state.walk = undefined
}

/**
 * Whether the host has unloaded the code of version `at` and of all later versions. Only then may the peer switch to another version
 * history. Otherwise code from the new history could open the state of an old simulation object, because that state is labelled only with a
 * version number.
 */
function hasUnloadedVersionsFrom({ running, host }: PeerState, at: number): boolean {
  return running < at && (host.goal?.high ?? 0) < at && (host.switching?.goal.high ?? 0) < at
}

/**
 * Returns the version history under which the journal was written: the network's current history, or one that this peer followed earlier.
 *
 * @param others stored descriptors that the network does not accept
 */
export function findVersionLogMatchingJournal(
  trusted: VersionLog,
  others: readonly Descriptor[],
  entries: readonly JournalEntry[]
): VersionLog {
  for (const tip of listPossibleRunningVersions(entries)) {
    if (chainIdPrefixOf(trusted, tip.version) === tip.chainId) return trusted
    const own = rebuildLogUpTo(trusted, others, tip)
    if (own !== undefined) return own
  }
  return trusted
}

/**
 * Returns the versions that the object may be running according to the journal, highest first. An interrupted upgrade leaves several
 * candidates.
 */
function listPossibleRunningVersions(entries: readonly JournalEntry[]): VersionRef[] {
  let running: VersionRef | undefined
  const phases = new Map<number, VersionRef & { phase: Phase }>()
  for (const entry of entries) {
    if (entry.type === 'joined' || entry.type === 'running') running = entry
    if (entry.type === 'phase') phases.set(entry.version, entry)
  }
  if (running === undefined) return []
  const { version } = running
  const underWay = [...phases.values()].filter(each => each.version > version && isSwitchingPhase(each.phase))
  return [...underWay, running].sort((a, b) => b.version - a.version)
}

/** Rebuilds the history that ends at `tip`, by following each descriptor's `previous` link down to version 1. */
function rebuildLogUpTo(trusted: VersionLog, others: readonly Descriptor[], tip: VersionRef): VersionLog | undefined {
  const held = new Map<string, VersionEntry>(trusted.map(each => [each.chainId, each]))
  for (const descriptor of others) {
    const hash = descriptorHash(descriptor)
    const { version, previous } = descriptor
    const id = computeChainId(previous, version, hash)
    if (!held.has(id)) held.set(id, { version, chainId: id, descriptorHash: hash, descriptor })
  }
  let entry = [...held.values()].find(each => each.version === tip.version && each.chainId.startsWith(tip.chainId))
  const path: VersionEntry[] = []
  for (; entry !== undefined; entry = held.get(entry.descriptor.previous)) {
    path.push(entry)
    if (entry.version === 1) return path.reverse()
  }
  return undefined
}

/**
 * Updates `lineage.channel` and `lineage.ran`. `lineage.ran` lists the superseded versions that this object has run (§4), which stay on its
 * upgrade path. A version that this peer has skipped by its own decision also stays on the path, so it is treated as if the object had run
 * it.
 */
export function refreshPeerLineage(state: PeerState): void {
  const { lineage, log, versions, joinedAt, running } = state
  if (lineage === undefined) return
  const ran: number[] = []
  for (let version = joinedAt; version <= Math.min(running, log.length); version++) {
    const isOwn =
      version === joinedAt ||
      versions.get(version)?.phase !== 'superseded' ||
      isVersionSkippedByThisPeer(state, version)
    if (isOwn && (usesChannels(state) || findSupersedingVersion(log, version) !== undefined)) ran.push(version)
  }
  const { channel } = buildChannelField(state)
  if (ran.join() === (lineage.ran ?? []).join() && channel === lineage.channel) return
  const { since, className } = lineage
  state.lineage = { since, className, ...omitUndefined({ ran: ran.length === 0 ? undefined : ran, channel }) }
}

/** Whether this object never served the version, because the version was not on the object's upgrade path (§4). */
export function wasVersionSkipped({ log, lineage, running }: Readonly<PeerState>, version: number): boolean {
  return (
    lineage !== undefined && version < running && !listUpgradePathToVersion(log, lineage, running).includes(version)
  )
}

/** Cancels the rehearsal of a version, and discards the cached decision of its schedule. */
export function cancelRehearsalAndSchedule(context: StepContext, progress: VersionProgress): void {
  if (progress.phase === 'rehearsing' && progress.effect !== undefined)
    context.effects.push({ effect: 'cancelRehearsal', id: progress.effect })
  progress.effect = undefined
  progress.schedule = undefined
  progress.waited = createPeerWaitTimes()
}

/** Returns a version to the phase `known`, and clears the results of earlier attempts. */
export function resetVersionProgress(context: StepContext, progress: VersionProgress): void {
  progress.attempt = 0
  progress.retryMonoMs = 0
  progress.cause = undefined
  resetRehearsal(progress)
  setPhase(context, progress.version, 'known')
}

/**
 * Finds a feature that this peer needs for a version, but that has been removed from Instar. The peer may need the feature to run the
 * version, to upgrade to it, or to roll back from its trial.
 * @param from the version from which the peer upgrades, or to which it rolls back
 */
export function findRemovedFeatureNeededByVersion(
  state: Readonly<PeerState>,
  version: number,
  from?: number
): RemovedFeature | undefined {
  const { log, lineage, running } = state
  if (lineage === undefined) return undefined
  const { upgrade, codeVersion } = classAtVersion(log, lineage, version)
  const before = classAtVersion(
    log,
    lineage,
    from ?? (version > running ? previousVersionOnUpgradePath(log, lineage, version) : lowestRunnableVersion(state))
  )
  return findRemovedFeature(upgrade, before.codeVersion < codeVersion ? before.upgrade : undefined)
}
