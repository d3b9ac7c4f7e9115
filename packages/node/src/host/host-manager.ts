import type { CallError, InstarError, CodeRef, HostPlan, OldState, StateMeta, SwitchStage } from '@instar/core'
import type { ConfigValues } from '@instar/simulator-runtime'
import type {
  BuildProgress,
  FacadeDescription,
  OutboxStats,
  OutgoingCall,
  SimulationFailed,
  CopiedState
} from '@instar/simulator-runtime/host'
import type { Logger } from 'pino'
import type { HealthWatch } from '../health/health-watch.js'
import type { ProgramRunner } from '../program/program-runner.js'
import type { HoldLimits } from './call-queue.js'
import type { Fault } from './fault-record.js'
import type { HostEnding } from './host-ending.js'
import type { HostPort } from './host-port.js'
import type { CopyOptions, HostProcess } from './host-process.js'
import type { HostMemory } from './host-protocol.js'
import type { HostRecord } from './host-record.js'
import type { ProcessExit } from './process-exit.js'
import type { StageDetail, SwitchResult } from './switch-result.js'
import type { WatchLimits } from './watch-report.js'

/**
 * Manages the host process of a peer, which runs the code of the service (§10). Only `switchHost` starts a host or changes which versions
 * it serves.
 */
export interface HostManager extends HostPort {
  /**
   * Changes the versions that the host serves. Normally a new process replaces the running one; see `runSwitch`. After a failure, the
   * previous versions are served again (P2). Where possible, for example at the end of a trial, the running process is reused and no call
   * waits (§8).
   *
   * `signal` can cancel the switch before calls are held, or during a transform. It has no effect once the state has the new version. Only
   * one switch may run at a time.
   */
  switchHost(plan: HostPlan, options?: SwitchOptions): Promise<SwitchResult>
  /**
   * Copies the state while the host answers calls. A switch interrupts the copy.
   *
   * @throws InstarError Stopped, DiskFull, StateDamaged, HostFailed
   */
  copyState(to: string, options: CopyOptions): Promise<CopiedState>
  /** Describes the host that serves calls. During a switch or a restart, describes the one that served last. */
  lastServed(): Pick<HostProcess, 'plan' | 'facades'> | undefined
  /** Returns an error if the host can no longer write its state. Such a host refuses commands but still answers queries. */
  broken(): InstarError | undefined
  /**
   * Returns a message listing the configuration values that are missing or invalid for the running code. Undefined if all are valid or no
   * host is running.
   */
  checkConfig(values: ConfigValues): Promise<string | undefined>
  /** Lists the configuration values that the running code does not read. Empty if no host is running. */
  unreadConfig(values: ConfigValues): Promise<readonly string[]>
  /** Returns the timers of the object. @throws InstarError Stopped if no host is running */
  timers(): HostProcess['timers']
  /** Returns the number of calls since the peer started. Unlike `stats`, it does not ask the host process. */
  callCount(): number
  stats(): Promise<HostStats>
  /** Deletes old states except the generations in `stay`. Returns the remaining states, or undefined if no host is running. */
  keepStates(stay: readonly number[] | 'all'): Promise<readonly OldState[] | undefined>
  /** Cancels any running switch and stops the host. Kills the host if it has not exited after a timeout. */
  stop(): Promise<void>
}

export interface SwitchOptions {
  readonly signal?: AbortSignal
  readonly onStage?: (stage: SwitchStage, detail: StageDetail) => void
}

export interface HostManagerInit {
  /** The directory of the state database. Only host processes open the database. */
  readonly stateDirectory: string
  /** Returns the absolute path of a verified module. If it throws an InstarError, the switch fails with that error. */
  readonly modulePath: (ref: CodeRef) => string | Promise<string>
  /** The id of the network. The host refuses a state that belongs to another network. */
  readonly network: string
  /** Returns the operator's configuration values for a new host. Default: none. */
  readonly config?: () => ConfigValues
  /** Checks the table files of the state for damage; see `StateTables.look`. Default: no check. @throws InstarError StateDamaged */
  readonly look?: (signal: AbortSignal, restFactor: number) => Promise<void>
  /** Sends a call from the service to another peer, at the version that the call names (R2). @throws CallError */
  readonly outgoing: (call: OutgoingCall) => Promise<Uint8Array>
  readonly log: Logger
  /** Returns monotonic milliseconds. */
  readonly now: () => number
  /**
   * Runs when the host exits unexpectedly. The engine, not the host manager, decides whether to restart the host. A running switch
   * continues.
   */
  readonly onExit: (exit: HostExit) => void
  readonly onBroken?: (error: InstarError) => void
  /**
   * Runs when a simulation object has failed (§7). The host stops serving its version. During a trial, the peer may have to roll back
   * instead.
   */
  readonly onSimulationFailed?: (plan: HostPlan, failed: SimulationFailed) => void
  /** Runs when the version on trial has written an entry that the old class cannot read; see `HostRuntimeInit`. */
  readonly onUnreadable?: (plan: HostPlan, cause: string) => void
  /** Runs when a method has violated its contract or crashed the host. */
  readonly onFault?: (fault: Omit<Fault, 'count' | 'lastWallMs'>) => void
  /** How long a host's event loop may be blocked, and how much memory the process may use. Default: 10 s and 1.5 GiB. */
  readonly watch?: WatchLimits
  /** Runs when a simulation object has finished building its state and starts serving its version. */
  readonly onBuilt?: (plan: HostPlan, revision: number) => void
  /** Reports which contract revisions have timers; see `HostRuntimeInit.onTimers`. */
  readonly onTimers?: (revisions: readonly number[]) => void
  /** Whether a caller is exempt from the general bans that apply to all callers without a certificate; see `MethodBans`. Default: false. */
  readonly isVouched?: (caller: string) => boolean
  /** Returns an error if the peer refuses commands and flows at the moment. Queries are always answered. */
  readonly refuseCommands?: () => CallError | undefined
  readonly queue?: Partial<HoldLimits>
  readonly health?: Pick<HealthWatch, 'accountOf' | 'answered'>
  /** Callers are asked to retry after this time if no host is running. */
  readonly retryAfterMs?: number
  /** How long a process is allowed to take to open its state, not counting transforms. Default 30 s. */
  readonly openMs?: number
  /**
   * If set, hosts can access only their code and their state, through Node's permission model. Default: all files that the user can access.
   */
  readonly confined?: { readonly bundles: string; readonly copies: string }
  /** Runs the object if it is a program. */
  readonly programs?: ProgramRunner
  readonly record?: HostRecord
  /** For tests: kills one host after this many commands; see `parseFaults`. */
  readonly dieAfterCommand?: number | undefined
}

export interface HostExit extends ProcessExit {
  readonly plan: HostPlan
  readonly ending: HostEnding
}

export interface HostStats {
  readonly plan?: number
  readonly pid?: number
  readonly meta?: StateMeta
  readonly facades: readonly FacadeDescription[]
  readonly building?: readonly BuildProgress[]
  readonly serving: boolean
  readonly switching: boolean
  readonly uptimeMs?: number
  readonly memory?: HostMemory
  /** Statistics on the outgoing calls that the service's commands have queued since this host started (§9). */
  readonly outbox?: OutboxStats
  /** The number of the object's timers. */
  readonly timers?: number
  readonly calls: { readonly running: number; readonly total: number; readonly cut: number; readonly resent: number }
  readonly held: { readonly calls: number; readonly bytes: number; readonly total: number; readonly refused: number }
  readonly lastPauseMs?: number
}
