import { CallError } from '@instar/formats'
import type { CallHeader } from '@instar/rpc'
import { routeCall } from '../rpc/router.js'
import { ContractRoutes, type RoutedMethod } from '../access/contract-routes.js'
import { findRequestedVersion, type ServedVersionsSnapshot } from './contract-version.js'
import { HttpRejection } from './problem.js'
import type { RequestHead } from './request-head.js'

export type { ServedVersionsSnapshot }

/** A version that the peer serves. */
export interface ServedVersion {
  readonly version: number
  readonly revision: number
  readonly className: string
  readonly isRunning: boolean
  readonly contract: ContractRoutes
}

/** The version and method that handle a request. If no method matches, only a program can serve the request. */
export interface RequestTarget extends ServedVersion {
  readonly method: RoutedMethod | undefined
}

const retryAfterMs = 250

/**
 * Chooses the version and the method for a request. The first rule that applies decides the version:
 *
 * 1. the version that the caller requests
 * 2. the operator's default version, if it has the route
 * 3. the oldest served version that has the route
 *
 * If no version declares the route, the request goes to the running version. After rule 2 or 3, the arguments can still move the request
 * to an extension: see `chooseFittingTarget`.
 *
 * @throws CallError if the requested or default version is not served, and the errors of {@link createNoRouteError}
 */
export function routeRequest(
  head: RequestHead,
  served: ServedVersionsSnapshot,
  byDefault: number | undefined
): RequestTarget {
  const { verb, path } = head
  const requested = findRequestedVersion(served, head)
  const wanted = chooseServedVersion(served, requested ?? byDefault)
  const method = wanted.contract.find(verb, path)
  if (method !== undefined || (requested !== undefined && wanted.isRunning)) return toTarget(wanted, method)
  const all = listOneVersionPerContract(served).map(version => resolveServedVersion(served, version))
  const other = all.find(each => each.contract.find(verb, path) !== undefined)
  if (other === undefined) return toTarget(all.find(each => each.isRunning) ?? wanted, undefined)
  if (requested !== undefined) throw createNoRouteError(head, wanted)
  return toTarget(other, other.contract.find(verb, path))
}

/** Returns a target at the running version, for a request that no contract describes. @throws CallError if the running version is not served */
export function resolveTargetAtRunningVersion(served: ServedVersionsSnapshot): RequestTarget {
  return {
    ...resolveServedVersion(served, Math.max(served.running, 1)),
    contract: ContractRoutes.none,
    method: undefined
  }
}

/** Returns the target of a request at the version that serves `revision`. Returns `target` itself if the peer no longer serves that revision. */
export function moveTargetToRevision(
  target: RequestTarget,
  served: ServedVersionsSnapshot,
  revision: unknown
): RequestTarget {
  if (revision === target.revision) return target
  const at = listOneVersionPerContract(served)
    .map(version => resolveServedVersion(served, version))
    .find(each => each.revision === revision)
  const method = at?.contract.methods.find(each => each.name === target.method?.name)
  return at === undefined || method === undefined ? target : toTarget(at, method)
}

/** Returns the given version, or else the oldest served one. @throws CallError if it is not served */
export function chooseServedVersion(served: ServedVersionsSnapshot, version: number | undefined): ServedVersion {
  return resolveServedVersion(served, version ?? listOneVersionPerContract(served)[0] ?? Math.max(served.running, 1))
}

/** Returns the error for a request that matches none of a version's routes. */
export function createNoRouteError(
  { verb, path }: RequestHead,
  { className, version, contract }: ServedVersion
): Error {
  const message = `Version ${version} of ${className} has no route ${verb} ${path.slice(0, 200)}. /.instar/openapi.json lists its routes.`
  const verbs = contract.listVerbsForPath(path)
  return verbs.length === 0
    ? new CallError('UnknownMethod', { message })
    : new HttpRejection('MethodNotAllowed', message, ['allow', verbs.join(', ')])
}

/** Returns the header of a call without a session. */
export function createCallHeader(
  { version, className }: Pick<ServedVersion, 'version' | 'className'>,
  method: string,
  remainingMs = 1
): CallHeader {
  return { version, className, method, seq: 0, doneBelow: 0, remainingMs }
}

function toTarget(at: ServedVersion, method: RoutedMethod | undefined): RequestTarget {
  const { version, revision, className, isRunning, contract } = at
  return { version, revision, className, isRunning, contract, method }
}

/**
 * Returns one served version for each contract, oldest first. If several versions share a contract, picks the one nearest to the running
 * version, so that the peer can stop serving the others.
 */
function listOneVersionPerContract({ routes, running }: ServedVersionsSnapshot): number[] {
  const versions: number[] = []
  const current = routes.entries.find(each => each.version === running)?.revision
  let last: number | undefined
  for (const { version, revision, servedAs } of routes.entries) {
    // Skip versions that have the running version's revision, other than the running version itself. Versions of other release channels
    // have that revision, and can appear anywhere in the list.
    if (revision === undefined || servedAs !== undefined || (revision === current && version !== running)) continue
    if (revision !== last) versions.push(version)
    else if (version <= running) versions[versions.length - 1] = version
    last = revision
  }
  return versions
}

function resolveServedVersion({ routes, facades }: ServedVersionsSnapshot, version: number): ServedVersion {
  const className = routes.entries.find(each => each.version === version)?.className ?? ''
  const routing = routeCall(createCallHeader({ version, className }, ''), routes, retryAfterMs)
  if ('refusal' in routing) throw routing.refusal
  const { revision } = routing
  const facade = facades.find(each => each.revision === revision)
  if (facade === undefined)
    throw new CallError('Upgrading', { message: `Version ${version} is starting at this peer.`, retryAfterMs })
  return { version, revision, className, isRunning: facade.role === 'object', contract: ContractRoutes.of(facade) }
}
