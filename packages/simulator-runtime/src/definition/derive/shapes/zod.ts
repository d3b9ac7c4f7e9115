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

/** The internal fields of a validator that zod 4 documents for library authors (https://zod.dev/packages/core). */
interface ZodNode {
  readonly _zod: {
    readonly def: Definition
    readonly parent?: ZodNode
    readonly values: ReadonlySet<unknown>
    readonly pattern?: RegExp
    readonly innerType: ZodNode
    readonly bag: { readonly Class?: { readonly name: string } }
  }
}

type NestedName = 'innerType' | 'element' | 'keyType' | 'valueType' | 'left' | 'right' | 'in' | 'out'

/** The definition of a zod validator. Each `type` has only some of these fields. */
interface Definition extends Check, Readonly<Record<NestedName, ZodNode>> {
  readonly type: string
  readonly checks?: ReadonlyArray<{ readonly _zod: { readonly def: Check } }>
  readonly shape: Readonly<Record<string, ZodNode>>
  readonly catchall?: ZodNode
  readonly items: readonly ZodNode[]
  readonly rest?: ZodNode | null
  readonly options: readonly ZodNode[]
}

interface Check {
  readonly check?: string
  readonly format?: string
  readonly pattern?: RegExp
  readonly inclusive?: boolean
  readonly value?: number
  readonly minimum?: number
  readonly maximum?: number
  readonly length?: number
}

/** Reads the structure of zod and zod/mini validators. */
export const zodShapeReader: ShapeReader<ZodNode> = {
  identities: node => [node, ...(node._zod.parent === undefined ? [] : zodShapeReader.identities(node._zod.parent))],
  describe(node, inspect) {
    const { def } = node._zod
    const structure = describeStructure(node, inspect)
    // A format such as `z.email()` is both a type and a check.
    const checks = [def, ...(def.checks ?? []).map(each => each._zod.def)]
    return { ...structure, ...mergeConstraints([structure, ...checks.map(describeCheck)]) }
  }
}

function describeStructure({ _zod: node }: ZodNode, inspect: (nested: ZodNode) => ValidatorShape): ValidatorShape {
  const { def } = node
  switch (def.type) {
    case 'any':
    case 'unknown':
      return { kind: 'any' }
    case 'string':
    case 'number':
    case 'bigint':
      return { kind: 'scalar', name: def.type }
    case 'template_literal':
      return { kind: 'scalar', name: 'string', rules: [`regex ${String(node.pattern)}`] }
    case 'date':
      return { kind: 'scalar', name: 'Date' }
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
    case 'enum':
      return unionShape(...[...node.values].map(literalShape))
    case 'object': {
      const [fields, { catchall }] = [mapValues(def.shape, inspect), def]
      if (catchall?._zod.def.type === 'never') return { kind: 'object', fields, isStrict: true }
      return { kind: 'object', fields, ...(catchall && { rest: inspect(catchall) }) }
    }
    case 'record':
      return { kind: 'object', fields: {}, keys: inspect(def.keyType), rest: inspect(def.valueType) }
    case 'array':
      return { kind: 'list', items: [], rest: inspect(def.element) }
    case 'tuple':
      return { kind: 'list', items: def.items.map(inspect), ...(def.rest && { rest: inspect(def.rest) }) }
    case 'union':
      return unionShape(...def.options.map(inspect))
    case 'intersection':
      return intersectionShape([inspect(def.left), inspect(def.right)])
    case 'optional':
    case 'default':
    case 'prefault':
    case 'catch':
      return optionalShape(inspect(def.innerType))
    case 'nonoptional': {
      const inner = def.innerType._zod.def
      return unionShape(inspect(inner.type === 'optional' ? inner.innerType : def.innerType))
    }
    case 'nullable':
      return unionShape(inspect(def.innerType), literalShape(null))
    case 'readonly':
      return unionShape(inspect(def.innerType))
    case 'lazy':
      return unionShape(inspect(node.innerType))
    case 'pipe':
      // `z.preprocess` accepts any input, so its input type says nothing. Use its output type instead.
      return { ...unionShape(inspect(def.in._zod.def.type === 'transform' ? def.out : def.in)), transforms: true }
    default:
      return node.bag.Class === undefined
        ? { kind: 'opaque', reason: `z.${def.type}() does not show its structure` }
        : { kind: 'scalar', name: node.bag.Class.name }
  }
}

function describeCheck({
  check,
  format,
  pattern,
  inclusive,
  value,
  minimum,
  maximum,
  length
}: Check): ShapeConstraints {
  switch (check) {
    case undefined:
    case 'describe':
    case 'meta':
      return {}
    case 'greater_than':
    case 'min_length':
      return createBoundConstraint('min', value ?? minimum, inclusive === false)
    case 'less_than':
    case 'max_length':
      return createBoundConstraint('max', value ?? maximum, inclusive === false)
    case 'length_equals':
      return { ...createBoundConstraint('min', length), ...createBoundConstraint('max', length) }
    case 'custom':
      return { rules: [customConditionDescription] }
    case 'overwrite':
      return { rules: [normalisationDescription] }
    default: {
      // Ignore the pattern of a built-in format such as `email`, because that pattern changes between releases of zod.
      const detail = ['regex', 'starts_with', 'ends_with', 'includes'].includes(format ?? '') ? pattern : value
      return { rules: [`${format ?? check} ${String(detail ?? '')}`.trim()] }
    }
  }
}
