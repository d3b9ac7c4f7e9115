import type { Contract } from '../contract/contract.js'
import {
  compareContractTypes,
  deriveExtension,
  serialiseContractTypes,
  type DerivedUpgradeMetadata
} from '../definition/derive/derive.js'
import type { FacadeCode } from './facade.js'

/**
 * A cache for {@link findInheritedCallConverters}, keyed by the code's own contract and then the called contract. Comparing two contracts is too slow
 * to do on each call.
 */
const derivationCache = new WeakMap<Contract, WeakMap<Contract, DerivedUpgradeMetadata | undefined>>()

/**
 * Returns the converters for a call that inherited code makes with an earlier contract (`named`) of its own class.
 *
 * If an upgrade only adds to a contract, the new class can inherit code that still calls the earlier contract. Such calls are converted and
 * sent with the new contract, so that peers can retire the earlier one.
 *
 * Returns undefined if `named` is declared in `calls`, or if the class's contract does not extend `named`.
 */
export function findInheritedCallConverters(
  { contract, calls, isExtension }: FacadeCode,
  named: Contract
): DerivedUpgradeMetadata | undefined {
  if (isExtension !== true || named.name !== contract.name || calls.has(named)) return undefined
  let known = derivationCache.get(contract)
  if (known === undefined) derivationCache.set(contract, (known = new WeakMap()))
  if (!known.has(named)) {
    const { differences } = compareContractTypes(serialiseContractTypes(named), serialiseContractTypes(contract))
    known.set(
      named,
      differences.every(each => each.isUncertain) ? deriveExtension(named, contract).derivation : undefined
    )
  }
  return known.get(named)
}
