const pattern = /^(?!ff)([\da-f]{2})(-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-)([\da-f]{2})(-|$)/

/** Returns a `traceparent` of W3C Trace Context in version 00, or undefined if it is invalid. A later version keeps only its flag `sampled`. */
export function parseTraceparent(value: unknown): string | undefined {
  const match = typeof value === 'string' ? pattern.exec(value) : null
  if (match === null) return undefined
  const [whole, version, ids = '', flags = '', rest] = match
  if (version === '00') return rest === '' ? whole : undefined
  return `00${ids}0${Number.parseInt(flags, 16) & 1}`
}
