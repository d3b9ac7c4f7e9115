import type { Now } from '../../now.js'
import { hasJoined, type PeerState } from '../../state/state.js'
import { newProgress, nextEffectId, setPhase, type Turn } from '../../state/turn.js'
import { bundlesOfUpgrade, isExtension, type ClassUpgrade } from '../../descriptor/descriptor.js'
import { sourceVersionOf } from '../../descriptor/source-versions.js'
import { neededReleases } from '../../hosting/releases.js'
import { durationWords, shortPeer } from '../../words.js'
import { admittedPeers, hasService, memberFurthestBehind } from '../../roster/entry.js'
import {
  chainIdPrefix,
  channelsOfLog,
  classAt,
  classesAt,
  entryOf,
  findLineage,
  hasChannels,
  newestOf,
  type Lineage,
  type VersionLog
} from '../../version-log/version-log.js'
import { bundlesOf } from '../../hosting/goal.js'
import { floorOf, rollbackTargetOf, updateRanVersions } from '../../state/history.js'
import { isAlone } from '../join.js'
import { belongsTo, channelOf, missingMigrations } from '../../version-log/channels.js'
import { isOfOtherChannel, ownChannel } from '../../state/upgrade-path.js'
import { stableChannel } from '../../descriptor/channel-name.js'
import { leastRecord, missingSteps } from '../../descriptor/steps.js'
import { lastReleaseWith, stepsAt } from '../../version-log/steps.js'
import type { OldState } from '../../state/host-state.js'
import { effectivePolicy, holdAll } from '../../state/policy.js'

/** The bundles and states that a clean-up would keep now. */
export interface Staying {
  readonly bundles: NeededBundles
  /** The generation numbers of the old states to keep, or `all` if the host has not listed its old states yet. */
  readonly states: readonly number[] | 'all'
}

/** Returns what a clean-up would keep now, so that a command can show a preview. */
export function previewCleanUp(state: Readonly<PeerState>, now: Now): Staying {
  const states = state.oldStates === undefined ? 'all' : retainedStates(state, now.wallMs).map(each => each.generation)
  return { bundles: neededBundles(state, now), states }
}

/** Returns why a clean-up is not possible now, or undefined if it is possible. */
export function whyNotCleaned(state: Readonly<PeerState>): string | undefined {
  if (!hasJoined(state)) return 'this peer has not joined its network yet'
  // Do not clean up during a host switch. The switch builds a new state that is not recorded yet, so the clean-up would delete it.
  return state.host.switching === undefined ? undefined : 'its host process is being replaced'
}

/** Removes bundles and old states that nothing needs. This happens regularly, and when the operator asks for it. */
export function cleanUp(turn: Turn): void {
  const { state, now } = turn
  const { clean } = state
  if (clean.effect !== undefined || whyNotCleaned(state) !== undefined) return
  if (!clean.isAsked && now.monoMs < clean.dueMonoMs) return
  const { isAsked } = clean
  const stays = previewCleanUp(state, now)
  const { bundles } = stays.bundles
  clean.effect = nextEffectId(turn)
  clean.isAsked = false
  // Mark the removed bundles as absent. If a later step needs such a bundle, the peer checks the disk and fetches the bundle if necessary.
  if (bundles !== 'all')
    for (const [bundle, { status }] of state.bundles)
      if (status === 'ready' && !bundles.has(bundle)) state.bundles.delete(bundle)
  turn.effects.push({
    effect: 'clean',
    id: clean.effect,
    bundles: bundles === 'all' ? bundles : [...bundles].sort(),
    states: stays.states,
    isAsked
  })
}

export function cleaned({ state, now }: Turn, id: number): void {
  if (state.clean.effect !== id) return
  state.clean.effect = undefined
  state.clean.dueMonoMs = now.monoMs + state.config.timing.cleanEveryMs
}

/** The bundles that the peer must keep. `because` gives the operator the reason, as a part of a sentence. */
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
function neededBundles(state: Readonly<PeerState>, now: Now): NeededBundles {
  const { lineage, log, trusted, host } = state
  const unsure = state.isWithoutService ? undefined : whyUnsure(state, now)
  if (unsure !== undefined) return { bundles: 'all', because: unsure }
  if (lineage === undefined || state.config.archive)
    return { bundles: 'all', because: 'this peer is an archive: it keeps every bundle' }
  const [first, ...others] = [...ownFloors(state), ...stateFloors(state, now), ...memberFloors(state)]
  const lowest = others.reduce((low, each) => (each.version < low.version ? each : low), first)
  const from = classAt(log, lineage, Math.max(lowest.version, lineage.since)).codeVersion
  const needed = new Set(neededReleases(state))
  const own = [...log, ...trusted].filter(
    ({ version }) => version >= from && (log !== trusted || !isOfOtherChannel(state, version))
  )
  for (const upgrade of [...own.flatMap(each => each.descriptor.classes), ...neededByChannels(state)])
    for (const bundle of bundlesOfUpgrade(upgrade)) needed.add(bundle)
  for (const bundle of listExtendedBundles(log, lowest.version, needed)) needed.add(bundle)
  for (const plan of [host.plan, host.switching?.plan])
    if (plan !== undefined) for (const bundle of bundlesOf(plan)) needed.add(bundle)
  return { bundles: needed, because: `everything from version ${from} on stays: ${lowest.because}` }
}

/**
 * Returns the bundles with the old contracts of the kept extensions above version `lowest`. A newcomer needs them to serve that version. The
 * source of a repair can be older than all versions that peers still serve.
 */
function listExtendedBundles(log: VersionLog, lowest: number, kept: ReadonlySet<string>): string[] {
  return log
    .slice(lowest)
    .flatMap(({ version, descriptor }) =>
      descriptor.classes
        .filter(each => isExtension(each) && kept.has(each.bundle))
        .flatMap(each => classesAt(log, sourceVersionOf(each, version)).get(each.newClass)?.bundle ?? [])
    )
}

/**
 * Returns the class upgrades that the channels need: the newest of each channel, the upgrade paths of their members, and the releases with
 * migrations that a member lacks. So a channel that stays on an old version does not keep all releases of the other channels.
 */
function neededByChannels(state: Readonly<PeerState>): ClassUpgrade[] {
  const { log, roster } = state
  if (!hasChannels(log)) return []
  const members = [...roster.values()]
    .filter(each => each.admission.by !== 'nothing' && hasService(each.announcement))
    .map(each => each.announcement)
  const places = [
    { channel: stableChannel, floor: newestOf(log, stableChannel) ?? 1 },
    { channel: ownChannel(state), floor: floorOf(state) },
    ...members
  ]
  const newest = channelsOfLog(log).flatMap(channel => newestOf(log, channel) ?? [])
  const lineages = [...classesAt(log, newest[0] ?? 1).keys()].flatMap(name => findLineage(log, name) ?? [])
  const distinct = new Map(places.map(each => [`${channelOf(each)} ${each.floor}`, each]))
  return [
    ...newest.flatMap(version => [...classesAt(log, version).values()]),
    ...[...distinct.values()]
      .filter(({ floor }) => floor <= log.length)
      .flatMap(place => {
        const ahead = log
          .slice(place.floor)
          .map(each => each.version)
          .filter(each => belongsTo(log, each, channelOf(place)))
        const missing = lineages.flatMap(lineage => [
          ...missingMigrations(log, lineage, place.floor, newest),
          ...[...ahead, ...newest].flatMap(each => releasesWithGoneSteps(state, lineage, place.floor, each))
        ])
        return [
          ...classesAt(log, place.floor).values(),
          ...[...ahead, ...missing].flatMap(each => entryOf(log, each).descriptor.classes)
        ]
      })
  ]
}

/**
 * Returns the earlier releases that contain the migration steps which data of version `floor` still needs, but whose files `version` no
 * longer has.
 */
function releasesWithGoneSteps(
  { log, halted }: Readonly<PeerState>,
  lineage: Lineage,
  floor: number,
  version: number
): number[] {
  const gone = missingSteps({ ...stepsAt(log, lineage, version), files: {} }, leastRecord(stepsAt(log, lineage, floor)))
  // Also keep a halted release, because after a resume it supplies the step again.
  return gone.flatMap(name =>
    [halted, new Set()].flatMap(stopped => lastReleaseWith(log, lineage, name, version, stopped) || [])
  )
}

/** Describes the old code that this peer keeps only for another member, and names that member. Undefined if there is no such member. */
export function keptForMember(state: Readonly<PeerState>): string | undefined {
  const [lowest] = memberFloors(state)
  if (lowest === undefined || lowest.version >= state.running - 1) return undefined
  return `the code since version ${lowest.version}, because ${lowest.because}`
}

/** Explains which missing information makes it unsafe to remove bundles. Returns undefined if removal is safe. */
function whyUnsure(state: Readonly<PeerState>, now: Now): string | undefined {
  if (state.damage !== undefined) return state.damage
  if (!state.started || state.lineage === undefined) return 'this peer has not joined its network yet'
  if (!state.synced && now.monoMs - state.startedMonoMs < patienceMs(state, now)) return unanswered(state, now)
  if (state.oldStates === undefined) return 'the host process has not listed its old states yet'
  return undefined
}

/** How long a peer postpones removing bundles when it cannot reach any other peer. */
const unansweredMs = 86_400_000

/**
 * Returns how long an isolated peer keeps all bundles. Afterwards, the peer uses its stored announcements to decide which bundles to
 * remove. This is safe, because a peer's lowest needed version never decreases: with old announcements, this peer can only keep too many
 * bundles. The wait is shorter if no other peers are known.
 */
function patienceMs(state: Readonly<PeerState>, now: Now): number {
  const knowsNobody = isAlone(state) && admittedPeers(state, now).length === 0
  return knowsNobody ? state.config.timing.unreachableAfterMs : unansweredMs
}

function unanswered(state: Readonly<PeerState>, now: Now): string {
  const words = durationWords(patienceMs(state, now))
  return `this peer has not reached another one since its start; after ${words} without an answer, it relies on stored announcements`
}

/** A version that a peer can still need, and the reason. */
interface Floor {
  readonly version: number
  readonly because: string
}

function ownFloors(state: Readonly<PeerState>): [Floor, ...Floor[]] {
  const { running, lowest, host, joinedAt } = state
  const floor = (version: number, because: string): Floor => ({ version, because })
  return [
    floor(running, `this peer runs version ${running}`),
    floor(lowest, `this peer serves calls of version ${lowest}`),
    ...(running > joinedAt ? [rollbackTargetOf(state, running)] : []).map(each =>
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

function stateFloors(state: Readonly<PeerState>, now: Now): Floor[] {
  return retainedStates(state, now.wallMs).map(({ version }) => ({
    version,
    because: `the kept state of version ${version} can be restored`
  }))
}

/** Returns the oldest version that a member of this channel can still run. */
function memberFloors(state: Readonly<PeerState>): Floor[] {
  const own = [...state.roster.values()].filter(
    each => !hasChannels(state.log) || channelOf(each.announcement) === ownChannel(state)
  )
  const lowest = memberFurthestBehind({ roster: own })
  if (lowest === undefined) return []
  const { peer, floor } = lowest.announcement
  return [
    { version: floor, because: `${shortPeer(peer)} may still run version ${floor}, according to its last announcement` }
  ]
}

/** Returns the state backups that the operator's policy keeps: the newest ones that fit into the size limit and are not too old. */
function retainedStates(state: Readonly<PeerState>, wallMs: number): readonly OldState[] {
  const { keepMs, bytesMax } = effectivePolicy(state).oldStates
  const newestFirst = [...(state.oldStates ?? [])].sort((a, b) => b.generation - a.generation)
  const staying: OldState[] = []
  // The state from before an upgrade stays during the trial, whatever its size.
  const trial = state.versions.get(state.running)
  let bytes = 0
  for (const each of newestFirst) {
    bytes += each.bytes
    const isForTrial = (trial?.phase === 'trial' || trial?.firstStart === 'undone') && each === newestFirst[0]
    if (isForTrial || (bytes <= bytesMax && wallMs - each.sinceMs < keepMs)) staying.push(each)
  }
  return staying
}

/** Explains why a state cannot be restored now. Returns undefined if a restore is possible. */
export function whyNotRestored(state: Readonly<PeerState>, { version, chainId }: OldState): string | undefined {
  const { lineage, versions, running } = state
  if (lineage === undefined) return 'this peer has not joined its network yet'
  if (state.damage !== undefined) return state.damage
  if (chainIdPrefix(state.log, version) !== chainId) return `it belongs to version ${version} of another history`
  const phase = versions.get(running)?.phase
  if (phase === 'trial' || phase === 'rollingBack')
    return `version ${running} is ${phase === 'trial' ? 'on trial' : 'rolling back'}: start the peer and wait until that has finished`
  return undefined
}

/**
 * Completes the restore of a state backup, so that the object runs the backup's version again. The peer stops serving earlier versions,
 * because the states of their simulation objects do not match the backup. All upgrades are put on hold until the operator resumes them.
 */
export function restored(turn: Turn, lineage: Lineage, code: number): void {
  const { state, entries } = turn
  const version = versionOf(state, lineage, code)
  for (const above of [...state.versions.keys()].filter(each => each > version)) {
    setPhase(turn, above, 'known')
    state.versions.delete(above)
  }
  state.restoring = undefined
  state.running = version
  state.lowest = version
  updateRanVersions(state)
  entries.push(
    { type: 'running', version, chainId: chainIdPrefix(state.log, version) ?? '' },
    { type: 'served', low: version }
  )
  if (version > state.joinedAt && !state.versions.has(version))
    state.versions.set(version, newProgress(version, 'known', turn.now.wallMs))
  if (state.versions.has(version)) setPhase(turn, version, 'committed')
  holdAll(turn, true)
}

/** Handles a restore that did not take place. The peer continues with its current version. */
export function notRestored({ state, entries }: Turn): void {
  state.restoring = undefined
  entries.push({ type: 'running', version: state.running, chainId: chainIdPrefix(state.log, state.running) ?? '' })
}

/**
 * Returns the version to run after a restore. Several versions can have the code that wrote the backup. This function picks the newest of
 * them that the object has run.
 */
function versionOf({ log, running, versions }: PeerState, lineage: Lineage, code: number): number {
  let version = code
  const isReached = (each: number): boolean => each <= running && versions.get(each)?.phase !== 'superseded'
  for (let v = code + 1; isReached(v) && classAt(log, lineage, v).codeVersion === code; v++) version = v
  return version
}
