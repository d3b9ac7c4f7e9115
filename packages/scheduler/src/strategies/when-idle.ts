import { go, wait } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'

/** Re-evaluate every ten seconds, which is how often the peer measures its load. */
const lookAgainMs = 10_000

/** Upgrades only while this peer receives at most the given number of calls per second. */
export function whenIdle({ callsPerSecond }: { readonly callsPerSecond: number }): ScheduleFunction {
  return ({ self }) =>
    self.callsPerSecond <= callsPerSecond
      ? go(`whenIdle: ${self.callsPerSecond} calls/s`)
      : wait(`whenIdle: waits until this peer gets at most ${callsPerSecond} calls/s`, { kind: 'load', lookAgainMs })
}
