import type { ClassUpgrade } from '../descriptor/descriptor.js'
import type { Labels } from '../descriptor/labels.js'
import type { RollOutStage, SimpleStrategy, Strategy } from '../descriptor/schedule.js'
import { formatShortPeerIds } from '../format.js'
import type { WaveWaitReason } from './schedule-inputs.js'

// Defines the order in which peers adopt a version (§2b). `sortIntoWaves` puts the peers of a class into waves, and
// `findReasonToWaitForWave` decides when a peer may start. A roll-out goes through this order twice. In the first pass, each peer has the
// version's simulation object on probation. In the second pass, each peer upgrades and runs its trial.
//
// The sandbox for scheduling functions loads this file, so the file must not import any package.

/**
 * A list of rules that divide the peers of a class into waves. The rules apply in order, and each one further splits the waves from the
 * rule before it.
 */
export type WaveOrder = ReadonlyArray<
  | Extract<SimpleStrategy, { type: 'waves' | 'rolling' }>
  | { readonly type: 'canary'; readonly stages: readonly RollOutStage[] }
  | { readonly type: 'firstThen'; readonly peers: RollOutStage; readonly first: WaveOrder; readonly others: WaveOrder }
>

/**
 * A peer's progress with the current test of a version, which is the probation before the upgrade or the trial after it.
 * - `late`: the other peers have stopped waiting for the peer, so it moves to the end of its stage.
 * - `gone`: the peer is left out of the waves, for example because it is unreachable.
 * - `stuck`: the peer has been trying the version for too long.
 * - `inconclusive`: the peer is live, and either its trial is inconclusive or its rehearsal has rejected the version. This status ends once
 *   another peer passes a trial with real calls.
 * - `failing`: the version has failed, but the peer has not rolled it back.
 * - `unfit`: the version has failed before the peer's test began, for example in a rehearsal. That can happen long before the peer's wave.
 */
export type WaveStatus =
  | 'waiting'
  | 'late'
  | 'gone'
  | 'trying'
  | 'stuck'
  | 'inconclusive'
  | 'passed'
  | 'failing'
  | 'failed'
  | 'unfit'

/** The fields of a peer that determine its wave. */
export interface WavePeer {
  readonly peer: string
  readonly place: number
  readonly labels: Labels
  readonly groups: readonly string[]
  readonly status: WaveStatus
  /** Set if the peer announces that its roll-out is paused. The value is the id of the peer whose failure has caused the pause. */
  readonly pausedBy?: string | undefined
}

/**
 * How long a peer waits for the peers ahead of it in the roll-out order to become ready. After this time, it overtakes them. Peers often
 * become ready at almost the same time, for example when their maintenance windows open. Without this wait, each of them would see no ready
 * peer ahead, and all would upgrade at once.
 */
export const unreadyPeerGraceMs = 30_000

/** The time that a wave takes in addition to its probation or trial, for the switch and the announcements. Only estimates use this. */
export const waveOverheadMs = 3000

/** A wave starts when this share of the peers in the earlier waves has passed its probation or trial. */
export const passRateToStartNextWave = 0.8
/**
 * A peer is stuck if it has been trying a version for too long. Other peers normally ignore stuck peers and go ahead. Once this fraction of
 * all peers is stuck, the other peers wait for them instead.
 */
const stuckShare = 0.05

/** Waves of 1, 2, 4, … peers. The size doubles until it reaches a quarter of the peers that run the class. */
export const defaultWaveOrder: WaveOrder = [{ type: 'waves' }]
const conditionStrategies: ReadonlyArray<Strategy['type']> = ['window', 'at', 'whenIdle', 'afterClass']

/**
 * Returns the rules that divide peers into waves for the upgrade. The list is empty if the strategy has no waves. A strategy that only
 * states a condition, such as `window` or `at`, uses `defaultWaveOrder`.
 */
export function buildUpgradeWaveOrder(strategy: Strategy): WaveOrder {
  if (strategy.type === 'firstThen')
    return [
      { ...strategy, first: buildUpgradeWaveOrder(strategy.first), others: buildUpgradeWaveOrder(strategy.others) }
    ]
  // The strategies inside `any` can have different wave orders. Use the first strategy that has waves.
  if (strategy.type === 'any') return buildUpgradeWaveOrder(strategy.of.find(hasWaves) ?? { type: 'eager' })
  const parts = strategy.type === 'all' ? strategy.of : [strategy]
  const others = parts.filter(({ type }) => !conditionStrategies.includes(type))
  return [
    ...(others.length < parts.length && !others.some(setsPace) ? defaultWaveOrder : []),
    ...parts.filter(part => part.type === 'canary'),
    ...parts.filter(part => part.type === 'waves'),
    ...parts.filter(part => part.type === 'rolling')
  ]
}

/**
 * Whether a strategy controls the pace of the roll-out for all peers of a class. Every strategy does, except `manual`, and `rolling` if it
 * is limited to one group.
 */
function setsPace(strategy: Strategy): boolean {
  return strategy.type === 'rolling' ? strategy.group === undefined : strategy.type !== 'manual'
}

/**
 * Whether a strategy divides all peers of a class into waves. Evaluating such a strategy needs details about every peer of the class,
 * whereas other strategies need only counts.
 */
export function hasWaves(strategy: Strategy): boolean {
  if (strategy.type === 'any') return strategy.of.some(hasWaves)
  return buildUpgradeWaveOrder(strategy).some(step => step.type !== 'rolling' || step.group === undefined)
}

/** Returns the waves in which peers introduce a version. */
export function buildIntroductionWaveOrder(strategy: Strategy): WaveOrder {
  return hasWaves(strategy) ? buildUpgradeWaveOrder(strategy) : defaultWaveOrder
}

/**
 * Whether peers begin to serve a new version in waves before they upgrade. Waves are useful only if the earlier peers test something. That
 * needs a future simulation object, and a test period for it (`probationMs`).
 */
export function isIntroducedInWaves({ future, probationMs }: Pick<ClassUpgrade, 'future' | 'probationMs'>): boolean {
  return future !== undefined && probationMs > 0
}

/**
 * Estimates how long it will take until all these peers serve the new version with simulation objects. Only waves in which some peer has
 * not yet passed its probation add to the estimate.
 */
export function estimateIntroductionMs(
  upgrade: Pick<ClassUpgrade, 'future' | 'probationMs' | 'schedule'>,
  peers: readonly WavePeer[]
): number {
  if (!isIntroducedInWaves(upgrade)) return 0
  const waves = sortIntoWaves(buildIntroductionWaveOrder(upgrade.schedule.strategy), peers)
  return waves.filter(wave => !wave.every(hasPassed)).length * (upgrade.probationMs + waveOverheadMs)
}

/** Sorts the peers of one class into waves. No wave is empty. */
export function sortIntoWaves<Peer extends WavePeer>(order: WaveOrder, peers: readonly Peer[]): Peer[][] {
  // Peers with the status `gone`, such as unreachable peers, are normally left out of the waves. But keep them if all peers of their stage
  // are gone. Otherwise switching off the only canary would start the next stage.
  const deserted = listStages(order).filter(
    stage => !('percent' in stage) && !peers.some(each => each.status !== 'gone' && isInStage(stage, each))
  )
  const present = peers.filter(each => each.status !== 'gone' || deserted.some(stage => isInStage(stage, each)))
  return splitIntoWaves(order, sortByRank(present))
}

/**
 * `sortByRank` packs each peer's rank and array index into one number. The rank is below 4, so its integer part needs 2 bits. Its fraction
 * takes 24 bits (`rankSteps`), and the index takes 26 bits (`indexLimit`). These 52 bits fit into a safe integer.
 */
const [rankSteps, indexLimit] = [2 ** 24, 2 ** 26]

/**
 * Sorts peers by their position in the roll-out order (`place`), and puts late peers last. For speed, it first sorts rounded keys in a
 * typed array. The final, exact sort then receives almost sorted input, and needs only about one pass.
 */
function sortByRank<Peer extends WavePeer>(peers: readonly Peer[]): Peer[] {
  const keys = new Float64Array(peers.length)
  peers.forEach((peer, index) => (keys[index] = Math.floor(Math.min(toRank(peer), 3) * rankSteps) * indexLimit + index))
  keys.sort()
  return peers
    .map((_, index) => peers[(keys[index] as number) & (indexLimit - 1)] as Peer)
    .sort((a, b) => Math.sign(toRank(a) - toRank(b)) || (a.peer < b.peer ? -1 : Number(a.peer > b.peer)))
}

function toRank({ status, place }: WavePeer): number {
  return status === 'late' ? 2 + place : place
}

/**
 * Returns why a peer must wait, or undefined if it may start. A wave starts when 80 % of the peers in earlier waves have passed. A peer
 * starts only while the current wave is not full. The roll-out pauses if so many peers have failed that 80 % cannot be reached. It also
 * pauses if a peer of an earlier wave is inconclusive.
 * @param self this peer. `isPunctual` means that it is too early for later peers to have overtaken this peer. The progress that they
 *   announce is then ignored
 */
export function findReasonToWaitForWave(
  order: WaveOrder,
  self: Omit<WavePeer, 'status'> & { readonly isPunctual?: true },
  others: readonly WavePeer[]
): WaveWaitReason | undefined {
  const own = toWavePeer(self, 'waiting')
  const waves = sortIntoWaves(order, [own].concat(others))
  const line: WavePeer[] = []
  for (const wave of waves) for (const each of wave) line.push(each)
  const ahead = line.slice(0, line.indexOf(own))
  const inEarlierWaves = ahead.slice(0, ahead.length - (waves.find(wave => wave.includes(own))?.indexOf(own) ?? 0))
  // Collect the peers that another peer names as the cause of its paused roll-out. Ignore a peer that names itself, so that one dishonest
  // peer cannot fake both the failure and its confirmation.
  const blamed = new Set<string>()
  for (const { peer, pausedBy } of others) if (pausedBy !== undefined && pausedBy !== peer) blamed.add(pausedBy)
  const isBlamed = (each: WavePeer): boolean => blamed.has(each.peer)
  const failed = line.filter(each => hasFailedOrIsInconclusive(each) && (each.status !== 'unfit' || isBlamed(each)))
  const busy = selectBusyPeers(line)
  const waits = [
    self.isPunctual && !failed.some(isBlamed)
      ? undefined
      : computeWaitBehind(orderByProgress(line, ahead, failed, busy), waves),
    computeWaitBehind(ahead, waves),
    createPauseWait(inEarlierWaves.filter(isInconclusive)),
    ...listRollingStrategiesForPeer(order, own).map(limit => computeRollingWait(limit, line, ahead))
  ].filter(each => each !== undefined)
  if (waits.length === 0) return undefined
  return (
    waits.find(each => each.kind === 'failures') ?? waits.reduce((wait, other) => narrowAwaitedPeers(wait, other, busy))
  )
}

/**
 * Copies the fields of a peer that determine its wave. All copies have the same object shape (V8 hidden class), which makes evaluating a
 * schedule several times faster.
 */
export function toWavePeer(
  { peer, place, labels, groups, pausedBy }: Omit<WavePeer, 'status'>,
  status: WaveStatus
): WavePeer {
  return { peer, place, labels, groups, pausedBy, status }
}

type OrderedPeers = readonly WavePeer[]

/**
 * Returns the peers ahead of this one in an alternative order, in which all peers that have already started come first. `findReasonToWaitForWave`
 * applies both this order and the normal one, and waits if either says so. So a peer that lies about having started can delay this peer,
 * but cannot make it start early.
 */
function orderByProgress(
  line: OrderedPeers,
  ahead: OrderedPeers,
  failed: OrderedPeers,
  busy: OrderedPeers
): OrderedPeers {
  const begun = new Set(failed.concat(busy))
  return line.filter(hasPassed).concat(
    [...begun],
    ahead.filter(each => each.status === 'waiting' || !(hasPassed(each) || begun.has(each)))
  )
}

/** Whether a peer belongs to a roll-out stage, which selects peers by percentage, by labels or by id. */
export function isInStage(stage: RollOutStage, peer: Pick<WavePeer, 'peer' | 'place' | 'labels'>): boolean {
  if ('percent' in stage) return peer.place * 100 <= stage.percent
  return 'labels' in stage ? hasLabels(peer, stage.labels) : stage.peers.includes(peer.peer)
}

/** Whether a peer has all of these labels. */
export function hasLabels({ labels }: { readonly labels: Labels }, wanted: Labels = {}): boolean {
  return Object.entries(wanted).every(([name, value]) => labels[name] === value)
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

/**
 * Splits peers into one wave for each stage, and a last wave for the peers that match no stage. The first wave must not be empty. So if no
 * peer matches the first stage, the earliest peer of the other waves is moved into the first wave.
 */
function splitByStage<Peer extends WavePeer>(line: Peer[], stages: readonly RollOutStage[]): Peer[][] {
  const waves = Array.from({ length: stages.length + 1 }, (): Peer[] => [])
  for (const peer of line) waves.at(stages.findIndex(stage => isInStage(stage, peer)))?.push(peer)
  if (waves[0]?.length === 0) waves[0] = waves.find(wave => wave.length > 0)?.splice(0, 1) ?? []
  return waves
}

/**
 * Returns why a peer must wait for the peers `ahead` of it in the roll-out order, or undefined if it need not wait. `waves` only supplies
 * the size of each wave.
 */
function computeWaitBehind(ahead: readonly WavePeer[], waves: readonly WavePeer[][]): WaveWaitReason | undefined {
  let [end, passed] = [0, 0]
  let current: { readonly index: number; readonly end: number } | undefined
  for (const [index, { length }] of waves.entries()) {
    if (end + length > ahead.length) break
    for (const last = end + length; end < last; end++) if (ahead[end]?.status === 'passed') passed++
    current = passed >= passRateToStartNextWave * end ? undefined : (current ?? { index, end })
  }
  if (current === undefined) return undefined
  const begun = ahead.slice(0, current.end)
  const failed = begun.filter(hasFailedOrIsInconclusive)
  if (begun.length - failed.length < passRateToStartNextWave * begun.length) return createPauseWait(failed)
  const left = begun.filter(each => !hasPassed(each) && !hasFailedOrIsInconclusive(each))
  return createWaveWait('peers', `wave ${current.index + 1} waits for`, left)
}

/**
 * Returns a reason to pause the roll-out because these peers have failed or are inconclusive. Returns undefined if the list is empty. If
 * any peer has failed, the message names only the failed peers.
 */
function createPauseWait(peers: readonly WavePeer[]): WaveWaitReason | undefined {
  const failed = peers.filter(hasFailed)
  if (failed.length > 0)
    return createWaveWait('failures', 'the roll-out is paused, because the version failed at', failed)
  return peers.length === 0
    ? undefined
    : createWaveWait('failures', 'the roll-out is paused, because the version is inconclusive at', peers)
}

type RollingStrategy = Extract<SimpleStrategy, { type: 'rolling' }>

/** Returns the `rolling` strategies whose limits on unavailable peers apply to a peer. */
export function listRollingStrategiesForPeer(order: WaveOrder, self: WavePeer): readonly RollingStrategy[] {
  return order.flatMap(step => {
    if (step.type === 'firstThen')
      return listRollingStrategiesForPeer(isInStage(step.peers, self) ? step.first : step.others, self)
    return step.type === 'rolling' && countsTowardsRollingLimit(step, self) ? step : []
  })
}

/** Whether a peer counts towards a `rolling` strategy's limit on unavailable peers. */
export function countsTowardsRollingLimit({ group }: RollingStrategy, { groups }: WavePeer): boolean {
  return group === undefined || groups.includes(group)
}

/**
 * Enforces the `maxUnavailable` limit of the `rolling` strategy. Waves alone cannot enforce it, because a wave starts as soon as 80 % of
 * the earlier peers have passed. So this function counts the busy peers, and the waiting peers ahead of this one.
 */
function computeRollingWait(
  limit: RollingStrategy,
  line: readonly WavePeer[],
  ahead: readonly WavePeer[]
): WaveWaitReason | undefined {
  const busy = selectBusyPeers(line.filter(each => countsTowardsRollingLimit(limit, each)))
  const inconclusive = busy.filter(isInconclusive)
  if (inconclusive.length >= limit.maxUnavailable) return createPauseWait(inconclusive)
  const capacity = Math.max(0, limit.maxUnavailable - busy.length)
  const next = ahead
    .filter(each => each.status === 'waiting' && countsTowardsRollingLimit(limit, each))
    .slice(0, capacity)
  if (next.length < capacity) return undefined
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

/**
 * Combines two reasons to wait that both apply to this peer. Returns `wait`, reduced to the peers that can make progress now: those in
 * `busy`, and those that `other` also waits for. The removed peers cannot start, because `other` blocks them too. If this peer kept waiting
 * for them, its wait would time out, and it would upgrade ahead of them.
 */
function narrowAwaitedPeers(wait: WaveWaitReason, other: WaveWaitReason, busy: readonly WavePeer[]): WaveWaitReason {
  if (wait.waitsFor.every((peer, index) => peer === other.waitsFor[index])) return wait
  const free = new Set([...other.waitsFor, ...busy.map(each => each.peer)])
  const waitsFor = wait.waitsFor.filter(peer => free.has(peer))
  return waitsFor.length === 0 ? wait : { ...wait, waitsFor }
}

function createWaveWait(kind: WaveWaitReason['kind'], prefix: string, peers: readonly WavePeer[]): WaveWaitReason {
  const waitsFor = [...new Set(peers.map(each => each.peer))]
  return { kind, reason: `${prefix} ${formatShortPeerIds(waitsFor)}`, waitsFor }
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
