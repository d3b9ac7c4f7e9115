import type { CallHeader, Cancellation } from '@instar/rpc'

/** The part of the host manager that the call router uses (§10). The router reads only call headers and never decodes bodies. */
export interface HostPort {
  /**
   * Resolves with the bytes of the result. The call waits if the peer is replacing its host process. The waiting time is deducted from
   * `header.remainingMs` (§12). If the host exits, a call with a session can be resent to the next host.
   *
   * @throws CallError, and nothing else
   */
  call(header: HostCallHeader, body: Uint8Array, signal: Cancellation): Promise<Uint8Array>
  /** Whether a host is answering calls. False while calls are queued or refused. */
  readonly serving: boolean
}

/** The header of a call that the router has accepted. `revision` says which version of the class serves the call at this peer (§6). */
export type HostCallHeader = CallHeader & {
  readonly revision: number
  readonly caller: string
  /** True if the peer itself makes this call, to check the health of the service (§15). */
  readonly isProbe?: true
}
