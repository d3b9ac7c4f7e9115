import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Contract, Method, MethodKind } from '../../../contract/contract.js'
import type { RouteValidators } from '../../../contract/route-input.js'
import { listPathParameters } from '../../../contract/route-url.js'
import { isTopic, type TopicMethod } from '../../../contract/topic.js'
import { revisionOfValidator } from '../../revision.js'
import { arktypeShapeReader } from './arktype.js'
import { literalShape, mapValues, optionalShape, type ShapeReader, type ValidatorShape } from './shape.js'
import { valibotShapeReader } from './valibot.js'
import { zodShapeReader } from './zod.js'

/** The shapes of a contract's methods, by name. */
export type ContractShape<S = ValidatorShape> = Readonly<Record<string, MethodShape<S>>>

interface MethodShape<S> {
  readonly kind: MethodKind
  /** The HTTP method and path of a route, such as `GET /notes`, or the name and revision of a topic. */
  readonly route?: string
  readonly isTopic?: true
  readonly input: S
  readonly output: S
}

/** The maximum nesting depth of validators. Without it, inspecting a recursive type that creates a new validator for each level would never end. */
const depthMax = 100

const shapeCache = new WeakMap<object, ValidatorShape>()

/** Returns the structure (shape) of a validator. The same validator always has the same shape object. Never throws. */
export function inspectValidator(validator: StandardSchemaV1): ValidatorShape {
  const begun: StandardSchemaV1[] = []
  try {
    return inspectNested(validator, 0, begun)
  } catch (error) {
    for (const each of begun) shapeCache.delete(each)
    const source = { validator, identities: [validator] }
    const shape: ValidatorShape = {
      kind: 'opaque',
      reason: error instanceof Error ? error.message : String(error),
      source
    }
    shapeCache.set(validator, shape)
    return shape
  }
}

/** Returns the shapes of the arguments and results of all methods of a contract. Never throws. */
export function inspectContract({ methods }: Contract): ContractShape {
  return mapValues(methods, method => (isTopic(method) ? inspectTopic(method) : inspectCallableMethod(method)))
}

function inspectCallableMethod(method: Method): MethodShape<ValidatorShape> {
  return {
    kind: method.kind,
    ...(method.http && { route: `${method.http.verb} ${method.http.path}` }),
    input: inspectArguments(method),
    output: inspectValidator(method.output)
  }
}

function inspectTopic({ kind, topic, revision, message }: TopicMethod): MethodShape<ValidatorShape> {
  return {
    kind,
    route: revision === 1 ? `topic ${topic}` : `topic ${topic}, revision ${revision}`,
    isTopic: true,
    input: { kind: 'list', items: [inspectValidator(message)] },
    output: literalShape(undefined)
  }
}

function inspectNested(validator: StandardSchemaV1, depth: number, begun: StandardSchemaV1[]): ValidatorShape {
  const known = shapeCache.get(validator)
  if (known !== undefined) return known
  if (depth > depthMax) throw new RangeError(`it has more than ${depthMax} levels of different validators`)
  const library = selectShapeReader(validator) as ShapeReader<StandardSchemaV1>
  // Register the shape before its parts, so that a recursive type finds it.
  const shape = { source: { validator, identities: library.identities(validator) } } as ValidatorShape
  shapeCache.set(validator, shape)
  begun.push(validator)
  const described = library.describe(validator, nested => inspectNested(nested, depth + 1, begun))
  const revision = revisionOfValidator(validator)
  const rules = [...(described.rules ?? []), `revision ${revision}`]
  return Object.assign(shape, described, revision !== undefined && { rules })
}

function selectShapeReader(validator: StandardSchemaV1): object {
  if ('_zod' in validator) return zodShapeReader
  const { vendor } = validator['~standard']
  if (vendor === 'valibot') return valibotShapeReader
  if (vendor === 'arktype') return arktypeShapeReader
  const reason =
    vendor === 'instar'
      ? 'json<T>() and gRPC messages have no validator with a structure'
      : `it comes from ${vendor === 'zod' ? 'zod 3' : vendor}, and Instar reads only zod 4, valibot and arktype`
  return { identities: node => [node], describe: () => ({ kind: 'opaque', reason }) } satisfies ShapeReader<unknown>
}

/** Returns the shape of a method's arguments. An HTTP route has one argument, with its path parameters, its query and its body. */
export function inspectArguments({ input, http }: Method): ValidatorShape {
  const { parts } = input['~standard'] as { readonly parts?: RouteValidators }
  if (parts === undefined || http === undefined) return inspectValidator(input)
  const text: ValidatorShape = { kind: 'scalar', name: 'string' }
  const anyQuery = optionalShape({ kind: 'object', fields: {}, rest: { kind: 'any' } })
  const fields = {
    ...Object.fromEntries(listPathParameters(http.path).map(name => [name, text])),
    query: parts.query === undefined ? anyQuery : optionalShape(inspectValidator(parts.query)),
    ...(parts.body && { body: inspectValidator(parts.body) })
  }
  return { kind: 'list', items: [{ kind: 'object', fields }] }
}
