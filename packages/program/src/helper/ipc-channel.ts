// Remote procedure calls between two processes. Calls go in both directions, because a callback argument runs in the process that passed it.

import { addAbortListener } from 'node:events'
import { InstarError, messageOf, type ErrorCode } from '@instar/formats'

type Callable = (...args: never[]) => unknown

/** A message between the two processes: a call, its result or error, or a notification that one of its signals has aborted. */
export type IpcMessage = { readonly id: number } & (
  | { readonly kind: 'call'; readonly name: string; readonly args: unknown }
  | { readonly kind: 'result'; readonly value: unknown }
  | { readonly kind: 'error'; readonly error: Error & Pick<InstarError, 'detail'> & { code: ErrorCode } }
  | { readonly kind: 'abort' }
)

/** One end of an RPC connection between two processes. The transport must support structured cloning. */
export class IpcChannel {
  readonly #send: (message: IpcMessage) => void
  readonly #functions: Map<string, Callable>
  readonly #sent = new Map<number, PromiseWithResolvers<unknown>>()
  readonly #received = new Map<number, AbortController>()
  #lastId = 0

  constructor(send: (message: IpcMessage) => void, functions: Readonly<Record<string, Callable>> = {}) {
    this.#send = send
    this.#functions = new Map(Object.entries(functions))
  }

  /** Whether no outgoing call is pending. */
  get isIdle(): boolean {
    return this.#sent.size === 0
  }

  /** Calls a function in the other process. Even after an abort, the call waits until that function has ended. */
  async call(name: string, args: readonly unknown[]): Promise<unknown> {
    const [id, outcome] = [++this.#lastId, Promise.withResolvers()]
    const [callbacks, signals] = [new Array<string>(), new Array<AbortSignal>()]
    const plain = replaceDeep(args, value => {
      if (value instanceof AbortSignal) return { $signal: signals.push(value) }
      if (typeof value !== 'function') return undefined
      const $callback = `${id}.${callbacks.length}`
      callbacks.push($callback)
      this.#functions.set($callback, value as Callable)
      return { $callback }
    })
    this.#sent.set(id, outcome)
    this.#send({ id, kind: 'call', name, args: plain })
    const listeners = signals.map(signal => addAbortListener(signal, () => this.#send({ id, kind: 'abort' })))
    try {
      return await outcome.promise
    } catch (thrown) {
      for (const signal of signals) signal.throwIfAborted()
      throw thrown
    } finally {
      this.#sent.delete(id)
      for (const each of listeners) each[Symbol.dispose]()
      for (const each of callbacks) this.#functions.delete(each)
    }
  }

  /** Handles a message from the other process. */
  receive(message: IpcMessage): void {
    const { id } = message
    if (message.kind === 'call') return void this.#serveCall(id, message.name, message.args)
    if (message.kind === 'abort') return this.#received.get(id)?.abort()
    if (message.kind === 'result') return this.#sent.get(id)?.resolve(message.value)
    const { name, code, message: text, detail } = message.error
    const error = name === 'InstarError' ? new InstarError(code, text, { detail }) : new Error(text)
    this.#sent.get(id)?.reject(Object.assign(error, message.error))
  }

  /** Rejects all pending calls. Call it when the other process has exited. */
  rejectPending(error: Error): void {
    for (const each of this.#sent.values()) each.reject(error)
  }

  async #serveCall(id: number, name: string, plain: unknown): Promise<void> {
    const stop = new AbortController()
    this.#received.set(id, stop)
    const args = replaceDeep(plain, value => {
      const { $signal, $callback } = Object(value) as { $signal?: number; $callback?: string }
      return $signal ? stop.signal : $callback && ((...callbackArgs: unknown[]) => this.call($callback, callbackArgs))
    })
    try {
      // The function may be missing, because a callback can be invoked after the call that passed it has ended.
      this.#send({ id, kind: 'result', value: await this.#functions.get(name)?.(...(args as never[])) })
    } catch (thrown) {
      const fields = Object.fromEntries(Object.entries(Object(thrown) as object))
      this.#send({ id, kind: 'error', error: { ...fields, message: messageOf(thrown, Infinity) } as never })
    } finally {
      this.#received.delete(id)
    }
  }
}

/** Deep-copies arrays and plain objects. If `replace` returns anything but undefined for a value, the copy has that result instead. */
function replaceDeep(value: unknown, replace: (value: unknown) => unknown): unknown {
  const other = replace(value)
  if (other !== undefined) return other
  if (Array.isArray(value)) return value.map(each => replaceDeep(each, replace))
  if (value?.constructor !== Object) return value
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, replaceDeep(each, replace)]))
}
