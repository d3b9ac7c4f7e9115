import { CallError, type FailedCall, messageOf, omitUndefined, type StateMeta } from '@instar/formats'
import type { SimulationObjectFailure } from '../host-types.js'
import type { LoadedCode } from './load-code.js'
import { putMetaRecord } from '../state/meta.js'
import { markStatesWithUniqueWrites } from '../state/set-aside.js'
import { WriteLayer } from '../state/write-layer.js'
import type { StateStore } from '../state/store.js'
import { buildFacadeChain, listSimulationAndDependents, type FacadeChain } from './chain.js'
import { exceptionChannel, formatFacadeName, isCallError } from './call-errors.js'
import type { Facade, FacadeCode } from './facade.js'

export interface ServedVersionRegistryInit {
  readonly code: LoadedCode
  readonly className: string
  readonly meta: StateMeta
  /**
   * True while the peer can still roll back its last upgrade. During this time, failures of new code must not harm callers of the old
   * version (P2).
   */
  readonly onTrial: boolean
  readonly onFailed: (failed: SimulationObjectFailure) => void
  /** Called after each change of the `meta` record. */
  readonly onChange: (hasChangedVersions: boolean) => void
}

export type ServedVersionsConfig = Pick<ServedVersionRegistryInit, 'code' | 'className' | 'meta' | 'onTrial'>

/** The versions that remain after some simulation objects have failed. */
export interface VersionsAfterFailures {
  readonly meta: StateMeta
  readonly chain: FacadeChain
}

/**
 * Decides which versions this host serves. If a future simulation object fails during a request, the host stops serving its version (§7).
 *
 * The failed simulation object's state is then stale, and a restarted host must not use it. So the same request removes that state from the
 * `meta` record, which lists the states in use.
 */
export class ServedVersionRegistry {
  readonly #init: ServedVersionRegistryInit
  #served: ServedVersionsConfig
  #meta: StateMeta
  #chain: FacadeChain

  constructor(init: ServedVersionRegistryInit) {
    this.#init = init
    this.#served = init
    this.#meta = init.meta
    this.#chain = buildFacadeChain(init.code, init.meta)
    for (const [revision, { role, cause }] of this.#chain.withdrawn)
      this.#init.onFailed({ revision, role, cause, kind: 'earlier' })
  }

  get chain(): FacadeChain {
    return this.#chain
  }

  get meta(): StateMeta {
    return this.#meta
  }

  get className(): string {
    return this.#served.className
  }

  get isOnTrial(): boolean {
    return this.#served.onTrial
  }

  get code(): LoadedCode {
    return this.#served.code
  }

  /** Changes which versions are served. Call this while no command runs, and only after the `meta` record has been written to the database. */
  serve(served: ServedVersionsConfig): void {
    this.#served = served
    this.#meta = served.meta
    this.#chain = buildFacadeChain(served.code, served.meta)
    this.#init.onChange(true)
  }

  /**
   * Starts to serve a version whose simulation object has finished building its state. Call this while no command runs, and only after the
   * `meta` record has been written to the database.
   */
  complete(meta: StateMeta): void {
    this.serve({ ...this.#served, meta })
  }

  /**
   * Marks the states of the future simulation objects up to version `revision` as impossible to rebuild. The mark is added to a command's
   * write batch. Such a state can be rebuilt from the running object's state only until its version runs a command, which can write data
   * that exists nowhere else.
   */
  noteCommand(revision: number, layer: WriteLayer): void {
    if (revision <= this.#meta.revision) return
    for (const [each, space] of Object.entries(this.#meta.spaces.future)) {
      if (Number(each) > revision || this.#meta.unique?.[space] !== undefined) continue
      this.#meta = markStatesWithUniqueWrites(this.#meta, [space], Number(each))
      putMetaRecord(layer, { className: this.className, meta: this.#meta })
    }
  }

  /**
   * Stores an updated `meta` record, together with the writes in `layer`. The update must not affect which versions are served. Call this
   * while no command runs.
   */
  async storeMeta(meta: StateMeta, store: StateStore, layer = new WriteLayer()): Promise<void> {
    putMetaRecord(layer, { className: this.className, meta })
    await store.commitDurably(layer)
    this.#meta = meta
    this.#init.onChange(false)
  }

  /**
   * Whether the host keeps using a simulation object after a failure. If so, the command that caused the failure must have no effect (R8).
   *
   * The host keeps a past simulation object, because its state cannot be rebuilt. For a program, this applies only during the trial. After
   * the trial no rollback is possible, and nothing else can undo a command that the program has run.
   */
  staysInService({ facade }: SimulationFailure): boolean {
    return facade.role === 'past' && (this.#served.onTrial || !this.code.object.isProgram)
  }

  /**
   * Returns the error for a command that was aborted because a simulation object failed. Use it only if the host keeps using that
   * simulation object. Clients, outboxes and timers retry on this error, and health checks do not count it as a failure. The message omits
   * the cause, which can quote secrets.
   */
  createRetryableError({ facade }: SimulationFailure): CallError {
    const message = `${formatFacadeName(facade)} failed, so the command has no effect: try again, or ask the peer's operator to run instar status`
    // Set a `reason` only after the trial, because a `reason` stops the HTTP gateway from retrying. During the trial, a retry may still
    // succeed, because the peer may soon roll back.
    const reason = this.#served.onTrial ? undefined : 'a simulation object failed'
    return new CallError('Upgrading', { message, retryAfterMs: 1000, ...omitUndefined({ reason }) })
  }

  computeRemaining(failures: readonly SimulationFailure[]): VersionsAfterFailures {
    const withdrawn = { past: { ...this.#meta.withdrawn?.past }, future: { ...this.#meta.withdrawn?.future } }
    const spaces = { past: { ...this.#meta.spaces.past }, future: { ...this.#meta.spaces.future } }
    for (const { facade, cause } of failures) {
      if (facade.role === 'object') continue
      for (const each of listSimulationAndDependents(
        this.#served.code,
        facade.role,
        findContractVersionToStopServing(facade)
      )) {
        if (!(each.revision in withdrawn[facade.role])) withdrawn[facade.role][each.revision] = cause
        // oxlint-disable-next-line typescript/no-dynamic-delete -- a copy of a record by revision
        delete spaces[facade.role][each.revision]
      }
    }
    const meta = { ...this.#meta, withdrawn, spaces: { ...this.#meta.spaces, ...spaces } }
    return { meta, chain: buildFacadeChain(this.#served.code, meta) }
  }

  /** Stops serving the versions that have failed. Also adds the updated list of states (the `meta` record) to the write batch `layer`. */
  adopt(remaining: VersionsAfterFailures, layer: WriteLayer): void {
    const before = this.#chain
    this.#meta = remaining.meta
    this.#chain = remaining.chain
    this.#init.onChange(true)
    for (const [revision, facade] of before.facades) {
      if (remaining.chain.facades.has(revision)) continue
      for (const key of layer.entries.keys()) if (key.startsWith(facade.prefix)) layer.entries.delete(key)
    }
    putMetaRecord(layer, { className: this.#served.className, meta: remaining.meta })
  }

  /**
   * Reports failed simulation objects to the peer. If the host keeps using them, call this immediately. If the host stops using them, call
   * this only after the database has stored that decision.
   */
  reportFailures(failures: readonly SimulationFailure[]): void {
    for (const failure of failures) {
      const { facade, cause } = failure
      if (facade.role === 'object') continue
      // If the host has stopped serving an old version, all calls to that version are affected. So do not attribute the failure to the one
      // call that triggered it (`by`).
      const by = facade.role === 'past' && !this.staysInService(failure) ? undefined : failure.by
      const kind = failure.lacksEquivalent ? ('opaque' as const) : undefined
      this.#init.onFailed({
        revision: findContractVersionToStopServing(facade),
        role: facade.role,
        cause,
        ...omitUndefined({ by, kind })
      })
    }
  }
}

/** The failure of a simulation object in a request (§7). */
export interface SimulationFailure {
  readonly facade: FacadeCode
  readonly cause: string
  /**
   * True if the simulation object is not at fault. It could not mirror a command, because the neighbouring version's shadow method returned
   * `opaque` and so did not describe the command's effect.
   */
  readonly lacksEquivalent: boolean
  /** True if the failure has interrupted the request, which must then run again without this simulation object. */
  readonly needsRerun: boolean
  readonly by?: FailedCall
}

/** Thrown when a simulation object has failed and the request must run again without it. */
export class AttemptFailed extends Error {
  override readonly name = 'AttemptFailed'

  constructor(readonly failure: SimulationFailure) {
    super(failure.cause)
  }
}

/** Publishes an error that a simulation object has thrown on the diagnostics channel `exceptionChannel`. Returns a record of the failure. */
export function createSimulationFailure(
  facade: FacadeCode,
  what: string,
  thrown: unknown,
  needsRerun = false
): SimulationFailure {
  exceptionChannel.publish(thrown)
  const why = isCallError(thrown) ? thrown.detail.message : messageOf(thrown)
  return {
    facade,
    cause: `${formatFacadeName(facade)} failed in ${what}: ${why}`.slice(0, 500),
    lacksEquivalent: false,
    needsRerun
  }
}

/**
 * Returns the failure record for a simulation object that cannot mirror a command, because the command could not be translated for it.
 *
 * @param by the neighbouring version whose shadow method could not express the command as calls of its own contract
 */
export function createUnmirrorableCommandFailure(facade: Facade, by: Facade, method: string): SimulationFailure {
  const cause = `${formatFacadeName(facade)} cannot follow ${method}: ${formatFacadeName(by)} has no equivalent call for it`
  return { facade, cause, lacksEquivalent: true, needsRerun: false }
}

/**
 * Returns the contract version that the host must stop serving if this code fails. Usually that is the version that the code serves. If an
 * interceptor fails, the host stops serving only the future version.
 */
export function findContractVersionToStopServing(facade: FacadeCode): number {
  return facade.interceptorRevision ?? facade.revision
}
