import { rm } from 'node:fs/promises'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { messageOf } from '@instar/core'
import type { LocalNetwork } from '@instar/local-network'
import { Rate } from './rate.js'
import { logPeerEvents } from './log-events.js'
import { runScenario, type Outcome } from './scenario.js'
import type { Screen } from './screen.js'
import type { DemoSettings } from './settings.js'
import type { Testbed } from './testbed.js'
import { toSummary, type Summary } from './summary.js'
import type { ClientRow, Frame } from './view.js'
import { Watch } from './watch.js'

export class DemoRun {
  readonly directory = mkdtempSync(join(tmpdir(), 'instar-demo-'))
  readonly #settings: DemoSettings
  readonly #signal: AbortSignal
  readonly #startedMs = performance.now()
  readonly #watch = new Watch()
  readonly #rates = { 1: new Rate(() => performance.now()), 2: new Rate(() => performance.now()) }
  #network: LocalNetwork | undefined
  #testbed: Testbed | undefined
  #running: Promise<unknown> = Promise.resolve()

  constructor(settings: DemoSettings, signal: AbortSignal) {
    this.#settings = settings
    this.#signal = signal
  }

  frame(): Omit<Frame, 'elapsedMs' | 'events'> {
    return { peers: this.#watch.peers, clients: [this.#clientRow(1), this.#clientRow(2)] }
  }

  elapsedMs(): number {
    return performance.now() - this.#startedMs
  }

  /** Runs all steps of the demo. @throws Error if a step fails or times out, or the abort reason if the signal aborts */
  play(screen: Pick<Screen, 'log'>): Promise<Summary> {
    const scenario = this.#play(screen)
    this.#running = scenario.catch((thrown: unknown) => messageOf(thrown))
    return scenario
  }

  /** Stops all peers and removes their folder. Safe to call at any time, and more than once. */
  async stop(): Promise<void> {
    // Stop all peers again, because the interrupted step of the demo may have started another peer in the meantime.
    await this.#network?.stop({ keep: true })
    await this.#running
    await this.#network?.stop({ keep: true })
    await rm(this.directory, { recursive: true, force: true, maxRetries: 20, retryDelay: 100 })
  }

  /**
   * Kills all peers and removes their folder, without waiting for anything. It is for the `exit` event of this process, which allows no
   * asynchronous work.
   */
  kill(): void {
    for (const { pid } of this.#network?.peers ?? []) if (pid !== undefined) killGroup(pid)
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5, retryDelay: 50 })
  }

  async #play(screen: Pick<Screen, 'log'>): Promise<Summary> {
    const log = screen.log.bind(screen)
    logPeerEvents(this.#watch, log)
    const outcome: Outcome = await runScenario({
      settings: this.#settings,
      directory: this.directory,
      watch: this.#watch,
      log,
      signal: this.#signal,
      onNetwork: created => (this.#network = created),
      onTestbed: set => (this.#testbed = set),
      onError: error => log(`ERROR at ${error.peer}: ${error.why}`)
    })
    const clients = this.#testbed === undefined ? [] : [this.#testbed.clients[1], this.#testbed.clients[2]]
    return toSummary({
      totalMs: this.elapsedMs(),
      publisher: this.#settings.publisher,
      peers: this.#watch.peers,
      clients: clients.map(({ client, connection }) => ({ client, retries: connection.counters.retries })),
      errors: this.#testbed?.errors ?? [],
      outcome
    })
  }

  #clientRow(version: 1 | 2): ClientRow {
    const client = this.#testbed?.clients[version]
    const counts = client?.client.counts
    const calls = counts?.calls ?? 0
    return {
      version,
      calls,
      callsPerSecond: Math.round(this.#rates[version].perSecond(calls)),
      disallowed: counts?.refused ?? 0,
      retries: client?.connection.counters.retries ?? 0,
      errors: (counts?.givenUp ?? 0) + (counts?.wrong ?? 0),
      underWay: client?.client.callsUnderWay ?? 0
    }
  }
}

/** Kills a peer's process group. Its host then exits by itself. */
function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL')
  } catch (thrown) {
    if ((thrown as NodeJS.ErrnoException).code !== 'ESRCH') throw thrown
  }
}
