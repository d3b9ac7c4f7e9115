import { rmSync } from 'node:fs'
import { join, resolve, sep } from 'node:path'
import { formatBuildErrorExcerpts } from '@instar/bundler'
import { InstarError, messageOf, omitUndefined } from '@instar/formats'
import { serveDashboard } from '@instar/dashboard'
import { createTemporaryFolder } from '@instar/node/control'
import pLimit from 'p-limit'
import { interruptedExitCode } from '../exit-code.js'
import { isFolderOrArchive } from '../files.js'
import type { Io } from '../io.js'
import { splitErrorMessageLines, type OutputLines, type TextStyle } from '../output/lines.js'
import { DevNetwork, type DevOptions } from './dev-network.js'
import type { DevPeer } from './dev-peer.js'
import type { PeerOutput } from './follow-log.js'
import { SourceWatcher, type BuiltDevModules } from './source-watcher.js'

/** One run of `instar dev`. It handles file saves and key presses sequentially, and removes all its processes and files when it ends. */
export class DevSession {
  readonly #options: DevOptions
  readonly #io: Io
  readonly #screen: DevScreen
  readonly #sources: SourceWatcher
  readonly #directory: string
  readonly #stopping = new AbortController()
  /**
   * Cancels the current build when the author saves a file again. Otherwise a module with an endless loop would never finish building, and
   * its corrected code could not be built.
   */
  #buildAbort = new AbortController()
  readonly #serialize = pLimit(1)
  #network: DevNetwork | undefined
  /** The dashboard's server. Undefined until the network has started. */
  #dashboard: Awaited<ReturnType<typeof serveDashboard>> | undefined
  #digits = ''

  /** @throws InstarError BadInput */
  constructor(modules: readonly string[], options: DevOptions, io: Io) {
    const entries = [...new Set(modules.map(each => resolve(io.cwd, each)))]
    const folder = entries.find(each => isFolderOrArchive(each))
    if (folder !== undefined)
      throw new InstarError(
        'BadInput',
        `${folder} is a folder or an archive: name the module of a class. For a program, use instar network create --program.`
      )
    this.#options = options
    this.#io = io
    this.#screen = new DevScreen(io)
    this.#directory = createTemporaryFolder('instar-dev-')
    this.#sources = new SourceWatcher({
      directory: join(this.#directory, 'built'),
      entries,
      forDebugger: options.inspect !== undefined,
      onSave: () => this.#onSave(),
      onProblem: message => this.#screen.notice(message)
    })
  }

  /** Runs until Ctrl-C. @throws InstarError if the initial build or the initial start of the network fails */
  async run(): Promise<void> {
    const io = this.#io
    const { signal } = this.#stopping
    const stopped = new Promise(done => signal.addEventListener('abort', done))
    const exit = (): void => io.exit(interruptedExitCode)
    const releases = [
      io.onInterrupt(() => (signal.aborted ? exit() : this.#stopping.abort())),
      io.onKey?.(key => this.#onKey(key))
    ]
    // The cleanup is synchronous, because the process can exit abruptly: after a second Ctrl-C, or when its terminal or output pipe closes.
    const abandon = (): void => {
      this.#stopping.abort()
      this.#sources.close()
      for (const peer of this.#network?.peers ?? []) void peer.kill()
      rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 })
    }
    process.on('exit', abandon).on('SIGHUP', exit)
    try {
      const started = this.#serialize(async () => this.#startAfresh(await this.#sources.build(signal)))
      await Promise.race([started, stopped])
      this.#sources.prepare()
      await stopped
    } finally {
      this.#stopping.abort()
      await this.#serialize(() => undefined)
      await this.#stopNetwork()
      abandon()
      process.off('exit', abandon).off('SIGHUP', exit)
      for (const release of releases) release?.()
    }
    io.result({ type: 'stopped' }, () => 'Stopped the peers, and deleted their data.')
  }

  #enqueue(work: () => Promise<void>): void {
    const { signal } = this.#stopping
    void this.#serialize(async () => {
      try {
        if (!signal.aborted) await work()
      } catch (thrown) {
        if (!signal.aborted) this.#screen.failure(thrown, '  Save a correction, or press f to start afresh.')
      }
      if (!signal.aborted) this.#sources.prepare()
    })
  }

  #onSave(): void {
    const savedMs = performance.now()
    this.#buildAbort.abort()
    this.#buildAbort = new AbortController()
    const { signal } = this.#buildAbort
    this.#enqueue(async () => {
      const code = await this.#maybeBuild(signal)
      const network = this.#network
      if (code === undefined) return
      if (network === undefined || this.#dashboard === undefined) return this.#startAfresh(code)
      const difference = network.describeIncompatibility(code)
      if (difference !== undefined) {
        this.#screen.notice(
          `${difference}.`,
          '  The old code still runs. Press f to start afresh, with an empty state.'
        )
        return
      }
      const isExtended = network.isExtendedBy(code)
      this.#screen.progress('Releasing…')
      if (!(await network.release(code))) {
        this.#screen.done('unchanged', 'The peers already run this code.', network)
        return
      }
      const versions = `v${network.base}${network.upgrade === undefined ? '' : ` and its upgrade v${network.upgrade}`}`
      this.#screen.done('released', `Released ${versions} in ${Math.round(performance.now() - savedMs)} ms.`, network)
      if (isExtended)
        this.#screen.notice(
          `Only calls to version ${network.base} or later get the added fields and arguments.`,
          `  Send the header Instar-Version: ${network.base}, or press f to start afresh, with an empty state.`
        )
    })
  }

  /** Builds the modules. If the build fails, prints the error and returns undefined. Also returns undefined if a newer save cancels the build. */
  async #maybeBuild(cancelled: AbortSignal): Promise<BuiltDevModules | undefined> {
    const signal = AbortSignal.any([cancelled, this.#stopping.signal])
    try {
      signal.throwIfAborted()
      return await this.#sources.build(signal)
    } catch (thrown) {
      if (!signal.aborted) this.#screen.failure(thrown, '  The old code still runs.')
      return undefined
    }
  }

  async #startAfresh(code: BuiltDevModules): Promise<void> {
    const { signal } = this.#stopping
    this.#screen.progress('Starting the peers…')
    await this.#stopNetwork()
    const network: DevNetwork = new DevNetwork(code.classes, {
      ...this.#options,
      directory: this.#directory,
      io: this.#io,
      signal,
      onOutput: (peer, output) => this.#screen.output(network, peer, output)
    })
    this.#network = network
    await network.start()
    const [first] = network.peers as [DevPeer]
    if (!this.#io.isJson) await this.#io.names.refresh(first.control)
    this.#dashboard = await serveDashboard({ dataDirectory: first.dataDirectory })
    await network.release(code).catch((thrown: unknown) => {
      signal.throwIfAborted()
      this.#screen.failure(thrown, '  The peers run without the upgrade until you save a correction.')
    })
    this.#screen.overview(network, this.#dashboard.url)
  }

  async #stopNetwork(): Promise<void> {
    await this.#dashboard?.close()
    this.#dashboard = undefined
    await this.#network?.stop()
  }

  #onKey(key: string): void {
    const digits = this.#digits
    this.#digits = /^\d$/.test(key) ? digits + key : ''
    this.#enqueue(async () => {
      if (key === 'f') {
        const code = await this.#maybeBuild(this.#buildAbort.signal)
        return code && this.#startAfresh(code)
      }
      const network = this.#network
      if (network === undefined || this.#dashboard === undefined) return
      await Promise.all(network.running.map(peer => peer.refreshVersion()))
      if (key === 'h' || key === '?') this.#screen.overview(network, this.#dashboard.url)
      const action = buildKeyActions(network)[key]
      if (action === undefined) return
      const peer = action.peers.find(each => digits === '' || each === network.peers[Number(digits) - 1])
      if (peer === undefined) {
        this.#screen.notice(`${digits === '' ? 'No peer can' : `Peer ${digits} cannot`} be ${action.done} now.`)
        return
      }
      await action.run(peer)
      this.#screen.done(action.type, `${peer.name} is ${action.done}.`, network)
    })
  }
}

interface PeerAction {
  readonly type: string
  readonly done: string
  /** The peers to which the action applies. The first is the default. */
  readonly peers: readonly DevPeer[]
  readonly run: (peer: DevPeer) => Promise<void>
}

function buildKeyActions(network: DevNetwork): Readonly<Record<string, PeerAction>> {
  const { peers, running, upgrade = 0 } = network
  const main = running.filter(each => each.place.className === peers[0]?.place.className)
  return {
    u: {
      type: 'upgraded',
      done: 'upgraded',
      peers: running.filter(each => each.version < upgrade && network.isAffectedByUpgrade(each)),
      run: peer => network.upgradePeer(peer, upgrade)
    },
    r: {
      type: 'rolledBack',
      done: 'rolled back',
      peers: running.filter(each => each.version === upgrade).toReversed(),
      run: peer => network.rollBack(peer)
    },
    // List the first peer last, so that the other peers are killed before it. The dashboard is connected to the first peer.
    k: { type: 'killed', done: 'killed', peers: [...main.toReversed(), ...running], run: peer => peer.kill() },
    s: {
      type: 'started',
      done: 'started',
      peers: peers.filter(each => !each.running),
      run: peer => network.restart(peer)
    }
  }
}

const nameColours: readonly TextStyle[] = ['cyan', 'magenta', 'blue', 'green', 'yellow']
const outputColours = { stdout: 'reset', stderr: 'yellow', warning: 'yellow', error: 'red' } as const

/** Prints all output of `instar dev`. With `--json`, each report is one object with a `type`. */
class DevScreen {
  readonly #io: Io

  constructor(io: Io) {
    this.#io = io
  }

  /** Prints the peers' addresses and the keyboard shortcuts. */
  overview(network: DevNetwork, dashboard: string): void {
    const io = this.#io
    const peers = network.peers.map(toRecord)
    const key = (letter: string, text: string) => `${io.style('bold', `[${letter}]`)} ${text}`
    const upgradeKeys = network.upgrade === undefined ? [] : [key('u', 'upgrade'), key('r', 'roll back')]
    io.result({ type: 'ready', peers, dashboard, upgrade: network.upgrade, pages: network.pages }, () => [
      '',
      io.table(
        ['PEER', 'RUNS', 'HTTP', 'ENDPOINTS', 'DEBUGGER'],
        network.peers.map(peer => {
          const { http, endpoints, inspect = '' } = toRecord(peer)
          const direct = Object.entries(endpoints).map(([name, port]) => `${name} 127.0.0.1:${port}`)
          return [this.#formatPeerName(network, peer), formatPeerState(peer), http, direct.join(', '), inspect]
        })
      ),
      '',
      this.#formatPageLinks(network.pages),
      `${io.style('dim', 'Dashboard')}  ${dashboard}`,
      `${io.style('dim', 'Methods')}    instar call --data ${peers[0]?.data}`,
      '',
      [...upgradeKeys, key('k', 'kill'), key('s', 'start'), key('f', 'start afresh'), key('h', 'help')].join('  '),
      peers.length > 1 ? io.style('dim', 'To choose a peer, type its number first: 2k kills the second.') : [],
      'Save a file to release it. Press Ctrl-C to stop.',
      ''
    ])
  }

  /** Reports a finished operation. If an upgrade is published or a peer is down, the report also shows the state of each peer. */
  done(type: string, text: string, { peers, base, upgrade, pages }: DevNetwork): void {
    const io = this.#io
    const isEven = upgrade === undefined && peers.every(each => each.running)
    const states = isEven ? '' : peers.map(each => `  ${each.name} ${formatPeerState(each)}`).join('')
    const record = { type, version: base, upgrade, peers: peers.map(toRecord), pages }
    io.result(record, () => [
      `${io.style('green', '✓')} ${text}${io.style('dim', states)}`,
      // Print the page URLs again, because they contain the upgrade's version number, which changes with each release.
      type === 'released' && upgrade !== undefined ? this.#formatPageLinks(pages) : []
    ])
  }

  progress(text: string): void {
    this.#io.line(this.#io.style('dim', text))
  }

  notice(message: string, advice: OutputLines = []): void {
    this.#io.result({ type: 'notice', message, advice }, () => [this.#io.style('yellow', `! ${message}`), advice])
  }

  failure(thrown: unknown, advice: OutputLines = []): void {
    const io = this.#io
    const message = messageOf(thrown).replaceAll(` ${io.cwd}${sep}`, ' ').replace(`${io.cwd}${sep}`, '')
    const code = thrown instanceof InstarError ? thrown.code : 'Internal'
    const [first, ...listing] = splitErrorMessageLines(thrown, message)
    io.result({ type: 'failed', code, message }, () => [
      io.style('red', `✗ ${first}`),
      listing,
      formatBuildErrorExcerpts(thrown),
      advice
    ])
  }

  output(network: DevNetwork, peer: DevPeer, output: PeerOutput): void {
    const io = this.#io
    const padding = ' '.repeat(Math.max(...network.peers.map(each => each.name.length)) - peer.name.length)
    const lines = [output.text, ...output.stack.map(frame => `    at ${frame}`)]
    io.result({ type: 'output', peer: peer.name, ...output }, () =>
      lines.map(
        line => `${this.#formatPeerName(network, peer)}${padding} │ ${io.style(outputColours[output.kind], line)}`
      )
    )
  }

  #formatPageLinks(pages: DevNetwork['pages']): string[] {
    return pages.map(({ version, url }) => `${this.#io.style('dim', `Page v${version}`.padEnd(9))}  ${url}`)
  }

  #formatPeerName({ peers }: DevNetwork, peer: DevPeer): string {
    return this.#io.style(nameColours[peers.indexOf(peer) % nameColours.length] ?? 'cyan', peer.name)
  }
}

function formatPeerState({ running, version }: DevPeer): string {
  return running ? `v${version}` : 'down'
}

function toRecord({ place: { name, data, ports, endpoints }, running, version }: DevPeer) {
  const inspect = ports.inspect === undefined ? undefined : `127.0.0.1:${ports.inspect}`
  return {
    name,
    data,
    running,
    version,
    http: `http://127.0.0.1:${ports.http}`,
    endpoints,
    ...omitUndefined({ inspect })
  }
}
