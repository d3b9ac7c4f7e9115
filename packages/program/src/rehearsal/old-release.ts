// Runs the old release on a rehearsal's copy, before the migration. This records its responses as the baseline for the replay, and counts
// the rows in its databases.

import { noReplayReasons, type LeftOutCause, type Replay } from '@instar/core'
import {
  defaultPace,
  excuseExpiredTokens,
  isVerdict,
  learnBaseline,
  skippedReplay,
  withLeftOut,
  type Baseline,
  type ReplayTarget,
  type SampledRead
} from '@instar/driver'
import type { ServerInventory } from '../count/server-inventory.js'
import { assertCopied, copyAgain, mayStartRunning, withRunning, type OnCopy } from './rehearsal-copy.js'
import { observeOld } from './rehearsal-count.js'
import { withTarget } from './replay-target.js'

/** The responses and row counts of the old release on a rehearsal's copy. The new release is compared with them. */
export interface Learned {
  /** The reads that the old release served successfully, with its responses. If there are none, `replay` may give the reason. */
  readonly baselines: readonly Baseline[]
  readonly replay?: Replay
  /**
   * Adds the routes that the replay skipped, and checks whether the old release now also refuses the callers that the new one locked out.
   * This replaces the copy, so the count must have ended.
   */
  readonly complete?: (replay: Replay) => Promise<Replay>
  /** Set if the old release was started on the current copy, and may have changed it. */
  readonly isCopyUsed?: true
  /** The row counts from the old release's database servers, on the current copy. */
  readonly observed?: ServerInventory | undefined
}

/**
 * Runs the old release on the copy, if the replay or the count needs it. Data that every start of the program purges is then not mistaken
 * for a loss.
 */
export async function runOldRelease(init: OnCopy): Promise<Learned> {
  const learned: Learned = init.replays ? await learnResponses(init) : { baselines: [] }
  if (learned.isCopyUsed || init.counts === undefined || !mayStartRunning(init)) return learned
  init.onProgress({ stage: 'counting the data' })
  // The files can be counted even if the release does not start.
  const observed = await unlessStartFails(
    init,
    withRunning(init, runner => observeOld(init, runner))
  )
  return { ...learned, observed, isCopyUsed: true }
}

async function learnResponses(init: OnCopy): Promise<Learned> {
  const { serving, signal } = init
  const plan = { ...serving.plan, future: [], steps: [], rollBack: undefined }
  const all = init.sample?.()
  if (all === undefined) return withoutReplay(noReplayReasons.setting)
  if (all.length === 0) return withoutReplay(noReplayReasons.noSample)
  // Leave out reads that went to a future translator, because the copy lacks that translator's state.
  const sample = all.filter(each => each.revision <= plan.object.revision)
  if (sample.length === 0) return withoutReplay('all recent reads went to a future translator')
  if (!mayStartRunning(init)) return withoutReplay('the running release must not run on a copy')

  init.onProgress({ stage: 'replaying recent requests' })
  let observed: ServerInventory | undefined
  const onCopy =
    (isCounted: boolean) =>
    async <T>(work: (target: ReplayTarget) => Promise<T>, isFresh: boolean): Promise<T> => {
      if (isFresh) assertCopied(await copyAgain(init))
      return withRunning(init, async runner => {
        const result = await withTarget(init, runner, plan, sample, work)
        if (isCounted) observed = await observeOld(init, runner)
        return result
      })
    }
  const pace = { ...defaultPace, signal }
  const causes = new Map<SampledRead, LeftOutCause>(
    all.filter(each => !sample.includes(each)).map(each => [each, 'unshared'])
  )
  const learning = learnBaseline(sample, onCopy(init.counts !== undefined), pace, (read, cause) =>
    causes.set(read, cause)
  )
  const baselines = await unlessStartFails(init, learning)
  if (baselines === undefined)
    return { ...withoutReplay('the running release does not start on the copy'), isCopyUsed: true }

  const complete = async (replay: Replay): Promise<Replay> => {
    // If the old release does not start again, the replay's result stays as it is: no rejection is attributed to an expired token.
    const confirmed = await unlessStartFails(init, excuseExpiredTokens(replay, baselines, onCopy(false), pace))
    return withLeftOut({ ...(confirmed ?? replay), sampled: sample.length }, all, causes)
  }
  const found =
    baselines.length > 0 ? { baselines } : withoutReplay('the running release answers no recent read well on the copy')
  return { ...found, complete, observed, isCopyUsed: true }
}

function withoutReplay(why: string): Learned {
  return { baselines: [], replay: skippedReplay(why) }
}

/** Returns undefined if the release itself fails on the copy. A problem of the machine, such as a full disk, is still thrown. */
function unlessStartFails<T>({ signal }: OnCopy, work: Promise<T>): Promise<T | undefined> {
  return work.catch((thrown: unknown) => {
    if (!isVerdict(thrown, signal)) throw thrown
    return undefined
  })
}
