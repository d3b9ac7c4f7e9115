import type { DataCountRequest, ErrorDetail, HostPlan, OldStateBackup, StateMeta, SwitchStage } from '@instar/formats'
import type { ChannelLimits } from '@instar/rpc'
import type { ConfigValues } from '@instar/simulator-runtime'
import type {
  ConversionStatus,
  DeadLetter,
  DeadLetterRetryRequest,
  DeadLetterRetryResult,
  DeadLetterSelection,
  DeadLetterStats,
  DueTimers,
  EntryReplayResult,
  FacadeDescription,
  HostRuntimeInit,
  InPlaceSwitchResult,
  NextHost,
  OutboxStats,
  PreservedResult,
  QueuedCall,
  QueuedCallListOptions,
  QueuedCallSelection,
  SimulationObjectFailure,
  StateSampleLimits,
  TimerControl,
  TimerInfo,
  TimerSelection,
  TransformRehearsalResult,
  TwinBuildProgress
} from '@instar/simulator-runtime/peer'
import type { OutgoingCallCounts, SwitchStageDetail } from '@instar/driver'

// A peer and its host process use two connections: Node's IPC channel for the requests and events below, and a socket for calls.

/** A request has one argument and one response. The host can report progress before it responds. */
interface Request<Argument, Answer, Progress = never> {
  readonly argument: Argument
  readonly answer: Answer
  readonly progress: Progress
}

/** The requests that a peer sends to its host process. Requests can run concurrently, and each can be cancelled. */
export interface HostRequests {
  /** Imports all modules and native code. None of the service's code runs before this request. */
  load: Request<HostLoadRequest, readonly FacadeDescription[]>
  /**
   * Opens the state, runs the transforms that are due, and then serves calls. If the request is cancelled before the state has been
   * upgraded, it fails. A later cancellation has no effect.
   */
  open: Request<void, StateMeta, SwitchStageReport>
  /** Changes the served versions without restarting the process. The response is undefined if the change needs a new process. */
  takeOver: Request<HostPlan, (InPlaceSwitchResult & { readonly facades: readonly FacadeDescription[] }) | undefined>
  /**
   * Builds the new state for the next host process, while the current host keeps serving calls. `modules` has the path of the upgrade's
   * module, if this host may import it.
   */
  prepare: Request<NextHost & Pick<HostLoadRequest, 'modules'>, void>
  /** See `HostRuntime.noteWrites`. */
  noteWrites: Request<boolean, boolean>
  /** Returns a message listing the configuration values that are missing or invalid for the loaded code. */
  checkConfig: Request<ConfigValues, string | undefined>
  /** Lists the configuration values that the loaded code does not read. */
  unreadConfig: Request<ConfigValues, readonly string[]>
  giveUp: Request<void, void>
  /** Moves entries from the log of the database into its tables, so that the next process can open the state faster. */
  settle: Request<void, void>
  /** Runs all transforms on a copy of the state. */
  rehearse: Request<DataCountRequest | undefined, TransformRehearsalResult, SwitchStageReport>
  /** Passes a sample of the entries of a copy of the state to the new version's `readEntry`, the author's check of a stored entry. */
  replayEntries: Request<StateSampleLimits, EntryReplayResult & Pick<TransformRehearsalResult, 'stateVersion'>, number>
  /** Stores the values that a derived upgrade fills in, on a copy of the state. Responds with the number of changed entries. */
  backfill: Request<void, number>
  /** Lists the methods whose results the upgrade step to the given version must preserve. */
  listPreservedResults: Request<number, readonly PreservedResult[]>
  /** Refuses new calls and waits for running calls. Interrupts calls that are still running after the given number of milliseconds. */
  drain: Request<number, { readonly cut: number }>
  /** Closes the state, so that another process can open it. The same process can also open it again. */
  close: Request<void, void>
  /**
   * Deletes the old states, except those whose `generation` id is listed. Returns the remaining old states. Returns undefined if no state
   * is open or the deletion failed.
   */
  keepStates: Request<readonly number[] | 'all', readonly OldStateBackup[] | undefined>
  /** Replaces the list that `ctx.members` returns. The argument comes from `encodeNetworkMembers`. The state need not be open. */
  setMembers: Request<string, void>
  /** Stops tracking the given runs of watched queries. The host then no longer reports when their results become stale. */
  forgetRuns: Request<readonly number[], void>
  /** These three requests are the methods of `TimerControl`. They fail with `Stopped` if the host accepts no calls. */
  takeDueTimers: Request<Parameters<TimerControl['takeDue']>, DueTimers>
  listTimers: Request<number, readonly TimerInfo[]>
  clearTimers: Request<TimerSelection, number>
  listOutbox: Request<QueuedCallListOptions, readonly QueuedCall[]>
  clearOutbox: Request<QueuedCallSelection, readonly QueuedCall[]>
  listDeadLetters: Request<QueuedCallListOptions, readonly DeadLetter[]>
  retryDeadLetters: Request<DeadLetterRetryRequest, DeadLetterRetryResult>
  dropDeadLetters: Request<DeadLetterSelection, readonly DeadLetter[]>
  stats: Request<void, HostMetrics>
  exit: Request<void, void>
}

/** The events that a host process sends without a request. */
export interface HostEvents {
  /** Node has started, and the host is ready for requests. No code of the service has run yet. */
  started: true
  /** A simulation object has finished building its state. The value is the revision that it serves. */
  built: number
  /** The progress of a simulation object that is building its own state. The host reports every unfinished build before it responds to `open`. */
  building: TwinBuildProgress
  /** The host can no longer write its state. It refuses commands and still serves queries. */
  broken: HostFailure
  /** A simulation object failed. Either the host stops serving that object's version, or the peer has to roll back (§7). */
  simulationFailed: SimulationObjectFailure
  /** The version on trial has written an entry that the old class cannot read (§8). The value identifies the entry. */
  unreadable: string
  /** The ids of the watched-query runs whose results are stale because of a write, or `all` if the code has changed. */
  stale: readonly number[] | 'all'
  /** The counts of recently completed outgoing calls and of their errors (§15). */
  callsEnded: OutgoingCallCounts
  /** The revisions that have pending timers; see `HostRuntimeInit.onTimers`. */
  timers: readonly number[]
  /** See `HostRuntimeInit.onUnconvertedCalls`. */
  unconvertedCalls: readonly number[]
  /** The code of a bundle has thrown an unexpected error. The frames in `stack` name the author's source files. */
  exception: { readonly bundle?: string | undefined; readonly message: string; readonly stack: readonly string[] }
  /** An uncaught error, without its stack. The process ends right after this event. */
  crashed: string
}

export interface HostLoadRequest extends Pick<HostRuntimeInit, 'plan' | 'network' | 'peer' | 'stateDirectory'> {
  readonly config: ConfigValues
  /** The path of each module. The key is the result of {@link toModuleKey}. */
  readonly modules: Readonly<Record<string, string>>
  /**
   * Whether this host is a rehearsal, and of which kind:
   *
   * - `false`: the host serves real calls.
   * - `true`: the host serves calls on an empty state or in a replay, and cannot call other peers.
   * - `copy`: the host runs the transform on a copy of the real state.
   */
  readonly scratch: boolean | 'copy'
  /** The folder in which `warmUpStorage` opens an empty state. If undefined, the host skips the warm-up. */
  readonly warmUpIn: string | undefined
  /** The port on which a debugger can attach while the state is open. */
  readonly inspectPort?: number | undefined
  /** The versions that the host would serve after a rollback. Set only for a rehearsal on a copy of the state (`scratch: 'copy'`). */
  readonly back?: HostPlan
  /**
   * The plan of the host that serves real calls. Set only for a rehearsal on a copy of the state, and only if the upgrade does not convert
   * the state.
   */
  readonly running?: HostPlan
  /**
   * Set if the host serves replayed queries on a copy of the state. `ctx.now()` then returns this fixed time, so that no entry expires
   * between the replay at the old version and the replay at the new version.
   */
  readonly replayAtMs?: number
  /** For tests: the process kills itself after this many commands, before it responds to the last one. */
  readonly dieAfterCommand?: number
}

export interface SwitchStageReport {
  readonly stage: SwitchStage
  readonly detail: SwitchStageDetail
}

export interface HostMetrics {
  readonly memory: HostMemory
  /** Statistics on the service's queued outgoing calls. Absent if the state is not open. */
  readonly outbox?: OutboxStats
  readonly deadLetters?: DeadLetterStats
  /** The number of the object's timers. Absent if the state is not open. */
  readonly timers?: number
  readonly failingTimers?: readonly TimerInfo[]
  /** The unfinished conversions of the state. Absent if there are none. */
  readonly conversions?: readonly ConversionStatus[]
}

/** The memory of a host process, in bytes. */
interface HostMemory {
  /** The memory of the whole process; see `measureOwnMemoryBytes`. */
  readonly used: number
  readonly heapUsed: number
}

export interface HostFailure {
  /** An `ErrorCode`, possibly one that only a later release of Instar knows. */
  readonly code: string
  readonly message: string
  readonly detail: ErrorDetail
}

/** The file descriptor of the socket for calls. The socket has no address, so no other process can connect to it. */
export const callSocketFd = 4

/**
 * The limits at both ends of the call socket. They are high because the peer sends all queued calls in one burst after a host switch.
 * Keepalive pings are off, because a process cannot respond to them during a long computation.
 */
export const hostChannelLimits: Partial<ChannelLimits> = Object.freeze({
  // Leave room for the headers of an HTTP call, on top of 4 MiB of arguments.
  frameBytesMax: (4096 + 128) * 1024,
  servingMax: 20_000,
  pendingMax: 20_000,
  queuedBytesMax: 128 * 1024 * 1024,
  servingBytesMax: 128 * 1024 * 1024,
  // Send large chunks, because no other stream shares this socket, and each write wakes the other process.
  sendBytes: 1024 * 1024,
  keepaliveMs: 0,
  silenceMs: 0,
  stallMs: 0
})

export function toModuleKey(ref: { readonly bundle: string; readonly entry: string }): string {
  return `${ref.bundle}/${ref.entry}`
}

/** The timeout of calls at a peer with a debugger. It replaces shorter timeouts, so that a call survives a stop at a breakpoint. */
export const debugCallTimeoutMs = 3_600_000
