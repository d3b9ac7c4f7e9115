// Runs the old release on a rehearsal's copy, before the migration. This records its responses as the baseline for the replay, and counts
// the rows in its databases.

import { noReplayReasons, type ReplayResult, type RouteOmissionCause } from '@instar/core'
import {
  addLeftOutRoutes,
  createSkippedReplay,
  defaultReplayTiming,
  isUpgradeAtFault,
  reclassifyExpiredTokens,
  recordReplayBaselines,
  type ReadBaseline,
  type ReplayTarget,
  type SampledRead
} from '@instar/driver'
import type { ServerInventory } from '../count/server-inventory.js'
import {
  assertNoCopyBlocker,
  mayRunOldReleaseOnCopy,
  recreateRehearsalCopy,
  withOldReleaseOnCopy,
  type RehearsalContext
} from './rehearsal-copy.js'
import { countOldReleaseRows } from './rehearsal-count.js'
import { withReplayTarget } from './replay-target.js'

/** The responses and row counts of the old release on a rehearsal's copy. The new release is compared with them. */
export interface OldReleaseBaseline {
  /** The reads that the old release served successfully, with its responses. If there are none, `replay` may give the reason. */
  readonly baselines: readonly ReadBaseline[]
  readonly replay?: ReplayResult
  /**
   * Adds the routes that the replay skipped, and checks whether the old release now also refuses the callers that the new one locked out.
   * This replaces the copy, so the count must have ended.
   */
  readonly complete?: (replay: ReplayResult) => Promise<ReplayResult>
  /** Set if the old release was started on the current copy, and may have changed it. */
  readonly isCopyUsed?: true
  /** The row counts from the old release's database servers, on the current copy. */
  readonly observed?: ServerInventory | undefined
}

/**
 * Runs the old release on the copy, if the replay or the count needs it. Data that every start of the program purges is then not mistaken
 * for a loss.
 */
export async function runOldRelease(init: RehearsalContext): Promise<OldReleaseBaseline> {
  const learned: OldReleaseBaseline = init.replays ? await recordResponses(init) : { baselines: [] }
  if (learned.isCopyUsed || init.counts === undefined || !mayRunOldReleaseOnCopy(init)) return learned
  init.onProgress({ stage: 'counting the data' })
  // The files can be counted even if the release does not start.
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
  if (all === undefined) return withoutReplay(noReplayReasons.setting)
  if (all.length === 0) return withoutReplay(noReplayReasons.noSample)
  // Leave out reads that went to a future translator, because the copy lacks that translator's state.
  const sample = all.filter(each => each.revision <= plan.object.revision)
  if (sample.length === 0) return withoutReplay('all recent reads went to a future translator')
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
  const learning = recordReplayBaselines(sample, onCopy(init.counts !== undefined), pace, (read, cause) =>
    causes.set(read, cause)
  )
  const baselines = await ignoreReleaseFailure(init, learning)
  if (baselines === undefined)
    return { ...withoutReplay('the running release does not start on the copy'), isCopyUsed: true }

  const complete = async (replay: ReplayResult): Promise<ReplayResult> => {
    // If the old release does not start again, the replay's result stays as it is: no rejection is attributed to an expired token.
    const confirmed = await ignoreReleaseFailure(init, reclassifyExpiredTokens(replay, baselines, onCopy(false), pace))
    return addLeftOutRoutes({ ...(confirmed ?? replay), sampled: sample.length }, all, causes)
  }
  const found =
    baselines.length > 0 ? { baselines } : withoutReplay('the running release answers no recent read well on the copy')
  return { ...found, complete, observed, isCopyUsed: true }
}

function withoutReplay(why: string): OldReleaseBaseline {
  return { baselines: [], replay: createSkippedReplay(why) }
}

/** Returns undefined if the release itself fails on the copy. A problem of the machine, such as a full disk, is still thrown. */
function ignoreReleaseFailure<T>({ signal }: RehearsalContext, work: Promise<T>): Promise<T | undefined> {
  return work.catch((thrown: unknown) => {
    if (!isUpgradeAtFault(thrown, signal)) throw thrown
    return undefined
  })
}
