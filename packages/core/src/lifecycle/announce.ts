import {
  announcedLoadMax,
  type Announcement,
  type AnnouncementContent,
  awaitedPeersPerVersionMax,
  buildAnnouncedReasonFields,
  chainIdPrefixOf,
  classAtVersion,
  findSupersedingVersion,
  fullTextOf,
  isFailedOrInconclusive,
  isSameJson,
  isStoppedPhase,
  omitUndefined,
  pastFailuresPerAnnouncementMax,
  type Phase,
  publicTextOf,
  reasonCharactersMax,
  type ReasonFormatter,
  takeFirst,
  updatesPerAnnouncementMax,
  isOpenFailure
} from '@instar/formats'
import { findDivergedVersion, lowestRunnableVersion } from '../state/history.js'
import type { Now } from '../now.js'
import { effectivePolicy, resolveTrialHealthPolicy } from '../state/policy.js'
import { buildAnnouncementFieldsAboutResume } from '../gates/peer-queries.js'
import { servedVersionRange } from '../hosting/routes.js'
import { hasJoined, type PeerState, type VersionProgress } from '../state/state.js'
import { describeCrashLoop, detectCrashLoop } from '../health/crashes.js'
import type { StepContext } from '../state/step-context.js'
import {
  findFailureAfterCommit,
  findInconclusiveReason,
  findVersionAwaitingHealthVerdict,
  hasRehearsalFoundDataLoss,
  shouldAnnounceRehearsalRegression
} from '../hosting/monitored-version.js'
import { describeLastReplayDifferences } from '../state/replays.js'
import { findTestCoverageOfRunningVersion } from '../state/running-coverage.js'
import { encodeCoverageAsLetters } from '../health/coverage.js'
import { areOldAndNewVersionsDown } from '../hosting/supervise.js'
import { isUpdateBlocked } from './progress/update-progress.js'
import { encodeAppliedOptionalSteps } from '../state/applied-migration-steps.js'
import { noServiceClassName } from '../roster/entry.js'
import {
  buildChannelField,
  findSupersedingVersionInOwnChannel,
  isVersionOfOtherChannel
} from '../state/upgrade-path.js'
import { createSkipReason } from '../state/skips.js'
import { listFindings } from '../state/rehearsal-summary.js'
import { committedInstarRelease } from '../hosting/instar-releases.js'
import { isWaitCode } from '../problems/advice.js'
import { explainPhase, findWait } from './find-wait.js'
import { isUpgradeBlockedLocally } from './local-blockers.js'

type Versions = Announcement['versions']

const versionsMax = 16

/** Announces the state of this peer if it has changed. The calling code adds the sequence number and limits the rate (§13). */
export function maybeAnnounce(context: StepContext): void {
  const { state } = context
  if (!hasJoined(state) || state.log.length === 0) return
  const withOutput = buildAnnouncementContent(state, context.now, words => fullTextOf(words))
  if (isSameJson(withOutput, state.announcedWithOutput)) return
  const content = buildAnnouncementContent(state, context.now, words => publicTextOf(words))
  state.announcedWithOutput = withOutput
  state.announced = content
  context.effects.push({ effect: 'announce', content })
}

function buildAnnouncementContent(state: PeerState, now: Now, format: ReasonFormatter): AnnouncementContent {
  const { log, lineage } = state
  // Every announcement must name a running version. A member without a service names the newest one, because it needs no older code.
  const running = lineage === undefined ? log.length : state.running
  const served = servedVersionRange(state)
  const coverage = findTestCoverageOfRunningVersion(state)
  const found = describeLastReplayDifferences(state)
  return {
    class: lineage === undefined ? noServiceClassName : classAtVersion(log, lineage, running).className,
    ...omitUndefined({
      name: state.config.name,
      slot: state.slots.own,
      updates: buildAnnouncedUpdates(state, now, format)
    }),
    ...(effectivePolicy(state).ask && { asks: true }),
    ...buildChannelField(state),
    groups: [...state.config.groups],
    ...omitUndefined({
      labels: Object.keys(state.config.labels).length === 0 ? undefined : { ...state.config.labels }
    }),
    ...buildLoadField(state),
    running: { version: running, chainId: chainIdPrefixOf(log, running) ?? '' },
    floor: lineage === undefined ? running : lowestRunnableVersion(state),
    ...omitUndefined({ served: served && ([...served] as [number, number]) }),
    versions: [
      ...listSupersededUpToFloor(state),
      ...withFailureAfterCommit(
        state,
        withCrashLoop(state, now.monoMs, listPendingVersions(state, now, format), format),
        format
      ),
      ...listSkippedVersions(state, format)
    ].slice(0, versionsMax),
    ...buildPastFailuresField(state),
    ...omitUndefined({
      untested: findVersionAwaitingHealthVerdict(state),
      tested: state.tested,
      accepted: encodeAppliedOptionalSteps(state)
    }),
    ...(found && { differences: { version: found.version, text: format(found.reason).slice(0, reasonCharactersMax) } }),
    ...(coverage && { coverage: encodeCoverageAsLetters(coverage) }),
    newest: Math.max(state.trusted.length, 1),
    instar: state.config.instar
  }
}

/**
 * Rounds the load to 1, 3, 10, 30 and so on, so that announcements seldom change. To avoid flapping, the announced value changes only when
 * the load is more than 20 % beyond the rounding boundary.
 */
function buildLoadField({ callsPerSecond, announced }: PeerState): Pick<AnnouncementContent, 'load'> {
  const load = roundLoad(callsPerSecond)
  const before = announced?.load ?? 0
  const isNear = roundLoad(callsPerSecond * 1.2) === before || roundLoad(callsPerSecond / 1.2) === before
  const shown = isNear ? before : load
  return shown === 0 ? {} : { load: shown }
}

function roundLoad(callsPerSecond: number): number {
  let step = 0
  for (let next = 1; next <= announcedLoadMax && next <= callsPerSecond; next = nextLoadBucket(next)) step = next
  return step
}

/** Returns the next value in the series 1, 3, 10, 30, 100, and so on. */
function nextLoadBucket(step: number): number {
  return String(step).startsWith('1') ? step * 3 : (step / 3) * 10
}

function isFinalPhase(phase: Phase): boolean {
  return phase === 'committed' || phase === 'retired' || phase === 'superseded'
}

/**
 * Adds a committed version to the announced list if its calls have failed the health evaluation. If the version is already listed because
 * of a crash loop, the existing entry takes priority.
 */
function withFailureAfterCommit(state: PeerState, listed: Versions, format: ReasonFormatter): Versions {
  const bad = findFailureAfterCommit(state)
  if (bad === undefined || listed.some(each => each.version === bad.version)) return listed
  const { version, cause } = bad
  const failure = {
    hasFailed: true,
    failsCalls: true,
    ...buildAnnouncementFieldsAboutResume(state, version),
    ...buildAnnouncedReasonFields(format, cause)
  } as const
  return [{ version, chainId: chainIdPrefixOf(state.log, version) ?? '', phase: 'committed', ...failure }, ...listed]
}

/**
 * Marks the running version as crashing in the announced list of versions, if its host process keeps crashing. A committed version is
 * normally not in that list, so an entry is added for it.
 */
function withCrashLoop(state: PeerState, monoMs: number, listed: Versions, format: ReasonFormatter): Versions {
  const loop = detectCrashLoop(state, monoMs)
  if (loop === undefined) return listed
  const version = state.running
  const why = buildAnnouncedReasonFields(format, describeCrashLoop(loop))
  // If the version is already listed, for example on trial, keep its phase. Other peers would interpret `committed` as a success, and start
  // the next stage of the roll-out.
  if (listed.some(each => each.version === version))
    return listed.map(each =>
      // After a failed rollback, keep the announced reason. `instar release` reads it to detect that the peer cannot roll back.
      each.version === version ? { ...each, ...(each.phase !== 'rollingBack' && why), keepsCrashing: true } : each
    )
  const failure = resolveTrialHealthPolicy(state, version).off
    ? {}
    : { hasFailed: true as const, ...buildAnnouncementFieldsAboutResume(state, version) }
  return [
    { version, chainId: chainIdPrefixOf(state.log, version) ?? '', phase: 'committed', ...why, ...failure },
    ...listed
  ]
}

/**
 * Returns an announcement entry for a superseded version that other peers would otherwise count as committed (§14). They assume that an
 * unlisted version is committed if it is not above this peer's `floor`, the lowest version that this peer can still run. But a superseded
 * version may never have passed a trial.
 */
function listSupersededUpToFloor(state: PeerState): Versions {
  const { log } = state
  const floor = lowestRunnableVersion(state)
  const version =
    findSkippedByRejectedRepair(state) ??
    (findSupersedingVersionInOwnChannel(state, floor) === undefined ? undefined : floor)
  return version === undefined ? [] : [{ version, chainId: chainIdPrefixOf(log, version) ?? '', phase: 'superseded' }]
}

/**
 * Returns the first version that this peer has skipped because of a repair that the root key holders later rejected. Returns undefined if
 * the peer has committed no rejected version.
 */
function findSkippedByRejectedRepair(state: PeerState): number | undefined {
  const { log } = state
  const rejected = findDivergedVersion(state)
  if (rejected === undefined) return undefined
  return log.find(({ version }) => version < rejected && (findSupersedingVersion(log, version) ?? 0) >= rejected)
    ?.version
}

/**
 * Returns the announcement entries for the versions that this peer has skipped and not yet retired. Each version is listed as `halted` and
 * blocked. If it were not listed, other peers would count it as committed. If it were listed as `superseded`, they would assume that a
 * repair exists.
 */
function listSkippedVersions({ versions, lowest, log }: PeerState, format: ReasonFormatter): Versions {
  return [...versions.values()].flatMap(({ version, skippedFor }) => {
    if (skippedFor === undefined || version < lowest) return []
    const why = buildAnnouncedReasonFields(format, createSkipReason(skippedFor))
    return { version, chainId: chainIdPrefixOf(log, version) ?? '', phase: 'halted', isBlocked: true, ...why } as const
  })
}

function buildPastFailuresField(state: PeerState): Pick<AnnouncementContent, 'pastFailures'> {
  const failures = [...state.versions.values()].flatMap(({ version, pastFailure, skippedFor, rehearsal }) => {
    if (skippedFor === undefined)
      return pastFailure === undefined || isVersionOfOtherChannel(state, version) ? [] : [{ version, ...pastFailure }]
    // This peer has skipped the version, but other peers may still install it. So if the version or its rehearsal had failed here, keep
    // announcing that failure. The other peers then pause until the version is resumed.
    const phase = pastFailure?.phase ?? (listFindings(rehearsal.passed).some(isOpenFailure) ? 'failed' : undefined)
    return phase === undefined ? [] : [{ version, phase, ...buildAnnouncementFieldsAboutResume(state, version) }]
  })
  if (failures.length === 0) return {}
  return { pastFailures: failures.sort((a, b) => a.version - b.version).slice(-pastFailuresPerAnnouncementMax) }
}

function listPendingVersions(state: PeerState, now: Now, format: ReasonFormatter): Versions {
  const { walk } = state
  return [...state.versions.values()]
    .filter(({ version, phase }) => version >= state.lowest && !(isFinalPhase(phase) && version <= state.running))
    // Omit a version of another channel, but only once its phase is `superseded`. Just after a change of the channel, the peer may still
    // be switching to such a version, and must then announce it.
    .filter(({ version, phase }) => phase !== 'superseded' || !isVersionOfOtherChannel(state, version))
    .filter(({ skippedFor }) => skippedFor === undefined)
    // During an upgrade through several versions, the peer announces only the target version.
    .filter(({ version }) => !(walk?.isBegun === true && version > walk.from && version < walk.to))
    .sort((a, b) => a.version - b.version)
    .slice(0, versionsMax)
    .map(progress => {
      const { version, phase, trial } = progress
      const doubt = findInconclusiveReason(progress)
      const hasFailed = trial?.failure !== undefined || areOldAndNewVersionsDown(state, version) || undefined
      // This peer also counts as blocked while it waits for its group's permission to restart, because it cannot load a version in the meantime.
      const isBlocked =
        isUpgradeBlockedLocally(state, version, now) ||
        (phase === 'introducing' && state.slots.purpose === 'restart') ||
        undefined
      return {
        version,
        chainId: chainIdPrefixOf(state.log, version) ?? '',
        phase,
        ...buildWaitFields(state, progress, now, format),
        ...omitUndefined({ isBlocked, hasFailed }),
        ...(progress.rehearsal.passed?.unrehearsed !== undefined && { isUnrehearsed: true as const }),
        ...(shouldAnnounceRehearsalRegression(state, progress) && { isCaught: true as const }),
        ...(hasRehearsalFoundDataLoss(progress) && { losesData: true as const }),
        ...(isFailedOrInconclusive({ phase, hasFailed, doubt }) &&
          buildAnnouncementFieldsAboutResume(state, version, hasFailed ? undefined : trial?.doubt))
      }
    })
}

/** Returns the `updates` field of this peer's announcement. Undefined if the peer has not opted in to updates of Instar. */
function buildAnnouncedUpdates(state: PeerState, now: Now, format: ReasonFormatter): AnnouncementContent['updates'] {
  if (state.config.updates === undefined) return undefined
  const versions = [...state.update.versions.values()]
    .sort((a, b) => Number(isStoppedPhase(a.phase)) - Number(isStoppedPhase(b.phase)) || b.version - a.version)
    .slice(0, updatesPerAnnouncementMax)
    .map(progress => {
      const { version, chainId, phase, afterResume } = progress
      const isExcused = progress.isExcused ?? progress.trial?.doubt?.isExcused
      const isBlocked = isUpdateBlocked(state, progress, now) || undefined
      const flags = omitUndefined({ afterResume, isExcused, isBlocked })
      return { version, chainId, phase, ...buildWaitFields(state, progress, now, format), ...flags }
    })
  return { committed: committedInstarRelease(state), versions }
}

/** Formats why a version does not advance. Other peers use the field `wait` to trace which peer is waiting for which (R18). */
function buildWaitFields(state: PeerState, progress: VersionProgress, now: Now, format: ReasonFormatter) {
  const wait = findWait(state, progress, now)
  const { code = '', endsByItself, kind, peers = [], untilMs = -1 } = wait ?? {}
  const details = omitUndefined({
    untilMs: untilMs < 0 ? undefined : Math.round(untilMs),
    for: peers.length === 0 ? undefined : takeFirst(peers, awaitedPeersPerVersionMax)
  })
  return {
    ...buildAnnouncedReasonFields(format, explainPhase(state, progress, wait), findInconclusiveReason(progress)),
    ...omitUndefined({
      wait: kind && { kind, ...details },
      needs: isWaitCode(code) && !endsByItself ? code : undefined
    })
  }
}
