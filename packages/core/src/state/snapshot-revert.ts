import { isRevertibleToSnapshot, lacksUpgrade } from '../version-log/layout.js'
import { classAt, upgradeAt } from '../version-log/version-log.js'
import { rollbackTargetOf } from './history.js'
import { removedFeatureAt } from './removed-features.js'
import type { PeerState } from './state.js'
import { isWaived } from './approval.js'
import { isOfOtherChannel } from './upgrade-path.js'

/** A signed revert that asks this peer to return its program to the snapshot from before the running version (§4). */
interface SnapshotRevert {
  /** Only an approval of this very version counts. The policy `approve` was not set with the loss of writes in mind. */
  readonly isApproved: boolean
  /** Undefined until a host has listed the old states. */
  readonly hasSnapshot: boolean | undefined
  /** Says what the revert loses, as a clause. */
  readonly effect: string
  /** Says what the revert does or waits for, as a clause. */
  readonly reason: string
}

/** Returns what the version `repair` asks of this peer, if it reverts the running program to its snapshot. */
export function snapshotRevertOf(state: Readonly<PeerState>, repair: number): SnapshotRevert | undefined {
  const { log, lineage, running, oldStates, versions } = state
  if (log[repair - 1]?.descriptor.reverts !== 'snapshot' || lineage === undefined) return undefined
  if (running === state.joinedAt || isOfOtherChannel(state, repair) || !lacksUpgrade(log, lineage, running, repair))
    return undefined
  const upgrade = upgradeAt(log, lineage, running)
  if (upgrade === undefined || !isRevertibleToSnapshot(upgrade)) return undefined
  const target = rollbackTargetOf(state, running)
  if (removedFeatureAt(state, running, target) !== undefined) return undefined
  const isApproved = isWaived(versions.get(repair), 'question')
  const { codeVersion } = classAt(log, lineage, target)
  const hasSnapshot = oldStates?.some(each => each.version === codeVersion)
  const effect = `it returns to the data from before version ${running}, and sets all newer writes aside`
  const wait = isApproved ? '' : `; \`instar peer approve ${repair}\` allows that`
  const reason = hasSnapshot === false ? `this peer has no snapshot from before version ${running}` : effect + wait
  return { isApproved, hasSnapshot, effect, reason }
}
