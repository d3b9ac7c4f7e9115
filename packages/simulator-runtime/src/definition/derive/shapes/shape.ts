// A shape is the structure of a validator, in a form that is the same for every validation library. It describes the values that the
// validator accepts.
//
// Standard Schema does not expose this structure, and a JSON Schema does not say which validator object is used where. So each library has
// its own reader.

import type { StandardSchemaV1 } from '@standard-schema/spec'

/** The structure and constraints of a validator, independent of its library. The shapes of a recursive type form a cycle. */
export type ValidatorShape = Structure & ShapeConstraints & { readonly source?: Source }

/** A shape of the given kind, such as `object` or `list`. */
export type ShapeOfKind<Kind extends ValidatorShape['kind']> = Extract<ValidatorShape, { readonly kind: Kind }>

type Structure =
  | { readonly kind: 'any' }
  /** `name` is the value as source text, such as `"open"` or `undefined`. */
  | { readonly kind: 'literal'; readonly name: string }
  /** `name` is a result of `typeof`, or a class such as `Date`. */
  | { readonly kind: 'scalar'; readonly name: string }
  /** An object or a record. `rest` is the shape of the values of undeclared fields. Without `rest`, the validator does not keep undeclared fields. */
  | { readonly kind: 'object'; readonly fields: Fields; readonly keys?: ValidatorShape; readonly rest?: ValidatorShape }
  /** An array or a tuple. */
  | { readonly kind: 'list'; readonly items: readonly ValidatorShape[]; readonly rest?: ValidatorShape }
  /** An optional value is a union with `undefined`. A wrapper, such as a lazy type, is a union with one option. */
  | { readonly kind: 'union'; readonly options: readonly ValidatorShape[] }
  /** A validator that cannot be inspected. */
  | { readonly kind: 'opaque'; readonly reason: string }

type Fields = Readonly<Record<string, ValidatorShape>>

/** The conditions and transformations of a validator, apart from its structure. */
export interface ShapeConstraints {
  /** The inclusive bounds of a number, a date or a length. */
  readonly min?: number
  readonly max?: number
  /** Descriptions of all other conditions. Two conditions are compared by their descriptions. */
  readonly rules?: readonly string[]
  /** Set if an object refuses undeclared fields. */
  readonly isStrict?: boolean
  /** Set if the validator transforms its input with code. Its output must then not be validated again. */
  readonly transforms?: boolean
  /** The result of `listRequiredKeys`, in a shape that was sent to another process and so has no `source`. */
  readonly requiredKeys?: readonly string[]
}

/** The validator from which a shape was read. */
interface Source {
  readonly validator: StandardSchemaV1
  /**
   * The identity of this validator, followed by the identities of its base validators. A base validator is one from which this validator
   * was created by adding a description or a condition.
   */
  readonly identities: readonly unknown[]
}

/** Reads the structure of the validators of one library, such as zod. */
export interface ShapeReader<Node> {
  identities(node: Node): readonly unknown[]
  /**
   * Returns the shape of one validator.
   *
   * @param inspect returns the shape of a nested validator. In a recursive type, that shape is not complete yet
   */
  describe(node: Node, inspect: (nested: Node) => ValidatorShape): ValidatorShape
}

/** The text that stands in a shape's `rules` for a condition written as a function, such as zod's `refine`. Two such functions cannot be compared. */
export const customConditionDescription = 'a condition in code'

/** The text that stands in a shape's `rules` for an idempotent transformation, such as `trim`. */
export const normalisationDescription = 'a normalization such as trim'

/** Whether an entry of a shape's `rules` stands for the revision of its type, as in `revision 2`. Such a rule accepts all values. */
export function isRevisionRule(rule: string): boolean {
  return rule.startsWith('revision ')
}

/** Returns the shape that accepts exactly one value. */
export function literalShape(value: unknown): ValidatorShape {
  return { kind: 'literal', name: formatLiteral(value) }
}

/** Returns a primitive value as source text. */
export function formatLiteral(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value)
  return typeof value === 'bigint' ? `${value}n` : String(value)
}

/** Reverses {@link formatLiteral}. */
export function parseLiteral(name: string): unknown {
  if (/^-?\d+n$/.test(name)) return BigInt(name.slice(0, -1))
  if (/^(".*"|true|false|null)$/s.test(name)) return JSON.parse(name)
  return name === 'undefined' ? undefined : Number(name)
}

/** Returns the shape that accepts the values of any option. */
export function unionShape(...options: ValidatorShape[]): ValidatorShape {
  return { kind: 'union', options }
}

/** Returns a shape that accepts the values of the given shape, and `undefined`. */
export function optionalShape(shape: ValidatorShape): ValidatorShape {
  return unionShape(shape, literalShape(undefined))
}

/**
 * Returns the shape of an intersection type. The parts can be merged only if they are objects with no field in common. Otherwise the shape
 * is `opaque`.
 */
export function intersectionShape(parts: readonly ValidatorShape[]): ValidatorShape {
  const fields = parts.flatMap(each => (each.kind === 'object' ? Object.entries(each.fields) : []))
  const isPlain = parts.every(each => each.kind === 'object' && each.rest === undefined)
  return isPlain && new Map(fields).size === fields.length
    ? { kind: 'object', fields: Object.fromEntries(fields) }
    : { kind: 'opaque', reason: 'it is an intersection of other types than objects with different fields' }
}

/** Returns a minimum or maximum as an inclusive constraint. An exclusive bound becomes the adjacent floating-point number. */
export function createBoundConstraint(side: 'min' | 'max', limit: unknown, isExclusive = false): ShapeConstraints {
  const value = Number(limit)
  const gap = isExclusive ? Math.max(Math.abs(value) * Number.EPSILON, Number.MIN_VALUE) : 0
  return { [side]: side === 'min' ? value + gap : value - gap }
}

/** Combines several sets of constraints into one that demands all of them. */
export function mergeConstraints(all: readonly ShapeConstraints[]): ShapeConstraints {
  const min = Math.max(...all.map(each => each.min ?? -Infinity))
  const max = Math.min(...all.map(each => each.max ?? Infinity))
  const rules = all.flatMap(each => each.rules ?? [])
  return {
    ...(Number.isFinite(min) && { min }),
    ...(Number.isFinite(max) && { max }),
    ...(rules.length > 0 && { rules }),
    ...(all.some(each => each.transforms) && { transforms: true })
  }
}

/** Applies a function to each value of a record. */
export function mapValues<A, B>(record: Readonly<Record<string, A>>, map: (value: A) => B): Record<string, B> {
  return Object.fromEntries(Object.entries(record).map(([key, value]) => [key, map(value)]))
}

/** Returns a copy of a shape in which each directly nested shape is replaced by the result of `map`. The copy has no `source` field. */
export function mapNestedShapes(
  { source: _source, ...shape }: ValidatorShape,
  map: (nested: ValidatorShape) => ValidatorShape
): ValidatorShape {
  return {
    ...shape,
    ...('fields' in shape && { fields: mapValues(shape.fields, map) }),
    ...('items' in shape && { items: shape.items.map(map) }),
    ...('options' in shape && { options: shape.options.map(map) }),
    ...('keys' in shape && { keys: map(shape.keys) }),
    ...('rest' in shape && { rest: map(shape.rest) })
  }
}

/** Lists these shapes and all shapes nested in them, without duplicates. */
export function listShapesRecursively(...roots: ValidatorShape[]): ValidatorShape[] {
  const found = new Set(roots)
  for (const shape of found)
    mapNestedShapes(shape, nested => {
      found.add(nested)
      return nested
    })
  return [...found]
}

/** Lists a shape and, for a union, its options recursively, in the order in which a validator tries them. It lists each shape once. */
export function expandUnion(root: ValidatorShape): ValidatorShape[] {
  if (root.kind !== 'union') return [root]
  const found = new Set<ValidatorShape>()
  const visit = (shape: ValidatorShape): void => {
    if (found.has(shape)) return
    found.add(shape)
    if (shape.kind === 'union') shape.options.forEach(visit)
  }
  visit(root)
  return [...found]
}

/** Lists the options of a union, with nested unions flattened. For any other shape, returns that shape alone. */
export function listUnionOptions(shape: ValidatorShape): ValidatorShape[] {
  return expandUnion(shape).filter(each => each.kind !== 'union')
}

/** Removes any wrappers around a shape. A wrapper, such as a lazy type, is represented as a union with a single option. */
export function unwrapShape(shape: ValidatorShape): ValidatorShape {
  const [only = shape, ...others] = listUnionOptions(shape)
  return others.length === 0 ? only : shape
}

/** Whether a shape accepts `undefined`. To learn whether a field or an argument may be left out, use `mayBeAbsent`. */
export function isOptionalShape(shape: ValidatorShape): boolean {
  return listUnionOptions(shape).some(
    each => each.kind === 'any' || (each.kind === 'literal' && each.name === 'undefined')
  )
}

/** Whether a shape is `null` or `undefined`. */
export function isNullishShape(shape: ValidatorShape): boolean {
  return shape.kind === 'literal' && (shape.name === 'null' || shape.name === 'undefined')
}

/**
 * Whether one of two object types reuses all field validators of the other. This is the case if one was created from the other with
 * `extend`, `pick` or `omit`.
 */
export function sharesFieldValidators(a: ValidatorShape, b: ValidatorShape): boolean {
  if (a.kind !== 'object' || b.kind !== 'object') return false
  const shared = Object.keys(a.fields).filter(key => a.fields[key] === b.fields[key])
  return shared.length > 0 && [a, b].some(each => Object.keys(each.fields).length === shared.length)
}

/** Describes a shape in a few words, for messages. */
export function formatShape(shape: ValidatorShape): string {
  switch (shape.kind) {
    case 'literal':
    case 'scalar':
      return shape.name
    case 'object': {
      const fields = Object.entries(shape.fields).map(([key, field]) => {
        const tag = unwrapShape(field)
        return tag.kind === 'literal' ? `${key}: ${tag.name}` : key
      })
      return shape.keys === undefined ? `{ ${fields.join(', ')} }` : 'record'
    }
    case 'union':
      return listUnionOptions(shape).map(formatShape).join(' | ')
    case 'list':
    case 'any':
    case 'opaque':
      return shape.kind
  }
}
