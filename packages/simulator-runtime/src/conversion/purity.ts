// An entry that keeps its old form is converted again at each read. So its converters must return the same result every time.

import type { Change } from '../definition/change.js'
import type { ValueConverter } from '../definition/derive/converters.js'

const impurePattern =
  /\bnow\s*\(|\bnew Date\s*(?:\(\s*\)|[^\s(])|\brandom|\bgetRandomValues\b|\btoLocale|\blocaleCompare\b|\bIntl\b/i

/**
 * Whether the code of a change shows that it may use the clock, random numbers, the locale or other entries. Its collection is then built before the
 * switch, so that each entry is converted only once. A function reaches other entries only through its second parameter.
 */
export function mayBeImpure(change: Change | undefined): boolean {
  return [change?.up, change?.down].some(
    convert => convert !== undefined && (convert.length > 1 || impurePattern.test(String(convert)))
  )
}

/** Returns the error for a converter whose impurity {@link mayBeImpure} has missed, for example in a function that it calls. */
export function createImpurityError(what: string): TypeError {
  return new TypeError(
    `a converter ${what}: use only its first parameter, or declare its second parameter \`convert\`, so that Instar converts each entry once`
  )
}

function refuseClock(): never {
  throw createImpurityError('reads the clock')
}

function refuseRandom(): never {
  throw createImpurityError('uses random numbers')
}

const dateWithoutClock: ProxyHandler<DateConstructor> = {
  apply: refuseClock,
  construct: (target, args) => (args.length === 0 ? refuseClock() : (Reflect.construct(target, args) as Date)),
  get: (target, key) => (key === 'now' ? refuseClock : (Reflect.get(target, key) as unknown))
}

/** Wraps a converter, so that it throws if it uses `Date` as a clock, or `Math.random`. Converters are synchronous, so no other code notices. */
export function withoutClockAndRandom(convert: ValueConverter): ValueConverter {
  return value => {
    // oxlint-disable-next-line typescript/unbound-method -- it is only put back
    const [date, { random }] = [Date, Math]
    globalThis.Date = new Proxy(date, dateWithoutClock)
    Math.random = refuseRandom
    try {
      return convert(value)
    } finally {
      globalThis.Date = date
      Math.random = random
    }
  }
}

/** Returns the time zone in which `Date` computes local times. */
export function findTimeZone(): string {
  return process.env['TZ'] ?? new Intl.DateTimeFormat().resolvedOptions().timeZone
}

/** Wraps a converter, so that it computes local times in this time zone. That is slow, so use it only if the machine has another zone. */
export function inTimeZone(zone: string, convert: ValueConverter): ValueConverter {
  return value => {
    const { TZ: own } = process.env
    process.env['TZ'] = zone
    try {
      return convert(value)
    } finally {
      if (own === undefined) delete process.env['TZ']
      else process.env['TZ'] = own
    }
  }
}
