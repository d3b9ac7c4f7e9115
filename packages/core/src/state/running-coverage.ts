import { noReplayReasons, toCoverage, type Coverage } from '../health/coverage.js'
import { classAt } from '../version-log/version-log.js'
import { findLastCount } from './counts.js'
import { lastReplayOf, whyNoReplay } from './replays.js'
import type { PeerState } from './state.js'

/** Returns which tests the peer ran before it switched to the running version. Returns undefined if that version did not change the peer's code. */
export function findRunningCoverage(state: Readonly<PeerState>): Coverage | undefined {
  const { log, lineage, running, joinedAt, versions } = state
  if (lineage === undefined || running <= joinedAt || running > log.length) return undefined
  if (classAt(log, lineage, running).codeVersion !== running) return undefined
  const replay = lastReplayOf(state, running) ?? {
    reads: 0,
    differences: [],
    skipped: whyNoReplay(state, running) ?? noReplayReasons.noQuery
  }
  const skipped = versions.get(running)?.rehearsal.passed?.skipped
  return toCoverage(running, { skipped, replay, count: findLastCount(state, running) })
}
