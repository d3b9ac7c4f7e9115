// Tagged JSON can encode every value that a call may carry. A value that plain JSON cannot represent becomes a tagged string, such as `$date:0`.

/**
 * Encodes a value as JSON, with tags for byte arrays, dates, bigints and `undefined`.
 * @throws TypeError if the value has a type that calls do not support
 */
export function toTaggedJson(value: unknown): string {
  return JSON.stringify(value, function (this: Record<string, unknown>, key) {
    // Read the original value from `this`, because the replacer's second argument has already passed through `toJSON`.
    return toTagged(this[key])
  })
}

/** Decodes the result of {@link toTaggedJson}. @throws SyntaxError, and RangeError for very deep values */
export function parseTaggedJson(text: string): unknown {
  return revive(JSON.parse(text))
}

function toTagged(value: unknown): unknown {
  if (typeof value === 'string') return value.startsWith('$') ? `$string:${value}` : value
  if (typeof value === 'number') return Number.isFinite(value) ? value : `$number:${value}`
  if (typeof value === 'boolean' || value === null || Array.isArray(value)) return value
  if (value === undefined) return '$undefined:'
  if (typeof value === 'bigint' && value >= -(2n ** 63n) && value < 2n ** 64n) return `$bigint:${value}`
  if (value instanceof Date) return `$date:${value.getTime()}`
  if (value instanceof Uint8Array) return `$bytes:${toBase64(value)}`
  if ([Object.prototype, null].includes(Object.getPrototypeOf(value) as object)) return value
  throw new TypeError('a call carries only JSON values, undefined, dates, Uint8Arrays and bigints of 64 bits')
}

function revive(value: unknown): unknown {
  if (typeof value === 'string') return value.startsWith('$') ? fromTagged(value) : value
  if (Array.isArray(value)) return value.map(revive)
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, revive(each)]))
}

function fromTagged(tagged: string): unknown {
  const tag = tagged.slice(0, tagged.indexOf(':') + 1)
  const text = tagged.slice(tag.length)
  if (tag === '$string:') return text
  if (tag === '$number:') return Number(text)
  if (tag === '$undefined:') return undefined
  // Limit the length, because parsing a bigint with a million digits would block the peer.
  if (tag === '$bigint:' && text.length <= 20) return BigInt(text)
  if (tag === '$date:') return new Date(Number(text))
  if (tag === '$bytes:' && text.length % 4 === 0 && /^[A-Za-z\d+/]*={0,2}$/.test(text)) return fromBase64(text)
  throw new SyntaxError(`${tagged.slice(0, 40)} is not a tagged value`)
}

/** Bytes are converted in slices of this size, because `String.fromCharCode` accepts only a limited number of arguments. */
const sliceBytes = 8192

function toBase64(bytes: Uint8Array): string {
  let binary = ''
  for (let at = 0; at < bytes.length; at += sliceBytes)
    binary += String.fromCharCode(...bytes.subarray(at, at + sliceBytes))
  return btoa(binary)
}

function fromBase64(text: string): Uint8Array {
  const binary = atob(text)
  return new Uint8Array(binary.length).map((_, at) => binary.charCodeAt(at))
}
