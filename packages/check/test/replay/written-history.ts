// A history as JSON that a person can read and write. It lists only what differs from an ordinary history.

import { createRegularUtcClock, defaultTimeZone } from '../../src/history/clock.js'
import {
  isLifecycleEvent,
  testCallerNames,
  type HistoryStep,
  type LifecycleEvent,
  type TestHistory
} from '../../src/history/steps.js'
import type { CheckedCall } from '../../src/reference/calls.js'

/** A call such as `['v1.save', 'a', { text: '' }]`. A value that JSON lacks has a tag, such as `{ $bigint: '1' }`. */
type WrittenCall = readonly [versionAndMethod: string, ...args: unknown[]]

/** A call with its circumstances. By default, the calls are one second apart, and each has another seed. */
interface DetailedCall {
  readonly call: WrittenCall
  readonly at?: string | undefined
  readonly seed?: number | undefined
  readonly caller?: string | undefined
  /** A query that runs at the same time. */
  readonly beside?: WrittenCall | undefined
}

type WrittenEvent = LifecycleEvent['event'] | 'upgradeByTwo'
export type WrittenStep = WrittenEvent | WrittenCall | DetailedCall

export interface WrittenHistory {
  /** Whether only the specifications and converters run, without a database. */
  readonly inMemory?: boolean | undefined
  /** Whether the tested node is the only member. */
  readonly isAlone?: boolean | undefined
  readonly start?: number | undefined
  readonly zone?: string | undefined
  readonly at?: string | undefined
  readonly headers?: Readonly<Record<string, string>> | undefined
  readonly steps: readonly WrittenStep[]
  /** The queries that run after every step. */
  readonly probes: readonly WrittenCall[]
}

/** Returns a history whose calls run exactly as written. */
export function toTestHistory(written: WrittenHistory): TestHistory {
  const { start = 1, zone = defaultTimeZone, headers } = written
  const now = written.at === undefined ? createRegularUtcClock().firstMs : Date.parse(written.at)
  const first = { now, seed: 0, caller: testCallerNames[0], headers }
  const steps = written.steps.map((step, i): HistoryStep => {
    if (step === 'upgrade' || step === 'upgradeByTwo') return { event: 'upgrade', by: step === 'upgrade' ? 1 : 2 }
    if (typeof step === 'string') return { event: step }
    const {
      call,
      at,
      seed = 1 / (i + 2),
      caller = first.caller,
      beside
    }: DetailedCall = 'call' in step ? step : { call: step }
    const moment = { now: at === undefined ? now + 1000 * (i + 1) : Date.parse(at), seed, caller, headers }
    return { call: toCall(call), moment, ...(beside && { beside: toCall(beside) }) }
  })
  const probes = written.probes.map(toCall)
  return { start, zone, first, setup: [], steps, probes, isFixed: true, withOpeningValues: call => call }
}

/** Writes down a history that has run, with the time and the seed of each call. */
export function fromTestHistory({ start, zone, first, setup, steps, probes }: TestHistory): WrittenHistory {
  const toTime = (ms: number) => new Date(ms).toISOString()
  const written = [...setup, ...steps].map((step): WrittenStep => {
    if (isLifecycleEvent(step)) return step.event === 'upgrade' && step.by === 2 ? 'upgradeByTwo' : step.event
    const { call, moment, beside } = step
    const { now, seed, caller } = moment
    return { call: fromCall(call), at: toTime(now), seed, caller, beside: beside && fromCall(beside) }
  })
  return { start, zone, at: toTime(first.now), headers: first.headers, steps: written, probes: probes.map(fromCall) }
}

function toCall([name, ...args]: WrittenCall): CheckedCall {
  const [version = '', method = ''] = name.split('.')
  return { version: Number(version.slice(1)), method, args: args.map(fromJson) }
}

function fromCall({ version, method, args }: CheckedCall): WrittenCall {
  return [`v${version}.${method}`, ...args.map(toJson)]
}

function toJson(value: unknown): unknown {
  if (value === undefined) return { $undefined: '' }
  if (typeof value === 'bigint') return { $bigint: String(value) }
  if (value instanceof Date) return { $date: value.toISOString() }
  return mapMembers(value, toJson)
}

function fromJson(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if ('$undefined' in value) return undefined
  if ('$bigint' in value) return BigInt(value.$bigint as string)
  if ('$date' in value) return new Date(value.$date as string)
  return mapMembers(value, fromJson)
}

function mapMembers(value: unknown, convert: (member: unknown) => unknown): unknown {
  if (Array.isArray(value)) return value.map(convert)
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(Object.entries(value).map(([key, member]) => [key, convert(member)]))
}
