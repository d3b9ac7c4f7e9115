import { CallError, manifestBytesMax } from '@instar/core'
import { Channel, Libp2pTransport } from '@instar/rpc'
import type { Stream } from '@libp2p/interface'
import type { Overlay } from '../overlay/overlay.js'
import { whileProgressing } from '../overlay/slow-lines.js'
import { sha256, type ChunkRef } from './bundle-folder.js'
import {
  bundleClass,
  bundleFrameBytesMax,
  bundleProtocol,
  encodeChunkRequest,
  encodeManifestRequest
} from './bundle-server.js'
import { manifestPartBytes } from './bundle-store.js'

export interface ProviderInit {
  readonly overlay: Pick<Overlay, 'openStream'>
  readonly peer: string
  readonly limits: { readonly stallMs: number; readonly window: number }
  readonly signal: AbortSignal
}

/** The time limit for an answer whose bytes keep arriving. */
const answerMsMax = 10 * 60_000

/** A peer that may have a bundle, and the connection to it. */
export class Provider {
  readonly peer: string
  readonly #init: ProviderInit
  #isOpen = true
  #hasDelivered = false
  readonly #connecting: Promise<{ stream: Stream; channel: Channel } | undefined>

  /** Starts connecting to a peer, and returns without waiting for the connection. */
  constructor(init: ProviderInit) {
    this.#init = init
    this.peer = init.peer
    const opening = AbortSignal.any([init.signal, AbortSignal.timeout(init.limits.stallMs)])
    this.#connecting = init.overlay.openStream(init.peer, bundleProtocol, { signal: opening }).then(
      stream => ({
        stream,
        channel: new Channel({
          transport: new Libp2pTransport(stream),
          name: `bundles of ${init.peer}`,
          limits: { frameBytesMax: bundleFrameBytesMax, stallMs: init.limits.stallMs }
        })
      }),
      () => undefined
    )
  }

  async reached(): Promise<boolean> {
    return (await this.#connecting) !== undefined
  }

  get open(): boolean {
    return this.#isOpen
  }

  /** Requests the manifest. Returns undefined if the peer does not have the manifest or the request times out. */
  manifest(bundle: string): Promise<Uint8Array | undefined> {
    return joinManifest(bundle, part => this.#request('manifest', encodeManifestRequest(bundle, part)))
  }

  chunk(bundle: string, { path, chunk }: ChunkRef): Promise<Uint8Array | undefined> {
    return this.#request('chunk', encodeChunkRequest({ bundle, path, chunk }))
  }

  noteDelivery(): void {
    this.#hasDelivered = true
  }

  hasDelivered(): boolean {
    return this.#hasDelivered
  }

  close(): void {
    this.#isOpen = false
    void this.#connecting.then(open => open?.channel.close())
  }

  async #request(method: string, body: Uint8Array): Promise<Uint8Array | undefined> {
    const { limits, signal } = this.#init
    const open = await this.#connecting
    if (open === undefined) return undefined
    const header = { version: 1, className: bundleClass, method, seq: 0, doneBelow: 0, remainingMs: answerMsMax }
    try {
      const answer = await whileProgressing(open.stream, limits.stallMs, stalled =>
        open.channel.request(header, body, { signal: AbortSignal.any([signal, stalled]) })
      )
      if (answer.byteLength > 0) return answer
    } catch (thrown) {
      if (!(thrown instanceof CallError)) throw thrown
      // The peer was too slow or busy, or has disconnected. Other peers will send the chunk.
    }
    return undefined
  }
}

/** Requests the parts of a manifest one after the other, up to the size limit of a manifest. */
async function joinManifest(
  bundle: string,
  ask: (part: number) => Promise<Uint8Array | undefined>
): Promise<Uint8Array | undefined> {
  const parts: Uint8Array[] = []
  while (parts.length * manifestPartBytes < manifestBytesMax) {
    const part = await ask(parts.length)
    if (part === undefined) {
      // No further part came: either the manifest is complete or the transfer was interrupted. If the hash is wrong, assume an interruption
      // and do not blame the sender.
      const bytes = Buffer.concat(parts)
      return sha256(bytes) === bundle ? bytes : undefined
    }
    parts.push(part)
    if (part.byteLength !== manifestPartBytes) break
  }
  return Buffer.concat(parts)
}
