// Reduces the result of a query to one checksum for each path, so that a replay can compare two results without keeping them. A checksum
// ignores the order of a list, because a conversion that changes keys also changes the order of a range.

import { crc32 } from 'node:zlib'
import { toRoutePattern } from '../routes.js'

/** The values at each path of a result, such as `/orders/[]/total`. A path can contain stored keys, so it must not leave the peer (R23). */
export type ResultDigest = ReadonlyMap<string, { readonly count: number; readonly checksum: number }>

/** A result with more paths gets no digest. */
const pathsMax = 300
/** A sum of fractions depends on the order of its terms, so only this many digits count. */
const significantDigits = 10

/** Computes the digest of a JSON value. Returns undefined if the value has too many paths. */
export function digestQueryResult(result: unknown): ResultDigest | undefined {
  const digest = new Map<string, { count: number; checksum: number }>()
  const visit = (value: unknown, path: string): void => {
    if (value === null || value === undefined || digest.size > pathsMax) return
    const { count = 0, checksum = 0 } = digest.get(path) ?? {}
    digest.set(path, { count: count + 1, checksum: checksum + crc32(describeValue(value)) })
    if (Array.isArray(value)) for (const item of value) visit(item, `${path}/[]`)
    else if (typeof value === 'object')
      for (const [key, field] of Object.entries(value)) visit(field, `${path}/${toSegment(key)}`)
  }
  visit(result, '')
  return digest.size > pathsMax ? undefined : digest
}

/**
 * Returns the first path at which `next` has lost or changed a value of `old`, such as `orders.[].total`. The result itself has the empty
 * path. Further values are no difference, because an upgrade may fill in a value that was absent or null.
 *
 * @param ignored the names of the fields that may differ
 */
export function findChangedPath(old: ResultDigest, next: ResultDigest, ignored: readonly string[]): string | undefined {
  const skipped = new Set(ignored.map(toSegment))
  for (const [path, before] of old) {
    const { count = 0, checksum = 0 } = next.get(path) ?? {}
    if (count > before.count || (count === before.count && checksum === before.checksum)) continue
    const segments = path.split('/').slice(1)
    // Reduce each key to a pattern, because the keys of a map may be secret.
    if (!segments.some(each => skipped.has(each)))
      return segments.map(each => (each === '[]' ? each : toRoutePattern(each))).join('.')
  }
  return undefined
}

function describeValue(value: unknown): string {
  if (Array.isArray(value)) return `list of ${value.length}`
  if (typeof value === 'number' && !Number.isInteger(value)) return String(Number(value.toPrecision(significantDigits)))
  return typeof value === 'object' ? 'object' : JSON.stringify(value)
}

function toSegment(key: string): string {
  return key.slice(0, 80).replaceAll('/', '_')
}
