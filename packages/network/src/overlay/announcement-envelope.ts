// An envelope is `u16 length of the record | record | credentials`.
//
// - The credentials are a `MessageContainer` with the network, the peer's id and its certificate. They are large, and seldom change.
// - The record is a signed libp2p envelope. Its payload is the hash of the credentials, followed by all other fields as JSON.
//
// A *short* envelope ends after the record. Only gossip carries short envelopes, and the receiver appends the credentials that it already
// has.

import { hash } from 'node:crypto'
import {
  accept,
  announcementBytesMax,
  certificateBytesMax,
  encodeAnnouncement,
  ignore,
  parseAnnouncement,
  reject,
  type Announcement,
  type Verdict
} from '@instar/formats'
import { verifyEd25519 } from '@instar/signer/internal'
import type { PrivateKey } from '@libp2p/interface'
import { RecordEnvelope } from '@libp2p/peer-record'
import { toString } from 'uint8arrays'
import { decodeMessageContainer, encodeMessageContainer, type MessageContainer } from './container.js'

/** The domain of the signature (libp2p RFC 0002). It makes the signature valid only for announcements. */
const domain = 'instar-announcement'
const payloadType = new Uint8Array(Buffer.from('/instar/announcement'))
const lengthBytes = 2
const hashBytes = 16
const keyBytes = 32
const signatureBytes = 64

// The fixed parts of a record: the tags and lengths of its Protobuf fields, for an Ed25519 key.
const beforeKey = Uint8Array.of(0x0a, 0x24, 0x08, 0x01, 0x12, keyBytes)
const afterKey = Uint8Array.of(0x12, payloadType.length, ...payloadType, 0x1a)
const beforeSignature = Uint8Array.of(0x2a, signatureBytes)
/** The signature covers these bytes, and then the payload with its length. */
const signedPrefix = Uint8Array.of(domain.length, ...Buffer.from(domain), payloadType.length, ...payloadType)

/** The parts of the signed record in an envelope. The byte arrays are views into the envelope, not copies. */
interface SignedRecord {
  readonly key: Uint8Array
  readonly payload: Uint8Array
  readonly lengthAndPayload: Uint8Array
  readonly signature: Uint8Array
  /** The signed hash of the credentials, with one character for each byte. */
  readonly credentialsHash: string
}

/**
 * An announcement's envelope, short or complete, that is parsed but not yet verified. Its content may select a validation queue, but must
 * not influence a decision.
 */
export interface UnverifiedEnvelope {
  readonly bytes: Uint8Array
  readonly record: SignedRecord
  /** The id of the peer whose public key is in the signed record. */
  readonly signer: string
  /** The parsed announcement, without its certificate. */
  readonly statement: Verdict<Announcement>
}

/** The largest size of an announcement together with the signer's key, the payload type and the signature. */
export const envelopeBytesMax = announcementBytesMax + 512

/**
 * A verified envelope in a compact form, because a peer stores thousands of them. Its parts are Latin-1 strings, because byte arrays cost
 * more memory and garbage collection. All envelopes of one signer share one copy of the credentials.
 */
export class CompactEnvelope {
  readonly #record: string
  readonly #credentials: { readonly text: string; readonly hash: string }

  /**
   * @param withCredentials a stored envelope of the same signer, whose credentials the new envelope shares. Required if `bytes` was sent
   *   without credentials
   */
  constructor(bytes: Uint8Array, withCredentials?: CompactEnvelope) {
    this.#record = toLatin1(bytes.subarray(0, recordEndOf(bytes)))
    this.#credentials = withCredentials
      ? withCredentials.#credentials
      : { text: toLatin1(credentialsOf(bytes)), hash: parseRecord(bytes)?.credentialsHash ?? '' }
  }

  get credentialsLength(): number {
    return this.#credentials.text.length
  }

  /** Whether the given record has the hash of this envelope's credentials. */
  hasCredentialsOf({ record }: Pick<UnverifiedEnvelope, 'record'>): boolean {
    return record.credentialsHash === this.#credentials.hash
  }

  /** Whether the received bytes equal this envelope, with or without its credentials. */
  equals({ bytes }: UnverifiedEnvelope): boolean {
    return toLatin1(bytes) === (isShort(bytes) ? this.#record : this.#record + this.#credentials.text)
  }

  toBytes(): Uint8Array {
    const { buffer, byteOffset, length } = Buffer.from(this.#record + this.#credentials.text, 'latin1')
    return new Uint8Array(buffer, byteOffset, length)
  }
}

/** Signs an announcement with the key of its peer. Returns the envelope that sync and `POST /v1/announcements` carry. */
export async function sealAnnouncement(statement: Announcement, identity: PrivateKey): Promise<Uint8Array> {
  const { network, peer, certificate, ...fields } = statement
  const credentials = encodeMessageContainer(
    { network, peer },
    certificate === undefined ? [] : [Buffer.from(certificate, 'base64')]
  )
  const record = {
    domain,
    codec: payloadType,
    marshal: () => Buffer.concat([hashOf(credentials), encodeAnnouncement(fields)]),
    equals: () => false
  }
  const signed = (await RecordEnvelope.seal(record, identity)).marshal()
  const length = Buffer.alloc(lengthBytes)
  length.writeUInt16BE(signed.length)
  return new Uint8Array(Buffer.concat([length, signed, credentials]))
}

/** Strips the credentials from an envelope if its signer's previous envelope has the same ones. Otherwise returns the envelope unchanged. */
export function shortenEnvelope(envelope: Uint8Array, previous: Uint8Array | undefined): Uint8Array {
  const isSame = previous !== undefined && Buffer.compare(credentialsOf(envelope), credentialsOf(previous)) === 0
  return isSame ? envelope.subarray(0, recordEndOf(envelope)) : envelope
}

/**
 * Adds the signer's credentials (network, peer id and certificate) to an envelope that was sent without them. They are copied from another
 * envelope of the same signer. Any other input is returned unchanged. Verifies no signature.
 * @returns undefined if the credentials are unknown
 */
export function completeEnvelope(
  bytes: Uint8Array,
  envelopeOf: (peer: string) => Uint8Array | undefined
): Uint8Array | undefined {
  const record = parseRecord(bytes)
  if (record === undefined || !isShort(bytes)) return bytes
  const known = envelopeOf(toPeerId(record.key))
  const kept = known && new CompactEnvelope(known)
  return kept?.hasCredentialsOf({ record }) === true ? new CompactEnvelope(bytes, kept).toBytes() : undefined
}

/** Returns the id of the peer whose key is in an envelope, without verifying the signature. */
export function claimedSignerOf(bytes: Uint8Array): string | undefined {
  const record = parseRecord(bytes)
  return record && toPeerId(record.key)
}

/** Parses an announcement's envelope, with or without credentials. Verifies no signature, and never throws. */
export function parseAnnouncementEnvelope(bytes: Uint8Array, network: string): Verdict<UnverifiedEnvelope> {
  if (bytes.length > envelopeBytesMax)
    return reject('TooLarge', `${bytes.length} bytes, but the limit is ${envelopeBytesMax}`)
  const record = parseRecord(bytes)
  if (record === undefined) return reject('NotAnEnvelope', 'the bytes are not an envelope signed by an Ed25519 key')
  const signer = toPeerId(record.key)
  const statement = parseAnnouncement(record.payload.subarray(hashBytes), { network, peer: signer })
  return accept({ bytes, record, signer, statement })
}

/** Whether an envelope contains its credentials, or can take them from `known`, the newest envelope of the same signer. */
export function areEnvelopeCredentialsAvailable(
  unverified: UnverifiedEnvelope,
  known: CompactEnvelope | undefined
): boolean {
  return !isShort(unverified.bytes) || known?.hasCredentialsOf(unverified) === true
}

/**
 * Verifies a parsed envelope. Returns the verdict `reject` for a forged envelope, because it can never become valid (§13). Returns `ignore`
 * for an announcement that this release of Instar cannot read, but another release might (§16).
 * @param known the signer's newest envelope. If `unverified` was sent without credentials, they are taken from `known`, and the returned
 *   announcement has no certificate
 */
export function verifyAnnouncementEnvelope(
  unverified: UnverifiedEnvelope,
  known?: CompactEnvelope
): Verdict<Announcement> {
  const { bytes: envelope, record, signer, statement } = unverified
  if (!isSignatureValid(record)) return reject('BadSignature', 'the signature is not valid')
  if (isShort(envelope) && known?.hasCredentialsOf(unverified) === true) {
    if (envelope.length + known.credentialsLength > envelopeBytesMax)
      return reject('TooLarge', `with its credentials, it exceeds ${envelopeBytesMax} bytes`)
    return statement.verdict === 'accept' ? withCertificate(statement.value, undefined) : statement
  }
  const credentials = parseCredentials(record, envelope)
  if (credentials.verdict !== 'accept') return credentials
  if (statement.verdict !== 'accept') return statement
  const { header, parts } = credentials.value
  if (header['network'] !== statement.value.network)
    return reject('WrongNetwork', 'the announcement is for another network')
  if (header['peer'] !== signer)
    return reject('WrongSigner', 'the announcement names another peer than the one that signed it')
  return withCertificate(statement.value, parts[0])
}

/** Parses and verifies an envelope that includes its credentials. See {@link verifyAnnouncementEnvelope}. */
export function openAnnouncement(envelope: Uint8Array, network: string): Verdict<Announcement> {
  const unverified = parseAnnouncementEnvelope(envelope, network)
  return unverified.verdict === 'accept' ? verifyAnnouncementEnvelope(unverified.value) : unverified
}

/** Reads a stored announcement without verifying it again. */
export function readStoredAnnouncement(envelope: Uint8Array): Announcement | undefined {
  const record = parseRecord(envelope)
  const credentials = record && parseCredentials(record, envelope)
  if (record === undefined || credentials?.verdict !== 'accept') return undefined
  const { network, peer } = credentials.value.header
  const parsed = parseAnnouncement(record.payload.subarray(hashBytes), { network, peer })
  const whole = parsed.verdict === 'accept' ? withCertificate(parsed.value, credentials.value.parts[0]) : parsed
  return whole.verdict === 'accept' ? whole.value : undefined
}

const ageMsMax = 10 * 365 * 86_400_000

/**
 * Converts the reported duration of a peer's silence to the time at which the silence began. The duration is capped, because a huge value
 * would give a time that the status output cannot format as a date.
 */
export function toSilentSinceMs(ageMs: number, nowMs: number): number {
  return nowMs - Math.min(Math.max(0, ageMs), ageMsMax)
}

function parseCredentials({ payload }: SignedRecord, envelope: Uint8Array): Verdict<MessageContainer> {
  const credentials = credentialsOf(envelope)
  return hasBytesAt(payload, 0, hashOf(credentials))
    ? decodeMessageContainer(credentials)
    : reject('BadSignature', 'the signature does not cover the credentials')
}

function withCertificate(statement: Announcement, certificate: Uint8Array | undefined): Verdict<Announcement> {
  // Accept a certificate only in the envelope's credentials, never in its signed record. Peers verify a certificate again only when the
  // credentials change, so a certificate in the record would bypass verification.
  if (statement.certificate !== undefined) return ignore('NotAnAnnouncement', 'its record contains a certificate')
  if (certificate === undefined) return accept(statement)
  if (certificate.length === 0 || certificate.length > certificateBytesMax)
    return ignore('NotAnAnnouncement', `its certificate has ${certificate.length} bytes`)
  return accept({ ...statement, certificate: Buffer.from(certificate).toString('base64') })
}

function hashOf(credentials: Uint8Array): Buffer {
  return hash('sha256', credentials, 'buffer').subarray(0, hashBytes)
}

function recordEndOf(envelope: Uint8Array): number {
  return lengthBytes + (envelope[0] ?? 0) * 256 + (envelope[1] ?? 0)
}

function isShort(envelope: Uint8Array): boolean {
  return recordEndOf(envelope) === envelope.length
}

function credentialsOf(envelope: Uint8Array): Uint8Array {
  return envelope.subarray(recordEndOf(envelope))
}

function toLatin1({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString('latin1')
}

/**
 * Parses the signed record of an envelope. Accepts only the canonical encoding, because Protobuf allows many encodings of one message, and
 * gossip would relay each as a new message. Accepts only Ed25519 keys, because other signatures are slow to verify, which an attacker could
 * exploit. With these two rules, all fields but the payload have a fixed length.
 */
function parseRecord(envelope: Uint8Array): SignedRecord | undefined {
  const keyAt = lengthBytes + beforeKey.length
  const lengthAt = keyAt + keyBytes + afterKey.length
  const end = recordEndOf(envelope)
  const payloadEnd = end - signatureBytes - beforeSignature.length
  if (end > envelope.length || payloadEnd <= lengthAt) return undefined
  const lengthAndPayload = envelope.subarray(lengthAt, payloadEnd)
  const payload = lengthAndPayload.subarray(lengthAndPayload.findIndex(byte => byte < 0x80) + 1)
  const isCanonical =
    payload.length > 0 &&
    hasBytesAt(envelope, lengthBytes, beforeKey) &&
    hasBytesAt(envelope, keyAt + keyBytes, afterKey) &&
    hasBytesAt(envelope, lengthAt, toVarint(payload.length)) &&
    hasBytesAt(envelope, payloadEnd, beforeSignature)
  if (!isCanonical) return undefined
  const key = envelope.subarray(keyAt, keyAt + keyBytes)
  const signature = envelope.subarray(end - signatureBytes, end)
  return { key, payload, lengthAndPayload, signature, credentialsHash: toLatin1(payload.subarray(0, hashBytes)) }
}

function toVarint(value: number): number[] {
  return value < 0x80 ? [value] : [0x80 | (value & 0x7f), ...toVarint(value >> 7)]
}

function hasBytesAt(bytes: Uint8Array, at: number, part: ArrayLike<number>): boolean {
  for (let i = 0; i < part.length; i++) if (bytes[at + i] !== part[i]) return false
  return true
}

/** Caches the peer id of each recent key, because encoding a key in base 58 is slow. */
const peerIds = new Map<string, string>()
/** Any neighbour can invent keys, so the cache is cleared at this size. */
const peerIdsMax = 50_000

/**
 * Derives the peer id from an Ed25519 key. The id is the identity multihash of the key's Protobuf message. A signed record begins with the
 * same bytes, so this function reuses that prefix, and replaces its first byte with the multihash code 0.
 */
function toPeerId(key: Uint8Array): string {
  const keyText = toLatin1(key)
  const known = peerIds.get(keyText)
  if (known !== undefined) return known
  const peer = toString(Buffer.concat([beforeKey, key]).fill(0, 0, 1), 'base58btc')
  if (peerIds.size >= peerIdsMax) peerIds.clear()
  peerIds.set(keyText, peer)
  return peer
}

function isSignatureValid({ key, lengthAndPayload, signature }: SignedRecord): boolean {
  return verifyEd25519(key, Buffer.concat([signedPrefix, lengthAndPayload]), signature)
}
