import { defined, CallError, InstarError, messageOf, type Routes } from '@instar/core'
import {
  CallerQuotas,
  ChannelPool,
  encodeHello,
  fromLibp2pStream,
  greet,
  rpcProtocol,
  type CallerLimits,
  type ChannelLimits,
  type Greeted,
  type Hello
} from '@instar/rpc'
import type { Stream } from '@libp2p/interface'
import type { Logger } from 'pino'
import type { HostPort } from '../host/host-port.js'
import type { Overlay } from '../overlay/overlay.js'
import type { Refusals } from '../overlay/refusals.js'
import { CallCounters } from './call-counters.js'
import { createOutgoing, type Outgoing } from './outgoing.js'
import { createCountCall, createRouter, type CountCall, type Router, type RouterInit } from './router.js'

export interface RpcInit extends Pick<
  RouterInit,
  'onOutcome' | 'onHigherVersion' | 'onUse' | 'onCaller' | 'notYetRetryAfterMs'
> {
  readonly overlay: Pick<Overlay, 'peerId' | 'openStream' | 'handle'>
  /** Returns this peer's current hello, the first message on each connection. The remote hello must name the same network. */
  readonly hello: () => Hello
  readonly routes: () => Routes
  readonly host: Pick<HostPort, 'call'>
  /** Runs when another peer or client has sent its hello, after connecting and after changes. */
  readonly onHello?: (peer: string, hello: Hello) => void
  readonly onOtherHistory?: (peer: string) => void
  readonly limits?: Partial<ChannelLimits>
  readonly callerLimits?: Partial<CallerLimits>
  readonly refusals?: Refusals
  /** Returns monotonic milliseconds. */
  readonly now: () => number
  readonly log: Pick<Logger, 'debug' | 'info'>
}

/** Sends and receives calls. Two peers use one stream for the calls in both directions. */
export interface Rpc extends Outgoing {
  /** Call it before the overlay starts. */
  start(): Promise<void>
  /** Closes all connections for calls. Running calls get a short time to finish. */
  stop(): Promise<void>
  /** Resends this peer's hello to all connected peers if the hello has changed. Calls in quick succession cause only one resend. */
  helloChanged(): void
  /** Sends the hello to all connected peers, because it contains a new address of another peer. */
  addressesChanged(): void
  /** Returns the hello of a peer. Connects to it first if needed. @throws CallError Unreachable */
  helloOf(peer: string, options?: { signal?: AbortSignal }): Promise<Hello>
  readonly received: CallCounters
  /** Handles a call that has arrived in another way, such as over HTTP. */
  readonly router: Router
  /** Counts a call that does not pass through the router. */
  readonly countCall: CountCall
  connected(): readonly string[]
}

/** Two peers need only one stream. There can be more if both connect at the same time, or if a broken connection was not noticed yet. */
const streamsPerConnectionMax = 8
const channelsMax = 4096
const helloSpanMs = 100

export function createRpc(init: RpcInit): Rpc {
  const { overlay, log, now } = init
  const received = new CallCounters()
  const quotas = new CallerQuotas({
    ...defined({ limits: init.callerLimits }),
    onRefused: (caller, reason) => init.refusals?.count('call', reason, caller)
  })
  const countCall = createCountCall({ ...init, counters: received })
  const router = createRouter({ ...init, counters: received }, countCall)
  const pool: ChannelPool = new ChannelPool({
    open: async (peer, signal) => meet(await overlay.openStream(peer, rpcProtocol, { signal }), peer, signal)
  })
  const outgoing = createOutgoing({
    self: overlay.peerId,
    pool,
    router,
    routes: init.routes,
    ...defined({ onOtherHistory: init.onOtherHistory })
  })
  let helloTimer: NodeJS.Timeout | undefined
  let sentHello = ''

  function meet(stream: Stream, peer: string, signal?: AbortSignal): Promise<Greeted> {
    const hello = init.hello()
    return greet({
      transport: fromLibp2pStream(stream),
      name: peer,
      quotas,
      hello,
      now,
      // `peer` is the connection's authenticated identity. The caller named in the header can be forged.
      onCall: (header, body, { cancellation, remainingMs }) =>
        router(peer, header, body, { signal: cancellation, remainingMs }),
      onUpdate: hello => init.onHello?.(peer, hello),
      ...defined({ limits: init.limits, signal })
    }).then(greeted => {
      noteFaults(peer, greeted)
      // Resend the hello if it changed while the connection was being opened.
      const newest = init.hello()
      if (withoutAddresses(newest) !== withoutAddresses(hello)) greeted.channel.sendHello(encodeHello(newest))
      init.onHello?.(peer, greeted.hello)
      return greeted
    })
  }

  function noteFaults(peer: string, { channel }: Greeted): void {
    void channel.closed.then(({ code, message }) => {
      if (code === 'protocol' || code === 'silent' || code === 'stalled')
        init.refusals?.count('call', code, peer, message)
    })
  }

  async function accept(stream: Stream, peer: string): Promise<void> {
    if (pool.all().length >= channelsMax) {
      init.refusals?.count('call', 'TooManyChannels', peer)
      stream.abort(new Error('too many connections'))
      return
    }
    try {
      pool.add(peer, await meet(stream, peer))
    } catch (thrown) {
      // The remote end has already received the error. The local operator needs to know only if the remote peer belongs to another network.
      const level = thrown instanceof InstarError && thrown.code === 'WrongNetwork' ? 'info' : 'debug'
      log[level]({ peer, cause: messageOf(thrown) }, 'refused a connection for calls')
    }
  }

  function sendToAll(): void {
    helloTimer = undefined
    const hello = init.hello()
    const content = withoutAddresses(hello)
    // Send nothing if only the addresses in the hello have changed, which happens often.
    if (content === sentHello) return
    sentHello = content
    const payload = encodeHello(hello)
    for (const { channel } of pool.all()) channel.sendHello(payload)
  }

  function sendSoon(): void {
    helloTimer ??= setTimeout(sendToAll, helloSpanMs).unref()
  }

  return {
    received,
    router,
    countCall,
    counters: outgoing.counters,
    call: call => outgoing.call(call),
    connected: () => pool.peers(),
    start: () => overlay.handle(rpcProtocol, accept, { maxInboundStreams: streamsPerConnectionMax }),
    async stop() {
      clearTimeout(helloTimer)
      await pool.close()
    },
    helloChanged: sendSoon,
    addressesChanged() {
      sentHello = ''
      sendSoon()
    },
    async helloOf(peer, options) {
      if (peer === overlay.peerId) return init.hello()
      const greeted = await pool.get(peer, options)
      if (!greeted.channel.open) throw new CallError('Unreachable', { message: `${peer} has just disconnected` })
      return greeted.hello
    }
  }
}

/** Leaves out the addresses, because they are a new random selection each time. */
function withoutAddresses({ addresses: _, ...rest }: Hello): string {
  return JSON.stringify(rest)
}
