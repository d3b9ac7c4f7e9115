// A converter may compute local times. An unfinished conversion keeps the time zone of its switch, so that its results do not change.

import type { ValueConverter } from '../definition/derive/converters.js'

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
