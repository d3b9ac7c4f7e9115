// Runs the old release on a rehearsal's copy, before the migration. This records its responses as the baseline for the replay, and counts
// the rows in its databases.

import { createEmptyReplay, reasonsForSkippingReplay, type ReplayResult, type RouteOmissionCause } from '@instar/core'
import {
  addOmittedRoutesToResult,
  defaultReplayTiming,
  reclassifyLockOutIfTokensExpired,
  recordRefusals,
  recordReplayBaselines,
  type ReadRequestBaseline,
  type Refusals,
  type ReplayTarget,
  type SampledRead
} from '@instar/driver'
import type { ServerInventory } from '../count/server-inventory.js'
import {
  assertNoCopyBlocker,
  ignoreReleaseFailure,
  mayRunOldReleaseOnCopy,
  recreateRehearsalCopy,
  withOldReleaseOnCopy,
  type RehearsalContext
} from './rehearsal-copy.js'
import { countOldReleaseRows } from './rehearsal-count.js'
import { withReplayTarget } from './replay-target.js'

/** The responses and row counts of the old release on a rehearsal's copy. The new release is compared with them. */
export interface OldReleaseBaseline {
  /**
   * The replayed reads that the old release served successfully, each with the old release's response. If the list is empty, `replay` may
   * say why the replay does not apply.
   */
  readonly baselines: readonly ReadRequestBaseline[]
  readonly replay?: ReplayResult | undefined
  /** Set if the old release refuses strangers at some routes. That is known even without sampled reads. */
  readonly refusals?: Refusals | undefined
  /**
   * Completes the result of the new release's replay. It adds the routes that the replay skipped. If the new release rejected some callers,
   * it also checks whether the old release now rejects them too, which means that their tokens have expired.
   *
   * That check replaces the rehearsal's copy, so call this function only after the data has been counted.
   */
  readonly complete?: (replay: ReplayResult) => Promise<ReplayResult>
  /** Set if the old release was started on the current copy, and may have changed it. */
  readonly isCopyUsed?: true
  /** The row counts that the old release's database servers reported for the rehearsal's current copy of the data. */
  readonly observed?: ServerInventory | undefined
}

/**
 * Runs the old release on the rehearsal's copy, if replaying reads or counting data needs that. Some programs purge data at every start.
 * Because the old release runs first, such a purge is not mistaken for a data loss in the new release.
 */
export async function runOldRelease(init: RehearsalContext): Promise<OldReleaseBaseline> {
  const learned: OldReleaseBaseline = init.replays ? await recordResponses(init) : { baselines: [] }
  if (learned.isCopyUsed || init.counts === undefined || !mayRunOldReleaseOnCopy(init)) return learned
  init.onProgress({ stage: 'counting the data' })
  // Ignore a failure of the old release, because the files can be counted even if that release does not start.
  const observed = await ignoreReleaseFailure(
    init,
    withOldReleaseOnCopy(init, runner => countOldReleaseRows(init, runner))
  )
  return { ...learned, observed, isCopyUsed: true }
}

async function recordResponses(init: RehearsalContext): Promise<OldReleaseBaseline> {
  const { serving, signal } = init
  const plan = { ...serving.plan, future: [], steps: [], rollBack: undefined }
  const all = init.sample?.()
  if (all === undefined) return withoutReplay(reasonsForSkippingReplay.setting)
  // Leave out reads that went to a future translator, because the rehearsal's copy lacks that translator's state.
  const sample = all.filter(each => each.revision <= plan.object.revision)
  const strangers = init.strangers?.() ?? []
  const whyEmpty = all.length === 0 ? reasonsForSkippingReplay.noSample : 'all recent reads went to a future translator'
  if (sample.length + strangers.length === 0) return withoutReplay(whyEmpty)
  if (!mayRunOldReleaseOnCopy(init)) return withoutReplay('the running release must not run on a copy')

  init.onProgress({ stage: 'replaying recent requests' })
  let observed: ServerInventory | undefined
  const onCopy =
    (isCounted: boolean) =>
    async <T>(work: (target: ReplayTarget) => Promise<T>, isFresh: boolean): Promise<T> => {
      if (isFresh) assertNoCopyBlocker(await recreateRehearsalCopy(init))
      return withOldReleaseOnCopy(init, async runner => {
        const result = await withReplayTarget(init, runner, plan, sample, work)
        if (isCounted) observed = await countOldReleaseRows(init, runner)
        return result
      })
    }
  const pace = { ...defaultReplayTiming, signal }
  const causes = new Map<SampledRead, RouteOmissionCause>(
    all.filter(each => !sample.includes(each)).map(each => [each, 'unshared'])
  )
  let refusals: Refusals | undefined
  // The strangers come last, because a program may ban a caller after rejected requests.
  const withRefusals = <T>(work: (target: ReplayTarget) => Promise<T>, isFresh: boolean): Promise<T> =>
    onCopy(init.counts !== undefined)(async target => {
      const result = await work(target)
      refusals = await recordRefusals(strangers, target, pace, init.isRepair)
      return result
    }, isFresh)
  const learning = recordReplayBaselines(sample, withRefusals, pace, (read, cause) => causes.set(read, cause))
  const baselines = await ignoreReleaseFailure(init, learning)
  if (baselines === undefined)
    return { ...withoutReplay('the running release does not start on the copy'), isCopyUsed: true }

  const complete = async (replay: ReplayResult): Promise<ReplayResult> => {
    // Run the old release again, to find out whether the rejected callers' tokens have simply expired. If the old release does not start,
    // keep the replay's result unchanged.
    const confirmed = await ignoreReleaseFailure(
      init,
      reclassifyLockOutIfTokensExpired(replay, baselines, onCopy(false), pace)
    )
    return addOmittedRoutesToResult({ ...(confirmed ?? replay), sampled: sample.length }, causes)
  }
  const why = sample.length === 0 ? whyEmpty : 'the running release answers no recent read well on the copy'
  const found = baselines.length > 0 ? { baselines } : withoutReplay(why)
  return { ...found, refusals: refusals?.refused.length ? refusals : undefined, complete, observed, isCopyUsed: true }
}

function withoutReplay(why: string): OldReleaseBaseline {
  return { baselines: [], replay: createEmptyReplay('inapplicable', why) }
}
