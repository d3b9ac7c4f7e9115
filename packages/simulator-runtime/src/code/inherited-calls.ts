import type { CalledContract } from '@instar/formats'
import type { Contract } from '../contract/contract.js'
import {
  compareContractTypes,
  deriveExtension,
  serialiseContractTypes,
  type DerivedUpgradeMetadata
} from '../definition/derive/derive.js'
import type { FacadeCode } from './facade.js'
import { createOutOfContractError } from './call-errors.js'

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

/**
 * Returns how an outgoing call must identify this contract: by its id, and by the version that introduced it.
 * @throws CallError OutOfContract if the code has not declared the contract
 */
export function resolveCalledContract(facade: FacadeCode, contract: Contract, method: string): CalledContract {
  const called = facade.calls.get(
    findInheritedCallConverters(facade, contract) === undefined ? contract : facade.contract
  )
  if (called !== undefined) return called
  const which =
    contract.name === facade.className
      ? `another contract of ${contract.name} than its own`
      : `a contract of ${contract.name}`
  const place =
    facade.role === 'object' ? 'defineClass(…, { calls: [contract] })' : 'defineUpgrade({ calls: [contract] })'
  throw createOutOfContractError(
    facade,
    method,
    `it calls ${which}, but does not declare it: add that contract to ${place}`
  )
}
