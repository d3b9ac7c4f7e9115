import { defaultTimeZone } from './clock.js'
import { isLifecycleEvent, type CallStep, type TestHistory } from './steps.js'

export interface ShrinkHistoryInit {
  /** Runs a simplified variant of a failed test. If it fails in the same way, returns the variant, cut off after the failing step. */
  readonly fails: (history: TestHistory) => Promise<TestHistory | undefined>
  /** The variants may have about this many steps in all. A bound on the work gives the same result on every machine. */
  readonly stepsMax: number
}

/** A setup command runs in memory and without probes, so this many cost as much as one step. */
const setupCommandsPerStep = 20
/** If a test has at most this many setup commands, they are turned into regular steps, so that they appear in the transcript. */
const shownCommandsMax = 20

/**
 * Simplifies a failed test while preserving the failure. An unusual time zone, a second caller or a large state remains only if it is
 * needed to reproduce the failure.
 */
export async function shrinkHistory(failed: TestHistory, { fails, stepsMax }: ShrinkHistoryInit): Promise<void> {
  let history = failed
  let stepCount = 0

  async function attempt(change: Partial<TestHistory>): Promise<boolean> {
    if (stepCount >= stepsMax) return false
    const variant = { ...history, ...change }
    stepCount += 1 + variant.steps.length + variant.setup.length / setupCommandsPerStep
    const simpler = await fails(variant)
    history = simpler ?? history
    return simpler !== undefined
  }
  const changeCalls = (change: (step: CallStep) => CallStep): Promise<boolean> =>
    attempt({ steps: history.steps.map(step => (isLifecycleEvent(step) ? step : change(step))) })

  /** Removes large chunks of steps first, then smaller ones (delta debugging). The run skips steps that have become impossible. */
  async function removeSteps(): Promise<void> {
    for (let size = Math.ceil(history.steps.length / 2); size >= 1;) {
      const before = history
      for (let from = history.steps.length - size; from >= 0; from -= size) {
        if (from < history.steps.length) await attempt({ steps: history.steps.toSpliced(from, size) })
      }
      // For chunks of several steps, make only one pass per chunk size. For single steps, repeat the pass until no more steps can be removed.
      if (size === 1 && history === before) return
      size = Math.ceil(size / 2)
    }
  }

  if (history.zone !== defaultTimeZone) await attempt({ zone: defaultTimeZone })
  await changeCalls(step => ({ ...step, moment: { ...step.moment, caller: history.first.caller } }))
  await changeCalls(({ call, moment }) => ({ call, moment }))
  await removeSteps()
  for (let tooFew = -1; history.setup.length - tooFew > 1;) {
    const count = Math.floor((tooFew + history.setup.length) / 2)
    if (!(await attempt({ setup: history.setup.slice(0, count) }))) tooFew = count
  }
  const { setup, steps } = history
  const isShort = setup.length > 0 && setup.length <= shownCommandsMax
  if (isShort && (await attempt({ setup: [], steps: [...setup, ...steps] }))) await removeSteps()
}
