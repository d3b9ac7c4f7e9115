import { durationWords, plural, shortPeer, toClause, type ClassUpgrade } from '@instar/core'
import type { NeighbourStatus, RollOut, RollOutPeer } from '@instar/node/control'
import type { Output, Page } from '../io.js'
import type { Lines } from './lines.js'

type Terms = Pick<ClassUpgrade, 'probationMs' | 'stableMs'>
type Announced = Pick<NeighbourStatus, 'peer' | 'versions'>

/** A roll-out stands still if no peer takes a step for this long, beyond the length of a running probation or trial. */
const patienceMs = 10_000
const namedMax = 3

/**
 * Shows the progress of a roll-out: as one updating line on a terminal, and otherwise as one line for each wave. When the roll-out stands
 * still, it also prints what the peers wait for.
 */
export class RollOutProgress {
  readonly #terms: readonly Terms[]
  readonly #output: Output
  readonly #page: Page<Lines> | undefined
  readonly #printedWaves = new Set<number>()
  readonly #printedReasons = new Set<string>()
  #hasPrintedSkip = false
  #lastStep: { readonly phases: string; readonly atMs: number } | undefined

  /** @param page the updating line, if the output is a terminal */
  constructor(terms: readonly Terms[], output: Output, page: Page<Lines> | undefined) {
    this.#terms = terms
    this.#output = output
    this.#page = page
  }

  /** Shows what is new since the last call. @param announced what the live peers announce */
  show(rollOut: RollOut, announced: readonly Announced[], nowMs: number): void {
    const { version } = rollOut
    const live = rollOut.peers.filter(each => each.reachable).sort((a, b) => a.wave - b.wave)
    const waves = [...Map.groupBy(live, each => each.wave).values()]
    if (this.#page === undefined) this.#printWaves(version, waves)
    this.#printSkippedRehearsal(version, announced)
    if (this.#standsStill(announced, nowMs)) this.#printReasons(version, live)
    this.#page?.draw(progressLine(waves, rollOut.expectedEnd, nowMs))
  }

  /** Removes the updating line. Can be called twice. */
  close(): void {
    this.#page?.clear()
    this.#page?.close()
  }

  #printWaves(version: number, waves: readonly RollOutPeer[][]): void {
    for (const [index, peers] of waves.entries()) {
      if (!peers.some(hasBegun) || this.#printedWaves.has(index)) continue
      this.#printedWaves.add(index)
      this.#output.result(
        { version, wave: index + 1, waves: waves.length, members: peers.map(each => each.peer) },
        () => `Wave ${index + 1} of ${waves.length} has begun: ${namesOf(peers)}.`
      )
    }
  }

  #printSkippedRehearsal(version: number, announced: readonly Announced[]): void {
    const at = announced.find(({ versions }) => versions.some(each => each.version === version && each.isUnrehearsed))
    if (at === undefined || this.#hasPrintedSkip) return
    this.#hasPrintedSkip = true
    this.#page?.clear()
    const words = `  The rehearsal was skipped at ${shortPeer(at.peer)}: instar status there says why.`
    this.#output.result({ version, unrehearsed: at.peer }, () => this.#output.style('yellow', words))
  }

  #standsStill(announced: readonly Announced[], nowMs: number): boolean {
    const all = announced.flatMap(({ versions }) => versions.map(each => each.phase)).sort()
    const phases = all.join()
    if (this.#lastStep?.phases !== phases) this.#lastStep = { phases, atMs: nowMs }
    const plannedMs = this.#terms.flatMap(({ probationMs, stableMs }) => [
      all.includes('probation') ? probationMs : 0,
      all.includes('trial') ? stableMs : 0
    ])
    return nowMs - this.#lastStep.atMs > patienceMs + Math.max(0, ...plannedMs)
  }

  /** Prints the reasons of the earliest waves, because later waves only wait for them. */
  #printReasons(version: number, live: readonly RollOutPeer[]): void {
    const pending = live.filter(each => each.state !== 'committed' && each.detail !== undefined)
    // A reason can contain a countdown or a rate, whose change is not worth a new line.
    const byReason = Map.groupBy(pending, ({ detail = '' }) => detail.replace(/( ?\b\d[\d.]*( [a-zA-Z]+)?)+/g, ''))
    for (const [key, peers] of [...byReason].slice(0, namedMax)) {
      if (this.#printedReasons.has(key)) continue
      this.#printedReasons.add(key)
      const reason = toClause(peers[0]?.detail ?? '')
      this.#page?.clear()
      this.#output.result({ version, waiting: peers.map(each => each.peer), reason }, () =>
        this.#output.style('yellow', `  Waiting at ${namesOf(peers)}: ${reason}.`)
      )
    }
  }
}

function hasBegun({ state }: RollOutPeer): boolean {
  return state === 'upgrading' || state === 'trial' || state === 'committed'
}

function namesOf(peers: readonly RollOutPeer[]): string {
  const names = peers.slice(0, namedMax).map(each => shortPeer(each.peer))
  return `${names.join(', ')}${peers.length > namedMax ? ` and ${peers.length - namedMax} more` : ''}`
}

function progressLine(waves: readonly RollOutPeer[][], expectedEnd: string | undefined, nowMs: number): string {
  const peers = waves.flat()
  const count = (state: RollOutPeer['state']): number => peers.filter(each => each.state === state).length
  const wave = waves.findLastIndex(each => each.some(hasBegun)) + 1
  const leftMs = expectedEnd === undefined ? 0 : Date.parse(expectedEnd) - nowMs
  const parts = [
    `${count('committed')} of ${plural(peers.length, 'peer')} committed`,
    ...(['trial', 'upgrading', 'failed'] as const).flatMap(state =>
      count(state) === 0 ? [] : `${count(state)} ${state === 'trial' ? 'on trial' : state}`
    ),
    ...(leftMs < 1000 ? [] : [`about ${durationWords(leftMs)} left`])
  ]
  return `${wave === 0 ? 'Preparing' : `Wave ${wave} of ${waves.length}`}: ${parts.join(', ')}`
}
