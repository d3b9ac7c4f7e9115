import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Contract, Method, MethodKind } from '../../../contract/contract.js'
import type { RouteParts } from '../../../contract/route-input.js'
import { parameterNames } from '../../../contract/route-url.js'
import { arktype } from './arktype.js'
import { mapValues, optional, type Library, type Shape } from './shape.js'
import { valibot } from './valibot.js'
import { zod } from './zod.js'

/** The shapes of a contract's methods, by name. */
export type ContractShape<S = Shape> = Readonly<Record<string, MethodShape<S>>>

interface MethodShape<S> {
  readonly kind: MethodKind
  /** The HTTP method and path of a route, such as `GET /notes`. */
  readonly route?: string
  readonly input: S
  readonly output: S
}

/** The maximum nesting depth of validators. Without it, inspecting a recursive type that creates a new validator for each level would never end. */
const depthMax = 100

const shapes = new WeakMap<object, Shape>()

/** Returns the structure (shape) of a validator. The same validator always has the same shape object. Never throws. */
export function inspectValidator(validator: StandardSchemaV1): Shape {
  const begun: StandardSchemaV1[] = []
  try {
    return inspectNested(validator, 0, begun)
  } catch (error) {
    for (const each of begun) shapes.delete(each)
    const source = { validator, identities: [validator] }
    const shape: Shape = { kind: 'opaque', reason: error instanceof Error ? error.message : String(error), source }
    shapes.set(validator, shape)
    return shape
  }
}

/** Returns the shapes of the arguments and results of all methods of a contract. Never throws. */
export function inspectContract({ methods }: Contract): ContractShape {
  return mapValues(methods, method => ({
    kind: method.kind,
    ...(method.http && { route: `${method.http.verb} ${method.http.path}` }),
    input: inspectArguments(method),
    output: inspectValidator(method.output)
  }))
}

function inspectNested(validator: StandardSchemaV1, depth: number, begun: StandardSchemaV1[]): Shape {
  const known = shapes.get(validator)
  if (known !== undefined) return known
  if (depth > depthMax) throw new RangeError(`it has more than ${depthMax} levels of different validators`)
  const library = chooseLibrary(validator) as Library<StandardSchemaV1>
  // Register the shape before its parts, so that a recursive type finds it.
  const shape = { source: { validator, identities: library.identities(validator) } } as Shape
  shapes.set(validator, shape)
  begun.push(validator)
  return Object.assign(
    shape,
    library.describe(validator, nested => inspectNested(nested, depth + 1, begun))
  )
}

function chooseLibrary(validator: StandardSchemaV1): object {
  if ('_zod' in validator) return zod
  const { vendor } = validator['~standard']
  if (vendor === 'valibot') return valibot
  if (vendor === 'arktype') return arktype
  const reason =
    vendor === 'instar'
      ? 'json<T>() and gRPC messages have no validator with a structure'
      : `it comes from ${vendor === 'zod' ? 'zod 3' : vendor}, and Instar reads only zod 4, valibot and arktype`
  return { identities: node => [node], describe: () => ({ kind: 'opaque', reason }) } satisfies Library<unknown>
}

/** Returns the shape of a method's arguments. An HTTP route has one argument, with its path parameters, its query and its body. */
function inspectArguments({ input, http }: Method): Shape {
  const { parts } = input['~standard'] as { readonly parts?: RouteParts }
  if (parts === undefined || http === undefined) return inspectValidator(input)
  const text: Shape = { kind: 'scalar', name: 'string' }
  const anyQuery = optional({ kind: 'object', fields: {}, rest: { kind: 'any' } })
  const fields = {
    ...Object.fromEntries(parameterNames(http.path).map(name => [name, text])),
    query: parts.query === undefined ? anyQuery : optional(inspectValidator(parts.query)),
    ...(parts.body && { body: inspectValidator(parts.body) })
  }
  return { kind: 'list', items: [{ kind: 'object', fields }] }
}
