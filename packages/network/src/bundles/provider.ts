import { CallError, manifestBytesMax } from '@instar/core'
import { Channel, Libp2pTransport } from '@instar/rpc'
import type { Overlay } from '../overlay/overlay.js'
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

/** A peer that may have a bundle, and the connection to it. */
export class Provider {
  readonly peer: string
  readonly #init: ProviderInit
  #isOpen = true
  #hasDelivered = false
  readonly #connecting: Promise<Channel | undefined>

  /** Starts connecting to a peer, and returns without waiting for the connection. */
  constructor(init: ProviderInit) {
    this.#init = init
    this.peer = init.peer
    const opening = AbortSignal.any([init.signal, AbortSignal.timeout(init.limits.stallMs)])
    this.#connecting = init.overlay.openStream(init.peer, bundleProtocol, { signal: opening }).then(
      stream =>
        new Channel({
          transport: new Libp2pTransport(stream),
          name: `bundles of ${init.peer}`,
          limits: { frameBytesMax: bundleFrameBytesMax, stallMs: init.limits.stallMs }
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
    void this.#connecting.then(channel => channel?.close())
  }

  async #request(method: string, body: Uint8Array): Promise<Uint8Array | undefined> {
    const { limits, signal } = this.#init
    const channel = await this.#connecting
    const header = { version: 1, className: bundleClass, method, seq: 0, doneBelow: 0, remainingMs: limits.stallMs }
    try {
      const answer = await channel?.request(header, body, { signal })
      if (answer !== undefined && answer.byteLength > 0) return answer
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
