// After an upgrade is committed, the simulation object for an old version can still fail during a call. The failed call has no effect, and
// the peer keeps serving the old version (R8). The peer records the failure for two reasons. The status reports it. And if the simulation
// object fails again while a repair is on trial, the peer knows that the repair is not to blame.

import { classAtVersion } from '@instar/formats'
import type { Now } from '../now.js'
import { lowestRunnableVersion } from '../state/history.js'
import type { SimulationFault } from '../state/journal-entries.js'
import type { PeerState } from '../state/state.js'

/**
 * A recorded failure expires if it does not recur within this time. Failures must expire, because a single slow response of another service
 * can cause one.
 */
const faultRetentionMs = 86_400_000

/**
 * Returns the last failure of an old version's simulation object. Returns undefined if the failure has expired, or if the peer has since
 * committed a version that replaces the failed code.
 */
export function findSimulationFault(
  state: Readonly<PeerState>,
  version: number,
  now: Now
): SimulationFault | undefined {
  const { log, lineage, host, running, lowest } = state
  const fault = state.quiet.get(version)?.fault
  if (fault === undefined || lineage === undefined || version < lowest || version >= running) return undefined
  const { revision } = classAtVersion(log, lineage, version)
  const isReplaced = host.plan?.past.every(each => each.revision !== revision || each.bundle !== fault.bundle) === true
  return (isReplaced && lowestRunnableVersion(state) === running) || now.wallMs - fault.atMs >= faultRetentionMs
    ? undefined
    : fault
}

/** Returns the failure that caused a version to be retired. Returns undefined once the operator has acknowledged that failure. */
export function findFaultThatRetiredVersion({ versions }: Readonly<PeerState>, version: number) {
  const { phase, cause } = versions.get(version) ?? {}
  return phase === 'retired' && cause?.code === 'retiredAfterFailure' ? cause : undefined
}
