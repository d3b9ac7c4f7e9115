import { fileURLToPath } from 'node:url'
import type { ScheduleDecision } from '@instar/formats'
import { buildSchedulingFunction } from '../authoring/build-schedule.js'
import { defaultSituationTimeMs, type Situation } from '../authoring/situation.js'

export type { OtherPeers, Situation } from '../authoring/situation.js'

/**
 * Builds a scheduling function as `instar upgrade build` does, for use in tests.
 *
 * @param module a file URL, or a path relative to the working directory
 * @returns a function that evaluates the schedule in the same sandbox as a peer. It rejects if the schedule fails
 * @throws InstarError `BundleBuildFailed`, `BundleLoadFailed`
 */
export async function loadSchedule(
  module: string | URL
): Promise<(situation?: Situation) => Promise<ScheduleDecision>> {
  const { decide } = await buildSchedulingFunction(
    typeof module === 'string' ? module : fileURLToPath(module),
    defaultSituationTimeMs
  )
  return decide
}
