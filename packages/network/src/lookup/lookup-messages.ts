// The messages of an address lookup. Each is a `MessageContainer` with a JSON header and no binary parts. Unknown fields are ignored,
// because later releases can add some.

import { accept, ignore, type Verdict } from '@instar/formats'
import * as z from 'zod'
import { addressesPerPeerMax } from '../overlay/address-book.js'
import { decodeMessageContainer, encodeMessageContainer } from '../overlay/container.js'
import { lookupLimits } from '../overlay/limits.js'
import type { LookupRequest } from './address-lookup.js'

/** The libp2p protocol id of address lookups. Each stream carries one request and its response. */
export const lookupProtocol = '/instar/lookup/1'

const requestSchema = z.object({
  peer: z.string().max(128),
  hops: z.int().min(0),
  followsTrail: z.boolean(),
  tried: z.array(z.int()).max(lookupLimits.triedMax)
})
const responseSchema = z
  .object({ addresses: z.array(z.string()).max(addressesPerPeerMax) })
  .transform(({ addresses }) => addresses)

/** Encodes a request for a neighbour. */
export function encodeLookupRequest(request: LookupRequest): Uint8Array {
  return encodeMessageContainer({ ...request }, [])
}

/** Decodes a neighbour's request. Never throws. */
export function decodeLookupRequest(bytes: Uint8Array): Verdict<LookupRequest> {
  return decodeWith(requestSchema, bytes)
}

/** Encodes a lookup response with at most `addressesPerPeerMax` of the addresses. */
export function encodeLookupResponse(addresses: readonly string[]): Uint8Array {
  return encodeMessageContainer({ addresses: addresses.slice(0, addressesPerPeerMax) }, [])
}

/** Decodes the addresses in a response, without validating them. Never throws. */
export function decodeLookupResponse(bytes: Uint8Array): Verdict<readonly string[]> {
  return decodeWith(responseSchema, bytes)
}

function decodeWith<T>(schema: z.ZodType<T>, bytes: Uint8Array): Verdict<T> {
  const container = decodeMessageContainer(bytes)
  if (container.verdict !== 'accept') return container
  const header = schema.safeParse(container.value.header)
  return header.success ? accept(header.data) : ignore('NotALookup', 'its header has a missing or invalid field')
}
