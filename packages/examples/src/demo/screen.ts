import { styleText } from 'node:util'
import { shortenPeerId, toVersionState } from '@instar/formats'
import type { LocalPeer, PeerStatus } from '@instar/cli/testing'
import type { StoreNetwork } from './store-network.js'

const redrawMs = 200
const colours = {
  waiting: 'reset',
  upgrading: 'cyan',
  trial: 'cyan',
  committed: 'green',
  failed: 'red',
  stopped: 'red'
} as const

/** Prints the events of the demo. On a terminal, a table of the peers and clients stays below them. */
export class DemoScreen {
  readonly #startedMs = performance.now()
  readonly #versions = new Map<LocalPeer, number>()
  #service: StoreNetwork | undefined
  #redrawing: NodeJS.Timeout | undefined
  #tableHeight = 0

  /** Reports the upgrades of a network from now on. @param isLive whether to draw the table */
  watch(service: StoreNetwork, isLive: boolean): void {
    this.#service = service
    service.onStatus = (peer, status) => this.#logUpgrade(peer, status)
    if (isLive) this.#redrawing = setInterval(() => this.#draw(), redrawMs)
  }

  /** The time since the start, such as `12.3 s`. */
  get elapsed(): string {
    return `${((performance.now() - this.#startedMs) / 1000).toFixed(1)} s`
  }

  log(line: string): void {
    this.#draw(`${this.elapsed.padStart(7)} ${line}`)
  }

  /** Stops the output. The last table stays on the screen. */
  close(): void {
    this.#draw()
    clearInterval(this.#redrawing)
    this.#redrawing = undefined
    if (this.#service !== undefined) this.#service.onStatus = () => undefined
  }

  /** Replaces the ids of peers in a text by their names. */
  replaceIdsWithNames(text: string): string {
    return [...this.#versions.keys()].reduce((named, { id, name }) => named.replaceAll(shortenPeerId(id), name), text)
  }

  #logUpgrade(peer: LocalPeer, { running: { version }, versions, served }: PeerStatus): void {
    if (served === undefined) return
    const before = this.#versions.get(peer) ?? version
    this.#versions.set(peer, version)
    const pauseMs = versions.find(each => each.version === version)?.lastPauseMs
    if (version > before && pauseMs !== undefined)
      this.log(`${peer.name} runs version ${version}; its calls waited ${Math.round(pauseMs)} ms`)
  }

  #draw(...events: readonly string[]): void {
    const { stdout } = process
    if (this.#redrawing === undefined || this.#service === undefined) {
      for (const line of events) stdout.write(`${line}\n`)
      return
    }
    const table = this.#formatTable(this.#service).slice(0, stdout.rows - 1)
    // To avoid flicker, overwrite the previous table in a single write, and clear only the rest of each line.
    const up = this.#tableHeight === 0 ? '' : `\u001b[${this.#tableHeight}A`
    stdout.write(`${up}${[...events, ...table].map(line => `${line}\u001b[K\n`).join('')}\u001b[J`)
    this.#tableHeight = table.length
  }

  #formatTable({ network, statuses, load }: StoreNetwork): string[] {
    const peers = network.peers.map(peer => {
      const { running, served, versions } = statuses.get(peer) ?? {}
      const newest = versions?.at(-1)
      if (running === undefined || served === undefined || newest === undefined)
        return styleText('dim', formatRow(peer.name, peer.running ? 'starting' : 'down'))
      const state = toVersionState(newest.phase)
      const newestColumn = `v${newest.version} ${state}  ${this.replaceIdsWithNames(newest.reason ?? '')}`
      return styleText(
        colours[state],
        formatRow(peer.name, `v${running.version}`, `v${[...new Set(served)].join('–')}`, newestColumn)
      )
    })
    const clients = [...load.counts].map(([name, each]) => formatRow(`${each.answered}`, `${each.repeated}`, name))
    const heading = (...cells: string[]) => ['', styleText('bold', formatRow(...cells))]
    return [
      ...heading('PEER', 'RUNS', 'SERVES', 'NEWEST'),
      ...peers,
      ...heading('RIGHT', 'RETRIES', 'CLIENT'),
      ...clients
    ]
  }
}

/** Joins table cells into one line, and truncates it so that the terminal does not wrap it. */
function formatRow(...cells: readonly string[]): string {
  const line = cells.map(cell => cell.padEnd(9)).join('')
  return line.replaceAll('\n', ' ').slice(0, process.stdout.columns - 1)
}
