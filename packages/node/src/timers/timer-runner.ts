import { CallError, messageOf, type Route } from '@instar/core'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { anyRevision, type TimerInfo } from '@instar/simulator-runtime/host'
import type { Logger } from 'pino'
import type { Engine } from '../engine/engine.js'
import type { HostManager } from '../host/host-manager.js'

export interface TimerRunnerInit {
  readonly engine: Pick<Engine, 'state' | 'routes' | 'input'>
  readonly host: Pick<HostManager, 'timers' | 'call' | 'serving' | 'broken'>
  /** Returns an error if the peer refuses commands at the moment. */
  readonly refuseCommands: () => CallError | undefined
  readonly wallMs: () => number
  readonly log: Logger
  /** Stops the runner. */
  readonly signal: AbortSignal
}

export interface TimerRunner {
  /** Handles the host's report of the revisions that have timers. */
  changed(revisions: readonly number[]): void
}

/** The maximum interval between polls for due timers. Polling detects clock jumps, and timers whose version is being served again. */
const lookEveryMs = 1000
/** The timeout for a command that a timer triggers. It matches the default timeout of client calls. */
const commandMsMax = 10_000

/**
 * Runs the commands of due timers, one at a time. They are treated like client calls: they wait during a host switch, count towards a
 * version's health, and are temporarily banned if they crash the host.
 */
export function createTimerRunner(init: TimerRunnerInit): TimerRunner {
  const { engine, host, log, signal } = init
  let revisions: readonly number[] = []
  let timeout: NodeJS.Timeout | undefined
  let isRunning = false
  let reports = 0

  async function look(): Promise<void> {
    clearTimeout(timeout)
    if (isRunning || signal.aborted || revisions.length === 0) return
    isRunning = true
    const seen = reports
    const nextMs = await runDue().catch((thrown: unknown) => {
      // The host has exited or is being replaced. Timers are persistent, so the next poll finds them.
      log.debug({ err: thrown }, 'the host did not return its due timers')
      return Infinity
    })
    isRunning = false
    const waitMs = reports === seen ? Math.min(nextMs - init.wallMs(), lookEveryMs) : 0
    timeout = setTimeout(() => void look(), Math.max(0, waitMs)).unref()
  }

  /** Runs the due timers, and returns the time at which the next timer is due. */
  async function runDue(): Promise<number> {
    if (!host.serving || host.broken() !== undefined || init.refuseCommands() !== undefined) return Infinity
    const { due, nextMs } = await host.timers().takeDue(revisions.filter(each => routeOf(engine, each) !== undefined))
    for (const timer of due) await run(timer)
    return nextMs
  }

  async function run({ name, method, caller, attempts, revision: asked }: TimerInfo): Promise<void> {
    const route = routeOf(engine, asked)
    if (route?.revision === undefined || signal.aborted) return
    const { version, className, revision } = route
    const header = { version, className, revision, method, caller, seq: 0, doneBelow: 0 }
    try {
      await host.call({ ...header, remainingMs: commandMsMax }, encodeValue(name), signal)
    } catch (thrown) {
      const level = thrown instanceof CallError && thrown.code === 'Failed' ? 'info' : 'warn'
      log[level]({ timer: name, method, version, attempts }, `the command of a timer failed: ${messageOf(thrown)}`)
    }
  }

  return {
    changed(reported) {
      if (signal.aborted) return
      if (reported.join() !== revisions.join()) engine.input({ fact: 'timers', revisions: reported })
      revisions = reported
      reports++
      void look()
    }
  }
}

/** Returns the route for the timers of a revision, or undefined if the peer does not serve that revision now. */
export function routeOf(engine: Pick<Engine, 'state' | 'routes'>, revision: number): Route | undefined {
  const served = engine.routes().entries.filter(each => each.state === 'served')
  return served.find(each =>
    revision === anyRevision ? each.version === engine.state.running : each.revision === revision
  )
}
