import { CallError } from '@instar/core'
import { deadlineExceeded } from '../code/failures.js'
import type { CallRequest } from '../host-types.js'
import type { Send } from '../outbox/send.js'
import type { Outcome } from '../sessions/session-records.js'
import type { Permit } from '../sessions/sessions.js'
import type { Layer } from '../state/layer.js'
import type { Timer } from '../timers/timer.js'
import { timerGone } from '../timers/timers.js'
import type { Serving } from './requests.js'

/**
 * The source of a command: a plain caller, a session or a timer. The origin writes the records that prevent the command from running twice.
 * A command calls these hooks in the order listed, and each origin implements only those that it needs.
 */
export interface Origin {
  /** Called with the promise of the command's result when the command enters the queue. */
  queued?(answer: Promise<Uint8Array>): void
  /** Called when the command leaves the queue. Returns an error if the command should no longer run, such as after its caller has stopped waiting. */
  refusal?(): CallError | undefined
  /** Adds a record that the command has begun. It is called only if the object is a program. */
  recordBegin?(layer: Layer): void
  /**
   * Adds a record of the outcome to the command's batch. Returns the outgoing calls to queue, except those already sent by an earlier run
   * whose writes were undone.
   */
  recordOutcome?(layer: Layer, outcome: Outcome, sends: readonly Send[]): readonly Send[]
  /** Runs when the outcome is stored. */
  stored?(): void
  /** Runs if the command ends without a stored outcome. */
  dropped?(): void
}

/**
 * The origin of a command without a session, such as a step of a flow. The caller cannot fetch the result later, so the command begins only
 * if the caller is still waiting.
 */
export class FromCaller implements Origin {
  readonly #signal: CallRequest['signal']

  constructor({ signal }: CallRequest) {
    this.#signal = signal
  }

  refusal(): CallError | undefined {
    if (!this.#signal.aborted) return undefined
    return deadlineExceeded('the caller stopped waiting before the command began', 'no')
  }
}

/** The origin of a command in a session. A retry of the command gets the stored outcome (§12). */
export class FromSession implements Origin {
  readonly #serving: Serving
  readonly #permit: Permit

  constructor(serving: Serving, permit: Permit) {
    this.#serving = serving
    this.#permit = permit
  }

  queued(answer: Promise<Uint8Array>): void {
    this.#permit.answeredBy(answer)
  }

  recordBegin(layer: Layer): void {
    this.#permit.begin(layer)
  }

  recordOutcome(layer: Layer, outcome: Outcome, sends: readonly Send[]): readonly Send[] {
    this.#permit.keep(outcome, layer, this.#serving.store.nextBatch)
    return this.#serving.outbox.noteRun(this.#permit, sends, layer)
  }

  stored(): void {
    this.#permit.committed()
  }

  dropped(): void {
    this.#permit.drop()
  }
}

/** The origin of a command that a due timer has triggered. The peer retries the command until the timer is marked as finished. */
export class FromTimer extends FromCaller implements Origin {
  readonly #timers: Serving['timers']
  readonly #timer: Timer
  #isFinished = false

  constructor({ timers }: Serving, request: CallRequest, timer: Timer) {
    super(request)
    this.#timers = timers
    this.#timer = timer
  }

  override refusal(): CallError | undefined {
    return super.refusal() ?? (this.#timers.isUnchanged(this.#timer) ? undefined : timerGone())
  }

  recordBegin(layer: Layer): void {
    this.#finish(layer)
  }

  recordOutcome(layer: Layer, outcome: Outcome, sends: readonly Send[]): readonly Send[] {
    if (!(outcome instanceof CallError) || outcome.code === 'Failed') this.#finish(layer)
    return this.#timers.withoutRepeatedCalls(layer, this.#timer, sends)
  }

  #finish(layer: Layer): void {
    if (!this.#isFinished) this.#timers.finish(layer, this.#timer)
    this.#isFinished = true
  }
}
