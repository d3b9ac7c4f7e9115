import {
  canBeSkipped,
  canFollowSkip,
  channelOf,
  findLineage,
  leastRecord,
  planSteps,
  stepsAt,
  upgradeAt,
  wayOf,
  type VersionLog,
  canRun
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { failureAt, haltOf, type PeerProgress } from './roll-out.js'

/** Predicts whether a peer can skip a version for a later one of the log (R4). The peer itself decides with `planSkips`. */
export function canSkip(log: VersionLog, status: PeerStatus, at: PeerProgress, version: number): boolean {
  const found = findLineage(log, at.class, at.running)
  if (found === undefined || at.running >= version || !canRun('>=0.4.0', at.instar)) return false
  // A peer whose old version does not start either keeps trying the new one.
  if (at.versions.some(each => each.version === version && each.hasFailed)) return false
  const lineage = { ...found, ran: [at.running], channel: at.channel }
  const record = [...leastRecord(stepsAt(log, lineage, at.running)), ...(at.extraSteps ?? [])]
  const unusable = new Set(status.trust.halts.map(each => each.version))
  for (const each of wayOf(log, channelOf(at), at.running)) {
    const upgrade = upgradeAt(log, lineage, each)
    if (upgrade === undefined) continue
    if (haltOf(status, each) !== undefined) return false
    const obstacle = failureAt(at, each) ?? planSteps(log, lineage, each, record, unusable).obstacle
    if (each === version || obstacle !== undefined) {
      if (!canBeSkipped(upgrade)) return false
      unusable.add(each)
    } else if (each > version) return canFollowSkip(upgrade)
  }
  return false
}
