import { setImmediate as nextTurn } from 'node:timers/promises'
import {
  defined,
  InstarError,
  invariant,
  messageOf,
  type CallError,
  type HostPlan,
  type OldState,
  type SwitchStage,
  isHttpCaller
} from '@instar/core'
import type { Cancellation } from '@instar/rpc'
import type { ConfigValues } from '@instar/simulator-runtime'
import { contractMethod, encodeValue, openSessionMethod, outboxArguments } from '@instar/simulator-runtime/codec'
import type { CopiedState } from '@instar/simulator-runtime/host'
import { toEnvelope } from '../protocol/envelope.js'
import { CallGate } from './call-gate.js'
import { defaultHoldLimits } from './call-queue.js'
import { FaultReporter } from './fault-record.js'
import { blamelessExit, isUnrelatedToBuild } from './host-ending.js'
import { HostExits } from './host-exits.js'
import { HostProcess, type CopyOptions } from './host-process.js'
import type { HostStats } from './host-stats.js'
import { idleHost, IdleWatch } from './idle-watch.js'
import { runSwitch, type Serving } from './run-switch.js'
import type { StageDetail, SwitchResult } from '../protocol/switch-result.js'
import type { HostCallHeader, HostPort } from '../protocol/host-port.js'
import { hostOptions, type HostManagerInit } from './host-options.js'

export interface SwitchOptions {
  readonly signal?: AbortSignal
  readonly onStage?: (stage: SwitchStage, detail: StageDetail) => void
}

const retryAfterMsDefault = 250

/**
 * Manages the host process of a peer, which runs the code of the service (§10). Only `switchHost` changes which versions are served.
 *
 * A program's host exits while it is idle, and starts again when it is needed. For the engine, such a host is up all the time.
 */
export class HostManager implements HostPort {
  readonly #init: HostManagerInit
  readonly #gate: CallGate
  readonly #broken = new WeakMap<HostProcess, InstarError>()
  readonly #faults: FaultReporter
  readonly #exits: HostExits
  readonly #idleWatch: IdleWatch
  #serving: Serving | undefined
  /** The host that has exited because it was idle, until the next host serves. */
  #idle: (Serving & { readonly states: readonly OldState[] }) | undefined
  #runningSwitch: { readonly cancel: AbortController; readonly done: Promise<SwitchResult> } | undefined
  readonly #exiting = new Set<Promise<void>>()
  #lastServed: HostProcess | undefined
  /** Settles at the end of a switch that the engine has not ordered. Never rejects. */
  #ownSwitch: Promise<unknown> | undefined
  #stopped = false
  #lastPauseMs: number | undefined
  #dieAfterCommand: number | undefined

  /** Creates the manager of a peer's host process. The first call of `switchHost` starts the process. */
  constructor(init: HostManagerInit) {
    this.#init = init
    const { now } = init
    this.#gate = new CallGate({
      limits: Object.freeze({ ...defaultHoldLimits, ...init.queue }),
      now,
      retryAfterMs: init.retryAfterMs ?? retryAfterMsDefault,
      health: init.health,
      onFailed: (header, error, elapsedMs) => this.#faults.callFailed(header, error, elapsedMs, this.#serving?.host)
    })
    this.#faults = new FaultReporter(fault => init.onFault?.(fault))
    this.#exits = new HostExits(this.#gate, this.#faults, init)
    this.#idleWatch = new IdleWatch({
      idleMs: init.idleMs ?? 0,
      config: () => init.config?.() ?? {},
      isFree: host =>
        this.#serving?.host === host &&
        (this.#runningSwitch ?? this.broken()) === undefined &&
        this.#gate.counters().running === 0,
      onIdle: states => this.#exitIdle(states)
    })
    this.#dieAfterCommand = init.dieAfterCommand
  }

  get serving(): boolean {
    return this.#gate.state === 'open' || this.isIdle
  }

  /** Whether the program runs without a host, because the host was idle. */
  get isIdle(): boolean {
    return this.#idle !== undefined
  }

  /** Starts the host for a call if it has exited while idle. Returns a promise only in that case, which never rejects. */
  wakeForCall(): Promise<unknown> | undefined {
    if (this.isIdle && this.#ownSwitch === undefined) this.#idleWatch.backOff()
    return this.#wake()
  }

  call(header: HostCallHeader, body: Uint8Array, signal: Cancellation): Promise<Uint8Array> {
    const refusal = this.#exits.bans.refuse(header) ?? this.#refuseCommand(header)
    if (refusal !== undefined) return Promise.reject(refusal)
    void this.wakeForCall()
    if (header.method !== openSessionMethod) return this.#gate.call(header, body, signal)
    const isOutbox = Buffer.compare(body, encodeValue(outboxArguments)) === 0
    // Replace the arguments of `$open`, so that a caller cannot claim to be trusted.
    const args = encodeValue([this.#init.isAdmitted?.(header.caller), isOutbox])
    return this.#gate.call(header, isHttpCaller(header.caller) ? toEnvelope('POST', [], args) : args, signal)
  }

  /**
   * Changes the versions that the host serves. Only one switch may run at a time.
   *
   * Normally a new process replaces the running one; see `runSwitch`. Some changes, such as the end of a trial, reuse the running process
   * and pause no calls (§8). If the switch fails, the previous versions are served again (P2).
   *
   * `signal` can cancel the switch before calls are paused, or during a transform. It has no effect once the state has the new version.
   */
  async switchHost(plan: HostPlan, options: SwitchOptions = {}): Promise<SwitchResult> {
    // The old host takes part in a switch, and serves again if the switch fails.
    void this.#wake()
    while (this.#ownSwitch !== undefined) {
      await this.#ownSwitch
      if (!this.#stopped) continue
      const error = new InstarError('Stopped', 'The peer has stopped before the switch.')
      return { ok: false, error, restored: false, timings: { stagesMs: {}, pauseMs: 0, held: 0, cut: 0 } }
    }
    return this.#switch(plan, options)
  }

  /**
   * Runs `work` while no host or program has the state open. Calls wait as in a switch, and a new host with the same plan answers them.
   * Switches wait too.
   *
   * @throws InstarError Stopped if no host is running, and the errors of `work` and of the switch
   */
  async whileClosed<T>(work: () => Promise<T>): Promise<{ readonly result: T; readonly pauseMs: number }> {
    void this.#wake()
    while (this.#runningSwitch !== undefined || this.#ownSwitch !== undefined) {
      await Promise.allSettled([this.#runningSwitch?.done, this.#ownSwitch])
      await nextTurn()
    }
    const host = this.#runningHost()
    let working: Promise<T> | undefined
    const switched = await this.#replace(host, async () => {
      await this.#init.programs?.stop()
      working = work()
      // The service must start again even if the work fails.
      await Promise.allSettled([working])
    })
    if (!switched.ok) throw switched.error
    invariant(working !== undefined, 'a successful switch has closed the state')
    return { result: await working, pauseMs: switched.timings.pauseMs }
  }

  /** Starts another host with the same plan. */
  async #replace({ plan }: HostProcess, whileClosed?: () => Promise<void>): Promise<SwitchResult> {
    const switching = this.#switch(plan, {}, whileClosed)
    this.#ownSwitch = Promise.allSettled([switching]).then(() => (this.#ownSwitch = undefined))
    const switched = await switching
    // The engine has not ordered this switch, so it learns only here that it must start a host.
    if (!switched.ok && !switched.restored && !this.#stopped)
      this.#init.onExit(blamelessExit(plan, switched.error.message))
    return switched
  }

  #exitIdle(states: readonly OldState[]): void {
    invariant(this.#serving !== undefined, 'only a serving host is idle')
    const { host } = this.#serving
    this.#idle = { ...this.#serving, states }
    this.#serving = undefined
    this.#gate.hold()
    this.#end(host)
    this.#init.log.info({ plan: host.plan.plan }, 'the idle host exits, and the program goes on')
  }

  #wake(): Promise<unknown> | undefined {
    this.#idleWatch.used()
    if (this.#idle === undefined) return undefined
    if (this.#ownSwitch === undefined) void this.#replace(this.#idle.host)
    return this.#ownSwitch
  }

  /** Reports the end of a program like a crash of its host, even if that host has exited while idle. */
  #programEnded(host: HostProcess, cause: string): void {
    if (this.#idle?.host !== host) return host.endWithProgram(cause)
    this.#idle = undefined
    this.#gate.down()
    const exit = { ...blamelessExit(host.plan, cause), program: cause }
    this.#init.onExit({ ...exit, ending: this.#exits.handle(host, exit, true) })
  }

  /** Does not wait for the exit, which takes longer than the whole pause of a switch. `stop` waits for it. */
  #end(host: HostProcess): void {
    const ended = host.end().finally(() => this.#exiting.delete(ended))
    this.#exiting.add(ended)
  }

  async #switch(plan: HostPlan, options: SwitchOptions, whileClosed?: () => Promise<void>): Promise<SwitchResult> {
    const { now, log } = this.#init
    invariant(this.#runningSwitch === undefined, 'at most one switchHost is under way')
    invariant(!this.#stopped, 'a stopped host manager starts no host')
    const wakes = this.isIdle
    const cancel = new AbortController()
    const signal = options.signal === undefined ? cancel.signal : AbortSignal.any([options.signal, cancel.signal])
    const inAnotherProcess = (): Promise<SwitchResult> =>
      runSwitch({
        plan,
        whileClosed,
        stateDirectory: this.#init.stateDirectory,
        // The program must go on even if its idle host fails to start again.
        programs: wakes ? undefined : this.#init.programs,
        // The switch takes over the old host by clearing `serving`. From then on, that host's exit is not reported as unexpected.
        serving: () => this.#serving,
        take: () => {
          const taken = this.#serving
          this.#serving = undefined
          return taken
        },
        start: plan => this.#start(plan),
        look: async restFactor => this.#init.checkTables?.(signal, restFactor),
        dataProblem: this.#init.dataProblem,
        endedByCall: host => isUnrelatedToBuild(this.#exits.endingOf(host)),
        gate: this.#gate,
        now,
        log,
        signal,
        onServing: next => {
          this.#exits.serving(next.host.plan)
          this.#watch(next)
        },
        onEnding: host => this.#end(host),
        onStage: (stage, detail) => {
          try {
            options.onStage?.(stage, detail)
          } catch (thrown) {
            log.error({ stage }, `a listener for stages threw: ${messageOf(thrown)}`)
          }
        }
      })
    const needsProcess = this.#serving === undefined || whileClosed !== undefined
    // If no host is serving yet, `runSwitch` holds calls for the entire switch.
    const done = needsProcess ? inAnotherProcess() : this.#takeOver(plan).then(taken => taken ?? inAnotherProcess())
    this.#runningSwitch = { cancel, done }
    try {
      const result = await done
      if (!wakes) this.#lastPauseMs = result.timings.pauseMs
      return result
    } finally {
      this.#runningSwitch = undefined
      this.#idle = undefined
      this.#idleWatch.follow(this.#serving?.host)
    }
  }

  /**
   * Copies the state while the host keeps answering calls. A switch to another host process interrupts the copy.
   *
   * @throws InstarError Stopped, DiskFull, StateDamaged, HostFailed
   */
  async copyState(to: string, options: CopyOptions): Promise<CopiedState> {
    await this.#wake()
    if (this.#serving === undefined)
      throw new InstarError('Stopped', 'The state cannot be copied, because no host process is running.')
    return this.#serving.host.copyState(to, options)
  }

  /** Describes the host process that serves calls. During a switch or a restart, describes the previous host. */
  lastServed(): Pick<HostProcess, 'plan' | 'facades'> | undefined {
    return this.#lastServed
  }

  /** Returns an error if the host can no longer write its state. Such a host refuses commands but still answers queries. */
  broken(): InstarError | undefined {
    return this.#serving === undefined ? undefined : this.#broken.get(this.#serving.host)
  }

  /**
   * Returns a message listing the configuration values that are missing or invalid for the running code. Undefined if all are valid or no
   * host is running.
   */
  async checkConfig(values: ConfigValues): Promise<string | undefined> {
    await this.#wake()
    // No host is available during a switch. Wait for the next host, so that it can validate the configuration values.
    if (this.#serving === undefined) await this.#runningSwitch?.done
    return this.#serving?.host.checkConfig(values)
  }

  /** Lists the configuration values that the running code does not read. Empty if no host is running. */
  async unreadConfig(values: ConfigValues): Promise<readonly string[]> {
    await this.#wake()
    return (await this.#serving?.host.unreadConfig(values)) ?? []
  }

  /** Passes the current members on to the host. */
  membersChanged(): void {
    this.#serving?.host.sendMembers()
  }

  /** Returns the timers of the object. @throws InstarError Stopped if no host is running */
  timers(): HostProcess['timers'] {
    return (this.isIdle ? idleHost : this.#runningHost()).timers
  }

  /** Returns the outbox of the object. @throws InstarError Stopped if no host is running */
  outbox(): HostProcess['outbox'] {
    return (this.isIdle ? idleHost : this.#runningHost()).outbox
  }

  #runningHost(): HostProcess {
    if (this.#serving === undefined)
      throw new InstarError('Stopped', 'No host is running at this peer: see `instar status`.')
    return this.#serving.host
  }

  /** Returns the number of calls since the peer started. Unlike `stats`, it does not ask the host process. */
  callCount(): number {
    return this.#gate.counters().total
  }

  async stats(): Promise<HostStats> {
    const [current, idle] = [this.#serving, this.#idle]
    const { running, total, cut, resent, held, heldBytes, heldTotal, refused } = this.#gate.counters()
    const measured = await current?.host.stats()
    return {
      ...(current === undefined
        ? { facades: idle?.host.facades ?? [], ...(idle && { plan: idle.host.plan.plan, isIdle: true }) }
        : {
            plan: current.host.plan.plan,
            pid: current.host.pid,
            meta: current.meta,
            facades: current.host.facades,
            building: [...current.host.building.values()],
            uptimeMs: this.#init.now() - current.since
          }),
      ...measured,
      ...defined({ lastPauseMs: this.#lastPauseMs }),
      serving: this.serving,
      switching: this.#runningSwitch !== undefined,
      calls: { running, total, cut, resent },
      held: { calls: held, bytes: heldBytes, total: heldTotal, refused }
    }
  }

  /**
   * Deletes old states, except those whose generation numbers are in `stay`. Returns the remaining states, or undefined if no host is
   * running.
   */
  async keepStates(stay: readonly number[] | 'all'): Promise<readonly OldState[] | undefined> {
    if (this.#idle !== undefined) {
      const { states } = this.#idle
      if (stay === 'all' || states.every(each => stay.includes(each.generation))) return states
      await this.#wake()
    }
    return this.#serving?.host.keepStates(stay)
  }

  /** What the last exact rollback has left in the files of the serving host. */
  get traces(): Serving['meta']['traces'] {
    return (this.#serving ?? this.#idle)?.meta.traces
  }

  /** Ends the host and its program, and reports an exit for which no code is to blame. Does nothing during a switch. */
  async stopService(cause: string): Promise<void> {
    const host = (this.#serving ?? this.#idle)?.host
    if (host === undefined || this.#runningSwitch !== undefined) return
    this.#idle = undefined
    this.#serving = undefined
    this.#gate.down()
    const ended = Promise.all([host.kill(), this.#init.programs?.stop()])
    this.#init.onExit(blamelessExit(host.plan, cause))
    await ended
  }

  /** Cancels any running switch and stops the host. Kills the host if it has not exited after a timeout. */
  async stop(): Promise<void> {
    if (this.#stopped) return
    this.#stopped = true
    this.#idle = undefined
    this.#runningSwitch?.cancel.abort()
    await this.#runningSwitch?.done.catch(() => undefined)
    const last = this.#serving
    this.#serving = undefined
    if (last === undefined) {
      this.#gate.close()
      await Promise.all(this.#exiting)
      return
    }
    // Every call gets an answer. The host process answers running calls, even those it interrupts, and the call gate answers queued and new
    // calls.
    const drained = last.host.drain().catch((thrown: unknown) => this.#init.log.warn(messageOf(thrown)))
    this.#gate.close()
    await drained
    await Promise.all([last.host.end(), ...this.#exiting])
  }

  #start(plan: HostPlan): HostProcess {
    const host: HostProcess = new HostProcess({
      ...hostOptions(this.#init, plan, () => host.plan),
      keepsProgram: this.isIdle,
      warmsUp: this.#serving !== undefined && this.#init.dev === undefined,
      onBroken: error => {
        this.#init.log.error({ plan: plan.plan, code: error.code }, error.message)
        this.#broken.set(host, error)
        this.#init.onBroken?.(error)
      },
      onSimulationFailed: failed => {
        if (failed.machine === undefined) this.#faults.withdrawn(host, failed)
        this.#init.onSimulationFailed?.(host.plan, failed)
      },
      dieAfterCommand: this.#dieAfterCommand
    })
    // Skip the serving host, because the function `watch` handles its exit.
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
      this.#serving = { ...before, meta }
      const elapsedMs = now() - begun
      log.info({ plan: plan.plan, elapsedMs, pauseMs }, 'the running host has taken over the new plan')
      const timings = { stagesMs: { activated: elapsedMs }, pauseMs, held: 0, cut: 0 }
      return { ok: true, meta, facades: before.host.facades, building: before.host.building, timings }
    } catch (thrown) {
      // The running host process has exited or hangs. Returning undefined makes `switchHost` start a new process.
      log.warn({ plan: plan.plan }, `the running host could not take over the new plan: ${messageOf(thrown)}`)
      return undefined
    }
  }

  #watch(next: Serving): void {
    this.#serving = next
    const { host } = next
    host.sendMembers()
    this.#init.programs?.serve({ plan: host.plan, endWithProgram: cause => this.#programEnded(host, cause) })
    this.#lastServed = host
    void host.exited.then(exit => {
      if (this.#serving?.host !== host) return
      this.#dieAfterCommand = undefined
      // During a switch, hold calls until the switch has succeeded or failed.
      if (this.#runningSwitch !== undefined) this.#gate.hold()
      else this.#gate.down()
      const ending = this.#exits.handle(host, exit, true)
      this.#serving = undefined
      this.#init.log.warn(
        { plan: host.plan.plan, code: exit.code, signal: exit.signal, cause: ending.cause },
        'the host process ended unexpectedly'
      )
      this.#init.onExit({ ...exit, plan: host.plan, ending })
    })
  }

  /**
   * Returns the error from `init.refuseCommands`, unless the call is a query. While no host is running, queries are refused too, because
   * only a host knows which methods are queries.
   */
  #refuseCommand({ revision, method }: HostCallHeader): CallError | undefined {
    const refusal = this.#init.refuseCommands?.()
    // Always allow reading the contract and opening a session, because a client may need both before it sends a query.
    if (refusal === undefined || method === contractMethod || method === openSessionMethod) return undefined
    const facade = (this.#serving ?? this.#idle)?.host.facades.find(each => each.revision === revision)
    return facade?.methods.find(each => each.name === method)?.kind === 'query' ? undefined : refusal
  }
}
