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

/** The domain of the signature (libp2p RFC 0002). It makes the signature valid only for announcements. */
const domain = 'instar-announcement'
const payloadType = new Uint8Array(Buffer.from('/instar/announcement'))

/** The largest size of an announcement together with the signer's key, the payload type and the signature. */
export const envelopeBytesMax = announcementBytesMax + 512

/** Signs an announcement with the key of its peer. Returns the envelope that gossip and `POST /v1/announcements` carry. */
export async function sealAnnouncement(statement: Announcement, identity: PrivateKey): Promise<Uint8Array> {
  const record = {
    domain,
    codec: payloadType,
    marshal: () => encodeAnnouncement(statement),
    equals: () => false
  }
  return (await RecordEnvelope.seal(record, identity)).marshal()
}

/**
 * Verifies a signed announcement. A forged one gets the verdict `reject`, because it can never become valid (§13). An announcement that
 * another release may be able to read is ignored (§16).
 */
export async function openAnnouncement(bytes: Uint8Array, network: string): Promise<Verdict<Announcement>> {
  if (bytes.length > envelopeBytesMax)
    return reject('TooLarge', `${bytes.length} bytes, but the limit is ${envelopeBytesMax}`)
  const envelope = parseEnvelope(bytes)
  if (envelope === undefined) return reject('NotAnEnvelope', 'the bytes are not an envelope signed by an Ed25519 key')
  if (!(await isSigned(envelope))) return reject('BadSignature', 'the signature is not valid')
  const parsed = parseAnnouncement(envelope.payload)
  if (parsed.verdict !== 'accept') return parsed
  if (parsed.value.network !== network) return reject('WrongNetwork', 'the announcement is for another network')
  if (parsed.value.peer !== peerIdFromPublicKey(envelope.publicKey).toString())
    return reject('WrongSigner', 'the announcement names another peer than the one that signed it')
  return accept(parsed.value)
}

/** Reads a stored announcement without verifying it again. */
export function readStoredAnnouncement(bytes: Uint8Array): Announcement | undefined {
  const envelope = parseEnvelope(bytes)
  if (envelope === undefined) return undefined
  const parsed = parseAnnouncement(envelope.payload)
  return parsed.verdict === 'accept' ? parsed.value : undefined
}

const ageMsMax = 10 * 365 * 86_400_000

/** Converts the reported length of a silence to a time. The length is capped, because the status cannot print every number as a date. */
export function toSilentSinceMs(ageMs: number, nowMs: number): number {
  return nowMs - Math.min(Math.max(0, ageMs), ageMsMax)
}

function parseEnvelope(bytes: Uint8Array): RecordEnvelope | undefined {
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
