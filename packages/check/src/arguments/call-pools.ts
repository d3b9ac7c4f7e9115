import * as fc from 'fast-check'
import { noteProgress } from '@instar/sandbox/confinement'
import type { Contract, Method } from '@instar/simulator-runtime'
import { createJsonSchemaGraph, inspectValidator } from '@instar/simulator-runtime/internal'
import { areEqualValues } from '../plain-values.js'
import type { CheckedCall } from '../reference/calls.js'
import type { ArgumentsArbitrary } from '../specification.js'
import {
  contractOfVersion,
  haveSameContractTypes,
  revisionOfVersion,
  type DerivedUpgradeOrExtension,
  type VersionsUnderTest
} from '../versions.js'
import { createArbitraryFromSchema, UnsupportedSchemaError } from './from-json-schema.js'
import { toJsonSchema } from './from-shape.js'
import { isPlainObject, type ArgumentList, type ArgumentsPredicate } from './nested-values.js'
import { sampleArbitrary } from './sample-arbitrary.js'

/** Sample calls of one method at one version, without edge cases. */
export interface MethodCallPool {
  readonly version: number
  readonly method: string
  readonly calls: readonly CheckedCall[]
  readonly accepts: ArgumentsPredicate
  /** Those of the `calls` that the previous version cannot express. Empty unless this version is a derived upgrade or an extension. */
  readonly newCalls?: readonly CheckedCall[]
}

/** Sample calls of one version's commands and queries, without edge cases. */
export interface VersionCallPool {
  readonly commands: readonly MethodCallPool[]
  readonly queries: readonly MethodCallPool[]
}

/** Which methods get no sample calls. */
export interface CallPoolOptions {
  /** Whether a method whose arguments cannot be generated is left out. It then counts as a method that has never succeeded. */
  readonly isLenient?: boolean
  readonly without?: string | undefined
}

const poolSize = 60

/**
 * Returns the sample calls of each version, starting with version 1.
 *
 * @throws TypeError that lists the methods whose arguments the author has to provide
 */
export function generateCallPools(
  lineage: VersionsUnderTest,
  given: ArgumentsByMethod,
  seed: number,
  options: CallPoolOptions = {}
): readonly VersionCallPool[] {
  const pools: VersionCallPool[] = []
  for (let version = 1; version <= lineage.versions.length; version++) {
    const { commands, queries } = generateVersionCallPool(lineage, version, given, seed, options)
    const previous = listMethodCallPools(pools.slice(-1))
    const complete = (pool: MethodCallPool) => withOldCalls(pool, lineage.derived.get(version), previous)
    pools.push({ commands: commands.map(complete), queries: queries.map(complete) })
  }
  return pools
}

/**
 * Adds the previous version's sample calls, converted to this version. A future simulation object refuses calls that the old version cannot
 * express. So without the converted calls, it might refuse almost every generated call.
 */
function withOldCalls(
  pool: MethodCallPool,
  step: DerivedUpgradeOrExtension | undefined,
  previous: readonly MethodCallPool[]
): MethodCallPool {
  const { version, method, calls, accepts } = pool
  noteProgress()
  const pair = step?.derivation.methods.find(each => each.new === method)
  const old = previous.find(each => each.method === pair?.old)?.calls.slice(-poolSize / 2) ?? []
  const converted = old.flatMap(({ args }) => {
    try {
      return [{ version, method, args: pair?.args.up(args) as ArgumentList }]
    } catch {
      // Skip a call that cannot be converted. A generated test hits the same error later, and reports the error together with the call that
      // caused it.
      return []
    }
  })
  const newCalls = step === undefined ? [] : calls.filter(({ args }) => !survivesRoundTrip(pair?.args, args))
  return { ...pool, calls: [...calls, ...converted.filter(({ args }) => accepts(args))], newCalls }
}

function survivesRoundTrip(
  converters: Readonly<Record<'up' | 'down', (value: unknown) => unknown>> | undefined,
  args: ArgumentList
): boolean {
  try {
    return areEqualValues(converters?.up(converters.down(args)), args)
  } catch {
    // A converter refuses these arguments, so the old version cannot express them.
    return false
  }
}

/**
 * Collects the `arguments` or `assume` functions from `defineCalls` that apply to a version. A function that was defined for an earlier
 * version still applies if its method's argument types have not changed.
 */
function collectInheritedFunctions<T>(
  lineage: VersionsUnderTest,
  version: number,
  field: 'arguments' | 'assume'
): Record<string, T | undefined> {
  const contract = contractOfVersion(lineage, version)
  const inherited: Record<string, T> = {}
  for (let earlier = 1; earlier <= version; earlier++) {
    for (const [name, given] of Object.entries(lineage.calls.get(earlier)?.[field] ?? {})) {
      const [old, own] = [contractOfVersion(lineage, earlier).methods[name], contract.methods[name]]
      if (old === undefined || own === undefined) continue
      const taking = ({ input }: Method): Contract => ({ ...contract, methods: { [name]: { ...own, input } } })
      if (haveSameContractTypes(taking(old), taking(own))) inherited[name] = given as T
    }
  }
  return inherited
}

export function listMethodCallPools(pools: readonly VersionCallPool[]): readonly MethodCallPool[] {
  return pools.flatMap(({ commands, queries }) => [...commands, ...queries])
}

function generateVersionCallPool(
  lineage: VersionsUnderTest,
  version: number,
  given: ArgumentsByMethod,
  seed: number,
  { isLenient = false, without }: CallPoolOptions
): VersionCallPool {
  const contract = contractOfVersion(lineage, version)
  const revisions = [...lineage.classes.keys()]
  const own = revisions.indexOf(revisionOfVersion(lineage, version))
  const [asNew, asOld] = [revisions[own], revisions[own + 1]].map(to => lineage.specifications.get(to ?? 0)?.init)
  const assumed = collectInheritedFunctions<ArgumentsPredicate>(lineage, version, 'assume')
  const generators = createArgumentGenerators(
    contract,
    {
      ...collectInheritedFunctions<ArgumentsByMethod[string]>(lineage, version, 'arguments'),
      ...asNew?.arguments,
      ...asOld?.arguments,
      ...given
    },
    isLenient
  )
  const commands: MethodCallPool[] = []
  const queries: MethodCallPool[] = []
  for (const [method, declared] of Object.entries(contract.methods)) {
    const arbitrary = generators.get(method)
    // Skip flows: they are not atomic, so their results cannot be predicted (§9). The commands that flows use are still checked.
    if (arbitrary === undefined || method === without) continue
    const assumptions = [assumed[method], asNew?.assume?.new?.[method], asOld?.assume?.old?.[method]] as ReadonlyArray<
      ArgumentsPredicate | undefined
    >
    const accepts: ArgumentsPredicate = args => {
      noteProgress(version, method)
      const isValid = acceptsArguments(declared, args)
      noteProgress()
      return isValid && assumptions.every(holds => holds?.(args) ?? true)
    }
    const samples = sampleArbitrary(arbitrary, poolSize, seed)
    const calls = samples.filter(accepts).map(args => ({ version, method, args }))
    // The author may exclude a whole method with `assume`. The report then says that the method never succeeded.
    if (calls.length === 0 && (isLenient || samples.some(args => acceptsArguments(declared, args)))) continue
    if (calls.length === 0) {
      throw new TypeError(
        `None of ${poolSize} generated arguments is accepted by ${contract.name}.${method}. Provide them with defineCalls: arguments: { ${method}: fc => fc.tuple(…) }.`
      )
    }
    ;(declared.kind === 'command' ? commands : queries).push({ version, method, calls, accepts })
  }
  return { commands, queries }
}

export type ArgumentsByMethod = Readonly<Record<string, ArgumentsArbitrary<readonly unknown[]> | undefined>>
export type ArgumentGenerators = ReadonlyMap<string, fc.Arbitrary<readonly unknown[]>>

/**
 * Returns an argument generator for every method of a contract. If the author supplied no generator, it is derived from the validator.
 *
 * @throws TypeError that names the methods whose arguments the author has to provide, unless `isLenient` is set
 */
export function createArgumentGenerators(
  contract: Contract,
  given: ArgumentsByMethod,
  isLenient = false
): ArgumentGenerators {
  const generators = new Map<string, fc.Arbitrary<readonly unknown[]>>()
  const missing: string[] = []
  for (const [name, method] of Object.entries(contract.methods)) {
    if (method.kind === 'flow') continue
    noteProgress()
    try {
      generators.set(name, given[name]?.(fc) ?? deriveArgumentsArbitrary(method))
    } catch (error) {
      if (!(error instanceof UnsupportedSchemaError)) throw error
      missing.push(`${name} (${error.message})`)
    }
  }
  if (missing.length > 0 && !isLenient) {
    const example = missing[0]?.split(' ')[0] ?? ''
    throw new TypeError(
      `Cannot generate arguments for ${missing.map(each => `${contract.name}.${each}`).join(', ')}. Provide them with defineCalls: arguments: { ${example}: fc => fc.tuple(…) }.`
    )
  }
  return generators
}

/** Returns whether a method accepts these arguments. If the validator is asynchronous, returns true without waiting for it. */
export function acceptsArguments(method: Method, args: readonly unknown[]): boolean {
  try {
    const result = method.input['~standard'].validate(args)
    if (!(result instanceof Promise)) return result.issues === undefined
    result.catch(() => undefined)
    return true
  } catch {
    return false
  }
}

/** Derives arguments from a validator's Standard JSON Schema, or else from its shape. @throws UnsupportedSchemaError */
function deriveArgumentsArbitrary({ input }: Method): fc.Arbitrary<ArgumentList> {
  try {
    const schema = createJsonSchemaGraph(input['~standard'], 'input')
    return createArbitraryFromSchema(schema ?? {}) as fc.Arbitrary<ArgumentList>
  } catch {
    // Fall back to inspecting the validator. Valibot and zod/mini never provide a JSON schema, and the other libraries provide none for
    // types such as Date.
    return createArbitraryFromSchema(toJsonSchema(inspectValidator(input))) as fc.Arbitrary<ArgumentList>
  }
}

const propertyNames = new WeakMap<object, ReadonlySet<string>>()

/**
 * Returns the names of all properties that a validator declares, at any depth. Any other key in a value is data and not a property name,
 * like the keys of a `z.record`.
 */
export function collectDeclaredPropertyNames(validator: Method['output']): ReadonlySet<string> {
  const known = propertyNames.get(validator)
  if (known !== undefined) return known
  const names = new Set<string>()
  propertyNames.set(validator, names)
  try {
    // A shared type is one object in the schema, so each object is visited once.
    const parts = new Set<unknown>([createJsonSchemaGraph(validator['~standard'], 'input')])
    for (const part of parts) {
      if (typeof part !== 'object' || part === null) continue
      for (const nested of Object.values(part)) parts.add(nested)
      if ('properties' in part && isPlainObject(part.properties))
        for (const name of Object.keys(part.properties)) names.add(name)
    }
  } catch {
    // Ignore a validator that has no JSON schema. The property names only add detail to the report.
  }
  return names
}
