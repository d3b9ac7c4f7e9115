import { mkdtemp, rm } from 'node:fs/promises'
import { rmSync } from 'node:fs'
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

export interface DemoRun {
  readonly directory: string
  frame(): Omit<Frame, 'elapsedMs' | 'events'>
  elapsedMs(): number
  /** Runs all steps of the demo. @throws Error if a step fails or times out, or the abort reason if the signal aborts */
  play(screen: Pick<Screen, 'log'>): Promise<Summary>
  /** Stops all peers and removes their folder. Safe to call at any time, and more than once. */
  stop(): Promise<void>
  /**
   * Kills all peers and removes their folder, without waiting for anything. It is for the `exit` event of this process, which allows no
   * asynchronous work.
   */
  kill(): void
}

export async function createDemoRun(settings: DemoSettings, signal: AbortSignal): Promise<DemoRun> {
  const startedMs = performance.now()
  const directory = await mkdtemp(join(tmpdir(), 'instar-demo-'))
  const watch = new Watch()
  const rates = { 1: new Rate(() => performance.now()), 2: new Rate(() => performance.now()) }
  let network: LocalNetwork | undefined
  let testbed: Testbed | undefined
  let running: Promise<unknown> = Promise.resolve()

  const elapsedMs = (): number => performance.now() - startedMs

  function clientRow(version: 1 | 2): ClientRow {
    const client = testbed?.clients[version]
    const counts = client?.client.counts
    const calls = counts?.calls ?? 0
    return {
      version,
      calls,
      callsPerSecond: Math.round(rates[version].perSecond(calls)),
      disallowed: counts?.refused ?? 0,
      retries: client?.connection.counters.retries ?? 0,
      errors: (counts?.givenUp ?? 0) + (counts?.wrong ?? 0),
      underWay: client?.client.callsUnderWay ?? 0
    }
  }

  async function play(screen: Pick<Screen, 'log'>): Promise<Summary> {
    const log = screen.log.bind(screen)
    logPeerEvents(watch, log)
    const outcome: Outcome = await runScenario({
      settings,
      directory,
      watch,
      log,
      signal,
      onNetwork: created => (network = created),
      onTestbed: set => (testbed = set),
      onError: error => log(`ERROR at ${error.peer}: ${error.why}`)
    })
    const clients = testbed === undefined ? [] : [testbed.clients[1], testbed.clients[2]]
    return toSummary({
      totalMs: elapsedMs(),
      publisher: settings.publisher,
      peers: watch.peers,
      clients: clients.map(({ client, connection }) => ({ client, retries: connection.counters.retries })),
      errors: testbed?.errors ?? [],
      outcome
    })
  }

  return {
    directory,
    elapsedMs,
    frame: () => ({ peers: watch.peers, clients: [clientRow(1), clientRow(2)] }),
    async play(screen) {
      const scenario = play(screen)
      running = scenario.catch((thrown: unknown) => messageOf(thrown))
      return scenario
    },
    async stop() {
      // Stop all peers again, because the interrupted step of the demo may have started another peer in the meantime.
      await network?.stop({ keep: true })
      await running
      await network?.stop({ keep: true })
      await rm(directory, { recursive: true, force: true, maxRetries: 20, retryDelay: 100 })
    },
    kill() {
      for (const { pid } of network?.peers ?? []) if (pid !== undefined) killGroup(pid)
      rmSync(directory, { recursive: true, force: true, maxRetries: 5, retryDelay: 50 })
    }
  }
}

/** Kills a peer and its host process. Both are in one process group. */
function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL')
  } catch (thrown) {
    if ((thrown as NodeJS.ErrnoException).code !== 'ESRCH') throw thrown
  }
}
