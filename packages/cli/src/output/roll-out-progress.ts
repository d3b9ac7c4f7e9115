import { formatCount, formatDuration, shortenPeerId, stripFullStop, type ClassUpgrade } from '@instar/formats'
import type { NeighbourStatus, RollOut, RollOutPeer } from '@instar/node/control'
import type { CommandOutput, RedrawableArea } from '../io.js'
import type { OutputLines } from './lines.js'

type UpgradeDurations = Pick<ClassUpgrade, 'probationMs' | 'stableMs'>
type RollOutPeerState = RollOutPeer['state']
type AnnouncedVersions = Pick<NeighbourStatus, 'peer' | 'versions'>

/**
 * A roll-out counts as stalled if no peer changes its phase for this long. While a peer is on trial or in probation, the planned duration
 * of that phase is added.
 */
const stallTimeoutMs = 10_000
const listedItemsMax = 3
const begunStates: readonly RollOutPeerState[] = ['upgrading', 'trial', 'committed']
/** In a network of up to this many peers, each peer announces every step of its upgrade immediately (§13). */
const smallNetworkMax = 5

/**
 * Shows the progress of a roll-out: as one updating line on a terminal, and otherwise as one line for each wave. When the roll-out stalls,
 * it also prints what the peers wait for.
 */
export class RollOutProgressPrinter {
  readonly #durations: readonly UpgradeDurations[]
  readonly #output: CommandOutput
  readonly #page: RedrawableArea<OutputLines> | undefined
  readonly #printedWaves = new Set<number>()
  readonly #printedReasons = new Set<string>()
  /** The members as of the last call of `show`: the reachable ones grouped by wave (`waves`), and the unreachable ones (`silent`). */
  #members = { waves: [] as RollOutPeer[][], silent: [] as RollOutPeer[] }
  #hasPrintedSkip = false
  #lastStep: { readonly phases: string; readonly atMs: number } | undefined

  /** @param page the terminal area in which the progress line is redrawn. Undefined if the output is not a terminal */
  constructor(
    durations: readonly UpgradeDurations[],
    output: CommandOutput,
    page: RedrawableArea<OutputLines> | undefined
  ) {
    this.#durations = durations
    this.#output = output
    this.#page = page
  }

  /** Prints the progress since the last call. @param announced the announced versions of the live peers */
  show(rollOut: RollOut, announced: readonly AnnouncedVersions[], nowMs: number): void {
    const { version } = rollOut
    const live = rollOut.peers.filter(each => each.reachable).sort((a, b) => a.wave - b.wave)
    const waves = [...Map.groupBy(live, each => each.wave).values()]
    this.#members = { waves, silent: rollOut.peers.filter(each => !each.reachable) }
    const begun = waves.map(wave => wave.some(each => begunStates.includes(each.state)))
    if (this.#page === undefined) this.#printWaves(version, begun)
    this.#printSkippedRehearsal(version, announced)
    if (this.#isStalled(announced, nowMs)) this.#printReasons(version, live)
    this.#page?.draw(
      formatProgressLine(live.length, state => countPeersInState(live, state), begun, rollOut.expectedEnd, nowMs)
    )
  }

  /**
   * Updates the progress from a roll-out report that has counts but does not list all members. The member list comes from the last call of
   * {@link show}.
   */
  showCounts({ version, states, waves: counts, expectedEnd }: RollOut, nowMs: number): void {
    const { waves, silent } = this.#members
    const begun = waves.map(([first]) => begunStates.some(state => counts[first?.wave ?? 0]?.[state] !== undefined))
    if (this.#page === undefined) this.#printWaves(version, begun)
    const count = (state: RollOutPeerState): number => Math.max(0, states[state] - countPeersInState(silent, state))
    this.#page?.draw(formatProgressLine(waves.flat().length, count, begun, expectedEnd, nowMs))
  }

  /** Removes the updating line. Can be called twice. */
  close(): void {
    this.#page?.clear()
    this.#page?.close()
  }

  #printWaves(version: number, begun: readonly boolean[]): void {
    const { waves } = this.#members
    for (const [index, peers] of waves.entries()) {
      if (!begun[index] || this.#printedWaves.has(index)) continue
      this.#printedWaves.add(index)
      this.#output.result(
        { version, wave: index + 1, waves: waves.length, members: peers.map(each => each.peer) },
        () => `Wave ${index + 1} of ${waves.length} has begun: ${formatPeerList(peers)}.`
      )
    }
  }

  #printSkippedRehearsal(version: number, announced: readonly AnnouncedVersions[]): void {
    const at = announced.find(({ versions }) => versions.some(each => each.version === version && each.isUnrehearsed))
    if (at === undefined || this.#hasPrintedSkip) return
    this.#hasPrintedSkip = true
    this.#page?.clear()
    const text = `  The rehearsal was skipped at ${shortenPeerId(at.peer)}: instar status there says why.`
    this.#output.result({ version, unrehearsed: at.peer }, () => this.#output.style('yellow', text))
  }

  #isStalled(announced: readonly AnnouncedVersions[], nowMs: number): boolean {
    const all = announced.flatMap(({ versions }) => versions.map(each => each.phase)).sort()
    const phases = all.join()
    if (this.#lastStep?.phases !== phases) this.#lastStep = { phases, atMs: nowMs }
    const plannedMs = this.#durations.flatMap(({ probationMs, stableMs }) => [
      all.includes('probation') ? probationMs : 0,
      // In a larger network, a member may announce the start of its trial late. So a member that is still announced as `preparing` may
      // already be on trial.
      all.includes('trial') || (all.includes('preparing') && announced.length > smallNetworkMax) ? stableMs : 0
    ])
    return nowMs - this.#lastStep.atMs > stallTimeoutMs + Math.max(0, ...plannedMs)
  }

  /** Prints why the peers of the earliest waves are waiting. Later waves only wait for the earlier ones, so their reasons are omitted. */
  #printReasons(version: number, live: readonly RollOutPeer[]): void {
    const pending = live.filter(each => each.state !== 'committed' && each.detail !== undefined)
    // Remove the numbers from the reasons before grouping them. Otherwise each change of a countdown or a rate would count as a new reason,
    // and print a new line.
    const byReason = Map.groupBy(pending, ({ detail = '' }) => detail.replace(/( ?\b\d[\d.]*( [a-zA-Z]+)?)+/g, ''))
    for (const [key, peers] of [...byReason].slice(0, listedItemsMax)) {
      if (this.#printedReasons.has(key)) continue
      this.#printedReasons.add(key)
      const reason = stripFullStop(peers[0]?.detail ?? '')
      this.#page?.clear()
      this.#output.result({ version, waiting: peers.map(each => each.peer), reason }, () =>
        this.#output.style('yellow', `  Waiting at ${formatPeerList(peers)}: ${reason}.`)
      )
    }
  }
}

function countPeersInState(peers: readonly RollOutPeer[], state: RollOutPeerState): number {
  return peers.filter(each => each.state === state).length
}

function formatPeerList(peers: readonly RollOutPeer[]): string {
  const names = peers.slice(0, listedItemsMax).map(each => shortenPeerId(each.peer))
  return `${names.join(', ')}${peers.length > listedItemsMax ? ` and ${peers.length - listedItemsMax} more` : ''}`
}

function formatProgressLine(
  peersCount: number,
  count: (state: RollOutPeerState) => number,
  begun: readonly boolean[],
  expectedEnd: string | undefined,
  nowMs: number
): string {
  const wave = begun.lastIndexOf(true) + 1
  const leftMs = expectedEnd === undefined ? 0 : Date.parse(expectedEnd) - nowMs
  const parts = [
    `${count('committed')} of ${formatCount(peersCount, 'peer')} committed`,
    ...(['trial', 'upgrading', 'failed'] as const).flatMap(state =>
      count(state) === 0 ? [] : `${count(state)} ${state === 'trial' ? 'on trial' : state}`
    ),
    ...(leftMs < 1000 ? [] : [`about ${formatDuration(leftMs)} left`])
  ]
  return `${wave === 0 ? 'Preparing' : `Wave ${wave} of ${begun.length}`}: ${parts.join(', ')}`
}
