import { invariant } from '@instar/core'
import type { Rpc } from '../calls/rpc/rpc.js'

/**
 * Forwards the service's outgoing calls from the host process to `Rpc`. The dependency is unavoidably circular: `Rpc` passes incoming calls
 * to the host, so it has to be created after the host.
 */
export class OutgoingCalls {
  #rpc: Pick<Rpc, 'call'> | undefined

  connect(rpc: Pick<Rpc, 'call'>): void {
    this.#rpc = rpc
  }

  send(call: Parameters<Rpc['call']>[0]): Promise<Uint8Array> {
    invariant(this.#rpc !== undefined, 'outgoing calls are connected before a host starts')
    return this.#rpc.call(call)
  }
}
