import type { PeerState } from '../state/state.js'
import { wakeAtMonotonicTime, type StepContext } from '../state/step-context.js'

/** A lifecycle rule. It is idempotent: a second run on the same state changes nothing, and only repeats its request for a wake-up. */
export type LifecycleRule = (context: StepContext) => void

/** One lifecycle step repeats the rules at most this often. Processing one version takes fewer than ten repetitions. */
const repetitionsMax = 100

/**
 * Runs the rules in order, and starts again with the first one after each change. A change is a new journal entry, or an increase of
 * `StepContext.changesCount`. If nothing changes, each rule runs once. Returns whether the rules have reached a stable state.
 *
 * The number of passes is limited, but reaching the limit is not an error. The last pass then runs all rules, and the peer continues after
 * a delay. The limit is reached if a peer advances through dozens of versions that leave its class unchanged. It would also be reached if
 * two rules undid each other's changes, and such a bug must not take the service down.
 */
export function runLifecycleRules(
  context: StepContext,
  selectRules: (state: PeerState) => readonly LifecycleRule[]
): boolean {
  const { state, now, wakeMonoMs } = context
  const changes = (): number => context.entries.length + context.changesCount
  for (let pass = 0; pass < repetitionsMax; pass++) {
    const before = changes()
    // Discard the wake-up times of earlier passes. Only the last pass shows what the peer still waits for.
    context.wakeMonoMs = wakeMonoMs
    for (const rule of selectRules(state)) if (changes() === before) rule(context)
    if (changes() === before) return true
  }
  for (const rule of selectRules(state)) rule(context)
  wakeAtMonotonicTime(context, now.monoMs + state.config.timing.retryMinMs)
  return false
}
