// An envelope names the contract of an encoded message. It is the byte 0xff, the letters "instar", and the contract's version in four
// big-endian bytes. No JSON, CBOR or protobuf message begins with 0xff. Signed messages are stored for years, so this format never changes.

const marker = Uint8Array.of(0xff, 0x69, 0x6e, 0x73, 0x74, 0x61, 0x72)
const headerLength = marker.length + 4

/** An encoded message, and the version that has introduced its contract. */
export interface Envelope {
  readonly version: number
  readonly encoded: Uint8Array
}

/** Prepends the envelope. A message of the topic's `first` contract needs none, unless it looks like an envelope itself. */
export function encodeEnvelope({ version, encoded }: Envelope, first: number): Uint8Array {
  if (version === first && !hasEnvelope(encoded)) return encoded
  const bytes = new Uint8Array(headerLength + encoded.length)
  bytes.set(marker)
  new DataView(bytes.buffer).setUint32(marker.length, version)
  bytes.set(encoded, headerLength)
  return bytes
}

/** The reverse of {@link encodeEnvelope}. Accepts any bytes. */
export function decodeEnvelope(bytes: Uint8Array, first: number): Envelope {
  if (!hasEnvelope(bytes)) return { version: first, encoded: bytes }
  const version = new DataView(bytes.buffer, bytes.byteOffset).getUint32(marker.length)
  return { version, encoded: bytes.subarray(headerLength) }
}

function hasEnvelope(bytes: Uint8Array): boolean {
  return bytes.length >= headerLength && marker.every((byte, i) => bytes[i] === byte)
}
