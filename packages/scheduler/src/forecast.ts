// The entry point `@instar/scheduler/forecast`. A forecast is only shown to people. No peer decides by it.
import type { PeerFacts, Stage, Strategy } from '@instar/core'
import { compareTurns, stageOf } from './stages.js'
import { waveStarts } from './strategies/waves.js'

/** What a forecast needs to know about a peer. */
export type ForecastPeer = Pick<PeerFacts, 'peer' | 'place' | 'labels' | 'groups'>

const byPlace: readonly Stage[] = [{ percent: 1 }]

/**
 * Returns the waves in which the peers of one class upgrade, if all are ready and every trial takes equally long. Each wave lists peer ids.
 * A strategy that does not order the peers has a single wave.
 */
export function forecastWaves(strategy: Strategy, peers: readonly ForecastPeer[]): string[][] {
  // Schedules see the first peer at position 0, which belongs to every percentage stage.
  const placed = peers.toSorted((a, b) => a.place - b.place).map((peer, i) => (i === 0 ? { ...peer, place: 0 } : peer))
  return split(strategy, placed, [])
    .filter(wave => wave.length > 0)
    .map(wave => wave.map(each => each.peer))
}

/** @param stages the stages of the enclosing strategy, which decide the order of turns */
function split(strategy: Strategy, peers: ForecastPeer[], stages: readonly Stage[]): ForecastPeer[][] {
  const line = (by: readonly Stage[]) => peers.toSorted((a, b) => compareTurns(by, a, b) || (a.peer < b.peer ? -1 : 1))
  const inStage = (of: readonly Stage[], index: number) => peers.filter(each => stageOf(of, each) === index)
  switch (strategy.type) {
    case 'waves': {
      const ordered = line(byPlace)
      return waveStarts(peers.length).map((start, i, starts) => ordered.slice(start, starts[i + 1]))
    }
    case 'canary':
      return Array.from({ length: strategy.stages.length + 1 }, (_, index) => inStage(strategy.stages, index))
    case 'rolling': {
      const { group, maxUnavailable } = strategy
      return inTurns(line(stages), maxUnavailable, ({ groups }) =>
        group === undefined || groups.includes(group) ? [''] : []
      )
    }
    case 'minimizeStateLoss':
      return inTurns(line(stages), 1, ({ groups }) => groups)
    case 'firstThen':
      return [strategy.first, strategy.others].flatMap((part, index) =>
        split(part, inStage([strategy.peers], index), [strategy.peers])
      )
    case 'all': {
      const leader = strategy.of.find(({ type }) => type === 'waves' || type === 'canary')
      const order = leader === undefined ? [] : leader.type === 'canary' ? leader.stages : byPlace
      return strategy.of
        .filter(part => part !== leader)
        .reduce(
          (waves, part) => waves.flatMap(wave => split(part, wave, order)),
          leader === undefined ? [peers] : split(leader, peers, [])
        )
    }
    default:
      return [peers]
  }
}

/** Lets the peers of each queue take turns, `limit` at a time. */
function inTurns(
  line: readonly ForecastPeer[],
  limit: number,
  queuesOf: (peer: ForecastPeer) => readonly string[]
): ForecastPeer[][] {
  const waves: ForecastPeer[][] = []
  const taken = new Map<string, number>()
  for (const peer of line) {
    const position = Math.max(0, ...queuesOf(peer).map(queue => taken.get(queue) ?? 0))
    for (const queue of queuesOf(peer)) taken.set(queue, position + 1)
    const wave = (waves[Math.floor(position / limit)] ??= [])
    wave.push(peer)
  }
  return waves
}
