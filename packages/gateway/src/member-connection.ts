import type { Socket } from 'node:net'
import type { CallError } from '@instar/formats'
import type { TunnelSocket } from '@instar/rpc'

/** A connection that another member's program has made to an endpoint of this peer. */
export interface MemberConnection {
  /** The id of the calling member. */
  readonly peer: string
  /** Whether the calling member is this peer itself. */
  readonly isSelf: boolean
  /** The tunnelled connection. Call `socket.report` before sending each response that counts in the caller's error rate. */
  readonly socket: TunnelSocket
  /**
   * Returns the served version that has the caller's contract. Call it again for each request, because the result can change.
   * @throws CallError if there is none
   */
  readonly version: () => number
}

/** Serves the connections of members at one endpoint. */
export interface MemberConnectionServer {
  acceptMember(connection: MemberConnection): void
  stop(): Promise<void>
}

/** How one kind of endpoint, such as HTTP or gRPC, serves and rejects connections between members. */
export interface MemberProtocolHandler {
  serve(endpoint: string): MemberConnectionServer
  /**
   * If the local program's connection could not reach the member, sends the error to that program, in the endpoint's protocol. The socket
   * is paused when this method is called.
   */
  refuse(socket: Socket, error: CallError): void
}
