import { accept, parseTraceparent, reject, type Verdict } from '@instar/formats'
import { readUint32, writeUint32 } from '../frame/frame.js'
import { isUtf8 } from 'node:buffer'

/**
 * The header that precedes a call's arguments. It always includes the version, because connections are not tied to a version (R1).
 *
 * The layout is `u8 flags | u32 version | 8 bytes chain id | u32 remaining ms | u8 n, class | u8 n, method`, where `u8 n, x` is a
 * length-prefixed string. The flags encode `isRepeat`, and say which of these optional parts follow, in this order:
 * - `16 bytes session | u48 seq | u48 done below`
 * - `u32 revision | u8 n, caller`
 * - `u48 watch id`
 * - `u8 hops | u8 n, trail`
 * - `u8 kind | u8 n, peer`, where the highest bit of `kind` is `hasFallback`
 * - `u8 n, traceparent`
 */
export interface CallHeader {
  readonly version: number
  /** Identifies the caller's upgrade history: the first 8 bytes of the chain id (§6), in hexadecimal. Absent if unknown. */
  readonly chainId?: string | undefined
  readonly className: string
  readonly method: string
  /** The session id, used to deduplicate retries: 16 bytes in hexadecimal. Absent if the call may run more than once (§12). */
  readonly session?: string | undefined
  /** The sequence number of the request in its session, starting at 1. It is 0 without a session. */
  readonly seq: number
  /** All requests with a lower sequence number are done: the caller has their responses and will not retry them. */
  readonly doneBelow: number
  /** Whether an earlier attempt of this request may have run (§12). Set only if the call has a session. */
  readonly isRepeat?: boolean | undefined
  /**
   * The milliseconds left until the caller's deadline, at least 1. Each peer that forwards the call subtracts the time that it used (§12).
   */
  readonly remainingMs: number
  /** The revision of the called contract (§6). Set only in calls from a peer process to its host process. */
  readonly revision?: number
  /** The caller's peer id. Set only in calls from a peer process to its host process. */
  readonly caller?: string
  /** Identifies one run of a watched (live) query. Set only in calls from a peer process to its host process. */
  readonly watchId?: number
  /** The id of the destination peer. Set only in outgoing calls that a host process passes to its peer process. */
  readonly peer?: string
  /** The kind of the method in the caller's contract. Present if and only if `peer` is present. */
  readonly kind?: CallKind
  /** Set only with `peer`, if the host can make the call with another contract. */
  readonly hasFallback?: boolean
  /** Number of peers that the call has passed through, at least 1. Absent if a client made the call. */
  readonly hops?: number
  /** The chain of methods that led to this call, for error messages; at most 200 bytes. See `appendHopToCallTrail` in the core. */
  readonly trail?: string
  /** A W3C trace context (format version 00). */
  readonly traceparent?: string | undefined
}

export const callHeaderBytesMax = 1088

/** The kinds of call. A call header encodes the kind as an index into this list. */
const callKinds = ['query', 'command', 'flow'] as const
export type CallKind = (typeof callKinds)[number]

const flagSession = 1
const flagHost = 2
const flagHops = 4
const flagRepeat = 8
const flagOutgoing = 16
const flagTrace = 32
const flagWatch = 64
/** Flags for the header fields that are allowed only between a peer process and its host process. */
const flagsLocal = flagHost | flagOutgoing | flagWatch
const flagsPublic = flagSession | flagHops | flagRepeat | flagTrace
const kindHasFallback = 128
const uint32Max = 0xffffffff
const uint48Max = 2 ** 48 - 1
const fixedBytes = 17
const trailBytesMax = 200
const noChainId = '0000000000000000'

/**
 * Reads and writes one text field of call headers. It caches the last text and its encoding, because consecutive calls usually have the
 * same class, method, caller and session.
 */
class TextField {
  readonly #encoding: 'utf8' | 'hex'
  readonly #assertValid: (text: string) => void
  #read: EncodedText | undefined
  #written: EncodedText | undefined

  /** @param assertValid validates a text before it is written, and throws if the text is invalid */
  constructor(encoding: 'utf8' | 'hex', assertValid: (text: string) => void) {
    this.#encoding = encoding
    this.#assertValid = assertValid
  }

  /** Reads `length` bytes as text. Returns undefined for invalid UTF-8. The caller must do the bounds check. */
  read(source: Uint8Array, at: number, length: number): string | undefined {
    if (this.#read?.bytes.length !== length || !startsWith(source, at, this.#read.bytes)) {
      const bytes = Buffer.from(source.subarray(at, at + length))
      // Reject invalid UTF-8. Each invalid byte would decode to a three-byte replacement character, which could make the text too long to
      // forward.
      if (this.#encoding === 'utf8' && !isUtf8(bytes)) return undefined
      this.#read = { text: bytes.toString(this.#encoding), bytes }
    }
    return this.#read.text
  }

  /** Writes the text and returns the number of bytes written. */
  write(target: Uint8Array, at: number, text: string): number {
    if (this.#written?.text !== text) {
      this.#assertValid(text)
      this.#written = { text, bytes: Buffer.from(text, this.#encoding) }
    }
    const { bytes } = this.#written
    for (let i = 0; i < bytes.length; i++) target[at + i] = bytes[i] as number
    return bytes.length
  }
}

interface EncodedText {
  readonly text: string
  readonly bytes: Uint8Array
}

const fields = {
  chainId: hexField('chainId', /^[0-9a-f]{16}$/),
  session: hexField('session', /^[0-9a-f]{32}$/),
  className: textField('className'),
  method: textField('method'),
  caller: textField('caller'),
  trail: textField('trail'),
  traceparent: new TextField('utf8', text => {
    if (parseTraceparent(text) !== text) throw new RangeError('traceparent of a call has the wrong form')
  }),
  peer: textField('peer')
}

const scratch = Buffer.alloc(callHeaderBytesMax)

/** Encodes a call header. @throws RangeError if a field does not fit, which is always a bug in this process */
export function encodeCallHeader(header: CallHeader): Uint8Array {
  return Uint8Array.from(scratch.subarray(0, writeCallHeader(scratch, 0, header)))
}

/**
 * Writes a header into a buffer with room for `callHeaderBytesMax`.
 *
 * @returns the offset after the header
 * @throws RangeError if a field does not fit
 */
export function writeCallHeader(target: Buffer, start: number, header: CallHeader): number {
  const { session, chainId, caller, peer } = header
  const hostFields = header.revision !== undefined || caller !== undefined
  const { hops = 0, trail = '' } = header
  const inSession = session === undefined ? 0 : flagSession | (header.isRepeat === true ? flagRepeat : 0)
  const outgoing = peer === undefined ? 0 : flagOutgoing
  target[start] = inSession | (hostFields ? flagHost : 0) | (hops > 0 ? flagHops : 0) | outgoing
  writeUint32(target, start + 1, inRange(header.version, 1, uint32Max, 'version'))
  fields.chainId.write(target, start + 5, chainId ?? noChainId)
  const remainingMs = Math.min(Math.max(Math.ceil(header.remainingMs), 0), uint32Max)
  writeUint32(target, start + 13, inRange(remainingMs, 0, uint32Max, 'remainingMs'))
  let at = writeText(target, start + fixedBytes, header.className, fields.className)
  at = writeText(target, at, header.method, fields.method)
  if (session !== undefined) {
    fields.session.write(target, at, session)
    target.writeUIntBE(inRange(header.seq, 1, uint48Max, 'seq'), at + 16, 6)
    target.writeUIntBE(inRange(header.doneBelow, 0, header.seq, 'doneBelow'), at + 22, 6)
    at += 28
  }
  if (hostFields) {
    writeUint32(target, at, inRange(header.revision ?? 0, 0, uint32Max, 'revision'))
    at = writeText(target, at + 4, caller ?? '', fields.caller)
  }
  if (header.watchId !== undefined) {
    target[start] |= flagWatch
    at = target.writeUIntBE(inRange(header.watchId, 0, uint48Max, 'watchId'), at, 6)
  }
  if (hops > 0) {
    target[at] = inRange(hops, 1, 255, 'hops')
    if (Buffer.byteLength(trail) > trailBytesMax) throw new RangeError('the trail of a call is too long')
    at = writeText(target, at + 1, trail, fields.trail)
  }
  if (peer !== undefined) {
    target[at] = callKinds.indexOf(header.kind ?? 'command') | (header.hasFallback === true ? kindHasFallback : 0)
    at = writeText(target, at + 1, peer, fields.peer)
  }
  if (header.traceparent !== undefined) {
    target[start] |= flagTrace
    at = writeText(target, at, header.traceparent, fields.traceparent)
  }
  return at
}

/**
 * Decodes a call header, which must take up all of `source`. Never throws.
 *
 * @param isLocal whether the bytes travelled between a peer and its own host process. Only then is the `caller` field allowed, because any
 *   other sender could forge it
 */
export function decodeCallHeader(source: Uint8Array, isLocal: boolean): Verdict<CallHeader> {
  if (source.byteLength > callHeaderBytesMax) return malformed('longer than allowed')
  if (source.byteLength < fixedBytes) return malformed('cut short')
  const flags = source[0] as number
  if ((flags & ~(flagsPublic | flagsLocal)) !== 0) return malformed('unknown flags')
  if (!isLocal && (flags & flagsLocal) !== 0) return malformed('fields that only the host process of this peer may set')
  const version = readUint32(source, 1)
  if (version === 0) return malformed('version 0')
  const chainId = fields.chainId.read(source, 5, 8)
  let at = fixedBytes
  const className = readText(source, at, fields.className)
  if (className === undefined) return malformed('class cut short or not UTF-8')
  at += 1 + (source[at] as number)
  const method = readText(source, at, fields.method)
  if (method === undefined) return malformed('method cut short or not UTF-8')
  at += 1 + (source[at] as number)
  const header: { -readonly [K in keyof CallHeader]: CallHeader[K] } = {
    version,
    className,
    method,
    seq: 0,
    doneBelow: 0,
    remainingMs: readUint32(source, 13)
  }
  if (chainId !== noChainId) header.chainId = chainId
  if ((flags & flagSession) !== 0) {
    if (source.byteLength < at + 28) return malformed('session cut short')
    header.session = fields.session.read(source, at, 16)
    header.seq = readUint48(source, at + 16)
    header.doneBelow = readUint48(source, at + 22)
    if (header.seq === 0) return malformed('sequence number 0')
    if (header.doneBelow > header.seq) return malformed('doneBelow is greater than the sequence number')
    if ((flags & flagRepeat) !== 0) header.isRepeat = true
    at += 28
  } else if ((flags & flagRepeat) !== 0) {
    return malformed('a repeated call without a session')
  }
  if ((flags & flagHost) !== 0) {
    const caller = source.byteLength < at + 5 ? undefined : readText(source, at + 4, fields.caller)
    if (caller === undefined) return malformed('caller cut short or not UTF-8')
    header.revision = readUint32(source, at)
    header.caller = caller
    at += 5 + (source[at + 4] as number)
  }
  if ((flags & flagWatch) !== 0) {
    if (source.byteLength < at + 6) return malformed('watch id cut short')
    header.watchId = readUint48(source, at)
    at += 6
  }
  if ((flags & flagHops) !== 0) {
    const trail = source.byteLength < at + 2 ? undefined : readText(source, at + 1, fields.trail)
    const hops = source[at]
    if (trail === undefined || hops === undefined) return malformed('trail cut short or not UTF-8')
    if (hops === 0) return malformed('hops 0')
    if ((source[at + 1] as number) > trailBytesMax) return malformed('trail too long')
    header.hops = hops
    header.trail = trail
    at += 2 + (source[at + 1] as number)
  }
  if ((flags & flagOutgoing) !== 0) {
    const byte = source[at] ?? callKinds.length
    const kind = callKinds[byte & ~kindHasFallback]
    const peer = readText(source, at + 1, fields.peer)
    if (kind === undefined || peer === undefined) return malformed('destination cut short or not UTF-8')
    header.kind = kind
    header.peer = peer
    if ((byte & kindHasFallback) !== 0) header.hasFallback = true
    at += 2 + (source[at + 1] as number)
  }
  if ((flags & flagTrace) !== 0) {
    const text = readText(source, at, fields.traceparent)
    if (text === undefined || parseTraceparent(text) !== text) return malformed('traceparent cut short or invalid')
    header.traceparent = text
    at += 1 + text.length
  }
  return at === source.byteLength ? accept(header) : malformed('trailing bytes')
}

function malformed(what: string): Verdict<never> {
  return reject('BadCallHeader', `the header of a call is malformed: ${what}`)
}

function inRange(value: number, low: number, high: number, name: string): number {
  if (!Number.isInteger(value) || value < low || value > high)
    throw new RangeError(`${name} ${value} of a call is out of range`)
  return value
}

function hexField(name: string, pattern: RegExp): TextField {
  return new TextField('hex', text => {
    if (!pattern.test(text)) throw new RangeError(`${name} of a call has the wrong form`)
  })
}

function textField(name: string): TextField {
  return new TextField('utf8', text => {
    if (Buffer.byteLength(text) > 255) throw new RangeError(`${name} of a call is longer than 255 bytes`)
  })
}

function writeText(target: Uint8Array, at: number, text: string, field: TextField): number {
  const bytes = field.write(target, at + 1, text)
  target[at] = bytes
  return at + 1 + bytes
}

function readText(source: Uint8Array, at: number, field: TextField): string | undefined {
  const bytes = source[at]
  if (bytes === undefined || at + 1 + bytes > source.byteLength) return undefined
  return field.read(source, at + 1, bytes)
}

function readUint48(source: Uint8Array, at: number): number {
  return readUint32(source, at) * 0x10000 + (((source[at + 4] as number) << 8) | (source[at + 5] as number))
}

function startsWith(source: Uint8Array, at: number, bytes: Uint8Array): boolean {
  for (let i = 0; i < bytes.length; i++) if (source[at + i] !== bytes[i]) return false
  return true
}
