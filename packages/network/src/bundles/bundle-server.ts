import { setTimeout as wait } from 'node:timers/promises'
import type { Connection, Stream } from '@libp2p/interface'
import { CallerQuotas, Channel } from '@instar/rpc'
import pLimit from 'p-limit'
import { bundleLimits } from '../overlay/limits.js'
import type { RejectionCounter } from '../overlay/rejection-counter.js'
import { type BandwidthLimiter, BulkTransport } from '../overlay/bulk-transfer.js'
import {
  bundleFrameBytesMax,
  bundleRequestSchema,
  encodeBundleMessage,
  type BundleCopyStatus
} from './bundle-messages.js'
import type { BundleStore } from './bundle-store.js'
import type { ServableBundle } from './deltas.js'
import { ChunkOfferSelector } from './offer-selector.js'
import { bundleMessageBytesMax, compressZstd, decodeBundleMessage, encodeChunkRuns } from './piece.js'

export interface BundleServerInit {
  readonly store: Pick<BundleStore, 'readManifestPart' | 'findServableBundle'>
  readonly mayDownload: (peer: string, pass: string | undefined) => boolean
  /** Returns how much of a bundle this peer has. If `from` names a peer, this peer also downloads the rest from that peer. */
  readonly copy: (bundle: string, from: string | undefined) => BundleCopyStatus
  /** How long a request for an offer may wait until this peer's own download delivers one of the requested chunks. */
  readonly offerWaitMs: number
  readonly rate: BandwidthLimiter | undefined
  readonly refusals?: RejectionCounter
}

const { streamsPerPeerMax, servingPerPeerMax, servingMax, waitingBytesPerPeerMax, waitingBytesMax } = bundleLimits
const notFound = new Uint8Array()
const servingBytesMax = 2 * bundleMessageBytesMax
const pollIntervalMs = 100
const queuedBytesMax = 4 * 1024 * 1024
/**
 * When the requests of a download above this size queue up, the server keeps using the quick compression level for
 * `quickCompressionHoldMs`. Compressing a piece at the high level takes five times as long.
 */
const largeDownloadBytes = 32 * 1024 * 1024
const quickCompressionHoldMs = 500

/** The state of one stream through which another peer downloads from this peer. */
interface Receiver {
  readonly peer: string
  isLarge: boolean
  quickUntilMs: number
}

/** Serves complete and unfinished bundles to other peers. If a peer opens more streams than its limit allows, its oldest stream is closed. */
export class BundleServer {
  readonly #init: BundleServerInit
  readonly #offers = new WeakMap<ServableBundle, ChunkOfferSelector>()
  /** Runs compressions sequentially, so that they use one thread of Node's pool and leave the others to the service and the journal. */
  readonly #serialize = pLimit(1)
  /** The queue of pieces that wait to be compressed, oldest first. Each entry is the id of the requesting peer. */
  readonly #packingFor: string[] = []
  readonly #quotas: CallerQuotas
  readonly #channels = new Map<string, Set<Channel>>()

  constructor(init: BundleServerInit) {
    this.#init = init
    this.#quotas = new CallerQuotas({
      limits: {
        servingMax: servingPerPeerMax,
        servingAllMax: servingMax,
        bytesMax: waitingBytesPerPeerMax,
        bytesAllMax: waitingBytesMax
      },
      onRefused: (peer, reason) => init.refusals?.count('bundle', reason, peer)
    })
  }

  serve(stream: Stream, peer: string, connection: Connection): void {
    const ofPeer = this.#channels.get(peer) ?? new Set()
    const [oldest] = ofPeer
    if (ofPeer.size >= streamsPerPeerMax) oldest?.abort('replaced by a newer stream of the same peer')
    const receiver = { peer, isLarge: false, quickUntilMs: 0 }
    const channel = new Channel({
      transport: new BulkTransport(stream, connection, this.#init.rate),
      name: peer,
      quotas: this.#quotas,
      onCall: async (_header, body, { signal }) => (await this.#handleRequest(receiver, body, signal)) ?? notFound,
      limits: {
        servingMax: servingPerPeerMax,
        frameBytesMax: bundleFrameBytesMax,
        servingBytesMax,
        queuedBytesMax,
        silenceMs: 60_000,
        // The timeout is long, because many downloads can share one slow link.
        stallMs: 180_000
      }
    })
    this.#channels.set(peer, ofPeer.add(channel))
    void channel.closed.then(() => {
      ofPeer.delete(channel)
      if (ofPeer.size === 0 && this.#channels.get(peer) === ofPeer) this.#channels.delete(peer)
    })
  }

  close(): void {
    for (const ofPeer of this.#channels.values()) for (const channel of ofPeer) channel.abort('the peer stops')
  }

  async #handleRequest(receiver: Receiver, body: Uint8Array, signal: AbortSignal): Promise<Uint8Array | undefined> {
    const { peer } = receiver
    const { store, mayDownload, copy } = this.#init
    const request = decodeBundleMessage(bundleRequestSchema, body)
    if (request === undefined || !mayDownload(peer, request.pass)) return undefined
    const { bundle } = request
    switch (request.ask) {
      case 'manifest':
        return this.#serialize(() =>
          store
            .readManifestPart(bundle, request.part)
            .then(part => (part?.byteLength ? compressZstd(part, undefined, true) : undefined))
        )
      case 'offer':
        return this.#serveOffer(receiver, bundle, request.chunks, request.takesDelta, signal)
      case 'piece':
        return this.#servePiece(receiver, bundle, request.chunks, signal)
      case 'delta':
        return (await store.findServableBundle(bundle))?.deltas.read(request.first)
      case 'copy':
        return encodeBundleMessage(copy(bundle, request.keep ? peer : undefined))
    }
  }

  /**
   * Compresses the requested chunks into a piece. If a peer's requests queue up, compression is the bottleneck and not the peer's link. In
   * that case, a quicker compression level is used to deliver the pieces sooner.
   */
  #servePiece(
    receiver: Receiver,
    bundle: string,
    chunks: readonly number[],
    signal: AbortSignal
  ): Promise<Uint8Array | undefined> {
    const { peer, isLarge } = receiver
    const nowMs = performance.now()
    if (this.#packingFor.includes(peer) && this.#init.rate === undefined)
      receiver.quickUntilMs = nowMs + (isLarge ? quickCompressionHoldMs : 0)
    const isQuick = nowMs <= receiver.quickUntilMs
    this.#packingFor.push(peer)
    return this.#serialize(async () =>
      signal.aborted ? undefined : (await this.#findOfferSelector(bundle))?.pack(chunks, isQuick)
    ).finally(() => this.#packingFor.shift())
  }

  async #serveOffer(
    receiver: Receiver,
    bundle: string,
    wanted: readonly number[],
    takesDelta: boolean,
    signal: AbortSignal
  ) {
    for (let waitedMs = 0; waitedMs <= this.#init.offerWaitMs && !signal.aborted; waitedMs += pollIntervalMs) {
      const offers = await this.#findOfferSelector(bundle)
      if (offers === undefined) break
      receiver.isLarge ||= offers.sumChunkBytes(wanted) > largeDownloadBytes
      const offer = await offers.selectOffer(wanted, takesDelta)
      if (offer !== undefined) return encodeBundleMessage({ ...offer, chunks: encodeChunkRuns(offer.chunks) })
      await wait(pollIntervalMs)
    }
    return undefined
  }

  async #findOfferSelector(bundle: string): Promise<ChunkOfferSelector | undefined> {
    const held = await this.#init.store.findServableBundle(bundle)
    if (held !== undefined && !this.#offers.has(held)) this.#offers.set(held, new ChunkOfferSelector(held))
    return held && this.#offers.get(held)
  }
}
