import type { CallError } from '@instar/formats'

/** The second argument of `createClient`. */
export interface FetchClientOptions {
  /** The address of a peer's HTTP listener. It may have a path. Default: the origin of the page. */
  readonly url?: string | URL | undefined
  /** The version whose contract the client uses. Default: the peer finds the version by comparing the contract's methods and types. */
  readonly version?: number | undefined
  /** The secret of a token from `instar service token create`. */
  readonly token?: string | undefined
  /** The deadline of a call, including its retries. Default: 60,000 ms. */
  readonly timeoutMs?: number | undefined
  /**
   * Keeps watches open while the browser tab is hidden. Use it only with HTTP/2: with HTTP/1.1, six such tabs use up the browser's
   * connections to the origin.
   */
  readonly watchWhileHidden?: boolean | undefined
  /** Called with the error each time the watches must reconnect, and with `undefined` when they all work again. */
  readonly onConnectionChange?: ((error: CallError | undefined) => void) | undefined
  /** Replaces the global `fetch`, for example to add headers. */
  readonly fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined
}
