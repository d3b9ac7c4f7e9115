import { CallError, manifestBytesMax } from '@instar/core'
import { createChannel, fromLibp2pStream } from '@instar/rpc'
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

/** A peer that may have a bundle, and the connection to it. */
export interface Provider {
  readonly peer: string
  reached(): Promise<boolean>
  readonly open: boolean
  /** Requests the manifest. Returns undefined if the peer does not have the manifest or the request times out. */
  manifest(bundle: string): Promise<Uint8Array | undefined>
  chunk(bundle: string, ref: ChunkRef): Promise<Uint8Array | undefined>
  noteGift(): void
  gave(): boolean
  close(): void
}

export interface ProviderInit {
  readonly overlay: Pick<Overlay, 'openStream'>
  readonly peer: string
  readonly limits: { readonly stallMs: number; readonly window: number }
  readonly signal: AbortSignal
}

/** Starts connecting to a peer, and returns without waiting for the connection. */
export function connectProvider({ overlay, peer, limits, signal }: ProviderInit): Provider {
  const opening = AbortSignal.any([signal, AbortSignal.timeout(limits.stallMs)])
  let usable = true
  let given = false
  const connecting = overlay.openStream(peer, bundleProtocol, { signal: opening }).then(
    stream =>
      createChannel({
        transport: fromLibp2pStream(stream),
        name: `bundles of ${peer}`,
        limits: { frameBytesMax: bundleFrameBytesMax, stallMs: limits.stallMs }
      }),
    () => undefined
  )

  async function ask(method: string, body: Uint8Array): Promise<Uint8Array | undefined> {
    const channel = await connecting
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

  return {
    peer,
    reached: async () => (await connecting) !== undefined,
    get open() {
      return usable
    },
    manifest: bundle => joinManifest(bundle, part => ask('manifest', encodeManifestRequest(bundle, part))),
    chunk: (bundle, { path, chunk }) => ask('chunk', encodeChunkRequest({ bundle, path, chunk })),
    noteGift() {
      given = true
    },
    gave: () => given,
    close() {
      usable = false
      void connecting.then(channel => channel?.close())
    }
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
      // Either the manifest ends exactly with a full part, or the transfer was interrupted. An interruption must not count as a lie.
      const bytes = Buffer.concat(parts)
      return sha256(bytes) === bundle ? bytes : undefined
    }
    parts.push(part)
    if (part.byteLength !== manifestPartBytes) break
  }
  return Buffer.concat(parts)
}
