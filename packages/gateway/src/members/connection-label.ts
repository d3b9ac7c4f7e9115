import { parseBoundedJson, type Endpoint } from '@instar/formats'
import * as z from 'zod'

/** The schema drops unknown fields, so that a later release of Instar can add fields (§16). */
const connectionLabelSchema = z.object({
  endpoint: z.string().regex(/^\w{1,32}$/),
  /** The name under which the caller knows the receiver's class. */
  className: z.string().regex(/^[\w.-]{1,64}$/),
  /** The contract that the calling release was built for (R1). */
  contractId: z.string().regex(/^[0-9a-f]{16}$/)
})

/** The header of a tunnelled connection between members. It names the target endpoint, and the contract that the calls use. */
export type ConnectionLabel = Readonly<z.infer<typeof connectionLabelSchema>>

/** The kinds of endpoint that the peer proxies. */
export type ProxiedEndpointKind = Exclude<Endpoint['kind'], 'direct' | 'udp'>

export function encodeConnectionLabel(label: ConnectionLabel): Uint8Array {
  return Buffer.from(JSON.stringify(label))
}

/** Parses the label of a tunnelled connection. Returns undefined if the bytes are not a valid label. Never throws. */
export function parseConnectionLabel(bytes: Uint8Array): ConnectionLabel | undefined {
  const json = parseBoundedJson(bytes, { bytesMax: 4096, depthMax: 4, itemsMax: 64 })
  return connectionLabelSchema.safeParse(json.verdict === 'accept' ? json.value : undefined).data
}
