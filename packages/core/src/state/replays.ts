import {
  classAtVersion,
  describeFindings,
  findClassUpgrade,
  isUntestedFinding,
  type Reason,
  serviceTraitsOf,
  versionEntryOf
} from '@instar/formats'
import { reasonsForSkippingReplay } from '../health/coverage.js'
import { createEmptyReplay, type ReplayResult } from '../health/replay.js'
import { resolveTrialHealthPolicy } from './policy.js'
import type { PeerState } from './state.js'

/** Returns why the rehearsal of a version must not replay recent reads, or undefined if it may replay them. */
export function findReasonToSkipReplay(state: Readonly<PeerState>, version: number): string | undefined {
  const { log, lineage } = state
  const upgrade = lineage && findClassUpgrade(log, lineage, version)
  const { takesSnapshot, convertsState } = serviceTraitsOf(upgrade)
  if (convertsState && !takesSnapshot) return reasonsForSkippingReplay.replicated
  if (versionEntryOf(log, version).descriptor.reverts !== undefined) return reasonsForSkippingReplay.revert
  return resolveTrialHealthPolicy(state, version).replay ? undefined : reasonsForSkippingReplay.waived
}

/** The settings for a rehearsal that only replays samples of stored entries or recent queries. */
export interface SampleReplayRequest {
  readonly isSample: true
  readonly skipsEntries?: true
}

/**
 * Returns the settings for replaying a class's sampled entries and queries, or undefined if there is nothing to replay.
 * @param readsEntries whether the new code reads the stored entries with a `readEntry` function, without a transform that converts them
 *   first
 */
export function buildSampleReplayRequest(
  state: Readonly<PeerState>,
  version: number,
  readsEntries: boolean
): SampleReplayRequest | undefined {
  if (findReasonToSkipReplay(state, version) !== undefined) return undefined
  return readsEntries ? { isSample: true } : state.hasSampledQuery && { isSample: true, skipsEntries: true }
}

/** Returns the version that this peer has rehearsed or installed last. Undefined before any upgrade. */
export function findLastRehearsedOrInstalledVersion({
  log,
  lineage,
  running,
  versions,
  joinedAt
}: Readonly<PeerState>): number | undefined {
  if (lineage === undefined) return undefined
  const next = [...versions.values()].find(
    ({ version, phase, rehearsal }) => version > running && phase !== 'superseded' && rehearsal.passed !== undefined
  )
  const version = next?.version ?? classAtVersion(log, lineage, running).codeVersion
  return version > joinedAt ? version : undefined
}

/**
 * Returns the result of replaying recent reads against a version. The default version is the one that was rehearsed or installed last.
 * Returns undefined if no replay has run and the service is a class rather than a program.
 */
export function findLastReplay(
  state: Readonly<PeerState>,
  version = findLastRehearsedOrInstalledVersion(state)
): (ReplayResult & { readonly version: number }) | undefined {
  const { log, lineage, running, versions } = state
  if (lineage === undefined || version === undefined) return undefined
  const { upgrade } = classAtVersion(log, lineage, running)
  const { replay, unrehearsed } = versions.get(version)?.rehearsal.passed ?? {}
  if (replay !== undefined && unrehearsed === undefined) return { version, ...replay }
  if (!serviceTraitsOf(upgrade).hasOwnRelease) return undefined
  const cause = unrehearsed?.result ?? findReasonToSkipReplay(state, version) ?? 'no rehearsal has run'
  return { version, ...createEmptyReplay('inapplicable', cause) }
}

/** Describes in one clause how the responses of the two releases differed in the last replay. Returns undefined if they did not differ. */
export function describeLastReplayDifferences(
  state: Readonly<PeerState>
): { version: number; reason: Reason } | undefined {
  const { version = 0, findings = [], isOfEntries } = findLastReplay(state) ?? {}
  const reason = isOfEntries ? undefined : describeFindings(findings.filter(each => !isUntestedFinding(each)))
  return reason && { version, reason }
}
