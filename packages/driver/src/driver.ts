import type { DetectedCodeFeatures, Effect, ProbeOutcome } from '@instar/core'
import type { FailedCall, HostPlan, OldStateBackup, StateMeta } from '@instar/formats'
import type { CallHeader, Cancellation } from '@instar/rpc'
import type { ConfigValues } from '@instar/simulator-runtime'
import type { FacadeDescription } from '@instar/simulator-runtime/peer'
import type { StateRehearsalRequest, StateRehearsalResult } from './state-rehearsal.js'
import type { SwitchOptions, SwitchResult } from './switch.js'

/**
 * Runs the service of one peer by carrying out the effects that the core requests (§10). One driver runs classes, and one runs programs.
 * Both store the state's metadata in the same format, so `loadStateVersion` works before the peer knows which driver it needs. A driver
 * reports an unexpected exit as a {@link ServiceExit}.
 */
export interface Driver extends ServiceCallTarget {
  /**
   * Loads the code that these host plans specify in isolation from the service, and runs that code on an empty state (§2). Calls to the
   * running service are not affected.
   * @throws InstarError
   */
  rehearse(plans: readonly HostPlan[], signal: AbortSignal): Promise<DetectedCodeFeatures>
  /** Tries an upgrade on a copy of the real state, while the service keeps running. Never rejects. */
  rehearseState(rehearsal: StateRehearsalRequest): Promise<StateRehearsalResult>
  /**
   * Switches the service to the code and versions that this host plan specifies. If the switch fails, the service runs the previous plan
   * again (P2). Only one switch may run at a time.
   */
  switchTo(plan: HostPlan, options?: SwitchOptions): Promise<SwitchResult>
  /** Runs a health probe. Never rejects. */
  probe(probe: ProbeEffect, signal: AbortSignal): Promise<ProbeOutcome>
  /**
   * Deletes the backups of earlier versions' states, except those whose generation numbers are in `stay`. Returns the remaining backups, or
   * undefined if the service is down.
   * @param isAsked true if the operator has requested the cleanup. The copies that only speed up the next release are then deleted too.
   */
  keepStates(stay: readonly number[] | 'all', isAsked?: boolean): Promise<readonly OldStateBackup[] | undefined>
  /**
   * Runs `work` while no process has the state open. Calls and switches wait meanwhile.
   *
   * @param signal cancels the wait for a program to finish its first start (R25)
   * @throws InstarError Stopped if the service is down, and the errors of `work` and of the restart
   */
  whileClosed<T>(
    work: () => Promise<T>,
    signal?: AbortSignal
  ): Promise<{ readonly result: T; readonly pauseMs: number }>
  /** Describes the configuration values that the running code would find missing or invalid. Returns undefined if there are none. */
  checkConfig(values: ConfigValues): Promise<string | undefined>
  /** Lists the configuration values that the running code does not read. */
  unreadConfig(values: ConfigValues): Promise<readonly string[]>
  /**
   * Returns the host plan that the service is running, which specifies its code and versions. During a switch or a restart, returns the
   * plan that the service ran last.
   */
  lastServed(): ServedHostPlan | undefined
  /** Stops the service, and reports an exit that does not count as a crash of any version. Does nothing during a switch. */
  stopService(cause: string): Promise<void>
  /** Cancels a running switch, and stops the service permanently. */
  stop(): Promise<void>
}

/** The part of a driver that the call router uses. The router reads only call headers, and never decodes bodies. */
export interface ServiceCallTarget {
  /**
   * Resolves with the bytes of the result. The call waits during a switch, and the waiting time is deducted from `header.remainingMs`
   * (§12). If the host process exits, a call that belongs to a session can be resent to the next host process, because sessions deduplicate
   * retries.
   *
   * @throws CallError, and nothing else
   */
  call(header: HostCallHeader, body: Uint8Array, signal: Cancellation): Promise<Uint8Array>
  /** Whether the service accepts calls. False while calls are queued or refused. */
  readonly serving: boolean
}

/** The header of a call that the router has accepted. `revision` selects the code that serves the call at this peer (§6). */
export type HostCallHeader = CallHeader & {
  readonly revision: number
  readonly caller: string
  /** True if the peer itself makes this call, to check the health of the service (§15). */
  readonly isProbe?: true
  /**
   * Set only if a query is rerun for a subscription. Returns whether this outcome counts towards the version's health. Only a limited quota
   * of reruns counts, and each call of this function consumes one unit of the quota.
   */
  readonly takeJudged?: ((outcome: 'success' | 'error') => boolean) | undefined
}

/** The effect that the core issues to have the driver run a health probe of the service. */
export type ProbeEffect = Extract<Effect, { effect: 'probe' }>

/**
 * The host plan that a driver is running, which specifies the code and versions to serve. It comes with the methods of each version and the
 * state's metadata.
 */
export interface ServedHostPlan {
  readonly plan: HostPlan
  readonly facades: readonly FacadeDescription[]
  readonly meta: StateMeta
}

/** A host process that runs code apart from the real service, on an empty state or a copy. It accepts calls, for example during a rehearsal. */
export interface IsolatedHost extends Pick<ServiceCallTarget, 'call'>, Pick<ServedHostPlan, 'plan' | 'facades'> {}

/** An unexpected exit of the service. The core decides whether to restart it. */
export interface ServiceExit {
  readonly plan: HostPlan
  /** The reason for the exit, as a sentence without a full stop. */
  readonly cause: string
  /** The name of the process that has exited, if the service is a program with several processes. */
  readonly process?: string | undefined
  /** Set if the process has exited during a switch, which has taken care of its replacement. The core then only counts the exit. */
  readonly isReplaced?: true
  /**
   * Details of the crash. Absent if the service was terminated from outside. `suspect` identifies the code that has failed by its revision.
   * `by` is the call that was running.
   */
  readonly crash?:
    | { readonly suspect?: number | undefined; readonly by?: FailedCall | undefined; readonly isFirstStart?: boolean }
    | undefined
}
