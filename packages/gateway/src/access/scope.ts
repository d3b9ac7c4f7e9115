import { CallError, describeTokenScope, type Token } from '@instar/formats'
import type { CallHeader } from '@instar/rpc'
import {
  contractMethodName,
  decodeValue,
  openSessionMethodName,
  routeArgumentToHttpRequest
} from '@instar/simulator-runtime/codec'
import type { FacadeDescription } from '@instar/simulator-runtime/peer'
import { ContractRoutes, type RoutedMethod } from './contract-routes.js'

// Decides what a token may call. The peer checks this before the call reaches the host process or the program.

/** The parts of an HTTP request that a program's router reads. */
interface Request {
  readonly verb: string
  readonly url: string
  readonly path: string
  readonly headers: object
}

/** The safe HTTP verbs, which do not change the server's state. */
export const safeVerbs: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS'])

/** Whether a token may call a method. `name` is undefined for a request that matches no method of the contract. */
export function tokenAllowsMethod({ scope, methods }: Token, name: string | undefined, isQuery: boolean): boolean {
  return scope === 'write' || (scope === 'read' && isQuery) || (name !== undefined && methods?.includes(name) === true)
}

/** Checks that a token may call this class. @throws CallError NotAdmitted if the token is for another class */
export function assertTokenAllowsClass(token: Token, className: string): void {
  if (token.class !== undefined && token.class !== className) throw createOutOfScopeError(token)
}

/** Checks that a token may read the static assets of a class. Such a read counts as a query without a method name. @throws CallError NotAdmitted */
export function assertMayReadAssets(token: Token, className: string): void {
  assertTokenAllowsClass(token, className)
  if (!tokenAllowsMethod(token, undefined, true)) throw createOutOfScopeError(token)
}

/** Checks that a token allows an HTTP request. @throws CallError NotAdmitted */
export function assertRequestInScope(
  token: Token,
  request: Request,
  { className, method, contract }: { className: string; method: RoutedMethod | undefined; contract: ContractRoutes },
  isWebSocket: boolean
): void {
  assertTokenAllowsClass(token, className)
  if (token.scope === 'write') return
  // A WebSocket never counts as a query, because its messages can change the state.
  const isQuery = !isWebSocket && (method === undefined ? safeVerbs.has(request.verb) : method.kind === 'query')
  if (!tokenAllowsMethod(token, method?.name, isQuery)) throw createOutOfScopeError(token)
  assertUnambiguousRoute(token, request, contract, method)
}

/**
 * Checks that a token allows a call over libp2p.
 *
 * @param facade describes the methods of the called version. Undefined if no host process has served that version yet
 * @throws CallError NotAdmitted, InvalidInput, Upgrading
 */
export function assertCallInScope(
  token: Token,
  header: CallHeader,
  args: Uint8Array,
  facade: FacadeDescription | undefined
): void {
  assertTokenAllowsClass(token, header.className)
  if (token.scope === 'write' || header.method === contractMethodName || header.method === openSessionMethodName) return
  if (facade === undefined)
    throw new CallError('Upgrading', { message: 'The service is starting at this peer.', retryAfterMs: 100 })
  const contract = ContractRoutes.of(facade)
  const method = contract.methods.find(({ name }) => name === header.method)
  if (!tokenAllowsMethod(token, header.method, method?.kind === 'query')) throw createOutOfScopeError(token)
  // The arguments of the call are inserted into the route's URL, so crafted arguments could reach another route of the program.
  if (method?.http !== undefined) assertUnambiguousRoute(token, buildRouteRequest(method.http, args), contract, method)
}

/**
 * Returns an error if a token does not allow a subscription. The method is assumed to be a query, because the host refuses to watch any
 * other method.
 */
export function validateWatchScope(
  token: Token,
  { className, method }: Pick<CallHeader, 'className' | 'method'>
): CallError | undefined {
  return (token.class ?? className) === className && tokenAllowsMethod(token, method, true)
    ? undefined
    : createOutOfScopeError(token)
}

function buildRouteRequest(route: NonNullable<RoutedMethod['http']>, args: Uint8Array): Request {
  try {
    const [argument] = decodeValue(args) as readonly object[]
    const { verb, url } = routeArgumentToHttpRequest(route, { ...argument, body: undefined })
    return { verb, url, path: url.split('?', 1)[0] ?? '', headers: {} }
  } catch {
    throw new CallError('InvalidInput', { message: `The arguments do not fit the route ${route.verb} ${route.path}.` })
  }
}

/** Matches paths that web frameworks interpret differently: dot segments, encoded separators, control characters and double encoding. */
const ambiguousPath = /\/(\.|%2e){1,2}(\/|$)|[\\;]|%(2f|5c|3b|[01]|25[\da-f]{2})/i
/** Headers that let a caller override the HTTP method or the path in some web frameworks. */
const overridingHeader = /^x.((http.)?method(.override)?|(original|rewrite).ur[il])$/

/** Refuses a request that the program's own router could send to a route outside the token's scope. */
function assertUnambiguousRoute(
  { name }: Token,
  { verb, url, path, headers }: Request,
  contract: ContractRoutes,
  method: RoutedMethod | undefined
): void {
  if (
    ambiguousPath.test(path) ||
    contract.findLoosely(verb, path) !== method ||
    Object.keys(headers).some(each => overridingHeader.test(each)) ||
    (url !== path && new URLSearchParams(url.slice(path.length)).has('_method'))
  )
    throw new CallError('NotAdmitted', {
      message: `The token ${name} is limited to some methods, and this request could be mistaken for a call of another method. Send a plain path, and override neither method nor URL.`
    })
}

function createOutOfScopeError(token: Token): CallError {
  return new CallError('NotAdmitted', {
    message: `The token ${token.name} can only call ${describeTokenScope(token)}.`
  })
}
