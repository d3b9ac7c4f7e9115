import { readFile } from 'node:fs/promises'
import type {
  CoreEvent,
  DatabaseCheckOutcome,
  Effect,
  EffectOutcome,
  MachineMeasurement,
  ProbeOutcome,
  ProgramCheckOutcome
} from '@instar/core'
import {
  type AnnouncementContent,
  type CodeRef,
  createFailureReason,
  type ErrorCode,
  errorToReason,
  type HostPlan,
  type InstarError,
  messageOf,
  omitUndefined,
  type Program,
  type ScheduleDecision,
  type ScheduleInputs
} from '@instar/formats'
import {
  isKilledProcessError,
  listConversionModules,
  toDriverError,
  type Driver,
  type SwitchStageDetail
} from '@instar/driver'
import type { AnnouncementService, BundleExchange, BundleFetchProgress } from '@instar/network'
import type { BundleStore } from '@instar/network/store'
import { evaluateSchedule } from '@instar/scheduler/evaluate-schedule'
import type { Logger } from 'pino'
import type { DiskCleaner } from '../storage/cleaner.js'
import { ScheduleSandbox } from './schedule/sandbox.js'
import { toRehearsalOutcome, type StateRehearsalCoordinator } from './state-rehearsals.js'

export interface EffectRunnerInit {
  readonly bundles: BundleStore
  readonly exchange: BundleExchange
  readonly providers: (bundle: string) => readonly string[]
  readonly searchProviders: (bundle: string) => void
  readonly driver: Driver
  /** Measures the disk and memory of this machine. Never rejects. */
  readonly measure: () => Promise<MachineMeasurement>
  readonly cleaner: DiskCleaner
  /**
   * Returns a description of the problem if something other than the peer has changed the service's data or Instar's own files. While such
   * a problem exists, failures are not blamed on the version.
   */
  readonly machineProblem: () => string | undefined
  readonly compactJournal: () => void
  readonly probe: (probe: Extract<Effect, { effect: 'probe' }>) => Promise<ProbeOutcome>
  readonly checkProgram: (effect: Extract<Effect, { effect: 'checkProgram' }>) => Promise<ProgramCheckOutcome>
  readonly checkDatabases: (program: Pick<Program, 'volumes'>) => Promise<DatabaseCheckOutcome>
  readonly stateRehearsals: Pick<StateRehearsalCoordinator, 'run'>
  readonly announcements: Pick<AnnouncementService, 'announce' | 'deleteStored'>
  /** Adds this peer's timeline (its steps in the latest roll-out, with their times) to its announcement. */
  readonly withSteps: (content: AnnouncementContent) => AnnouncementContent
  readonly input: (fact: CoreEvent) => void
  readonly log: Logger
  readonly wallMs: () => number
  readonly signal: AbortSignal
  readonly onStage: (version: number | undefined, detail: SwitchStageDetail) => void
  readonly onPause: (version: number | undefined, pauseMs: number) => void
}

/** Carries out the effects that the core has decided on (§11). Every effect is idempotent. If the peer is stopping, results are dropped. */
export class EffectRunner {
  readonly #init: EffectRunnerInit
  /** The running actions that the core can cancel, by id. */
  readonly #inFlight = new Map<number, AbortController>()
  readonly #sandbox = new ScheduleSandbox()

  constructor(init: EffectRunnerInit) {
    this.#init = init
  }

  get fetches(): ReadonlyMap<string, BundleFetchProgress> {
    return this.#init.exchange.progress()
  }

  /** Starts an action that the core has decided on. When the action has finished, its result is passed to the core through `input`. */
  perform(effect: Effect): void {
    this.#start(effect)?.catch((thrown: unknown) => {
      // This error is a bug, because expected failures are reported as results. End the process, or the core would wait for the result for
      // ever.
      this.#init.log.fatal({ err: thrown, effect: effect.effect }, 'an effect failed because of a bug')
      throw thrown
    })
  }

  /** Returns undefined for an effect that has no result. */
  #start(effect: Effect): Promise<void> | undefined {
    const { probe, compactJournal, cleaner, announcements } = this.#init
    switch (effect.effect) {
      case 'fetchBundle':
        return this.#fetchBundle(effect.id, effect.bundle)
      case 'preflight':
        return this.#preflight(effect.id, effect.code)
      case 'rehearse':
        return this.#runCancellable(effect.id, cancelled => this.#rehearse(effect.id, effect.plans, cancelled))
      case 'rehearseState':
        return this.#runCancellable(effect.id, cancelled => this.#rehearseState(effect, cancelled))
      case 'switchHost':
        return this.#runCancellable(effect.id, cancelled => this.#switchHost(effect, cancelled))
      case 'cancelSwitch':
      case 'cancelRehearsal':
        this.#inFlight.get(effect.id)?.abort()
        return undefined
      case 'evaluateSchedule':
        return evaluateSchedule(effect.schedule.strategy, effect.inputs, this.#decide).then(outcome =>
          this.#reportOutcome(effect.id, outcome)
        )
      case 'probe':
        return probe(effect).then(outcome => this.#reportOutcome(effect.id, outcome))
      case 'checkProgram':
        return this.#init.checkProgram(effect).then(outcome => this.#reportOutcome(effect.id, outcome))
      case 'checkDatabases':
        return this.#checkDatabases(effect)
      case 'clean':
        compactJournal()
        return cleaner.clean(effect).then(() => this.#reportOutcome(effect.id, { of: 'clean', ok: true }))
      case 'announce':
        announcements.announce(this.#init.withSteps(effect.content))
        return undefined
      case 'forgetPeers':
        void announcements.deleteStored(effect.peers)
        return undefined
      case 'updateInstar':
        // Nothing to do here: the updater of Instar listens for this effect and carries it out.
        return undefined
      case 'persist':
      case 'wake':
        // The engine performs these effects itself.
        return undefined
    }
  }

  #reportOutcome(id: number, outcome: EffectOutcome): void {
    if (!this.#init.signal.aborted) this.#init.input({ fact: 'done', id, outcome })
  }

  async #runCancellable<T>(id: number, work: (cancelled: AbortSignal) => Promise<T>): Promise<T> {
    const cancel = new AbortController()
    this.#inFlight.set(id, cancel)
    return work(cancel.signal).finally(() => this.#inFlight.delete(id))
  }

  async #checkDatabases(effect: Extract<Effect, { effect: 'checkDatabases' }>): Promise<void> {
    if (effect.stopsProgram)
      await this.#init.driver.stopService('the peer has stopped the program, because its database does not answer')
    this.#reportOutcome(effect.id, await this.#init.checkDatabases(effect))
  }

  async #fetchBundle(id: number, bundle: string): Promise<void> {
    const { cleaner, bundles, exchange, providers, searchProviders, signal } = this.#init
    cleaner.markBundleNeeded(bundle)
    if (await bundles.rediscover(bundle)) {
      this.#reportOutcome(id, { of: 'fetchBundle', ok: true })
      return
    }
    // Abort a download that has stalled. The core then announces that this peer's upgrade is blocked, and starts a new download if the
    // bundle is still needed.
    const stall = new AbortController()
    const watch = setInterval(() => {
      const progress = exchange.progress().get(bundle)
      if (progress?.isStalled === true) stall.abort(new Error(progress.reason))
    }, 1000)
    try {
      await exchange.fetch(bundle, {
        providers: () => providers(bundle),
        search: () => searchProviders(bundle),
        signal: AbortSignal.any([signal, stall.signal])
      })
      this.#reportOutcome(id, { of: 'fetchBundle', ok: true })
    } catch (thrown) {
      const isStalled = stall.signal.aborted
      const cause = createFailureReason('notFetched', messageOf(isStalled ? stall.signal.reason : thrown))
      this.#reportOutcome(id, { of: 'fetchBundle', ok: false, cause, transient: true, isStalled })
    } finally {
      clearInterval(watch)
    }
  }

  async #preflight(id: number, code: readonly CodeRef[]): Promise<void> {
    for (const ref of code) {
      // If a bundle is damaged, the store moves it aside and reports it as lost. The core then fetches it again.
      await this.#init.bundles
        .modulePath(ref)
        .catch((thrown: unknown) => this.#init.log.warn({ err: thrown }, 'a bundle is damaged'))
    }
    this.#reportOutcome(id, { of: 'preflight', ok: true, facts: await this.#init.measure() })
  }

  async #rehearse(id: number, plans: readonly HostPlan[], cancelled: AbortSignal): Promise<void> {
    // If something other than the peer has changed its files, a failed rehearsal is not the version's fault. Check for such changes before
    // the rehearsal as well as after it, because the files may be restored before the second check.
    const problem = this.#init.machineProblem()
    const signal = AbortSignal.any([this.#init.signal, cancelled])
    try {
      const facts = await this.#init.driver.rehearse(plans, signal)
      if (!cancelled.aborted) this.#reportOutcome(id, { of: 'rehearse', ok: true, ...facts })
    } catch (thrown) {
      const failure = classifyFailure(toDriverError(thrown, signal), this.#init.machineProblem() ?? problem)
      if (!cancelled.aborted) this.#reportOutcome(id, { of: 'rehearse', ok: false, ...failure })
    }
  }

  async #rehearseState(
    {
      id,
      version,
      plan,
      back,
      roundTrip,
      replays,
      isRepair,
      counts,
      isSample,
      skipsEntries
    }: Extract<Effect, { effect: 'rehearseState' }>,
    cancelled: AbortSignal
  ): Promise<void> {
    const result = await this.#init.stateRehearsals.run(
      version,
      { plan, ...omitUndefined({ back, roundTrip, replays, isRepair, counts, isSample, skipsEntries }) },
      AbortSignal.any([this.#init.signal, cancelled])
    )
    if (!cancelled.aborted) this.#reportOutcome(id, toRehearsalOutcome(result, this.#init.wallMs()))
  }

  async #switchHost(
    { id, plan, version }: Extract<Effect, { effect: 'switchHost' }>,
    cancelled: AbortSignal
  ): Promise<void> {
    const { driver, onStage, onPause, signal, input, log } = this.#init
    const problem = this.#init.machineProblem()
    const result = await driver.switchTo(plan, {
      // Pass only `cancelled`, and not the peer's stop signal. When the peer stops, `Driver.stop` cancels the switch.
      signal: cancelled,
      onStage: (stage, detail) => {
        onStage(version, detail)
        const { awaitsTransfers, writesOutside } = detail
        if (!signal.aborted)
          input({ fact: 'switchStage', id, stage, ...omitUndefined({ awaitsTransfers, writesOutside }) })
      }
    })
    onPause(version, result.timings.pauseMs)
    if (result.ok) {
      const building = [...result.building.keys()]
      this.#reportOutcome(id, {
        of: 'switchHost',
        ok: true,
        stateVersion: result.meta.current,
        steps: result.meta.steps,
        conversions: listConversionModules(result.meta),
        ...(result.isMigrating && { isMigrating: true }),
        ...(result.writesOutside && { writesOutside: true }),
        building
      })
      // Report the result of the switch first, and the retained old states only afterwards, because measuring their sizes is slow.
      const states = await driver.keepStates('all')
      if (states !== undefined && !signal.aborted) input({ fact: 'oldStates', states })
      return
    }
    log.warn({ plan: plan.plan, stage: result.stage, err: result.error }, 'the host could not be switched')
    const { error, stage, restored } = result
    const stateVersion = result.stateVersion ?? result.meta?.current
    this.#reportOutcome(id, {
      of: 'switchHost',
      ok: false,
      stage,
      restored,
      stateVersion,
      steps: result.steps ?? result.meta?.steps,
      ...classifyFailure(error, this.#init.machineProblem() ?? problem)
    })
  }

  readonly #decide = async (code: CodeRef, inputs: ScheduleInputs): Promise<ScheduleDecision> =>
    this.#sandbox.decide(await readFile(await this.#init.bundles.modulePath(code), 'utf8'), inputs)
}

/**
 * The codes of errors that are not the new version's fault. This peer does not warn other peers about the version after such an error. Some
 * of these errors go away by themselves: damaged bundles are fetched again, and disk space may free up. This peer's operator must fix the
 * others.
 */
const transientErrorCodes: ReadonlySet<ErrorCode> = new Set([
  'DiskFull',
  'Stopped',
  'BundleUnavailable',
  'ProcessNotStarted',
  'StateDamaged',
  'DataDirectoryDamaged',
  'DataDirectoryInUse',
  'AccessDenied',
  'DatabaseFailed',
  'ConfigNeeded'
])

/** Describes a failed rehearsal or switch for the core. */
function classifyFailure(error: InstarError, machineProblem: string | undefined) {
  if (machineProblem !== undefined) return { cause: createFailureReason('machine', machineProblem), transient: true }
  const { code, detail } = error
  return {
    cause: errorToReason(error),
    wasKilled: isKilledProcessError(error),
    programFailed: detail['programFailed'] === true,
    transient: transientErrorCodes.has(code),
    ...(code === 'DatabaseFailed' && { databaseFailed: true, restoreFailed: detail['restoreFailed'] === true }),
    needsConfig: code === 'ConfigNeeded',
    // In an upgrade across several versions, `step` is the version whose transform failed.
    ...(typeof detail['step'] === 'number' && { step: detail['step'] })
  }
}
