import type { RemotePeerAttributes, RollOutStage, WaveOrder, WavePeer, WaveStatus } from '@instar/formats'
import { findReasonToWaitForWave, toWavePeer, unreadyPeerGraceMs } from '@instar/formats/for-schedules'
import { go } from '../decision.js'
import type { ScheduleFacts, ScheduleFunction } from '../facts.js'
import { standingOf } from '../upgrade-status.js'

/** Upgrades the peers wave by wave, in the given order. When it computes the waves, a peer that has committed the version has the status `passed`. */
export function inWaves(order: WaveOrder): ScheduleFunction {
  return facts => {
    const { self, now } = facts
    const leftMs = (self.freeSinceMs ?? now) + unreadyPeerGraceMs - now
    const wait = findReasonToWaitForWave(order, self, listOtherWavePeers(facts, leftMs > 0))
    if (wait === undefined) return go('the wave of this peer has begun')
    return { decision: 'wait', ...wait, blockedBy: wait.waitsFor, ...(leftMs > 0 && { lookAgainMs: leftMs }) }
  }
}

/** Upgrades the peers of each stage in a wave of their own. All remaining peers upgrade in a final wave. */
export function canary({ stages }: { readonly stages: readonly RollOutStage[] }): ScheduleFunction {
  const decide: ScheduleFunction = facts => {
    if (!facts.inputs.isWholeClass && stages.some(stage => 'peers' in stage))
      throw new Error('a stage cannot name single peers inside a function: give these peers a label')
    return inWaves([...(facts.stages === stages ? [] : enclosingWaveOrder(facts)), { type: 'canary', stages }])(facts)
  }
  return Object.assign(decide, { stages })
}

/**
 * Lets at most `maxUnavailable` peers upgrade at the same time. The limit applies to the given group, or otherwise to the whole class. It
 * relies on the other peers' announcements, so it is not a safety guarantee (R17).
 */
export function rolling(limit: {
  readonly maxUnavailable: number
  readonly group?: string | undefined
}): ScheduleFunction {
  return facts => {
    if (limit.group === undefined && !facts.inputs.isWholeClass)
      throw new Error('rolling needs the name of a group here, because a function does not get all peers one by one')
    return inWaves([...enclosingWaveOrder(facts), { ...limit, type: 'rolling' }])(facts)
  }
}

function enclosingWaveOrder({ stages }: ScheduleFacts): WaveOrder {
  return stages === undefined ? [] : [{ type: 'canary', stages }]
}

/**
 * Lists the other peers of this peer's class, one entry for each peer. A scheduling function receives most peers only as counts with a few
 * sample ids. A peer whose id is unknown is listed under a sample id, so several entries may have the same id.
 */
function listOtherWavePeers({ self, inputs }: ScheduleFacts, isInGracePeriod: boolean): readonly WavePeer[] {
  const others = inputs.members.map(each => toWavePeer(each, toWaveStatus(each, isInGracePeriod)))
  for (const row of inputs.counts) {
    const { place, labels, groups, count, named } = row
    const [first] = named
    if (row.class !== self.class || first === undefined) continue
    const status = toWaveStatus(row, isInGracePeriod)
    for (let i = 0; i < count; i++) others.push(toWavePeer({ peer: named[i] ?? first, place, labels, groups }, status))
  }
  return others
}

function toWaveStatus(peer: Partial<RemotePeerAttributes>, isInGracePeriod: boolean): WaveStatus {
  const standing = standingOf(peer)
  if (standing === 'failed') return peer.isBlocked || peer.phase === 'introduceFailed' ? 'unfit' : 'failed'
  if (peer.hasFailed) return 'failing'
  if (standing === 'committed') return 'passed'
  if (peer.isInconclusive) return 'inconclusive'
  // A peer that becomes unreachable during its upgrade still counts as upgrading. So no other peer takes its place and starts to upgrade (R18).
  if (standing === 'upgrading') return peer.overstays ? 'stuck' : 'trying'
  if (!peer.reachable) return 'gone'
  return peer.overstays || (!isInGracePeriod && (peer.isBlocked || standing === 'behind')) ? 'late' : 'waiting'
}
