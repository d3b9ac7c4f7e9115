import { readFile } from 'node:fs/promises'
import {
  defined,
  messageOf,
  type CodeRef,
  type Effect,
  type ErrorCode,
  type Fact,
  type HostPlan,
  type InstarError,
  type MachineFacts,
  type Outcome,
  type ProbeOutcome,
  type ScheduleDecision,
  type ScheduleInputs
} from '@instar/core'
import type { Logger } from 'pino'
import type { BundleExchange, FetchProgress } from '../bundles/bundle-exchange.js'
import type { BundleStore } from '../bundles/bundle-store.js'
import type { Cleaner } from '../cleaning/cleaner.js'
import type { HostManager } from '../host/host-manager.js'
import type { RehearsalResult } from '../host/rehearsal.js'
import type { StageDetail } from '../host/switch-result.js'
import type { Announcements } from '../overlay/announcements.js'
import { evaluateSchedule } from '../schedule/evaluate-schedule.js'
import { ScheduleSandbox } from '../schedule/sandbox.js'
import { toOutcome, type StateRehearsals } from './state-rehearsals.js'

export interface PerformInit {
  readonly bundles: BundleStore
  readonly exchange: BundleExchange
  readonly providers: () => readonly string[]
  readonly searchProviders: () => void
  readonly host: HostManager
  /** Measures the disk and memory of this machine. Never rejects. */
  readonly measure: () => Promise<MachineFacts>
  readonly rehearse: (plans: readonly HostPlan[], signal: AbortSignal) => Promise<RehearsalResult>
  readonly cleaner: Cleaner
  readonly compactJournal: () => void
  readonly probe: (probe: Extract<Effect, { effect: 'probe' }>) => Promise<ProbeOutcome>
  readonly stateRehearsals: Pick<StateRehearsals, 'run'>
  readonly announcements: Pick<Announcements, 'announce' | 'forget'>
  readonly input: (fact: Fact) => void
  readonly log: Logger
  readonly wallMs: () => number
  readonly signal: AbortSignal
  readonly onStage: (version: number | undefined, detail: StageDetail) => void
  readonly onPause: (version: number | undefined, pauseMs: number) => void
}

export interface Performer {
  /** Starts an action that the core has decided on. When it is finished, `input` gets its result. */
  perform(effect: Effect): void
  readonly fetches: ReadonlyMap<string, FetchProgress>
}

/**
 * Carries out the actions (effects) that the core has decided on (§11). Every action can safely be repeated. If the peer is stopping,
 * results are dropped.
 */
export function createPerformer(init: PerformInit): Performer {
  const { input, log, signal } = init
  const fetches = new Map<string, FetchProgress>()
  /** The running actions that the core can cancel, by id. */
  const underWay = new Map<number, AbortController>()

  const done = (id: number, outcome: Outcome): void => {
    if (!signal.aborted) input({ fact: 'done', id, outcome })
  }

  async function cancellable<T>(id: number, work: (cancelled: AbortSignal) => Promise<T>): Promise<T> {
    const cancel = new AbortController()
    underWay.set(id, cancel)
    return work(cancel.signal).finally(() => underWay.delete(id))
  }

  const fetchBundle = async (id: number, bundle: string): Promise<void> => {
    init.cleaner.wanted(bundle)
    if (init.bundles.has(bundle)) {
      done(id, { of: 'fetchBundle', ok: true })
      return
    }
    try {
      await init.exchange.fetch(bundle, {
        providers: init.providers,
        search: init.searchProviders,
        signal,
        onProgress: progress => fetches.set(bundle, progress),
        onLiar: (peer, detail) => log.warn({ peer, bundle, detail }, 'a peer sent bytes that are not the bundle')
      })
      done(id, { of: 'fetchBundle', ok: true })
    } catch (thrown) {
      done(id, { of: 'fetchBundle', ok: false, cause: messageOf(thrown), transient: true })
    } finally {
      fetches.delete(bundle)
    }
  }

  const preflight = async (id: number, code: readonly CodeRef[]): Promise<void> => {
    for (const ref of code) {
      // If a bundle is damaged, the store moves it aside and reports it as lost. The core then fetches it again.
      await init.bundles.modulePath(ref).catch((thrown: unknown) => log.warn({ err: thrown }, 'a bundle is damaged'))
    }
    done(id, { of: 'preflight', ok: true, facts: await init.measure() })
  }

  const rehearse = async (id: number, plans: readonly HostPlan[], cancelled: AbortSignal): Promise<void> => {
    const result = await init.rehearse(plans, AbortSignal.any([signal, cancelled]))
    if (cancelled.aborted) return
    if (result.ok) {
      done(id, { of: 'rehearse', ok: true })
      return
    }
    const { error } = result
    done(id, { of: 'rehearse', ok: false, ...failureOf(error) })
  }

  const rehearseState = async (
    { id, version, plan, back, roundTrip }: Extract<Effect, { effect: 'rehearseState' }>,
    cancelled: AbortSignal
  ): Promise<void> => {
    const result = await init.stateRehearsals.run(
      version,
      { plan, ...defined({ back, roundTrip }) },
      AbortSignal.any([signal, cancelled])
    )
    if (!cancelled.aborted) done(id, toOutcome(result, init.wallMs()))
  }

  const switchHost = async (
    { id, plan, version }: Extract<Effect, { effect: 'switchHost' }>,
    cancelled: AbortSignal
  ): Promise<void> => {
    const result = await init.host.switchHost(plan, {
      // A stopping peer does not cancel the switch here, because `HostManager.stop` does so.
      signal: cancelled,
      onStage: (stage, detail) => {
        init.onStage(version, detail)
        if (!signal.aborted) input({ fact: 'switchStage', id, stage })
      }
    })
    init.onPause(version, result.timings.pauseMs)
    if (result.ok) {
      const building = [...result.building.keys()]
      done(id, { of: 'switchHost', ok: true, stateVersion: result.meta.current, building })
      // Report the old states after the switch result, because measuring their sizes is slow.
      const states = await init.host.keepStates('all')
      if (states !== undefined && !signal.aborted) input({ fact: 'oldStates', states })
      return
    }
    log.warn({ plan: plan.plan, stage: result.stage, err: result.error }, 'the host could not be switched')
    const { error, stage, restored } = result
    const stateVersion = result.stateVersion ?? result.meta?.current
    done(id, { of: 'switchHost', ok: false, stage, restored, stateVersion, ...failureOf(error) })
  }

  const sandbox = new ScheduleSandbox()
  const decide = async (code: CodeRef, inputs: ScheduleInputs): Promise<ScheduleDecision> =>
    sandbox.decide(await readFile(await init.bundles.modulePath(code), 'utf8'), inputs)

  const run = (effect: Effect, work: Promise<void>): void => {
    work.catch((thrown: unknown) => {
      // Expected failures are reported as results, so this error is a bug. End the process. Otherwise the core would wait for the result
      // for ever.
      log.fatal({ err: thrown, effect: effect.effect }, 'an effect failed because of a bug')
      throw thrown
    })
  }

  return {
    fetches,
    perform(effect) {
      switch (effect.effect) {
        case 'fetchBundle': {
          run(effect, fetchBundle(effect.id, effect.bundle))
          return
        }
        case 'preflight': {
          run(effect, preflight(effect.id, effect.code))
          return
        }
        case 'rehearse': {
          run(
            effect,
            cancellable(effect.id, cancelled => rehearse(effect.id, effect.plans, cancelled))
          )
          return
        }
        case 'rehearseState': {
          run(
            effect,
            cancellable(effect.id, cancelled => rehearseState(effect, cancelled))
          )
          return
        }
        case 'switchHost': {
          run(
            effect,
            cancellable(effect.id, cancelled => switchHost(effect, cancelled))
          )
          return
        }
        case 'cancelSwitch':
        case 'cancelRehearsal':
          underWay.get(effect.id)?.abort()
          return
        case 'evaluateSchedule': {
          run(
            effect,
            evaluateSchedule(effect.schedule.strategy, effect.inputs, decide).then(outcome => done(effect.id, outcome))
          )
          return
        }
        case 'probe': {
          run(
            effect,
            init.probe(effect).then(outcome => done(effect.id, outcome))
          )
          return
        }
        case 'clean': {
          init.compactJournal()
          run(
            effect,
            init.cleaner.clean(effect).then(() => done(effect.id, { of: 'clean', ok: true }))
          )
          return
        }
        case 'announce': {
          init.announcements.announce(effect.content)
          return
        }
        case 'forgetPeers': {
          void init.announcements.forget(effect.peers)
          return
        }
        case 'persist':
        case 'wake':
          // The engine performs these effects itself.
          return
      }
    }
  }
}

/** If the error names the version whose transform failed, returns that version. */
function stepOf({ detail }: InstarError): { readonly step?: number } {
  const { step } = detail
  return typeof step === 'number' ? { step } : {}
}

/**
 * Errors that are not the new version's fault, so other peers need no warning. Some resolve themselves: damaged bundles are fetched again,
 * and disk space may free up. The rest need this peer's operator.
 */
const transient: ReadonlySet<ErrorCode> = new Set([
  'DiskFull',
  'Stopped',
  'BundleUnavailable',
  'ProcessNotStarted',
  'StateDamaged',
  'DataDirectoryDamaged',
  'DataDirectoryInUse',
  'AccessDenied',
  'ConfigNeeded'
])

/** Describes a failed rehearsal or switch for the core. */
function failureOf(error: InstarError) {
  const { code, message } = error
  return { cause: message, transient: transient.has(code), needsConfig: code === 'ConfigNeeded', ...stepOf(error) }
}
