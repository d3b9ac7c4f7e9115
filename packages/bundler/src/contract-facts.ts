import { omitUndefined } from '@instar/core'
import type { Contract, MethodKind } from '@instar/simulator-runtime'
import {
  compareContractTypes,
  diffContractTypes,
  formatContractDifferences,
  hasConditionsInCode,
  serialiseContractTypes,
  type ContractDiffLine,
  type SerialisedContractTypes
} from '@instar/simulator-runtime/derive'
import { filterByFingerprint, findMethodWithOpaqueSchema, fingerprintContract } from '@instar/simulator-runtime/web'
import { describeGrpcMethodChange, type GrpcMethodSummary, summarizeGrpcMethod } from './grpc-compatibility.js'
import { computeNativeSha256 } from './file-hashes.js'

/** A serializable summary of a contract: its name and its methods. */
export interface ContractSummary {
  readonly name: string
  /** The methods, sorted by name. */
  readonly methods: readonly MethodSummary[]
  /** The types of the arguments and results. They are not part of the contract's hash. Absent for a contract with gRPC methods. */
  readonly types?: SerialisedContractTypes
  /** The hash by which the fetch client names the contract. Absent if a validator cannot be inspected: the client then names a version. */
  readonly fingerprint?: string
}

interface MethodSummary {
  readonly name: string
  readonly kind: MethodKind
  /** The HTTP method and path of a route, such as `GET /notes`. */
  readonly route?: string
  /**
   * A hash of the JSON Schema of the arguments. Absent if the validation library offers no JSON Schema, or if JSON Schema cannot express
   * the arguments.
   */
  readonly input?: string
  /** A hash of the JSON Schema of the result. Absent if the validation library offers no JSON Schema, or if JSON Schema cannot express the result. */
  readonly output?: string
  /** The request and response messages of a gRPC method. They replace the JSON Schemas, which a gRPC method does not have. */
  readonly grpc?: GrpcMethodSummary
}

export function summarizeContract(contract: Contract): ContractSummary {
  const { name, methods } = contract
  const facts = Object.entries(methods).map(([method, { kind, input, output, http, grpc }]): MethodSummary => {
    const taken = hashJsonSchema(input, 'input')
    const given = hashJsonSchema(output, 'output')
    return {
      name: method,
      kind,
      ...omitUndefined({
        input: taken,
        output: given,
        route: http && `${http.verb} ${http.path}`,
        grpc: grpc && summarizeGrpcMethod(grpc)
      })
    }
  })
  const types = facts.some(each => each.grpc !== undefined) ? undefined : serialiseContractTypes(contract)
  const fingerprint = findMethodWithOpaqueSchema(contract) === undefined ? fingerprintContract(contract) : undefined
  return { name, methods: facts.sort((a, b) => (a.name < b.name ? -1 : 1)), ...omitUndefined({ types, fingerprint }) }
}

/** Whether a peer that serves one of two contracts would accept the calls of a fetch client that was built with the other. */
export function canClientConfuse(a: ContractSummary, { fingerprint }: ContractSummary): boolean {
  return fingerprint !== undefined && filterByFingerprint([a], fingerprint).length > 0
}

/** The result of comparing two contracts. */
export interface ContractComparison {
  /** A phrase that describes the first difference, for error messages. Absent if no difference was found. */
  readonly difference?: string
  /** Present if the newer contract only adds to the older one. Each phrase names one addition. */
  readonly additions?: readonly string[]
  /** The commands that a peer may refuse until it has switched to the newer version. Present whenever `additions` is present. */
  readonly refusable?: readonly string[]
  /**
   * The lines of an error message. They list each difference that an extension (an upgrade that only adds to the contract) does not allow.
   * They also show a stub of the converter that the author must write.
   */
  readonly unexplained?: readonly string[]
  /** The paths of the validators that cannot be inspected. The author must check by hand that these validators have not changed. */
  readonly uncompared: readonly string[]
}

/**
 * Compares two contracts by their method names, method kinds, and the JSON Schemas and types of arguments and results. Changes to
 * validation rules that are written as code go undetected.
 */
export function compareContracts(before: ContractSummary, after: ContractSummary): ContractComparison {
  const {
    additions = [],
    differences = [],
    refusable = []
  } = (before.types && after.types && compareContractTypes(before.types, after.types)) ?? {}
  const uncompared = [...new Set(differences.filter(each => each.isUncertain).map(each => each.path))]
  // A validator that cannot be inspected does not count as a difference on its own. But if the contracts also differ in another way, such a
  // validator prevents the newer contract from counting as an extension (a contract that only adds to the older one).
  const [ofTypes] = [
    ...differences.filter(each => !each.isUncertain).map(({ path, what }) => `${path} ${what}`),
    ...additions.map(each => `it adds ${each}`)
  ]
  const difference = describeFirstDifference(before, after) ?? ofTypes
  if (difference === undefined) return { uncompared }
  if (differences.length > 0) return { difference, uncompared, unexplained: formatContractDifferences(differences) }
  return { difference, uncompared, ...(before.name === after.name && additions.length > 0 && { additions, refusable }) }
}

/** Returns the diff of two contracts, for the plan of a release. */
export function diffContracts(before: ContractSummary, after: ContractSummary): ContractDiffLine[] {
  const toLine = (text: string): ContractDiffLine => ({ text, methods: [], stored: [] })
  const onlyIn = ({ methods }: ContractSummary, other: ContractSummary) =>
    methods.filter(({ name }) => !other.methods.some(each => each.name === name))
  const lines =
    before.types && after.types
      ? diffContractTypes(before.types, after.types)
      : [
          ...onlyIn(before, after).map(each => `- method ${each.name}`),
          ...onlyIn(after, before).map(each => `+ method ${each.name}`),
          ...after.methods.flatMap(({ name, grpc }) => {
            const old = before.methods.find(each => each.name === name)?.grpc
            const change = old && grpc && describeGrpcMethodChange(old, grpc, 'all')
            return change === undefined ? [] : `~ method ${name}: ${change}`
          })
        ].map(toLine)
  // A JSON Schema can differ although the types look the same, for example in a default.
  const other = lines.length === 0 ? describeFirstDifference({ ...before, name: after.name }, after) : undefined
  return other === undefined ? lines : [toLine(`~ method ${other}`)]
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
    if (was.route !== method.route) return `${method.name} has another HTTP route`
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

interface JsonSchemaConverter {
  readonly jsonSchema?: Readonly<Record<'input' | 'output', (options: { readonly target: string }) => unknown>>
}

function hashJsonSchema(schema: { readonly '~standard': object }, side: 'input' | 'output'): string | undefined {
  // Some validation libraries offer no JSON Schema.
  const { jsonSchema } = schema['~standard'] as JsonSchemaConverter
  try {
    const converted = jsonSchema?.[side]({ target: 'draft-2020-12' })
    return converted === undefined
      ? undefined
      : computeNativeSha256(new TextEncoder().encode(toCanonicalJson(converted)))
  } catch {
    // Libraries throw if JSON Schema cannot express a type, such as a date. Such a type is not compared.
    return undefined
  }
}

/** Keywords that only describe a schema. Callers do not depend on them. */
const annotations = new Set(['$schema', '$comment', 'title', 'description'])

/** Serializes a schema. Equal schemas give the same string, regardless of key order. */
function toCanonicalJson(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(toCanonicalJson).join(',')}]`
  if (typeof value !== 'object' || value === null) return JSON.stringify(value)
  const entries = Object.entries(value)
    // Remove a keyword only if its value is a string. A data property that happens to be named `title` has a schema as its value, and must
    // stay.
    .filter(([key, each]) => each !== undefined && !(annotations.has(key) && typeof each === 'string'))
    .sort(([a], [b]) => (a < b ? -1 : 1))
  // The order of required properties has no meaning.
  const text = (key: string, each: unknown): string =>
    key === 'required' && Array.isArray(each) ? toCanonicalJson((each as unknown[]).toSorted()) : toCanonicalJson(each)
  return `{${entries.map(([key, each]) => `${JSON.stringify(key)}:${text(key, each)}`).join(',')}}`
}
