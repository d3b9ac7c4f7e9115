import { phases, stateOf } from '@instar/core'
import type { ClientSummary } from './summary.js'
import type { WatchedPeer } from './watch.js'

export interface Frame {
  readonly elapsedMs: number
  readonly peers: readonly WatchedPeer[]
  readonly clients: readonly ClientRow[]
  readonly events: readonly string[]
}

export interface ClientRow extends ClientSummary {
  readonly callsPerSecond: number
  readonly underWay: number
}

export type Paint = (style: 'bold' | 'dim' | 'red' | 'green' | 'cyan' | 'yellow', text: string) => string

export interface ViewSize {
  readonly columns: number
  readonly rows: number
}

/**
 * Renders the live view as lines that fit the terminal. It adds colours last, because their escape sequences
 * would change the width of the text.
 */
export function renderFrame(frame: Frame, size: ViewSize, paint: Paint): readonly string[] {
  const columns = Math.max(40, size.columns - 1)
  const fit = (text: string): string => cut(text, columns)
  const title = 'Instar: a running service moves from version 1 to version 2'
  const elapsed = `${(frame.elapsedMs / 1000).toFixed(1)} s`
  const head = [
    paint('bold', cut(title, columns - 9)) + elapsed.padStart(columns - Math.min(title.length, columns - 9)),
    '',
    paint('dim', fit(peerLine('PEER', 'RUNS', 'SERVES', 'VERSION 2', 'WHY'))),
    ...frame.peers.map(peer => peerRow(peer, frame.peers, columns, paint)),
    '',
    paint('dim', fit(clientLine('CLIENT', 'CALLS', '/S', 'DISALLOWED', 'RETRIES', 'ERRORS', 'WAITING'))),
    ...frame.clients.map(row => clientRow(row, columns, paint)),
    ''
  ]
  const room = Math.max(1, Math.min(size.rows - 2 - head.length, eventsMax))
  return [...head, ...frame.events.slice(-room).map(fit)]
}

const eventsMax = 9

function peerLine(name: string, runs: string, serves: string, state: string, why: string): string {
  return `${name.padEnd(6)}${runs.padEnd(6)}${serves.padEnd(8)}${state.padEnd(14)}${why}`
}

function peerRow(peer: WatchedPeer, all: readonly WatchedPeer[], columns: number, paint: Paint): string {
  const { status } = peer
  if (peer.state !== 'running' || status === undefined) {
    const text = cut(peerLine(peer.name, '', '', peer.state, ''), columns)
    return peer.state === 'killed' ? paint('red', text) : paint('dim', text)
  }
  const phase = phases.find(each => each === peer.phase) ?? (status.running.version === 2 ? 'committed' : undefined)
  const state = phase === undefined ? '' : stateOf(phase)
  const why = withNames(peer.reason, all)
  const text = cut(peerLine(peer.name, `v${status.running.version}`, servedText(status.served), state, why), columns)
  return state === '' || state === 'waiting' ? text : text.replace(state, paint(colours[state], state))
}

/** An upgrading peer looks different from a failed peer (R18). */
const colours = { upgrading: 'cyan', trial: 'cyan', committed: 'green', failed: 'red', stopped: 'red' } as const

function servedText(served: readonly [number, number] | undefined): string {
  if (served === undefined) return 'nothing'
  return served[0] === served[1] ? `v${served[0]}` : `v${served[0]}–v${served[1]}`
}

export function withNames(text: string, peers: readonly Pick<WatchedPeer, 'name' | 'shortId'>[]): string {
  return peers.reduce((named, { name, shortId }) => (shortId === '' ? named : named.replaceAll(shortId, name)), text)
}

function clientLine(name: string, ...columns: readonly string[]): string {
  return name.padEnd(22) + columns.map((text, i) => text.padStart(clientWidths[i] ?? 8)).join('')
}

const clientWidths = [9, 7, 12, 9, 8, 9]

function clientRow(row: ClientRow, columns: number, paint: Paint): string {
  const { calls, callsPerSecond, disallowed, retries, errors, underWay } = row
  const name = `version ${row.version}, ${row.version === 1 ? 'IntSet' : 'ColorSet'}`
  const numbers = [calls, callsPerSecond, disallowed, retries, errors, underWay].map(String)
  const text = cut(clientLine(name, ...numbers), columns)
  return errors > 0 ? paint('red', text) : text
}

function cut(text: string, columns: number): string {
  return text.length > columns ? `${text.slice(0, columns - 1)}…` : text
}
