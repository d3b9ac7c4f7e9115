/** The local time in a zone. */
export interface LocalTime {
  /** The local date, as `YYYY-MM-DD`. */
  readonly date: string
  /** 1 for Monday to 7 for Sunday. */
  readonly weekday: number
  /** The local time in minutes since midnight, from 0 to 1439. */
  readonly minute: number
}

/**
 * A cache of formatters by time zone, because creating a formatter is slow. The cache stays small, because only operators and signed
 * schedules choose zones.
 */
const formatters = new Map<string, Intl.DateTimeFormat>()

/**
 * Converts a moment to the local time of a zone.
 *
 * @param zone a name of the IANA time zone database, or `UTC`
 * @throws RangeError for an unknown zone
 */
export function toLocalTime(zone: string, ms: number): LocalTime {
  let formatter = formatters.get(zone)
  if (formatter === undefined) {
    const digits = { year: 'numeric', month: '2-digit', day: '2-digit', hour: '2-digit', minute: '2-digit' } as const
    formatter = new Intl.DateTimeFormat('en-GB', { ...digits, hourCycle: 'h23', timeZone: zone })
    formatters.set(zone, formatter)
  }
  const parts = formatter.formatToParts(ms)
  const part = (type: Intl.DateTimeFormatPartTypes): string => parts.find(each => each.type === type)?.value ?? ''
  const date = `${part('year').padStart(4, '0')}-${part('month')}-${part('day')}`
  const weekday = new Date(`${date}T00:00:00Z`).getUTCDay()
  return { date, weekday: weekday === 0 ? 7 : weekday, minute: Number(part('hour')) * 60 + Number(part('minute')) }
}
