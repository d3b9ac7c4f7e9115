import { removedFeatureOf, type RemovedFeature } from '../descriptor/removed.js'
import { classAt, versionBefore } from '../version-log/version-log.js'
import { floorOf } from './history.js'
import type { PeerState } from './state.js'
import { isOffWay } from './way.js'

/**
 * Returns the removed feature that this peer needs to run a version, to upgrade to it, or to roll back from its trial.
 *
 * @param from the version at the other end of the upgrade or rollback
 */
export function removedFeatureAt(
  state: Readonly<PeerState>,
  version: number,
  from?: number
): RemovedFeature | undefined {
  const { log, lineage, running } = state
  if (lineage === undefined) return undefined
  const { upgrade, codeVersion } = classAt(log, lineage, version)
  const before = classAt(
    log,
    lineage,
    from ?? (version > running ? versionBefore(log, lineage, version) : floorOf(state))
  )
  return removedFeatureOf(upgrade, before.codeVersion < codeVersion ? before.upgrade : undefined)
}

/** Returns the last version for which this peer still needs a removed feature. A halted version counts, because it can be resumed. */
export function neededRemovedFeature(
  state: Readonly<PeerState>
): (RemovedFeature & { readonly version: number }) | undefined {
  const { log, lineage, running } = state
  for (let each = log.length; lineage !== undefined && each >= running; each--) {
    if (each > running && isOffWay(state, each)) continue
    const removed = removedFeatureAt(state, each)
    if (removed === undefined) continue
    const version = classAt(log, lineage, each).codeVersion
    // A commit ends the need, unless the new class itself has the feature.
    const commit = `use Instar 0.2.0 until this peer has committed version ${version}`
    return { ...removed, version, instead: removedFeatureAt(state, each, each)?.instead ?? commit }
  }
  return undefined
}
