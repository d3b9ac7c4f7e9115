import {
  explanationOf,
  loadMax,
  pastFailuresMax,
  reasonCharactersMax,
  reportsFailure,
  reportsTrouble,
  type Announcement,
  type AnnouncementContent,
  type ShowWords
} from '../announcement/announcement.js'
import { isSameJson } from '../codec/json.js'
import { chainIdPrefix, classAt, supersederOf } from '../version-log/version-log.js'
import { divergedAt, floorOf } from '../state/history.js'
import { defined } from '../primitives/defined.js'
import { announcedNeed, isBlockedHere } from '../problems/problems.js'
import type { Now } from '../now.js'
import { trialPolicy, effectivePolicy } from '../state/policy.js'
import { resumeMarksOf } from '../gates/count.js'
import type { Phase } from '../phase.js'
import { servedRange } from '../hosting/routes.js'
import { hasJoined, type PeerState } from '../state/state.js'
import { crashLoopOf, crashLoopWords } from '../health/crashes.js'
import type { Turn } from '../state/turn.js'
import {
  badVerdictOf,
  isCaughtForOthers,
  losesData,
  untestedVersionOf,
  whyInconclusive
} from '../hosting/judged-version.js'
import { lastDifferencesOf } from '../state/replays.js'
import { findRunningCoverage } from '../state/running-coverage.js'
import { toCoverageLetters } from '../health/coverage.js'
import { isDownWithOld } from '../hosting/supervise.js'
import { announcedUpdates } from './progress/update-progress.js'
import { ownWords, wholeWords, inSentence } from '../reason.js'
import { announcedSteps } from '../state/step-record.js'
import { noClass } from '../roster/entry.js'
import { channelField, isOfOtherChannel, supersederHere } from '../state/upgrade-path.js'
import { skipReason } from '../state/skips.js'
import { whyCaught } from '../state/rehearsed-state.js'

type Versions = Announcement['versions']

const versionsMax = 16

/** Announces the state of this peer if it has changed. The calling code adds the sequence number and limits the rate (§13). */
export function announce(turn: Turn): void {
  const { state } = turn
  if (!hasJoined(state) || state.log.length === 0) return
  const withOutput = contentOf(state, turn.now, words => wholeWords(words))
  if (isSameJson(withOutput, state.announcedWithOutput)) return
  const content = contentOf(state, turn.now, words => ownWords(words))
  state.announcedWithOutput = withOutput
  state.announced = content
  turn.effects.push({ effect: 'announce', content })
}

function contentOf(state: PeerState, now: Now, show: ShowWords): AnnouncementContent {
  const { log, lineage } = state
  // A member without a service claims the newest version, because each announcement must name one, and the member needs no older code.
  const running = lineage === undefined ? log.length : state.running
  const served = servedRange(state)
  const coverage = findRunningCoverage(state)
  const found = lastDifferencesOf(state)
  return {
    class: lineage === undefined ? noClass : classAt(log, lineage, running).className,
    ...defined({ name: state.config.name, slot: state.slots.own, updates: announcedUpdates(state, now, show) }),
    ...(effectivePolicy(state).ask && { asks: true }),
    ...channelField(state),
    groups: [...state.config.groups],
    ...defined({ labels: Object.keys(state.config.labels).length === 0 ? undefined : { ...state.config.labels } }),
    ...loadOf(state),
    running: { version: running, chainId: chainIdPrefix(log, running) ?? '' },
    floor: lineage === undefined ? running : floorOf(state),
    ...defined({ served: served && ([...served] as [number, number]) }),
    versions: [
      ...supersededUpToFloor(state),
      ...withBadVerdict(state, withCrashLoop(state, now.monoMs, unsettled(state, now, show), show), show),
      ...skipped(state, show)
    ].slice(0, versionsMax),
    ...pastFailuresOf(state),
    ...defined({ untested: untestedVersionOf(state), tested: state.tested, accepted: announcedSteps(state) }),
    ...(found && { differences: { version: found.version, text: show(found.reason).slice(0, reasonCharactersMax) } }),
    ...(coverage && { coverage: toCoverageLetters(coverage) }),
    newest: Math.max(state.trusted.length, 1),
    instar: state.config.instar
  }
}

/**
 * Rounds the load to 1, 3, 10, 30 and so on, so that announcements seldom change. To avoid flapping, the announced value changes only when
 * the load is more than 20 % beyond the rounding boundary.
 */
function loadOf({ callsPerSecond, announced }: PeerState): Pick<AnnouncementContent, 'load'> {
  const load = stepOfLoad(callsPerSecond)
  const before = announced?.load ?? 0
  const isNear = stepOfLoad(callsPerSecond * 1.2) === before || stepOfLoad(callsPerSecond / 1.2) === before
  const shown = isNear ? before : load
  return shown === 0 ? {} : { load: shown }
}

function stepOfLoad(callsPerSecond: number): number {
  let step = 0
  for (let next = 1; next <= loadMax && next <= callsPerSecond; next = nextStep(next)) step = next
  return step
}

/** Returns the next value in the series 1, 3, 10, 30, 100, and so on. */
function nextStep(step: number): number {
  return String(step).startsWith('1') ? step * 3 : (step / 3) * 10
}

function isSettled(phase: Phase): boolean {
  return phase === 'committed' || phase === 'retired' || phase === 'superseded'
}

/**
 * Adds a committed version whose calls have failed the health evaluation. If the version is already listed for a crash loop, that entry
 * takes priority.
 */
function withBadVerdict(state: PeerState, listed: Versions, show: ShowWords): Versions {
  const bad = badVerdictOf(state)
  if (bad === undefined || listed.some(each => each.version === bad.version)) return listed
  const { version, cause } = bad
  const failure = {
    hasFailed: true,
    failsCalls: true,
    ...resumeMarksOf(state, version),
    ...explanationOf(show, cause)
  } as const
  return [{ version, chainId: chainIdPrefix(state.log, version) ?? '', phase: 'committed', ...failure }, ...listed]
}

/** Marks the running version in the list if its host process keeps crashing. A healthy peer lists no committed version. */
function withCrashLoop(state: PeerState, monoMs: number, listed: Versions, show: ShowWords): Versions {
  const loop = crashLoopOf(state, monoMs)
  if (loop === undefined) return listed
  const version = state.running
  const why = explanationOf(show, crashLoopWords(loop))
  // A version on trial must keep its phase. Other peers would interpret `committed` as a success, and start the next stage.
  if (listed.some(each => each.version === version))
    return listed.map(each =>
      // A failed rollback keeps its reason, because `instar release` uses it to detect that the peer cannot roll back.
      each.version === version ? { ...each, ...(each.phase !== 'rollingBack' && why), keepsCrashing: true } : each
    )
  const failure = trialPolicy(state, version).off ? {} : { hasFailed: true as const, ...resumeMarksOf(state, version) }
  return [
    { version, chainId: chainIdPrefix(state.log, version) ?? '', phase: 'committed', ...why, ...failure },
    ...listed
  ]
}

/**
 * Returns an entry for a superseded version at or below the floor. Other peers count unlisted versions up to the floor as committed, but
 * this version may never have passed a trial (§14).
 */
function supersededUpToFloor(state: PeerState): Versions {
  const { log } = state
  const floor = floorOf(state)
  const version = skippedByRejectedRepair(state) ?? (supersederHere(state, floor) === undefined ? undefined : floor)
  return version === undefined ? [] : [{ version, chainId: chainIdPrefix(log, version) ?? '', phase: 'superseded' }]
}

/** If this peer is diverged, returns the first version that one of its rejected versions has superseded. */
function skippedByRejectedRepair(state: PeerState): number | undefined {
  const { log } = state
  const rejected = divergedAt(state)
  if (rejected === undefined) return undefined
  return log.find(({ version }) => version < rejected && (supersederOf(log, version) ?? 0) >= rejected)?.version
}

/**
 * Lists the skipped versions as `halted` and blocked, until they are retired. Other peers would count an unlisted version as committed, and
 * would interpret `superseded` as a sign that a repair exists.
 */
function skipped({ versions, lowest, log }: PeerState, show: ShowWords): Versions {
  return [...versions.values()].flatMap(({ version, skippedFor }) => {
    if (skippedFor === undefined || version < lowest) return []
    const why = explanationOf(show, skipReason(skippedFor))
    return { version, chainId: chainIdPrefix(log, version) ?? '', phase: 'halted', isBlocked: true, ...why } as const
  })
}

function pastFailuresOf(state: PeerState): Pick<AnnouncementContent, 'pastFailures'> {
  const failures = [...state.versions.values()].flatMap(({ version, pastFailure, skippedFor, rehearsal }) => {
    if (skippedFor === undefined)
      return pastFailure === undefined || isOfOtherChannel(state, version) ? [] : [{ version, ...pastFailure }]
    // Other peers may still install a version that this peer has skipped. So announce its failure or failed rehearsal, which pauses them
    // until a resume.
    const phase = pastFailure?.phase ?? (whyCaught(rehearsal.passed) && 'failed')
    return phase === undefined ? [] : [{ version, phase, ...resumeMarksOf(state, version) }]
  })
  if (failures.length === 0) return {}
  return { pastFailures: failures.sort((a, b) => a.version - b.version).slice(-pastFailuresMax) }
}

function unsettled(state: PeerState, now: Now, show: ShowWords): Versions {
  const { walk } = state
  return (
    [...state.versions.values()]
      .filter(({ version, phase }) => version >= state.lowest && !(isSettled(phase) && version <= state.running))
      // Omit the versions of other channels. One can still be in a switch for a moment after the channel has changed.
      .filter(({ version, phase }) => phase !== 'superseded' || !isOfOtherChannel(state, version))
      .filter(({ skippedFor }) => skippedFor === undefined)
      // During an upgrade through several versions, the peer announces only the target version.
      .filter(({ version }) => !(walk?.isBegun === true && version > walk.from && version < walk.to))
      .sort((a, b) => a.version - b.version)
      .slice(0, versionsMax)
      .map(progress => {
        const { version, phase, reason, cause, wait, trial } = progress
        const doubt = whyInconclusive(progress)
        const hasFailed = trial?.failure !== undefined || isDownWithOld(state, version) || undefined
        const text =
          (isDownWithOld(state, version) ? cause : undefined) ??
          reason ??
          (reportsFailure({ phase, hasFailed })
            ? cause
            : cause && inSentence(cause, clause => `an attempt failed: ${clause}`))
        // A peer that waits for a slot to restart cannot load a version meanwhile.
        const isBlocked =
          isBlockedHere(state, version, now) ||
          (phase === 'introducing' && state.slots.purpose === 'restart') ||
          undefined
        return {
          version,
          chainId: chainIdPrefix(state.log, version) ?? '',
          phase,
          ...explanationOf(show, text, doubt),
          ...defined({ wait, isBlocked, hasFailed, needs: announcedNeed(state, progress, now) }),
          ...(progress.rehearsal.passed?.skipped !== undefined && { isUnrehearsed: true as const }),
          ...(isCaughtForOthers(state, progress) && { isCaught: true as const }),
          ...(losesData(progress) && { losesData: true as const }),
          ...(reportsTrouble({ phase, hasFailed, doubt }) &&
            resumeMarksOf(state, version, hasFailed ? undefined : trial?.doubt))
        }
      })
  )
}
