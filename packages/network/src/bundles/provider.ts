import { CallError, manifestBytesMax } from '@instar/formats'
import { Channel, Libp2pTransport } from '@instar/rpc'
import type { Stream } from '@libp2p/interface'
import type { Overlay } from '../overlay/overlay.js'
import { withStallTimeout } from '../overlay/bulk-transfer.js'
import { hashBundleBytes } from './bundle-folder.js'
import {
  bundleCopyStatusSchema,
  bundleFrameBytesMax,
  bundleProtocol,
  encodeBundleMessage,
  pieceOfferSchema,
  type BundleCopyStatus,
  type BundleRequest,
  type PieceOffer
} from './bundle-messages.js'
import { manifestPartBytes } from './bundle-store.js'
import { decodeBundleMessage, decompressZstd, encodeChunkRuns } from './piece.js'

export interface BundleProviderInit {
  readonly overlay: Pick<Overlay, 'openStream'>
  readonly peer: string
  readonly stallMs: number
  readonly pass: string | undefined
  readonly onBytes: ((bytes: number) => void) | undefined
}

/** The overall timeout for one response, which applies even while its bytes keep arriving. */
const responseMsMax = 30 * 60_000

/** A peer that may have a bundle, and the stream to it. A request returns undefined if the peer has nothing, or if the stream has closed. */
export class BundleProvider {
  readonly peer: string
  hasDelivered = false
  /** When the last bytes arrived, by `performance.now`. */
  heardMs = 0
  /** The time between requesting and receiving the last piece. */
  pieceMs = Infinity
  readonly #init: BundleProviderInit
  readonly #closed = new AbortController()
  readonly #connecting: Promise<{ stream: Stream; channel: Channel } | undefined>

  /** Starts connecting to a peer, and returns without waiting for the connection. */
  constructor(init: BundleProviderInit) {
    const { peer, stallMs } = init
    this.#init = init
    this.peer = peer
    const timer = setTimeout(() => this.close(), stallMs)
    this.#connecting = init.overlay
      .openStream(peer, bundleProtocol, { signal: this.#closed.signal })
      .then(
        stream => {
          const limits = { frameBytesMax: bundleFrameBytesMax, stallMs }
          const transport = new Libp2pTransport(stream, 'memory')
          const channel = new Channel({ transport, name: `bundles of ${peer}`, limits })
          stream.addEventListener('message', ({ data }) => {
            this.heardMs = performance.now()
            init.onBytes?.(data.byteLength)
          })
          return { stream, channel }
        },
        () => undefined
      )
      .finally(() => clearTimeout(timer))
  }

  async awaitConnection(): Promise<boolean> {
    return (await this.#connecting) !== undefined
  }

  get isOpen(): boolean {
    return !this.#closed.signal.aborted
  }

  /** Requests the parts of a manifest one after the other, up to the size limit of a manifest. */
  async fetchManifest(bundle: string): Promise<Uint8Array | undefined> {
    const parts: Uint8Array[] = []
    while (parts.length * manifestPartBytes < manifestBytesMax) {
      const packed = await this.#request({ ask: 'manifest', bundle, part: parts.length })
      const part = packed && (await decompressZstd(packed, manifestPartBytes))
      if (part === undefined) {
        // No further part came: either the manifest is complete or the transfer was interrupted. If the hash is wrong, assume an interruption
        // and do not blame the sender.
        const bytes = Buffer.concat(parts)
        return hashBundleBytes(bytes) === bundle ? bytes : undefined
      }
      parts.push(part)
      if (part.byteLength !== manifestPartBytes) break
    }
    return Buffer.concat(parts)
  }

  async requestOffer(bundle: string, wanted: readonly number[], takesDelta: boolean): Promise<PieceOffer | undefined> {
    const response = await this.#request({ ask: 'offer', bundle, chunks: encodeChunkRuns(wanted), takesDelta })
    return response && decodeBundleMessage(pieceOfferSchema, response)
  }

  fetchPiece(bundle: string, chunks: readonly number[]): Promise<Uint8Array | undefined> {
    return this.#request({ ask: 'piece', bundle, chunks: encodeChunkRuns(chunks) })
  }

  fetchDelta(bundle: string, { chunks: [first = 0] }: PieceOffer): Promise<Uint8Array | undefined> {
    return this.#request({ ask: 'delta', bundle, first })
  }

  async requestCopyStatus(bundle: string, keep: boolean): Promise<BundleCopyStatus | undefined> {
    const response = await this.#request({ ask: 'copy', bundle, keep })
    return response && decodeBundleMessage(bundleCopyStatusSchema, response)
  }

  /** Resets the stream, so that the peer also drops the pieces that it has queued. */
  close(): void {
    this.#closed.abort()
    void this.#connecting.then(open => open?.channel.abort('no more pieces are needed'))
  }

  async #request(request: BundleRequest): Promise<Uint8Array | undefined> {
    const { stallMs, pass } = this.#init
    const open = await this.#connecting
    if (open === undefined || !this.isOpen) return undefined
    const header = { version: 1, className: 'bundle', method: 'ask', seq: 0, doneBelow: 0, remainingMs: responseMsMax }
    try {
      const response = await withStallTimeout(open.stream, stallMs, signal =>
        open.channel.request(header, encodeBundleMessage({ ...request, pass }), { signal })
      )
      if (response.byteLength > 0) return response
    } catch (thrown) {
      if (!(thrown instanceof CallError)) throw thrown
      // The peer was too slow or busy, or has disconnected. Other peers will send its chunks.
      this.close()
    }
    return undefined
  }
}
