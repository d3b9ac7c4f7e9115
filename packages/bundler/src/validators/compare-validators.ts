import type { Contract } from '@instar/simulator-runtime'
import type { DerivedUpgradeMetadata } from '@instar/simulator-runtime/derive'
import { inspectContract, listTopLevelTypes, pairContractMethods, ShapeLinker } from '@instar/simulator-runtime/shapes'
import { compareDetails, type ValidatorDifference } from './compare-details.js'
import { compareOutcomes } from './compare-outcomes.js'

/**
 * Compares the real validators of the methods that two contracts share. It runs the author's code.
 * @param declared the options of a derived upgrade. The converted types and the methods written by hand are skipped. The result then also
 *   has the differences in details, which `compareContracts` finds in every other case
 * @param tooLarge gets each method whose values are too large to be tried whole
 */
export async function compareValidators(
  old: Contract,
  next: Contract,
  declared?: DerivedUpgradeMetadata['declared'],
  tooLarge?: Set<string>
): Promise<ValidatorDifference[]> {
  const shapes = { old: inspectContract(old), new: inspectContract(next) }
  const { methods } = pairContractMethods(shapes, new ShapeLinker(declared?.changes), declared)
  const roots = listTopLevelTypes(methods.filter(({ old: name, byHand }) => !byHand.past && !old.methods[name]?.grpc))
  return [
    ...(await compareOutcomes(roots, tooLarge)),
    ...(declared ? roots.flatMap(root => compareDetails(root, false)) : [])
  ]
}
