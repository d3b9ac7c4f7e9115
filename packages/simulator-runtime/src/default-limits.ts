import type { HostPlan } from '@instar/core'

export const defaultHostLimits = {
  /** How long to wait for another process to release the state database. The host of a killed peer exits well within this time. */
  lockedMsMax: 10_000,
  /** The maximum number of idle sessions. Above this limit, the caller with the most sessions loses its least recently used session. */
  sessionsMax: 2048,
  /**
   * The maximum number of outcomes (results or errors, kept for retries) that are stored for idle sessions. Above this limit, the caller
   * with the most outcomes loses its least recently used session.
   */
  outcomesMax: 16_384,
  /**
   * The size of a session's sliding window: the maximum difference between the sequence numbers of its newest request and its oldest
   * unconfirmed request.
   */
  sessionWindow: 256,
  /** The maximum size of a stored result. Retrying a call whose result was larger fails with `AnswerTooOld` (§12). */
  keptAnswerBytesMax: 4096,
  /** The maximum number of queued commands. Further commands get `Busy`. */
  commandsWaitingMax: 10_000,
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
   * The time limit for a future simulation object when it mirrors or intercepts a call to another version. The limit is capped at half of
   * the caller's remaining time (P2).
   */
  simulationMsMax: 1000,
  /**
   * The time limit for a command of a version to which the peer has not upgraded yet. Callers cannot extend the limit, because such a
   * command blocks the running version's commands (P2).
   */
  futureCommandMsMax: 5000,
  /** The length of one time slice when a state is built in the background. Commands are blocked during each slice (§8). */
  buildSliceMs: 2,
  /** When at most this many changed entries remain, a state build blocks commands and converts those entries in one final round. */
  buildLastRoundMax: 64,
  /** The longest timeout that a caller can request. */
  remainingMsMax: 3_600_000,
  /** How many calls to other peers can wait in the outbox. A command that would send more gets `Busy`. */
  outboxCallsMax: 10_000,
  /** The maximum number of queued calls per receiver, so that calls to one unreachable peer cannot fill the outbox. */
  outboxCallsPerPeerMax: 1000,
  /** The maximum total size of all calls in the outbox. */
  outboxBytesMax: 64 * 1024 * 1024,
  /** How long the host tries to deliver a call before the call becomes a dead letter. */
  outboxAgeMsMax: 24 * 3_600_000,
  /**
   * How long a queued call may block newer calls in the outbox, if this peer has rolled back the call's version and the receiver does not
   * serve that version.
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
   * The maximum number and total size of dead letters (calls that the outbox has given up). Beyond these limits, such calls are discarded,
   * and the peer's status shows how many.
   */
  deadLettersMax: 10_000,
  deadLetterBytesMax: 256 * 1024 * 1024,
  /**
   * The maximum number of dead letters (calls that the outbox has given up) that their receivers have declined with `Failed`. At this
   * limit, a newly declined call replaces the oldest declined call.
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
