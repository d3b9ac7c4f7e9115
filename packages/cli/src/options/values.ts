import { InvalidArgumentError } from 'commander'
import { channelPattern } from '@instar/formats'

/** Parses a version such as `2` or `v2`. @throws InvalidArgumentError */
export function parseVersion(text: string): number {
  const digits = text.replace(/^v/, '')
  if (!/^[1-9]\d{0,6}$/.test(digits)) throw new InvalidArgumentError('A version is a positive whole number.')
  return Number(digits)
}

export function parseCount(text: string): number {
  if (!/^\d{1,10}$/.test(text)) throw new InvalidArgumentError('The value must be a whole number that is not negative.')
  return Number(text)
}

export const collectOptionValues = toRepeatableParser(text => text)

/** Turns the parser of one value into the parser of an option that may be repeated. */
export function toRepeatableParser<T>(
  parse: (text: string) => T
): (text: string, before?: readonly T[]) => readonly T[] {
  return (text, before = []) => [...before, parse(text)]
}

/**
 * Parses the value of an option that the peer persists across starts. Returns false for the value `none`, with which the user turns the
 * option off.
 */
export function convertNoneToFalse(text: string): string | false {
  return text !== 'none' && text
}

const unitMs: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** Converts a duration such as `500ms`, `10s`, `5m`, `2h` or `7d` to milliseconds. @throws InvalidArgumentError */
export function parseDuration(text: string): number {
  const [, digits, unit = ''] = /^(\d+(?:\.\d+)?)(ms|s|m|h|d)$/.exec(text) ?? []
  if (digits === undefined) throw new InvalidArgumentError('A duration has the form 500ms, 10s, 5m, 2h or 7d.')
  const ms = Math.round(Number(digits) * (unitMs[unit] ?? 1))
  // The limit keeps the current time plus the duration within the range of a `Date`.
  if (ms > 365_000 * 86_400_000) throw new InvalidArgumentError('A duration can be at most 365000d.')
  return ms
}

/** Parses an ISO time in UTC, or a duration from now such as `7d`, and returns an ISO time. @throws InvalidArgumentError */
export function parseTimeOrDelay(text: string, nowMs: number): string {
  if (/^\d+(\.\d+)?(ms|s|m|h|d)$/.test(text)) return new Date(nowMs + parseDuration(text)).toISOString()
  const ms = Date.parse(text)
  if (!/^\d{4}-\d{2}-\d{2}T.*Z$/.test(text) || Number.isNaN(ms))
    throw new InvalidArgumentError('A time has the form 2026-03-01T12:00:00Z, or 7d for 7 days from now.')
  return new Date(ms).toISOString()
}

/** Parses the name of a channel. @throws InvalidArgumentError */
export function parseChannel(text: string): string {
  if (channelPattern.test(text)) return text
  throw new InvalidArgumentError(
    'The name of a channel has up to 30 lower-case letters, digits, dots and hyphens, begins with a letter, and is not "all".'
  )
}

/** Parses `all`, or names of channels with commas between them. A repeated option adds to the list. @throws InvalidArgumentError */
export function parseChannels(text: string, before: readonly string[] = []): readonly string[] {
  return [...before, ...text.split(',').map(each => (each === 'all' ? each : parseChannel(each)))]
}

/** Creates a parser for whole numbers in a range. */
export function createIntegerRangeParser(min: number, max: number): (text: string) => number {
  return text => {
    if (/^\d+$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text)
    throw new InvalidArgumentError(`The value must be a number from ${min} to ${max}.`)
  }
}

/** Creates a parser for an option that accepts only the given choices. */
export function createChoiceParser<Choice extends string>(
  what: string,
  choices: readonly Choice[]
): (text: string) => Choice {
  return text => {
    if (choices.includes(text as Choice)) return text as Choice
    throw new InvalidArgumentError(`The ${what} must be one of ${choices.join(', ')}.`)
  }
}
