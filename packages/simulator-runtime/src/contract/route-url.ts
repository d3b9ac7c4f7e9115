/** The HTTP methods that a route can have. */
export type HttpVerb = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'

/** The HTTP verb and path of a contract method. */
export interface HttpRoute {
  readonly verb: HttpVerb
  /** A path with parameters in braces, such as `/notes/{id}/done`. */
  readonly path: string
  /** The status of a successful response, if the contract declares one. */
  readonly status?: number
}

/** The query parameters of a request. A repeated name has an array of values. */
export type Query = Readonly<Record<string, string | readonly string[] | undefined>>

const parameterPattern = /\{(\w+)\}/g
const segmentPattern = /^[\w.~!$&'()*+,=:@%-]*(\{[A-Za-z]\w*\}[\w.~!$&'()*+,=:@%-]*)?$/

/** Returns the names of the parameters of a path, in order. @throws TypeError if the path is invalid */
export function listPathParameters(path: string): string[] {
  if (!path.startsWith('/') || !path.split('/').every(segment => segmentPattern.test(segment)))
    throw new TypeError(
      `The path ${path} is invalid: write it like /notes/{id}, without a query and with at most one parameter between two slashes.`
    )
  const names = [...path.matchAll(parameterPattern)].map(match => match[1] as string)
  if (new Set([...names, 'query', 'body']).size < names.length + 2)
    throw new TypeError(`The path ${path} is invalid: give each parameter its own name, other than query and body.`)
  return names
}

/** Converts the validated argument of a route into a request. `url` is the path with the query, and `body` is JSON. */
export function routeArgumentToHttpRequest(
  { verb, path }: HttpRoute,
  argument: unknown
): { readonly verb: HttpVerb; readonly url: string; readonly body: string | undefined } {
  const { query = {}, body, ...parameters } = argument as Record<string, unknown>
  const search = new URLSearchParams()
  for (const [name, values] of Object.entries(query as Record<string, string | string[] | Date | undefined>))
    for (const value of [values ?? []].flat()) search.append(name, value instanceof Date ? value.toISOString() : value)
  const filled = path.replace(parameterPattern, (_, name: string) => encodeURIComponent(String(parameters[name])))
  return {
    verb,
    url: search.size === 0 ? filled : `${filled}?${search.toString()}`,
    body: body === undefined ? undefined : JSON.stringify(body)
  }
}

/** Returns a pattern for the paths of a route, with a named group for each parameter. @throws TypeError if the path is invalid */
export function buildRoutePathPattern(path: string): RegExp {
  listPathParameters(path)
  return new RegExp(`^${path.replace(/[.$()*+]/g, '\\$&').replace(parameterPattern, '(?<$1>[^/]+)')}$`)
}

/**
 * Converts a request into the argument of a route. Returns undefined if the path does not match, or has an invalid percent sign.
 *
 * @param pattern the result of {@link buildRoutePathPattern}
 * @param body the parsed JSON, or undefined for an empty body
 */
export function httpRequestToRouteArgument(
  pattern: RegExp,
  url: string,
  body: unknown
): Record<string, unknown> | undefined {
  const [path = ''] = url.split('?', 1)
  const match = pattern.exec(path)
  if (match === null) return undefined
  const argument: Record<string, unknown> = body === undefined ? {} : { body }
  try {
    for (const [name, value] of Object.entries(match.groups ?? {})) argument[name] = decodeURIComponent(value)
  } catch {
    return undefined
  }
  const query = new Map<string, string[]>()
  for (const [name, value] of new URLSearchParams(url.slice(path.length))) {
    const values = query.get(name) ?? []
    values.push(value)
    query.set(name, values)
  }
  if (query.size > 0)
    argument['query'] = Object.fromEntries([...query].map(([name, all]) => [name, all.length > 1 ? all : all[0]]))
  return argument
}
