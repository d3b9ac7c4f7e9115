import { classAtVersion } from '@instar/formats'
import { buildRehearsalCoverage, reasonsForSkippingReplay, type RehearsalCoverage } from '../health/coverage.js'
import { createEmptyReplay } from '../health/replay.js'
import { findLastDataCount } from './rehearsal-findings.js'
import { findLastReplay, findReasonToSkipReplay } from './replays.js'
import type { PeerState } from './state.js'

/**
 * Returns a summary of the tests that the peer ran before it switched to the running version. Returns undefined if that version did not
 * change the peer's code.
 */
export function findTestCoverageOfRunningVersion(state: Readonly<PeerState>): RehearsalCoverage | undefined {
  const { log, lineage, running, joinedAt, versions } = state
  if (lineage === undefined || running <= joinedAt || running > log.length) return undefined
  if (classAtVersion(log, lineage, running).codeVersion !== running) return undefined
  const replay =
    findLastReplay(state, running) ??
    createEmptyReplay('inapplicable', findReasonToSkipReplay(state, running) ?? reasonsForSkippingReplay.noQuery)
  const unrehearsed = versions.get(running)?.rehearsal.passed?.unrehearsed
  return buildRehearsalCoverage(running, { unrehearsed, replay, count: findLastDataCount(state, running) })
}
