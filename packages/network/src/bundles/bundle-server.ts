import { bundlePathLengthMax, chunkBytes } from '@instar/core'
import type { Connection, Stream } from '@libp2p/interface'
import { CallerQuotas, Channel } from '@instar/rpc'
import { fromString, toString } from 'uint8arrays'
import { bundleLimits } from '../overlay/limits.js'
import type { Refusals } from '../overlay/refusals.js'
import { BulkTransport } from '../overlay/slow-lines.js'
import { manifestPartBytes, type BundleStore } from './bundle-store.js'

/**
 * The protocol for fetching bundles. It has two methods, `manifest` and `chunk`, and uses the message format of the rpc package. Requests
 * are text, and answers are raw bytes. An empty answer means that the peer does not have the requested data.
 */
export const bundleProtocol = '/instar/bundle/1'
export const bundleClass = 'bundle'
/** The maximum message size in bytes: the largest answer plus its header. */
export const bundleFrameBytesMax = Math.max(manifestPartBytes, chunkBytes) + 1024

export interface BundleRequest {
  readonly bundle: string
  readonly path: string
  readonly chunk: number
}

export function encodeManifestRequest(bundle: string, part = 0): Uint8Array {
  return fromString(part === 0 ? bundle : `${bundle} ${part}`, 'utf8')
}

export function encodeChunkRequest({ bundle, chunk, path }: BundleRequest): Uint8Array {
  return fromString(`${bundle} ${chunk} ${path}`, 'utf8')
}

const manifestRequest = /^([0-9a-f]{64})(?: (\d{1,2}))?$/
const chunkRequest = /^([0-9a-f]{64}) (\d{1,6}) (.+)$/s
/** The maximum request size. A request contains a bundle id, a number and a path, with up to three bytes for each character of the path. */
const requestBytesMax = 100 + 3 * bundlePathLengthMax

const { streamsPerPeerMax, servingPerPeerMax, servingMax, waitingBytesPerPeerMax, waitingBytesMax } = bundleLimits
const notFound = new Uint8Array()
const servingBytesMax = 64 * 1024
const queuedBytesMax = 4 * 1024 * 1024

/** Serves stored bundles to other peers. If a peer opens more streams than its limit allows, its oldest stream is closed. */
export class BundleServer {
  readonly #store: Pick<BundleStore, 'manifestBytes' | 'readChunk'>
  readonly #quotas: CallerQuotas
  readonly #channels = new Map<string, Set<Channel>>()

  constructor(store: Pick<BundleStore, 'manifestBytes' | 'readChunk'>, refusals?: Refusals) {
    this.#store = store
    this.#quotas = new CallerQuotas({
      limits: {
        servingMax: servingPerPeerMax,
        servingAllMax: servingMax,
        bytesMax: waitingBytesPerPeerMax,
        bytesAllMax: waitingBytesMax
      },
      onRefused: (peer, reason) => refusals?.count('bundle', reason, peer)
    })
  }

  serve(stream: Stream, peer: string, connection: Connection): void {
    const ofPeer = this.#channels.get(peer) ?? new Set()
    const [oldest] = ofPeer
    if (ofPeer.size >= streamsPerPeerMax) oldest?.abort('replaced by a newer stream of the same peer')
    const channel = new Channel({
      transport: new BulkTransport(stream, connection),
      name: peer,
      quotas: this.#quotas,
      onCall: ({ method }, body) => this.#answer(method, body),
      limits: {
        servingMax: servingPerPeerMax,
        frameBytesMax: bundleFrameBytesMax,
        servingBytesMax,
        queuedBytesMax,
        silenceMs: 60_000,
        // Many downloads can share one slow line.
        stallMs: 180_000
      }
    })
    this.#channels.set(peer, ofPeer.add(channel))
    void channel.closed.then(() => {
      ofPeer.delete(channel)
      if (ofPeer.size === 0 && this.#channels.get(peer) === ofPeer) this.#channels.delete(peer)
    })
  }

  async close(): Promise<void> {
    await Promise.all([...this.#channels.values()].flatMap(ofPeer => [...ofPeer].map(channel => channel.close())))
  }

  async #answer(method: string, body: Uint8Array): Promise<Uint8Array> {
    const text = toString(body.subarray(0, requestBytesMax), 'utf8')
    if (method === 'manifest') {
      const [, bundle, part = 0] = manifestRequest.exec(text) ?? []
      return (bundle && (await this.#store.manifestBytes(bundle, Number(part)))) || notFound
    }
    const [, bundle, chunk, path] = chunkRequest.exec(text) ?? []
    if (method !== 'chunk' || bundle === undefined || path === undefined) return notFound
    return (await this.#store.readChunk(bundle, path, Number(chunk))) ?? notFound
  }
}
