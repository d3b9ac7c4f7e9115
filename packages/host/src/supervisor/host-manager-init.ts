import type { CallError, InstarError, CodeRef, HostPlan } from '@instar/core'
import type { ConfigValues } from '@instar/simulator-runtime'
import type { OutgoingCall, SimulationFailed } from '@instar/simulator-runtime/host'
import type { Logger } from 'pino'
import type { HealthWatch } from '../health/health-watch.js'
import type { ProgramRunner } from '../program/program-runner.js'
import type { HoldLimits } from './call-queue.js'
import type { Fault } from './fault-record.js'
import type { HostEnding } from './host-ending.js'
import type { HostRecord } from './host-record.js'
import type { ProcessExit } from '../protocol/process-exit.js'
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
  /** Returns the operator's configuration values for a new host. Default: none. */
  readonly config?: () => ConfigValues
  /** Checks the table files of the state for damage; see `StateTables.look`. Default: no check. @throws InstarError StateDamaged */
  readonly checkTables?: (signal: AbortSignal, restFactor: number) => Promise<void>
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
  /** Runs when a method has violated its contract or crashed the host. */
  readonly onFault?: (fault: Omit<Fault, 'count' | 'lastWallMs'>) => void
  /** How long a host's event loop may be blocked, and how much memory the process may use. Default: 10 s and 1.5 GiB. */
  readonly watch?: WatchLimits
  /** Runs when a simulation object has finished building its state and starts serving its version. */
  readonly onBuilt?: (plan: HostPlan, revision: number) => void
  /** Reports which revisions (versions of the contract) have pending timers; see `HostRuntimeInit.onTimers`. */
  readonly onTimers?: (revisions: readonly number[]) => void
  /** Whether a caller is trusted. Strangers cannot evict a trusted caller's sessions. Default: false. */
  readonly isVouched?: (caller: string) => boolean
  /** Whether committed code answers the calls at this contract revision; see `MethodBans`. Default: true. */
  readonly isCommitted?: (revision: number) => boolean
  /** Returns an error if the peer currently refuses calls that can change the state (commands and flows). Queries are always answered. */
  readonly refuseCommands?: () => CallError | undefined
  readonly queue?: Partial<HoldLimits>
  readonly health?: Pick<HealthWatch, 'windowOf' | 'answered'>
  /** Callers are asked to retry after this time if no host is running. */
  readonly retryAfterMs?: number
  /** How long a process is allowed to take to open its state, not counting transforms. Default 30 s. */
  readonly openMs?: number
  /** If set, Node's permission model restricts hosts to their code and state. By default, hosts can access all of the user's files. */
  readonly confined?: { readonly bundles: string; readonly copies: string }
  /** Starts and stops the service if it is a program, that is, an existing HTTP server. */
  readonly programs?: ProgramRunner
  readonly record?: HostRecord
  /** For tests: kills one host after this many commands; see `parseFaults`. */
  readonly dieAfterCommand?: number | undefined
}

export interface HostExit extends ProcessExit {
  readonly plan: HostPlan
  readonly ending: HostEnding
}
