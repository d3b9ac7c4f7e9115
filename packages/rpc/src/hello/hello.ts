import { parseBoundedJson, reject, accept, type Json, type Verdict } from '@instar/core'
import * as z from 'zod'

const helloBytesMax = 16 * 1024
export const helloVersionsMax = 64
export const helloAddressesMax = 32

const version = z.int().min(1).max(1_000_000)

const helloSchema = z.object({
  /** The range of wire format versions that the sender supports (§16). */
  format: z.object({ min: z.int().min(1), max: z.int().min(1) }),
  network: z.string().regex(/^[0-9a-f]{64}$/),
  role: z.enum(['peer', 'client']),
  peer: z.string().max(128).optional(),
  class: z.string().max(64).optional(),
  running: version.optional(),
  floor: version.optional(),
  /** Lowest and highest version that the sender serves now. */
  served: z.tuple([version, version]).optional(),
  /**
   * The newest versions that the sender trusts. Each comes with the first 8 bytes of its chain id, the hash of its upgrade history (§6).
   */
  versions: z.array(z.tuple([version, z.string().regex(/^[0-9a-f]{16}$/)])).max(helloVersionsMax),
  /** Numbers and hashes of the newest trust documents. This package passes them on without reading them. */
  heads: z.json().optional(),
  /** Addresses of other peers, so that a client can discover peers that are not listed in its ticket. */
  addresses: z.array(z.string().max(256)).max(helloAddressesMax).optional(),
  instar: z.string().max(40)
})

/**
 * The first frame that each end of a channel sends: its identity, versions and formats. Unknown fields are ignored for forward
 * compatibility.
 */
export type Hello = Readonly<z.infer<typeof helloSchema>>

/** Encodes a hello. @throws RangeError if it is larger than receivers accept */
export function encodeHello(hello: Hello): Uint8Array {
  const bytes = Buffer.from(JSON.stringify(hello))
  if (bytes.byteLength > helloBytesMax) throw new RangeError(`a hello of ${bytes.byteLength} bytes is too large`)
  return bytes
}

/** Reads a hello from the wire. Never throws. */
export function parseHello(payload: Uint8Array): Verdict<Hello> {
  const json: Verdict<Json> = parseBoundedJson(payload, { bytesMax: helloBytesMax, depthMax: 8, itemsMax: 2000 })
  if (json.verdict !== 'accept') return json
  const parsed = helloSchema.safeParse(json.value)
  if (!parsed.success) return reject('BadHello', z.prettifyError(parsed.error).replace(/\n/g, ' ').slice(0, 300))
  return accept(parsed.data)
}
