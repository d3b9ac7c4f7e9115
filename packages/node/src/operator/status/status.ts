import {
  buildChannelField,
  buildTrialReport,
  describeCodeKeptForMember,
  describeCrashLoop,
  describeMissingUpgradePath,
  detectCrashLoop,
  effectivePolicy,
  findDivergedVersion,
  findFailureAfterCommit,
  findHaltOrFork,
  findInconclusiveReason,
  findLastDataCount,
  findLastReplay,
  toStoredCount,
  toStoredReplay,
  toStoredTestResults,
  findOperatorRestriction,
  findRejoinVersionNeedingApproval,
  findUnrunnableVersion,
  findVersionAwaitingHealthVerdict,
  followedChannel,
  hasJoined,
  hasSyncedWithMember,
  isJoinBlockedByUnknownVersion,
  isNotYetInstalled,
  isVersionOfOtherChannel,
  listAppliedMigrationSteps,
  listAppliedOptionalSteps,
  listReachableMembers,
  listServedOldVersions,
  listWaitsForPeers,
  lowestRunnableVersion,
  mayBeMigratingData,
  needsSyncWithTicketPeer,
  type Now,
  type PeerState,
  runsStandalone,
  selectChannelToJoin,
  servedVersionRange,
  type StateRehearsalSummary,
  type TrialReport,
  type VersionProgress
} from '@instar/core'
import {
  chainIdPrefixOf,
  classAtVersion,
  findClassLineage,
  findFirstUnsupportedVersion,
  findInstarUpdate,
  fullTextOf,
  isSwitchingPhase,
  listVersionBundles,
  omitUndefined,
  reasonCodeOf,
  stripFullStop,
  splitReleaseNotes,
  versionEntryOf
} from '@instar/formats'
import type { SwitchStageDetail } from '@instar/driver'
import type { CallStatistics } from '@instar/gateway'
import { listRollbackFallbackWarnings } from './rollback-fallback.js'
import type { BannedPeer, BundleFetchProgress, PeerConnectivity } from '@instar/network'
import type { TwinBuildProgress } from '@instar/simulator-runtime/peer'
import type { HostStatus, PeerStatus, VersionStatus } from '../schema/status.js'
import { splitIntoCohorts } from './cohorts.js'
import { listGroupAvailabilityLimits, listGroupProblems } from './group-status.js'
import { listBundleDownloadProblems, listRollOutProblems, listStuckPeerProblems } from './roll-out-problems.js'
import { extractVersionFlags, summariseKnownPeers, type KnownPeersSummary } from './known-peers.js'
import { listSilentPeerProblems } from './silent-peers.js'
import type { StateRehearsalCoordinator } from '../../engine/state-rehearsals.js'
import { describeNeededOldVersion } from './needed-versions.js'
import { describeSupersededVersion, toDisplayPhase } from './format-status.js'
import { listHaltAndForkProblems } from './halts-and-forks.js'
import { explainDisplayedVersion, listDisplayedVersions, toVersionInUseField } from './update-progress.js'
import { describeAwaitedApproval } from './awaited-approval.js'
import { toProblemRecords, type ProblemRecord } from '../schema/problem.js'

/** The fields that are copied into the status unchanged. */
type OwnFields = 'network' | 'reach' | 'trust' | 'clock' | 'admission' | 'expiries' | 'audit'
type ServiceFields = 'endpoints' | 'programLimits' | 'warnings' | 'setAside' | 'callsPerVersion'

/** The status data that comes from outside the core. */
export interface StatusSources extends Readonly<Pick<PeerStatus, OwnFields | ServiceFields>>, SwitchStageDetail {
  /** Whether to leave out the problems that are caused by other members and can be fixed only by the authors. */
  readonly isOwnOnly: boolean
  /** Whether the members of a private network reject this peer as a non-member. */
  readonly isRefused: boolean
  readonly addresses: readonly string[]
  readonly contacts: PeerConnectivity
  readonly host: Omit<HostStatus, 'plan' | 'restarts'>
  readonly problems: readonly ProblemRecord[]
  readonly banned: readonly BannedPeer[]
  readonly fetches: ReadonlyMap<string, BundleFetchProgress>
  readonly callers: CallStatistics
  readonly pausesMs: ReadonlyMap<number, number>
  /** Simulation objects whose own state is still being built (§8). */
  readonly building: readonly TwinBuildProgress[]
  readonly rehearsal: StateRehearsalCoordinator['underWay']
}

/** Creates the status that `instar status` shows. */
export function buildPeerStatus(state: Readonly<PeerState>, from: StatusSources, now: Now): PeerStatus {
  const { config, lineage, log } = state
  const running = Math.max(state.isWithoutService ? log.length : state.running, 1)
  const served = servedVersionRange(state)
  const diverged = findDivergedVersion(state)
  const loop = detectCrashLoop(state, now.monoMs)
  const bad = findFailureAfterCommit(state)
  const [replay, count] = [findLastReplay(state), findLastDataCount(state)]
  const held = { waits: listWaitsForPeers(state, now), needs: listServedOldVersions(state, now) }
  const needed = held.needs.map(need => describeNeededOldVersion(state, now, from.callers, need))
  const awaited = new Set([...held.waits, ...needed.flatMap(({ peers }) => peers)].map(({ peer }) => peer))
  const cohorts = splitIntoCohorts(state, now)
  const { spread, ...others } = summariseKnownPeers(state, now, from.contacts, awaited, cohorts)
  const problemRecords = [
    ...listProblems(state, from, now),
    ...(from.isOwnOnly ? [] : listStuckPeerProblems(state, now, held.waits, cohorts)),
    ...listSilentPeerProblems(state, now, from.contacts, held, from, cohorts),
    ...listHaltAndForkProblems(state, from.trust, from)
  ]
  return {
    peer: config.peer,
    ...omitUndefined({ name: config.name }),
    network: from.network,
    class:
      lineage === undefined
        ? (config.className ?? 'not chosen')
        : classAtVersion(log, lineage, state.running).className,
    groups: [...config.groups],
    ...omitUndefined({ limits: listGroupAvailabilityLimits(state, now) }),
    labels: { ...config.labels },
    ...buildChannelField(state),
    ...omitUndefined({ channelWait: describeMissingUpgradePath(state) }),
    instar: config.instar,
    node: process.versions.node,
    ...omitUndefined({ previousInstar: state.update.launch.trial?.previous }),
    ...(config.updates && { selfUpdate: true }),
    ...(effectivePolicy(state).ask && { asks: true }),
    epoch: Math.max(state.epoch, 1),
    addresses: [...from.addresses],
    ...omitUndefined({ reach: from.reach, unreachable: from.contacts.failures?.slice() }),
    joined: hasJoined(state),
    running: { version: running, chainId: chainIdPrefixOf(log, running) ?? '' },
    ...toVersionInUseField(log, running, config.instar),
    newest: Math.max(log.length, 1),
    floor: lineage === undefined ? running : Math.max(lowestRunnableVersion(state), 1),
    ...omitUndefined({ served: served && ([...served] as [number, number]), diverged }),
    ...toStepsFields(state),
    ...omitUndefined({
      untested: findVersionAwaitingHealthVerdict(state),
      failsCalls: bad && { ...bad, cause: fullTextOf(bad.cause) }
    }),
    ...omitUndefined({
      replay: replay && toStoredReplay(replay),
      count: count && toStoredCount(count),
      differences: state.announcedWithOutput?.differences
    }),
    ...omitUndefined({ coverage: state.announced?.coverage }),
    clock: from.clock,
    trust: from.trust,
    admission: from.admission,
    expiries: from.expiries,
    audit: { ...from.audit },
    versions: listVersionStatuses(state, from, now, spread),
    needed,
    ...omitUndefined({
      // The search for a member that still needs old code scans all members. It can find one only if some member is at least two versions
      // behind, so check that first.
      keeps: cohorts.some(each => each.announcement.floor < state.running - 1)
        ? describeCodeKeptForMember(state)
        : undefined
    }),
    host: {
      ...from.host,
      plan: state.host.plan?.plan ?? 0,
      restarts: state.host.crashes,
      ...(mayBeMigratingData(state) && { isInFirstStart: true }),
      ...omitUndefined({ crashLoop: loop && fullTextOf(describeCrashLoop(loop)) })
    },
    ...omitUndefined({ endpoints: from.endpoints }),
    ...omitUndefined({ programLimits: from.programLimits, setAside: from.setAside, warnings: from.warnings }),
    ...others,
    problems: problemRecords.map(each => each.text),
    problemRecords,
    ...omitUndefined({
      banned: from.banned.length === 0 ? undefined : from.banned.slice(0, bannedShownMax).map(toBanned)
    }),
    callsPerVersion: { ...from.callsPerVersion }
  }
}

const bannedShownMax = 20

function toBanned({ peer, reason, sinceMs, untilMs }: BannedPeer): NonNullable<PeerStatus['banned']>[number] {
  return { peer, reason, since: new Date(sinceMs).toISOString(), until: new Date(untilMs).toISOString() }
}

type VersionSources = Pick<StatusSources, 'fetches' | 'pausesMs' | 'building' | 'rehearsal' | keyof SwitchStageDetail>

/**
 * Describes the versions that this peer has not retired. For each version, `spread` says how many other peers have reached each stage of
 * the roll-out. If `spread` is omitted, those numbers are 0.
 */
export function listVersionStatuses(
  state: Readonly<PeerState>,
  from: VersionSources,
  now: Now,
  spread?: KnownPeersSummary['spread']
): VersionStatus[] {
  return listDisplayedVersions(state)
    .filter(({ phase }) => phase !== 'retired')
    .map(progress => buildVersionStatus(state, progress, from, now, spread?.get(progress.version)))
}

function buildVersionStatus(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  from: VersionSources,
  now: Now,
  spread: VersionStatus['spread'] = { known: 0, running: 0, failing: 0 }
): VersionStatus {
  const { version } = progress
  const pause = from.pausesMs.get(version)
  const shown = describeProgress(state, progress, from)
  const trial = buildTrialReport(state, version, now)
  const { phase, reason, code } = formatVersionPhase(state, progress, now)
  const { passed } = progress.rehearsal
  const listed = findInstarUpdate(state.log, version) === undefined ? state.announced : state.announced?.updates
  const announced = listed?.versions.find(each => each.version === version)
  const local = findOperatorRestriction(state, version)
  const stop = local?.scope === 'unapproved' ? undefined : local
  // An operator can block a version with a hold or with a policy rule. Show that block only while it still has an effect. A policy rule has
  // no effect on an upgrade that has already begun.
  const isPending = isNotYetInstalled(state, progress) && phase !== 'committed'
  const isInForce = phase !== 'superseded' && (isPending || (phase === 'trial' && stop?.scope === 'version'))
  return {
    version,
    title: versionEntryOf(state.log, version).descriptor.title,
    phase,
    ...omitUndefined({
      source: splitReleaseNotes(versionEntryOf(state.log, version).descriptor.notes).source,
      reason,
      code,
      doubt: fullTextOf(findInconclusiveReason(progress)),
      instar: findInstarUpdate(state.log, version)?.release
    }),
    ...(announced && extractVersionFlags(state, announced)),
    since: new Date(progress.sinceWallMs).toISOString(),
    held: stop !== undefined && stop.scope !== 'above',
    ...omitUndefined({
      stop: isInForce ? stop?.reason : undefined,
      approval: describeAwaitedApproval(state, progress)
    }),
    ...omitUndefined({ progress: shown, trial: trial && toTrialStatus(trial), lastPauseMs: pause }),
    spread,
    ...omitUndefined({
      rehearsed:
        passed === undefined || passed.isSample || version <= state.running ? undefined : toRehearsalStatus(passed)
    })
  }
}

/**
 * Returns the phase of a version as users see it, with its reason. The core keeps a replaced version as committed while that version still
 * serves callers, but users see it as superseded.
 */
export function formatVersionPhase(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  now: Now
): Pick<VersionStatus, 'phase' | 'reason' | 'code'> {
  const { version, phase } = progress
  const replaced =
    phase === 'committed' && version < state.running
      ? describeSupersededVersion(state.log, version, followedChannel(state))
      : undefined
  if (replaced !== undefined) return { phase: 'superseded', reason: replaced }
  const reason = explainDisplayedVersion(state, progress, now)
  const code = reasonCodeOf(reason)
  return { phase: toDisplayPhase({ phase, code }), reason: fullTextOf(reason), code }
}

/** Copies the report of a trial. The types of the control API need mutable arrays. */
export function toTrialStatus(report: TrialReport): NonNullable<VersionStatus['trial']> {
  return { ...report, remarks: [...report.remarks] }
}

function toStepsFields(state: Readonly<PeerState>): Pick<PeerStatus, 'steps' | 'extraSteps'> {
  const steps = [...listAppliedMigrationSteps(state)]
  return steps.length === 0
    ? {}
    : omitUndefined({ steps, extraSteps: state.announced && listAppliedOptionalSteps(state.log, state.announced) })
}

function toRehearsalStatus({
  atMs,
  stateVersion,
  replay: _,
  count: __,
  ...rest
}: StateRehearsalSummary): VersionStatus['rehearsed'] {
  return { at: new Date(atMs).toISOString(), onVersion: stateVersion, ...toStoredTestResults(rest) }
}

function describeProgress(
  state: Readonly<PeerState>,
  { version, phase }: VersionProgress,
  from: VersionSources
): VersionStatus['progress'] {
  // The running version can be downloading too, because a peer that has just joined must first fetch its code.
  const mayDownload = from.fetches.size > 0 && (phase === 'fetching' || version === state.running)
  const bundles = mayDownload ? listVersionBundles(versionEntryOf(state.log, version).descriptor) : []
  const [fetch] = bundles.flatMap(id => from.fetches.get(id) ?? [])
  if (fetch !== undefined) {
    const { done, total, bytesPerSecond, leftMs } = fetch
    return { stage: 'downloading', ...(total !== undefined && omitUndefined({ done, total, bytesPerSecond, leftMs })) }
  }
  if (phase === 'introducing' && state.lineage !== undefined) {
    const { revision } = classAtVersion(state.log, state.lineage, version)
    return describeBuildProgress(from.building.find(each => each.revision === revision))
  }
  if (from.rehearsal?.version === version) {
    const { stage = 'copying', done, total } = from.rehearsal.progress ?? {}
    return { stage, ...omitUndefined({ done, total }) }
  }
  if (!isSwitchingPhase(phase)) return undefined
  const { switching } = state.host
  if (switching?.version !== version || switching.stage === undefined) return undefined
  const { transform, building, snapshotBytes, startsBeside } = from
  if (startsBeside === true) return { stage: 'starting' }
  if (snapshotBytes !== undefined) return { stage: 'copying', done: snapshotBytes }
  // Show the progress of building the new state, which can happen while the old version is still serving calls (§8).
  if (switching.stage === 'loaded' && building[0] !== undefined) return describeBuildProgress(building[0])
  if (switching.stage !== 'transforming' || transform?.to !== version) return { stage: switching.stage }
  return {
    stage: switching.stage,
    ...omitUndefined({ done: transform.done, total: transform.total })
  }
}

function describeBuildProgress(build: TwinBuildProgress | undefined): VersionStatus['progress'] {
  if (build === undefined) return undefined
  const { entries: done, bytes, share, leftMs } = build
  return { stage: 'building', done, bytes, ...omitUndefined({ share, leftMs }) }
}

function listProblems(state: Readonly<PeerState>, from: StatusSources, now: Now): ProblemRecord[] {
  const { host, damage, config } = state
  const ofVersions = listRollOutProblems(state, now, from)
  const refused = findUnrunnableVersion(state)
  const isNamed = ofVersions.some(each => each.code === 'steps' && each.version === refused?.version)
  const error = host.status === 'down' ? host.lastError : undefined
  const isDown = error !== undefined && fullTextOf(error) !== fullTextOf(detectCrashLoop(state, now.monoMs)?.cause)
  const process = error?.process === undefined ? 'host process' : `process ${error.process}`
  const shutOut = `The network is private, and its members send this peer no releases: it is not admitted, has expired, or was revoked. Ask the authors for \`instar member admit ${config.peer} --keys <dir>\`.`
  return [
    ...from.problems,
    ...toProblemRecords({
      damage,
      ...(from.isRefused ? { shutOut } : !hasJoined(state) && { notJoined: explainNotJoined(state, now) }),
      ...(isDown && { hostDown: `The ${process} is not running: ${fullTextOf(error)}` })
    }),
    ...(refused === undefined || isNamed ? [] : [{ code: 'refused', version: refused.version, text: refused.words }]),
    ...listBundleDownloadProblems(state, from.fetches),
    ...ofVersions,
    ...toProblemRecords({ fallback: listRollbackFallbackWarnings(state), group: listGroupProblems(state, now, from) })
  ]
}

function explainNotJoined(state: Readonly<PeerState>, now: Now): string {
  if (state.log.length === 0 && state.synced)
    return `It has no version yet, and only members get the versions of a program. Unless it has joined with an invitation, a holder of an admission key must run \`instar member admit ${state.config.peer} --keys <dir>\`.`
  if (state.log.length === 0) return 'It has no trust documents yet: it waits for a neighbour to send them.'
  if (!runsStandalone(state) && !state.synced)
    return 'It has not joined yet: it waits for the first complete exchange with a neighbour.'
  if (!runsStandalone(state) && needsSyncWithTicketPeer(state))
    return 'It has not joined yet: it waits for a peer that its invitation or ticket names. If those peers are unreachable, stop this peer and run `instar join` with a new ticket.'
  if (!runsStandalone(state) && listReachableMembers(state, now).length === 0)
    return 'It has not joined yet: no admitted peer has announced which version it runs. Check that the peers of the network have valid certificates (`instar status` at one of them).'
  if (!runsStandalone(state) && !hasSyncedWithMember(state, now))
    return 'It has not joined yet: it waits for the first complete exchange with an admitted peer.'
  if (isJoinBlockedByUnknownVersion(state, now))
    return 'It has not joined yet: other peers run a version that it does not know, so it waits for newer trust documents.'
  if (findFirstUnsupportedVersion(state.log, 0, state.config.instar, selectChannelToJoin(state)) !== undefined)
    return 'It has not joined yet: its Instar is too old for the network, so install a newer one.'
  const unapproved = findRejoinVersionNeedingApproval(state, now)
  if (unapproved !== undefined)
    return `It has not joined again, because its policy requires approval: \`instar peer approve ${unapproved}\` lets it install version ${unapproved}.`
  const block = state.log
    .filter(({ version }) => !isVersionOfOtherChannel(state, version))
    .map(({ version }) => findHaltOrFork(state, version))
    .find(each => each !== undefined)
  if (block !== undefined)
    return `It has not joined yet: there is no version to begin with, as ${stripFullStop(block.reason)}.`
  const known = [...new Set(state.log.flatMap(({ descriptor }) => descriptor.classes.map(each => each.newClass)))]
  const asked = state.config.className
  const since = findClassLineage(state.log, asked ?? known[0] ?? '')?.since ?? 0
  if (since > 0 && isVersionOfOtherChannel(state, since))
    return `It has not joined yet: the channel ${selectChannelToJoin(state)} has no release of its class.`
  const stop = findOperatorRestriction(state, since)
  if (stop?.scope === 'version' || stop?.scope === 'above')
    return `It has not joined yet: its class begins at version ${since}, and ${stop.reason}.`
  const problem = asked === undefined ? 'The network has several classes' : `The network has no class ${asked}`
  return `${problem}; it knows ${known.join(', ')}: restart the peer with --class and one of them.`
}
