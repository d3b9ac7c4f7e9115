// A naive reference implementation of gates/waves.ts. It applies the same rules without any optimisation, and tests compare the two.

import type { RollOutStage, SimpleStrategy } from '../src/descriptor/schedule.js'
import { isInStage, type WaveOrder, type WavePeer } from '../src/schedule/waves.js'
import { formatShortPeerIds } from '../src/format.js'
import type { WaveWaitReason } from '../src/schedule/schedule-inputs.js'

const wavePassedShare = 0.8
const stuckShare = 0.05

export function sortIntoWaves<Peer extends WavePeer>(order: WaveOrder, peers: readonly Peer[]): Peer[][] {
  const deserted = listStages(order).filter(
    stage => !('percent' in stage) && !peers.some(each => each.status !== 'gone' && isInStage(stage, each))
  )
  const rankOf = ({ status, place }: Peer): number => (status === 'late' ? 2 + place : place)
  const line = peers
    .filter(each => each.status !== 'gone' || deserted.some(stage => isInStage(stage, each)))
    .sort((a, b) => rankOf(a) - rankOf(b) || (a.peer < b.peer ? -1 : Number(a.peer > b.peer)))
  return splitIntoWaves(order, line)
}

export function computeWaveWait(
  order: WaveOrder,
  self: Omit<WavePeer, 'status'> & { readonly isPunctual?: true },
  others: readonly WavePeer[]
): WaveWaitReason | undefined {
  const own: WavePeer = { ...self, status: 'waiting' }
  const waves = sortIntoWaves(order, [own, ...others])
  const ownIndex = waves.findIndex(wave => wave.includes(own))
  const line = waves.flat()
  const ahead = line.slice(0, line.indexOf(own))
  const blamed = new Set(others.map(({ peer, pausedBy }) => (pausedBy === peer ? undefined : pausedBy)))
  const isBlamed = (each: WavePeer): boolean => hasFailedOrIsInconclusive(each) && blamed.has(each.peer)
  const failed = line.filter(each => (hasFailedOrIsInconclusive(each) && each.status !== 'unfit') || isBlamed(each))
  const busy = selectBusyPeers(line)
  const filled = new Set([...line.filter(hasPassed), ...failed, ...busy, ...ahead])
  const waits = [
    self.isPunctual && !failed.some(isBlamed) ? undefined : computeWaitBehind([...filled], waves),
    computeWaitBehind(ahead, waves),
    createPauseWait(waves.slice(0, ownIndex).flat().filter(isInconclusive)),
    ...findRollingLimits(order, own).map(limit => computeRollingWait(limit, line, ahead))
  ].filter(each => each !== undefined)
  if (waits.length === 0) return undefined
  return (
    waits.find(each => each.kind === 'failures') ?? waits.reduce((wait, other) => narrowAwaitedPeers(wait, other, busy))
  )
}

function listStages(order: WaveOrder): readonly RollOutStage[] {
  return order.flatMap(step => {
    if (step.type === 'firstThen') return [step.peers, ...listStages([...step.first, ...step.others])]
    return step.type === 'canary' ? step.stages : []
  })
}

function splitIntoWaves<Peer extends WavePeer>([step, ...rest]: WaveOrder, line: Peer[]): Peer[][] {
  if (line.length === 0) return []
  return step === undefined ? [line] : splitByStep(step, line).flatMap(wave => splitIntoWaves(rest, wave))
}

function splitByStep<Peer extends WavePeer>(step: WaveOrder[number], line: Peer[]): Peer[][] {
  switch (step.type) {
    case 'waves':
      return splitBySize(line, start => Math.min(start + 1, Math.max(1, Math.floor(line.length / 4))))
    case 'rolling':
      return step.group === undefined ? splitBySize(line, () => step.maxUnavailable) : [line]
    case 'canary':
      return splitByStage(line, step.stages)
    case 'firstThen':
      return splitByStage(line, [step.peers]).flatMap((wave, index) =>
        splitIntoWaves(index === 0 ? step.first : step.others, wave)
      )
  }
}

function splitBySize<Peer>(line: Peer[], sizeAt: (start: number) => number): Peer[][] {
  const waves: Peer[][] = []
  for (let start = 0; start < line.length; start += sizeAt(start)) waves.push(line.slice(start, start + sizeAt(start)))
  return waves
}

function splitByStage<Peer extends WavePeer>(line: Peer[], stages: readonly RollOutStage[]): Peer[][] {
  const waves = Array.from({ length: stages.length + 1 }, (): Peer[] => [])
  for (const peer of line) waves.at(stages.findIndex(stage => isInStage(stage, peer)))?.push(peer)
  if (waves[0]?.length === 0) waves[0] = waves.find(wave => wave.length > 0)?.splice(0, 1) ?? []
  return waves
}

function computeWaitBehind(ahead: readonly WavePeer[], waves: readonly WavePeer[][]): WaveWaitReason | undefined {
  let [end, passed] = [0, 0]
  let current: { readonly index: number; readonly end: number } | undefined
  for (const [index, { length }] of waves.entries()) {
    if (end + length > ahead.length) break
    passed += ahead.slice(end, end + length).filter(hasPassed).length
    end += length
    current = passed >= wavePassedShare * end ? undefined : (current ?? { index, end })
  }
  if (current === undefined) return undefined
  const begun = ahead.slice(0, current.end)
  const failed = begun.filter(hasFailedOrIsInconclusive)
  if (begun.length - failed.length < wavePassedShare * begun.length) return createPauseWait(failed)
  const left = begun.filter(each => !hasPassed(each) && !hasFailedOrIsInconclusive(each))
  return createWaveWait('peers', `wave ${current.index + 1} waits for`, left)
}

function createPauseWait(peers: readonly WavePeer[]): WaveWaitReason | undefined {
  const failed = peers.filter(hasFailed)
  if (failed.length > 0)
    return createWaveWait('failures', 'the roll-out is paused, because the version failed at', failed)
  return peers.length === 0
    ? undefined
    : createWaveWait('failures', 'the roll-out is paused, because the version is inconclusive at', peers)
}

type RollingStrategy = Extract<SimpleStrategy, { type: 'rolling' }>

function findRollingLimits(order: WaveOrder, self: WavePeer): readonly RollingStrategy[] {
  return order.flatMap(step => {
    if (step.type === 'firstThen')
      return findRollingLimits(isInStage(step.peers, self) ? step.first : step.others, self)
    return step.type === 'rolling' && countsTowardsRollingLimit(step, self) ? step : []
  })
}

function countsTowardsRollingLimit({ group }: RollingStrategy, { groups }: WavePeer): boolean {
  return group === undefined || groups.includes(group)
}

function computeRollingWait(
  limit: RollingStrategy,
  line: readonly WavePeer[],
  ahead: readonly WavePeer[]
): WaveWaitReason | undefined {
  const busy = selectBusyPeers(line.filter(each => countsTowardsRollingLimit(limit, each)))
  const inconclusive = busy.filter(isInconclusive)
  if (inconclusive.length >= limit.maxUnavailable) return createPauseWait(inconclusive)
  const room = Math.max(0, limit.maxUnavailable - busy.length)
  const next = ahead.filter(each => each.status === 'waiting' && countsTowardsRollingLimit(limit, each)).slice(0, room)
  if (next.length < room) return undefined
  return createWaveWait('peers', `peers go ${limit.maxUnavailable} at a time, and this peer waits for`, [
    ...busy,
    ...next
  ])
}

function selectBusyPeers(peers: readonly WavePeer[]): readonly WavePeer[] {
  const areManyStuck = peers.filter(each => each.status === 'stuck').length >= stuckShare * peers.length
  return peers.filter(
    ({ status }) =>
      status === 'trying' || status === 'inconclusive' || status === 'failing' || (status === 'stuck' && areManyStuck)
  )
}

function narrowAwaitedPeers(wait: WaveWaitReason, other: WaveWaitReason, busy: readonly WavePeer[]): WaveWaitReason {
  const free = new Set([...other.waitsFor, ...busy.map(each => each.peer)])
  const waitsFor = wait.waitsFor.filter(peer => free.has(peer))
  return waitsFor.length === 0 ? wait : { ...wait, waitsFor }
}

function createWaveWait(kind: WaveWaitReason['kind'], words: string, peers: readonly WavePeer[]): WaveWaitReason {
  const waitsFor = [...new Set(peers.map(each => each.peer))]
  return { kind, reason: `${words} ${formatShortPeerIds(waitsFor)}`, waitsFor }
}

function hasPassed({ status }: WavePeer): boolean {
  return status === 'passed'
}

function isInconclusive({ status }: WavePeer): boolean {
  return status === 'inconclusive'
}

function hasFailedOrIsInconclusive(peer: WavePeer): boolean {
  return hasFailed(peer) || isInconclusive(peer)
}

function hasFailed({ status }: WavePeer): boolean {
  return status === 'failing' || status === 'failed' || status === 'unfit'
}
