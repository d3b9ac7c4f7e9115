import type { RoutingTable, VersionRoute } from '@instar/core'
import {
  addRetryHintIfImplementationError,
  type CallerIdentity,
  CallError,
  type CallErrorDetail,
  createThrottle,
  omitUndefined,
  toCallError,
  type Token
} from '@instar/formats'
import type { ServiceCallTarget } from '@instar/driver'
import type { CallHeader, Cancellation } from '@instar/rpc'
import { commitStatusMethodName, contractMethodName, encodeValue } from '@instar/simulator-runtime/codec'
import type { FacadeDescription } from '@instar/simulator-runtime/peer'
import { hopsMax, type CallStatistics } from './call-statistics.js'
import type { WaitingCallLog } from './waiting-calls.js'
import { assertCallInScope } from '../access/scope.js'

export interface RouterInit {
  /** Returns the routing table for all versions. Runs on every call, so it must be fast. */
  readonly routes: () => RoutingTable
  readonly host: Pick<ServiceCallTarget, 'call'>
  /** Returns the description of the methods of a revision. The router needs it to check a token's scope. */
  readonly facadeOf?: (revision: number) => FacadeDescription | undefined
  /** Receives the outcome of every call, even if the router has refused the call. */
  readonly record: CallStatistics
  /** Receives the outcomes of the calls that the objects of members make. */
  readonly waiting?: WaitingCallLog
  /**
   * Runs if the caller knows a version or a descriptor that this peer lacks, so that this peer can fetch it from the caller (R3, R20). Runs
   * at most once a second for each caller.
   */
  readonly onHigherVersion?: (peer: string, version: number) => void
  /** If a version is not served yet, its callers are asked to retry after this time. */
  readonly notYetRetryAfterMs?: number
  readonly now: () => number
}

interface RoutedCall {
  readonly from: CallerIdentity['kind']
  /** The token whose scope limits the call. */
  readonly token?: Token | undefined
  readonly signal: Cancellation
  readonly remainingMs: number
}

/** Forwards a call to the host process, or rejects it. @throws CallError, and nothing else */
export type Router = (caller: string, header: CallHeader, body: Uint8Array, call: RoutedCall) => Promise<Uint8Array>

const retryAfterMsDefault = 200
const higherVersionThrottleMs = 1_000

/** Creates the function that handles all incoming calls (R2, R3). It does not change the body of a call. */
export function createRouter(init: RouterInit): Router {
  const { host, record, now, notYetRetryAfterMs = retryAfterMsDefault } = init
  const isNotificationDue = createThrottle<string>({ spanMs: higherVersionThrottleMs, now })

  function recordFailure(caller: string, header: CallHeader, error: CallError, { from }: RoutedCall): CallError {
    if (from === 'member') init.waiting?.add(caller, header, error)
    record.add(caller, header, error.code)
    return error
  }

  function isProvisional(version: number): boolean {
    return init.routes().entries.find(each => each.version === version)?.isProvisional === true
  }

  return async (caller, header, body, call) => {
    const { version } = header
    if ((header.hops ?? 0) > hopsMax) throw recordFailure(caller, header, createTooManyHopsError(header), call)
    const routing = routeCall(header, init.routes(), notYetRetryAfterMs)
    if ('refusal' in routing) {
      // Call `onHigherVersion` only if the caller is a member. A client has no trust documents that this peer could fetch.
      if (routing.news && call.from === 'member' && isNotificationDue(caller)) init.onHigherVersion?.(caller, version)
      throw recordFailure(caller, header, routing.refusal, call)
    }
    if (call.token !== undefined) assertCallInScope(call.token, header, body, init.facadeOf?.(routing.revision))
    const isFromObject = (header.hops ?? 0) > 0
    // The built-in method `$committed` checks whether committed code serves a version. Send a trivial call through the host first, so that
    // the response waits until any running switch has ended.
    const asksIfCommitted = isFromObject && header.method === commitStatusMethodName
    const method = asksIfCommitted ? contractMethodName : header.method
    try {
      // The caller named in the header can be forged. Replace it with the connection's authenticated identity.
      const { revision } = routing
      const { remainingMs, signal } = call
      const result = await host.call({ ...header, method, revision, caller, remainingMs }, body, signal)
      record.add(caller, header, 'ok')
      if (isFromObject) init.waiting?.add(caller, header)
      return asksIfCommitted ? encodeValue(!isProvisional(version)) : result
    } catch (thrown) {
      const error = toCallError(thrown, 'the host failed: ')
      // Check again whether the route is provisional (other code may serve this version soon), because a switch may have begun since the
      // call arrived.
      const mayEnd = isFromObject && (routing.isProvisional ?? isProvisional(version))
      throw recordFailure(caller, header, mayEnd ? addRetryHintIfImplementationError(error) : error, call)
    }
  }
}

function createTooManyHopsError({ className, method, hops, trail }: CallHeader): CallError {
  const message = `${className}.${method} was called through ${hops} peers, at most ${hopsMax} are allowed: ${trail ?? ''} → ${className}.${method}`
  return new CallError('TooManyHops', { message })
}

/**
 * The result of routing a call: the revision that serves it, or the error that rejects it. If `news` is true, the caller seems to know
 * signed versions that this peer has not fetched yet.
 */
export type RoutingDecision =
  | { readonly revision: number; readonly isProvisional?: true }
  | { readonly refusal: CallError; readonly news: boolean }

/**
 * Selects the object or simulation object that serves a call (R2), or rejects the call before any code runs (R3). Reads only the header.
 *
 * @param retryAfterMs - when to retry if this peer does not serve the version yet
 */
export function routeCall(
  header: Pick<CallHeader, 'version' | 'chainId' | 'className'>,
  routes: RoutingTable,
  retryAfterMs: number
): RoutingDecision {
  const { version } = header
  const { divergedAt } = routes
  if (divergedAt !== undefined && version >= divergedAt) {
    const message = `this peer has committed a version ${divergedAt} that the root role decided against, so it serves no call at ${divergedAt} or above: ${describeServedVersions(routes)}`
    return { refusal: new CallError('Diverged', buildErrorDetail(routes, message)), news: false }
  }
  const route = routes.entries.find(each => each.version === version)
  if (route === undefined) return routeUnknownVersion(version, routes, retryAfterMs)
  if (header.chainId !== undefined && header.chainId !== route.chainId) {
    // This is a fork: the caller has a different descriptor for the same version number (R20). The two peers exchange their descriptors as
    // evidence, and refuse each other's calls.
    const message = `the caller expects a different version ${version} (chain id ${header.chainId}, here ${route.chainId}), so no call to that version or a later one is served`
    return { refusal: new CallError('Diverged', buildErrorDetail(routes, message)), news: true }
  }
  if (header.className !== route.className) {
    const message = `this peer runs ${route.className} at version ${version}, not ${header.className}`
    return { refusal: new CallError('UnknownClass', buildErrorDetail(routes, message)), news: false }
  }
  if (route.state === 'served' && route.revision !== undefined)
    return { revision: route.revision, ...omitUndefined({ isProvisional: route.isProvisional }) }
  return { refusal: createNotServedError(route, routes, retryAfterMs), news: false }
}

function createNotServedError(route: VersionRoute, routes: RoutingTable, retryAfterMs: number): CallError {
  const { version, className, cause, by } = route
  switch (route.state) {
    case 'served':
      // A served version always has a revision, unless the routing table is wrong. In that case the caller can retry after the table is
      // updated.
      return createNotYetError(`version ${version} of ${className} is being set up here`, routes, retryAfterMs)
    case 'notYet': {
      const why = cause === undefined ? ', or was rolled back' : ` (${cause})`
      const message = `version ${version} of ${className} is not introduced here yet${why}`
      return createNotYetError(message, routes, retryAfterMs)
    }
    case 'halted': {
      const message = `version ${version} of ${className} is halted${cause === undefined ? '' : `: ${cause}`}`
      return createNotYetError(message, routes, retryAfterMs)
    }
    case 'retired': {
      const why = cause === undefined ? '' : `, because ${cause}`
      const message = `version ${version} of ${className} is retired here${why}: ${describeServedVersions(routes)}`
      return new CallError('Retired', { ...buildErrorDetail(routes, message), ...omitUndefined({ reason: cause }) })
    }
    case 'superseded': {
      const message = `version ${version} was superseded${by === undefined ? '' : ` by ${by}`}: ${describeServedVersions(routes)}`
      return new CallError('Superseded', { ...buildErrorDetail(routes, message), ...omitUndefined({ by }) })
    }
    case 'forked': {
      const message = `version ${version} is forked: there are two valid descriptors for it, and the root role must decide`
      return new CallError('UnknownVersion', buildErrorDetail(routes, message))
    }
  }
}

function routeUnknownVersion(version: number, routes: RoutingTable, retryAfterMs: number): RoutingDecision {
  if (version > routes.newest || routes.entries.length === 0) {
    const message = `version ${version} is not known here yet; the newest known is ${routes.newest}`
    return { refusal: createNotYetError(message, routes, retryAfterMs), news: version > routes.newest }
  }
  // If the version is older than every entry in the routing table, it was retired before this peer joined.
  const message = `version ${version} is not served here: ${describeServedVersions(routes)}`
  const code = version < (routes.entries[0] as VersionRoute).version ? 'Retired' : 'UnknownVersion'
  return { refusal: new CallError(code, buildErrorDetail(routes, message)), news: false }
}

function createNotYetError(message: string, routes: RoutingTable, retryAfterMs: number): CallError {
  return new CallError('NotYet', {
    ...buildErrorDetail(routes, `${message}: ${describeServedVersions(routes)}`),
    retryAfterMs
  })
}

/** Builds the error detail that every rejection includes. It lists the served versions, so that the caller can choose one or upgrade (§14). */
function buildErrorDetail(routes: RoutingTable, message: string): Omit<CallErrorDetail, 'executed'> {
  return { message, newest: routes.newest, ...omitUndefined({ served: routes.served }) }
}

function describeServedVersions({ served }: RoutingTable): string {
  if (served === undefined) return 'nothing is served now'
  return served[0] === served[1] ? `version ${served[0]} is served` : `versions ${served[0]} to ${served[1]} are served`
}
