import { InstarError, parseTicket, type Ticket } from '@instar/formats'
import type { ChannelLimits } from '@instar/rpc'
import type { PrivateKey } from '@libp2p/interface'
import type { Dialler } from './dialler.js'

/** The network to connect to, and settings of the client. Give either `ticket`, or `network` and `addresses`. */
export interface ConnectOptions {
  /** A connection string from `instar service token create --ticket`, or a ticket from `instar ticket`. */
  readonly ticket?: string
  /** The secret of a token. Default: the token in the connection string. Without a token, only public peers accept calls. */
  readonly token?: string
  readonly network?: string
  /** Addresses of peers to connect to, as multiaddrs that end in `/p2p/<peer id>`. */
  readonly addresses?: readonly string[]
  /** The client's private key. Without a token, objects see `public:<peer id of this key>` as `ctx.caller`. Default: a new key for each client. */
  readonly identity?: PrivateKey
  /** Cancels `connect`. It has no effect on a connected client. */
  readonly signal?: AbortSignal
  readonly log?: ClientLog
  readonly timeouts?: Partial<ClientTimeouts>
  readonly limits?: Partial<ChannelLimits>
  /** A replacement for the libp2p dialler, used in tests. */
  readonly dialler?: Dialler
}

/** The client's timeouts, in milliseconds. */
export interface ClientTimeouts {
  /** How long `connect` waits for the first peer to respond. Default 10 s. */
  readonly connectMs: number
  /** Default deadline of a call, including retries. Default 10 s. */
  readonly callMs: number
  /** Interval between attempts to connect to disconnected peers. Default 2 s. */
  readonly reconnectMs: number
}

/** The logger that the client uses, for example a pino logger. */
export interface ClientLog {
  /** Logs a debug message. */
  debug(detail: object, message: string): void
}

export const defaultTimeouts: ClientTimeouts = { connectMs: 10_000, callMs: 10_000, reconnectMs: 2_000 }

export function resolveTicket({ ticket, network, addresses }: ConnectOptions): Ticket {
  if (ticket !== undefined) return parseTicket(ticket)
  if (network === undefined || addresses === undefined || addresses.length === 0) {
    throw new InstarError(
      'BadInput',
      'A client needs a connection string or a ticket in the option `ticket`, or a network id and at least one address.'
    )
  }
  return { network, addresses }
}
