import { defined, CallError, type CallErrorDetail, type Route, type Routes } from '@instar/core'
import type { CallHeader } from '@instar/rpc'

/**
 * Where a call goes, or why it is refused. If `news` is true, the caller seems to have trust documents that this peer does not have yet.
 */
export type Routing =
  | { readonly revision: number; readonly isProvisional?: true }
  | { readonly refusal: CallError; readonly news: boolean }

/**
 * Selects the object or simulation object that answers a call (R2), or refuses the call before any code runs (R3). Reads only the header.
 *
 * @param retryAfterMs - when to retry if this peer does not serve the version yet
 */
export function routeCall(header: CallHeader, routes: Routes, retryAfterMs: number): Routing {
  const { version } = header
  const { divergedAt } = routes
  if (divergedAt !== undefined && version >= divergedAt) {
    const message = `this peer has committed a version ${divergedAt} that the root role decided against, so it answers no call at ${divergedAt} or above: ${servedText(routes)}`
    return { refusal: new CallError('Diverged', describe(routes, message)), news: false }
  }
  const route = routes.entries.find(each => each.version === version)
  if (route === undefined) return unknown(version, routes, retryAfterMs)
  if (header.chainId !== undefined && header.chainId !== route.chainId) {
    // The caller has a different descriptor for the same version number (R20). Both peers exchange descriptors as evidence of the fork, and
    // refuse each other's calls.
    const message = `the caller expects a different version ${version} (chain id ${header.chainId}, here ${route.chainId}), so no call at it or above is answered`
    return { refusal: new CallError('Diverged', describe(routes, message)), news: true }
  }
  if (header.className !== route.className) {
    const message = `this peer runs ${route.className} at version ${version}, not ${header.className}`
    return { refusal: new CallError('UnknownClass', describe(routes, message)), news: false }
  }
  return byState(route, routes, retryAfterMs)
}

const hostDownRetryAfterMs = 10_000

function byState(route: Route, routes: Routes, retryAfterMs: number): Routing {
  const { version, className } = route
  switch (route.state) {
    case 'served':
      // A served version always has a revision, unless the routing table is wrong. In that case the caller can retry after the table is
      // updated.
      if (route.revision !== undefined)
        return { revision: route.revision, ...defined({ isProvisional: route.isProvisional }) }
      return {
        refusal: notYet(`version ${version} of ${className} is being set up here`, routes, retryAfterMs),
        news: false
      }
    case 'notYet': {
      const message = `version ${version} of ${className} is not introduced here yet, or was rolled back`
      return { refusal: notYet(message, routes, retryAfterMs), news: false }
    }
    case 'halted': {
      const message = `version ${version} of ${className} is halted${route.cause === undefined ? '' : `: ${route.cause}`}`
      return { refusal: notYet(message, routes, retryAfterMs), news: false }
    }
    case 'down': {
      const message = `the host of ${className} stays down here until an operator starts it again: ${route.cause ?? 'it crashed'}`
      // Ask for a long retry delay, because the host process will not run again until an operator restarts it.
      return {
        refusal: new CallError('HostDown', { ...describe(routes, message), retryAfterMs: hostDownRetryAfterMs }),
        news: false
      }
    }
    case 'retired': {
      const { cause } = route
      const why = cause === undefined ? '' : `, because ${cause}`
      const message = `version ${version} of ${className} is retired here${why}: ${servedText(routes)}`
      const detail = { ...describe(routes, message), ...defined({ reason: cause }) }
      return { refusal: new CallError('Retired', detail), news: false }
    }
    case 'superseded': {
      const by = route.by
      const message = `version ${version} was superseded${by === undefined ? '' : ` by ${by}`}: ${servedText(routes)}`
      const detail = { ...describe(routes, message), ...defined({ by }) }
      return { refusal: new CallError('Superseded', detail), news: false }
    }
    case 'forked': {
      const message = `version ${version} is forked: there are two valid descriptors for it, and the root role must decide`
      return { refusal: new CallError('UnknownVersion', describe(routes, message)), news: false }
    }
  }
}

function unknown(version: number, routes: Routes, retryAfterMs: number): Routing {
  if (version > routes.newest || routes.entries.length === 0) {
    const message = `version ${version} is not known here yet; the newest known is ${routes.newest}`
    return { refusal: notYet(message, routes, retryAfterMs), news: version > routes.newest }
  }
  // A version older than every entry in the routing table went out of service before this peer joined.
  const message = `version ${version} is not served here: ${servedText(routes)}`
  const code = version < (routes.entries[0] as Route).version ? 'Retired' : 'UnknownVersion'
  return { refusal: new CallError(code, describe(routes, message)), news: false }
}

function notYet(message: string, routes: Routes, retryAfterMs: number): CallError {
  return new CallError('NotYet', { ...describe(routes, `${message}: ${servedText(routes)}`), retryAfterMs })
}

/** The detail that every refusal includes. It lists the served versions, so that the caller can choose one or upgrade (§14). */
function describe(routes: Routes, message: string): Omit<CallErrorDetail, 'executed'> {
  return { message, newest: routes.newest, ...defined({ served: routes.served }) }
}

function servedText({ served }: Routes): string {
  if (served === undefined) return 'nothing is served now'
  return served[0] === served[1] ? `version ${served[0]} is served` : `versions ${served[0]} to ${served[1]} are served`
}
