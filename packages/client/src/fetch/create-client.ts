import type { ClientOf, Contract, WatchOptions } from '@instar/simulator-runtime'
import { callMethodOverHttp } from './call-method.js'
import type { FetchClientOptions } from './options.js'
import { SharedEventStream } from './shared-event-stream.js'
import { FetchTransport } from './transport.js'
import { watchQuery } from './watch-query.js'

/**
 * Creates a typed client for a class at one peer. The client retries calls after temporary errors, but a retried command runs only once.
 * Calls and watches throw `CallError`. Create only one client per web page, because all watches of a client share one connection.
 *
 * @throws TypeError if `url` or `version` is needed but missing
 */
export function createClient<C extends Contract>(contract: C, options: FetchClientOptions = {}): ClientOf<C> {
  const transport = new FetchTransport(contract, options)
  const stream = new SharedEventStream(transport, options)
  const createOwnStream = () => new SharedEventStream(transport, options, true)
  const methods = Object.entries(contract.methods).map(([name, method]) => {
    const call = (...args: unknown[]) =>
      transport.trackCall(callMethodOverHttp(transport, { name, method, args }, options.timeoutMs))
    const watch = (args: unknown[] = [], own: WatchOptions = {}) =>
      watchQuery(stream, createOwnStream, { name, method, args }, own)
    return [name, method.kind === 'query' ? Object.assign(call, { watch }) : call]
  })
  return Object.fromEntries(methods) as ClientOf<C>
}
