import { toLocalTime, type LocalTime } from './local-time.js'

/** The names of the weekdays, as they are written in a maintenance window. */
export const weekdays = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun'] as const
type Weekday = (typeof weekdays)[number]

/**
 * A weekly period, in a given time zone, during which this peer may begin upgrades. If `to` is at or before `from`, the window ends on the
 * next day. A window does not open if it lies within an hour that daylight saving time skips. It opens twice if it lies within a repeated
 * hour.
 */
export interface MaintenanceWindow {
  /** The weekdays on which the window begins. */
  readonly days: readonly Weekday[]
  /** The beginning as a time of day, from `00:00` to `23:59`. */
  readonly from: string
  /** The end as a time of day, from `00:00` to `24:00`. The window closes at the beginning of this minute. */
  readonly to: string
  /** An IANA time zone name, or `UTC`. */
  readonly zone: string
}

const dayMinutes = 24 * 60
const minuteMs = 60_000

/** Whether one of the windows is open at the time `wallMs`. */
export function isInMaintenanceWindow(windows: readonly MaintenanceWindow[], wallMs: number): boolean {
  return windows.some(window => isWindowOpenAt(window, toLocalTime(window.zone, wallMs)))
}

/**
 * Returns when the next window opens, or undefined if no window ever opens. A daylight saving change can make the result wrong by an hour.
 * Use it for display or to schedule the next check, but not to decide whether a window is open.
 */
export function nextWindowOpeningMs(windows: readonly MaintenanceWindow[], wallMs: number): number | undefined {
  const opens = windows.map(window => computeNextOpeningMs(window, wallMs)).filter(each => each !== undefined)
  return opens.length === 0 ? undefined : Math.min(...opens)
}

/** Whether a window is open at a local time of its zone. */
export function isWindowOpenAt({ days, from, to }: MaintenanceWindow, { weekday, minute }: LocalTime): boolean {
  const begins = toMinuteOfDay(from)
  const ends = toMinuteOfDay(to)
  const day = weekday - 1
  const dayBefore = (day + weekdays.length - 1) % weekdays.length
  const isOn = (at: number): boolean => days.includes(weekdays[at] as Weekday)
  if (begins < ends) return isOn(day) && minute >= begins && minute < ends
  return (isOn(day) && minute >= begins) || (isOn(dayBefore) && minute < ends)
}

/** Formats the next weekday and time at which a window opens, such as `Saturday 02:00`. */
export function formatNextWindowOpening({ days, from }: MaintenanceWindow, { weekday, minute }: LocalTime): string {
  const first = minute < toMinuteOfDay(from) ? 0 : 1
  const order = weekdays.map((_, ahead) => (weekday - 1 + first + ahead) % weekdays.length)
  const day = order.find(each => days.includes(weekdays[each] as Weekday)) ?? 0
  return `${weekdayNames[day] ?? ''} ${from}`
}

const weekdayNames = ['Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday', 'Sunday']

function computeNextOpeningMs({ days, from, zone }: MaintenanceWindow, wallMs: number): number | undefined {
  const { weekday, minute } = toLocalTime(zone, wallMs)
  const thisMinuteMs = Math.floor(wallMs / minuteMs) * minuteMs
  for (let ahead = 0; ahead <= weekdays.length; ahead++) {
    if (!days.includes(weekdays[(weekday - 1 + ahead) % weekdays.length] as Weekday)) continue
    const minutes = ahead * dayMinutes + toMinuteOfDay(from) - minute
    if (minutes <= 0) continue
    const guessMs = thisMinuteMs + minutes * minuteMs
    // Correct the estimate for a daylight saving change. One correction is enough, because such a change is shorter than a day.
    return guessMs - differenceMs(toLocalTime(zone, guessMs).minute, toMinuteOfDay(from))
  }
  return undefined
}

/** Returns the shortest signed difference between two times of day, wrapping around midnight. */
function differenceMs(minute: number, wanted: number): number {
  const forward = (minute - wanted + dayMinutes) % dayMinutes
  return (forward > dayMinutes / 2 ? forward - dayMinutes : forward) * minuteMs
}

function toMinuteOfDay(time: string): number {
  const [hours = '', minutes = ''] = time.split(':')
  return Number(hours) * 60 + Number(minutes)
}
