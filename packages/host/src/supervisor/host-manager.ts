import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises'
import {
  InstarError,
  invariant,
  isHttpCaller,
  messageOf,
  type CallError,
  type HostPlan,
  type OldStateBackup
} from '@instar/formats'
import type { HostCallHeader, ServedHostPlan, SwitchOptions, SwitchResult } from '@instar/driver'
import type { Cancellation } from '@instar/rpc'
import type { ConfigValues } from '@instar/simulator-runtime'
import {
  contractMethodName,
  encodeValue,
  openSessionMethodName,
  outboxSessionArguments
} from '@instar/simulator-runtime/codec'
import type { FacadeDescription, TwinBuildProgress } from '@instar/simulator-runtime/peer'
import { toRequestEnvelope } from '../protocol/envelope.js'
import { CallGate } from './call-gate.js'
import { defaultCallQueueLimits } from './call-queue.js'
import { FaultReporter } from './fault-record.js'
import { isExitUnrelatedToStateBuild } from './host-exit-diagnosis.js'
import { HostExitHandler, MethodBans } from './host-exit-handler.js'
import { HostProcess } from './host-process.js'
import { drainAndCloseHost, runHostSwitch, type ServingHost } from './run-switch.js'
import { buildHostProcessInit, type HostManagerInit } from './host-options.js'
import type { HostMetrics } from '../protocol/host-protocol.js'

/** Statistics on a peer's host process and its calls, for the status and the metrics. */
export interface HostProcessStats extends Partial<HostMetrics> {
  readonly plan?: number
  readonly pid?: number
  readonly facades: readonly FacadeDescription[]
  readonly building?: readonly TwinBuildProgress[]
  readonly serving: boolean
  readonly switching: boolean
  readonly uptimeMs?: number
  readonly calls: { readonly running: number; readonly total: number; readonly cut: number; readonly resent: number }
  readonly held: { readonly calls: number; readonly bytes: number; readonly total: number; readonly refused: number }
}

const retryAfterMsDefault = 250

/** Manages the host process of a peer (§10). Its methods behave as `Driver` specifies. */
export class HostManager {
  readonly #init: HostManagerInit
  readonly #gate: CallGate
  readonly #broken = new WeakMap<HostProcess, InstarError>()
  readonly #faults: FaultReporter
  readonly #exits: HostExitHandler
  #serving: ServingHost | undefined
  #runningSwitch: { readonly cancel: AbortController; readonly done: Promise<SwitchResult> } | undefined
  readonly #exiting = new Set<Promise<void>>()
  #lastServed: ServingHost | undefined
  /** Settles at the end of a switch that this manager has started itself, without an order from the peer's engine. Never rejects. */
  #internalSwitch: Promise<unknown> | undefined
  #stopped = false
  #dieAfterCommand: number | undefined

  /** Creates the manager of a peer's host process. The first call of `switchTo` starts the process. */
  constructor(init: HostManagerInit) {
    this.#init = init
    const { now, isCommitted = () => true } = init
    this.#gate = new CallGate({
      limits: Object.freeze({ ...defaultCallQueueLimits, ...init.queue }),
      now,
      retryAfterMs: init.retryAfterMs ?? retryAfterMsDefault,
      health: init.health,
      onSucceeded: (header, body) => {
        const host = this.#serving?.host
        // Sample only the calls of a class, because the gateway samples the reads of a program.
        if (host !== undefined && host.plan.object.program === undefined) init.sample?.add(header, body, host.facades)
      },
      onFailed: (header, error, elapsedMs) =>
        this.#faults.reportCallFailure(header, error, elapsedMs, this.#serving?.host)
    })
    this.#faults = new FaultReporter(fault => init.onFault?.(fault))
    this.#exits = new HostExitHandler(this.#gate, this.#faults, new MethodBans({ now, isCommitted }))
    this.#dieAfterCommand = init.dieAfterCommand
  }

  get serving(): boolean {
    return this.#gate.state === 'open'
  }

  call(header: HostCallHeader, body: Uint8Array, signal: Cancellation): Promise<Uint8Array> {
    const rejection = this.#exits.bans.checkCall(header) ?? this.#refuseCommand(header)
    if (rejection !== undefined) return Promise.reject(rejection)
    if (header.method !== openSessionMethodName) return this.#gate.call(header, body, signal)
    const isOutbox = Buffer.compare(body, encodeValue(outboxSessionArguments)) === 0
    // The arguments of `$open`, which opens a session, state whether the caller is admitted. The peer replaces them, so that a caller
    // cannot claim to be trusted.
    const args = encodeValue([this.#init.isAdmitted?.(header.caller), isOutbox])
    return this.#gate.call(header, isHttpCaller(header.caller) ? toRequestEnvelope('POST', [], args) : args, signal)
  }

  /**
   * Changes the versions that the host serves. Only one switch may run at a time.
   *
   * Normally a new process replaces the running one; see `runHostSwitch`. Some changes, such as the end of a trial, reuse the running process
   * and pause no calls (§8). If the switch fails, the previous versions are served again (P2).
   *
   * `signal` can cancel the switch before calls are paused, or during a transform. It has no effect once the state has the new version.
   */
  async switchTo(plan: HostPlan, options: SwitchOptions = {}): Promise<SwitchResult> {
    while (this.#internalSwitch !== undefined) {
      await this.#internalSwitch
      if (!this.#stopped) continue
      const error = new InstarError('Stopped', 'The peer has stopped before the switch.')
      return { ok: false, error, restored: false, timings: { stagesMs: {}, pauseMs: 0 } }
    }
    const switched = await this.#switch(plan, options)
    const host = this.#serving?.host
    // The caller may ask for the next switch at once, which then waits for this restart.
    if (!switched.ok && !this.#stopped && host?.hasForeignCode === true) void this.#restartHost(host)
    return switched
  }

  /**
   * Runs `work` while no host has the state open. Meanwhile calls wait, as they do during a switch, and other switches wait too. Afterwards
   * a new host with the same plan serves the calls.
   *
   * @throws InstarError Stopped if no host is running, and the errors of `work` and of the switch
   */
  async whileClosed<T>(work: () => Promise<T>): Promise<{ readonly result: T; readonly pauseMs: number }> {
    while (this.#runningSwitch !== undefined || this.#internalSwitch !== undefined) {
      await Promise.allSettled([this.#runningSwitch?.done, this.#internalSwitch])
      await nextTurn()
    }
    const host = this.#runningHost()
    let working: Promise<T> | undefined
    const switched = await this.#restartHost(host, async () => {
      working = work()
      // The service must start again even if the work fails.
      await Promise.allSettled([working])
    })
    if (!switched.ok) throw switched.error
    invariant(working !== undefined, 'a successful switch has closed the state')
    return { result: await working, pauseMs: switched.timings.pauseMs }
  }

  /** Starts another host with the same plan. */
  async #restartHost({ plan }: HostProcess, whileClosed?: () => Promise<void>): Promise<SwitchResult> {
    const switching = this.#switch(plan, {}, whileClosed)
    this.#internalSwitch = Promise.allSettled([switching]).then(() => (this.#internalSwitch = undefined))
    const switched = await switching
    // The peer's engine did not order this switch, so it must be notified of the failure. Otherwise the engine would not start a new host.
    if (!switched.ok && !switched.restored && !this.#stopped) this.#init.onExit({ plan, cause: switched.error.message })
    return switched
  }

  /**
   * Stops a host, but does not wait for its exit, because exiting takes longer than the whole pause of a switch. Only the manager's `stop`
   * method waits for such exits.
   */
  #end(host: HostProcess): void {
    const ended = host.end().finally(() => this.#exiting.delete(ended))
    this.#exiting.add(ended)
  }

  async #switch(plan: HostPlan, options: SwitchOptions, whileClosed?: () => Promise<void>): Promise<SwitchResult> {
    const { now, log } = this.#init
    invariant(this.#runningSwitch === undefined, 'at most one switchTo is under way')
    invariant(!this.#stopped, 'a stopped host manager starts no host')
    const cancel = new AbortController()
    const signal = options.signal === undefined ? cancel.signal : AbortSignal.any([options.signal, cancel.signal])
    const inAnotherProcess = (): Promise<SwitchResult> =>
      runHostSwitch({
        plan,
        whileClosed,
        // The switch takes over the old host by clearing `serving`. From then on, that host's exit is not reported as unexpected.
        serving: () => this.#serving,
        take: () => {
          const taken = this.#serving
          this.#serving = undefined
          return taken
        },
        start: plan => this.#start(plan),
        checkTables: async restFactor => this.#init.checkTables?.(signal, restFactor),
        dataProblem: this.#init.dataProblem,
        endedByCall: host => isExitUnrelatedToStateBuild(this.#exits.diagnosisOf(host)),
        gate: this.#gate,
        now,
        log,
        signal,
        onServing: next => {
          this.#exits.recordServingPlan(next.host.plan)
          this.#adoptServingHost(next)
        },
        onEnding: host => this.#end(host),
        // The core knows the new host only once it has the result of the switch.
        onLost: host =>
          host === this.#lastServed?.host
            ? this.#reportCrashInSwitch(host)
            : void setImmediate(() => this.#reportCrashInSwitch(host)),
        onStage: (stage, detail) => {
          try {
            options.onStage?.(stage, detail)
          } catch (thrown) {
            log.error({ stage }, `a listener for stages threw: ${messageOf(thrown)}`)
          }
        }
      })
    const needsProcess = this.#serving === undefined || whileClosed !== undefined
    // If no host is serving yet, `runHostSwitch` holds calls for the entire switch.
    const done = needsProcess ? inAnotherProcess() : this.#takeOver(plan).then(taken => taken ?? inAnotherProcess())
    this.#runningSwitch = { cancel, done }
    try {
      return await done
    } finally {
      this.#runningSwitch = undefined
      // Rerun the watched queries only after the peer's engine has received the result of the switch. The reruns then use the new routes,
      // and count towards the new version's health.
      setImmediate(() => this.#init.onStale?.('all'))
    }
  }

  /** Runs the rehearsal of an upgrade on the whole state; see `HostProcess.noteWritesDuring`. */
  protected noteWritesDuring<T extends { readonly ok: boolean }>(
    plan: HostPlan,
    rehearse: () => Promise<T>
  ): Promise<T> {
    return this.#serving?.host.noteWritesDuring(plan, rehearse) ?? rehearse()
  }

  lastServed(): ServedHostPlan | undefined {
    const last = this.#lastServed
    return last && { plan: last.host.plan, facades: last.host.facades, meta: last.meta }
  }

  /** Returns an error if the host can no longer write its state. Such a host refuses commands but still serves queries. */
  broken(): InstarError | undefined {
    return this.#serving === undefined ? undefined : this.#broken.get(this.#serving.host)
  }

  /**
   * Returns a message listing the configuration values that are missing or invalid for the running code. Undefined if all are valid or no
   * host is running.
   */
  async checkConfig(values: ConfigValues): Promise<string | undefined> {
    await this.#switchWithoutHost()
    return this.#serving?.host.checkConfig(values)
  }

  /** Lists the configuration values that the running code does not read. Empty if no host is running. */
  async unreadConfig(values: ConfigValues): Promise<readonly string[]> {
    await this.#switchWithoutHost()
    return (await this.#serving?.host.unreadConfig(values)) ?? []
  }

  /**
   * Waits for the next host if a switch has closed the old one, as a call does. Otherwise resolves at once, also if no host is running.
   *
   * @throws InstarError Stopped if the pause lasts longer than `timeoutMs`
   */
  async waitForNextHost(timeoutMs: number): Promise<void> {
    const switching = this.#switchWithoutHost()
    if (switching === undefined) return
    if ((await Promise.race([switching, delay(timeoutMs, 'late', { ref: false })])) === 'late')
      throw new InstarError(
        'Stopped',
        'The host is being replaced: try again when `instar status` shows that it serves.'
      )
  }

  /** Returns the running switch if no host serves meanwhile. */
  #switchWithoutHost(): Promise<SwitchResult> | undefined {
    return this.#serving === undefined ? this.#runningSwitch?.done : undefined
  }

  /** Sends the current list of members to the host. */
  membersChanged(): void {
    this.#serving?.host.sendMembers()
  }

  /** Makes the host stop tracking the given runs of watched queries, so that it no longer reports when their results become stale. */
  forgetRuns(ids: readonly number[]): void {
    this.#serving?.host.forgetRuns(ids)
  }

  /** Returns the timers of the object. @throws InstarError Stopped if no host is running */
  timers(): HostProcess['timers'] {
    return this.#runningHost().timers
  }

  /** Returns the outbox of the object. @throws InstarError Stopped if no host is running */
  outbox(): HostProcess['outbox'] {
    return this.#runningHost().outbox
  }

  /** Returns the dead-letter queue of the object. @throws InstarError Stopped if no host is running */
  deadLetters(): HostProcess['deadLetters'] {
    return this.#runningHost().deadLetters
  }

  #runningHost(): HostProcess {
    if (this.#serving === undefined)
      throw new InstarError('Stopped', 'No host is running at this peer: see `instar status`.')
    return this.#serving.host
  }

  /** Returns the number of calls since the peer started. Unlike `stats`, it does not query the host process. */
  callCount(): number {
    return this.#gate.counters().total
  }

  async stats(): Promise<HostProcessStats> {
    const current = this.#serving
    const { running, total, cut, resent, held, heldBytes, heldTotal, refused } = this.#gate.counters()
    const measured = await current?.host.stats()
    return {
      facades: current?.host.facades ?? [],
      ...(current && {
        plan: current.host.plan.plan,
        pid: current.host.pid,
        building: [...current.host.building.values()],
        uptimeMs: this.#init.now() - current.since
      }),
      ...measured,
      serving: this.serving,
      switching: this.#runningSwitch !== undefined,
      calls: { running, total, cut, resent },
      held: { calls: held, bytes: heldBytes, total: heldTotal, refused }
    }
  }

  async keepStates(stay: readonly number[] | 'all'): Promise<readonly OldStateBackup[] | undefined> {
    return this.#serving?.host.keepStates(stay)
  }

  async stopService(cause: string): Promise<void> {
    const host = this.#serving?.host
    if (host === undefined || this.#runningSwitch !== undefined) return
    this.#serving = undefined
    this.#gate.markDown()
    this.#init.onExit({ plan: host.plan, cause })
    await host.kill()
  }

  /** If no host process is serving, queues new calls until the next switch starts one. */
  hold(): void {
    if (this.#serving === undefined) this.#gate.hold()
  }

  /** Lets the running calls end, and waits until no host process is left. New calls wait for the next switch. */
  async close(): Promise<void> {
    const host = this.#serving?.host
    if (host !== undefined) {
      this.#serving = undefined
      this.#gate.hold()
      await drainAndCloseHost(host, this.#init.log)
      this.#end(host)
    }
    await Promise.all(this.#exiting)
  }

  /** Cancels any running switch and stops the host. Kills the host if it has not exited after a timeout. */
  async stop(): Promise<void> {
    if (this.#stopped) return
    this.#stopped = true
    this.#runningSwitch?.cancel.abort()
    await this.#runningSwitch?.done.catch(() => undefined)
    const last = this.#serving
    this.#serving = undefined
    // Every call gets a response. The host process responds to running calls, even those it interrupts, and the call gate rejects queued
    // and new calls.
    const drained = last?.host.drain().catch((thrown: unknown) => this.#init.log.warn(messageOf(thrown)))
    this.#gate.close()
    await drained
    await Promise.all([last?.host.end(), ...this.#exiting])
  }

  #start(plan: HostPlan): HostProcess {
    const host: HostProcess = new HostProcess({
      ...buildHostProcessInit(this.#init, plan, () => host.plan),
      warmsUp: this.#serving !== undefined && this.#init.dev === undefined,
      onBroken: error => {
        this.#init.log.error({ plan: plan.plan, code: error.code }, error.message)
        this.#broken.set(host, error)
        this.#init.onBroken?.(error)
      },
      onSimulationFailed: failed => {
        if (failed.machine === undefined) this.#faults.reportSimulationFailure(host, failed)
        this.#init.onSimulationFailed?.(host.plan, failed)
      },
      dieAfterCommand: this.#dieAfterCommand
    })
    // Skip the serving host, because `#adoptServingHost` handles its exit.
    void host.exited.then(exit => {
      if (this.#serving?.host !== host) this.#exits.handle(host, exit, false)
    })
    return host
  }

  /**
   * Tries to make the running host process serve the versions in `plan`. This changes only the state's metadata, and starts no new process.
   */
  async #takeOver(plan: HostPlan): Promise<SwitchResult | undefined> {
    const { now, log } = this.#init
    const before = this.#serving
    if (before === undefined) return undefined
    const begun = now()
    try {
      const taken = await before.host.takeOver(plan)
      if (taken === undefined || this.#serving !== before) return undefined
      const { meta, pauseMs } = taken
      this.#lastServed = this.#serving = { ...before, meta }
      const elapsedMs = now() - begun
      log.info({ plan: plan.plan, elapsedMs, pauseMs }, 'the running host has taken over the new plan')
      const timings = { stagesMs: { activated: elapsedMs }, pauseMs }
      return { ok: true, meta, building: before.host.building, timings }
    } catch (thrown) {
      // The running host process has exited or hangs. Returning undefined makes `switchTo` start a new process.
      log.warn({ plan: plan.plan }, `the running host could not take over the new plan: ${messageOf(thrown)}`)
      return undefined
    }
  }

  #adoptServingHost(next: ServingHost): void {
    this.#serving = next
    const { host } = next
    host.sendMembers()
    this.#lastServed = next
    void host.exited.then(exit => {
      if (this.#serving?.host !== host) return
      this.#dieAfterCommand = undefined
      // During a switch, hold calls until the switch has succeeded or failed.
      if (this.#runningSwitch !== undefined) this.#gate.hold()
      else this.#gate.markDown()
      const diagnosis = this.#exits.handle(host, exit, true)
      this.#serving = undefined
      this.#init.log.warn(
        { plan: host.plan.plan, code: exit.code, signal: exit.signal, cause: diagnosis.cause },
        'the host process ended unexpectedly'
      )
      const { cause, kind, blame, by } = diagnosis
      this.#init.onExit({ plan: host.plan, cause, crash: kind && { suspect: blame?.revision, by } })
    })
  }

  /** Reports the exit of a host that a switch has lost, unless the host was killed by the switch or from outside. */
  #reportCrashInSwitch(host: HostProcess): void {
    const diagnosis = this.#exits.diagnosisOf(host)
    if (diagnosis?.kind === undefined || this.#stopped) return
    const { cause, blame, by } = diagnosis
    this.#init.log.warn({ plan: host.plan.plan, cause }, 'the host process crashed during a switch')
    this.#faults.reportHostExit(diagnosis, host)
    this.#init.onExit({ plan: host.plan, cause, crash: { suspect: blame?.revision, by }, isReplaced: true })
  }

  /**
   * Returns the error from `init.refuseCommands`, if any, for every call except a query. While no host is running, queries get the error
   * too, because only a host knows which methods are queries.
   */
  #refuseCommand({ revision, method }: HostCallHeader): CallError | undefined {
    const rejection = this.#init.refuseCommands?.()
    // Always allow reading the contract and opening a session, because a client may need both before it sends a query.
    if (rejection === undefined || method === contractMethodName || method === openSessionMethodName) return undefined
    const facade = this.#serving?.host.facades.find(each => each.revision === revision)
    return facade?.methods.find(each => each.name === method)?.kind === 'query' ? undefined : rejection
  }
}
