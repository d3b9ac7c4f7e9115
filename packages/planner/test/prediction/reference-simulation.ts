// A slow and simple reference for the simulation. In each round, every waiting peer evaluates its whole schedule, including the waves.
// The reference ignores the limits of groups, because the members of a real group take their turns in no fixed order.

import { roundRollOutPosition } from '@instar/core'
import { flattenStrategy, hasWaves, nextWindowOpeningMs, type RemotePeerAttributes } from '@instar/formats'
import {
  estimateTrialMs,
  evaluatePeerSchedule,
  hourMs,
  isActiveInRollOut,
  simulatedIdleMsMax,
  type RollOutSimulationInit,
  type SimulatedRollOutPeer
} from '../../src/prediction/planned-peer.js'
import { createSimulatedPeers, summarizeRollOut, type RollOutPlan } from '../../src/prediction/simulate-roll-out.js'

/** Predicts a roll-out in rounds. */
export async function simulateInRounds(init: RollOutSimulationInit): Promise<RollOutPlan> {
  const { version, decide } = init
  const { peers, planned } = createSimulatedPeers(init)
  const all = [...planned.values()]
  const listWaiting = () => all.filter(each => each.startMs === Infinity)
  for (
    let nowMs = init.nowMs;
    nowMs < Infinity && listWaiting().length > 0;
    nowMs = findNextRoundMs(all, init.nowMs, nowMs)
  ) {
    const seen = peers.map((facts): RemotePeerAttributes => {
      if (!isActiveInRollOut(facts)) return facts
      const { readyMs = 0, startMs = 0, endMs = 0 } = planned.get(facts.peer) ?? {}
      if (nowMs < startMs) return { ...facts, phase: nowMs < readyMs ? 'introducing' : 'waiting' }
      return { ...facts, running: version, phase: nowMs < endMs ? 'trial' : 'committed' }
    })
    for (const self of listWaiting().filter(each => each.readyMs <= nowMs)) {
      const { strategy } = self.upgrade.schedule
      const isWholeClass = hasWaves(strategy)
      const others = seen.filter(each => each.peer !== self.peer)
      const members = others.filter(
        each =>
          each.class === self.facts.class &&
          (isWholeClass || each.groups.some(group => self.facts.groups.includes(group)))
      )
      const counts = others
        .filter(each => !members.includes(each))
        .map(({ peer, ...each }) => ({ ...each, place: roundRollOutPosition(each.place), count: 1, named: [peer] }))
      const wait = await evaluatePeerSchedule(strategy, self, { version, nowMs, isWholeClass, members, counts }, decide)
      Object.assign(self, wait === undefined ? { startMs: nowMs, endMs: nowMs + estimateTrialMs(self) } : { wait })
    }
  }
  return summarizeRollOut(init, all, true)
}

function findNextRoundMs(all: readonly SimulatedRollOutPeer[], firstMs: number, nowMs: number): number {
  const known = all
    .flatMap(each => [each.readyMs, each.startMs < Infinity ? each.endMs : (each.wait?.untilMs ?? 0)])
    .sort((a, b) => a - b)
  const knownMs = known.find(ms => ms > nowMs) ?? Infinity
  const idleMs = nowMs - Math.max(firstMs, known.findLast(ms => ms <= nowMs) ?? 0)
  if (idleMs > simulatedIdleMsMax) return knownMs
  const parts = [...new Set(all.flatMap(each => flattenStrategy(each.upgrade.schedule.strategy)))]
  const windows = parts.filter(each => each.type === 'window')
  const opensMs = (windows.length === 0 ? undefined : nextWindowOpeningMs(windows, nowMs)) ?? Infinity
  const stepMsMax = parts.some(each => each.type === 'function') ? hourMs : Infinity
  return Math.min(knownMs, nowMs + Math.min(Math.max(60_000, idleMs), stepMsMax), opensMs > nowMs ? opensMs : Infinity)
}
