import { removedFeatureOf, type RemovedFeature } from '../descriptor/removed.js'
import { classAt, versionBefore } from '../version-log/version-log.js'
import { floorOf } from './history.js'
import type { PeerState } from './state.js'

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
