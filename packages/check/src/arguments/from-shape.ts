import { isOptionalShape, listUnionOptions, type ValidatorShape } from '@instar/simulator-runtime/internal'
import type { ValidatorJsonSchema } from './from-json-schema.js'

/** Sample values of the types that JSON lacks. */
const samples: Readonly<Record<string, readonly unknown[]>> = {
  bigint: [1n, 2n, 3n],
  Date: [new Date('2026-01-01'), new Date('2026-01-02')],
  Uint8Array: [Uint8Array.of(1), Uint8Array.of(2, 3)]
}

/** Maps the names of the validator libraries' string rules to JSON Schema formats. The first match wins. */
const formats = [
  [/datetime|timestamp/, 'date-time'],
  [/date/, 'date'],
  [/email/, 'email'],
  [/url/, 'uri'],
  [/uuid/, 'uuid']
] as const

/**
 * Builds a JSON schema for a validator that does not provide one. Use it only to generate values: it lacks some constraints, and a
 * recursive type becomes a cyclic object.
 */
export function toJsonSchema(
  shape: ValidatorShape,
  known = new Map<ValidatorShape, ValidatorJsonSchema>()
): ValidatorJsonSchema {
  const found = known.get(shape)
  if (found !== undefined) return found
  const schema = {}
  known.set(shape, schema)
  return Object.assign(
    schema,
    describeShape(shape, nested => toJsonSchema(nested, known))
  )
}

function describeShape(
  shape: ValidatorShape,
  describe: (nested: ValidatorShape) => ValidatorJsonSchema
): ValidatorJsonSchema {
  const { min, max, rules = [] } = shape
  switch (shape.kind) {
    case 'any':
      return { type: 'string' }
    case 'opaque':
      return {}
    case 'literal':
      return { const: fromSourceText(shape.name) }
    case 'scalar': {
      if (shape.name !== 'string') return { type: shape.name, enum: samples[shape.name], minimum: min, maximum: max }
      const [, format] = formats.find(([words]) => rules.some(rule => words.test(rule.split('/')[0] ?? ''))) ?? []
      const pattern = /\/(.+)\/[a-z]*$/m.exec(rules.join('\n'))?.[1]
      return { type: 'string', minLength: min, maxLength: max, format, pattern }
    }
    case 'union': {
      // Drop `undefined` from the union, because the enclosing object or list already omits optional values.
      const options = listUnionOptions(shape).filter(each => each.kind !== 'literal' || !isOptionalShape(each))
      return options.length === 1
        ? describeShape(options[0] as ValidatorShape, describe)
        : { anyOf: options.map(describe) }
    }
    case 'list':
      return {
        type: 'array',
        prefixItems: shape.items.map(describe),
        items: shape.rest && describe(shape.rest),
        minItems: min ?? shape.items.findLastIndex(each => !isOptionalShape(each)) + 1,
        maxItems: max
      }
    case 'object': {
      const fields = Object.entries(shape.fields)
      return {
        type: 'object',
        properties: Object.fromEntries(fields.map(([key, field]) => [key, describe(field)])),
        required: fields.flatMap(([key, field]) => (isOptionalShape(field) ? [] : [key])),
        propertyNames: shape.keys && describe(shape.keys),
        additionalProperties: shape.keys && shape.rest && describe(shape.rest)
      }
    }
  }
}

function fromSourceText(literal: string): unknown {
  if (literal === 'undefined') return undefined
  return /^-?\d+n$/.test(literal) ? BigInt(literal.slice(0, -1)) : JSON.parse(literal)
}
