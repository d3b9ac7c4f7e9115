// Functions that validate, compare and create values, based on the shapes of their validators.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { validateWithFewIssues } from '../../contract/bounded-validation.js'
import {
  formatLiteral,
  isNullishShape,
  listShapesRecursively,
  listUnionOptions,
  unwrapShape,
  type ValidatorShape
} from './shapes/shape.js'

/** A plain object. */
export type PlainObject = Record<string, unknown>

/** A value, or a promise of it. A promise is used only if a validator or a method is asynchronous, because each promise delays a call. */
export type MaybePromise<T> = T | Promise<T>

/** Applies a function to a value or to the result of a promise. For a plain value, it runs synchronously. */
export function andThen<A, B>(value: MaybePromise<A>, next: (value: A) => MaybePromise<B>): MaybePromise<B> {
  return value instanceof Promise ? value.then(next) : next(value)
}

/** Whether a value is an object other than an array, a date or a byte array. */
export function isObjectWithFields(value: unknown): value is PlainObject {
  if (typeof value !== 'object' || value === null) return false
  return !Array.isArray(value) && !ArrayBuffer.isView(value) && !(value instanceof Date)
}

/**
 * Finds the first part of `given` that is missing or different in `other`, and returns its path, such as `.author.name`. Additional fields
 * in `other` are ignored.
 */
export function findPathOfLostValue(given: unknown, other: unknown): string | undefined {
  if (given === undefined || given === other || Object.is(given, other)) return undefined
  if (given instanceof Date) return other instanceof Date && +given === +other ? undefined : ''
  if (given instanceof Uint8Array && other instanceof Uint8Array)
    return given.length === other.length && given.every((byte, i) => byte === other[i]) ? undefined : ''
  if (Array.isArray(given) && Array.isArray(other))
    return given.length === other.length ? findPathOfLostArrayItem(given, other) : ''
  if (!isObjectWithFields(given) || !isObjectWithFields(other)) return ''
  for (const key in given) {
    const lost = findPathOfLostValue(given[key], other[key])
    if (lost !== undefined) return `.${key}${lost}`
  }
  return undefined
}

/** Finds the first part in which two values differ, and returns its path. */
export function findPathOfDifference(a: unknown, b: unknown): string | undefined {
  return findPathOfLostValue(a, b) ?? findPathOfLostValue(b, a)
}

/** Like {@link findPathOfLostValue}, but for two arrays. The array `other` may be longer than `given`. */
export function findPathOfLostArrayItem(given: readonly unknown[], other: readonly unknown[]): string | undefined {
  for (let i = 0; i < given.length; i++) {
    const lost = findPathOfLostValue(given[i], other[i])
    if (lost !== undefined) return `[${i}]${lost}`
  }
  return undefined
}

/** Runs a validator that must be synchronous, as those of a collection are. @throws TypeError if it returns a promise */
export function validateNow(validator: StandardSchemaV1, value: unknown): StandardSchemaV1.Result<unknown> {
  const result = validateWithFewIssues(validator, value)
  if (!(result instanceof Promise)) return result
  // Prevent an unhandled rejection. The error thrown below reports the problem.
  result.catch(() => undefined)
  throw new TypeError('its validator is asynchronous or has thrown, but a stored type must be validated synchronously')
}

/** Formats the first issue that a validator has reported, with its path. */
export function formatFirstIssue([issue]: readonly StandardSchemaV1.Issue[]): string {
  const path = Array.from(issue?.path ?? [], part => String(typeof part === 'object' ? part.key : part)).join('.')
  return `${path === '' ? '' : `${path}: `}${issue?.message ?? 'invalid'}`
}

/**
 * Validates a value against a shape, and returns the first validation error. If the shape has no validator of its own, the validators of
 * its parts are used.
 */
export function validateAgainstShape(shape: ValidatorShape, value: unknown): MaybePromise<string | undefined> {
  if (shape.source !== undefined)
    return andThen(
      shape.source.validator['~standard'].validate(value),
      ({ issues }) => issues && formatFirstIssue(issues)
    )
  if (shape.kind === 'union')
    return andThen(settle(shape.options.map(each => validateAgainstShape(each, value))), problems =>
      problems.includes(undefined) ? undefined : problems[0]
    )
  if (!hasKind(shape, value)) return `expected ${'name' in shape ? shape.name : shape.kind}`
  const problems = listParts(shape, value).map(([key, part]) =>
    andThen(validateAgainstShape(part, (value as PlainObject)[key]), problem => problem && `${key}: ${problem}`)
  )
  return andThen(settle(problems), each => each.find(Boolean))
}

function settle<T>(values: Array<MaybePromise<T>>): MaybePromise<T[]> {
  return values.some(each => each instanceof Promise) ? Promise.all(values) : (values as T[])
}

/** Returns the key and the shape of each part of an object or a list. */
export function listParts(shape: ValidatorShape, value: unknown): Array<[string, ValidatorShape]> {
  if (shape.kind !== 'object' && shape.kind !== 'list') return []
  const [declared, { rest }] = [shape.kind === 'object' ? shape.fields : shape.items, shape]
  const others = Object.keys(value as object).filter(key => !Object.hasOwn(declared, key))
  return [
    ...Object.entries(declared),
    ...(rest === undefined ? [] : others.map((key): [string, ValidatorShape] => [key, rest]))
  ]
}

/** Returns the shape of one field of an object, or of one item of a list. Returns `undefined` if the type does not declare it. */
export function findPartShape(shape: ValidatorShape, key: string): ValidatorShape | undefined {
  if (shape.kind === 'list') return shape.items[Number(key)] ?? shape.rest
  if (shape.kind !== 'object') return undefined
  return Object.hasOwn(shape.fields, key) ? shape.fields[key] : shape.rest
}

/** Whether a value has the kind of a shape, such as a string or a list. Ignores the constraints and the parts. */
export function hasKind(shape: ValidatorShape, value: unknown): boolean {
  switch (shape.kind) {
    case 'literal':
      return (typeof value !== 'object' || value === null) && formatLiteral(value) === shape.name
    case 'scalar':
      return /^[A-Z]/.test(shape.name)
        ? value instanceof Date || ArrayBuffer.isView(value)
        : typeof value === shape.name
    case 'object':
      return isObjectWithFields(value)
    case 'list':
      return Array.isArray(value)
    case 'any':
    case 'opaque':
    case 'union':
      return true
  }
}

interface TaggedOption {
  readonly option: ValidatorShape
  readonly tags: ReturnType<typeof listDiscriminatorFields>
}

const optionsByUnion = /* @__PURE__ */ new WeakMap<ValidatorShape, readonly TaggedOption[]>()

/** Finds the option of a union to which a value belongs. It runs the validators only if the value's kind and discriminator fields leave several options. */
export function findUnionOption(shape: ValidatorShape, value: unknown): ValidatorShape | undefined {
  let options = optionsByUnion.get(shape)
  if (options === undefined) optionsByUnion.set(shape, (options = listTaggedOptions(shape)))
  // This runs for each optional part of each read, and most unions leave one candidate.
  let found: ValidatorShape | undefined
  for (const each of options) {
    if (!mayBelongTo(each, value)) continue
    if (found !== undefined)
      return options.find(one => mayBelongTo(one, value) && isValidSync(one.option, value))?.option
    found = each.option
  }
  return found
}

function mayBelongTo({ option, tags }: TaggedOption, value: unknown): boolean {
  return hasKind(option, value) && tags.every(([key, tag]) => hasKind(tag, (value as PlainObject)[key]))
}

function listTaggedOptions(shape: ValidatorShape): TaggedOption[] {
  return listUnionOptions(shape).map(option => ({ option, tags: listDiscriminatorFields(option) }))
}

function isValidSync(shape: ValidatorShape, value: unknown): boolean {
  const problem = validateAgainstShape(shape, value)
  if (!(problem instanceof Promise)) return problem === undefined
  // Prevent an unhandled rejection. The error thrown below reports the problem.
  problem.catch(() => undefined)
  throw new TypeError(
    'only an asynchronous validator separates the options of a union: give each option a literal field'
  )
}

/** Lists the fields of an object that have one fixed value. They distinguish the options of a discriminated union. */
export function listDiscriminatorFields(
  shape: ValidatorShape
): Array<[key: string, tag: ValidatorShape & { readonly name: string }]> {
  if (shape.kind !== 'object') return []
  return Object.entries(shape.fields).flatMap(([key, field]) => {
    const tag = unwrapShape(field)
    return tag.kind === 'literal' ? [[key, tag]] : []
  })
}

/**
 * Returns a variant of `validator` that skips value transforms, such as zod's `.transform`. The variant still fills in defaults and trims
 * strings. A value is validated once for each version through which a call passes, so the original validator would transform it several
 * times.
 */
export function createValidatorWithoutTransforms(
  validator: StandardSchemaV1,
  shape: ValidatorShape
): StandardSchemaV1['~standard'] {
  const affected = new Set(
    listShapesRecursively(shape).filter(each => listShapesRecursively(each).some(part => part.transforms))
  )

  function restore(part: ValidatorShape, output: unknown, input: unknown): unknown {
    if (!affected.has(part)) return output
    if (part.transforms === true || typeof input !== 'object' || input === null) return input
    if (part.kind === 'union') {
      const [only, ...others] = part.options.filter(each => !isNullishShape(each))
      return only === undefined || others.length > 0 ? input : restore(only, output, input)
    }
    const copy = (Array.isArray(output) ? [...(output as unknown[])] : { ...(output as PlainObject) }) as PlainObject
    for (const [key, nested] of listParts(part, copy)) {
      if (!Object.hasOwn(copy, key)) continue
      copy[key] = restore(nested, copy[key], (input as PlainObject)[key])
      if (copy[key] === undefined) Reflect.deleteProperty(copy, key)
    }
    return copy
  }
  const validate = (input: unknown) =>
    andThen(validateWithFewIssues(validator, input), result =>
      result.issues || affected.size === 0 ? result : { value: restore(shape, result.value, input) }
    )
  return Object.create(validator['~standard'], { validate: { value: validate } }) as StandardSchemaV1['~standard']
}
