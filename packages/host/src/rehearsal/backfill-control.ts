// A backfill changes the result of each query that uses the filled field, as its author intends. So a result that differs after a
// conversion gets a control: the same replay on a copy that has the filled values already. An ordinary release never needs it.

import type { ReplayResult } from '@instar/core'
import { isBlockingFinding, type Check, type Finding } from '@instar/formats'
import type { SampledRead } from '@instar/driver'

/**
 * Replays some queries on a fresh copy.
 * @param isBackfilled whether the copy first gets the values that the upgrade fills in. The replay rejects if there are none
 */
type Replay = (queries: readonly SampledRead[], isBackfilled: boolean) => Promise<ReplayResult>

const checksOfContent: ReadonlySet<Check> = new Set(['changedResult', 'emptyList', 'shrunk'])

/** Replays the queries, and leaves out the differences that come only from the values which the upgrade fills in. */
export async function replayWithBackfillControl(
  queries: readonly SampledRead[],
  replay: Replay,
  signal: AbortSignal
): Promise<ReplayResult> {
  const result = await replay(queries, false)
  const doubtful = result.findings.filter(each => checksOfContent.has(each.check))
  const repeated = queries.filter(({ route }) => doubtful.some(each => each.subject === route))
  if (repeated.length === 0) return result
  // A control that cannot run excuses nothing.
  const control = await replay(repeated, true).catch(() => signal.throwIfAborted())
  const isExcused = (finding: Finding): boolean =>
    doubtful.includes(finding) &&
    control?.routes?.includes(finding.subject) === true &&
    !control.findings.some(each => each.subject === finding.subject && isBlockingFinding(each))
  return { ...result, findings: result.findings.filter(each => !isExcused(each)) }
}
