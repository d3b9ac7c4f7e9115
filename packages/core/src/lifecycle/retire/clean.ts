import {
  chainIdPrefixOf,
  channelOf,
  classAtVersion,
  classesAtVersion,
  type ClassLineage,
  type ClassUpgrade,
  findClassLineage,
  findLastReleaseWithMigrationStep,
  formatDuration,
  hasChannels,
  isExtension,
  isVersionInChannel,
  listBaselineMigrationSteps,
  listMessageConverterBundles,
  listMissingMigrations,
  listReleasedChannels,
  listUnappliedMigrationSteps,
  listUpgradeBundles,
  migrationStepsAtVersion,
  newestVersionInChannel,
  type OldStateBackup,
  shortenPeerId,
  sourceVersionOf,
  stableChannel,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
import type { Now } from '../../now.js'
import { hasJoined, type PeerState } from '../../state/state.js'
import { allocateEffectId, createVersionProgress, setPhase, type StepContext } from '../../state/step-context.js'
import { listNeededInstarBundles } from '../../hosting/instar-releases.js'
import { findMemberFurthestBehind, hasService, listAdmittedPeers } from '../../roster/entry.js'
import { listPlanBundles } from '../../hosting/goal.js'
import {
  findVersionToRevert,
  lowestRunnableVersion,
  refreshPeerLineage,
  rollbackTargetOf
} from '../../state/history.js'
import { runsStandalone } from '../join.js'
import { followedChannel, isVersionOfOtherChannel } from '../../state/upgrade-path.js'
import { effectivePolicy, setHoldOnAllVersions } from '../../state/policy.js'

/** The bundles and states that a clean-up would keep now. */
export interface RetainedData {
  readonly bundles: NeededBundles
  /** The ids (`generation`) of the state backups to keep. The value is `all` if the host has not listed its backups yet. */
  readonly states: readonly number[] | 'all'
}

/** Returns what a clean-up would keep now, so that a command can show a preview. */
export function previewCleanUp(state: Readonly<PeerState>, now: Now): RetainedData {
  const states = state.oldStates === undefined ? 'all' : retainedStates(state, now.wallMs).map(each => each.generation)
  return { bundles: computeNeededBundles(state, now), states }
}

/** Returns why a clean-up is not possible now, or undefined if it is possible. */
export function findCleanUpBlocker(state: Readonly<PeerState>): string | undefined {
  if (!hasJoined(state)) return 'this peer has not joined its network yet'
  // Do not clean up during a host switch. The switch builds a new state that is not recorded yet, so the clean-up would delete it.
  return state.host.switching === undefined ? undefined : 'its host process is being replaced'
}

/** Removes bundles and old states that nothing needs. This happens regularly, and when the operator asks for it. */
export function maybeCleanUp(context: StepContext): void {
  const { state, now } = context
  const { clean } = state
  if (clean.effect !== undefined || findCleanUpBlocker(state) !== undefined) return
  if (!clean.isAsked && now.monoMs < clean.dueMonoMs) return
  const { isAsked } = clean
  const retainedData = previewCleanUp(state, now)
  const { bundles } = retainedData.bundles
  clean.effect = allocateEffectId(context)
  clean.isAsked = false
  // Mark the removed bundles as absent. If a later step needs such a bundle, the peer checks the disk and fetches the bundle if necessary.
  if (bundles !== 'all')
    for (const [bundle, { status }] of state.bundles)
      if (status === 'ready' && !bundles.has(bundle)) state.bundles.delete(bundle)
  context.effects.push({
    effect: 'clean',
    id: clean.effect,
    bundles: bundles === 'all' ? bundles : [...bundles].sort(),
    states: retainedData.states,
    isAsked
  })
}

export function recordCleanUpDone({ state, now }: StepContext, id: number): void {
  if (state.clean.effect !== id) return
  state.clean.effect = undefined
  state.clean.dueMonoMs = now.monoMs + state.config.timing.cleanEveryMs
}

/** The bundles that the peer must keep. `because` is a clause that tells the operator why. */
interface NeededBundles {
  readonly bundles: ReadonlySet<string> | 'all'
  readonly because: string
}

/**
 * Returns the bundles that any peer may still need (§14): those of the oldest needed version and of all later versions. The oldest needed
 * version is the lowest of:
 *
 * - the versions that this peer runs, serves, can roll back to or can restore
 * - the lowest version that each member can still run (`floor`). Silent and lapsed members are included, because they may return.
 *
 * Bundles of superseded versions in this range are kept too. Another peer may still run such a version, and the root key holders can
 * reverse their decision on a fork.
 */
function computeNeededBundles(state: Readonly<PeerState>, now: Now): NeededBundles {
  const { lineage, log, trusted, host } = state
  const unsure = state.isWithoutService ? undefined : findMissingInformation(state, now)
  if (unsure !== undefined) return { bundles: 'all', because: unsure }
  if (lineage === undefined || state.config.archive)
    return { bundles: 'all', because: 'this peer is an archive: it keeps every bundle' }
  const [first, ...others] = [
    ...listVersionsNeededLocally(state),
    ...listVersionsOfOldStates(state, now),
    ...listVersionsNeededByMembers(state)
  ]
  const lowest = others.reduce((low, each) => (each.version < low.version ? each : low), first)
  const from = classAtVersion(log, lineage, Math.max(lowest.version, lineage.since)).codeVersion
  const needed = new Set(listNeededInstarBundles(state))
  const own = [...log, ...trusted].filter(
    ({ version }) => version >= from && (log !== trusted || !isVersionOfOtherChannel(state, version))
  )
  for (const upgrade of [...own.flatMap(each => each.descriptor.classes), ...listUpgradesNeededByChannels(state)])
    for (const bundle of listUpgradeBundles(upgrade)) needed.add(bundle)
  for (const bundle of listExtendedBundles(log, lowest.version, needed)) needed.add(bundle)
  // A program may store and sync the messages of every earlier contract.
  for (const { bundle } of listMessageConverterBundles(log)) needed.add(bundle)
  // A state cannot be read without the code of its unfinished conversions, however old their versions are.
  for (const { bundle } of host.conversions ?? []) needed.add(bundle)
  for (const { bundles = [] } of retainedStates(state, now.wallMs)) for (const bundle of bundles) needed.add(bundle)
  for (const plan of [host.plan, host.switching?.plan])
    if (plan !== undefined) for (const bundle of listPlanBundles(plan)) needed.add(bundle)
  return { bundles: needed, because: `everything from version ${from} on stays: ${lowest.because}` }
}

/**
 * Returns the bundles with the old contracts that extensions build on. An extension counts if it is above version `lowest`, and its own
 * bundle is in `kept`. A new peer needs these bundles to serve version `lowest`. They must be listed separately, because a repair can
 * extend a version that no peer serves any more.
 */
function listExtendedBundles(log: VersionLog, lowest: number, kept: ReadonlySet<string>): string[] {
  return log
    .slice(lowest)
    .flatMap(({ version, descriptor }) =>
      descriptor.classes
        .filter(each => isExtension(each) && kept.has(each.bundle))
        .flatMap(each => classesAtVersion(log, sourceVersionOf(each, version)).get(each.newClass)?.bundle ?? [])
    )
}

/**
 * Returns the class upgrades that the channels need:
 *
 * - the newest upgrade of each channel
 * - the upgrades on each member's upgrade path
 * - the upgrades with migrations that a member has not run yet
 *
 * Other releases need not be kept, even if one channel stays on an old version.
 */
function listUpgradesNeededByChannels(state: Readonly<PeerState>): ClassUpgrade[] {
  const { log, roster } = state
  if (!hasChannels(log)) return []
  const members = [...roster.values()]
    .filter(each => each.admission.by !== 'nothing' && hasService(each.announcement))
    .map(each => each.announcement)
  const places = [
    { channel: stableChannel, floor: newestVersionInChannel(log, stableChannel) ?? 1 },
    { channel: followedChannel(state), floor: lowestRunnableVersion(state) },
    ...members
  ]
  const newest = listReleasedChannels(log).flatMap(channel => newestVersionInChannel(log, channel) ?? [])
  const lineages = [...classesAtVersion(log, newest[0] ?? 1).keys()].flatMap(name => findClassLineage(log, name) ?? [])
  const distinct = new Map(places.map(each => [`${channelOf(each)} ${each.floor}`, each]))
  return [
    ...newest.flatMap(version => [...classesAtVersion(log, version).values()]),
    ...[...distinct.values()]
      .filter(({ floor }) => floor <= log.length)
      .flatMap(place => {
        const ahead = log
          .slice(place.floor)
          .map(each => each.version)
          .filter(each => isVersionInChannel(log, each, channelOf(place)))
        const missing = lineages.flatMap(lineage => [
          ...listMissingMigrations(log, lineage, place.floor, newest),
          ...[...ahead, ...newest].flatMap(each => listSourcesOfDeletedSteps(state, lineage, place.floor, each))
        ])
        return [
          ...classesAtVersion(log, place.floor).values(),
          ...[...ahead, ...missing].flatMap(each => versionEntryOf(log, each).descriptor.classes)
        ]
      })
  ]
}

/**
 * Returns the earlier releases that contain migration steps which `version` has deleted. Only the steps that data of version `floor` may
 * still need are considered.
 */
function listSourcesOfDeletedSteps(
  { log, halted }: Readonly<PeerState>,
  lineage: ClassLineage,
  floor: number,
  version: number
): number[] {
  const gone = listUnappliedMigrationSteps(
    { ...migrationStepsAtVersion(log, lineage, version), files: {} },
    listBaselineMigrationSteps(migrationStepsAtVersion(log, lineage, floor))
  )
  // Search both with and without the halted releases. If a halted release is resumed, peers will take the migration step from that release again.
  return gone.flatMap(name =>
    [halted, new Set()].flatMap(stopped => findLastReleaseWithMigrationStep(log, lineage, name, version, stopped) || [])
  )
}

/**
 * Describes the old code that this peer keeps only because another member may still need it. The text names that member. Returns undefined
 * if there is no such member.
 */
export function describeCodeKeptForMember(state: Readonly<PeerState>): string | undefined {
  const [lowest] = listVersionsNeededByMembers(state)
  if (lowest === undefined || lowest.version >= state.running - 1) return undefined
  return `the code since version ${lowest.version}, because ${lowest.because}`
}

/** Explains which missing information makes it unsafe to remove bundles. Returns undefined if removal is safe. */
function findMissingInformation(state: Readonly<PeerState>, now: Now): string | undefined {
  if (state.damage !== undefined) return state.damage
  if (!state.started || state.lineage === undefined) return 'this peer has not joined its network yet'
  if (!state.synced && now.monoMs - state.startedMonoMs < bundleRemovalDelayMs(state, now))
    return describeIsolation(state, now)
  if (state.oldStates === undefined) return 'the host process has not listed its old states yet'
  return undefined
}

/** How long a peer postpones removing bundles when it cannot reach any other peer. */
const isolatedGraceMs = 86_400_000

/**
 * Returns how long a peer keeps all bundles if it cannot reach any other peer. The delay is shorter if the peer knows no other peers.
 *
 * After the delay, the peer decides from its stored announcements which bundles to remove. These may be outdated, but that is safe. The
 * lowest version that another peer needs never decreases, so at worst this peer keeps too many bundles.
 */
function bundleRemovalDelayMs(state: Readonly<PeerState>, now: Now): number {
  const knowsNoPeers = runsStandalone(state) && listAdmittedPeers(state, now).length === 0
  return knowsNoPeers ? state.config.timing.unreachableAfterMs : isolatedGraceMs
}

function describeIsolation(state: Readonly<PeerState>, now: Now): string {
  const words = formatDuration(bundleRemovalDelayMs(state, now))
  return `this peer has not reached another one since its start; after ${words} without an answer, it relies on stored announcements`
}

/** A version that some peer may still need, and the reason why. */
interface NeededVersion {
  readonly version: number
  readonly because: string
}

function listVersionsNeededLocally(state: Readonly<PeerState>): [NeededVersion, ...NeededVersion[]] {
  const { running, lowest, host, joinedAt, lineage } = state
  const changed = lineage === undefined ? running : findVersionToRevert(state, lineage)
  const floor = (version: number, because: string): NeededVersion => ({ version, because })
  return [
    floor(running, `this peer runs version ${running}`),
    floor(lowest, `this peer serves calls of version ${lowest}`),
    ...(changed > joinedAt ? [rollbackTargetOf(state, changed)] : []).map(each =>
      floor(each, `version ${each} is the previous version of this peer`)
    ),
    ...[host.goal, host.switching?.goal].flatMap(goal =>
      goal === undefined
        ? []
        : [goal.object, goal.low].map(each => floor(each, `the host process of this peer uses version ${each}`))
    ),
    ...(host.stateVersion === undefined ? [] : [host.stateVersion]).map(each =>
      floor(each, `the state of this peer has version ${each}`)
    )
  ]
}

function listVersionsOfOldStates(state: Readonly<PeerState>, now: Now): NeededVersion[] {
  return retainedStates(state, now.wallMs).map(({ version }) => ({
    version,
    because: `the kept state of version ${version} can be restored`
  }))
}

/** Returns the oldest version that a member of this channel can still run. */
function listVersionsNeededByMembers(state: Readonly<PeerState>): NeededVersion[] {
  const own = [...state.roster.values()].filter(
    each => !hasChannels(state.log) || channelOf(each.announcement) === followedChannel(state)
  )
  const lowest = findMemberFurthestBehind({ roster: own })
  if (lowest === undefined) return []
  const { peer, floor } = lowest.announcement
  return [
    {
      version: floor,
      because: `${shortenPeerId(peer)} may still run version ${floor}, according to its last announcement`
    }
  ]
}

/** Returns the state backups that the operator's policy keeps: the newest ones that fit into the size limit and are not too old. */
function retainedStates(state: Readonly<PeerState>, wallMs: number): readonly OldStateBackup[] {
  const { keepMs, bytesMax } = effectivePolicy(state).oldStates
  const newestFirst = [...(state.oldStates ?? [])].sort((a, b) => b.generation - a.generation)
  const retained: OldStateBackup[] = []
  // During a trial, keep the state from before the upgrade even if it exceeds the size limit.
  const trial = state.versions.get(state.running)
  let bytes = 0
  for (const each of newestFirst) {
    bytes += each.bytes
    const isForTrial = (trial?.phase === 'trial' || trial?.firstStart === 'undone') && each === newestFirst[0]
    if (isForTrial || (bytes <= bytesMax && wallMs - each.sinceMs < keepMs)) retained.push(each)
  }
  return retained
}

/** Explains why an old state cannot be restored now. Returns undefined if a restore is possible. */
export function findRestoreBlocker(
  state: Readonly<PeerState>,
  { version, chainId }: OldStateBackup
): string | undefined {
  const { lineage, versions, running } = state
  if (lineage === undefined) return 'this peer has not joined its network yet'
  if (state.damage !== undefined) return state.damage
  if (chainIdPrefixOf(state.log, version) !== chainId) return `it belongs to version ${version} of another history`
  const phase = versions.get(running)?.phase
  if (phase === 'trial' || phase === 'rollingBack')
    return `version ${running} is ${phase === 'trial' ? 'on trial' : 'rolling back'}: start the peer and wait until that has finished`
  return undefined
}

/**
 * Completes the restore of a state backup, so that the object runs the backup's version again. The peer stops serving earlier versions,
 * because the states of their simulation objects do not match the backup. All upgrades are put on hold until the operator resumes them.
 */
export function completeStateRestore(context: StepContext, lineage: ClassLineage, code: number): void {
  const { state, entries } = context
  const version = versionAfterRestore(state, lineage, code)
  for (const { version: above, approval } of [...state.versions.values()].filter(each => each.version > version)) {
    setPhase(context, above, 'known')
    // Keep the operator's approvals, because the next start would read them from the journal anyway.
    if (approval.size === 0) state.versions.delete(above)
    else state.versions.set(above, { ...createVersionProgress(above, 'known', context.now.wallMs), approval })
  }
  state.restoring = undefined
  state.running = version
  state.lowest = version
  refreshPeerLineage(state)
  entries.push(
    { type: 'running', version, chainId: chainIdPrefixOf(state.log, version) ?? '' },
    { type: 'served', low: version }
  )
  if (version > state.joinedAt && !state.versions.has(version))
    state.versions.set(version, createVersionProgress(version, 'known', context.now.wallMs))
  if (state.versions.has(version)) setPhase(context, version, 'committed')
  setHoldOnAllVersions(context, true)
}

/** Handles a restore that did not take place. The peer continues with its current version. */
export function abortStateRestore({ state, entries }: StepContext): void {
  state.restoring = undefined
  entries.push({ type: 'running', version: state.running, chainId: chainIdPrefixOf(state.log, state.running) ?? '' })
}

/**
 * Returns the version to run after a backup is restored. Several consecutive versions can have the same code as the version that wrote the
 * backup. The result is the newest of them that this peer has already reached.
 */
function versionAfterRestore({ log, running, versions }: PeerState, lineage: ClassLineage, code: number): number {
  let version = code
  const isReached = (each: number): boolean => each <= running && versions.get(each)?.phase !== 'superseded'
  for (let v = code + 1; isReached(v) && classAtVersion(log, lineage, v).codeVersion === code; v++) version = v
  return version
}
