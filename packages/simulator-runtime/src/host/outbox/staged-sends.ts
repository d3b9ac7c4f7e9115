import type { CommandAccess } from '../state/request-access.js'
import type { ByteKey, Layer } from '../state/layer.js'
import type { Send } from './send.js'

const mark = Buffer.alloc(0)

/** Returns the key prefix under which one version's outgoing calls are staged. */
export function stagePrefixOf(prefix: ByteKey): ByteKey {
  return `o+${prefix}`
}

/**
 * The calls that a running command has queued for other peers. Each call is stored as one of the command's writes. So undoing part of the
 * command also cancels the calls queued by that part (R12).
 */
export class StagedSends {
  readonly #sends = new Map<ByteKey, Send>()
  #bytes = 0

  get bytes(): number {
    return this.#bytes
  }

  /** Counts the calls, including those that were rolled back. */
  count(peer: string): { readonly calls: number; readonly toPeer: number } {
    let toPeer = 0
    for (const send of this.#sends.values()) if (send.peer === peer) toPeer++
    return { calls: this.#sends.size, toPeer }
  }

  stage(access: CommandAccess, facadePrefix: ByteKey, send: Send): void {
    const key = `${stagePrefixOf(facadePrefix)}${this.#sends.size}`
    access.write(key, mark)
    this.#sends.set(key, send)
    this.#bytes += send.args.byteLength
  }

  /** Returns the calls that were not rolled back, in order. Removes their entries from the command's writes. */
  take(layer: Layer): readonly Send[] {
    const standing: Send[] = []
    for (const [key, send] of this.#sends) if (layer.entries.delete(key)) standing.push(send)
    return standing
  }
}
