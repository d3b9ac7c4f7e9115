import type { AnyPeerOf, Contract, MethodKind, StubOf } from '@instar/simulator-runtime'
import type { ServedContract } from '@instar/simulator-runtime/codec'
import type { Hello, RetryCounters } from '@instar/rpc'

/** Options of a single call. */
export interface CallOptions {
  /** Time limit for the whole call, including retries. */
  readonly deadlineMs?: number
  readonly signal?: AbortSignal
}

/** Options for all calls to one object. */
export interface ObjectOptions {
  /** The version of the contract, which is sent with every call (R1). */
  readonly version: number
  /** Time limit of each call, including retries. Default: the client's `timeouts.callMs`. */
  readonly deadlineMs?: number
}

/** A call without a contract, for example from a command line. */
export interface UntypedCall extends CallOptions {
  /** The name of the class. Default: the class that the peer runs. */
  readonly className?: string
  /** The version to describe. Default: the version that the peer runs. */
  readonly version?: number
  readonly method: string
  readonly args: readonly unknown[]
  /** Whether the method is a query, command or flow. Omit it if unknown. */
  readonly kind?: MethodKind
  /** Whether to retry after temporary errors. Default true. */
  readonly retry?: boolean
}

/** Selects the contract that `describe` returns. */
export interface DescribeOptions extends CallOptions {
  /** The name of the class. Default: the class that the peer runs. */
  readonly className?: string
  /** The version to call. Default: the version that the peer runs. */
  readonly version?: number
}

/** A peer whose address the client knows. */
export interface KnownPeer {
  readonly peer: string
  readonly addresses: readonly string[]
  readonly connected: boolean
  /** The peer's latest handshake message, if the client is connected to the peer. */
  readonly hello?: Hello
}

/** A program that calls the objects of a network without being a peer of it. */
export interface Client {
  readonly network: string
  readonly peerId: string
  /**
   * Returns a typed stub for the object of one peer. Calls are retried until their deadline. A command runs only once, even if it is sent several
   * times (§12).
   *
   * @param peer a peer id, or a multiaddr with `/p2p/<peer id>`
   */
  object<C extends Contract>(contract: C, peer: string, options: ObjectOptions): StubOf<C>
  /**
   * Returns a typed stub that sends each call to any live peer that serves the version. If that peer fails, the client tries another peer,
   * unless the call is a command that may already have run.
   *
   * Because each peer has its own state, the stub offers only queries and the commands and flows that are marked `anyPeer`. Calling any
   * other method fails locally with `InvalidInput`.
   */
  any<C extends Contract>(contract: C, options: ObjectOptions): StubOf<AnyPeerOf<C>>
  /** Calls a method without a contract. @throws CallError */
  call(peer: string, call: UntypedCall): Promise<unknown>
  /**
   * Lists the methods of a version at one peer, with the reason for each method that the peer disallows (R8). Fails if the peer does not
   * serve the version.
   *
   * @throws CallError
   */
  describe(peer: string, options?: DescribeOptions): Promise<ServedContract>
  /** Returns all known peers: those in the ticket, and those whose addresses other peers reported. */
  peers(): readonly KnownPeer[]
  /** Connects to the peer and returns its handshake message. @throws CallError Unreachable */
  hello(peer: string, options?: { signal?: AbortSignal }): Promise<Hello>
  /** Numbers of calls, retries and errors since the client was created. */
  readonly counters: Readonly<RetryCounters>
  /** Ends all running calls and closes all connections. */
  close(): Promise<void>
}
