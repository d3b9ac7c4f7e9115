import {
  bound,
  conditionInCode,
  intersection,
  literal,
  mapValues,
  mergeConstraints,
  normalization,
  optional,
  union,
  type Constraints,
  type Library,
  type Shape
} from './shape.js'

/** A schema or an action of valibot (https://valibot.dev/guides/internal-architecture/). Each `type` has only some of these fields. */
interface ValibotNode extends Readonly<Record<'wrapped' | 'item' | 'key' | 'value', ValibotNode>> {
  readonly kind: 'schema' | 'validation' | 'transformation' | 'metadata'
  readonly type: string
  readonly pipe?: readonly [ValibotNode, ...ValibotNode[]]
  readonly entries: Readonly<Record<string, ValibotNode>>
  readonly items: readonly ValibotNode[]
  readonly rest?: ValibotNode
  readonly options: readonly ValibotNode[]
  readonly literal: unknown
  readonly requirement?: string | number | RegExp | (() => boolean)
  readonly class: { readonly name: string }
  readonly getter: (input?: unknown) => ValibotNode
}

/** Transformations that give the same value if they run twice. */
const normalizations = new Set(['trim', 'trim_start', 'trim_end', 'to_lower_case', 'to_upper_case', 'normalize'])
/** Transformations that only change the TypeScript type. */
const annotations = new Set(['brand', 'flavor', 'readonly'])

/** Reads the structure of valibot validators. */
export const valibot: Library<ValibotNode> = {
  identities: node => [node, ...(node.pipe === undefined ? [] : valibot.identities(node.pipe[0]))],
  describe(node, inspect) {
    const constraints = flattenPipe(node).slice(1).map(describeAction)
    // The actions after a transformation do not describe the input.
    const end = constraints.findIndex(each => each.transforms)
    return {
      ...describeStructure(node, inspect),
      ...mergeConstraints(end === -1 ? constraints : constraints.slice(0, end + 1))
    }
  }
}

function flattenPipe(node: ValibotNode): ValibotNode[] {
  return node.pipe?.flatMap(flattenPipe) ?? [node]
}

function describeStructure(node: ValibotNode, inspect: (nested: ValibotNode) => Shape): Shape {
  const { type } = node
  const rest: Shape | undefined = type.startsWith('loose_') ? { kind: 'any' } : node.rest && inspect(node.rest)
  switch (type) {
    case 'any':
    case 'unknown':
      return { kind: 'any' }
    case 'string':
    case 'number':
    case 'bigint':
      return { kind: 'scalar', name: type }
    case 'date':
      return { kind: 'scalar', name: 'Date' }
    case 'instance':
      return { kind: 'scalar', name: node.class.name }
    case 'boolean':
      return union(literal(true), literal(false))
    case 'null':
      return literal(null)
    case 'undefined':
    case 'void':
      return literal(undefined)
    case 'never':
      return union()
    case 'literal':
      return literal(node.literal)
    case 'picklist':
    case 'enum':
      return union(...node.options.map(literal))
    case 'strict_object':
      return { kind: 'object', fields: mapValues(node.entries, inspect), isStrict: true }
    case 'object':
    case 'loose_object':
    case 'object_with_rest':
      return { kind: 'object', fields: mapValues(node.entries, inspect), ...(rest && { rest }) }
    case 'record':
      return { kind: 'object', fields: {}, keys: inspect(node.key), rest: inspect(node.value) }
    case 'array':
      return { kind: 'list', items: [], rest: inspect(node.item) }
    case 'tuple':
    case 'strict_tuple':
    case 'loose_tuple':
    case 'tuple_with_rest':
      return { kind: 'list', items: node.items.map(inspect), ...(rest && { rest }) }
    case 'union':
    case 'variant':
      return union(...node.options.map(inspect))
    case 'intersect':
      return intersection(node.options.map(inspect))
    case 'optional':
    case 'exact_optional':
    case 'undefinedable':
      return optional(inspect(node.wrapped))
    case 'non_optional':
      return union(inspect(node.wrapped.type === 'optional' ? node.wrapped.wrapped : node.wrapped))
    case 'nullable':
      return union(inspect(node.wrapped), literal(null))
    case 'nullish':
      return union(inspect(node.wrapped), literal(null), literal(undefined))
    case 'lazy':
      return node.getter.length === 0
        ? union(inspect(node.getter()))
        : { kind: 'opaque', reason: 'its v.lazy() chooses a validator for each value' }
    default:
      return { kind: 'opaque', reason: `valibot's ${type} does not show its structure` }
  }
}

function describeAction({ kind, type, requirement }: ValibotNode): Constraints {
  if (kind === 'metadata' || annotations.has(type)) return {}
  if (kind !== 'validation') return normalizations.has(type) ? { rules: [normalization] } : { transforms: true }
  switch (type) {
    case 'non_empty':
      return bound('min', 1)
    case 'min_length':
    case 'min_value':
    case 'gt_value':
      return bound('min', requirement, type === 'gt_value')
    case 'max_length':
    case 'max_value':
    case 'lt_value':
      return bound('max', requirement, type === 'lt_value')
    case 'length':
      return { ...bound('min', requirement), ...bound('max', requirement) }
    case 'check':
      return { rules: [conditionInCode] }
    default: {
      const isBuiltIn = typeof requirement === 'function' || (requirement instanceof RegExp && type !== 'regex')
      return { rules: [isBuiltIn || requirement === undefined ? type : `${type} ${String(requirement)}`] }
    }
  }
}
