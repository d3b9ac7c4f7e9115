import type { Contract, DelegateOf, ObjectOf } from '../contract/contract.js'
import type { SimulationContext } from './context.js'
import type { SimulationClass } from './define-upgrade.js'

/** For each route of one version, a function that answers it by calling the routes of the other version. */
export type Translators<Serves extends Contract, Delegate extends Contract> = {
  readonly [M in keyof Serves['methods']]: (
    request: Parameters<ObjectOf<Serves>[M]>[0],
    other: DelegateOf<Delegate>
  ) => ReturnType<ObjectOf<Serves>[M]>
}

/** The names of the routes that have the same type in both contracts. */
export type SharedRoutes<A extends Contract, B extends Contract> = {
  [M in keyof A['methods'] & keyof B['methods']]: A['methods'][M] extends B['methods'][M] ? M : never
}[keyof A['methods'] & keyof B['methods']]

/**
 * Builds the `future` or `past` simulation class of an upgrade from one function for each route. A route needs no function if both
 * contracts share its definition, for example through `...v1.methods`. Every other route needs a function, or an entry in `disallow`.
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
