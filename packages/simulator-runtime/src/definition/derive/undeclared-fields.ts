// A stored entry keeps the fields that its type does not declare, because another version may need them. A validator strips such fields, so
// they are put back into its output.

import { expandUnion, normalisationDescription, type ValidatorShape } from './shapes/shape.js'
import {
  findPartShape,
  findPathOfDifference,
  findUnionOption,
  isObjectWithFields,
  validateNow,
  type PlainObject
} from './values.js'

/** Returns a validator's output, with those fields of its input that its type does not declare. It changes neither value. */
export function keepUndeclaredFields(shape: ValidatorShape, output: unknown, input: unknown): unknown {
  return mayLackField(output, input) ? restore(shape, output, input, false) : output
}

/** Most values have no undeclared field, and this check is faster than a walk along their type. */
function mayLackField(output: unknown, input: unknown): boolean {
  if (output === input || typeof input !== 'object' || input === null) return false
  if (Array.isArray(input))
    return !Array.isArray(output) || input.some((item, i) => typeof item === 'object' && mayLackField(output[i], item))
  if (!isObjectWithFields(input)) return false
  if (!isObjectWithFields(output)) return true
  for (const key in input) if (!Object.hasOwn(output, key) || mayLackField(output[key], input[key])) return true
  return false
}

/** @param isNormalised whether a normalisation of an enclosing type may have moved the items of lists */
function restore(shape: ValidatorShape | undefined, output: unknown, input: unknown, isNormalised: boolean): unknown {
  if (shape === undefined || output === input || typeof output !== 'object' || output === null) return output
  const mayMove = isNormalised || expandUnion(shape).some(each => each.rules?.includes(normalisationDescription))
  if (shape.kind === 'union') return restore(findUnionOption(shape, input), output, input, mayMove)
  if (shape.kind === 'opaque') return restoreInOpaque(shape, output, input)
  if (shape.kind === 'list' && Array.isArray(output) && Array.isArray(input))
    return mayMove
      ? restoreMovedItems(shape, output, input)
      : output.map((item, i) => restore(findPartShape(shape, String(i)), item, input[i], false))
  if (shape.kind !== 'object' || !isObjectWithFields(output) || !isObjectWithFields(input)) return output
  const fields = Object.entries(input).flatMap(([key, field]): Array<[string, unknown]> => {
    const part = findPartShape(shape, key)
    if (part === undefined) return Object.hasOwn(output, key) ? [] : [[key, field]]
    const name = Object.hasOwn(shape.fields, key) ? key : String(parse(shape.keys, key))
    return Object.hasOwn(output, name) ? [[name, restore(part, output[name], field, mayMove)]] : []
  })
  return { ...output, ...Object.fromEntries(fields) }
}

/** Pairs the items by their contents. An item that the normalisation of its list has changed gets no undeclared fields. */
function restoreMovedItems(shape: ValidatorShape, output: readonly unknown[], input: readonly unknown[]): unknown[] {
  const items = input.map((item, i) => {
    const part = findPartShape(shape, String(i))
    const parsed = parse(part, item)
    return { text: toText(parsed), restored: restore(part, parsed, item, false) }
  })
  const unused = Map.groupBy(items.reverse(), each => each.text)
  return output.map(item => unused.get(toText(item))?.pop()?.restored ?? item)
}

function toText(value: unknown): string {
  return JSON.stringify(value, (_, part: unknown) => (typeof part === 'bigint' ? `${part}n` : part))
}

/** The type does not show what it declares. So the fields return by their position, but only if its validator then ignores them. */
function restoreInOpaque(shape: ValidatorShape, output: unknown, input: unknown): unknown {
  const restored = restoreByPosition(output, input)
  return findPathOfDifference(parse(shape, restored), output) === undefined ? restored : output
}

function restoreByPosition(output: unknown, input: unknown): unknown {
  if (Array.isArray(output) && Array.isArray(input)) return output.map((item, i) => restoreByPosition(item, input[i]))
  if (!isObjectWithFields(output) || !isObjectWithFields(input)) return output
  const restored: PlainObject = { ...input, ...output }
  for (const key of Object.keys(output)) restored[key] = restoreByPosition(output[key], input[key])
  return restored
}

/** Returns the output of a shape's validator. Returns the value itself if there is no validator, or if the value is invalid. */
function parse(shape: ValidatorShape | undefined, value: unknown): unknown {
  const result = shape?.source && validateNow(shape.source.validator, value)
  return result === undefined || result.issues !== undefined ? value : result.value
}
