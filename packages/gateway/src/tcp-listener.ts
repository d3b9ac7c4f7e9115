// Proxies TCP connections to the running program, for servers that do not speak HTTP/1.1.
//
// The peer does not know the protocol, so it never resends bytes and cannot move a connection to the next version. During a switch, a new
// connection waits until the next program is ready. An open connection is reset once it is idle, and its client must reconnect. The peer
// always uses a TCP reset, and not a clean close. An idle connection may be a stalled transfer, and a clean close would make that transfer
// look complete.

import { once } from 'node:events'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { InstarError } from '@instar/formats'
import type { CallHealthMonitor, ProgramLease, ProgramGate } from '@instar/driver'
import { joinSockets, resetSocket } from '@instar/driver/sockets'
import type { Logger } from 'pino'
import * as z from 'zod'
import { limitConnections, type ServerConnectionLimiter } from './http/connection-limiter.js'
import { isLoopbackHost, parseListenAddress, startListening } from './http/listen-address.js'
import type { MemberConnection } from './member-connection.js'

/** The field `tcp` of `config.json`. */
export const tcpSettingsSchema = z.strictObject({
  /** `host:port`, or only `port` for loopback. */
  address: z.string(),
  /** Whether `address` is allowed to be reachable from other machines. */
  public: z.boolean().optional()
})

/** The operator's settings for the TCP listener. */
export type TcpSettings = z.infer<typeof tcpSettingsSchema>

/** Checks that the peer may start a listener with these settings. @throws InstarError BadConfig */
export function assertValidTcpSettings(settings: TcpSettings): void {
  if (isLoopbackHost(parseListenAddress(settings.address, 'tcp').host) || settings.public === true) return
  throw new InstarError(
    'BadConfig',
    `--tcp ${settings.address} would let other machines reach the service without a token: set a password in the service, then add --tcp-public.`
  )
}

export interface TcpListenerInit {
  readonly settings: TcpSettings
  /** The name of the program's endpoint to which connections go. Default: the main endpoint. */
  readonly endpoint?: string | undefined
  readonly health: Pick<CallHealthMonitor, 'trackConnection'>
  readonly gate: Pick<ProgramGate, 'enter' | 'opened'>
  /** How long a new connection may wait for the program. */
  readonly holdMs: number
  /** Returns the reason why the peer must reject connections, if there is one. */
  readonly refusal: () => string | undefined
  readonly log: Pick<Logger, 'warn'>
  /** The maximum number of open connections. Default: 8,192. */
  readonly connectionsMax?: number
}

const connectionsMax = 8192
const retryMs = 50
/** During a switch, a connection is reset if the program sent the last bytes on it, and this much time has passed since. */
const quietMs = 250
/** During a switch, a connection that never becomes idle is reset after this time. */
const drainTimeoutMs = 1000
const socketOptions = { allowHalfOpen: true, noDelay: true, keepAlive: true, keepAliveInitialDelay: 60_000 }

/** The TCP server for callers of a program. */
export class TcpListener {
  readonly #init: TcpListenerInit
  readonly #server: Server
  readonly #connectionLimiter: ServerConnectionLimiter
  readonly #callers = new Set<Socket>()
  #lastRejection: string | undefined
  /** The address as `tcp://host:port`, once the listener has started. */
  url: string | undefined

  constructor(init: TcpListenerInit) {
    this.#init = init
    this.#server = createServer(socketOptions, caller => void this.#accept(caller))
    this.#connectionLimiter = limitConnections(this.#server, init.connectionsMax ?? connectionsMax, resetSocket)
  }

  /** Starts listening, and returns the URL of the listener. @throws InstarError PortInUse, BadConfig */
  async start(): Promise<string> {
    const at = parseListenAddress(this.#init.settings.address, 'tcp')
    this.url = await startListening(this.#server, at, 'tcp', this.#init.endpoint)
    this.#server.on('error', error => this.#init.log.warn(`a TCP connection was not accepted: ${error.message}`))
    return this.url
  }

  /**
   * Serves a connection from the program of a member. A listener that serves only members does not need `start`. `stop` does not close the
   * connections of members.
   */
  acceptMember({ socket }: MemberConnection): void {
    this.#server.emit('connection', socket)
  }

  /** Gives open connections a short time to end, and then resets them. */
  async stop(): Promise<void> {
    const timer = setTimeout(() => {
      for (const caller of this.#callers) resetSocket(caller)
    }, drainTimeoutMs)
    await new Promise(resolve => this.#server.close(resolve))
    clearTimeout(timer)
  }

  async #accept(caller: Socket): Promise<void> {
    const waiting = new AbortController()
    const timer = setTimeout(() => waiting.abort(), this.#init.holdMs)
    this.#callers.add(caller)
    caller.on('error', () => caller.destroy())
    caller.on('close', () => {
      this.#callers.delete(caller)
      waiting.abort()
    })
    const rejection = await this.#connectToProgram(caller, waiting.signal)
    clearTimeout(timer)
    if (caller.destroyed) return
    // Do not log the same reason twice in a row, so that callers cannot flood the log.
    if (rejection !== undefined && rejection !== this.#lastRejection)
      this.#init.log.warn(`closing TCP connections: ${rejection}`)
    this.#lastRejection = rejection
    if (rejection === undefined) caller.on('data', () => this.#connectionLimiter.use(caller))
    else resetSocket(caller)
  }

  /** Connects the caller with the program. Returns the reason if that has failed. */
  async #connectToProgram(caller: Socket, signal: AbortSignal): Promise<string | undefined> {
    const { gate, holdMs, endpoint, health } = this.#init
    while (!signal.aborted) {
      const rejection = this.#init.refusal()
      if (rejection !== undefined) return rejection
      const proxied = new ProxiedConnection(caller, health.trackConnection())
      const lease = gate.enter('any', () => proxied.cut(), { endpoint, onDrain: () => proxied.closeWhenQuiet() })
      if (lease === 'wait') await gate.opened(signal)
      else if (lease !== undefined && (await proxied.open(lease, signal))) return undefined
      // The program has not started yet, or has just ended. No byte has been sent to it, so it is safe to retry.
      else await pause(retryMs)
    }
    return `no program was ready within ${holdMs} ms`
  }
}

type ConnectionRecorder = ReturnType<CallHealthMonitor['trackConnection']>

/** One connection to the program on behalf of a caller. Backpressure, half-closing and resets work in both directions. */
class ProxiedConnection {
  readonly #caller: Socket
  #program: Socket | undefined
  /** When the program last sent bytes. Infinity if the caller has sent bytes since then, and may be waiting for a response. */
  #quietSinceMs = performance.now()
  #drainTimer: NodeJS.Timeout | undefined
  /** Records the connection's outcome for the trial. Set to undefined afterwards, so that the outcome is recorded only once. */
  #recorder: ConnectionRecorder | undefined
  #lastRequestMs = performance.now()

  constructor(caller: Socket, count: ConnectionRecorder) {
    this.#recorder = count
    this.#caller = caller
  }

  /** Connects to the program, and returns whether it has accepted the connection. Releases the lease when that connection closes. */
  async open(lease: ProgramLease, signal: AbortSignal): Promise<boolean> {
    const caller = this.#caller
    const program = (this.#program = connect({ host: '127.0.0.1', port: lease.port, ...socketOptions }))
    program.on('error', () => program.destroy())
    program.on('close', () => {
      clearInterval(this.#drainTimer)
      lease.release()
    })
    try {
      await once(program, 'connect', { signal })
    } catch {
      // The error can be dropped: the listener retries, and reports a failure if no attempt succeeds in time.
      resetSocket(program)
      return false
    }
    joinSockets(caller, program)
    caller.on('data', () => {
      this.#quietSinceMs = Infinity
      this.#lastRequestMs = performance.now()
    })
    // If the program closes the connection before the caller does, and has sent nothing, record that the program has rejected the connection.
    for (const event of ['end', 'error']) program.on(event, () => caller.readable && this.#recordOutcome(false))
    program.on('data', () => {
      this.#quietSinceMs = performance.now()
      lease.answered()
      this.#recordOutcome(true)
    })
    return true
  }

  closeWhenQuiet(): void {
    const latestMs = performance.now() + drainTimeoutMs
    this.#drainTimer ??= setInterval(() => {
      if (performance.now() >= Math.min(latestMs, this.#quietSinceMs + quietMs)) this.cut()
    }, quietMs / 10)
  }

  cut(): void {
    this.#recorder = undefined
    // This error makes `open` return false, so that the listener retries with the next program.
    if (this.#program?.connecting === true) this.#program.destroy(new Error('the program is being stopped'))
    else if (this.#program !== undefined) resetSocket(this.#program)
  }

  #recordOutcome(hasResponded: boolean): void {
    this.#recorder?.(performance.now() - this.#lastRequestMs, hasResponded)
    this.#recorder = undefined
  }
}
