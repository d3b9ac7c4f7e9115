import { isMainThread } from 'node:worker_threads'
import pLimit from 'p-limit'
import { pickRandom, type Random } from '../random.js'

/** The time zone of a generated test, and the times of its calls in milliseconds since 1970. */
export interface HistoryClock {
  readonly zone: string
  readonly firstMs: number
  /** Returns the time of the next call. */
  next(): number
}

function createClock(zone: string, firstMs: number, pauseMs: () => number): HistoryClock {
  let nowMs = firstMs
  return { zone, firstMs, next: () => (nowMs += pauseMs()) }
}

export const defaultTimeZone = 'UTC'
const [minuteMs, hourMs, dayMs] = [60_000, 3_600_000, 86_400_000]

/** Time zones east and west of UTC. Each has a start time just before a daylight saving change, a new month or a new year. */
const edgeCaseStarts = [
  ['America/Los_Angeles', '2026-03-08T09:59:55Z'],
  ['Pacific/Kiritimati', '2026-12-31T09:59:55Z'],
  ['Europe/Berlin', '2026-10-25T00:59:55Z'],
  ['Asia/Kathmandu', '2028-02-29T18:14:55Z'],
  ['America/St_Johns', '2027-01-31T23:59:55Z'],
  // Just before Unix time overflows a signed 32-bit integer.
  ['Australia/Sydney', '2038-01-19T03:14:03Z']
] as const
const shortPausesMs = [0, 0, 1, 499, 1000, 1000]
const longPausesMs = [minuteMs, 15 * minuteMs, hourMs, 7 * hourMs, dayMs, 31 * dayMs]

/** Creates a clock in UTC with one second between two calls. */
export function createRegularUtcClock(): HistoryClock {
  return createClock(defaultTimeZone, Date.UTC(2026, 0, 1), () => 1000)
}

/** Creates a clock in a time zone other than UTC. The gap between two calls ranges from zero to a month. */
export function createEdgeCaseClock(random: Random): HistoryClock {
  const [zone, start] = pickRandom(edgeCaseStarts, random)
  const longShare = pickRandom([0.05, 0.4], random)
  // Stay in UTC in a worker thread, such as a test runner's, because a worker thread cannot change its time zone.
  return createClock(isMainThread ? zone : defaultTimeZone, Date.parse(start), () =>
    pickRandom(random() < longShare ? longPausesMs : shortPausesMs, random)
  )
}

const timeZoneLock = pLimit(1)

/** Sets the time zone of the process for the duration of `run`. A process has only one zone, so concurrent checks wait for each other. */
export function runInTimeZone<T>(zone: string, run: () => Promise<T>): Promise<T> {
  return timeZoneLock(async () => {
    const before = process.env['TZ']
    process.env['TZ'] = zone
    try {
      return await run()
    } finally {
      if (before === undefined) delete process.env['TZ']
      else process.env['TZ'] = before
    }
  })
}
