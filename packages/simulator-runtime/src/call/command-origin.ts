import { CallError } from '@instar/formats'
import { createDeadlineExceededError } from '../code/call-errors.js'
import type { HostCallRequest } from '../host-types.js'
import type { OutboxCall } from '../outbox/outbox-call.js'
import type { SessionRequestOutcome } from '../sessions/session-records.js'
import type { SessionRequestPermit } from '../sessions/sessions.js'
import type { WriteLayer } from '../state/write-layer.js'
import type { StoredTimer } from '../timers/timer.js'
import { createTimerGoneError } from '../timers/timers.js'
import type { HostComponents } from './request-environment.js'

/**
 * The source of a command: a plain caller, a session or a timer. The origin writes the records that prevent the command from running twice.
 * A command calls these hooks in the order listed, and each origin implements only those that it needs.
 */
export interface CommandOrigin {
  /** Called with the promise of the command's result when the command enters the queue. */
  onQueued?(result: Promise<Uint8Array>): void
  /** Called when the command leaves the queue. Returns an error if the command should no longer run, such as after its caller has stopped waiting. */
  findCancellationError?(): CallError | undefined
  /** Adds a record that the command has begun. It is called only if the object is a program. */
  recordBegin?(layer: WriteLayer): void
  /**
   * Adds a record of the outcome to the command's batch, and returns the outgoing calls to queue. The result omits calls that an earlier
   * run of the same command has already sent. There can be an earlier run if that run's writes were undone.
   */
  recordOutcome?(layer: WriteLayer, outcome: SessionRequestOutcome, sends: readonly OutboxCall[]): readonly OutboxCall[]
  /** Runs when the outcome is stored. */
  onStored?(): void
  /** Runs if the command ends without a stored outcome. */
  onDropped?(): void
}

/**
 * The origin of a command without a session, such as a step of a flow. The caller cannot fetch the result later, so the command begins only
 * if the caller is still waiting.
 */
export class SessionlessCommandOrigin implements CommandOrigin {
  readonly #signal: HostCallRequest['signal']

  constructor({ signal }: HostCallRequest) {
    this.#signal = signal
  }

  findCancellationError(): CallError | undefined {
    if (!this.#signal.aborted) return undefined
    return createDeadlineExceededError('the caller stopped waiting before the command began', 'no')
  }
}

/** The origin of a command in a session. A retry of the command gets the stored outcome (§12). */
export class SessionCommandOrigin implements CommandOrigin {
  readonly #serving: HostComponents
  readonly #permit: SessionRequestPermit

  constructor(serving: HostComponents, permit: SessionRequestPermit) {
    this.#serving = serving
    this.#permit = permit
  }

  onQueued(result: Promise<Uint8Array>): void {
    this.#permit.setPendingResponse(result)
  }

  recordBegin(layer: WriteLayer): void {
    this.#permit.begin(layer)
  }

  recordOutcome(
    layer: WriteLayer,
    outcome: SessionRequestOutcome,
    sends: readonly OutboxCall[]
  ): readonly OutboxCall[] {
    this.#permit.keep(outcome, layer, this.#serving.store.nextBatch)
    return this.#serving.outbox.recordCommandRun(this.#permit, sends, layer)
  }

  onStored(): void {
    this.#permit.committed()
  }

  onDropped(): void {
    this.#permit.drop()
  }
}

/** The origin of a command that a due timer has triggered. The peer retries the command until the timer is marked as finished. */
export class TimerCommandOrigin extends SessionlessCommandOrigin implements CommandOrigin {
  readonly #timers: HostComponents['timers']
  readonly #timer: StoredTimer
  #isFinished = false

  constructor({ timers }: HostComponents, request: HostCallRequest, timer: StoredTimer) {
    super(request)
    this.#timers = timers
    this.#timer = timer
  }

  override findCancellationError(): CallError | undefined {
    return super.findCancellationError() ?? (this.#timers.isUnchanged(this.#timer) ? undefined : createTimerGoneError())
  }

  recordBegin(layer: WriteLayer): void {
    this.#finish(layer)
  }

  recordOutcome(
    layer: WriteLayer,
    outcome: SessionRequestOutcome,
    sends: readonly OutboxCall[]
  ): readonly OutboxCall[] {
    if (!(outcome instanceof CallError) || outcome.code === 'Failed') this.#finish(layer)
    return this.#timers.withoutRepeatedCalls(layer, this.#timer, sends)
  }

  #finish(layer: WriteLayer): void {
    if (!this.#isFinished) this.#timers.finish(layer, this.#timer)
    this.#isFinished = true
  }
}
