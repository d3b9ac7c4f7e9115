import {
  errorCodes,
  formatHintToRaiseTimeout,
  InstarError,
  messageOf,
  type ErrorCode,
  type ErrorDetail
} from '@instar/formats'
import type { HostEvents, HostFailure, HostRequests } from './host-protocol.js'

// The requests between a peer and its host process. This file contains both ends. Each response repeats the id of its request.

type Name = keyof HostRequests
type Argument<N extends Name> = HostRequests[N]['argument']
type HostResponse<N extends Name> = HostRequests[N]['answer']
type Progress<N extends Name> = HostRequests[N]['progress']

interface RequestMessage {
  readonly id: number
  readonly ask: Name
  readonly argument: unknown
}
export type MessageToHost = RequestMessage | { readonly id: number; readonly cancel: true }
type Reply = { readonly id: number } & (
  | { readonly progress: unknown }
  | { readonly answer: unknown }
  | { readonly failure: HostFailure }
)
export type MessageFromHost = Reply | { readonly event: keyof HostEvents; readonly value: unknown }

interface HostRequestOptions<N extends Name> {
  /** A verb phrase that describes the request in error messages, such as "load its code" in "did not load its code". */
  readonly task: string
  readonly timeoutMs: number
  /** Set if each report of progress grants the whole timeout again. */
  readonly restartsOnProgress?: true
  /** The error code if the request times out. Default: HostFailed. */
  readonly late?: ErrorCode
  /** The error code if the process ends before it responds. Default HostFailed. */
  readonly ended?: ErrorCode
  readonly signal?: AbortSignal | undefined
  /** How long to wait for the response after a cancellation, because the host may already have finished the request. Default 0. */
  readonly graceMs?: number
  readonly onProgress?: ((progress: Progress<N>) => void) | undefined
}

const timeoutHints: Partial<Record<ErrorCode, string>> = {
  HostStartTimeout: ` ${formatHintToRaiseTimeout('loadMs')}`,
  TransformTimeout: ` ${formatHintToRaiseTimeout('transformMs')}`
}

interface PendingRequest {
  readonly resolve: (answer: unknown) => void
  readonly reject: (error: InstarError) => void
  readonly onProgress: ((progress: never) => void) | undefined
  readonly ended: (how: string) => void
}

interface HostRequestClientInit {
  readonly name: string
  readonly send: (message: MessageToHost) => void
  readonly events: { readonly [Event in keyof HostEvents]: (value: HostEvents[Event]) => void }
}

export class HostRequestClient {
  readonly #init: HostRequestClientInit
  readonly #pending = new Map<number, PendingRequest>()
  #lastId = 0
  #exitDescription: string | undefined

  /**
   * Creates the peer's end of the request channel to a host.
   *
   * @param init.name - the class and version of the host, for error messages
   */
  constructor(init: HostRequestClientInit) {
    this.#init = init
  }

  /**
   * Sends a request to the host process, and returns its response.
   * @throws InstarError - the host's own error, Stopped if cancelled, or the code in the option `late` (timeout) or `ended` (exit)
   */
  async request<N extends Name>(
    request: N,
    argument: Argument<N>,
    options: HostRequestOptions<N>
  ): Promise<HostResponse<N>> {
    const { name, send } = this.#init
    const { task, timeoutMs, late = 'HostFailed', ended = 'HostFailed', signal, graceMs = 0, onProgress } = options
    const { promise, resolve, reject } = Promise.withResolvers<unknown>()
    const id = ++this.#lastId
    const fail = (code: ErrorCode, what: string, detail: ErrorDetail = {}): void =>
      reject(new InstarError(code, `The host of ${name} ${what}.`, { detail }))
    const advice = timeoutHints[late] ?? ''
    const timer = setTimeout(
      () => fail(late, `did not ${task} within ${timeoutMs} ms${advice}`, { timeoutMs }),
      timeoutMs
    )
    let grace: NodeJS.Timeout | undefined
    const cancel = (): void => {
      send({ id, cancel: true })
      grace = setTimeout(() => fail('Stopped', `did not ${task}, because that was cancelled`), graceMs)
    }
    const onEnd = (how: string): void => fail(ended, `ended before it could ${task}: ${how}`, { how })
    const report = (progress: Progress<N>): void => {
      if (options.restartsOnProgress) timer.refresh()
      onProgress?.(progress)
    }
    this.#pending.set(id, { resolve, reject, onProgress: report, ended: onEnd })
    if (this.#exitDescription === undefined) send({ id, ask: request, argument })
    else onEnd(this.#exitDescription)
    if (signal?.aborted === true) cancel()
    else signal?.addEventListener('abort', cancel, { once: true })
    try {
      return (await promise) as HostResponse<N>
    } finally {
      this.#pending.delete(id)
      clearTimeout(timer)
      clearTimeout(grace)
      signal?.removeEventListener('abort', cancel)
    }
  }

  receive(message: MessageFromHost): void {
    if ('event' in message) {
      this.#init.events[message.event](message.value as never)
      return
    }
    // If the request is no longer pending, its response has arrived too late and is dropped.
    const request = this.#pending.get(message.id)
    if ('progress' in message) request?.onProgress?.(message.progress as never)
    else if ('answer' in message) request?.resolve(message.answer)
    else request?.reject(fromHostFailure(message.failure))
  }

  /** Rejects all open requests, because the process has ended. */
  handleExit(how: string): void {
    this.#exitDescription = how
    for (const request of this.#pending.values()) request.ended(how)
  }
}

const codes: ReadonlySet<string> = new Set(errorCodes)

/**
 * Converts a failure report from the host process to an error. The host may run a later Instar release and use error codes that are unknown
 * here.
 */
export function fromHostFailure({ code, message, detail }: HostFailure): InstarError {
  return new InstarError(codes.has(code) ? (code as ErrorCode) : 'HostFailed', message, { detail })
}

export function toHostFailure(thrown: unknown): HostFailure {
  if (!(thrown instanceof InstarError)) return { code: 'HostFailed', message: messageOf(thrown), detail: {} }
  return { code: thrown.code, message: thrown.message, detail: thrown.detail }
}

type HostHandlers = {
  readonly [N in Name]: (
    argument: Argument<N>,
    request: { readonly signal: AbortSignal; readonly report: (progress: Progress<N>) => void }
  ) => HostResponse<N> | Promise<HostResponse<N>>
}

/** Creates the host's end of the request channel. The returned function handles messages from the peer. */
export function createHostRequestHandler(
  handlers: HostHandlers,
  send: (message: MessageFromHost) => void,
  onFailed?: (thrown: unknown) => void
): (message: MessageToHost) => void {
  const running = new Map<number, AbortController>()

  async function handleRequest({ id, ask, argument }: RequestMessage): Promise<void> {
    const cancel = new AbortController()
    running.set(id, cancel)
    const report = (progress: unknown): void => send({ id, progress })
    try {
      send({ id, answer: await handlers[ask](argument as never, { signal: cancel.signal, report }) })
    } catch (thrown) {
      onFailed?.(thrown)
      send({ id, failure: toHostFailure(thrown) })
    } finally {
      running.delete(id)
    }
  }

  return message => {
    if ('ask' in message) void handleRequest(message)
    else running.get(message.id)?.abort(new InstarError('Stopped', 'The peer has cancelled the request.'))
  }
}
