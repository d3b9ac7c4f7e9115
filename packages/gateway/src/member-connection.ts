import type { Socket } from 'node:net'
import type { CallError } from '@instar/core'
import type { TunnelSocket } from '@instar/rpc'

/** A connection that another member's program has made to an endpoint of this peer. */
export interface MemberConnection {
  /** The id of the calling member. */
  readonly peer: string
  /** Whether that is this peer. */
  readonly isSelf: boolean
  /** Call `socket.report` before each answer that counts for the caller's error rate. */
  readonly socket: TunnelSocket
  /** Returns the served version that has the caller's contract. Ask for each call. @throws CallError if there is none */
  readonly version: () => number
}

/** Serves the connections of members at one endpoint. */
export interface MemberServer {
  acceptMember(connection: MemberConnection): void
  stop(): Promise<void>
}

/** What the calls between members need for one kind of endpoint. */
export interface MemberProtocol {
  serve(endpoint: string): MemberServer
  /** Answers the local program in its own protocol, because its connection has not reached the member. The socket is paused. */
  refuse(socket: Socket, error: CallError): void
}
