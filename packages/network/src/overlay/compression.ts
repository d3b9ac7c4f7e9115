// Compresses the messages of syncs, and the frames of gossip. A message is sent as `0xC1 | raw DEFLATE`, or unchanged if compression saves
// nothing. No uncompressed message starts with 0xC1. Signatures and message ids cover the uncompressed bytes, because builds of zlib differ
// in their output.

import { deflateRawSync, inflateRawSync } from 'node:zlib'

const marker = 0xc1

/** Decompression expands a message by at most this factor. Otherwise a few bytes could cause much work, and evade the rate limits. */
const expansionRatioMax = 16

/**
 * The minimum size of a compressed message. Each call of zlib has a fixed cost, so many tiny compressed messages would be expensive for the
 * receiver.
 */
const packedBytesMin = 128

/**
 * The DEFLATE dictionary: text that messages often contain, with the most frequent last. It is part of the wire format, so never edit it. A
 * new field needs no entry, and only compresses a little worse.
 */
const dictionary = Buffer.from(
  [
    '{"keytype":"ed25519","keyval":{"public":""},"scheme":"ed25519"}},"roles":[{"keyids":[""],"name":"halt","paths":["halt/*"],',
    '"terminating":true,"threshold":1}"signed":{"_type":"targets","delegations":{"keys":{"Z","spec_version":"1.0.31","targets":',
    '{"upgrades/1":{"hashes":{"sha256":""},"length":"meta":{"admission.json":{"version":1},"halt.json":"snapshot.json":',
    '"type":"compare"differences"disputed":[],"silences":[{"certificates":[],"clockMs":,"digest":[',
    '"formats":[1,1],"heads":{"admission":{"hash":"","version":1},"descriptors":',
    ',"format":1,"freshUntilMs":,"halt":{"hash":"root":{"hash":"snapshot":{"hash":"targets":{"hash":"timestamp":{"hash":"',
    '"known":[],"peers":[{"addresses":["/ip4/127.0.0.1/tcp//p2p-circuit/p2p/12D3KooW"],"lastSeenMs":"type":"hello"',
    '{"confirmation":{"sig":"","witness":0},"invitation":{"signatures":[{"keyid":"","sig":""}],"signed":{"_type":"invitation",',
    '"key":"","serial":"","witnesses":["12D3KooW"}],"signed":{"_type":"certificate","class":"","expires":"20',
    'Z","format":1,"groups":[],"network":"","notBefore":"20","parts":[],"peer":"12D3KooW',
    '"hasFailed":true,"isBlocked":true,"hasStopped":true,"labels":{"load":"pastFailures":[{"updates":{"committed":"',
    '"slot":{"grants":[],"lists":[""],"request":"","standing":"up"},"down"recovering"rolledBack"failed"trial"fetching"rehearsing"',
    'its bundle is being fetched"loading its bundle in a test process"the schedule is being evaluated"its trial must last ',
    ' s before the commit"the roll-out is paused, because the version failed at …"kind":"failures"wave 2 waits for …, … and 1 more',
    '","phase":"preparing","version":","phase":"introduced","version":","phase":"waiting","reason":"',
    ',"wait":{"for":["12D3KooW"],"kind":"peers"}}]}"kind":"time","untilMs":"versions":[]}',
    '/instar/announcement{"class":"","epoch":1,"floor":1,"format":1,"groups":[],"instar":"0.2.0","name":"","newest":',
    ',"run":{"chosen":0,"id":"","refusesCommands":false,"startedMs":1},"running":{"chainId":"","version":1},"seq":',
    ',"served":[1,2],"steps":"","versions":[{"chainId":"'
  ].join('')
)

/**
 * Compresses a message for sending. Returns the message unchanged if compression saves nothing, or if the receiver's limits would reject
 * the result. `bytesMax` is the limit that the receiver passes to {@link decompress}.
 */
export function compress(plain: Uint8Array, bytesMax: number): Uint8Array {
  if (plain.length > bytesMax) return plain
  const packed = Buffer.concat([Buffer.of(marker), deflateRawSync(plain, { dictionary })])
  const isAllowed = packed.length >= packedBytesMin && plain.length <= packed.length * expansionRatioMax
  return isAllowed && packed.length < plain.length ? packed : plain
}

/** Reverses {@link compress}. Never throws: damaged or oversized data stays unchanged, and the reader of the message then rejects it. */
export function decompress(bytes: Uint8Array, bytesMax: number): Uint8Array {
  if (bytes[0] !== marker || bytes.length < packedBytesMin) return bytes
  try {
    const maxOutputLength = Math.min(bytesMax, bytes.length * expansionRatioMax)
    const plain = inflateRawSync(bytes.subarray(1), { dictionary, maxOutputLength })
    // Refuse a compressed message that is no smaller than its content, because `compress` never sends one. Copy the result, so that zlib's
    // much larger buffer can be freed.
    return bytes.length < plain.length ? new Uint8Array(plain) : bytes
  } catch {
    // Return the compressed bytes. They start with the marker, so every parser rejects them.
    return bytes
  }
}

// The frames of a gossip stream repeat most of their text. So each frame is compressed as raw DEFLATE, and the most recent bytes of the
// earlier frames serve as the dictionary.

/** The window of DEFLATE. */
const historyBytes = 32 * 1024
/**
 * The maximum expansion ratio and the minimum size of a compressed gossip frame, which keep a few bytes from causing much work. The sender
 * pads a frame with zeros until it meets both.
 */
export const gossipFrameLimits = { growthMax: 8, bytesMin: 24 }

/** Returns a function that compresses the frames of one stream, in order. */
export function createGossipFrameEncoder(): (plain: Uint8Array) => Uint8Array {
  const history = new SlidingWindow()
  return plain => {
    const packed = deflateRawSync(plain, { dictionary: history.bytes })
    history.append(plain)
    const bytesMin = Math.max(gossipFrameLimits.bytesMin, Math.ceil(plain.length / gossipFrameLimits.growthMax))
    return Buffer.concat([packed], Math.max(packed.length, bytesMin))
  }
}

/** Reverses {@link createGossipFrameEncoder}. The function throws for a damaged or oversized frame, and the stream must then end. */
export function createGossipFrameDecoder(bytesMax: number): (bytes: Uint8Array) => Uint8Array {
  const history = new SlidingWindow()
  return bytes => {
    if (bytes.length < gossipFrameLimits.bytesMin) throw new RangeError('a gossip frame is too short')
    const maxOutputLength = Math.min(bytesMax, bytes.length * gossipFrameLimits.growthMax)
    const plain = new Uint8Array(inflateRawSync(bytes, { dictionary: history.bytes, maxOutputLength }))
    history.append(plain)
    return plain
  }
}

class SlidingWindow {
  bytes = dictionary

  append(plain: Uint8Array): void {
    const excess = Math.max(0, this.bytes.length + plain.length - historyBytes)
    this.bytes = Buffer.concat([this.bytes.subarray(excess), plain.subarray(-historyBytes)])
  }
}
