import {
  createBoundConstraint,
  customConditionDescription,
  literalShape,
  mergeConstraints,
  optionalShape,
  unionShape,
  type ShapeConstraints,
  type ShapeReader,
  type ValidatorShape
} from './shape.js'

/** A node of arktype 2 (https://arktype.io/docs/internal). Each `kind` has only some of these fields. */
interface ArkNode {
  readonly kind: string
  readonly hash: string
  readonly unit: unknown
  readonly domain: string
  readonly proto: { readonly name: string }
  readonly branches: readonly ArkNode[]
  readonly resolution: ArkNode
  readonly basis: ArkNode | null
  readonly children: readonly Refinement[]
  readonly inner: { readonly in?: ArkNode; readonly structure?: Structure }
}

interface Refinement {
  readonly kind: string
  readonly rule?: string | number
  readonly exclusive?: boolean
}

interface Structure {
  readonly props: ReadonlyArray<{ readonly key: string; readonly kind: string; readonly value: ArkNode }>
  readonly index?: ReadonlyArray<{ readonly signature: ArkNode; readonly value: ArkNode }>
  readonly sequence?: { readonly tuple: ReadonlyArray<{ readonly kind: string; readonly node: ArkNode }> }
  readonly undeclared?: 'ignore' | 'reject' | 'delete'
}

type Inspect = (nested: ArkNode) => ValidatorShape

/**
 * Reads the structure of arktype validators. In arktype, types with the same structure and description share one node, so they cannot be
 * told apart.
 */
export const arktypeShapeReader: ShapeReader<ArkNode> = {
  // Identify a node by its hash, because arktype copies the node when a type is used in another arktype scope.
  identities: node => [node.kind === 'alias' ? node : node.hash],
  describe(node, inspect) {
    switch (node.kind) {
      case 'unit':
        return literalShape(node.unit)
      case 'union':
        return unionShape(...node.branches.map(inspect))
      case 'alias':
        return unionShape(inspect(node.resolution))
      case 'morph':
        return {
          ...unionShape(node.inner.in === undefined ? { kind: 'any' } : inspect(node.inner.in)),
          transforms: true
        }
      case 'domain':
      case 'proto':
        return describeBasis(node, { props: [] }, {}, inspect)
      case 'intersection': {
        const constraints = mergeConstraints(node.children.map(describeRefinement))
        if (node.basis === null) return { kind: 'any', ...constraints }
        return describeBasis(node.basis, node.inner.structure ?? { props: [] }, constraints, inspect)
      }
      default:
        return { kind: 'opaque', reason: `arktype's ${node.kind} does not show its structure` }
    }
  }
}

function describeBasis(
  basis: ArkNode,
  structure: Structure,
  constraints: ShapeConstraints,
  inspect: Inspect
): ValidatorShape {
  const name = basis.kind === 'proto' ? basis.proto.name : basis.domain
  if (name === 'Array') return describeList(structure, constraints, inspect)
  return { ...(name === 'object' ? describeObject(structure, inspect) : { kind: 'scalar', name }), ...constraints }
}

function describeObject({ props, index = [], undeclared = 'ignore' }: Structure, inspect: Inspect): ValidatorShape {
  if (index.length > 1) return { kind: 'opaque', reason: 'it has several index signatures' }
  const fields = Object.fromEntries(
    props.map(({ key, kind, value }) => [key, kind === 'optional' ? optionalShape(inspect(value)) : inspect(value)])
  )
  const [only] = index
  if (only !== undefined) return { kind: 'object', fields, keys: inspect(only.signature), rest: inspect(only.value) }
  if (undeclared === 'ignore') return { kind: 'object', fields, rest: { kind: 'any' } }
  return { kind: 'object', fields, isStrict: undeclared === 'reject' }
}

function describeList({ sequence }: Structure, constraints: ShapeConstraints, inspect: Inspect): ValidatorShape {
  if (constraints.max === 0) return { kind: 'list', items: [] }
  if (sequence === undefined) return { kind: 'list', items: [], rest: { kind: 'any' }, ...constraints }
  if (sequence.tuple.some(each => each.kind === 'postfix'))
    return { kind: 'opaque', reason: 'it is a tuple with elements after its rest' }
  const rest = sequence.tuple.find(each => each.kind === 'variadic')
  const items = sequence.tuple
    .filter(each => each !== rest)
    .map(({ kind, node }) => (kind === 'prefix' ? inspect(node) : optionalShape(inspect(node))))
  // Drop the length bounds of a tuple, because its items already imply them.
  const { min: _min, max: _max, ...others } = constraints
  return {
    kind: 'list',
    items,
    ...(rest && { rest: inspect(rest.node) }),
    ...(items.length > 0 ? others : constraints)
  }
}

function describeRefinement({ kind, rule, exclusive }: Refinement): ShapeConstraints {
  switch (kind) {
    case 'min':
    case 'minLength':
    case 'after':
      return createBoundConstraint('min', rule, exclusive)
    case 'max':
    case 'maxLength':
    case 'before':
      return createBoundConstraint('max', rule, exclusive)
    case 'exactLength':
      return { ...createBoundConstraint('min', rule), ...createBoundConstraint('max', rule) }
    case 'predicate':
      return { rules: [customConditionDescription] }
    default:
      return rule === undefined ? {} : { rules: [`${kind} ${rule}`] }
  }
}
