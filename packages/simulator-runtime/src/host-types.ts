import type { CallErrorCode, FailedCall, CodeRef, ErrorCode, HostPlan, InstarError, StateMeta } from '@instar/formats'
import type { ServedMethod } from './codec/served-contract.js'
import type { Method, MethodKind } from './contract/contract.js'
import type { DeadlineScheduler } from './deadlines.js'
import type { ConfigValues } from './definition/config.js'
import type { HttpFailed } from './definition/call-refusal.js'
import type { MembershipSnapshot } from './members.js'
import type { StateDatabase } from './state/database.js'
import type { QueryReadSet } from './state/read-set.js'
import type { defaultHostLimits } from './default-limits.js'
import type { IndexDefinition } from './collections/indexes.js'

/** The options and callbacks that the host process passes to its `HostRuntime`. */
export interface HostRuntimeInit {
  readonly plan: HostPlan
  /** The id of the network. The host refuses a state that belongs to another network. */
  readonly network: string
  /** The id of this peer. A rehearsal has none. */
  readonly peer?: string | undefined
  /** The initial list of network members, encoded by `encodeNetworkMembers`. By default, this peer is the only member. */
  readonly members?: string | undefined
  /** The operator's configuration values. Default: none. */
  readonly config?: ConfigValues
  /** Imports a module of a bundle and returns its default export, unchecked. */
  readonly load: (ref: CodeRef) => Promise<unknown>
  /** The directory of the state database (LevelDB). It is created if it is missing. No other process can open it at the same time. */
  readonly stateDirectory: string
  /** Replaces the function that opens the database. Tests use it to simulate disk failures. */
  readonly openState?: (directory: string) => Promise<StateDatabase>
  /** Set if the state is a copy from `shareDatabase`. The host then sends no queued calls, and does no housekeeping. */
  readonly isCopy?: boolean
  /** Calls another peer and returns the encoded result, or throws a CallError. */
  readonly outgoing: (call: OutgoingCall) => Promise<Uint8Array>
  /** The system time, in milliseconds since 1970. */
  readonly now: () => number
  /** Replaces the timers behind all deadlines and retries. A test network uses it to run on a virtual clock. */
  readonly deadlines?: DeadlineScheduler
  /** Returns a random number from 0 to 1. The host uses it to name new states and to add jitter to retry delays. */
  readonly random: () => number
  /** Replaces the function that creates the secret 32-byte seed for each request's random numbers. Tests use it to make a run reproducible. */
  readonly createSeed?: (() => Uint8Array) | undefined
  readonly log: HostLog
  /** Called at every step of opening the state, in order. */
  readonly onProgress: (progress: HostStartupProgress) => void
  /**
   * Called once if the state can no longer be written, for example because the disk is full. From then on commands are refused, but queries
   * still work.
   */
  readonly onBroken?: (error: InstarError) => void
  /**
   * Called when a simulation object has failed (§7). The host then stops using that simulation object, and each restarted host reports the
   * failure again. The exception is a past simulation object that fails during a call: the host keeps using it.
   */
  readonly onSimulationFailed?: (failed: SimulationObjectFailure) => void
  /**
   * Called if the version on trial writes an entry that the old class could not read after a rollback (§8). `cause` is a sentence without a
   * full stop.
   */
  readonly onUnreadable?: (cause: string) => void
  /** Called once when an outgoing call ends, if its outcome counts towards the health of the calling version (§15). */
  readonly onCallEnded?: ((call: CompletedOutgoingCall) => void) | undefined
  /** In a twin upgrade, called when the new version's state is complete and the host serves that version (§8). */
  readonly onBuilt?: (revision: number) => void
  /** In a twin upgrade, called repeatedly while the new version's state is being built. */
  readonly onBuilding?: (progress: TwinBuildProgress) => void
  /**
   * Reports which contract versions have timers. Called during `open`, whenever the list changes, and whenever a new timer becomes the
   * earliest timer.
   */
  readonly onTimers?: (revisions: readonly number[]) => void
  /**
   * Reports the old contracts whose timers, queued calls or dead letters the host has yet to convert. The peer must not retire those. Called
   * during `open`, and after each conversion.
   */
  readonly onUnconvertedCalls?: (revisions: readonly number[]) => void
  /**
   * Reports the `watchId` of each query whose result may have changed, or `all` if the code has changed. An id can be reported even before
   * the host has responded to that query.
   */
  readonly onStale?: (ids: readonly number[] | 'all') => void
  readonly limits?: Partial<HostRuntimeLimits>
}

/** Progress of a new state that is built while the object serves calls. */
export interface TwinBuildProgress extends StateBuildProgress {
  readonly revision: number
}

/** A derived upgrade whose entries do not all have their new form yet. */
export interface ConversionStatus {
  readonly version: number
  readonly collections: readonly string[]
  /**
   * `sweeping` and `reverting` move the cursor forward and back. Otherwise the sweep waits: for the end of a `trial`, for the `retained`
   * previous state to expire, for free space on the `disk`, or for other work (`queued`).
   */
  readonly phase: 'sweeping' | 'reverting' | 'trial' | 'retained' | 'disk' | 'queued'
  /** The estimated share of the data that has its new form, from 0 to 1. It is 0 only if no entry has been swept. */
  readonly share: number
}

/** What a host must know to prepare the switch to its successor. */
export interface NextHost {
  readonly plan: HostPlan
  /** The indexes of the next version. Undefined if it has no collections. */
  readonly indexes?: readonly IndexDefinition[] | undefined
  /** Set if a rehearsal of this upgrade has passed, and has begun after the last call of `noteWrites`. */
  readonly isRehearsed?: boolean
}

/** The result of switching a running host to another plan. */
export interface InPlaceSwitchResult {
  readonly meta: StateMeta
  /** How long commands had to wait for the switch. Queries do not wait. */
  readonly pauseMs: number
}

/** Describes why a simulation object has failed (§7). */
export interface SimulationObjectFailure {
  readonly revision: number
  readonly role: 'past' | 'future'
  /** A one-sentence description of the failure, including class, version and method. */
  readonly cause: string
  /**
   * How the simulation object has failed. Absent in the usual case, in which its code has failed while handling a call.
   *
   * - `build`: its state could not be built.
   * - `opaque`: a command of another version has changed the state, but Instar could not translate that command into a call of this
   *   simulation object.
   * - `earlier`: an earlier host process has taken it out of service, and has already reported why.
   */
  readonly kind?: 'build' | 'opaque' | 'earlier'
  /** The call that caused the failure. Absent if there was no call, for example if the code failed while its state was built. */
  readonly by?: FailedCall
  /**
   * Present if the disk or the machine failed while the state was built. In this case the code is not to blame, and the running object is
   * not affected.
   */
  readonly machine?: ErrorCode
}

/** The part of pino's Logger that the runtime uses. */
export interface HostLog {
  /** Logs a normal event. */
  info(detail: object, message: string): void
  /** Logs a problem that an operator should look at. */
  warn(detail: object, message: string): void
}

/** Limits of one host, so that no queue grows without bound. Calls beyond the limits are refused. */
export type HostRuntimeLimits = Readonly<typeof defaultHostLimits>

/** A call from this object to the object of another peer. */
export interface OutgoingCall {
  readonly peer: string
  readonly className: string
  /** The version of the code that makes the call. If a simulation object makes the call, this differs from the version that the peer runs. */
  readonly version: number
  /** The id of the called contract. The peer sends the call to a version with this contract (R2). */
  readonly contractId?: string
  /** Set if the host can try another contract. The peer then does not wait until the receiver serves this one. */
  readonly hasFallback?: boolean
  readonly method: string
  readonly args: Uint8Array
  /**
   * The method's kind, according to the caller's contract. A command needs a sequence number in a session, and a query does not (§12). If
   * the field `request` does not supply that number, the code that sends the command must assign one.
   */
  readonly kind: MethodKind
  /**
   * Present if the call already has a sequence number in a session. The code that sends such a call must make only one attempt, and leave
   * retries to its caller.
   */
  readonly request?: {
    readonly session: string
    readonly seq: number
    readonly doneBelow: number
    readonly isRepeat: boolean
  }
  readonly remainingMs: number
  /** How many peers the call has passed through, including this peer. 0 for a call that an operator starts at this peer. */
  readonly hops: number
  /** The methods that led to the call, for error messages: `Class.method at …peer → Class.method`. */
  readonly trail: string
  /** The W3C trace context of the request that makes the call. */
  readonly traceparent?: string | undefined
  readonly signal: AbortSignal
}

/** An outgoing call that has ended with a success or an error. */
export interface CompletedOutgoingCall extends Pick<OutgoingCall, 'version' | 'peer' | 'method'> {
  /** `ok`, or the error code. An error that the contract declares also counts as `ok`. */
  readonly outcome: 'ok' | CallErrorCode
}

/** The progress that a host reports while it opens its state and runs transforms. */
export type HostStartupProgress =
  | { readonly stage: 'opened' }
  | { readonly stage: 'transforming'; readonly to: number; readonly done: number; readonly total?: number }
  | { readonly stage: 'transformed'; readonly to: number }
  /** Only a rehearsal counts the data. It repeats this report for as long as the count makes progress. */
  | { readonly stage: 'counting'; readonly to: number }

/** The part of `AbortSignal` that the runtime uses. Creating a real one would cost as much as a short call. */
interface MinimalAbortSignal {
  readonly aborted: boolean
  addEventListener(type: 'abort', listener: () => void): void
  removeEventListener(type: 'abort', listener: () => void): void
}

/** An incoming method call that this host must run. */
export interface HostCallRequest {
  /** The revision of the called contract (§6). It is derived from `version`, and is lower if `version` is a patch. */
  readonly revision: number
  /** The version that the caller requested. Used in error messages. */
  readonly version: number
  readonly className?: string
  readonly method: string
  /** The array of arguments, encoded by `encodeValue`. */
  readonly args: Uint8Array
  /** The name of the session: 16 bytes in hexadecimal. Only commands and flows use it, because queries can simply run again. */
  readonly session?: string | undefined
  /** The request's sequence number in its session, counting from 1. Together with `session` it identifies the request (§12). */
  readonly seq: number
  /** The caller has received the responses to all its requests below this sequence number. */
  readonly doneBelow: number
  /** True if the caller has sent this request before, which means that it may already have run. */
  readonly isRepeat?: boolean | undefined
  readonly remainingMs: number
  /**
   * `hops` is the number of peers that the call has passed through, and `trail` lists the methods that led to the call. Both are present
   * only if another object makes the call. See `OutgoingCall`.
   */
  readonly hops?: number
  readonly trail?: string
  /** A valid W3C trace context, from an HTTP caller or another object. */
  readonly traceparent?: string | undefined
  readonly caller: string
  readonly http?: HttpExchange | undefined
  /** The list of network members to use. Present if this call is a step of a flow, so that the step sees the same members as its flow. */
  readonly members?: MembershipSnapshot
  /**
   * Present if a subscription watches this query. The id identifies this run of the query, and the response is then an encoded
   * `WatchedQueryResult`.
   */
  readonly watchId?: number | undefined
  /** Records which keys a watched (subscribed) query reads. The runtime sets this field itself. */
  readonly reads?: QueryReadSet
  /** Aborted when the caller stops waiting. */
  readonly signal: MinimalAbortSignal
}

/** Describes how this host serves one version: the implementing class, its methods, and the methods that it always refuses. */
export interface FacadeDescription {
  readonly revision: number
  readonly role: 'object' | 'past' | 'future'
  readonly className: string
  /** The name of the implementing class as it appears in stack traces. Empty for an anonymous class. */
  readonly implementation: string
  readonly methods: readonly DescribedMethod[]
  /** The contract's fingerprint, from `fingerprintContract`. The fetch-based client sends it to identify the contract that it uses. */
  readonly fingerprint?: string
  /** Set if the code can validate stored entries, by its collections or by `readEntry`. */
  readonly hasReadEntry?: true
  /** The indexes of the code's collections. Absent if it has no collection. */
  readonly indexes?: readonly IndexDefinition[]
  readonly usesHeaders?: true
  /** Set for a running class that Instar 0.5.0 has built. Its pages cannot get signed queries. */
  readonly hasUnsignedWatches?: true
}

interface DescribedMethod extends ServedMethod, Pick<Method, 'http'> {
  /** Set if an installed extension may fit some calls of this method better. The peer then asks the host about calls without a version. */
  readonly isExtended?: true
  /** Present for a gRPC method. `isPassed` is true if this version's simulation object forwards the call unchanged. */
  readonly grpc?: { readonly isStream: boolean; readonly isPassed: boolean }
}

/** The counters of one host. `running`, `waiting` and `sessions` are current values. All others are totals since the host started. */
export interface HostRuntimeStats {
  /** The number of simulation objects that the host stopped using after a failure. */
  readonly withdrawn: number
  /** The contract versions whose simulation objects are still building their state (twin upgrades). */
  readonly building: readonly number[]
  /** True while unused states are being deleted. */
  readonly cleaning: boolean
  readonly running: number
  /** True while a command runs, or other work that excludes commands. Such work never waits for another peer (§9). */
  readonly isCommandRunning: boolean
  readonly waiting: number
  readonly sessions: number
  readonly commits: number
  readonly outbox: OutboxStats
}

/** The counters of the outbox since the start of this host. The outbox holds the calls that commands have queued for other peers (§9). */
export interface OutboxStats {
  readonly waiting: number
  readonly delivered: number
  /** The number of calls that the receiver refused with a permanent error. */
  readonly refused: number
  /** The number of calls that have expired, that the operator has removed, or whose outcome cannot be determined. */
  readonly givenUp: number
  /** The receiver with the most waiting calls. Present only if the outbox is almost full, in total or for that receiver. */
  readonly fullest?: string
  /**
   * The id of a receiver that has banned this peer, possibly because of a queued call. Present only if the first call queued for that
   * receiver has failed with `MethodBanned`, and the receiver may have started that call earlier.
   */
  readonly bannedBy?: string
  /** The oldest calls that keep failing, one for each receiver. */
  readonly stalled?: StalledOutboxCall[]
}

/**
 * A queued call that makes no progress, for one of three reasons: the receiver has responded with `Disallowed`, the call has failed several
 * times, or the call waits for the end of the receiver's trial.
 */
export interface StalledOutboxCall extends Pick<OutgoingCall, 'peer' | 'method'> {
  readonly id: string
  readonly queuedMs: number
  /** The code of the last error. `reason` is the start of its text. */
  readonly lastError: string
  readonly reason: string
  /** The number of calls that wait for the same receiver, including this one. */
  readonly waiting: number
}

/** The encoded result of a call. `head` holds the HTTP response headers that the class has set for an HTTP caller, or its redirect. */
export interface EncodedCallResult extends Uint8Array {
  readonly head?: HttpResponseHead | undefined
}

/** The HTTP response headers that a class has set, with names in lower case. `status` is set only for a redirect. */
export interface HttpResponseHead {
  readonly status: number | undefined
  readonly headers: ReadonlyArray<readonly [name: string, value: string]>
  /** True if a redirect has ended the method, so that the call has no result. A redirect in a bundle of Instar 0.5.0 does not end it. */
  readonly endsMethod?: true
}

/** Passes HTTP headers and status between the caller and the service, for a call that arrived over HTTP. */
export interface HttpExchange {
  /** The caller's headers, for `ctx.header` and for requests to a program. Headers about the connection and the body are already removed. */
  readonly headers: Readonly<Record<string, string>>
  /**
   * True if a web page of another origin has sent this request without a token, and the operator has not allowed that origin. Such a
   * request could be a cross-site request forgery (CSRF).
   */
  readonly isForeign?: boolean | undefined
  /** Called when the class reads a request header. The response then depends on that header. */
  onRead?(name: string): void
  /** Present if a retry may get this call's stored outcome only with the same values of the headers that the class has read. */
  readonly binding?: HeaderBinding | undefined
  /** Passes the status and headers (such as cookies) of a program's successful HTTP response on to the caller. */
  answered(verb: string, status: number, headers: HttpFailed['headers']): void
}

/** The names of the request headers that a class has read, and a hash of their values. */
export type HeadersDigest = readonly [names: readonly string[], hash: string]

/** Binds a stored outcome to the request headers that its command or flow has read. */
export interface HeaderBinding {
  /** Returns the digest to store with the outcome, or undefined if the class has read no header. */
  digest(): HeadersDigest | undefined
  /** Whether this request has the same values of those headers. */
  matches(stored: HeadersDigest): boolean
}

/** The progress of building a new state. */
export interface StateBuildProgress {
  /** How many entries have been converted. `bytes` is their size including the keys. */
  readonly entries: number
  readonly bytes: number
  /** The number of old entries that commands have changed after their conversion, and that must be converted again. */
  readonly dirty: number
  /**
   * How much of the old state has been converted, from 0 to 1. Absent if this cannot be estimated, for example because the old state is not
   * on the disk yet.
   */
  readonly share?: number
  /** The estimated remaining time in milliseconds, at the average speed so far. */
  readonly leftMs?: number
}
