import {
  type DataCountRequest,
  type HostPlan,
  InstarError,
  isSameJson,
  listPlanModules,
  messageOf,
  type OldStateBackup,
  omitUndefined,
  type StateMeta
} from '@instar/formats'
import type { Channel } from '@instar/rpc'
import type { ConfigValues } from '@instar/simulator-runtime'
import type {
  DeadLetterRetryRequest,
  DeadLetterSelection,
  FacadeDescription,
  InPlaceSwitchResult,
  PreservedResult,
  QueuedCallListOptions,
  QueuedCallSelection,
  StateSampleLimits,
  TimerControl,
  TransformRehearsalResult,
  TwinBuildProgress
} from '@instar/simulator-runtime/peer'
import { createRedactor, type Redactor } from '@instar/sandbox'
import { HostChildProcess, hostCloseTimeoutMs, type HostProcessInit } from './host-child.js'
import { toModuleKey, type HostMetrics, type HostRequests } from '../protocol/host-protocol.js'
import { fromHostFailure, HostRequestClient } from '../protocol/host-requests.js'
import { describeHostExit, type HostProcessExit } from '../protocol/watchdog-report.js'
import type { SwitchOptions } from '@instar/driver'

/**
 * The time limit for opening a state without a transform. LevelDB may have to recover its log, or wait for the old process to release the
 * lock.
 */
const openTimeoutMsDefault = 30_000
/** Effectively no timeout: the longest delay that a timer accepts. Used for requests that run while the host keeps serving calls. */
const noTimeoutMs = 2 ** 31 - 1
/** How long to wait for the response to a cancelled request before killing the process. Killing cannot damage the state (R13). */
const cancelGraceMs = 2_000
/** The timeout for the `settle` request, which flushes the state. After a timeout, the host switch proceeds but takes longer. */
const settleTimeoutMs = 2_000
/**
 * How long the peer waits for the host's response to a quick request. For `drain`, this time is added to the deadline that the host
 * enforces on running calls.
 */
const responseTimeoutMs = 1_000
/** How long to wait for `keepStates`, which makes one durable write and measures the size of the remaining states. */
const keepStatesTimeoutMs = 30_000

/** Controls one host process. All requests fail when the process ends. */
export class HostProcess {
  readonly channel: Channel
  /**
   * The progress of each state that the host is building, keyed by revision. Each state is built either for a simulation object or for the
   * next host process.
   */
  readonly building = new Map<number, TwinBuildProgress>()
  readonly exited: Promise<HostProcessExit>
  /** The timers of the object. All methods can throw InstarError Stopped or HostFailed. */
  readonly timers: Omit<TimerControl, 'count' | 'failing'> = {
    // These requests have no timeout, because they wait for earlier commands, which have their own deadlines.
    takeDue: (...asked) =>
      this.#control.request('takeDueTimers', asked, { task: 'find due timers', timeoutMs: noTimeoutMs }),
    list: countMax =>
      this.#control.request('listTimers', countMax, { task: 'list its timers', timeoutMs: noTimeoutMs }),
    clear: selection =>
      this.#control.request('clearTimers', selection, { task: 'clear timers', timeoutMs: noTimeoutMs })
  }
  /** The outbox of the object. All methods can throw InstarError Stopped or HostFailed. */
  readonly outbox = {
    list: (query: QueuedCallListOptions) =>
      this.#control.request('listOutbox', query, { task: 'list its queued calls', timeoutMs: noTimeoutMs }),
    clear: (selection: QueuedCallSelection) =>
      this.#control.request('clearOutbox', selection, { task: 'remove queued calls', timeoutMs: noTimeoutMs })
  }
  /** The queued calls that the outbox has stopped retrying. All methods can throw InstarError Stopped or HostFailed. */
  readonly deadLetters = {
    list: (query: QueuedCallListOptions) =>
      this.#control.request('listDeadLetters', query, { task: 'list its dead letters', timeoutMs: noTimeoutMs }),
    retry: (request: DeadLetterRetryRequest) =>
      this.#control.request('retryDeadLetters', request, { task: 'retry dead letters', timeoutMs: noTimeoutMs }),
    drop: (target: DeadLetterSelection) =>
      this.#control.request('dropDeadLetters', target, { task: 'drop dead letters', timeoutMs: noTimeoutMs })
  }
  readonly #init: HostProcessInit
  readonly #name: string
  readonly #openMs: number
  readonly #config: ConfigValues
  readonly #redact: Redactor
  readonly #plans: readonly HostPlan[]
  readonly #child: HostChildProcess
  #plan: HostPlan
  #sentMembers: string | undefined
  #hasStarted = false
  #facades: readonly FacadeDescription[] = []
  readonly #control: HostRequestClient
  #preparedRevision: number | undefined
  #hasForeignCode = false
  /** The chain id of the upgrade whose rehearsal has passed, while the host has noted all writes since. */
  #rehearsed: string | undefined

  /**
   * Starts a host process. Code of the service runs only after `load`.
   *
   * @throws InstarError ProcessNotStarted
   */
  constructor(init: HostProcessInit) {
    const { plan, scratch, openMs = Math.max(openTimeoutMsDefault, plan.limits.loadMs), config = {} } = init
    this.#init = init
    this.#name = `${plan.className} ${plan.object.version}`
    this.#openMs = openMs
    this.#config = config
    this.#plan = plan
    this.#plans = [plan, scratch?.back, scratch?.running].filter(each => each !== undefined)
    this.#redact = createRedactor(config)
    this.#child = new HostChildProcess({
      ...init,
      name: this.#name,
      redact: this.#redact,
      onMessage: message => this.#control.receive('failure' in message ? this.#redact(message) : message),
      onEnded: exit => this.#control.handleExit(describeHostExit(exit))
    })
    this.channel = this.#child.channel
    this.exited = this.#child.exited
    this.#control = this.#createRequestClient()
  }

  get pid(): number {
    return this.#child.pid
  }

  get plan(): HostPlan {
    return this.#plan
  }

  get alive(): boolean {
    return !this.#child.gone.aborted
  }

  /** Whether this process has imported an upgrade that its plan does not name. It must end if that upgrade does not happen (P1). */
  get hasForeignCode(): boolean {
    return this.#hasForeignCode
  }

  /** The object and the simulation objects, each with its version and methods. Empty before `load` has succeeded. */
  get facades(): readonly FacadeDescription[] {
    return this.#facades
  }

  /**
   * Makes the host import all modules of its plans.
   * @throws InstarError BundleLoadFailed, HostFailed, HostStartTimeout, ProcessNotStarted
   */
  async load(signal?: AbortSignal): Promise<void> {
    const { network, peer, stateDirectory, scratch, sandbox, dieAfterCommand } = this.#init
    const modules: Record<string, string> = {}
    for (const ref of this.#plans.flatMap(listPlanModules))
      modules[toModuleKey(ref)] ??= await this.#init.modulePath(ref)
    const request = {
      plan: this.#plan,
      network,
      peer,
      stateDirectory,
      modules,
      config: this.#config,
      inspectPort: this.#init.inspectPort,
      // The warm-up folder normally lies beside the state. In a sandbox, the host cannot create a folder there, so it uses `/tmp`.
      warmUpIn:
        this.#init.warmsUp === true ? `${sandbox === undefined ? stateDirectory : '/tmp/state'}.warm-up` : undefined,
      scratch: scratch?.isCopy === true ? 'copy' : scratch !== undefined,
      ...omitUndefined({
        back: scratch?.back,
        running: scratch?.running,
        replayAtMs: scratch?.replayAtMs,
        dieAfterCommand
      })
    } as const
    this.sendMembers()
    try {
      this.#facades = await this.#control.request('load', request, {
        task: 'load its code',
        timeoutMs: this.#plan.limits.loadMs,
        late: 'HostStartTimeout',
        ended: 'BundleLoadFailed',
        signal
      })
    } catch (cause) {
      if (this.#hasStarted || signal?.aborted === true) throw cause
      // Node itself can hang or abort if the machine lacks resources. The service's code has not run, so it must not be blamed.
      throw new InstarError('ProcessNotStarted', `Node did not start on this machine. ${messageOf(cause)}`, { cause })
    }
  }

  /**
   * Opens the state. Resolves when the host can serve calls.
   * @throws InstarError TransformFailed, TransformTimeout, StateDamaged, HostFailed, DiskFull, Stopped
   */
  open({ signal, onStage }: SwitchOptions): Promise<StateMeta> {
    const { steps, reverse, rollback, limits } = this.#plan
    // Copying the state for a rollback takes longer for a larger state, so the copy gets the same time limit as a transform.
    const copies = steps.length > 0 && rollback?.by === 'copy' ? 1 : 0
    // A rollback may run a reverse transform, so it gets the same time limit as an upgrade's transform (§8).
    const transforms = steps.filter(step => step.transform !== 'none').length + (reverse?.length ?? 0) + copies
    const transforming = transforms > 0
    // So does a class with collections, because its host may have to build an index, or to fit entries after a rollback.
    const repairs = this.#facades.some(each => each.indexes !== undefined) ? 1 : 0
    this.building.clear()
    this.sendMembers()
    return this.#control.request('open', undefined, {
      task: transforming ? 'transform its state' : 'open its state',
      timeoutMs: Math.min(noTimeoutMs, this.#openMs + (transforms + repairs) * limits.transformMs),
      late: transforming ? 'TransformTimeout' : 'HostStartTimeout',
      ended: transforming ? 'TransformFailed' : 'HostFailed',
      signal,
      graceMs: cancelGraceMs,
      onProgress: ({ stage, detail }) => onStage?.(stage, detail)
    })
  }

  /**
   * Changes the served versions without restarting the process. Resolves with `undefined` if the change needs a new process.
   *
   * @throws InstarError HostFailed
   */
  async takeOver(next: HostPlan): Promise<InPlaceSwitchResult | undefined> {
    const taken = await this.#control.request('takeOver', next, {
      task: 'take over its new plan',
      timeoutMs: this.#openMs
    })
    if (taken === undefined) return undefined
    this.#plan = next
    this.#facades = taken.facades
    return taken
  }

  /**
   * Builds the new state and the new indexes for the next host process, while the current host keeps serving calls; see `HostRuntime.prepare`.
   *
   * @throws InstarError TransformFailed, HostFailed, Stopped
   */
  async prepare({ plan, facades }: HostProcess, signal: AbortSignal): Promise<void> {
    const [running, indexes] = [listObjectIndexes(this.#facades), listObjectIndexes(facades)]
    const modules: Record<string, string> = {}
    // This request needs no timeout, because the host limits the duration of each call to the upgrade's code (§8).
    const request = (task: string) =>
      this.#control.request(
        'prepare',
        { plan, modules, indexes, isRehearsed: this.#rehearsed === plan.object.chainId },
        { task, timeoutMs: noTimeoutMs, signal, graceMs: cancelGraceMs }
      )
    // Ask nothing of this host without need, because the next version may repair a fault that makes it hang.
    if (running !== undefined && (await this.#mayHaveSwept(plan)))
      // Nothing may block a rollback (R22), and the next host does what is left.
      return request('convert its entries back').catch((err: unknown) => {
        // A full disk would stop the next host too. The peer retries, and calls then need not wait.
        if (err instanceof InstarError && err.code === 'DiskFull') throw err
        this.#init.log.warn({ err }, 'the entries could not be converted back in advance, so calls wait for that')
      })
    const hasNewIndex = indexes?.some(index => running?.some(each => isSameJson(each, index)) !== true) === true
    const step = plan.steps.find(each => each.transform === 'entries') ?? (hasNewIndex ? plan.steps.at(-1) : undefined)
    if (step === undefined) return
    this.#preparedRevision = step.toRevision
    const isLoaded = listPlanModules(this.#plan).some(each => toModuleKey(each) === toModuleKey(step))
    if (step.transform === 'entries' && indexes !== undefined && !isLoaded) {
      modules[toModuleKey(step)] = await this.#init.modulePath(step)
      this.#hasForeignCode = true
    }
    await request('build the new state')
  }

  /**
   * Runs the rehearsal of an upgrade, and lets the host note the writes from its start on. If it passes, {@link prepare} checks only those
   * writes, instead of all entries.
   */
  async noteWritesDuring<T extends { readonly ok: boolean }>(
    { object, steps }: HostPlan,
    rehearse: () => Promise<T>
  ): Promise<T> {
    if (listObjectIndexes(this.#facades) === undefined || steps.at(-1)?.transform !== 'entries') return rehearse()
    const note = (isOn: boolean): Promise<boolean> =>
      // Ignore errors. Without the notes, `prepare` only takes longer.
      this.#control
        .request('noteWrites', isOn, { task: 'note its writes', timeoutMs: responseTimeoutMs })
        .catch(() => false)
    this.#rehearsed = undefined
    const isNoting = await note(true)
    const result = await rehearse()
    if (isNoting && result.ok) this.#rehearsed = object.chainId
    else await note(false)
    return result
  }

  /** Whether a plan rolls a version back whose entries may have their new form. False if the host does not respond. */
  async #mayHaveSwept({ reverse: [step] = [] }: HostPlan): Promise<boolean> {
    const metrics = step && (await this.stats())
    return metrics !== undefined && metrics.conversions?.find(each => each.version === step?.from)?.share !== 0
  }

  /** Sends the current list of members to the host, unless the list is unchanged since it was last sent. */
  sendMembers(): void {
    const members = this.#init.members?.()
    if (members === undefined || members === this.#sentMembers) return
    this.#sentMembers = members
    // The request fails only if the process has ended, and the next process gets the members at its start.
    this.#control
      .request('setMembers', members, { task: 'take the members', timeoutMs: noTimeoutMs })
      .catch(() => undefined)
  }

  forgetRuns(ids: readonly number[]): void {
    // Ignore errors. The request fails only if the process has exited, and then its runs of watched queries no longer exist.
    this.#control.request('forgetRuns', ids, { task: 'forget queries', timeoutMs: noTimeoutMs }).catch(() => undefined)
  }

  giveUp(): void {
    if (this.#preparedRevision !== undefined) this.building.delete(this.#preparedRevision)
    // Ignore errors. If the process has exited, the new state that it was building is already lost.
    this.#control
      .request('giveUp', undefined, { task: 'delete the new state', timeoutMs: hostCloseTimeoutMs })
      .catch(() => undefined)
  }

  /** See `HostRuntime.checkConfig`. @throws InstarError HostFailed */
  checkConfig(values: ConfigValues): Promise<string | undefined> {
    return this.#control.request('checkConfig', values, { task: 'check the configuration', timeoutMs: this.#openMs })
  }

  /** See `HostRuntime.unreadConfig`. @throws InstarError HostFailed */
  unreadConfig(values: ConfigValues): Promise<readonly string[]> {
    return this.#control.request('unreadConfig', values, { task: 'check the configuration', timeoutMs: this.#openMs })
  }

  /**
   * Writes recent changes into table files, so that the next process can open the state faster; see `HostRuntime.settle`. Never rejects.
   */
  async settle(): Promise<void> {
    // Ignore errors. The next process opens the state anyway, but takes longer.
    await this.#control
      .request('settle', undefined, { task: 'settle its state', timeoutMs: settleTimeoutMs })
      .catch(() => undefined)
  }

  /** Passes some entries of a copy of the state to the new code; see `TransformRehearsal.replay`. @throws InstarError */
  replayEntries(sample: StateSampleLimits, signal: AbortSignal): Promise<HostRequests['replayEntries']['answer']> {
    return this.#control.request('replayEntries', sample, {
      task: 'read the stored entries',
      timeoutMs: this.#openMs,
      restartsOnProgress: true,
      signal
    })
  }

  /**
   * Runs all transforms once, on a copy of the state; see `TransformRehearsal.run`.
   *
   * @throws InstarError TransformFailed, TransformTimeout, DiskFull, StateDamaged, Stopped
   */
  rehearse({ signal, onStage }: SwitchOptions, counts?: DataCountRequest): Promise<TransformRehearsalResult> {
    const { steps, limits } = this.#plan
    // The host enforces each transform's time limit itself. The timeout here is twice as long, to leave time for the author's checks and
    // for reading all entries. The count gets time for as long as it makes progress.
    const timeoutMs = Math.min(noTimeoutMs, this.#openMs + (2 * steps.length + 1) * limits.transformMs)
    return this.#control.request('rehearse', counts, {
      task: 'rehearse the transform',
      timeoutMs,
      late: 'TransformTimeout',
      ended: 'TransformFailed',
      signal,
      restartsOnProgress: true,
      onProgress: ({ stage, detail }) => onStage?.(stage, detail)
    })
  }

  /** See `TransformRehearsal.backfill`. @throws InstarError */
  backfill(signal: AbortSignal): Promise<number> {
    const timeoutMs = Math.min(noTimeoutMs, this.#openMs + 2 * this.#plan.limits.transformMs)
    return this.#control.request('backfill', undefined, { task: 'fill in values', timeoutMs, signal })
  }

  /** See `HostRuntime.listPreservedResults`. @throws InstarError HostFailed */
  listPreservedResults(version: number): Promise<readonly PreservedResult[]> {
    return this.#control.request('listPreservedResults', version, { task: 'list its methods', timeoutMs: this.#openMs })
  }

  /** Refuses new calls and waits for the running ones. @throws InstarError DrainTimeout if the host does not respond */
  drain(): Promise<{ readonly cut: number }> {
    const { drainMs } = this.#plan.limits
    return this.#control.request('drain', drainMs, {
      task: 'end its calls',
      timeoutMs: drainMs + responseTimeoutMs,
      late: 'DrainTimeout'
    })
  }

  /** Makes the host close the state, so that another process can open it. @throws InstarError HostFailed */
  close(): Promise<void> {
    return this.#control.request('close', undefined, { task: 'close its state', timeoutMs: hostCloseTimeoutMs })
  }

  stats(): Promise<HostMetrics | undefined> {
    // Ignore errors. If the host is too busy to respond, the status shows no measurements.
    return this.#control
      .request('stats', undefined, { task: 'measure itself', timeoutMs: responseTimeoutMs })
      .catch(() => undefined)
  }

  /** Deletes old states; see `HostRuntime.keepStates`. Resolves with undefined if the host does not respond. */
  keepStates(stay: readonly number[] | 'all'): Promise<readonly OldStateBackup[] | undefined> {
    // Ignore errors, because the next cleanup deletes any remaining old states.
    return this.#control
      .request('keepStates', stay, { task: 'delete old states', timeoutMs: keepStatesTimeoutMs })
      .catch(() => undefined)
  }

  /** Asks the process to exit, and kills it after a timeout. Resolves when the process has exited. */
  async end(): Promise<void> {
    // If the request fails, the process has already ended, or `kill` ends it.
    await this.#control
      .request('exit', undefined, { task: 'end', timeoutMs: hostCloseTimeoutMs })
      .catch(() => undefined)
    await this.kill()
  }

  /** Kills the process. Resolves when it has ended, so that another process can open the state. */
  kill(): Promise<void> {
    return this.#child.kill()
  }

  #createRequestClient(): HostRequestClient {
    const [init, child, redact] = [this.#init, this.#child, this.#redact]
    return new HostRequestClient({
      name: this.#name,
      send: message => child.send(message),
      events: {
        started: () => void (this.#hasStarted = true),
        built: revision => {
          this.building.delete(revision)
          init.onBuilt?.(revision)
        },
        building: progress => void this.building.set(progress.revision, progress),
        broken: failure => init.onBroken?.(fromHostFailure(redact(failure))),
        simulationFailed: failed => init.onSimulationFailed?.({ ...failed, cause: redact(failed.cause) }),
        unreadable: cause => init.onUnreadable?.(redact(cause)),
        callsEnded: tally => init.onCallsEnded?.(redact(tally)),
        stale: ids => init.onStale?.(ids === 'all' || Array.isArray(ids) ? ids : []),
        timers: revisions => init.onTimers?.(revisions),
        unconvertedCalls: revisions => init.onUnconvertedCalls?.(revisions),
        exception: report => {
          init.onException?.(redact(report), this.#plan)
          child.maybeHint(redact(report))
        },
        crashed: message => {
          child.crashMessage = redact(message)
        }
      }
    })
  }
}

/** Returns the indexes of the object, or undefined if it has no collections. */
function listObjectIndexes(facades: readonly FacadeDescription[]): FacadeDescription['indexes'] {
  return facades.find(each => each.role === 'object')?.indexes
}
