import type { Routes, VersionRoute } from '@instar/core'
import type { FacadeDescription } from '@instar/simulator-runtime/host'

/** A snapshot of the versions that a peer serves. */
export interface Served {
  readonly routes: Routes
  readonly facades: readonly FacadeDescription[]
  /** The version that the peer's object runs. */
  readonly running: number
  /** Returns the id that all versions with one contract share. */
  readonly contractIdOf: (route: VersionRoute) => string | undefined
}

interface ContractIndex {
  readonly ids: Map<number, string>
  /** The version that takes the calls of each contract. */
  readonly versions: Map<string, number>
}

const indexes = new WeakMap<Routes, ContractIndex>()

/** Returns the version that now takes the calls for the contract of `version`. It changes with a patch, and with its rollback. */
export function followContract(served: Served, version: number): number {
  const { ids, versions } = indexContracts(served)
  return versions.get(ids.get(version) ?? '') ?? version
}

/**
 * Prefers the served version that is nearest to the running one, so that the peer can retire the others. Among versions that are not
 * served, it prefers one that may return, because its callers retry.
 */
function indexContracts({ routes, running, contractIdOf }: Served): ContractIndex {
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
