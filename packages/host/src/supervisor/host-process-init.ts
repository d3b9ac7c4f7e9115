import type { InstarError, CodeRef, HostPlan } from '@instar/core'
import type { CallHandler } from '@instar/rpc'
import type { ConfigValues } from '@instar/simulator-runtime'
import type { SimulationFailed } from '@instar/simulator-runtime/host'
import type { Logger } from 'pino'
import type { ProgramRunner } from '../program/program-runner.js'
import type { HostRecord } from './host-record.js'
import type { WatchLimits } from '../protocol/watch-report.js'

export interface HostProcessInit {
  readonly plan: HostPlan
  readonly network: string
  /** The id of this peer. A rehearsal has none. */
  readonly peer?: string | undefined
  /** The operator's configuration values. Default: none. */
  readonly config?: ConfigValues
  readonly stateDirectory: string
  readonly modulePath: (ref: CodeRef) => string | Promise<string>
  /** Runs the service's programs, with their data in `stateDirectory`. Without this runner, no program or migration is started. */
  readonly programs?: ProgramRunner | undefined
  readonly onCall?: CallHandler
  readonly onBroken?: (error: InstarError) => void
  readonly onSimulationFailed?: (failed: SimulationFailed) => void
  readonly onUnreadable?: (cause: string) => void
  readonly onTimers?: (revisions: readonly number[]) => void
  readonly onBuilt?: (revision: number) => void
  readonly openMs?: number
  /** Whether the host runs `warmUp` while it loads. This helps only if another host answers calls meanwhile. Default: false. */
  readonly warmsUp?: boolean
  readonly log: Logger
  readonly now: () => number
  readonly watch?: WatchLimits
  readonly confined?: readonly string[]
  /**
   * Whether to restrict the process with `lockHost`. If the serving host is restricted, rehearsal processes must be restricted too.
   * Default: true if `confined` is set.
   */
  readonly locked?: boolean
  /** Records the host process on disk, so that the peer can find and kill an orphaned host after a crash. */
  readonly record?: HostRecord
  /** If set, the process is a rehearsal: it has no network and can access only some folders. */
  readonly scratch?: {
    readonly execArgv: readonly string[]
    readonly isCopy?: boolean
    readonly back?: HostPlan
    readonly callsProgram?: boolean
  }
  /** For tests: kills the process after this many commands; see `parseFaults`. */
  readonly dieAfterCommand?: number | undefined
}
