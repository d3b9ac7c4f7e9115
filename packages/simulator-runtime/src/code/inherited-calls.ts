import type { Contract } from '../contract/contract.js'
import {
  compareContractTypes,
  deriveExtension,
  describeContract,
  type Derivation
} from '../definition/derive/derive.js'
import type { FacadeCode } from './facade.js'

/** The results of {@link findInheritance}, by the code's own contract and the named one. A comparison is too slow for each call. */
const found = new WeakMap<Contract, WeakMap<Contract, Derivation | undefined>>()

/**
 * The class of an extension can inherit code that names an earlier contract. Such a call goes to the class's own contract, so that the
 * earlier one can retire. Returns the converters between the two, or undefined if `named` is declared or is no such contract.
 */
export function findInheritance({ contract, calls, isExtension }: FacadeCode, named: Contract): Derivation | undefined {
  if (isExtension !== true || named.name !== contract.name || calls.has(named)) return undefined
  let known = found.get(contract)
  if (known === undefined) found.set(contract, (known = new WeakMap()))
  if (!known.has(named)) {
    const { differences } = compareContractTypes(describeContract(named), describeContract(contract))
    known.set(
      named,
      differences.every(each => each.isUncertain) ? deriveExtension(named, contract).derivation : undefined
    )
  }
  return known.get(named)
}
