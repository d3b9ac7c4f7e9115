import { bundleChunkBytes } from '@instar/formats'
import { bundleLimits } from '../overlay/limits.js'
import type { PieceOffer } from './bundle-messages.js'
import type { ServableBundle } from './deltas.js'
import { chunkRunsMax, compressChunksIntoPiece } from './piece.js'

/** The intended size of a piece. Larger pieces compress better, and smaller ones can be passed on sooner. */
const targetPieceBytes = bundleLimits.pieceBytesMax / 2
/** The limit on a piece's uncompressed size. Larger pieces would save few bytes, and would need more memory at the receiver. */
const targetUnpackedBytesMax = bundleLimits.unpackedBytesMax / 4

/**
 * Selects and packs the chunks of one bundle that this peer sends to others. It prefers the chunks that it has offered least often. So its
 * neighbours get different chunks, and can fetch the rest from each other.
 */
export class ChunkOfferSelector {
  readonly #held: ServableBundle
  readonly #offerCounts: Uint32Array
  /** The compression ratio of the last piece. */
  #compressionRatio = 1

  constructor(held: ServableBundle) {
    this.#held = held
    this.#offerCounts = new Uint32Array(held.chunks.length)
  }

  /** Returns an offer for some of the wanted chunks, or undefined if this peer has none of them. */
  async selectOffer(wanted: readonly number[], takesDelta: boolean): Promise<PieceOffer | undefined> {
    const offer = (takesDelta ? await this.#selectDeltaOffer(wanted) : undefined) ?? this.#selectOrdinaryOffer(wanted)
    for (const chunk of offer?.chunks ?? []) this.#offerCounts[chunk] = this.#countOf(chunk) + 1
    return offer
  }

  /** Packs these chunks, or only the first ones if the piece would be too large. */
  async pack(chunks: readonly number[], isQuick: boolean): Promise<Uint8Array | undefined> {
    const piece = chunks.every(chunk => this.#held.hasChunk(chunk))
      ? await compressChunksIntoPiece(this.#held, chunks, { isQuick })
      : undefined
    if (piece === undefined) return undefined
    this.#compressionRatio = Math.max(1, this.sumChunkBytes(chunks) / piece.byteLength)
    return piece.byteLength > bundleLimits.pieceBytesMax
      ? this.pack(chunks.slice(0, chunks.length >> 1), isQuick)
      : piece
  }

  async #selectDeltaOffer(wantedChunks: readonly number[]): Promise<PieceOffer | undefined> {
    const deltas = await this.#held.deltas.list()
    const wanted = new Set(deltas.length === 0 ? [] : wantedChunks)
    const [delta] = deltas
      .filter(({ chunks, bytes }) => this.sumChunkBytes(chunks.filter(chunk => wanted.has(chunk))) > bytes)
      .sort((a, b) => this.#countOf(a.chunks[0]) - this.#countOf(b.chunks[0]))
    return delta && { ...delta, chunks: [...delta.chunks] }
  }

  #selectOrdinaryOffer(wanted: readonly number[]): PieceOffer | undefined {
    const ranked = wanted
      .filter(chunk => this.#held.hasChunk(chunk))
      .sort((a, b) => this.#countOf(a) - this.#countOf(b))
    // If the last piece compressed poorly, limit the offer to the size of one chunk, because a larger piece would save no bytes.
    const bytesMax =
      this.#compressionRatio < 1.5
        ? bundleChunkBytes
        : Math.min(targetPieceBytes * this.#compressionRatio, targetUnpackedBytesMax)
    let bytes = 0
    const end = ranked.findIndex(
      (chunk, at) => at === chunkRunsMax || (bytes += this.sumChunkBytes([chunk])) > bytesMax
    )
    const chunks = end < 0 ? ranked : ranked.slice(0, end)
    if (chunks.length === 0) return undefined
    return {
      chunks: chunks.sort((a, b) => a - b),
      bytes: Math.round(this.sumChunkBytes(chunks) / this.#compressionRatio)
    }
  }

  #countOf(chunk = 0): number {
    return this.#offerCounts[chunk] ?? 0
  }

  /** Returns the unpacked size of these chunks. */
  sumChunkBytes(chunks: readonly number[]): number {
    return chunks.reduce((sum, chunk) => sum + (this.#held.chunks[chunk]?.bytes ?? 0), 0)
  }
}
