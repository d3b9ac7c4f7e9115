// Lets a synchronous converter read a value through a query. The converter runs, and each lookup whose result is unknown is noted. The
// queries then run, and the conversion starts again with their results. Converters are pure, so a second run has no effect.

import { toTaggedJson } from '../../codec/tagged-json.js'
import type { Contract } from '../../contract/contract.js'
import type { LookupsOf } from '../change.js'
import type { MaybePromise } from './values.js'

/** Runs a query of the version whose data is converted. */
export type QueryRunner = (method: string, args: readonly unknown[]) => unknown

type Outcome = { readonly value: unknown } | { readonly error: unknown }

interface Conversion {
  known?: Map<string, Outcome>
  missing?: undefined | Map<string, readonly [method: string, args: readonly unknown[]]>
}

/** A converter whose lookups depend on each other more deeply than this probably never ends. */
const roundsMax = 100

/** Ends a converter whose lookup has no result yet. */
export const pendingLookup = new Error('a lookup has no result yet')

/** The conversion that is running. Conversions are synchronous, so there is at most one. */
let current: Conversion | undefined

/** Implements `convert.lookup`. */
export function createLookupStub<C extends Contract>({ methods }: C): LookupsOf<C> {
  const stubs = Object.keys(methods).map(name => [name, (...args: unknown[]) => lookUp(name, args)])
  return Object.fromEntries(stubs) as LookupsOf<C>
}

/** Returns the result of a query, or rethrows its error. */
function lookUp(method: string, args: readonly unknown[]): unknown {
  if (current === undefined)
    throw new TypeError(`a converter looks up ${method}, so hand-written code cannot call it through \`convert\``)
  const id = toTaggedJson([method, args])
  const outcome = current.known?.get(id)
  if (outcome === undefined) {
    current.missing ??= new Map()
    current.missing.set(id, [method, args])
    throw pendingLookup
  }
  if ('error' in outcome) throw outcome.error
  return outcome.value
}

/** Runs a synchronous conversion whose converters may use lookups. Returns a promise only if one of them does. */
export function convertWithLookups<T>(convert: () => T, runQuery: QueryRunner): MaybePromise<T> {
  const conversion: Conversion = {}
  const first = attempt(conversion, convert)
  return first === undefined ? repeat(conversion, convert, runQuery) : first.value
}

async function repeat<T>(conversion: Conversion, convert: () => T, runQuery: QueryRunner): Promise<T> {
  conversion.known = new Map()
  for (let round = 0; round < roundsMax; round++) {
    for (const [id, [method, args]] of conversion.missing ?? [])
      try {
        conversion.known.set(id, { value: await runQuery(method, args) })
      } catch (error) {
        conversion.known.set(id, { error })
      }
    conversion.missing = undefined
    const result = attempt(conversion, convert)
    if (result !== undefined) return result.value
  }
  throw new RangeError(`a converter still needs further lookups after ${roundsMax} rounds`)
}

/** Returns `undefined` if a lookup was missing. The result or the error of such a run means nothing. */
function attempt<T>(conversion: Conversion, convert: () => T): { readonly value: T } | undefined {
  const outer = current
  current = conversion
  try {
    const value = convert()
    return conversion.missing === undefined ? { value } : undefined
  } catch (error) {
    if (conversion.missing === undefined) throw error
    return undefined
  } finally {
    current = outer
  }
}
