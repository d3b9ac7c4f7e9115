// An envelope is `u16 length of the record | record | credentials`.
//
// - The credentials are a container with the network, the peer's id and its certificate. They are large, and seldom change.
// - The record is a signed libp2p envelope. Its payload is the hash of the credentials, followed by all other fields as JSON.
//
// A *short* envelope ends after the record. Only gossip carries it, and the receiver appends the credentials that it already has.

import { hash } from 'node:crypto'
import {
  accept,
  announcementBytesMax,
  encodeAnnouncement,
  parseAnnouncement,
  reject,
  type Announcement,
  type Verdict
} from '@instar/core'
import type { PrivateKey } from '@libp2p/interface'
import { peerIdFromPublicKey } from '@libp2p/peer-id'
import { RecordEnvelope } from '@libp2p/peer-record'
import { decodeContainer, encodeContainer } from './container.js'

/** The domain of the signature (libp2p RFC 0002). It makes the signature valid only for announcements. */
const domain = 'instar-announcement'
const payloadType = new Uint8Array(Buffer.from('/instar/announcement'))
const lengthBytes = 2
const hashBytes = 16

/** The largest size of an announcement together with the signer's key, the payload type and the signature. */
export const envelopeBytesMax = announcementBytesMax + 512

/** Signs an announcement with the key of its peer. Returns the envelope that sync and `POST /v1/announcements` carry. */
export async function sealAnnouncement(statement: Announcement, identity: PrivateKey): Promise<Uint8Array> {
  const { network, peer, certificate, ...fields } = statement
  const credentials = encodeContainer(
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
  return join(length, signed, credentials)
}

/** Returns the short form of an envelope if its peer's previous envelope has the same credentials, and otherwise the whole envelope. */
export function shortenEnvelope(envelope: Uint8Array, previous: Uint8Array | undefined): Uint8Array {
  const isSame = previous !== undefined && Buffer.compare(credentialsOf(envelope), credentialsOf(previous)) === 0
  return isSame ? envelope.subarray(0, recordEndOf(envelope)) : envelope
}

/**
 * Completes a short envelope from another envelope of its signer, and returns all other bytes unchanged. Verifies no signature.
 * @returns undefined if the credentials are unknown
 */
export function completeEnvelope(
  bytes: Uint8Array,
  envelopeOf: (peer: string) => Uint8Array | undefined
): Uint8Array | undefined {
  const record = recordEndOf(bytes) === bytes.length ? parseRecord(bytes) : undefined
  if (record === undefined) return bytes
  const known = envelopeOf(peerIdFromPublicKey(record.publicKey).toString())
  return known !== undefined && covers(record, credentialsOf(known)) ? join(bytes, credentialsOf(known)) : undefined
}

/** Returns the peer whose key a short or whole envelope names. Verifies no signature. */
export function claimedSignerOf(bytes: Uint8Array): string | undefined {
  const record = parseRecord(bytes)
  return record && peerIdFromPublicKey(record.publicKey).toString()
}

/**
 * Verifies a signed announcement. A forged one gets the verdict `reject`, because it can never become valid (§13). An announcement that
 * another release may be able to read is ignored (§16).
 */
export async function openAnnouncement(bytes: Uint8Array, network: string): Promise<Verdict<Announcement>> {
  if (bytes.length > envelopeBytesMax)
    return reject('TooLarge', `${bytes.length} bytes, but the limit is ${envelopeBytesMax}`)
  const record = parseRecord(bytes)
  if (record === undefined) return reject('NotAnEnvelope', 'the bytes are not an envelope signed by an Ed25519 key')
  if (!(await isSigned(record))) return reject('BadSignature', 'the signature is not valid')
  const parsed = statementOf(record, credentialsOf(bytes))
  if (parsed.verdict !== 'accept') return parsed
  if (parsed.value.network !== network) return reject('WrongNetwork', 'the announcement is for another network')
  if (parsed.value.peer !== peerIdFromPublicKey(record.publicKey).toString())
    return reject('WrongSigner', 'the announcement names another peer than the one that signed it')
  return accept(parsed.value)
}

/** Reads a stored announcement without verifying it again. */
export function readStoredAnnouncement(bytes: Uint8Array): Announcement | undefined {
  const record = parseRecord(bytes)
  if (record === undefined) return undefined
  const parsed = statementOf(record, credentialsOf(bytes))
  return parsed.verdict === 'accept' ? parsed.value : undefined
}

const ageMsMax = 10 * 365 * 86_400_000

/** Converts the reported length of a silence to a time. The length is capped, because the status cannot print every number as a date. */
export function toSilentSinceMs(ageMs: number, nowMs: number): number {
  return nowMs - Math.min(Math.max(0, ageMs), ageMsMax)
}

function statementOf(record: RecordEnvelope, credentials: Uint8Array): Verdict<Announcement> {
  if (!covers(record, credentials)) return reject('BadSignature', 'the signature does not cover the credentials')
  const container = decodeContainer(credentials)
  if (container.verdict !== 'accept') return container
  const { network, peer } = container.value.header
  const [bytes] = container.value.parts
  const certificate = bytes && { certificate: Buffer.from(bytes).toString('base64') }
  return parseAnnouncement(record.payload.subarray(hashBytes), { network, peer, ...certificate })
}

function covers(record: RecordEnvelope, credentials: Uint8Array): boolean {
  return hashOf(credentials).equals(record.payload.subarray(0, hashBytes))
}

function hashOf(credentials: Uint8Array): Buffer {
  return hash('sha256', credentials, 'buffer').subarray(0, hashBytes)
}

function recordEndOf([high = 0, low = 0]: Uint8Array): number {
  return lengthBytes + high * 256 + low
}

function credentialsOf(envelope: Uint8Array): Uint8Array {
  return envelope.subarray(recordEndOf(envelope))
}

/** The result has its own memory. A small `Buffer` would keep Node's shared pool alive for as long as the announcement. */
function join(...parts: readonly Uint8Array[]): Uint8Array {
  return new Uint8Array(Buffer.concat(parts))
}

function parseRecord(whole: Uint8Array): RecordEnvelope | undefined {
  const bytes = whole.subarray(lengthBytes, recordEndOf(whole))
  try {
    const envelope = RecordEnvelope.createFromProtobuf(bytes)
    // Allow only Ed25519 keys. Signatures by other keys are slow to verify, which an attacker could exploit.
    if (envelope.publicKey.type !== 'Ed25519') return undefined
    // Accept only the canonical encoding. Protobuf allows many encodings of one message, and gossip would relay each as a new message.
    if (!Buffer.from(bytes).equals(envelope.marshal())) return undefined
    return Buffer.from(payloadType).equals(envelope.payloadType) ? envelope : undefined
  } catch {
    // The bytes are not an envelope. The caller rejects them.
    return undefined
  }
}

async function isSigned(envelope: RecordEnvelope): Promise<boolean> {
  try {
    return await envelope.validate(domain)
  } catch {
    // `validate` throws if the signature has the wrong length.
    return false
  }
}
