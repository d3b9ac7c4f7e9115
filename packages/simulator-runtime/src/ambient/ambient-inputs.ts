// The clock, random numbers and the locale are *ambient inputs*: code can read them without a parameter. This file wraps each function that
// returns one, so that Instar can observe whether an author's code has used it. The wrappers return the same values as before.

import nodeCrypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
// oxlint-disable-next-line no-restricted-imports -- this file wraps a function of the module, and creates no temporary folder
import os from 'node:os'

/** An ambient input, as messages name it. */
export type AmbientInput = 'the clock' | 'random numbers' | 'the locale'

type AnyFunction = (this: unknown, ...args: unknown[]) => unknown
type Wrap = (original: AnyFunction) => AnyFunction
type Constructors = Readonly<Record<string, { readonly prototype?: object }>>

let hasWrappedMethods = false
let hasReplacedDate = false
let readCount = 0
let lastInput: AmbientInput | undefined
let onClockRead: (() => void) | undefined

/**
 * Wraps the ambient inputs of this process until it exits. Call it before the author's code loads, because that code may keep a reference
 * such as `const { now } = Date`. Idempotent.
 */
export function trapAmbientInputs(): void {
  if (hasReplacedDate) return
  hasReplacedDate = true
  wrapAllMethods()
  globalThis.Date = Date.prototype.constructor = createTrackedDate()
}

/** Runs a synchronous function. Returns its result, and one ambient input that it has read. */
export function observeAmbientInputs<T>(run: () => T): { readonly value: T; readonly input: AmbientInput | undefined } {
  wrapAllMethods()
  const [countBefore, date] = [readCount, Date]
  // In an author's own tests, libraries have loaded already. Some compare the constructor of a date with the `Date` that they saw then.
  if (!hasReplacedDate) globalThis.Date = createTrackedDate()
  try {
    return { value: run(), input: readCount === countBefore ? undefined : lastInput }
  } finally {
    if (!hasReplacedDate) globalThis.Date = date
  }
}

/** Returns how often this process has read an ambient input since {@link trapAmbientInputs}. */
export function countAmbientReads(): number {
  return readCount
}

/** Sets the one function that runs at each read of the clock. */
export function setClockListener(listener: () => void): void {
  onClockRead = listener
}

function noteRead(input: AmbientInput): void {
  readCount++
  lastInput = input
  if (input === 'the clock') onClockRead?.()
}

function wrapAllMethods(): void {
  if (hasWrappedMethods) return
  hasWrappedMethods = true
  trapLocale()
  trapClock()
  trapRandom()
  syncBuiltinESMExports()
}

function trapClock(): void {
  const wrap = toReader('the clock')
  wrapMethods(Date, /^now$/, wrap)
  wrapMethods(Object.getPrototypeOf(performance) as object, /^now$/, wrap)
  wrapMethods(process.hrtime, /^bigint$/, wrap)
  wrapMethods(process, /^(hrtime|uptime)$/, wrap)
  wrapMethods(os, /^uptime$/, wrap)
  wrapMethods(findTemporal()['Now'] ?? {}, /^instant$|ISO$/, wrap)
  // Without an argument, these two use the current time.
  wrapMethods(Intl.DateTimeFormat.prototype, /^format(ToParts)?$/, original => {
    return function (date) {
      if (date === undefined) noteRead('the clock')
      return original.call(this, date)
    }
  })
}

function trapRandom(): void {
  const wrap = toReader('random numbers')
  wrapMethods(Math, /^random$/, wrap)
  wrapMethods(nodeCrypto, /^(random|generate)/, wrap)
  wrapMethods(Object.getPrototypeOf(crypto) as object, /^(getRandomValues|randomUUID)$/, wrap)
}

function trapLocale(): void {
  const wrap = toReader('the locale')
  const listPrototypes = (space: object): object[] =>
    Object.getOwnPropertyNames(space).flatMap(name => (space as Constructors)[name]?.prototype ?? [])
  const ofValues = [String, Number, BigInt, Date].map(each => each.prototype as object)
  for (const prototype of [...ofValues, ...listPrototypes(findTemporal())])
    wrapMethods(prototype, /^(toLocale|localeCompare$)/, wrap)
  // Wrap the methods and not the constructors, because a formatter is often created while its module loads.
  for (const prototype of listPrototypes(Intl))
    wrapMethods(prototype, /^(format|select|compare$|segment$|of$|resolvedOptions$)/, wrap)
}

/** A build of Node can lack Temporal. */
function findTemporal(): Constructors {
  return (globalThis as { Temporal?: Constructors }).Temporal ?? {}
}

function toReader(input: AmbientInput): Wrap {
  return original => {
    function read(this: unknown, ...args: unknown[]): unknown {
      noteRead(input)
      return original.apply(this, args)
    }
    // Copy hidden properties too. One of them tells `promisify` that `generateKeyPair` has two results.
    return Object.defineProperties(read, Object.getOwnPropertyDescriptors(original))
  }
}

/** Wraps an object's own methods that have these names. In `Intl`, some methods are getters that return a bound function. */
function wrapMethods(owner: object, names: RegExp, wrap: Wrap): void {
  for (const name of Object.getOwnPropertyNames(owner).filter(each => names.test(each))) {
    const { value, get } = Object.getOwnPropertyDescriptor(owner, name) as { value?: AnyFunction; get?: AnyFunction }
    const wrapped = value && { value: wrap(value) }
    Object.defineProperty(
      owner,
      name,
      wrapped ?? {
        get(this: unknown) {
          return wrap(get?.call(this) as AnyFunction)
        }
      }
    )
  }
}

/** Uses a plain function, because a `Proxy` would slow down every date. It shares the original's prototype, so `instanceof` still works. */
function createTrackedDate(): DateConstructor {
  const NativeDate = Date
  function TrackedDate(...args: unknown[]): unknown {
    const target = new.target as AnyFunction | undefined
    if (target === undefined || args.length === 0) noteRead('the clock')
    if (target === undefined) return NativeDate()
    return target === TrackedDate ? new NativeDate(...(args as [])) : Reflect.construct(NativeDate, args, target)
  }
  return Object.defineProperties(TrackedDate, Object.getOwnPropertyDescriptors(NativeDate)) as DateConstructor
}
