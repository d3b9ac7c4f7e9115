import type { StandardJSONSchemaV1, StandardSchemaV1 } from '@standard-schema/spec'
import { validateWithFewIssues } from './bounded-validation.js'
import { listPathParameters } from './route-url.js'

/** The validators of a route's query parameters and body. */
export interface RouteValidators {
  readonly query: StandardSchemaV1 | undefined
  readonly body: StandardSchemaV1 | undefined
}

type ValidationResult = StandardSchemaV1.Result<unknown>
type Arguments = readonly unknown[]

/**
 * Builds the validator of a route's only argument. The result also exposes the validators of the query and the body (`parts`), because the
 * OpenAPI document is generated from them.
 * @throws TypeError if the path is invalid
 */
export function createRouteInputValidator(path: string, parts: RouteValidators): StandardSchemaV1<Arguments> {
  const names = listPathParameters(path)
  const describe = (options: StandardJSONSchemaV1.Options): object => buildJsonSchema(names, parts, options)
  const standard = {
    version: 1 as const,
    vendor: 'instar',
    validate: (args: unknown) => validate(names, parts, args),
    jsonSchema: { input: describe, output: describe },
    parts
  }
  return { '~standard': standard }
}

function validate(
  names: readonly string[],
  { query, body }: RouteValidators,
  args: unknown
): StandardSchemaV1.Result<Arguments> | Promise<StandardSchemaV1.Result<Arguments>> {
  const given: unknown = Array.isArray(args) && args.length <= 1 ? (args[0] ?? {}) : undefined
  if (!isRecord(given)) return toFailureResult('a route takes one object with its path parameters, query and body')
  const checks = [
    ...names.map(name => checkParameter(given[name])),
    query === undefined ? checkQuery(given['query']) : validateWithFewIssues(query, given['query'] ?? {}),
    body === undefined ? { value: undefined } : validateWithFewIssues(body, given['body'])
  ]
  const keys = [...names, 'query', 'body']
  if (!checks.some(each => each instanceof Promise)) return combine(keys, checks as ValidationResult[])
  return Promise.all(checks.map(each => Promise.resolve(each))).then(results => combine(keys, results))
}

function combine(keys: readonly string[], results: readonly ValidationResult[]): StandardSchemaV1.Result<Arguments> {
  const argument: Record<string, unknown> = {}
  for (const [index, key] of keys.entries()) {
    const result = results[index] as ValidationResult
    if (result.issues !== undefined)
      return { issues: result.issues.map(({ message, path = [] }) => ({ message, path: [key, ...path] })) }
    if (result.value !== undefined) argument[key] = result.value
  }
  return { value: [argument] }
}

function checkParameter(value: unknown): ValidationResult {
  if (typeof value === 'number') return { value: String(value) }
  if (typeof value !== 'string' || value === '')
    return toFailureResult('expected a number, or a string that is not empty')
  if (/\p{Surrogate}/u.test(value)) return toFailureResult('expected valid Unicode')
  // Reject "." and ".." segments. The server could normalize the path, which would let a caller reach a route outside the contract.
  return /(^|[/\\])\.\.?($|[/\\;])/.test(value)
    ? toFailureResult('the path segments "." and ".." are not allowed')
    : { value }
}

function checkQuery(value: unknown): ValidationResult {
  if (value === undefined) return { value }
  const isValid = isRecord(value) && Object.values(value).flat().every(isQueryValue)
  return isValid ? { value } : toFailureResult('expected an object whose values are strings or arrays of strings')
}

function isQueryValue(value: unknown): boolean {
  return ['string', 'number', 'boolean', 'undefined'].includes(typeof value)
}

function toFailureResult(message: string): StandardSchemaV1.FailureResult {
  return { issues: [{ message }] }
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function buildJsonSchema(
  names: readonly string[],
  parts: RouteValidators,
  options: StandardJSONSchemaV1.Options
): object {
  const properties: Record<string, object> = {}
  for (const name of names) properties[name] = { type: 'string', minLength: 1 }
  for (const name of ['query', 'body'] as const) {
    const standard = parts[name]?.['~standard'] as Partial<StandardJSONSchemaV1.Props> | undefined
    if (standard === undefined) continue
    if (standard.jsonSchema === undefined) throw new TypeError(`the ${name} of the route has no JSON Schema`)
    properties[name] = standard.jsonSchema.input(options)
  }
  const argument = { type: 'object', properties, required: Object.keys(properties), additionalProperties: false }
  return { type: 'array', prefixItems: [argument], minItems: 1, maxItems: 1 }
}
