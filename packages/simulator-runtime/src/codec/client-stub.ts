import { CallError } from '@instar/formats'
import type { Contract, MethodKind } from '../contract/contract.js'
import type { ClientOf, WatchEvent, WatchOptions } from '../contract/watch.js'
import { deserializeCallResult, encodeCallArguments } from './value-call.js'

/** The transport through which a client stub sends its calls and subscriptions. */
export interface StubTransport {
  /** Calls a method, and returns its result. */
  readonly call: (method: string, kind: MethodKind, args: readonly unknown[]) => Promise<unknown>
  /** Subscribes to a query. */
  readonly watch: (
    method: string,
    args: readonly unknown[],
    options: WatchOptions
  ) => AsyncIterableIterator<WatchEvent<unknown>>
}

/**
 * Creates an object with one function for each method of the contract, and with `watch` on each query. The functions have the types of the
 * contract, but only the peer validates arguments and results.
 */
export function createClientStub<C extends Contract>(contract: C, transport: StubTransport): ClientOf<C> {
  const methods = Object.entries(contract.methods).map(([name, { kind }]) => {
    const call = (...args: unknown[]) => transport.call(name, kind, args)
    const watch = (args: readonly unknown[] = [], options: WatchOptions = {}) => transport.watch(name, args, options)
    return [name, kind === 'query' ? Object.assign(call, { watch }) : call]
  })
  return Object.freeze(Object.fromEntries(methods)) as ClientOf<C>
}

type EncodedEvents = AsyncIterable<Omit<WatchEvent<unknown>, 'value'> & { readonly bytes: Uint8Array }>

/**
 * Watches a query: encodes the arguments and decodes each result. The subscription begins with the first `next`.
 *
 * @param method the name of the method, for messages
 * @param subscribe returns the encoded events, which must end when its signal aborts
 * @throws CallError like `callWithCodec`
 */
export function watchWithCodec(
  method: string,
  args: readonly unknown[],
  { signal, lastEventId }: WatchOptions,
  subscribe: (query: { args: Uint8Array; signal: AbortSignal; lastEventId: string | undefined }) => EncodedEvents
): AsyncIterableIterator<WatchEvent<unknown>> {
  const left = new AbortController()
  async function* generate(): AsyncGenerator<WatchEvent<unknown>, undefined> {
    if (!Array.isArray(args))
      throw new CallError('InvalidInput', {
        message: `${method}.watch takes the arguments as an array: write watch([…], options)`
      })
    const either = signal === undefined ? left.signal : AbortSignal.any([signal, left.signal])
    const encoded = subscribe({ args: encodeCallArguments(method, args), signal: either, lastEventId })
    for await (const { id, bytes, isReset } of encoded)
      yield { value: deserializeCallResult(method, bytes), isReset, id }
  }
  const events = generate()
  const finish = events.return.bind(events)
  // Abort the subscription first. The generator's own `return` method waits for any pending `next` call, and that call may never get a result.
  events.return = value => {
    left.abort()
    return finish(value)
  }
  return events
}
