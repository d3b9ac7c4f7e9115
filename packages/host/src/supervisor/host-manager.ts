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
  type CodeRef,
  isHttpCaller
} from '@instar/core'
import type { CallHeader, Cancellation } from '@instar/rpc'
import type { ConfigValues } from '@instar/simulator-runtime'
import { contractMethod, encodeValue, openSessionMethod, outboxArguments } from '@instar/simulator-runtime/codec'
import type { CopiedState, OutgoingCall, SimulationFailed } from '@instar/simulator-runtime/host'
import type { Logger } from 'pino'
import { toEnvelope } from '../protocol/envelope.js'
import { CallGate } from './call-gate.js'
import { defaultHoldLimits, type HoldLimits } from './call-queue.js'
import type { Sandbox } from '../process/sandbox.js'
import { reachOfHost, type HostFolders } from './confinement.js'
import { FaultReporter, type Fault } from './fault-record.js'
import { blamelessExit, isUnrelatedToBuild, type HostExit } from './host-ending.js'
import { HostExits } from './host-exits.js'
import { HostProcess, type CopyOptions } from './host-process.js'
import type { HostStats } from './host-stats.js'
import { runSwitch, type Serving } from './run-switch.js'
import type { StageDetail, SwitchResult } from '../protocol/switch-result.js'
import type { HostCallHeader, HostPort } from '../protocol/host-port.js'
import type { HealthWatch } from '../health/health-watch.js'
import type { ProgramRunner } from '../program/program-runner.js'
import type { HostRecord } from './host-record.js'
import type { WatchLimits } from '../protocol/watch-report.js'

export interface HostManagerInit {
  /** The directory of the state database. Only host processes open the database. */
  readonly stateDirectory: string
  /** Returns the absolute path of a verified module. If it throws an InstarError, the switch fails with that error. */
  readonly modulePath: (ref: CodeRef) => string | Promise<string>
  /** The id of the network. The host refuses a state that belongs to another network. */
  readonly network: string
  /** The id of this peer. */
  readonly peer?: string
  /** Returns the current result of `encodeMembers`. Call `membersChanged` after a change. Default: this peer alone. */
  readonly members?: () => string
  /** Returns the operator's configuration values for a new host. Default: none. */
  readonly config?: () => ConfigValues
  /** Checks the table files of the state for damage; see `StateTables.look`. Default: no check. @throws InstarError StateDamaged */
  readonly checkTables?: (signal: AbortSignal, restFactor: number) => Promise<void>
  /** Returns a sentence if no host may open the data that is there now. Default: no check. */
  readonly dataProblem?: () => string | undefined
  /** Sends a call from the service to another peer, using the version specified in the call (R2). @throws CallError */
  readonly outgoing: (call: OutgoingCall) => Promise<Uint8Array>
  readonly log: Logger
  /** Returns monotonic milliseconds. */
  readonly now: () => number
  /**
   * Runs when the host process exits unexpectedly. The engine, not the host manager, decides whether to restart the process. The exit does
   * not cancel a host switch in progress.
   */
  readonly onExit: (exit: HostExit) => void
  readonly onBroken?: (error: InstarError) => void
  /**
   * Runs when a simulation object has failed (§7). The host then stops serving that object's version. During a trial, the peer may have to
   * roll back instead.
   */
  readonly onSimulationFailed?: (plan: HostPlan, failed: SimulationFailed) => void
  /** Runs when the version on trial has written an entry that the old class cannot read; see `HostRuntimeInit`. */
  readonly onUnreadable?: (plan: HostPlan, cause: string) => void
  readonly onException?: (report: unknown, plan: HostPlan) => void
  /** Runs when a method has violated its contract or crashed the host. */
  readonly onFault?: (fault: Omit<Fault, 'count' | 'lastWallMs'>) => void
  /** How long a host's event loop may be blocked, and how much memory the process may use. Default: 10 s and 1.5 GiB. */
  readonly watch?: WatchLimits
  /** Runs when a simulation object has finished building its state and starts serving its version. */
  readonly onBuilt?: (plan: HostPlan, revision: number) => void
  /** Reports which revisions (versions of the contract) have pending timers; see `HostRuntimeInit.onTimers`. */
  readonly onTimers?: (revisions: readonly number[]) => void
  /** Whether a caller is admitted. Strangers cannot evict an admitted caller's sessions. Default: false. */
  readonly isAdmitted?: (caller: string) => boolean
  /** Whether committed code answers the calls at this contract revision; see `MethodBans`. Default: true. */
  readonly isCommitted?: (revision: number) => boolean
  /** Returns an error if the peer currently refuses calls that can change the state (commands and flows). Queries are always answered. */
  readonly refuseCommands?: () => CallError | undefined
  /** Set at a peer of `instar dev`. Its hosts do not warm up, because an early switch matters more there than a short pause. */
  readonly dev?: { readonly inspectPort?: number | undefined } | undefined
  readonly queue?: Partial<HoldLimits>
  readonly health?: Pick<HealthWatch, 'windowOf' | 'answered' | 'callsEnded'>
  /** Callers are asked to retry after this time if no host is running. */
  readonly retryAfterMs?: number
  /** How long a process is allowed to take to open its state, not counting transforms. Default 30 s. */
  readonly openMs?: number
  readonly sandbox?: Sandbox | undefined
  readonly folders?: HostFolders
  /** Starts and stops the service if it is a program, that is, an existing HTTP server. */
  readonly programs?: ProgramRunner
  readonly record?: HostRecord
  /** For tests: kills one host after this many commands; see `parseFaults`. */
  readonly dieAfterCommand?: number | undefined
}

export interface SwitchOptions {
  readonly signal?: AbortSignal
  readonly onStage?: (stage: SwitchStage, detail: StageDetail) => void
}

const retryAfterMsDefault = 250

/**
 * Manages the host process of a peer, which runs the code of the service (§10). Only `switchHost` starts a host or changes which versions
 * it serves.
 */
export class HostManager implements HostPort {
  readonly #init: HostManagerInit
  readonly #gate: CallGate
  readonly #broken = new WeakMap<HostProcess, InstarError>()
  readonly #faults: FaultReporter
  readonly #exits: HostExits
  #serving: Serving | undefined
  #runningSwitch: { readonly cancel: AbortController; readonly done: Promise<SwitchResult> } | undefined
  readonly #exiting = new Set<Promise<void>>()
  #lastServed: HostProcess | undefined
  /** Settles when the work of `whileClosed` has ended. Never rejects. */
  #closedWork: Promise<unknown> | undefined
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
    this.#dieAfterCommand = init.dieAfterCommand
  }

  get serving(): boolean {
    return this.#gate.state === 'open'
  }

  call(header: HostCallHeader, body: Uint8Array, signal: Cancellation): Promise<Uint8Array> {
    const refusal = this.#exits.bans.refuse(header) ?? this.#refuseCommand(header)
    if (refusal !== undefined) return Promise.reject(refusal)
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
    while (this.#closedWork !== undefined) {
      await this.#closedWork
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
    while (this.#runningSwitch !== undefined || this.#closedWork !== undefined) {
      await Promise.allSettled([this.#runningSwitch?.done, this.#closedWork])
      await nextTurn()
    }
    const host = this.#runningHost()
    let working: Promise<T> | undefined
    const switching = this.#switch(host.plan, {}, async () => {
      await this.#init.programs?.stop()
      working = work()
      // The service must start again even if the work fails.
      await Promise.allSettled([working])
    })
    this.#closedWork = Promise.allSettled([switching]).then(() => (this.#closedWork = undefined))
    const switched = await switching
    // The engine has not ordered this switch, so it learns only here that it must start a host.
    if (!switched.ok && !switched.restored) this.#init.onExit(blamelessExit(host.plan, switched.error.message))
    if (!switched.ok) throw switched.error
    invariant(working !== undefined, 'a successful switch has closed the state')
    return { result: await working, pauseMs: switched.timings.pauseMs }
  }

  async #switch(plan: HostPlan, options: SwitchOptions, whileClosed?: () => Promise<void>): Promise<SwitchResult> {
    const { now, log } = this.#init
    invariant(this.#runningSwitch === undefined, 'at most one switchHost is under way')
    invariant(!this.#stopped, 'a stopped host manager starts no host')
    const cancel = new AbortController()
    const signal = options.signal === undefined ? cancel.signal : AbortSignal.any([options.signal, cancel.signal])
    const inAnotherProcess = (): Promise<SwitchResult> =>
      runSwitch({
        plan,
        whileClosed,
        stateDirectory: this.#init.stateDirectory,
        programs: this.#init.programs,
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
        // Do not wait here for the old process to exit, because that takes longer than the whole pause of a switch. `stop` waits for it
        // later.
        onEnding: host => {
          const ended = host.end().finally(() => this.#exiting.delete(ended))
          this.#exiting.add(ended)
        },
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
      this.#lastPauseMs = result.timings.pauseMs
      return result
    } finally {
      this.#runningSwitch = undefined
    }
  }

  /**
   * Copies the state while the host keeps answering calls. A switch to another host process interrupts the copy.
   *
   * @throws InstarError Stopped, DiskFull, StateDamaged, HostFailed
   */
  async copyState(to: string, options: CopyOptions): Promise<CopiedState> {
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
    // No host is available during a switch. Wait for the next host, so that it can validate the configuration values.
    if (this.#serving === undefined) await this.#runningSwitch?.done
    return this.#serving?.host.checkConfig(values)
  }

  /** Lists the configuration values that the running code does not read. Empty if no host is running. */
  async unreadConfig(values: ConfigValues): Promise<readonly string[]> {
    return (await this.#serving?.host.unreadConfig(values)) ?? []
  }

  /** Passes the current members on to the host. */
  membersChanged(): void {
    this.#serving?.host.sendMembers()
  }

  /** Returns the timers of the object. @throws InstarError Stopped if no host is running */
  timers(): HostProcess['timers'] {
    return this.#runningHost().timers
  }

  /** Returns the outbox of the object. @throws InstarError Stopped if no host is running */
  outbox(): HostProcess['outbox'] {
    return this.#runningHost().outbox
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
    const current = this.#serving
    const { running, total, cut, resent, held, heldBytes, heldTotal, refused } = this.#gate.counters()
    const measured = await current?.host.stats()
    return {
      ...(current === undefined
        ? { facades: [] }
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
  keepStates(stay: readonly number[] | 'all'): Promise<readonly OldState[] | undefined> {
    return this.#serving?.host.keepStates(stay) ?? Promise.resolve(undefined)
  }

  /** What the last exact rollback has left in the files of the serving host. */
  get traces(): Serving['meta']['traces'] {
    return this.#serving?.meta.traces
  }

  /** Ends the host and its program, and reports an exit for which no code is to blame. Does nothing during a switch. */
  async stopService(cause: string): Promise<void> {
    const host = this.#serving?.host
    if (host === undefined || this.#runningSwitch !== undefined) return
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

  #onCall(header: CallHeader, body: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    const { peer = '', kind = 'command', className, version, method, remainingMs, hops = 1, trail = '' } = header
    // The host process sends the id of the called contract in the field `chainId`.
    const { session, seq, doneBelow, isRepeat = false, chainId: contractId } = header
    return this.#init.outgoing({
      ...{ peer, kind, className, version, method, remainingMs, hops, trail, signal, args: body },
      ...defined({ contractId, request: session === undefined ? undefined : { session, seq, doneBelow, isRepeat } })
    })
  }

  #start(plan: HostPlan): HostProcess {
    const { network, peer, stateDirectory, modulePath, programs, sandbox, openMs, watch, record, log, now } = this.#init
    const host: HostProcess = new HostProcess({
      ...{ plan, network, peer, stateDirectory, modulePath, programs, now },
      reach: reachOfHost(stateDirectory, this.#init.folders),
      members: this.#init.members,
      inspectPort: this.#init.dev?.inspectPort,
      warmsUp: this.#serving !== undefined && this.#init.dev === undefined,
      onCall: (header, body, { signal }) => this.#onCall(header, body, signal),
      onBroken: error => {
        log.error({ plan: plan.plan, code: error.code }, error.message)
        this.#broken.set(host, error)
        this.#init.onBroken?.(error)
      },
      onSimulationFailed: failed => {
        if (failed.machine === undefined) this.#faults.withdrawn(host, failed)
        this.#init.onSimulationFailed?.(host.plan, failed)
      },
      onException: this.#init.onException,
      onUnreadable: cause => this.#init.onUnreadable?.(host.plan, cause),
      onCallsEnded: tally => this.#init.health?.callsEnded(host.plan.plan, tally),
      onTimers: revisions => this.#init.onTimers?.(revisions),
      onBuilt: revision => this.#init.onBuilt?.(host.plan, revision),
      log: log.child({ host: plan.plan }),
      ...defined({ openMs, watch, record, sandbox, config: this.#init.config?.() }),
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
    this.#init.programs?.serve(host)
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
    const facade = this.#serving?.host.facades.find(each => each.revision === revision)
    return facade?.methods.find(each => each.name === method)?.kind === 'query' ? undefined : refusal
  }
}
