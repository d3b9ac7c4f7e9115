import { omitUndefined, type ClassUpgrade } from '@instar/formats'
import type { Contract, MethodKind } from '@instar/simulator-runtime'
import {
  compareContractTypes,
  diffContractTypes,
  formatContractDifferences,
  hasConditionsInCode,
  serialiseContractTypes,
  toContractShape,
  type ContractDiffLine,
  type SerialisedContractTypes
} from '@instar/simulator-runtime/derive'
import {
  formatTypePath,
  inspectContract,
  listLinksRecursively,
  listRequiredKeys,
  listTopLevelTypes,
  pairContractMethods,
  ShapeLinker,
  type ValidatorShape
} from '@instar/simulator-runtime/shapes'
import { filterByFingerprint, fingerprintContract } from '@instar/simulator-runtime/web'
import { describeGrpcMethodChange, type GrpcMethodSummary, summarizeGrpcMethod } from './grpc-compatibility.js'
import { summarizeTopics } from './topic-facts.js'
import { compareDetails, type ValidatorDifference } from './validators/compare-details.js'
import { hashJsonSchema } from './validators/json-schema.js'
import { exceedsNormalForm, hashNormalForm, normalFormDepthMax, summarizeDetails } from './validators/normal-form.js'

/** A serializable summary of a contract: its name and its methods. */
export interface ContractSummary {
  readonly name: string
  /** The methods, sorted by name. */
  readonly methods: readonly MethodSummary[]
  /** The topics in gossipsub, sorted by name. Absent if there are none. */
  readonly topics?: ClassUpgrade['topics']
  /** The types of the arguments and results. They are not part of the contract's hash. Absent for a contract with gRPC methods. */
  readonly types?: SerialisedContractTypes & { readonly fingerprint: string }
}

interface MethodSummary {
  readonly name: string
  readonly kind: MethodKind
  /** The HTTP method and path of a route, such as `GET /notes`, or the name and revision of a topic. */
  readonly route?: string
  /** A hash of the normal form of the arguments. Absent if Instar knows nothing about their validator. */
  readonly input?: string
  /** A hash of the normal form of the result. Absent if Instar knows nothing about its validator. */
  readonly output?: string
  /** The request and response messages of a gRPC method. They replace the two hashes. */
  readonly grpc?: GrpcMethodSummary
}

/** Summarizes a contract. It runs the author's functions for default values, so call it only in a confined process. */
export function summarizeContract(contract: Contract): ContractSummary {
  const { name, methods } = contract
  const shapes = inspectContract(contract)
  const facts = Object.entries(methods).map(([method, { kind, grpc }]): MethodSummary => {
    const [taken, given] = grpc ? [] : [shapes[method]?.input, shapes[method]?.output].map(hashKnownType)
    return {
      name: method,
      kind,
      ...omitUndefined({
        input: taken,
        output: given,
        route: shapes[method]?.route,
        grpc: grpc && summarizeGrpcMethod(grpc)
      })
    }
  })
  const types = facts.some(each => each.grpc !== undefined) ? undefined : summarizeTypes(contract)
  return {
    name,
    methods: facts.sort((a, b) => (a.name < b.name ? -1 : 1)),
    ...omitUndefined({ types, topics: summarizeTopics(contract) })
  }
}

/**
 * Whether a peer that serves one of two contracts would accept the calls of a fetch client that was built with the other. If a validator
 * cannot be inspected, that client names a version, and so is safe.
 */
export function canClientConfuse({ types: a }: ContractSummary, { types: b }: ContractSummary): boolean {
  if (a === undefined || b === undefined) return false
  const isOpaque = (b.shapes as readonly ValidatorShape[]).some(each => each.kind === 'opaque')
  return !isOpaque && filterByFingerprint([a], b.fingerprint).length > 0
}

/** Returns a sentence that says which parts of a contract its fingerprint does not cover. Returns `undefined` if it covers all. */
export function describeFingerprintGap({ types }: ContractSummary): string | undefined {
  const roots = Object.values(types ? toContractShape(types) : {}).flatMap(each => [each.input, each.output])
  return roots.some(exceedsNormalForm)
    ? `Clients compare only the outer ${normalFormDepthMax} levels of a type, so a deeper change needs a revision of an outer type.`
    : undefined
}

function hashKnownType(shape: ValidatorShape | undefined): string | undefined {
  if (shape === undefined) return undefined
  const { schema, furtherTypes } = summarizeDetails(shape)
  return shape.kind === 'opaque' && (schema ?? furtherTypes) === undefined ? undefined : hashNormalForm(shape)
}

function summarizeTypes(contract: Contract): ContractSummary['types'] {
  return { ...serialiseTypesWithDetails(contract), fingerprint: fingerprintContract(contract) }
}

/** Returns the types of a contract as JSON, together with the details of their validators. */
export function serialiseTypesWithDetails(contract: Contract): SerialisedContractTypes {
  const roots = new Set<unknown>(Object.values(contract.methods).flatMap(each => [each.input, each.output]))
  const annotate = (shape: ValidatorShape): object => {
    // If a reader fails at any part of a later version's type, that whole type is opaque, and only its JSON Schema can be compared.
    const { validator } = shape.source ?? {}
    const ofRoot = validator && roots.has(validator) && { schema: hashJsonSchema(validator) }
    return { details: { ...summarizeDetails(shape), ...ofRoot }, requiredKeys: listRequiredKeys(shape) }
  }
  return serialiseContractTypes(contract, annotate)
}

/** The result of comparing two contracts. */
export interface ContractComparison {
  /** A phrase that describes the first difference, for error messages. Absent if clients take both for the same contract. */
  readonly difference?: string
  /** Present if the newer contract only adds to the older one. Each phrase names one addition. */
  readonly additions?: readonly string[]
  /** The commands that a peer may refuse until it has switched to the newer version. Present whenever `additions` is present. */
  readonly refusable?: readonly string[]
  /**
   * The lines of an error message. They list each difference that an extension does not allow. They also show a stub of the converter that
   * the author must write.
   */
  readonly unexplained?: readonly string[]
  /** Set if the author can declare all `unexplained` differences as narrowings. */
  readonly isDeclarable?: true
  /** The places where the validators of a method accept other values, or return other values. Additions are not listed. */
  readonly ofValidators: readonly ValidatorDifference[]
  /** The paths of the validators that cannot be inspected. The author must check by hand that these validators have not changed. */
  readonly uncompared: readonly string[]
}

/**
 * Compares two contracts by their method names, method kinds, and the normal forms of their arguments and results. Changes to validation
 * rules that are written as code go undetected.
 *
 * The fetch client cannot tell two contracts with the same fingerprint apart. So such contracts have no `difference`, and only
 * `ofValidators` shows what has changed.
 *
 * @param narrows whether the author has declared a narrowing of a method. If clients can see it, the newer contract counts as an extension
 */
export function compareContracts(
  before: ContractSummary,
  after: ContractSummary,
  narrows: (method: string) => boolean = () => false
): ContractComparison {
  if (before.types === undefined || after.types === undefined)
    return {
      uncompared: [],
      ofValidators: [],
      ...omitUndefined({ difference: describeFirstDifference(before, after) })
    }
  const { additions, differences, refusable } = compareContractTypes(before.types, after.types)
  const uncompared = [...new Set(differences.filter(each => each.isUncertain).map(each => each.path))]
  const certain = differences.filter(each => !each.isUncertain)
  const toNarrowings = (list: typeof differences) =>
    list.flatMap(({ narrows: method, path, what }) => (method === undefined ? [] : { method, path, what }))
  const ofDetails = compareContractDetails(before, after)
  // A validator that cannot be inspected does not count as a difference on its own. But if the contracts also differ in another way, such a
  // validator prevents the newer contract from counting as an extension.
  const isOpaque = differences.some(each => each.isUncertain && each.narrows === undefined)
  const looksSame =
    before.types.fingerprint === after.types.fingerprint ||
    (additions.length === 0 &&
      ((isOpaque && certain.length === 0) || filterByFingerprint([before.types], after.types.fingerprint).length > 0))
  if (looksSame && before.name === after.name && certain.every(each => each.narrows !== undefined))
    return { uncompared, ofValidators: [...toNarrowings(certain), ...ofDetails] }

  const [ofTypes = 'its types are written differently'] = [
    ...certain.map(({ path, what }) => `${path} ${what}`),
    ...additions.map(each => `it adds ${each}`)
  ]
  const ofValidators = [...toNarrowings(differences), ...ofDetails]
  const common = { difference: describeFirstDifference(before, after) ?? ofTypes, uncompared, ofValidators }
  const undeclared = differences.filter(each => each.narrows === undefined || !narrows(each.narrows))
  if (undeclared.length > 0) {
    const isDeclarable = before.name === after.name && undeclared.every(each => each.narrows !== undefined)
    return { ...common, unexplained: formatContractDifferences(undeclared), ...(isDeclarable && { isDeclarable }) }
  }
  if (before.name !== after.name) return common
  const all = [...additions, ...new Set(differences.map(each => `other limits of ${each.path}`))]
  return { ...common, additions: all.length > 0 ? all : ['another notation of its types'], refusable }
}

/** Lists the differences that the shapes of two contracts do not show. */
function compareContractDetails(before: ContractSummary, after: ContractSummary): ValidatorDifference[] {
  if (before.types === undefined || after.types === undefined) return []
  const shapes = { old: toContractShape(before.types), new: toContractShape(after.types) }
  return listTopLevelTypes(pairContractMethods(shapes, new ShapeLinker()).methods).flatMap(root => {
    const side = root.role === 'arguments' ? 'input' : 'output'
    const [old, next] = [before, after].map(({ methods }) => methods.find(each => each.name === root.name)?.[side])
    const found = compareDetails(root, old === next)
    const notes = listLinksRecursively(root.link).flatMap(each => each.notes)
    if (old === next || found.length > 0 || notes.some(each => each.isInCode !== true)) return found
    return { method: root.name, path: formatTypePath(root, ''), what: 'has another type' }
  })
}

/** Returns the diff of two contracts, and of the types of their classes' collections, for the plan of a release. */
export function diffContracts(
  before: ContractSummary,
  after: ContractSummary,
  collections?: Parameters<typeof diffContractTypes>[2]
): ContractDiffLine[] {
  const toLine = (text: string): ContractDiffLine => ({ text, methods: [], stored: [] })
  const onlyIn = ({ methods }: ContractSummary, other: ContractSummary) =>
    methods.filter(({ name }) => !other.methods.some(each => each.name === name))
  const lines =
    before.types && after.types
      ? diffContractTypes(before.types, after.types, collections)
      : [
          ...onlyIn(before, after).map(each => `- method ${each.name}`),
          ...onlyIn(after, before).map(each => `+ method ${each.name}`),
          ...after.methods.flatMap(({ name, grpc }) => {
            const old = before.methods.find(each => each.name === name)?.grpc
            const change = old && grpc && describeGrpcMethodChange(old, grpc, 'all')
            return change === undefined ? [] : `~ method ${name}: ${change}`
          })
        ].map(toLine)
  return [...lines, ...compareContractDetails(before, after).map(({ path, what }) => toLine(`~ ${path} ${what}`))]
}

/** Whether a contract has rules that {@link compareContracts} cannot compare, because they are written as code. */
export function hasRulesInCode({ types }: ContractSummary): boolean {
  return types !== undefined && hasConditionsInCode(types)
}

function describeFirstDifference(before: ContractSummary, after: ContractSummary): string | undefined {
  if (before.name !== after.name) return `it is called ${after.name}, not ${before.name}`
  const old = new Map(before.methods.map(each => [each.name, each]))
  for (const method of after.methods) {
    const was = old.get(method.name)
    if (was === undefined) return `it has the new method ${method.name}`
    if (was.kind !== method.kind) return `${method.name} was a ${was.kind} and is a ${method.kind}`
    if (was.route !== method.route)
      return was.route?.startsWith('topic ')
        ? `${method.name} has another name or revision of its topic`
        : `${method.name} has another HTTP route`
    if ((was.grpc === undefined) !== (method.grpc === undefined)) return `${method.name} has another protocol`
    const change = was.grpc && method.grpc && describeGrpcMethodChange(was.grpc, method.grpc, 'all')
    if (change !== undefined) return `in ${method.name}, ${change}`
    if (areKnownAndDifferent(was.input, method.input)) return `${method.name} takes other arguments`
    if (areKnownAndDifferent(was.output, method.output)) return `${method.name} gives another result`
  }
  const names = new Set(after.methods.map(each => each.name))
  const gone = before.methods.find(each => !names.has(each.name))
  return gone === undefined ? undefined : `it lacks the method ${gone.name}`
}

function areKnownAndDifferent(before: string | undefined, after: string | undefined): boolean {
  return before !== undefined && after !== undefined && before !== after
}
