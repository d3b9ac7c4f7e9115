// The driver of programs. It runs the program as separate processes, and needs a host process only for the code in the program's module
// (program-module.ts).
//
// The driver serializes its operations, so it reports the exit of a process only between two switches. After such an exit, the other
// processes of the program keep running. The core then requests a switch to the same plan, which starts only the missing process.

import { setImmediate as nextTurn } from 'node:timers/promises'
import type { DetectedCodeFeatures, ProbeOutcome } from '@instar/core'
import {
  CallError,
  InstarError,
  invariant,
  listProgramProcesses,
  messageOf,
  omitUndefined,
  readyProbeMethod,
  unlessAborted,
  useAndClose,
  type HostPlan,
  type OldStateBackup,
  type ProcessPlan,
  type StateMeta
} from '@instar/formats'
import type { ScratchFolderManager } from '@instar/disk'
import {
  type Driver,
  type ExecRequest,
  type ModuleHost,
  type ProbeEffect,
  type RunningExec,
  type SampledRead,
  type StrangerRead,
  type ServedHostPlan,
  type ServiceExit,
  type StateRehearsalRequest,
  type StateRehearsalResult,
  type SwitchOptions,
  type SwitchResult,
  SwitchStageTimer,
  toDriverError
} from '@instar/driver'
import type { ConfigValues } from '@instar/simulator-runtime'
import { collectProgramConfigValidators, ConfigResolver } from '@instar/simulator-runtime/peer'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import { ExecManager, prepareStateForExec, selectProcessPlan } from './exec.js'
import { assertLaunchable } from './launch/launch.js'
import { assertMountsCompatible } from './launch/operator-settings.js'
import { runReadinessProbe } from './processes/program-checks.js'
import {
  createJobDatabases,
  type ProcessCrash,
  type ProgramRunner,
  type RunningProgram
} from './processes/program-runner.js'
import { ProgramModule } from './program-module.js'
import { rehearseProgram } from './rehearsal/rehearse-program.js'
import { decideStopForBackup } from './supervisor/queries.js'
import { shouldStopBeforeRollbackRetry, type ProgramSwitchFailure } from './supervisor/rollback-rules.js'
import type { FirstStartOutcome } from './supervisor/state.js'
import { canWriteOutsideSnapshot } from './switch/attempts.js'
import { BackgroundCleanup } from './switch/background-cleanup.js'
import * as oldStates from './switch/old-states.js'
import { hasTranslators, StateRecord, type StateRecordLocation } from './switch/state-record.js'
import { switchProgram } from './switch/switch-program.js'
import { assertSwitchPreconditions, createVersionJob, type ProgramSwitchInit } from './switch/switch-steps.js'

export interface ProgramDriverInit extends Omit<StateRecordLocation, 'stateDirectory'> {
  readonly runner: ProgramRunner
  readonly host: ModuleHost
  readonly scratch: ScratchFolderManager
  /** Returns the operator's current configuration values. */
  readonly config: () => ConfigValues
  /** Returns an error message if no program may run on the current data. Default: no check. */
  readonly dataProblem?: () => string | undefined
  /** Returns the recent reads that a rehearsal replays. Absent if the operator has disabled the replay. */
  readonly sample?: (() => readonly SampledRead[]) | undefined
  /** Returns the requests with which a rehearsal checks that private routes still refuse strangers. */
  readonly strangers?: (() => readonly StrangerRead[]) | undefined
  readonly onExit: (exit: ServiceExit) => void
  /** Called when a first start has ended. This happens once for each switch whose result has `isMigrating`. */
  readonly onFirstStart?: (version: number, outcome: FirstStartOutcome) => void
  readonly log: Logger
}

type SwitchRequest = Pick<ProgramSwitchInit, 'plan' | 'clock' | 'signal' | 'whileClosed' | 'onRecord'>

interface WhileClosedResult<T> {
  readonly result: T
  readonly pauseMs: number
}

interface ServedProgram extends ServedHostPlan {
  readonly program: RunningProgram
}

/** Runs a program as the service of a peer. */
export class ProgramDriver implements Driver {
  readonly #init: ProgramDriverInit
  readonly #serialize = pLimit(1)
  readonly #stopping = new AbortController()
  readonly #module: ProgramModule
  readonly #execs: ExecManager
  readonly #cleanup: BackgroundCleanup
  /** The last plan that the driver has tried, among those with the same version as the data. Its program may never have started. */
  #lastTriedPlan: HostPlan | undefined
  #last: ServedProgram | undefined
  /** Whether the core considers the service to be running. */
  #isUp = false
  #switches = 0
  #calls = 0
  /** A warning that explains why the last switch did not overlap the releases, although the authors allow an overlap. */
  #noOverlapWarning: string | undefined
  #firstStart: Promise<FirstStartOutcome> | undefined
  #firstStartReported = Promise.resolve()
  /** The error of the last rollback that still failed after the bad release was stopped. */
  #lastingFailure: ProgramSwitchFailure | undefined
  #hostStart: Promise<void> | undefined
  /** The crashes that wait for the end of a switch. */
  readonly #crashes: Array<ProcessCrash & { readonly wasServing: boolean }> = []

  constructor(init: ProgramDriverInit) {
    this.#init = init
    this.#cleanup = new BackgroundCleanup(init.runner.gate, init.log)
    this.#module = new ProgramModule(init.host)
    this.#execs = new ExecManager(init.runner)
    init.runner.onEnded = crash => {
      this.#crashes.push({ ...crash, wasServing: this.#isUp && crash.version === this.#last?.plan.object.version })
      void this.#serialize(() => this.#handleCrashes())
    }
    init.runner.onLeft = () =>
      void this.#serialize(
        () => this.serving && this.#last && this.#cleanup.begin(this.#last.program.job, this.#last.meta)
      )
  }

  get serving(): boolean {
    const { runner, host } = this.#init
    const last = this.#last
    return (
      this.#isUp &&
      last !== undefined &&
      last.program === runner.running &&
      (host.serving || !hasTranslators(last.plan))
    )
  }

  /** Warnings for `instar status` about the running program, and about the files that earlier images have left behind. */
  get warnings(): readonly string[] {
    const { leavingStatus, started } = this.#init.runner
    const all = [
      leavingStatus,
      this.#noOverlapWarning,
      ...(started?.processes.warnings ?? []),
      ...this.#cleanup.warnings
    ]
    return all.filter(each => each !== undefined)
  }

  lastServed(): ServedHostPlan | undefined {
    return this.#last
  }

  switchTo(plan: HostPlan, options: SwitchOptions = {}): Promise<SwitchResult> {
    return this.#asSwitch(() => this.#switch(plan, options))
  }

  async whileClosed<T>(work: () => Promise<T>, signal?: AbortSignal): Promise<WhileClosedResult<T>> {
    for (;;) {
      // Wait outside the driver's queue, so that a halt or a repair is not blocked meanwhile.
      await this.awaitFirstStart(signal)
      const closed = await this.#asSwitch(() => this.#maybeRunWhileStopped(work))
      if (closed !== undefined) return closed
    }
  }

  /**
   * Waits for the end of any first start. Stopping the program then cannot interrupt a migration (R25).
   * @throws if `signal` aborts
   */
  async awaitFirstStart(signal: AbortSignal = this.#stopping.signal): Promise<void> {
    await unlessAborted(this.#firstStartReported, signal)
  }

  /** Lists the processes of the program, or only the one with this name. @throws InstarError BadInput if there is none */
  processes(name?: string): ProcessPlan[] {
    const program = (this.#lastTriedPlan ?? this.#last?.plan)?.object.program
    if (program !== undefined)
      return name === undefined ? listProgramProcesses(program) : [selectProcessPlan(program, name)]
    if (name === undefined) return []
    throw new InstarError(
      'BadInput',
      `This peer has started no program, and so has no process ${name}: leave out that name.`
    )
  }

  /**
   * Makes the next switch restart one process, or all.
   * @throws InstarError if the name is unknown, or if a process would fail to start after the stop (R27)
   */
  async markForRestart(name?: string): Promise<void> {
    const [{ runner, config }, processes] = [this.#init, this.processes(name)]
    if (runner.running !== undefined) await assertLaunchable({ ...runner.running.job, values: config() }, processes)
    runner.markForRestart(processes.map(each => each.name))
  }

  /** Runs a command of `instar exec`, after any switch that is in progress. @throws InstarError */
  async exec(request: ExecRequest, signal: AbortSignal): Promise<RunningExec> {
    const tidy = () => this.#serialize(async () => this.#execs.isIdle && this.#execs.end(''))
    try {
      const enter = () => prepareStateForExec(this.#init, this.#lastTriedPlan, this.#stopping.signal)
      const exec = await this.#serialize(() => this.#execs.start(request, signal, enter))
      return { ...exec, exited: exec.exited.finally(() => void tidy()) }
    } catch (thrown) {
      await tidy()
      throw thrown
    }
  }

  /**
   * Dumps the program's own (not shared) databases to a backup, and returns their names. Call it in `whileClosed`.
   * @throws InstarError DatabaseFailed
   */
  async backUpDatabases(to: string, signal: AbortSignal): Promise<string[] | undefined> {
    return this.#last && createJobDatabases({ ...this.#last.program.job, signal })?.backUp(to)
  }

  async rehearse(plans: readonly HostPlan[], signal: AbortSignal): Promise<DetectedCodeFeatures> {
    for (const plan of plans) {
      new ConfigResolver(this.#init.config()).assertValid(collectProgramConfigValidators(plan))
      await this.#module.rehearse(plan, signal)
    }
    return {}
  }

  async rehearseState(rehearsal: StateRehearsalRequest): Promise<StateRehearsalResult> {
    const { config, host, ...shared } = this.#init
    const init = { ...shared, ...rehearsal, visit: host.visit.bind(host) }
    // A rehearsal uses the snapshots that are prepared for the next switch, so it must not begin during a switch. Only its start is
    // serialized. The rest runs outside the driver's queue, and blocks no switch.
    const [result] = await this.#serialize(
      () => [rehearseProgram({ ...init, values: config(), serving: this.#last })] as const
    )
    await Promise.all([result, this.#last && this.#cleanup.checkOwners(this.#last.program.job, rehearsal.signal)])
    return result
  }

  async call(...call: Parameters<Driver['call']>): Promise<Uint8Array> {
    const { host } = this.#init
    if (!this.#isUp && this.#switches === 0 && !host.serving)
      throw new CallError('Upgrading', { message: 'the program is not running at this peer', retryAfterMs: 250 })
    if (!host.serving) void this.#startHost()
    this.#calls++
    return host.call(...call).finally(() => this.#calls--)
  }

  async probe(probe: ProbeEffect, signal: AbortSignal): Promise<ProbeOutcome> {
    const { runner, host } = this.#init
    if (probe.method === readyProbeMethod) return runReadinessProbe(runner, probe)
    // Start the host process first, so that its start does not count against the probe's timeout.
    if (this.serving && !host.serving) await this.#startHost()
    return host.probe(probe, signal)
  }

  async keepStates(stay: readonly number[] | 'all', isAsked = false): Promise<readonly OldStateBackup[] | undefined> {
    const { runner, log } = this.#init
    const warn = (err: unknown): undefined => {
      log.warn({ err }, 'could not clean up old states; the next cleanup tries again')
    }
    // Skip the deletion while a switch runs, because a switch can take minutes. The next cleanup then deletes the states.
    if (this.#switches === 0) await this.#serialize(() => this.#releaseStates(stay)).catch(warn)
    if (isAsked) await this.#cleanup.done
    if (this.#switches === 0 && stay !== 'all')
      await this.#serialize(
        async () => runner.rehearsal ?? oldStates.deleteCachedSnapshots(runner.environment, isAsked)
      ).catch(warn)
    return this.#isUp && this.#last
      ? oldStates.listOldStates(runner.environment, this.#last.meta).catch(warn)
      : undefined
  }

  async checkConfig(values: ConfigValues): Promise<string | undefined> {
    if (!this.#isUp || this.#last === undefined) return undefined
    await assertMountsCompatible(this.#last.program.job, values)
    return (
      new ConfigResolver(values).validateAll(collectProgramConfigValidators(this.#last.plan)) ??
      this.#init.host.checkConfig(values)
    )
  }

  async unreadConfig(values: ConfigValues): Promise<readonly string[]> {
    if (!this.#isUp || this.#last === undefined) return []
    const { plan } = this.#last
    return hasTranslators(plan)
      ? this.#init.host.unreadConfig(values)
      : new ConfigResolver(values).listUnusedKeys(collectProgramConfigValidators(plan))
  }

  async stopService(cause: string): Promise<void> {
    if (this.#switches === 0) await this.#serialize(() => this.#markServiceDown({ cause }))
  }

  async stop(): Promise<void> {
    const { runner, host } = this.#init
    this.#stopping.abort()
    await this.#serialize(async () => {
      this.#isUp = false
      await this.#execs.end('the peer stops')
      await host.stop()
      await Promise.all([runner.stop(), this.#cleanup.cancel()])
      runner.gate.open()
      // Ignore a failure to save the file fingerprints. Without them, the next upgrade only takes longer.
      if (this.#last) await oldStates.saveAllFileFingerprints(runner.environment).catch(() => undefined)
    })
  }

  #asSwitch<T>(work: () => Promise<T>): Promise<T> {
    this.#switches++
    return this.#serialize(work).finally(() => {
      this.#switches--
      // Calls may have been queued for a host process, but the new plan may not have started one. Start a host process for these calls.
      if (this.#calls > 0) void this.#startHost()
    })
  }

  /**
   * Stops the program, runs `work`, and starts the program again. Returns undefined without running `work` if another first start, in which
   * the program may migrate its data, has begun in the meantime.
   */
  async #maybeRunWhileStopped<T>(work: () => Promise<T>): Promise<WhileClosedResult<T> | undefined> {
    if (!this.#isUp || this.#last === undefined)
      throw new InstarError('Stopped', 'The program is not running at this peer: see `instar status`.')
    const { plan, program } = this.#last
    const decision = decideStopForBackup(program.processes.state)
    if (decision === 'wait') return undefined
    if (decision === 'refuse')
      throw new InstarError(
        'BadInput',
        'A command of `instar exec` may be changing the data: try again when it has ended.'
      )
    let working: Promise<T> | undefined
    // The program must start again even if the work fails.
    const switched = await this.#switch(plan, {}, async () => {
      working = work()
      await Promise.allSettled([working])
    })
    // The driver has started this switch by itself, so the core does not see its result. Notify the core that the program is down.
    if (!switched.ok && !switched.restored) this.#reportExit({ plan, cause: switched.error.message })
    if (!switched.ok) throw switched.error
    invariant(working !== undefined, 'a successful switch has closed the state')
    return { result: await working, pauseMs: switched.timings.pauseMs }
  }

  /**
   * If an upgrade has begun a new first start, arranges to report the outcome later. It then returns the fields that describe the first
   * start in the switch result.
   */
  #followFirstStart({ job, processes }: RunningProgram): Record<'isMigrating' | 'writesOutside', boolean> | undefined {
    const { firstStart } = processes
    if (firstStart === undefined || firstStart === this.#firstStart) return undefined
    this.#firstStart = firstStart
    this.#firstStartReported = firstStart.then(outcome =>
      this.#serialize(async () => {
        // Yield to the event loop, so that the core receives the result of the last switch first.
        await nextTurn()
        if (!this.#stopping.signal.aborted) this.#init.onFirstStart?.(job.version, outcome)
      })
    )
    return { isMigrating: true, writesOutside: canWriteOutsideSnapshot(job) }
  }

  async #switch(plan: HostPlan, options: SwitchOptions, whileClosed?: () => Promise<void>): Promise<SwitchResult> {
    const { log } = this.#init
    const signal = AbortSignal.any([this.#stopping.signal, ...(options.signal ? [options.signal] : [])])
    const clock = new SwitchStageTimer(options.onStage)
    const previous = this.#isUp ? this.#last?.plan : undefined
    let recorded: StateMeta | undefined
    const onRecord = (meta: StateMeta): void => {
      recorded = meta
      if (meta.current === plan.object.version) this.#lastTriedPlan = plan
    }
    try {
      const meta = await this.#serve({ plan, clock, signal, whileClosed, onRecord })
      log.info({ plan: plan.plan, ...clock.timings() }, 'the program runs its new plan')
      const firstStart = this.#last && this.#followFirstStart(this.#last.program)
      return { ok: true, meta, ...firstStart, building: new Map(), timings: clock.timings() }
    } catch (thrown) {
      const error = toDriverError(thrown, signal)
      log.warn(
        { plan: plan.plan, stage: clock.stage, code: error.code },
        `the program was not switched: ${error.message}`
      )
      // Restart the previous plan only if the state is still at that plan's version. The old version cannot run on an upgraded state (R13).
      const canReturn =
        previous !== undefined && (recorded?.current ?? previous.object.version) === previous.object.version
      if (!this.serving) this.#isUp = canReturn && (await this.#serveAgain(previous, onRecord))
      const meta = this.#isUp ? this.#last?.meta : undefined
      const found = omitUndefined({ stage: clock.stage, meta, stateVersion: recorded?.current, steps: recorded?.steps })
      return { ok: false, error, restored: this.#isUp, ...found, timings: clock.timings() }
    }
  }

  async #serveAgain(last: HostPlan, onRecord: (meta: StateMeta) => void): Promise<boolean> {
    // Remove the steps and the rollback from the plan, so that this restart cannot repeat either.
    const plan = { ...last, steps: [], rollBack: undefined }
    try {
      await this.#serve({ plan, clock: new SwitchStageTimer(), signal: this.#stopping.signal, onRecord })
      return true
    } catch (err) {
      if (!this.#stopping.signal.aborted)
        this.#init.log.error({ err, plan: plan.plan }, 'the previous program could not be started again')
      return false
    }
  }

  /** Makes the program and its translators run a plan. The program restarts only if necessary. */
  async #serve(order: SwitchRequest): Promise<StateMeta> {
    const { runner, host, config, dataProblem } = this.#init
    const { plan, clock, signal, whileClosed } = order
    signal.throwIfAborted()
    const problem = dataProblem?.()
    if (problem !== undefined) throw new InstarError('StateDamaged', problem)
    const init = { ...this.#recordLocation(), ...order, runner, values: config() }
    new ConfigResolver(init.values).assertValid(collectProgramConfigValidators(plan))
    const [last, { version }] = [this.#last, plan.object]
    if (this.#execs.blockedVersion === version)
      throw new InstarError('ProcessNotStarted', 'The program starts when the command of `instar exec` has ended.')
    if (runner.started?.job.version !== version) await this.#execs.end(`it switches to version ${version}`)
    const reconcile = () => runner.reconcile(createVersionJob(init, plan.object), () => host.close())
    if (whileClosed === undefined && (await reconcile()) && last !== undefined) {
      // The translators' host process updates the state record itself.
      if (hasTranslators(plan)) return this.#release(plan, last.meta, { signal, onStage: clock.reached })
      await this.#module.loadRoutes(plan, signal)
      await host.close()
      return this.#release(plan, await useAndClose(await StateRecord.open(init), record => record.settle()))
    }
    await assertSwitchPreconditions({ ...init, meta: runner.hasSurvivors ? last?.meta : undefined })
    return this.#replace(init).catch((thrown: unknown) => this.#maybeStopAndReplace(init, thrown))
  }

  /**
   * If the preparation of a rollback has failed, stops the bad release and retries the rollback. The bad release may have held a resource
   * that the rollback needs, such as a port or all available processes (R27).
   */
  async #maybeStopAndReplace(init: ProgramSwitchInit, thrown: unknown): Promise<StateMeta> {
    const { runner, host, log } = this.#init
    const failure = toDriverError(thrown, init.signal)
    const isRollback = init.plan.rollBack !== undefined && runner.started?.job.version !== init.plan.object.version
    if (!isRollback || !runner.hasSurvivors || !shouldStopBeforeRollbackRetry(failure, this.#lastingFailure))
      throw thrown
    log.warn(`stopping the program before its rollback is prepared: ${failure.message}`)
    init.clock.markPauseStart()
    await host.close()
    await runner.stop()
    return this.#replace(init).catch((again: unknown) => {
      this.#lastingFailure = toDriverError(again, init.signal)
      throw again
    })
  }

  /** Stops the running program, if any, and starts the program of the plan. */
  async #replace(init: ProgramSwitchInit): Promise<StateMeta> {
    const [{ host }, last] = [this.#init, this.#last]
    const { plan, clock, signal, whileClosed } = init
    await this.#module.loadRoutes(plan, signal)
    if (!this.serving) clock.markPauseStart()
    clock.reached('spawned')
    if (plan.object.version !== last?.meta.current || whileClosed !== undefined) await this.#cleanup.cancel()
    if (plan.object.version !== last?.meta.current) this.#noOverlapWarning = undefined
    const meta = await switchProgram({
      ...init,
      meta: this.serving ? last?.meta : undefined,
      closeHost: () => host.close(),
      onNoOverlap: why => {
        this.#noOverlapWarning = `The switch to version ${plan.object.version} did not overlap the releases, because ${why}.`
        this.#init.log.warn(this.#noOverlapWarning)
      },
      release: recorded => this.#release(plan, recorded)
    })
    if (plan.rollBack !== undefined) this.#lastingFailure = undefined
    clock.reached('activated')
    return meta
  }

  /** Starts the translators for a plan whose program is running, and lets the queued requests through. Returns the newest state record. */
  async #release(plan: HostPlan, recorded: StateMeta, options?: SwitchOptions): Promise<StateMeta> {
    const { runner } = this.#init
    const program = runner.started
    invariant(program !== undefined, 'a switch starts the program before it releases calls')
    const { meta, facades } = await this.#module.serve(plan, program, recorded, options)
    this.#last = { plan, meta, facades, program }
    this.#isUp = true
    runner.release(plan)
    this.#cleanup.begin(this.#last.program.job, this.#last.meta)
    return meta
  }

  /** Starts a host process on demand, for calls to a program without translators. Never rejects. */
  #startHost(): Promise<void> {
    const { host, log } = this.#init
    const isUnhosted = (last: ServedProgram | undefined): last is ServedProgram =>
      this.#isUp && last !== undefined && !hasTranslators(last.plan)
    if (this.#switches > 0 || isUnhosted(this.#last)) host.hold()
    return (this.#hostStart ??= this.#serialize(async () => {
      if (isUnhosted(this.#last) && !host.serving) await this.#module.startHost(this.#last.plan, this.#last.program)
    })
      .catch((err: unknown) => log.warn({ err }, 'no host could be started for a call'))
      .finally(() => (this.#hostStart = undefined)))
  }

  async #handleCrashes(): Promise<void> {
    // Yield to the event loop, so that the core receives the result of the last switch first.
    await nextTurn()
    const [plan, crashes] = [this.#last?.plan, this.#crashes.splice(0)]
    if (plan === undefined) return
    // A switch may have restarted the crashed processes. Their crash still counts, but only once, because one fault can end several.
    const replaced = crashes.find(each => each.wasServing && each.version === plan.object.version)?.exit
    if (replaced !== undefined && this.#isUp && !crashes.some(each => each.isMissing())) {
      const crash = { ...replaced.crash, suspect: plan.object.revision }
      this.#reportExit({ ...replaced, plan, crash, isReplaced: true })
    }
    for (const { exit, isMissing } of crashes) if (isMissing()) await this.#handleCrash(plan, exit)
  }

  async #handleCrash(plan: HostPlan, exit: ProcessCrash['exit']): Promise<void> {
    const crash = { ...exit.crash, suspect: plan.object.revision }
    // Report the crash although the service is already down. Otherwise this process might have to wait for the long restart backoff of
    // another process.
    if (!this.#isUp && exit.process !== undefined) this.#reportExit({ ...exit, plan, crash })
    await this.#markServiceDown({ ...exit, crash })
  }

  async #markServiceDown(exit: Omit<ServiceExit, 'plan'>): Promise<void> {
    const { runner, host } = this.#init
    if (this.#isUp && this.#last !== undefined) this.#reportExit({ ...exit, plan: this.#last.plan })
    this.#isUp = false
    if (exit.crash === undefined || !runner.hasSurvivors) await Promise.all([host.close(), runner.stop()])
    else if (!runner.takesCalls) await host.close()
  }

  #reportExit(exit: ServiceExit): void {
    if (!this.#stopping.signal.aborted) this.#init.onExit(exit)
  }

  async #releaseStates(stay: readonly number[] | 'all'): Promise<void> {
    const { host } = this.#init
    const last = this.#last
    if (!this.serving || last === undefined || !oldStates.hasStatesToPrune(last.meta, stay)) return
    await this.#cleanup.cancel()
    const onRecord = (meta: StateMeta): void => void (this.#last = { ...last, meta })
    const place = { ...this.#recordLocation(), plan: last.plan, signal: this.#stopping.signal, onRecord }
    await host.close()
    try {
      await useAndClose(await StateRecord.open(place), record =>
        oldStates.pruneOldStates(last.program.job, record, stay)
      )
    } finally {
      await this.#release(last.plan, (this.#last ?? last).meta).catch((thrown: unknown) =>
        this.#markServiceDown({ cause: messageOf(thrown) })
      )
    }
  }

  #recordLocation(): StateRecordLocation {
    const { runner, network, tables } = this.#init
    return { stateDirectory: runner.environment.stateDirectory, network, tables }
  }
}
