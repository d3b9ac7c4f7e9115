import type { Contract, DelegateOf, Method, ObjectOf } from '../contract/contract.js'
import { findMatchingGrpcMethod, isGrpcStream, type GrpcSide } from '../contract/grpc.js'
import type { SimulationContext } from './context.js'
import type { SimulationClass } from './simulation.js'

/** One function for each route of the simulated version. The function serves its route by calling the routes of the other version. */
export type Translators<Serves extends Contract, Delegate extends Contract> = {
  readonly [M in keyof Serves['methods']]: (
    request: Parameters<ObjectOf<Serves>[M]>[0],
    other: DelegateOf<Delegate>
  ) => ReturnType<ObjectOf<Serves>[M]>
}

/**
 * The names of the routes that have the same type in both contracts. A gRPC method is included whatever its type, because its messages are
 * compared later, when the upgrade is built.
 */
export type SharedRoutes<A extends Contract, B extends Contract> = {
  [M in keyof A['methods'] & keyof B['methods']]: A['methods'][M] extends B['methods'][M] | { readonly grpc: object }
    ? M
    : never
}[keyof A['methods'] & keyof B['methods']]

/**
 * Builds the `future` or `past` simulation class of an upgrade from one function for each route. A route needs no function if both
 * contracts share its definition, for example through `...v1.methods`. A gRPC method needs no function if its messages have only gained
 * fields. Every other route needs a function, or an entry in `disallow`.
 *
 * @param serves the contract that callers use
 * @param delegate the contract that the functions call
 */
export function translate<Serves extends Contract, Delegate extends Contract, Given extends keyof Serves['methods']>(
  serves: Serves,
  delegate: Delegate,
  translators: Pick<Translators<NoInfer<Serves>, NoInfer<Delegate>>, Given>
): NoInfer<SimulationClass<Delegate, Pick<ObjectOf<Serves>, Given | SharedRoutes<Serves, Delegate>>>> {
  class Translator {
    constructor(readonly ctx: SimulationContext<Contract>) {}
  }
  const given = new Map(Object.entries(translators as unknown as Translators<Contract, Contract>))
  for (const name of given.keys())
    if (!Object.hasOwn(serves.methods, name))
      throw new TypeError(`translate(…) has a function for ${name}, but its first contract has no such route.`)
  for (const [name, method] of Object.entries(serves.methods)) {
    const translator = given.get(name)
    if (translator !== undefined && isGrpcStream(method))
      throw new TypeError(`translate(…) has a function for ${name}, but a stream cannot be translated: disallow it.`)
    const counterpart = translator === undefined ? findMatchingGrpcMethod(delegate, method) : undefined
    if (counterpart !== undefined) {
      Object.defineProperty(Translator.prototype, name, {
        writable: true,
        value: createPassThroughMethod(method, ...counterpart)
      })
      continue
    }
    if (translator === undefined && delegate.methods[name] !== method) continue
    Object.defineProperty(Translator.prototype, name, {
      writable: true,
      value(this: Translator, ...args: unknown[]) {
        const other = this.ctx.delegate
        return translator === undefined ? other[name]?.(...args) : translator(args[0], other)
      }
    })
  }
  return Translator as never
}

/**
 * Returns a method that forwards a gRPC call unchanged, by re-encoding its messages. Normally the peer pipes such a call straight to the
 * program, and this method does not run. It runs only if another version's simulation object must still translate the call.
 */
function createPassThroughMethod({ grpc: own }: Method, name: string, { grpc: other }: Method) {
  const convert = (message: unknown, from?: GrpcSide, to?: GrpcSide): unknown =>
    from && to?.decode(from.encode(message))
  async function pass(this: { readonly ctx: SimulationContext<Contract> }, request: unknown): Promise<unknown> {
    const response = await this.ctx.delegate[name]?.(convert(request, own?.request, other?.request))
    return convert(response, other?.response, own?.response)
  }
  return Object.assign(pass, { isPassing: true })
}
