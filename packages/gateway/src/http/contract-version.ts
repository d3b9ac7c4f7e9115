import type { RoutingTable, VersionRoute } from '@instar/core'
import { CallError } from '@instar/formats'
import type { FacadeDescription } from '@instar/simulator-runtime/peer'
import { filterByFingerprint } from '@instar/simulator-runtime/web'
import type { RequestHead } from './request-head.js'

/** A snapshot of the versions that a peer serves. */
export interface ServedVersionsSnapshot {
  readonly routes: RoutingTable
  readonly facades: readonly FacadeDescription[]
  /** The version that the peer's object runs. */
  readonly running: number
  /** Returns the id of the contract of a route's version. All versions with the same contract have the same id. */
  readonly contractIdOf: (route: VersionRoute) => string | undefined
}

interface ContractIndex {
  readonly ids: Map<number, string>
  /** For each contract id, the version that serves its calls. */
  readonly versions: Map<string, number>
}

const indexes = new WeakMap<RoutingTable, ContractIndex>()

/** Returns the version that a request names, by its number or by its contract. @throws CallError UnknownVersion, Upgrading */
export function findRequestedVersion(
  served: ServedVersionsSnapshot,
  { version, contract }: RequestHead
): number | undefined {
  if (contract === undefined) return version
  if (version !== undefined) return resolveVersionServingSameContract(served, version)
  return indexContracts(served).versions.get(contract.id ?? '') ?? findByFingerprint(served, contract.fingerprint)
}

/** Returns the id of a served version's contract. */
export function getServedContractId(served: ServedVersionsSnapshot, version: number): string {
  return indexContracts(served).ids.get(version) ?? ''
}

/** Returns the version that currently serves the contract of `version`. The result changes when a patch is installed or rolled back. */
export function resolveVersionServingSameContract(served: ServedVersionsSnapshot, version: number): number {
  const { ids, versions } = indexContracts(served)
  return versions.get(ids.get(version) ?? '') ?? version
}

function findByFingerprint(served: ServedVersionsSnapshot, fingerprint: string): number {
  const { facades, routes } = served
  const found = new Set(
    filterByFingerprint(facades, fingerprint).map(each => resolveVersionServingSameContract(served, each.revision))
  )
  const [only] = found
  if (only !== undefined && found.size === 1) return only
  if (facades[0] === undefined)
    throw new CallError('Upgrading', { message: 'The service has not started at this peer yet.', retryAfterMs: 100 })
  const { className } = facades[0]
  const message =
    only === undefined
      ? `This peer serves no version of ${className} with the client's methods and types. Load the current page, or build the client with the contract file of a served version.`
      : `The contracts of the versions ${[...found].join(' and ')} of ${className} look the same: pass { version } to createClient.`
  throw new CallError('UnknownVersion', { message, newest: routes.newest })
}

/**
 * Maps each contract to one version. Among served versions, it chooses the one nearest to the running version, so that the peer can retire
 * the others. If no version with the contract is served, it prefers one that may be served later, because callers then retry instead of
 * giving up.
 */
function indexContracts({ routes, running, contractIdOf }: ServedVersionsSnapshot): ContractIndex {
  let index = indexes.get(routes)
  if (index !== undefined) return index
  indexes.set(routes, (index = { ids: new Map(), versions: new Map() }))
  const rank = ({ state }: VersionRoute): number => ['retired', 'halted', 'notYet', 'served'].indexOf(state)
  const distance = ({ version }: VersionRoute): number => Math.abs(version - running)
  for (const route of routes.entries.toSorted((a, b) => rank(a) - rank(b) || distance(b) - distance(a))) {
    const id = contractIdOf(route)
    if (id === undefined) continue
    index.ids.set(route.version, id)
    index.versions.set(id, route.version)
  }
  return index
}
