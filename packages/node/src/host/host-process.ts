import type { InstarError, CodeRef, HostPlan, OldState, StateMeta, StateSpaces, SwitchStage } from '@instar/core'
import type { CallHandler, Channel } from '@instar/rpc'
import type { ConfigValues } from '@instar/simulator-runtime'
import type {
  BuildProgress,
  FacadeDescription,
  SimulationFailed,
  TakenOver,
  TimerControl,
  CopiedState,
  CopyProgress,
  RehearsalRun
} from '@instar/simulator-runtime/host'
import type { Logger } from 'pino'
import type { ProgramRunner } from '../program/program-runner.js'
import type { HostMeasures } from './host-protocol.js'
import type { HostRecord } from './host-record.js'
import type { ProcessExit } from './process-exit.js'
import type { StageDetail } from './switch-result.js'
import type { WatchLimits } from './watch-report.js'

/** Controls one host process, which runs the code of the service. All requests fail when the process ends. */
export interface HostProcess {
  readonly plan: HostPlan
  readonly pid: number
  readonly channel: Channel
  /** @throws InstarError BundleLoadFailed, HostFailed, HostStartTimeout */
  load(signal?: AbortSignal): Promise<void>
  /**
   * Opens the state. Resolves when the host can answer calls. @throws InstarError TransformFailed, TransformTimeout, StateDamaged,
   * HostFailed, DiskFull, Stopped
   */
  open(options: OpenOptions): Promise<StateMeta>
  /**
   * Changes the served versions without restarting the process. Resolves with `undefined` if the change needs a new process.
   *
   * @throws InstarError HostFailed
   */
  takeOver(plan: HostPlan): Promise<TakenOver | undefined>
  /**
   * Builds the new state for the next host process, while this one answers calls; see `HostRuntime.prepare`.
   *
   * @throws InstarError TransformFailed, HostFailed, Stopped
   */
  prepare(plan: HostPlan, signal: AbortSignal): Promise<void>
  giveUp(): void
  /** See `HostRuntime.checkConfig`. @throws InstarError HostFailed */
  checkConfig(values: ConfigValues): Promise<string | undefined>
  /** See `HostRuntime.unreadConfig`. @throws InstarError HostFailed */
  unreadConfig(values: ConfigValues): Promise<readonly string[]>
  /**
   * Writes recent changes into table files, so that the next process can open the state faster; see `HostRuntime.settle`. Never rejects.
   */
  settle(): Promise<void>
  /**
   * Copies the state while the host answers calls; see `HostRuntime.copyState`.
   *
   * @throws InstarError Stopped, DiskFull, StateDamaged, HostFailed
   */
  copyState(to: string, options: CopyOptions): Promise<CopiedState>
  /**
   * Runs all transforms once, on a copy of the state; see `TransformRehearsal.run`.
   *
   * @throws InstarError TransformFailed, TransformTimeout, DiskFull, StateDamaged, Stopped
   */
  rehearse(run: RehearsalOptions): Promise<RehearsalRun>
  /**
   * Repeats the last rehearsal, and resolves when the process has exited. The process kills itself after the fraction `share` (0 to 1) of
   * the transform's operations. The peer kills a process that is still running after `timeoutMs`.
   */
  dieRehearsing(share: number, timeoutMs: number, signal: AbortSignal): Promise<void>
  /** Refuses new calls and waits for the running ones. @throws InstarError DrainTimeout if the host does not answer */
  drain(): Promise<{ readonly cut: number }>
  /** @throws InstarError HostFailed */
  close(): Promise<void>
  /** The timers of the object. All methods can throw InstarError Stopped or HostFailed. */
  readonly timers: Omit<TimerControl, 'count'>
  stats(): Promise<HostMeasures | undefined>
  /** Deletes old states; see `HostRuntime.keepStates`. Resolves with undefined if the host does not answer. */
  keepStates(stay: readonly number[] | 'all'): Promise<readonly OldState[] | undefined>
  /** Asks the process to exit, and kills it after a timeout. Resolves when the process has exited. */
  end(): Promise<void>
  /** Kills the process. Resolves when it has ended, so that another process can open the state. */
  kill(): Promise<void>
  /** Kills the process, because its program has ended. The exit then names `cause`. */
  endWithProgram(cause: string): void
  readonly exited: Promise<ProcessExit>
  readonly alive: boolean
  /** The object and the simulation objects, each with its version and methods. Empty before `load` has succeeded. */
  readonly facades: readonly FacadeDescription[]
  /** The progress of each state that the host is building for a simulation object or for the next host, keyed by class revision. */
  readonly building: ReadonlyMap<number, BuildProgress>
}

export interface CopyOptions {
  readonly signal: AbortSignal
  readonly onProgress: (progress: CopyProgress) => void
}

export interface OpenOptions {
  readonly signal?: AbortSignal | undefined
  readonly onStage?: (stage: SwitchStage, detail: StageDetail) => void
}

interface RehearsalOptions extends OpenOptions {
  readonly first?: StateSpaces | undefined
}

export interface HostProcessInit {
  readonly plan: HostPlan
  readonly network: string
  /** The operator's configuration values. Default: none. */
  readonly config?: ConfigValues
  readonly stateDirectory: string
  readonly modulePath: (ref: CodeRef) => string | Promise<string>
  /** Runs the programs of the plan on `stateDirectory`. Without it, the host starts no program and no migration. */
  readonly programs?: ProgramRunner | undefined
  readonly onCall?: CallHandler
  readonly onBroken?: (error: InstarError) => void
  readonly onSimulationFailed?: (failed: SimulationFailed) => void
  readonly onUnreadable?: (cause: string) => void
  readonly onTimers?: (revisions: readonly number[]) => void
  readonly onBuilt?: (revision: number) => void
  readonly openMs?: number
  readonly log: Logger
  readonly now: () => number
  readonly watch?: WatchLimits
  readonly confined?: readonly string[]
  /**
   * Whether to restrict the process with `lockHost`. Rehearsals must be restricted whenever the serving host is. Default: true if
   * `confined` is set.
   */
  readonly locked?: boolean
  /** Records the host process on disk, so that a peer restarting after a crash can find and kill the orphaned host. */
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
