import fc from 'fast-check'
import type { Call } from '../reference/calls.js'
import { contractOf, revisionOf, type Lineage } from '../versions.js'
import { generatorsOf, isValid, type ArgumentsByMethod } from './arguments-of.js'
import type { Accepts } from './parts.js'

/** Sample calls of one method at one version, without edge cases. */
export interface MethodPool {
  readonly version: number
  readonly method: string
  readonly calls: readonly Call[]
  readonly accepts: Accepts
}

/** Sample calls of one version's commands and queries, without edge cases. */
export interface Pool {
  readonly commands: readonly MethodPool[]
  readonly queries: readonly MethodPool[]
}

const poolSize = 60

/**
 * Returns the sample calls of each version, starting with version 1.
 *
 * @throws TypeError that lists the methods whose arguments the author has to provide
 */
export function poolsOf(lineage: Lineage, given: ArgumentsByMethod, seed: number): readonly Pool[] {
  return lineage.versions.map((_, i) => poolOf(lineage, i + 1, given, seed))
}

export function methodsOf(pools: readonly Pool[]): readonly MethodPool[] {
  return pools.flatMap(({ commands, queries }) => [...commands, ...queries])
}

function poolOf(lineage: Lineage, version: number, given: ArgumentsByMethod, seed: number): Pool {
  const contract = contractOf(lineage, version)
  const revisions = [...lineage.classes.keys()]
  const own = revisions.indexOf(revisionOf(lineage, version))
  const [asNew, asOld] = [revisions[own], revisions[own + 1]].map(to => lineage.specifications.get(to ?? 0)?.init)
  const generators = generatorsOf(contract, { ...asNew?.arguments, ...asOld?.arguments, ...given })
  const commands: MethodPool[] = []
  const queries: MethodPool[] = []
  for (const [method, declared] of Object.entries(contract.methods)) {
    const arbitrary = generators.get(method)
    // Skip flows (multi-step methods): they are not atomic, so their answers cannot be predicted (§9). The commands that flows use are
    // still checked.
    if (arbitrary === undefined) continue
    const assumptions = [asNew?.assume?.new?.[method], asOld?.assume?.old?.[method]] as ReadonlyArray<
      Accepts | undefined
    >
    const accepts: Accepts = args => isValid(declared, args) && assumptions.every(holds => holds?.(args) ?? true)
    const calls = fc
      .sample(arbitrary, { numRuns: poolSize, seed })
      .filter(accepts)
      .map(args => ({ version, method, args }))
    if (calls.length === 0) {
      throw new TypeError(
        `None of ${poolSize} generated arguments is accepted by ${contract.name}.${method}. Provide them in the specification: arguments: { ${method}: fc => fc.tuple(…) }.`
      )
    }
    ;(declared.kind === 'command' ? commands : queries).push({ version, method, calls, accepts })
  }
  return { commands, queries }
}
