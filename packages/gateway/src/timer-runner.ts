import type { CoreEvent, PeerState, RoutingTable, VersionRoute } from '@instar/core'
import { CallError, findCalledContractId, listVersionsAcceptingCalls, messageOf } from '@instar/formats'
import type { HostManager } from '@instar/host'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { runningRevisionPlaceholder, timerLimits, type TimerInfo } from '@instar/simulator-runtime/peer'
import type { Logger } from 'pino'

/** The parts of a peer's engine that determine which versions the peer serves. */
interface RouteSource {
  readonly state: Pick<PeerState, 'log' | 'running'>
  routes(): RoutingTable
}

export interface TimerRunnerInit {
  readonly engine: RouteSource & { input(fact: CoreEvent): void }
  readonly host: Pick<HostManager, 'timers' | 'call' | 'serving' | 'broken' | 'lastServed'>
  /** Returns an error if the peer refuses commands at the moment. */
  readonly refuseCommands: () => CallError | undefined
  readonly wallMs: () => number
  readonly log: Logger
  /** Aborting this signal stops the runner. */
  readonly signal: AbortSignal
}

/**
 * The maximum interval between polls for due timers. Polling detects clock jumps. It also finds timers that were blocked because their
 * version was not served, once that version is served again.
 */
const pollEveryMs = 1000

/**
 * Runs the service's due timers. Timers that call a command run sequentially, and timers that call a flow run concurrently. A timer's call
 * is treated like a client's call: it waits during a host switch, counts in the version's health statistics, and is temporarily banned if
 * it crashes the host.
 */
export class TimerRunner {
  readonly #init: TimerRunnerInit
  /** The flows that run now, by the name of their timer. */
  readonly #flows = new Map<string, Promise<void>>()
  #revisions: readonly number[] = []
  #timeout: NodeJS.Timeout | undefined
  #isRunning = false
  #reports = 0

  constructor(init: TimerRunnerInit) {
    this.#init = init
  }

  /** Handles the host's report of which revisions have timers. */
  onTimersReported(reported: readonly number[]): void {
    if (this.#init.signal.aborted) return
    if (reported.join() !== this.#revisions.join()) this.#init.engine.input({ fact: 'timers', revisions: reported })
    this.#revisions = reported
    this.#pollSoon()
  }

  #pollSoon(): void {
    this.#reports++
    void this.#poll()
  }

  async #poll(): Promise<void> {
    clearTimeout(this.#timeout)
    if (this.#isRunning || this.#init.signal.aborted || this.#revisions.length === 0) return
    this.#isRunning = true
    const seen = this.#reports
    const nextMs = await this.#runDue().catch((thrown: unknown) => {
      // The host has exited or is being replaced. Timers are persistent, so the next poll finds them.
      this.#init.log.debug({ err: thrown }, 'the host did not return its due timers')
      return Infinity
    })
    this.#isRunning = false
    const waitMs = this.#reports === seen ? Math.min(nextMs - this.#init.wallMs(), pollEveryMs) : 0
    this.#timeout = setTimeout(() => void this.#poll(), Math.max(0, waitMs)).unref()
  }

  /** Runs the due timers, and returns the time at which the next timer is due. */
  async #runDue(): Promise<number> {
    const { host, engine } = this.#init
    if (!host.serving || host.broken() !== undefined || this.#init.refuseCommands() !== undefined) return Infinity
    const { due, nextMs } = await host.timers().takeDue(
      this.#revisions.filter(each => findTimerRoute(engine, each) !== undefined),
      [...this.#flows.keys()]
    )
    for (const timer of due) await this.#run(timer)
    return nextMs
  }

  /** Runs one timer. Resolves when the next timer may start: after a command has finished, or when there is capacity for another flow. */
  async #run({ name, method, caller, attempts, revision: requested }: TimerInfo): Promise<void> {
    const { engine, signal, host, log } = this.#init
    const route = findTimerRoute(engine, requested)
    if (route?.revision === undefined || signal.aborted) return
    const { version, className, revision } = route
    const header = { version, className, revision, method, caller, seq: 0, doneBelow: 0 }
    const call = async (remainingMs: number): Promise<void> => {
      try {
        await host.call({ ...header, remainingMs }, encodeValue(name), signal)
      } catch (thrown) {
        const level = thrown instanceof CallError && ['Failed', 'Upgrading'].includes(thrown.code) ? 'info' : 'warn'
        log[level]({ timer: name, method, version, attempts }, `the method of a timer failed: ${messageOf(thrown)}`)
      }
    }
    const facade = host.lastServed()?.facades.find(each => each.revision === revision)
    if (facade?.methods.find(each => each.name === method)?.kind !== 'flow') return call(timerLimits.callMsMax)
    const flow = call(timerLimits.flowMsMax).then(() => {
      this.#flows.delete(name)
      this.#pollSoon()
    })
    this.#flows.set(name, flow)
    if (this.#flows.size >= timerLimits.timerFlowsMax) await Promise.race(this.#flows.values())
  }
}

/** Returns the route for the timers of a revision, or undefined if the peer does not serve that revision now. */
export function findTimerRoute(engine: RouteSource, revision: number): VersionRoute | undefined {
  const { entries } = engine.routes()
  const { log, running } = engine.state
  const served = entries.filter(each => each.state === 'served')
  if (revision === runningRevisionPlaceholder) return served.find(each => each.version === running)
  const own = served.find(each => each.revision === revision)
  if (own !== undefined) return own
  // A repair can keep, restore or extend a contract, and still get a new revision number.
  const first = entries.find(each => each.version === revision)
  const accepting = first && listVersionsAcceptingCalls(log, first.className, findCalledContractId(log, first))
  return accepting?.flatMap(({ version }) => served.filter(each => each.version === version))[0]
}
