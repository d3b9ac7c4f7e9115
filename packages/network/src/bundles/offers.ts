import { chunkBytes } from '@instar/core'
import { bundleLimits } from '../overlay/limits.js'
import type { Offer } from './bundle-messages.js'
import type { HeldBundle } from './deltas.js'
import { packPiece, runsMax } from './piece.js'

/** The intended size of a piece. Larger pieces compress better, and smaller ones can be passed on sooner. */
const pieceBytes = bundleLimits.pieceBytesMax / 2
/** The limit on a piece's uncompressed size. Larger pieces would save few bytes, and would need more memory at the receiver. */
const unpackedBytes = bundleLimits.unpackedBytesMax / 4

/**
 * Selects and packs the chunks of one bundle that this peer sends to others. It prefers the chunks that it has offered least often. So its
 * neighbours get different chunks, and can fetch the rest from each other.
 */
export class Offers {
  readonly #held: HeldBundle
  readonly #counts: Uint32Array
  /** The compression ratio of the last piece. */
  #ratio = 1

  constructor(held: HeldBundle) {
    this.#held = held
    this.#counts = new Uint32Array(held.chunks.length)
  }

  /** Returns an offer for some of the wanted chunks, or undefined if this peer has none of them. */
  async next(wanted: readonly number[], takesDelta: boolean): Promise<Offer | undefined> {
    const offer = (takesDelta ? await this.#delta(wanted) : undefined) ?? this.#ordinary(wanted)
    for (const chunk of offer?.chunks ?? []) this.#counts[chunk] = this.#countOf(chunk) + 1
    return offer
  }

  /** Packs these chunks, or only the first ones if the piece would be too large. */
  async pack(chunks: readonly number[], isQuick: boolean): Promise<Uint8Array | undefined> {
    const piece = chunks.every(chunk => this.#held.holds(chunk))
      ? await packPiece(this.#held, chunks, { isQuick })
      : undefined
    if (piece === undefined) return undefined
    this.#ratio = Math.max(1, this.bytesOf(chunks) / piece.byteLength)
    return piece.byteLength > bundleLimits.pieceBytesMax
      ? this.pack(chunks.slice(0, chunks.length >> 1), isQuick)
      : piece
  }

  async #delta(wantedChunks: readonly number[]): Promise<Offer | undefined> {
    const deltas = await this.#held.deltas.list()
    const wanted = new Set(deltas.length === 0 ? [] : wantedChunks)
    const [delta] = deltas
      .filter(({ chunks, bytes }) => this.bytesOf(chunks.filter(chunk => wanted.has(chunk))) > bytes)
      .sort((a, b) => this.#countOf(a.chunks[0]) - this.#countOf(b.chunks[0]))
    return delta && { ...delta, chunks: [...delta.chunks] }
  }

  #ordinary(wanted: readonly number[]): Offer | undefined {
    const ranked = wanted.filter(chunk => this.#held.holds(chunk)).sort((a, b) => this.#countOf(a) - this.#countOf(b))
    // Offer only one chunk's worth of content that compresses poorly, because a larger piece would save nothing.
    const bytesMax = this.#ratio < 1.5 ? chunkBytes : Math.min(pieceBytes * this.#ratio, unpackedBytes)
    let bytes = 0
    const end = ranked.findIndex((chunk, at) => at === runsMax || (bytes += this.bytesOf([chunk])) > bytesMax)
    const chunks = end < 0 ? ranked : ranked.slice(0, end)
    if (chunks.length === 0) return undefined
    return { chunks: chunks.sort((a, b) => a - b), bytes: Math.round(this.bytesOf(chunks) / this.#ratio) }
  }

  #countOf(chunk = 0): number {
    return this.#counts[chunk] ?? 0
  }

  /** Returns the unpacked size of these chunks. */
  bytesOf(chunks: readonly number[]): number {
    return chunks.reduce((sum, chunk) => sum + (this.#held.chunks[chunk]?.bytes ?? 0), 0)
  }
}
