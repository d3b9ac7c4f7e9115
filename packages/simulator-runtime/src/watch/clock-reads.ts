// A watched query that reads the clock must run again as time passes, or it would keep an expired login, for example. Libraries do not use
// `ctx.now()`, so the host wraps every function that returns the current time. A wrapper finds the running query through the async context.

import { AsyncLocalStorage } from 'node:async_hooks'
import { syncBuiltinESMExports } from 'node:module'
// oxlint-disable-next-line no-restricted-imports -- this file wraps a function of the module, and creates no temporary folder
import os from 'node:os'
import type { QueryReadSet } from '../state/read-set.js'

type AnyFunction = (this: unknown, ...args: unknown[]) => unknown

const currentReads = new AsyncLocalStorage<QueryReadSet>()
let isTracking = false

/** Runs a watched query, and adds `time` to `reads` if the query reads the clock. This needs an earlier call of {@link trackClockReads}. */
export function recordClockReads<T>(reads: QueryReadSet, run: () => T): T {
  return currentReads.run(reads, run)
}

/** Returns monotonic milliseconds for the runtime's own deadlines. Unlike `performance.now()`, it does not make a query depend on the time. */
export const untrackedMonotonicMs: () => number = performance.now.bind(performance)

/**
 * Wraps the clocks of this process until it exits. They return the same values as before. Call it before the author's code loads, because
 * that code may keep a reference such as `const { now } = Date`. Idempotent.
 */
export function trackClockReads(): void {
  if (isTracking) return
  isTracking = true
  wrapMethod(Date, 'now')
  wrapDateConstructor()
  wrapMethod(Object.getPrototypeOf(performance) as object, 'now')
  wrapMethod(process.hrtime, 'bigint')
  wrapMethod(process, 'hrtime')
  wrapMethod(process, 'uptime')
  wrapMethod(os, 'uptime')
  wrapDateTimeFormat()
  const { Now = {} } = (globalThis as { Temporal?: { Now: object } }).Temporal ?? {}
  for (const name of Object.getOwnPropertyNames(Now)) if (name !== 'timeZoneId') wrapMethod(Now, name)
  syncBuiltinESMExports()
}

function noteClockRead(): void {
  currentReads.getStore()?.inputs.add('time')
}

function wrapMethod(owner: object, name: string, wrap = toClockReader): void {
  Object.defineProperty(owner, name, { value: wrap(Reflect.get(owner, name) as AnyFunction) })
}

function toClockReader(original: AnyFunction): AnyFunction {
  return Object.assign(function (this: unknown, ...args: unknown[]) {
    noteClockRead()
    return original.apply(this, args)
  }, original)
}

/** Uses a plain function, because a `Proxy` would slow down every date. It shares the original's prototype, so `instanceof` still works. */
function wrapDateConstructor(): void {
  const NativeDate = Date
  function TrackedDate(...args: unknown[]): unknown {
    const target = new.target as AnyFunction | undefined
    if (target === undefined || args.length === 0) noteClockRead()
    if (target === undefined) return NativeDate()
    return target === TrackedDate ? new NativeDate(...(args as [])) : Reflect.construct(NativeDate, args, target)
  }
  Object.defineProperties(TrackedDate, Object.getOwnPropertyDescriptors(NativeDate))
  NativeDate.prototype.constructor = TrackedDate
  globalThis.Date = TrackedDate as DateConstructor
}

/** Without an argument, `format` and `formatToParts` use the current time. `format` is a getter that returns a bound function. */
function wrapDateTimeFormat(): void {
  const { prototype } = Intl.DateTimeFormat
  const wrap = (original: AnyFunction): AnyFunction =>
    function (date) {
      if (date === undefined) noteClockRead()
      return original.call(this, date)
    }
  const { get } = Object.getOwnPropertyDescriptor(prototype, 'format') as { get: (this: unknown) => AnyFunction }
  Object.defineProperty(prototype, 'format', {
    get(this: unknown) {
      return wrap(get.call(this))
    }
  })
  wrapMethod(prototype, 'formatToParts', wrap)
}
