import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Method, MethodKind } from './contract.js'
import { createRouteInputValidator } from './route-input.js'
import type { HttpRoute, HttpVerb, Query } from './route-url.js'

/** The last argument of {@link get}, {@link post} and the other route functions. */
export interface RouteOptions<Q extends StandardSchemaV1 = StandardSchemaV1> {
  /**
   * The HTTP status of a successful response, such as 201. It is used when a class or a `translate` function handles the call. It also
   * appears in the OpenAPI document.
   */
  readonly status?: number
  /** Validates the query parameters. They arrive as strings, or as an array of strings if a name is repeated. */
  readonly query?: Q
}

/** The names in braces in a path, such as `id` in `/notes/{id}`. */
export type PathNames<Path extends string> = Path extends `${string}{${infer Name}}${infer Rest}`
  ? Name | PathNames<Rest>
  : never

/** The only argument of a route: its path parameters, its query parameters and its body. */
export type RouteArgument<Path extends string, Parameter, Q, Body> = Readonly<Record<PathNames<Path>, Parameter>> &
  (Partial<Q> extends Q ? { readonly query?: Q | undefined } : { readonly query: Q }) &
  (undefined extends Body ? { readonly body?: Body } : { readonly body: Body })

/** A method of a contract that is also an HTTP route. */
export type Route<
  Kind extends MethodKind,
  Path extends string,
  Q extends StandardSchemaV1,
  Body extends StandardSchemaV1,
  Output extends StandardSchemaV1
> = Method<
  Kind,
  StandardSchemaV1<
    [RouteArgument<Path, string | number, StandardSchemaV1.InferInput<Q>, StandardSchemaV1.InferInput<Body>>],
    [RouteArgument<Path, string, StandardSchemaV1.InferOutput<Q>, StandardSchemaV1.InferOutput<Body>>]
  >,
  Output
> & { readonly http: HttpRoute }

/** The type of {@link get} and {@link del}. `output` validates the JSON of the response. */
export type RouteWithoutBody<Kind extends MethodKind> = <
  const Path extends string,
  Output extends StandardSchemaV1,
  Q extends StandardSchemaV1 = StandardSchemaV1<Query>
>(
  path: Path,
  output: Output,
  options?: RouteOptions<Q>
) => Route<Kind, Path, NoInfer<Q>, StandardSchemaV1<undefined>, Output>

/** The type of {@link post}, {@link put} and {@link patch}. `body` validates the JSON of the request, and `output` that of the response. */
export type RouteWithBody = <
  const Path extends string,
  Body extends StandardSchemaV1,
  Output extends StandardSchemaV1,
  Q extends StandardSchemaV1 = StandardSchemaV1<Query>
>(
  path: Path,
  body: Body,
  output: Output,
  options?: RouteOptions<Q>
) => Route<'command', Path, NoInfer<Q>, Body, Output>

/**
 * Declares the TypeScript type of a JSON value, without run-time validation. Use `json<undefined>()` for an empty body. To validate the
 * values and describe them in the OpenAPI document, use a real validator instead.
 */
export function json<T>(): StandardSchemaV1<T> {
  return { '~standard': { version: 1, vendor: 'instar', validate: value => ({ value: value as T }) } }
}

/** Defines a GET route, which is a query: `get('/notes/{id}', json<Note>())`. */
export const get: RouteWithoutBody<'query'> = (path, output, options) => route('GET', path, undefined, output, options)

/** Defines a DELETE route, which is a command. If an upgrade or a rollback of the program interrupts the request, the peer may retry it. */
export const del: RouteWithoutBody<'command'> = (path, output, options) =>
  route('DELETE', path, undefined, output, options)

/** Defines a PUT route, which is a command. If an upgrade or a rollback of the program interrupts the request, the peer may retry it. */
export const put: RouteWithBody = (path, body, output, options) => route('PUT', path, body, output, options)

/** Defines a POST route, which is a command that runs at most once. */
export const post: RouteWithBody = (path, body, output, options) => route('POST', path, body, output, options)

/** Defines a PATCH route, which is a command that runs at most once. */
export const patch: RouteWithBody = (path, body, output, options) => route('PATCH', path, body, output, options)

function route<R>(
  verb: HttpVerb,
  path: string,
  body: StandardSchemaV1 | undefined,
  output: StandardSchemaV1,
  { status, query }: RouteOptions = {}
): R {
  if (status !== undefined && !(Number.isInteger(status) && status >= 200 && status < 300))
    throw new TypeError(`The route ${verb} ${path} has the status ${status}: use a status from 200 to 299.`)
  const method: Method = {
    kind: verb === 'GET' ? 'query' : 'command',
    input: createRouteInputValidator(path, { query, body }),
    output,
    http: status === undefined ? { verb, path } : { verb, path, status }
  }
  return method as R
}
