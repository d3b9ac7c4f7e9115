import { go } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'

/** Upgrades as soon as the core's other conditions allow it. */
export function eager(): ScheduleFunction {
  return () => go('eager: nothing to wait for')
}
