import { defined } from '../../defined.js'
import { supersederOf, upgradePathTo } from '../../version-log/version-log.js'
import type { PeerState } from '../state.js'

/**
 * Updates `lineage.ran`, the list of superseded versions that this object has run (§4). Versions that were skipped or rolled back are not
 * listed.
 */
export function updateRanVersions(state: PeerState): void {
  const { lineage, log, versions, joinedAt, running } = state
  if (lineage === undefined) return
  const ran: number[] = []
  for (let version = joinedAt; version <= Math.min(running, log.length); version++) {
    const isOwn = version === joinedAt || versions.get(version)?.phase !== 'superseded'
    if (isOwn && supersederOf(log, version) !== undefined) ran.push(version)
  }
  if (ran.join() === (lineage.ran ?? []).join()) return
  const { since, className } = lineage
  state.lineage = { since, className, ...defined({ ran: ran.length === 0 ? undefined : ran }) }
}

/** Whether this object skipped the version, and so never served it, because a later version superseded it (§4). */
export function isSkipped({ log, lineage, running }: Readonly<PeerState>, version: number): boolean {
  return lineage !== undefined && version < running && !upgradePathTo(log, lineage, running).includes(version)
}
