import { InstarError, messageOf, omitUndefined, type HostPlan, type StateMeta, type SwitchStage } from '@instar/formats'
import { SwitchStageTimer, toDriverError, type SwitchOptions, type SwitchResult } from '@instar/driver'
import { pauseToWorkRatioMax } from '@instar/simulator-runtime/peer'
import type { Logger } from 'pino'
import type { CallGate } from './call-gate.js'
import type { HostProcess } from './host-process.js'
import { describeHostExit } from '../protocol/watchdog-report.js'

/**
 * The maximum number of times that the state is flushed before a host switch. Without a limit, constant writes would delay the switch
 * forever.
 */
const settleRoundsMax = 20
/** Flushing stops once a round takes less than this time, because only little new data can have been written during such a round. */
const quickRoundMs = 50

/** The host process that is currently serving calls. */
export interface ServingHost {
  readonly host: HostProcess
  readonly meta: StateMeta
  readonly since: number
}

export interface HostSwitchInit {
  readonly plan: HostPlan
  readonly serving: () => ServingHost | undefined
  /** Gives the switch control of the serving host process. The host manager then no longer reports that process's exit as unexpected. */
  readonly take: () => ServingHost | undefined
  readonly start: (plan: HostPlan) => HostProcess
  /** Checks the state's new LevelDB table files for damage; see `StateTableChecker.checkNewTables`. @throws InstarError StateDamaged */
  readonly checkTables: (restFactor: number) => Promise<void>
  readonly dataProblem: (() => string | undefined) | undefined
  /** Whether the host process crashed in an unrelated call, or was killed from outside. If so, the new code is not at fault. */
  readonly endedByCall: (host: HostProcess) => boolean
  readonly gate: CallGate
  readonly now: () => number
  readonly log: Logger
  readonly signal: AbortSignal
  /** Runs before the new host gets the waiting calls. */
  readonly onServing: (serving: ServingHost) => void
  /** Runs after the old host has closed the state, and before the new host opens it. */
  readonly whileClosed?: (() => Promise<void>) | undefined
  readonly onEnding: (host: HostProcess) => void
  /** Runs after the exit of a host that the switch has lost and replaces: the old one while it finished its calls, or the new one. */
  readonly onLost: (host: HostProcess) => void
  readonly onStage: SwitchOptions['onStage']
}

/**
 * Replaces the running host process by a new one. The stages are:
 *
 *     spawn → load → prepare → check → settle   the old process still serves calls
 *     hold → drain → close                      calls wait; the old process closes the state, but stays alive in case the switch fails
 *     open → activate                           the new process opens the state and runs the transforms
 *     release → end                             the new process gets the waiting calls; the old one ends
 *
 * If a stage after `hold` fails, the new process is killed, and the old one opens the state again. If the old process is no longer alive,
 * another process takes its place and serves the old version.
 */
export async function runHostSwitch(init: HostSwitchInit): Promise<SwitchResult> {
  const { plan, gate, now, log, signal } = init
  const clock = new SwitchStageTimer(init.onStage)
  const { reached } = clock
  let stateVersion: number | undefined

  function hold(): void {
    gate.hold()
    clock.markPauseStart()
  }

  // If no host is serving, queue calls for the whole switch, so that callers need not retry.
  const previous = init.serving()
  if (previous === undefined) hold()

  /**
   * Flushes recent changes to LevelDB's table files and checks the new tables. Doing this before calls are paused keeps the pause short.
   * Calls keep writing meanwhile, so the work repeats until a round finishes quickly. Each round is throttled less than the previous one,
   * so that it catches up with the writes.
   */
  async function settle(): Promise<void> {
    for (let round = 0; round < settleRoundsMax; round++) {
      const serves = init.serving()
      if (serves === undefined || signal.aborted) return
      await serves.host.settle()
      const begun = now()
      await init.checkTables(Math.max(0, pauseToWorkRatioMax - round))
      if (now() - begun <= quickRoundMs) return
    }
  }

  /**
   * Asks the running host to build the new state. If an unrelated call crashes that host, throws `Stopped` so that the new version is not
   * blamed.
   */
  async function prepare(loaded: HostProcess): Promise<void> {
    const host = init.serving()?.host
    try {
      await host?.prepare(loaded, signal)
    } catch (thrown) {
      if (host === undefined || host.alive || !init.endedByCall(host)) throw thrown
      const cause = `The host that built the new state ended for another reason: ${describeHostExit(await host.exited)}.`
      throw new InstarError('Stopped', cause, { cause: thrown })
    }
  }

  let next: HostProcess | undefined
  try {
    assertDataUsable(init)
    next = init.start(plan)
    reached('spawned')
    await next.load(signal)
    reached('loaded')
    // Build the new state as late as possible, so that few changes remain to be applied while calls are paused (§8).
    await prepare(next)
    await init.checkTables(init.serving() === undefined ? 0 : pauseToWorkRatioMax)
    await settle()
    if (signal.aborted) throw new InstarError('Stopped', 'The switch was cancelled before calls were held.')

    hold()
    const old = init.take()
    reached('holding')
    if (old !== undefined) await drainAndCloseHost(old.host, log, reached)
    if (old?.host.alive === false) init.onLost(old.host)
    await init.whileClosed?.()

    const serving = await open(next, { signal, onStage: reached })
    init.onServing(serving)
    reached('activated')
    gate.open(next.channel)
    const result: SwitchResult = { ok: true, meta: serving.meta, building: next.building, timings: clock.timings() }
    // Stopping the old process is slow, so send the queued calls to the new process first.
    if (old !== undefined) init.onEnding(old.host)
    log.info({ plan: plan.plan, ...result.timings }, 'the host was switched')
    return result
  } catch (thrown) {
    const error = toDriverError(thrown, signal)
    log.warn({ plan: plan.plan, stage: clock.stage, code: error.code }, `the host was not switched: ${error.message}`)
    await next?.kill()
    init.serving()?.host.giveUp()
    return await recover(error)
  }

  async function recover(error: InstarError): Promise<SwitchResult> {
    const untouched = init.serving()
    const restored = untouched ?? (previous && (await restore(previous)))
    // The new process upgraded the state, but exited before it responded. The old version cannot run on the new state, so start the new
    // version again (R13).
    if (
      restored === undefined &&
      stateVersion === plan.object.version &&
      stateVersion !== previous?.host.plan.object.version
    ) {
      const again = await startAgain(plan)
      if (again !== undefined) {
        serve(again)
        if (next !== undefined) init.onLost(next)
        return { ok: true, meta: again.meta, building: again.host.building, timings: clock.timings() }
      }
    }
    if (restored === undefined) gate.markDown()
    else if (restored !== untouched) serve(restored)
    return {
      ok: false,
      error,
      ...omitUndefined({ stage: clock.stage }),
      restored: restored !== undefined,
      ...omitUndefined({ meta: restored?.meta, stateVersion }),
      timings: clock.timings()
    }
  }

  function serve(host: ServingHost): void {
    init.onServing(host)
    gate.open(host.host.channel)
  }

  /** Puts the old process back into service. If that process has exited, starts a replacement with the same version. */
  async function restore({ host }: ServingHost): Promise<ServingHost | undefined> {
    if (host.alive) {
      try {
        return await open(host)
      } catch (thrown) {
        log.warn(`the previous host process could not open its state again: ${messageOf(thrown)}`)
        await host.kill()
      }
    }
    return stateVersion === undefined || stateVersion === host.plan.object.version ? startAgain(host.plan) : undefined
  }

  async function startAgain(last: HostPlan): Promise<ServingHost | undefined> {
    let host: HostProcess | undefined
    try {
      host = init.start(last)
      await host.load()
      return await open(host)
    } catch (thrown) {
      log.error(`the host of plan ${last.plan} could not be started again: ${messageOf(thrown)}`)
      await host?.kill()
      return undefined
    }
  }

  async function open(host: HostProcess, options: SwitchOptions = {}): Promise<ServingHost> {
    try {
      assertDataUsable(init)
      const meta = await host.open(options)
      stateVersion = meta.current
      return { host, meta, since: now() }
    } catch (thrown) {
      // If the host refuses to open the state because the state has the wrong version, the error contains the state's actual version.
      const current = thrown instanceof InstarError ? thrown.detail['current'] : undefined
      if (typeof current === 'number') stateVersion = current
      throw thrown
    }
  }
}

/** Checks that the data may be opened. @throws InstarError StateDamaged if the data is not as the peer left it */
function assertDataUsable({ dataProblem }: HostSwitchInit): void {
  const problem = dataProblem?.()
  if (problem !== undefined) throw new InstarError('StateDamaged', problem)
}

/**
 * Asks a host to finish its calls and close the state, and kills an unresponsive host. Killing cannot damage the state (R13). Interrupted
 * calls fail with an error saying that they may have run.
 */
export async function drainAndCloseHost(
  host: HostProcess,
  log: Logger,
  reached?: (stage: SwitchStage) => void
): Promise<void> {
  try {
    await host.drain()
    reached?.('drained')
    await host.close()
  } catch (thrown) {
    log.warn(`the old host is killed: ${messageOf(thrown)}`)
    await host.kill()
    log.info(`the old host ended: ${describeHostExit(await host.exited)}`)
  }
  reached?.('closed')
}
