import {
  createBoundConstraint,
  customConditionDescription,
  intersectionShape,
  literalShape,
  mapValues,
  mergeConstraints,
  normalisationDescription,
  optionalShape,
  unionShape,
  type ShapeConstraints,
  type ShapeReader,
  type ValidatorShape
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
export const valibotShapeReader: ShapeReader<ValibotNode> = {
  identities: node => [node, ...(node.pipe === undefined ? [] : valibotShapeReader.identities(node.pipe[0]))],
  describe(node, inspect) {
    const constraints = flattenPipe(node).slice(1).map(describeAction)
    // In a valibot pipe, the actions after a transformation check the transformed value. Ignore them, because a shape describes only the input.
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

function describeStructure(node: ValibotNode, inspect: (nested: ValibotNode) => ValidatorShape): ValidatorShape {
  const { type } = node
  const rest: ValidatorShape | undefined = type.startsWith('loose_') ? { kind: 'any' } : node.rest && inspect(node.rest)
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
      return unionShape(literalShape(true), literalShape(false))
    case 'null':
      return literalShape(null)
    case 'undefined':
    case 'void':
      return literalShape(undefined)
    case 'never':
      return unionShape()
    case 'literal':
      return literalShape(node.literal)
    case 'picklist':
    case 'enum':
      return unionShape(...node.options.map(literalShape))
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
      return unionShape(...node.options.map(inspect))
    case 'intersect':
      return intersectionShape(node.options.map(inspect))
    case 'optional':
    case 'exact_optional':
    case 'undefinedable':
      return optionalShape(inspect(node.wrapped))
    case 'non_optional':
      return unionShape(inspect(node.wrapped.type === 'optional' ? node.wrapped.wrapped : node.wrapped))
    case 'nullable':
      return unionShape(inspect(node.wrapped), literalShape(null))
    case 'nullish':
      return unionShape(inspect(node.wrapped), literalShape(null), literalShape(undefined))
    case 'lazy':
      return node.getter.length === 0
        ? unionShape(inspect(node.getter()))
        : { kind: 'opaque', reason: 'its v.lazy() chooses a validator for each value' }
    default:
      return { kind: 'opaque', reason: `valibot's ${type} does not show its structure` }
  }
}

function describeAction({ kind, type, requirement }: ValibotNode): ShapeConstraints {
  if (kind === 'metadata' || annotations.has(type)) return {}
  if (kind !== 'validation')
    return normalizations.has(type) ? { rules: [normalisationDescription] } : { transforms: true }
  switch (type) {
    case 'non_empty':
      return createBoundConstraint('min', 1)
    case 'min_length':
    case 'min_value':
    case 'gt_value':
      return createBoundConstraint('min', requirement, type === 'gt_value')
    case 'max_length':
    case 'max_value':
    case 'lt_value':
      return createBoundConstraint('max', requirement, type === 'lt_value')
    case 'length':
      return { ...createBoundConstraint('min', requirement), ...createBoundConstraint('max', requirement) }
    case 'check':
      return { rules: [customConditionDescription] }
    default: {
      const isBuiltIn = typeof requirement === 'function' || (requirement instanceof RegExp && type !== 'regex')
      return { rules: [isBuiltIn || requirement === undefined ? type : `${type} ${String(requirement)}`] }
    }
  }
}
