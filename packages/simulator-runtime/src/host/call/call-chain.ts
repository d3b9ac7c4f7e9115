import { extendTrail } from '@instar/core'
import type { CallRequest, OutgoingCall } from '../host-types.js'

export type ChainedRequest = Pick<CallRequest, 'className' | 'revision' | 'method' | 'hops' | 'trail' | 'http'>

/** Returns the hop count and the trail of methods to attach to an outgoing call. The hop count stops call loops between peers. */
export function onward(request: ChainedRequest, className: string): Pick<OutgoingCall, 'hops' | 'trail'> {
  const { method, hops = 0, trail = '' } = request
  return { hops: hops + 1, trail: extendTrail(trail, `${request.className ?? className}.${method}`) }
}
