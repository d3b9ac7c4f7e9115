import { sep } from 'node:path'
import { excerptsOf } from '@instar/bundler'
import { defined, InstarError, messageOf } from '@instar/core'
import type { Io } from '../io.js'
import type { Lines, Style } from '../output/lines.js'
import type { DevNetwork } from './dev-network.js'
import type { DevPeer } from './dev-peer.js'
import type { PeerOutput } from './follow-log.js'

const nameColours: readonly Style[] = ['cyan', 'magenta', 'blue', 'green', 'yellow']
const outputColours = { stdout: 'reset', stderr: 'yellow', warning: 'yellow', error: 'red' } as const

/** All that `instar dev` prints. With `--json`, each report is one object with a `type`. */
export class DevScreen {
  readonly #io: Io

  constructor(io: Io) {
    this.#io = io
  }

  /** Prints the addresses and the keys. */
  overview(network: DevNetwork, dashboard: string): void {
    const io = this.#io
    const peers = network.peers.map(toRecord)
    const key = (letter: string, words: string) => `${io.style('bold', `[${letter}]`)} ${words}`
    const upgradeKeys = network.upgrade === undefined ? [] : [key('u', 'upgrade'), key('r', 'roll back')]
    io.result({ type: 'ready', peers, dashboard, upgrade: network.upgrade }, () => [
      '',
      io.table(
        ['PEER', 'RUNS', 'HTTP', 'DEBUGGER'],
        network.peers.map(peer => {
          const { http, inspect = '' } = toRecord(peer)
          return [this.#name(network, peer), stateOf(peer), http, inspect]
        })
      ),
      '',
      `${io.style('dim', 'Dashboard')}  ${dashboard}`,
      `${io.style('dim', 'Methods')}    instar call --data ${peers[0]?.data}`,
      '',
      [...upgradeKeys, key('k', 'kill'), key('s', 'start'), key('f', 'start afresh'), key('h', 'help')].join('  '),
      peers.length > 1 ? io.style('dim', 'To choose a peer, type its number first: 2k kills the second.') : [],
      'Save a file to release it. Press Ctrl-C to stop.',
      ''
    ])
  }

  /** Reports a finished operation, with the version of each peer unless all run the newest one. */
  done(type: string, words: string, { peers, base, upgrade }: DevNetwork): void {
    const io = this.#io
    const isEven = upgrade === undefined && peers.every(each => each.running)
    const states = isEven ? '' : peers.map(each => `  ${each.name} ${stateOf(each)}`).join('')
    const record = { type, version: base, upgrade, peers: peers.map(toRecord) }
    io.result(record, () => `${io.style('green', '✓')} ${words}${io.style('dim', states)}`)
  }

  progress(words: string): void {
    this.#io.line(this.#io.style('dim', words))
  }

  notice(message: string, advice: Lines = []): void {
    this.#io.result({ type: 'notice', message, advice }, () => [this.#io.style('yellow', `! ${message}`), advice])
  }

  failure(thrown: unknown, advice: Lines = []): void {
    const io = this.#io
    const message = messageOf(thrown).replaceAll(` ${io.cwd}${sep}`, ' ').replace(`${io.cwd}${sep}`, '')
    const code = thrown instanceof InstarError ? thrown.code : 'Internal'
    io.result({ type: 'failed', code, message }, () => [io.style('red', `✗ ${message}`), excerptsOf(thrown), advice])
  }

  output(network: DevNetwork, peer: DevPeer, output: PeerOutput): void {
    const io = this.#io
    const padding = ' '.repeat(Math.max(...network.peers.map(each => each.name.length)) - peer.name.length)
    const lines = [output.text, ...output.stack.map(frame => `    at ${frame}`)]
    io.result({ type: 'output', peer: peer.name, ...output }, () =>
      lines.map(line => `${this.#name(network, peer)}${padding} │ ${io.style(outputColours[output.kind], line)}`)
    )
  }

  #name({ peers }: DevNetwork, peer: DevPeer): string {
    return this.#io.style(nameColours[peers.indexOf(peer) % nameColours.length] ?? 'cyan', peer.name)
  }
}

function stateOf({ running, version }: DevPeer): string {
  return running ? `v${version}` : 'down'
}

function toRecord({ place: { name, data, ports }, running, version }: DevPeer) {
  const inspect = ports.inspect === undefined ? undefined : `127.0.0.1:${ports.inspect}`
  return { name, data, running, version, http: `http://127.0.0.1:${ports.http}`, ...defined({ inspect }) }
}
