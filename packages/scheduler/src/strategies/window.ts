import type { MaintenanceWindow } from '@instar/core'
import { isOpenAt, openingAfter } from '@instar/core/for-schedules'
import { go, wait } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'

/** Check every minute instead of computing when the window opens, because the clock may change. */
const lookAgainMs = 60_000

/** Upgrades only within a daily time window, on the given days of the week. Uses the local time of the given zone. */
export function window(open: MaintenanceWindow): ScheduleFunction {
  return ({ timeIn }) => {
    const local = timeIn(open.zone)
    return isOpenAt(open, local)
      ? go('window: it is open')
      : wait(`window: opens ${openingAfter(open, local)} (${open.zone})`, { kind: 'time', lookAgainMs })
  }
}
