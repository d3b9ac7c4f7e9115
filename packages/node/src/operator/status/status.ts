import {
  defined,
  badVerdictOf,
  whyInconclusive,
  findLastCount,
  lastReplayOf,
  untestedVersionOf,
  extraStepsOf,
  stepRecordOf,
  haltOrForkOf,
  chainIdPrefix,
  crashLoopOf,
  crashLoopWords,
  isInFirstStart,
  divergedAt,
  isAhead,
  localStopOf,
  entryOf,
  findLineage,
  firstTooNew,
  floorOf,
  guides,
  hasSyncedWithMember,
  waitsForTicketPeer,
  waitsForUnknownVersion,
  isAlone,
  isDownWithOld,
  isSwitching,
  keptForMember,
  servedOldVersions,
  peerWaits,
  servedRange,
  trialReport,
  classAt,
  refusedVersion,
  toClause,
  bundlesOfVersion,
  updateAt,
  wholeWords,
  reasonCodeOf,
  hasJoined,
  effectivePolicy,
  unapprovedFirstVersion,
  type Now,
  type PeerState,
  type RehearsedState,
  type TrialReport,
  type VersionProgress,
  channelField,
  channelToJoin,
  channelWaitOf,
  isOfOtherChannel,
  ownChannel,
  skipReason,
  obstacleToApproval
} from '@instar/core'
import type { StageDetail } from '@instar/driver'
import type { CallRecord } from '@instar/gateway'
import { fallbackProblems } from '@instar/program'
import type { FetchProgress, BannedPeer, Contacts } from '@instar/network'
import type { BuildProgress } from '@instar/simulator-runtime/host'
import type { HostStatus, PeerStatus, VersionStatus } from '../schema/status.js'
import { splitIntoCohorts } from './cohorts.js'
import { groupProblems, limitsOf } from './group-status.js'
import { bundleProblems, heldBackProblems, stuckPeerProblems } from './held-back.js'
import { marksOf, surveyPeers, type PeerSurvey } from './known-peers.js'
import { silenceProblems } from './silent-peers.js'
import type { StateRehearsals } from '../../engine/state-rehearsals.js'
import { neededVersion } from './needed-versions.js'
import { supersededWords, phaseForUsers } from './status-words.js'
import { stopProblems } from './stops-shown.js'
import { runsShown, shownVersions } from './updates-shown.js'
import { awaitedApprovalOf } from './approval-shown.js'
import { toProblems, type ProblemRecord } from '../schema/problem.js'

/** The fields that are copied into the status unchanged. */
type OwnFields = 'network' | 'reach' | 'trust' | 'clock' | 'admission' | 'expiries' | 'audit'
type ServiceFields = 'endpoints' | 'programLimits' | 'warnings' | 'setAside' | 'callsPerVersion'

/** The status data that comes from outside the core. */
export interface StatusSources extends Readonly<Pick<PeerStatus, OwnFields | ServiceFields>>, StageDetail {
  /** Whether to leave out the problems that other members cause, and that only the authors can fix. */
  readonly isOwnOnly: boolean
  /** Whether the members of a private network reject this peer as a non-member. */
  readonly isRefused: boolean
  readonly addresses: readonly string[]
  readonly contacts: Contacts
  readonly host: Omit<HostStatus, 'plan' | 'restarts'>
  readonly problems: readonly ProblemRecord[]
  readonly banned: readonly BannedPeer[]
  readonly fetches: ReadonlyMap<string, FetchProgress>
  readonly callers: CallRecord
  readonly pausesMs: ReadonlyMap<number, number>
  /** Simulation objects whose own state is still being built (§8). */
  readonly building: readonly BuildProgress[]
  readonly rehearsal: StateRehearsals['underWay']
}

/** Creates the status that `instar status` shows. */
export function statusOf(state: Readonly<PeerState>, from: StatusSources, now: Now): PeerStatus {
  const { config, lineage, log } = state
  const running = Math.max(state.isWithoutService ? log.length : state.running, 1)
  const served = servedRange(state)
  const diverged = divergedAt(state)
  const loop = crashLoopOf(state, now.monoMs)
  const bad = badVerdictOf(state)
  const held = { waits: peerWaits(state, now), needs: servedOldVersions(state, now) }
  const needed = held.needs.map(need => neededVersion(state, now, from.callers, need))
  const awaited = new Set([...held.waits, ...needed.flatMap(({ peers }) => peers)].map(({ peer }) => peer))
  const cohorts = splitIntoCohorts(state, now)
  const { spread, ...others } = surveyPeers(state, now, from.contacts, awaited, cohorts)
  const problemRecords = [
    ...problemsOf(state, from, now),
    ...(from.isOwnOnly ? [] : stuckPeerProblems(state, now, held.waits, cohorts)),
    ...silenceProblems(state, now, from.contacts, held, from, cohorts),
    ...stopProblems(state, from.trust, from)
  ]
  return {
    peer: config.peer,
    ...defined({ name: config.name }),
    network: from.network,
    class: lineage === undefined ? (config.className ?? 'not chosen') : classAt(log, lineage, state.running).className,
    groups: [...config.groups],
    ...defined({ limits: limitsOf(state, now) }),
    labels: { ...config.labels },
    ...channelField(state),
    ...defined({ channelWait: channelWaitOf(state) }),
    instar: config.instar,
    node: process.versions.node,
    ...defined({ previousInstar: state.update.launch.trial?.previous }),
    ...(config.updates && { selfUpdate: true }),
    ...(effectivePolicy(state).ask && { asks: true }),
    epoch: Math.max(state.epoch, 1),
    addresses: [...from.addresses],
    ...defined({ reach: from.reach, unreachable: from.contacts.failures?.slice() }),
    joined: hasJoined(state),
    running: { version: running, chainId: chainIdPrefix(log, running) ?? '' },
    ...runsShown(log, running, config.instar),
    newest: Math.max(log.length, 1),
    floor: lineage === undefined ? running : Math.max(floorOf(state), 1),
    ...defined({ served: served && ([...served] as [number, number]), diverged }),
    ...stepsShown(state),
    ...defined({ untested: untestedVersionOf(state), failsCalls: bad && { ...bad, cause: wholeWords(bad.cause) } }),
    ...defined({
      replay: lastReplayOf(state),
      count: findLastCount(state),
      differences: state.announcedWithOutput?.differences
    }),
    ...defined({ coverage: state.announced?.coverage }),
    clock: from.clock,
    trust: from.trust,
    admission: from.admission,
    expiries: from.expiries,
    audit: { ...from.audit },
    versions: describeVersions(state, from, now, spread),
    needed,
    ...defined({
      // Run the search only if some member is at least two versions behind. It scans all members, and would otherwise find nothing.
      keeps: cohorts.some(each => each.announcement.floor < state.running - 1) ? keptForMember(state) : undefined
    }),
    host: {
      ...from.host,
      plan: state.host.plan?.plan ?? 0,
      restarts: state.host.crashes,
      ...(isInFirstStart(state) && { isInFirstStart: true }),
      ...defined({ crashLoop: loop && wholeWords(crashLoopWords(loop)) })
    },
    ...defined({ endpoints: from.endpoints }),
    ...defined({ programLimits: from.programLimits, setAside: from.setAside, warnings: from.warnings }),
    ...others,
    problems: problemRecords.map(each => each.text),
    problemRecords,
    ...defined({ banned: from.banned.length === 0 ? undefined : from.banned.slice(0, bannedShownMax).map(toBanned) }),
    callsPerVersion: { ...from.callsPerVersion }
  }
}

const bannedShownMax = 20

function toBanned({ peer, reason, sinceMs, untilMs }: BannedPeer): NonNullable<PeerStatus['banned']>[number] {
  return { peer, reason, since: new Date(sinceMs).toISOString(), until: new Date(untilMs).toISOString() }
}

type VersionSources = Pick<StatusSources, 'fetches' | 'pausesMs' | 'building' | 'rehearsal' | keyof StageDetail>

/** Describes the versions that this peer has not retired. Without `spread`, their counts of other peers are 0. */
export function describeVersions(
  state: Readonly<PeerState>,
  from: VersionSources,
  now: Now,
  spread?: PeerSurvey['spread']
): VersionStatus[] {
  return shownVersions(state)
    .filter(({ phase }) => phase !== 'retired')
    .map(progress => versionStatus(state, progress, from, now, spread?.get(progress.version)))
}

function versionStatus(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  from: VersionSources,
  now: Now,
  spread: VersionStatus['spread'] = { known: 0, running: 0, failing: 0 }
): VersionStatus {
  const { version } = progress
  const pause = from.pausesMs.get(version)
  const shown = progressShown(state, progress, from)
  const trial = trialReport(state, version, now.monoMs)
  const { phase, reason } = shownPhase(state, progress)
  const { passed } = progress.rehearsal
  const listed = updateAt(state.log, version) === undefined ? state.announced : state.announced?.updates
  const announced = listed?.versions.find(each => each.version === version)
  const local = localStopOf(state, version)
  const stop = local?.scope === 'unapproved' ? undefined : local
  // Show a hold or policy rule only while it still has an effect. The policy does not stop an upgrade that has already begun.
  const isPending = isAhead(state, progress) && phase !== 'committed'
  const isInForce = phase !== 'superseded' && (isPending || (phase === 'trial' && stop?.scope === 'version'))
  return {
    version,
    title: entryOf(state.log, version).descriptor.title,
    phase,
    ...defined({
      reason,
      code: progress.skippedFor === undefined ? reasonCodeOf(progress.reason ?? progress.cause) : 'skipped',
      doubt: wholeWords(whyInconclusive(progress)),
      instar: updateAt(state.log, version)?.release
    }),
    ...(announced && marksOf(state, announced)),
    since: new Date(progress.sinceWallMs).toISOString(),
    held: stop !== undefined && stop.scope !== 'above',
    ...defined({ stop: isInForce ? stop?.reason : undefined, approval: awaitedApprovalOf(state, progress) }),
    ...defined({ progress: shown, trial: trial && toTrialStatus(trial), lastPauseMs: pause }),
    spread,
    ...defined({
      rehearsed:
        passed === undefined || passed.isSample || version <= state.running ? undefined : rehearsedShown(passed)
    })
  }
}

/**
 * Returns the phase and reason of a version as users see them. For example, a replaced version is shown as superseded, although the core
 * keeps it as committed while it serves callers.
 */
export function shownPhase(
  state: Readonly<PeerState>,
  { version, phase, reason, cause, skippedFor, pastFailure }: VersionProgress
): Pick<VersionStatus, 'phase' | 'reason'> {
  if (skippedFor !== undefined) {
    const failure = pastFailure && cause ? `, because it has failed here: ${wholeWords(cause)}` : ''
    return { phase, reason: skipReason(skippedFor).words + failure }
  }
  const { log, running } = state
  const failure = isDownWithOld(state, version) ? cause : undefined
  // If the version waits for an approval that the peer would refuse, show why instead. An example is an earlier version that cannot be skipped.
  const obstacle = reasonCodeOf(reason) === 'approval' ? obstacleToApproval(state, version) : undefined
  const replaced =
    phase === 'committed' && version < running ? supersededWords(log, version, ownChannel(state)) : undefined
  if (replaced !== undefined) return { phase: 'superseded', reason: replaced }
  const why = wholeWords(failure ?? obstacle ?? reason ?? cause)
  return { phase: phaseForUsers({ phase, code: reasonCodeOf(reason) }), reason: why }
}

/** Copies the report of a trial. The types of the control API need mutable arrays. */
export function toTrialStatus(report: TrialReport): NonNullable<VersionStatus['trial']> {
  return { ...report, remarks: [...report.remarks] }
}

function stepsShown(state: Readonly<PeerState>): Pick<PeerStatus, 'steps' | 'extraSteps'> {
  const steps = [...stepRecordOf(state)]
  return steps.length === 0
    ? {}
    : defined({ steps, extraSteps: state.announced && extraStepsOf(state.log, state.announced) })
}

function rehearsedShown({
  atMs,
  stateVersion,
  replay: _,
  count: __,
  ...rest
}: RehearsedState): VersionStatus['rehearsed'] {
  return { at: new Date(atMs).toISOString(), onVersion: stateVersion, ...rest }
}

function progressShown(
  state: Readonly<PeerState>,
  { version, phase }: VersionProgress,
  from: VersionSources
): VersionStatus['progress'] {
  // A peer that has just joined downloads the version that it runs.
  const mayDownload = from.fetches.size > 0 && (phase === 'fetching' || version === state.running)
  const bundles = mayDownload ? bundlesOfVersion(entryOf(state.log, version).descriptor) : []
  const [fetch] = bundles.flatMap(id => from.fetches.get(id) ?? [])
  if (fetch !== undefined) {
    const { done, total, bytesPerSecond, leftMs } = fetch
    return { stage: 'downloading', ...(total !== undefined && defined({ done, total, bytesPerSecond, leftMs })) }
  }
  if (phase === 'introducing' && state.lineage !== undefined) {
    const { revision } = classAt(state.log, state.lineage, version)
    return buildingShown(from.building.find(each => each.revision === revision))
  }
  if (from.rehearsal?.version === version) {
    const { stage = 'copying', done, total } = from.rehearsal.progress ?? {}
    return { stage, ...defined({ done, total }) }
  }
  if (!isSwitching(phase)) return undefined
  const { switching } = state.host
  if (switching?.version !== version || switching.stage === undefined) return undefined
  const { transform, building, snapshotBytes, startsBeside } = from
  if (startsBeside === true) return { stage: 'starting' }
  if (snapshotBytes !== undefined) return { stage: 'copying', done: snapshotBytes }
  // Show the progress of building the new state, which can happen while the old version is still serving calls (§8).
  if (switching.stage === 'loaded' && building[0] !== undefined) return buildingShown(building[0])
  if (switching.stage !== 'transforming' || transform?.to !== version) return { stage: switching.stage }
  return {
    stage: switching.stage,
    ...defined({ done: transform.done, total: transform.total })
  }
}

function buildingShown(build: BuildProgress | undefined): VersionStatus['progress'] {
  if (build === undefined) return undefined
  const { entries: done, bytes, share, leftMs } = build
  return { stage: 'building', done, bytes, ...defined({ share, leftMs }) }
}

function problemsOf(state: Readonly<PeerState>, from: StatusSources, now: Now): ProblemRecord[] {
  const { host, damage, config } = state
  const ofVersions = heldBackProblems(state, now, from)
  const refused = refusedVersion(state)
  const isNamed = ofVersions.some(each => each.code === 'steps' && each.version === refused?.version)
  const error = host.status === 'down' ? host.lastError : undefined
  const isDown = error !== undefined && wholeWords(error) !== wholeWords(crashLoopOf(state, now.monoMs)?.cause)
  const process = error?.process === undefined ? 'host process' : `process ${error.process}`
  const shutOut = `The network is private, and its members send this peer no releases: it is not admitted, has expired, or was revoked. Ask the authors for \`instar member admit ${config.peer} --keys <dir>\`.`
  return [
    ...from.problems,
    ...toProblems({
      damage,
      ...(from.isRefused ? { shutOut } : !hasJoined(state) && { notJoined: whyNotJoined(state, now) }),
      ...(isDown && { hostDown: `The ${process} is not running: ${wholeWords(error)}` })
    }),
    ...(refused === undefined || isNamed ? [] : [{ code: 'refused', version: refused.version, text: refused.words }]),
    ...bundleProblems(state, from.fetches),
    ...ofVersions,
    ...toProblems({ fallback: fallbackProblems(state), group: groupProblems(state, now, from) })
  ]
}

function whyNotJoined(state: Readonly<PeerState>, now: Now): string {
  if (state.log.length === 0 && state.synced)
    return `It has no version yet, and only members get the versions of a program. Unless it has joined with an invitation, a holder of an admission key must run \`instar member admit ${state.config.peer} --keys <dir>\`.`
  if (state.log.length === 0) return 'It has no trust documents yet: it waits for a neighbour to send them.'
  if (!isAlone(state) && !state.synced)
    return 'It has not joined yet: it waits for the first complete exchange with a neighbour.'
  if (!isAlone(state) && waitsForTicketPeer(state))
    return 'It has not joined yet: it waits for a peer that its invitation or ticket names. If those peers are unreachable, stop this peer and run `instar join` with a new ticket.'
  if (!isAlone(state) && guides(state, now).length === 0)
    return 'It has not joined yet: no admitted peer has announced which version it runs. Check that the peers of the network have valid certificates (`instar status` at one of them).'
  if (!isAlone(state) && !hasSyncedWithMember(state, now))
    return 'It has not joined yet: it waits for the first complete exchange with an admitted peer.'
  if (waitsForUnknownVersion(state, now))
    return 'It has not joined yet: other peers run a version that it does not know, so it waits for newer trust documents.'
  if (firstTooNew(state.log, 0, state.config.instar, channelToJoin(state)) !== undefined)
    return 'It has not joined yet: its Instar is too old for the network, so install a newer one.'
  const unapproved = unapprovedFirstVersion(state, now)
  if (unapproved !== undefined)
    return `It has not joined again, because its policy requires approval: \`instar peer approve ${unapproved}\` lets it install version ${unapproved}.`
  const block = state.log
    .filter(({ version }) => !isOfOtherChannel(state, version))
    .map(({ version }) => haltOrForkOf(state, version))
    .find(each => each !== undefined)
  if (block !== undefined)
    return `It has not joined yet: there is no version to begin with, as ${toClause(block.reason)}.`
  const known = [...new Set(state.log.flatMap(({ descriptor }) => descriptor.classes.map(each => each.newClass)))]
  const asked = state.config.className
  const since = findLineage(state.log, asked ?? known[0] ?? '')?.since ?? 0
  if (since > 0 && isOfOtherChannel(state, since))
    return `It has not joined yet: the channel ${channelToJoin(state)} has no release of its class.`
  const stop = localStopOf(state, since)
  if (stop?.scope === 'version' || stop?.scope === 'above')
    return `It has not joined yet: its class begins at version ${since}, and ${stop.reason}.`
  const flaw = asked === undefined ? 'The network has several classes' : `The network has no class ${asked}`
  return `${flaw}; it knows ${known.join(', ')}: restart the peer with --class and one of them.`
}
