import { inspect } from 'node:util'

/**
 * Why a node cannot use a message. A call would fail with the same code.
 *
 * - `InvalidInput`: the message fails `verify`, or breaks the contract that it names.
 * - `Disallowed`: this node's version cannot hold the message. Fetch it again after the node's upgrade.
 * - `NotYet`: the peer does not know the message's version, or lacks its code. Fetch it again later.
 * - `Busy`: the peer cannot be reached, or is overloaded. Fetch it again later.
 * - `Retired`: the message is a broadcast of a retired version. `open` still converts it.
 * - `OutOfContract`: the upgrade's converter has failed.
 * - `Failed`: the application's handler has thrown.
 */
export type RefusalCode = 'InvalidInput' | 'Disallowed' | 'NotYet' | 'Busy' | 'Retired' | 'OutOfContract' | 'Failed'

/** The error for a message that this node cannot use. */
export class MessageRefusedError extends Error {
  override readonly name = 'MessageRefusedError'
  readonly code: RefusalCode

  constructor(code: RefusalCode, message: string, options?: ErrorOptions) {
    super(message, options)
    this.code = code
  }
}

/** Wraps an exception of the application's code. `what` says what has failed. */
export function toRefusal(code: RefusalCode, what: string, cause: unknown): MessageRefusedError {
  if (cause instanceof MessageRefusedError) return cause
  return new MessageRefusedError(code, `${what}: ${cause instanceof Error ? cause.message : inspect(cause)}`, { cause })
}
