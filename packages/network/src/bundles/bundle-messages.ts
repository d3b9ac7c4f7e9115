import * as z from 'zod'
import { bundleLimits } from '../overlay/limits.js'
import { bundleIdSchema, bundleMessageBytesMax, chunkNumbersSchema } from './piece.js'

/**
 * The protocol for fetching bundles. It uses the frames of the rpc package, and its requests are JSON. An empty response means that the
 * peer cannot provide the requested data.
 */
export const bundleProtocol = '/instar/bundle/2'
/** The maximum message size in bytes: the largest response plus its header. */
export const bundleFrameBytesMax = bundleLimits.pieceBytesMax + bundleMessageBytesMax

/**
 * The fields of every request. `pass` is an author's signature, which proves that the requesting peer belongs to that author. A member
 * needs no pass.
 */
const requestBaseSchema = z.object({ bundle: bundleIdSchema, pass: z.string().max(2000).optional() })

export const bundleRequestSchema = z.discriminatedUnion('ask', [
  // The response is one compressed part of the manifest.
  requestBaseSchema.extend({ ask: z.literal('manifest'), part: z.int().min(0).max(99) }),
  // The response is a `PieceOffer` for some of these chunks.
  requestBaseSchema.extend({ ask: z.literal('offer'), chunks: chunkNumbersSchema, takesDelta: z.boolean() }),
  // The response is a piece that holds at least the first of these chunks, and usually all of them.
  requestBaseSchema.extend({ ask: z.literal('piece'), chunks: chunkNumbersSchema }),
  // The response is the stored delta that begins with this chunk.
  requestBaseSchema.extend({ ask: z.literal('delta'), first: z.int().min(0) }),
  // The response is a `Copy`. If the flag is set, the receiving peer downloads the bundle even if it will not run it.
  requestBaseSchema.extend({ ask: z.literal('copy'), keep: z.boolean() })
])

/** A request of the bundle protocol, in the form in which the sender encodes it. */
export type BundleRequest = z.input<typeof bundleRequestSchema>

export const pieceOfferSchema = z.object({
  chunks: chunkNumbersSchema,
  bytes: z.int().min(0).max(bundleLimits.pieceBytesMax),
  base: bundleIdSchema.optional()
})

/**
 * The batch of chunks that a peer proposes to send next, with its estimated size. Only a delta has a `base`, the bundle against which it is
 * compressed.
 */
export type PieceOffer = z.output<typeof pieceOfferSchema>

const amount = z.number().min(0)

export const bundleCopyStatusSchema = z.object({
  complete: z.boolean(),
  /** `done` is the number of the bundle's bytes that are on disk, and `total` is the size of all its files. */
  done: amount,
  total: amount.optional(),
  /** The compressed bytes that arrive per second. */
  bytesPerSecond: amount.optional(),
  leftMs: amount.optional(),
  /** Why the download does not advance (R18). */
  reason: z.string().max(1000).optional()
})

/** How much of a bundle a peer has. */
export type BundleCopyStatus = z.output<typeof bundleCopyStatusSchema>

export function encodeBundleMessage(
  message: BundleRequest | z.input<typeof pieceOfferSchema> | BundleCopyStatus
): Uint8Array {
  return Buffer.from(JSON.stringify(message))
}
