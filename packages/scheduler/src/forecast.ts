// The entry point `@instar/scheduler/forecast`. A forecast is only shown to people. No peer decides by it.
import type { Group, PeerFacts, Stage, Strategy } from '@instar/core'
import { compareTurns, stageOf } from './stages.js'
import { waveStarts } from './strategies/waves.js'

/** What a forecast needs to know about a peer. */
export type ForecastPeer = Pick<PeerFacts, 'peer' | 'place' | 'labels' | 'groups'>

const byId = (a: ForecastPeer, b: ForecastPeer): number => (a.peer < b.peer ? -1 : 1)

/** What a wave takes besides its trial: the switch, and the announcements before and after it. */
export const waveOverheadMs = 3000

const byPlace: readonly Stage[] = [{ percent: 1 }]

/**
 * Returns the waves in which the peers of one class upgrade, if all are ready and every trial takes equally long. Each wave lists peer ids.
 * A strategy that does not order the peers has a single wave.
 *
 * @param limits the groups that limit how many of their members upgrade at once. Members with lower ids usually go first
 */
export function forecastWaves(
  strategy: Strategy,
  peers: readonly ForecastPeer[],
  limits: readonly Group[] = []
): string[][] {
  // Schedules see the first peer at position 0, which belongs to every percentage stage.
  const placed = peers.toSorted((a, b) => a.place - b.place).map((peer, i) => (i === 0 ? { ...peer, place: 0 } : peer))
  const memberships = new Map<string, Group[]>()
  for (const group of limits)
    for (const peer of group.members) memberships.set(peer, [...(memberships.get(peer) ?? []), group])
  const groupsOf = ({ peer }: ForecastPeer) => memberships.get(peer) ?? []
  return split(strategy, placed, [])
    .flatMap(wave => inTurns(wave.toSorted(byId), groupsOf, group => Math.max(1, group.limit)))
    .map(wave => wave.map(each => each.peer))
}

/** @param stages the stages of the enclosing strategy, which decide the order of turns */
function split(strategy: Strategy, peers: ForecastPeer[], stages: readonly Stage[]): ForecastPeer[][] {
  const line = (by: readonly Stage[]) => peers.toSorted((a, b) => compareTurns(by, a, b) || byId(a, b))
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
      const queuesOf = ({ groups }: ForecastPeer) => (group === undefined || groups.includes(group) ? [group] : [])
      return inTurns(line(stages), queuesOf, () => maxUnavailable)
    }
    case 'minimizeStateLoss':
      return inTurns(
        line(stages),
        ({ groups }) => groups,
        () => 1
      )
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

/** Lets the peers of each queue take turns, up to the queue's limit at a time. Returns no empty wave. */
function inTurns<Queue>(
  line: readonly ForecastPeer[],
  queuesOf: (peer: ForecastPeer) => readonly Queue[],
  limitOf: (queue: Queue) => number
): ForecastPeer[][] {
  const waves: ForecastPeer[][] = []
  const taken = new Map<Queue, number>()
  for (const peer of line) {
    const queues = queuesOf(peer)
    const index = Math.max(0, ...queues.map(queue => Math.floor((taken.get(queue) ?? 0) / limitOf(queue))))
    for (const queue of queues) taken.set(queue, Math.max(taken.get(queue) ?? 0, index * limitOf(queue)) + 1)
    const wave = (waves[index] ??= [])
    wave.push(peer)
  }
  return waves
}
