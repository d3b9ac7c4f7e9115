const pattern = /^(?!ff)([\da-f]{2})(-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-)([\da-f]{2})(-|$)/

/**
 * Normalises a W3C Trace Context `traceparent` header to version 00, or returns undefined if it is invalid. If the header has a version
 * above 00, all flags except `sampled` are cleared.
 */
export function parseTraceparent(value: unknown): string | undefined {
  const match = typeof value === 'string' ? pattern.exec(value) : null
  if (match === null) return undefined
  const [whole, version, ids = '', flags = '', rest] = match
  if (version === '00') return rest === '' ? whole : undefined
  return `00${ids}0${Number.parseInt(flags, 16) & 1}`
}
