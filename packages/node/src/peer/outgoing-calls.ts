import { invariant } from '@instar/core'
import type { Rpc } from '../rpc/rpc.js'

/**
 * Passes the calls that the service makes to other peers from the host to `Rpc`. This is a true cycle: `Rpc` is created after the host,
 * because it passes incoming calls to the host.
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
