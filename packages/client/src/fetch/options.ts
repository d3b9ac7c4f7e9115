import type { CallError } from '@instar/core'

/** The second argument of `createClient`. */
export interface FetchClientOptions {
  /** The address of a peer's HTTP listener. It may have a path. Default: the origin of the page. */
  readonly url?: string | URL | undefined
  /** A version that has the contract. Default: the peer finds it by the contract's methods and types. */
  readonly version?: number | undefined
  /** The secret of a token from `instar service token create`. */
  readonly token?: string | undefined
  /** The deadline of a call, including its retries. Default: 60,000. */
  readonly timeoutMs?: number | undefined
  /** Keeps the watches of a hidden tab open. Use it only with HTTP/2, because six such tabs take all connections of HTTP/1.1. */
  readonly watchWhileHidden?: boolean | undefined
  /** Gets the error each time the watches must reconnect, and `undefined` when they all work again. */
  readonly onConnectionChange?: ((error: CallError | undefined) => void) | undefined
  /** Replaces the global `fetch`, for example to add headers. */
  readonly fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined
}
