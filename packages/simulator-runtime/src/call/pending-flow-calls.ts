import { RequestOver } from '../code/call-errors.js'

// A flow need not wait for all its calls. For example, a flow may write to three replicas and return after two of them have responded. The
// third call then outlives the flow. Such a "late" call continues until its deadline, or until the host closes (§9).

/** The estimated memory of one pending call, without its arguments. It counts against `lateCallBytesMax`. */
const callOverheadBytes = 16 * 1024

/** The calls and steps that one flow has begun, and that have not ended yet. */
export class PendingFlowCalls {
  readonly #controller = new AbortController()
  /** Aborts when the calls are cancelled. */
  readonly signal: AbortSignal = this.#controller.signal
  #bytes = 0
  onChange: (() => void) | undefined

  /** The estimated memory that the pending calls use. It is 0 if no call is pending. */
  get bytes(): number {
    return this.#bytes
  }

  /** Adds `bytes` to the memory estimate until the call has ended. Returns the same promise. */
  add<T>(call: Promise<T>, bytes = callOverheadBytes): Promise<T> {
    const ended = (): void => this.#change(-bytes)
    call.then(ended, ended)
    this.#change(bytes)
    return call
  }

  cancel(why: string): void {
    this.#controller.abort(new RequestOver(why))
  }

  #change(bytes: number): void {
    this.#bytes += bytes
    this.onChange?.()
  }
}

/**
 * The calls that are still pending after their flow has ended. If these calls exceed a memory limit, the oldest are cancelled, because they
 * are most likely waiting for a peer that is down. Otherwise their memory use could make this host refuse new flows.
 */
export class PendingCallsOfEndedFlows {
  readonly #bytesMax: number
  /** The estimated memory of each ended flow's pending calls, oldest flow first. */
  readonly #flows = new Map<PendingFlowCalls, number>()
  #bytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  /** Takes over the calls of a flow that has just ended. */
  adopt(calls: PendingFlowCalls): void {
    if (calls.bytes === 0) return
    calls.onChange = () => {
      this.#count(calls, calls.bytes)
      this.#cancelDownTo(this.#bytesMax, 'too many calls have outlived their flows')
    }
    calls.onChange()
  }

  cancelAll(): void {
    this.#cancelDownTo(0, 'this host stops')
  }

  #cancelDownTo(bytesMax: number, why: string): void {
    for (const oldest of this.#flows.keys()) {
      if (this.#bytes <= bytesMax) return
      oldest.onChange = undefined
      this.#count(oldest, 0)
      oldest.cancel(why)
    }
  }

  #count(calls: PendingFlowCalls, bytes: number): void {
    this.#bytes += bytes - (this.#flows.get(calls) ?? 0)
    if (bytes === 0) this.#flows.delete(calls)
    else this.#flows.set(calls, bytes)
  }
}

const ignorableErrors = new WeakSet<Error>()

/** Allows the author's code to leave a call unawaited, even if the call fails. Returns the same promise. */
export function suppressUnhandledCallRejection<T>(call: Promise<T>): Promise<T> {
  call.catch((error: unknown) => {
    if (error instanceof Error) ignorableErrors.add(error)
  })
  return call
}

/**
 * Whether an unhandled rejection was caused only by failed calls that the author's code did not await. Such a rejection must not crash the
 * host. It can occur when the author's code wraps a call in a new promise, for example with `members.map(async …)`.
 */
export function isUnawaitedCallError(reason: unknown): boolean {
  const errors: readonly unknown[] = reason instanceof AggregateError ? reason.errors : [reason]
  return errors.every(each => each instanceof Error && ignorableErrors.has(each))
}
