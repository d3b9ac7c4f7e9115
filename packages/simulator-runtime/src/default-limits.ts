import type { HostPlan } from '@instar/formats'

export const defaultHostLimits = {
  /**
   * How long to wait for another process to release its lock on the state database. If a peer was killed, its old host process exits well
   * within this time.
   */
  lockedMsMax: 10_000,
  /**
   * The maximum number of idle sessions. Above this limit, the host picks the caller with the most sessions, and evicts that caller's least
   * recently used session.
   */
  sessionsMax: 2048,
  /**
   * The maximum number of results and errors that idle sessions store for retries. Above this limit, the host picks the caller with the
   * most stored outcomes, and evicts that caller's least recently used session.
   */
  outcomesMax: 16_384,
  /**
   * The size of a session's sliding window. A request gets `Busy` if its sequence number is this far ahead of the oldest request whose
   * response the caller has not acknowledged.
   */
  sessionWindow: 256,
  /** The maximum size of a stored result. Retrying a call whose result was larger fails with `AnswerTooOld` (§12). */
  keptAnswerBytesMax: 4096,
  /** The maximum number of queued commands. Further commands get `Busy`. */
  commandsWaitingMax: 10_000,
  /** The largest key that a command can store, in a collection or in `ctx.state`. A larger one gets `Failed`. */
  stateKeyBytesMax: 16 * 1024,
  /** The largest encoded value that a command can store. Larger entries that are already stored stay readable and deletable. */
  stateValueBytesMax: 16 * 1024 * 1024,
  /** The maximum number and total size of the rows that one entry has in all indexes. Each item of an indexed list counts as a row. */
  indexRowsMax: 100_000,
  indexRowBytesMax: 16 * 1024 * 1024,
  /**
   * How many entries and index rows one command can write or delete, and the total size of their keys and new values. A deleted index
   * row counts as half a write. A command that writes more gets `Failed` and changes nothing, even if it catches the error.
   */
  commandWritesMax: 500_000,
  commandWriteBytesMax: 128 * 1024 * 1024,
  /** The maximum number of concurrent queries. Further queries get `Busy`. */
  queriesMax: 10_000,
  /** The memory limit for tracking the keys that watched queries have read. A query whose keys do not fit runs again after every write. */
  watchedBytesMax: 64 * 1024 * 1024,
  /** The maximum number of concurrent flows. Further flows get `Busy`. */
  flowsMax: 1000,
  /**
   * The memory limit for calls that are still pending after their flow has ended. Each call is estimated at 16 KiB plus the size of its
   * arguments. Above the limit, the oldest calls are cancelled.
   */
  lateCallBytesMax: 64 * 1024 * 1024,
  /**
   * How long a future simulation object may take to mirror or intercept a call to another version. It never gets more than half of the time
   * that is left until the caller's deadline (P2).
   */
  simulationMsMax: 1000,
  /**
   * The time limit for a command that a future simulation object serves. Callers cannot extend the limit, because the running version's
   * commands must wait while such a command runs (P2).
   */
  futureCommandMsMax: 5000,
  /** The length of one time slice when a state is built in the background. Commands are blocked during each slice (§8). */
  buildSliceMs: 2,
  /**
   * While a new state is built in the background, entries that change must be converted again. Once at most this many are left, the host
   * blocks commands and converts the rest in one final round.
   */
  buildLastRoundMax: 64,
  /** The number of entries that one step of a sweep rewrites. Commands wait for a step, which takes about 2 ms. */
  sweepStepEntries: 256,
  /** The longest timeout that a caller can request. */
  remainingMsMax: 3_600_000,
  /** How many calls to other peers can wait in the outbox. A command that would send more gets `Busy`. */
  outboxCallsMax: 10_000,
  /** The maximum number of queued calls per receiver, so that calls to one unreachable peer cannot fill the outbox. */
  outboxCallsPerPeerMax: 1000,
  /** The maximum total size of all calls in the outbox. */
  outboxBytesMax: 64 * 1024 * 1024,
  /** How long the host tries to deliver an outbox call. After this time, the call becomes a dead letter, which is kept for the operator. */
  outboxAgeMsMax: 24 * 3_600_000,
  /**
   * The time limit for an outbox call that was queued by a version which this peer has since rolled back. The receiver may never serve that
   * version. So after this time, the outbox gives up such a call if it blocks newer calls.
   */
  outboxUndoneMsMax: 120_000,
  /** The minimum number of delivery attempts for an outbox call, even if they take longer than `outboxAgeMsMax`. */
  outboxAttemptsMin: 5,
  /** The timeout for one attempt to deliver an outbox call. */
  outboxAttemptMs: 30_000,
  /** The delay before the first retry of an outbox call. It doubles after each further attempt. */
  outboxRetryMsMin: 100,
  outboxRetryMsMax: 30_000,
  /**
   * The maximum backoff delay for an outbox call that was refused with `Disallowed`. If the outbox has calls for more than ten receivers,
   * this maximum grows with their number.
   */
  outboxDisallowedRetryMsMax: 5000,
  /**
   * The maximum number and total size of dead letters, which are the calls that the outbox no longer tries to deliver. Beyond these limits,
   * further dead letters are discarded. The peer's status shows how many were discarded.
   */
  deadLettersMax: 10_000,
  deadLetterBytesMax: 256 * 1024 * 1024,
  /**
   * The maximum number of outbox calls that are kept as dead letters because their receivers responded with `Failed`. At this limit, each
   * new such call replaces the oldest one.
   */
  declinedLettersMax: 1000
}

/** Returns the limits of a host. The operator's `limitFactor` scales the timeouts that make a simulation object fail. */
export function resolveHostLimits({ limits: { limitFactor = 1 } }: HostPlan): typeof defaultHostLimits {
  return {
    ...defaultHostLimits,
    simulationMsMax: defaultHostLimits.simulationMsMax * limitFactor,
    futureCommandMsMax: defaultHostLimits.futureCommandMsMax * limitFactor
  }
}
