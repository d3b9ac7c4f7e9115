import {
  InstarError,
  invariant,
  listPlanModules,
  planLeavesStateUnchanged,
  messageOf,
  type HostPlan,
  type OldStateBackup,
  type StateMeta
} from '@instar/formats'
import type { ConfigValues } from './definition/config.js'
import { CallRunner } from './call/call-runner.js'
import { untrackedMonotonicMs } from './watch/clock-reads.js'
import { DeadlineScheduler } from './deadlines.js'
import { describeFacade } from './call/dispatch.js'
import { createUpgradingError } from './code/call-errors.js'
import { SerialCommandQueue } from './state/command-queue.js'
import { RequestEnvironment } from './call/request-environment.js'
import type { ServedVersionsConfig } from './code/served-version-registry.js'
import { withContractFallback } from './code/call-conversion.js'
import { ConfigResolver } from './code/config-resolver.js'
import { resolveHostLimits } from './default-limits.js'
import type {
  ConversionStatus,
  EncodedCallResult,
  FacadeDescription,
  HostCallRequest,
  HostRuntimeInit,
  HostRuntimeLimits,
  HostRuntimeStats,
  InPlaceSwitchResult,
  NextHost
} from './host-types.js'
import { createSinglePeerMembership, encodeNetworkMembers, MembershipSnapshot } from './members.js'
import { createHostStateComponents, type BackgroundWorkContext, type HostStateComponents } from './open-state.js'
import { applyHostPlanToState } from './open/apply-plan.js'
import {
  findDiskOrSystemError,
  flushLogToTables,
  openStateCopy,
  openStateDatabase,
  toStateBuildError,
  toStateDatabaseError
} from './state/database.js'
import {
  type LoadedCode,
  loadHostPlanCode,
  loadInPlaceCode,
  loadUpgradeStepCode,
  ModuleCache
} from './code/load-code.js'
import { putMetaRecord } from './state/meta.js'
import { toKeySpacePrefix } from './state/key-spaces.js'
import { startRollbackCompatibilityCheck } from './open/rollback-read-check.js'
import { estimateStateSizeBytes, listOldStatesWithSizes } from './state/state-sizes.js'
import { planIndexPreparation, planStatePreparation, UpgradeStatePreparation } from './build/state-preparation.js'
import { ProgramClient } from './call/program-client.js'
import { WrittenKeyLog } from './build/written-keys.js'
import { ConvertingDatabase } from './conversion/converting-database.js'
import { listPreservedResults, type PreservedResult } from './rehearse/preserved-results.js'
import { WriteLayer } from './state/write-layer.js'
import type { DeadLetterControl } from './outbox/dead-letter-queue.js'
import type { OutboxControl } from './outbox/queued-call.js'
import type { TimerControl } from './timers/timers.js'
import { planInPlaceSwitch } from './record/in-place-switch.js'
import { listStatesToSetAside } from './state/set-aside.js'
import { convertAnyVersionTimers } from './open/stored-calls.js'
import { maintainsListedIndexes } from './open/reconcile-collections.js'
import { findInPlaceCode } from './record/changes.js'

/**
 * Runs the object and its simulation objects. It contains no sockets and no code for talking to the parent process. Call `load`, then
 * `open`, any number of `call`s, `drain`, and `close`.
 */
export class HostRuntime {
  readonly #init: HostRuntimeInit
  readonly #limits: HostRuntimeLimits
  readonly #configs: ConfigResolver
  readonly #program: ProgramClient
  readonly #modules: ModuleCache
  readonly #calls: CallRunner
  readonly #deadlines: DeadlineScheduler
  readonly #lane = new SerialCommandQueue()
  readonly #backgroundWork: BackgroundWorkContext
  #plan: HostPlan
  #code: LoadedCode | undefined
  #serving: HostStateComponents | undefined
  #members: MembershipSnapshot
  #preparation: UpgradeStatePreparation | undefined
  #written: WrittenKeyLog | undefined
  #stopRollbackCheck: (() => void) | undefined
  #draining = false
  #closed = false

  /** Creates the runtime of one host process for one plan. It does no I/O before `load` and `open`. */
  constructor(given: HostRuntimeInit) {
    const init = { ...given, outgoing: withContractFallback(given.outgoing, () => this.#code) }
    const limits = { ...resolveHostLimits(init.plan), ...init.limits }
    const deadlines = init.deadlines ?? new DeadlineScheduler(untrackedMonotonicMs)
    this.#deadlines = deadlines
    this.#init = init
    this.#plan = init.plan
    this.#limits = limits
    this.#configs = new ConfigResolver(init.config)
    this.#program = new ProgramClient(init.plan.object.port)
    this.#modules = new ModuleCache(init.load)
    this.#members = new MembershipSnapshot(
      init.members ?? encodeNetworkMembers([createSinglePeerMembership(init.peer)])
    )
    const members = (): MembershipSnapshot => this.#members
    const requests = new RequestEnvironment({
      ...init,
      members,
      program: this.#program,
      configs: this.#configs,
      limits,
      deadlines
    })
    this.#calls = new CallRunner(requests, this.#lane, init.log)
    this.#backgroundWork = {
      lane: this.#lane,
      deadlines,
      limits,
      calls: () => this.#calls.startedCount,
      onProgress: progress => init.onBuilding?.(progress)
    }
  }

  /**
   * Imports and checks all code that the host plan names.
   * @throws InstarError BundleLoadFailed, whose message names the class, the version and the cause; or ConfigNeeded
   */
  async load(): Promise<void> {
    this.#code = await loadHostPlanCode(this.#plan, this.#modules.importOnce)
    this.#configs.assertValid(this.#code)
  }

  /**
   * Describes the configuration values that are missing or invalid for the loaded code. Returns `undefined` if the configuration is valid.
   */
  checkConfig(values: ConfigValues): string | undefined {
    return this.#code && new ConfigResolver(values).validateAll(this.#code)
  }

  /** Lists the unused keys of this configuration: the keys that no validator in the loaded code reads. */
  unreadConfig(values: ConfigValues): readonly string[] {
    return this.#code === undefined ? [] : new ConfigResolver(values).listUnusedKeys(this.#code)
  }

  /**
   * Opens the state and upgrades it to the version in the plan. If the process is killed midway, the next `open` continues from the stored
   * state (R13). Waits a few seconds if another process still has the state open, such as the previous host or the host of a killed peer.
   *
   * @throws InstarError StateDamaged, WrongNetwork, DataDirectoryInUse, DiskFull, TransformFailed, TransformTimeout, Stopped
   */
  async open(signal: AbortSignal): Promise<StateMeta> {
    const { stateDirectory: directory, openState, isCopy, now, onProgress } = this.#init
    const code = this.#code
    invariant(code !== undefined, 'a host loads its code before it opens its state')
    invariant(this.#serving === undefined && !this.#closed, 'a host opens its state once')
    const patience = { ms: this.#limits.lockedMsMax, signal }
    const openLevel = openState ?? (isCopy === true ? openStateCopy : () => openStateDatabase(directory, { patience }))
    const db = ConvertingDatabase.from(await openLevel(directory))
    try {
      onProgress({ stage: 'opened' })
      const meta = await applyHostPlanToState({
        ...this.#init,
        db,
        directory,
        plan: this.#plan,
        code,
        load: this.#modules.importOnce,
        isRehearsed: isCopy === true,
        signal,
        nowMs: now()
      })
      await this.#startServing(db, code, meta)
      return meta
    } catch (error) {
      await db.close()
      if (signal.aborted)
        throw new InstarError('Stopped', 'The host was stopped while it opened its state.', { cause: error })
      throw toStateDatabaseError(error, directory)
    }
  }

  /** Runs a call and returns the encoded result. @throws CallError */
  call(request: HostCallRequest): Promise<EncodedCallResult> {
    const serving = this.#openStateIfAccepting()
    if (serving === undefined) return Promise.reject(createUpgradingError('this host does not accept calls now'))
    if (request.watchId === undefined) return this.#calls.run(serving, request)
    return serving.watched.run(request.watchId, request, tracked => this.#calls.run(serving, tracked))
  }

  /** Stops tracking the query runs with these `watchId`s, so that `onStale` no longer reports them. */
  forgetRuns(ids: readonly number[]): void {
    this.#serving?.watched.forget(ids)
  }

  /**
   * Switches to another plan without starting a new process. Commands pause for one disk write. This works only if the plan needs no new
   * code and no new state. That is the case for a twin upgrade, for its rollback, and for the end of a trial (§8). Returns `undefined` if
   * the plan needs a new process (§10).
   */
  async takeOver(next: HostPlan): Promise<InPlaceSwitchResult | undefined> {
    const serving = this.#openStateIfAccepting()
    if (serving === undefined || !listPlanModules(next).every(ref => this.#modules.has(ref))) return undefined
    const { simulations, store, leftOvers, builds, sweeper, timers, storedCalls } = serving
    // Require a new process if this one can no longer write the state.
    if (store.broken) return undefined
    // A configuration change needs a new process, because modules may hold connections that were opened with the old configuration.
    if (next.configChanges !== this.#plan.configChanges) return undefined
    if (next.object.port !== this.#plan.object.port) return undefined
    // A change of the durability setting needs a new process, because an open store cannot change it.
    if (next.durability !== this.#plan.durability) return undefined
    const loaded = await loadHostPlanCode(next, this.#modules.importOnce)
    if (this.#configs.validateAll(loaded) !== undefined) return undefined
    const taken = await this.#lane.runExclusive(async () => {
      const begunMs = performance.now()
      // Give up if the host began to shut down while this job was queued. The peer may have stopped waiting and started another host
      // process.
      if (this.#draining) return undefined
      // Require a new process if the plan drops a version whose state is still being built. If this process continued, its background build
      // would keep running the dropped version's code (P1).
      if (builds.underWay.some(revision => !next.future.some(each => each.revision === revision))) return undefined
      const nextMeta = planInPlaceSwitch(next, simulations.meta, simulations.chain.building, this.#init.now())
      if (nextMeta === undefined || !maintainsListedIndexes(nextMeta, loaded)) return undefined
      const layer = new WriteLayer()
      await convertAnyVersionTimers(timers.table, layer, loaded, simulations.code)
      putMetaRecord(layer, { className: next.className, meta: nextMeta })
      await store.commitDurably(layer)
      simulations.serve(toServedCodeAndMeta(next, loaded, nextMeta))
      return { meta: nextMeta, pauseMs: performance.now() - begunMs }
    })
    if (taken === undefined) return undefined
    if (next.object.version !== this.#plan.object.version) this.noteWrites(false)
    this.#plan = next
    this.#code = loaded
    this.#calls.abortTimerFlows()
    this.#syncMembersTimer()
    this.#checkOldClassCanRead(serving, loaded)
    builds.start()
    leftOvers.clean()
    sweeper.start()
    timers.start()
    storedCalls.start()
    return taken
  }

  /**
   * Deletes the retained states of earlier versions in the background. Returns the remaining states, or `undefined` if the database is not
   * open.
   * @param stay the generation numbers that identify the states to keep
   */
  async keepStates(stay: readonly number[] | 'all'): Promise<readonly OldStateBackup[] | undefined> {
    const serving = this.#openStateIfAccepting()
    if (serving === undefined) return undefined
    const { db, store, simulations, leftOvers, sweeper } = serving
    await this.#lane.runExclusive(async () => {
      const { meta } = simulations
      const kept = meta.kept?.filter(each => stay === 'all' || stay.includes(each.generation))
      // Do not change the `meta` record while this host shuts down, because the next host process is about to read it.
      if (this.#draining || kept === undefined || kept.length === meta.kept?.length) return
      await simulations.storeMeta({ ...meta, kept }, store)
      leftOvers.clean()
      sweeper.start()
    })
    if (!leftOvers.isRunning && listStatesToSetAside(simulations.meta).length > 0) leftOvers.clean()
    return listOldStatesWithSizes(simulations.meta, spaces => estimateStateSizeBytes(db, spaces))
  }

  /**
   * Replaces the list of network members. Requests that start from now on see the new list.
   * @param encoded a result of `encodeNetworkMembers`
   */
  setMembers(encoded: string): void {
    this.#members = new MembershipSnapshot(encoded)
    this.#serving?.watched.invalidateMembers()
    this.#syncMembersTimer()
  }

  /** Returns the object's timers, or `undefined` if the host accepts no calls. The host never runs a timer by itself. */
  timers(): TimerControl | undefined {
    return this.#openStateIfAccepting()?.timers
  }

  /** Returns the object's outbox, or `undefined` if the host accepts no calls. */
  outbox(): OutboxControl | undefined {
    return this.#openStateIfAccepting()?.outbox
  }

  /** Returns the dead-letter queue. Returns `undefined` if the host accepts no calls. */
  deadLetters(): DeadLetterControl | undefined {
    return this.#openStateIfAccepting()?.outbox.deadLetters
  }

  /**
   * Resolves when all new states that twin upgrades need are built, and the host serves their versions. Also resolves when one of these
   * builds has failed.
   */
  built(): Promise<void> {
    return this.#serving?.builds.settled ?? Promise.resolve()
  }

  /**
   * Begins anew to note the keys that commands write, or stops that. Call it before a rehearsal copies the state. Returns whether the host
   * notes them.
   */
  noteWrites(isOn: boolean): boolean {
    const serving = isOn ? this.#openStateIfAccepting() : undefined
    this.#written?.stop()
    this.#written =
      serving && new WrittenKeyLog(serving.store, toKeySpacePrefix(serving.simulations.meta.spaces.object))
    return serving !== undefined
  }

  /**
   * Does the long work of the next switch while calls continue, which shortens its pause (§8). That is an entry-by-entry transform, a new
   * index, or the conversion of swept entries back to their old form. If a call changes an entry after the build, `close` converts that
   * entry later. Resolves immediately if there is nothing to prepare.
   *
   * @param signal aborting this signal discards the new state
   * @throws InstarError TransformFailed, BundleLoadFailed
   */
  async prepare({ plan: next, indexes, isRehearsed }: NextHost, signal: AbortSignal): Promise<void> {
    const serving = this.#openStateIfAccepting()
    if (serving === undefined) return
    await serving.sweeper.suspend()
    if (next.rollBack !== undefined) return this.#prepareRollback(serving, next, signal)
    const steps = next.steps.filter(each => each.from >= serving.simulations.meta.current)
    const step = planLeavesStateUnchanged({ steps }) ? steps.at(-1) : steps[0]
    if (step === undefined) return
    // A duplicate in a restored unique index must not fail the upgrade. The next host sets it aside.
    if (step.restoresCollections === true) return
    if (this.#preparation?.isFor(step) !== true) {
      const code =
        step.transform === 'entries' &&
        (this.#modules.has(step) || indexes !== undefined) &&
        (await loadUpgradeStepCode(step, this.#modules.importOnce))
      await this.#preparation?.abandon()
      const [{ meta }, { random }] = [serving.simulations, this.#init]
      const written = isRehearsed === true ? this.#written : undefined
      const work = code
        ? planStatePreparation(meta, step, { ...code, inPlace: findInPlaceCode(next, step, code) }, random, written)
        : planIndexPreparation(meta, planLeavesStateUnchanged({ steps }) ? (indexes ?? []) : [], random)
      this.#preparation =
        work && new UpgradeStatePreparation({ ...this.#init, ...this.#backgroundWork, ...serving, step, work })
    }
    const begun = this.#preparation
    if (begun === undefined) return
    const giveUp = (): void => void begun.abandon()
    signal.addEventListener('abort', giveUp, { once: true })
    if (signal.aborted) giveUp()
    try {
      await begun.ready
    } catch (error) {
      await begun.abandon()
      signal.throwIfAborted()
      const fault = findDiskOrSystemError(error)
      if (fault !== undefined) throw toStateBuildError(fault, this.#init.stateDirectory)
      const what = `The ${step.transform === 'none' ? 'upgrade' : 'transform'} to version ${step.to} of ${next.className} failed: ${messageOf(error)}.`
      throw new InstarError('TransformFailed', what, { cause: error })
    }
  }

  /** Resumes the background work that `prepare` and `settle` have suspended. Call it if the switch does not happen. */
  resumeAfterFailedSwitch(): void {
    this.#openStateIfAccepting()?.sweeper.resume()
  }

  /** Describes the derived upgrades whose entries do not all have their new form yet. */
  async describeConversions(): Promise<readonly ConversionStatus[]> {
    return (await this.#openStateIfAccepting()?.sweeper.describe()) ?? []
  }

  /** Resolves when no sweep is running, and no stored call is being converted. */
  async swept(): Promise<void> {
    await Promise.all([this.#serving?.sweeper.settled, this.#serving?.storedCalls.settled])
  }

  /**
   * Moves all entries from the database's log into its tables, so that the next process opens the state faster. Calls continue meanwhile. A
   * failure only makes the next start slower.
   */
  async settle(): Promise<void> {
    try {
      // Calls would otherwise wait for the sweep's compaction.
      await this.#serving?.sweeper.suspend()
      if (this.#serving !== undefined && !this.#closed) await flushLogToTables(this.#serving.db)
    } catch (error) {
      this.#init.log.warn(
        { err: error },
        'the log of the state could not be written to tables; the next host replays it'
      )
    }
  }

  /**
   * Prepares this host for shutdown. New calls fail with `Upgrading`. Running calls may finish until the deadline, after which they also
   * fail with `Upgrading`. Calls that are waiting for other peers are warned through `ctx.signal`. The next host sends any calls left in
   * the outbox.
   */
  async drain(deadlineMs: number): Promise<{ readonly cut: number }> {
    this.#draining = true
    // Stop sending. The next host sends the calls that are left in the outbox.
    this.#serving?.outbox.stop()
    this.#calls.notifyStop()
    const built = this.#serving?.builds.stop()
    let cut = 0
    const deadline = this.#deadlines.add(deadlineMs, () => {
      cut += this.#calls.abortAll()
    })
    await this.#calls.settled(this.#serving)
    await built
    deadline.cancel()
    return { cut }
  }

  /**
   * Aborts all running calls and closes the state.
   *
   * @param onWritten called after the last write, so that the next process can start opening the database early. Closing takes another 0.1
   *   seconds per gigabyte.
   */
  async close(onWritten?: () => void): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    this.#stopRollbackCheck?.()
    this.#serving?.outbox.stop()
    const built = this.#serving?.builds.stop()
    const swept = this.#serving?.sweeper.suspend()
    const converted = this.#serving?.storedCalls.stop()
    const cleaned = swept?.then(() => this.#serving?.leftOvers.stop())
    this.#calls.abortAll()
    await this.#calls.settled(this.#serving)
    await Promise.all([built, converted, cleaned])
    await this.#preparation?.finish()
    this.#deadlines.stop()
    this.#program.close()
    onWritten?.()
    await this.#serving?.db.close()
  }

  /** Describes each version that this host serves, and the object or simulation object that serves it. */
  describe(): readonly FacadeDescription[] {
    const code = this.#code
    return code === undefined ? [] : [code.object, ...code.past, ...code.future].map(describeFacade)
  }

  /** Lists the methods whose results the step to `version` must preserve. The list is empty unless that step is one pure conversion. */
  listPreservedResults(version: number): readonly PreservedResult[] {
    const { derived, earlier } = this.#code?.steps.get(version) ?? {}
    return derived === undefined || earlier !== undefined ? [] : listPreservedResults(derived)
  }

  /** Returns the host's counters since its start, and its current load. */
  stats(): HostRuntimeStats {
    return {
      ...this.#calls.stats(),
      withdrawn: this.#serving?.simulations.chain.withdrawn.size ?? 0,
      building: this.#serving?.builds.building ?? [],
      cleaning: this.#serving?.leftOvers.isRunning ?? false,
      sessions: this.#serving?.sessions.size ?? 0,
      commits: this.#serving?.store.commits ?? 0,
      outbox: this.#serving?.outbox.stats ?? { waiting: 0, delivered: 0, refused: 0, givenUp: 0 }
    }
  }

  /** Returns the open state, or `undefined` if it is not open yet, or the host is draining or closed. */
  #openStateIfAccepting(): HostStateComponents | undefined {
    return this.#draining || this.#closed ? undefined : this.#serving
  }

  async #prepareRollback(
    { simulations, sweeper }: HostStateComponents,
    next: HostPlan,
    signal: AbortSignal
  ): Promise<void> {
    const step = next.reverse?.find(each => each.from === simulations.meta.current)
    if (step === undefined) return
    const upgrade = { ...step, version: step.from }
    const code = await loadInPlaceCode(upgrade, this.#modules.importOnce)
    try {
      if (code !== undefined) await sweeper.rewind({ ...upgrade, code }, signal)
    } catch (error) {
      const fault = findDiskOrSystemError(error)
      throw fault === undefined ? error : toStateBuildError(fault, this.#init.stateDirectory)
    }
  }

  #syncMembersTimer(): void {
    if (!this.#members.isKnown) return
    const membersHook = this.#code?.object.onMembersChanged
    const watched = membersHook && {
      method: membersHook.method,
      hash: this.#members.hashMembers(membersHook.classNames)
    }
    this.#openStateIfAccepting()?.timers.syncMembersTimer(watched)
  }

  /** Creates the components that use the open database, such as the outbox and the timers, and starts their background work. */
  async #startServing(db: ConvertingDatabase, code: LoadedCode, meta: StateMeta): Promise<void> {
    const isPreparing = (space: string): boolean => this.#preparation?.isBuilding(space) === true
    this.#serving = await createHostStateComponents(
      db,
      toServedCodeAndMeta(this.#plan, code, meta),
      this.#init,
      this.#backgroundWork,
      isPreparing
    )
    const { store, builds, outbox, timers, leftOvers, sweeper, storedCalls } = this.#serving
    this.#checkOldClassCanRead(this.#serving, code)
    builds.start()
    if (this.#init.isCopy === true) return
    const layer = new WriteLayer()
    await convertAnyVersionTimers(timers.table, layer, code)
    if (layer.entries.size > 0) await store.commitDurably(layer)
    outbox.start()
    timers.start()
    storedCalls.start()
    this.#syncMembersTimer()
    leftOvers.clean()
    sweeper.start()
  }

  /**
   * Checks that the old class can read what the new class writes during the trial (§8). This applies to patches and extensions, whose
   * rollback reuses the current state.
   */
  #checkOldClassCanRead({ store, simulations: { meta } }: HostStateComponents, { readByOld }: LoadedCode): void {
    this.#stopRollbackCheck?.()
    this.#stopRollbackCheck = undefined
    const { object, rollback } = this.#plan
    if (readByOld === undefined || rollback?.by !== 'exact') return
    this.#stopRollbackCheck = startRollbackCompatibilityCheck({
      store,
      prefix: toKeySpacePrefix(meta.spaces.object),
      readEntry: readByOld,
      onUnreadable: (entry, error) => {
        const cause = `version ${object.version} has written the entry ${entry}, which version ${rollback.object.version} cannot read: ${error}`
        this.#init.log.warn({ class: this.#plan.className, version: object.version }, cause)
        this.#init.onUnreadable?.(cause)
      }
    })
  }
}

/** Combines the code and the `meta` record that this host serves. `onTrial` is true if the plan still allows a rollback. */
function toServedCodeAndMeta(plan: HostPlan, code: LoadedCode, meta: StateMeta): ServedVersionsConfig {
  return { code, className: plan.className, meta, onTrial: plan.rollback !== undefined }
}
