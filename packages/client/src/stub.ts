import { CallError } from '@instar/core'
import type { AnyPeerOf, Contract, MethodKind, StubOf } from '@instar/simulator-runtime'

export type CallMethod = (method: string, kind: MethodKind, args: readonly unknown[]) => Promise<unknown>

/**
 * Creates an object with one function for each method of the contract. The functions have the types of the contract, but only the peer
 * validates arguments and results.
 */
export function createStub<C extends Contract>(contract: C, call: CallMethod): StubOf<C> {
  const methods = Object.entries(contract.methods).map(([name, { kind }]) => [
    name,
    (...args: unknown[]) => call(name, kind, args)
  ])
  return Object.freeze(Object.fromEntries(methods)) as StubOf<C>
}

/** Like {@link createStub}, but for calls that may go to any peer. Rejects methods that require a specific peer. */
export function createAnyPeerStub<C extends Contract>(contract: C, call: CallMethod): StubOf<AnyPeerOf<C>> {
  return createStub(contract as unknown as AnyPeerOf<C>, async (method, kind, args) => {
    if (kind === 'query' || contract.methods[method]?.anyPeer === true) return call(method, kind, args)
    throw new CallError('InvalidInput', {
      message: `client.any does not send the ${kind} ${contract.name}.${method}, because each peer has its own state: choose a peer with client.object, or mark the ${kind} with { anyPeer: true } in the contract`
    })
  })
}
