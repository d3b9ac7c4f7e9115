import {
  accept,
  CallError,
  InstarError,
  type Json,
  omitUndefined,
  parseBoundedJson,
  reject,
  unlessAborted,
  type Verdict
} from '@instar/formats'
import * as z from 'zod'
import type { CallHandler } from '../channel/calls.js'
import { Channel, type ChannelCloseReason, type ChannelInit } from '../channel/channel.js'

/**
 * The size limit of a hello, the handshake message. It has room for the largest certificate, together with full lists of versions,
 * addresses, non-members and revoked peers.
 */
const helloBytesMax = 28 * 1024
export const helloVersionsMax = 64
export const helloAddressesMax = 32
/** The maximum number of revoked peers that one hello lists. */
export const helloRevokedPeersMax = 64

const version = z.int().min(1).max(1_000_000)

const helloSchema = z.object({
  /** The range of wire format versions that the sender supports (§16). */
  format: z.object({ min: z.int().min(1), max: z.int().min(1) }),
  network: z.string().regex(/^[0-9a-f]{64}$/),
  role: z.enum(['peer', 'client']),
  peer: z.string().max(128).optional(),
  /** The sender's membership certificate, in base64. It lets a member make calls before the member's announcement has reached the receiver. */
  certificate: z.base64().optional(),
  /** A client's proof that it holds a token. */
  token: z
    .object({ key: z.string().regex(/^[0-9a-f]{64}$/), signature: z.string().regex(/^[0-9a-f]{128}$/) })
    .optional(),
  class: z.string().max(64).optional(),
  running: version.optional(),
  floor: version.optional(),
  /** Lowest and highest version that the sender serves now. */
  served: z.tuple([version, version]).optional(),
  /** The newest versions that the sender trusts. Each version is paired with the first 8 bytes of its chain id (§6). */
  versions: z.array(z.tuple([version, z.string().regex(/^[0-9a-f]{16}$/)])).max(helloVersionsMax),
  /** The revision numbers and hashes of the newest trust documents. This package passes them on without interpreting them. */
  heads: z.json().optional(),
  /** Addresses of other peers, so that a client can discover peers that are not listed in its ticket. */
  addresses: z.array(z.string().max(256)).max(helloAddressesMax).optional(),
  /** The peers in `addresses` that the sender does not know to be members. A client calls such a peer only if the call names that peer's id. */
  strangers: z.array(z.string().max(128)).max(helloAddressesMax).optional(),
  /** Peers that the sender knows to be revoked. */
  revoked: z.array(z.string().max(128)).max(helloRevokedPeersMax).optional(),
  instar: z.string().max(40)
})

/**
 * The first frame that each end of a channel sends: its identity, versions and formats. Unknown fields are ignored for forward
 * compatibility.
 */
export type RpcHello = Readonly<z.infer<typeof helloSchema>>

/** Encodes a hello. @throws RangeError if it is larger than receivers accept */
export function encodeHello(hello: RpcHello): Uint8Array {
  const bytes = Buffer.from(JSON.stringify(hello))
  if (bytes.byteLength > helloBytesMax) throw new RangeError(`a hello of ${bytes.byteLength} bytes is too large`)
  return bytes
}

/** Reads a hello from the wire. Never throws. */
export function parseHello(payload: Uint8Array): Verdict<RpcHello> {
  const json: Verdict<Json> = parseBoundedJson(payload, { bytesMax: helloBytesMax, depthMax: 8, itemsMax: 2000 })
  if (json.verdict !== 'accept') return json
  const parsed = helloSchema.safeParse(json.value)
  if (!parsed.success) return reject('BadHello', z.prettifyError(parsed.error).replace(/\n/g, ' ').slice(0, 300))
  return accept(parsed.data)
}

export interface HelloExchangeInit extends Omit<ChannelInit, 'onHello' | 'onCall'> {
  /** Handles an incoming call. The last argument is the caller's latest hello. */
  readonly onCall?: (...call: [...Parameters<CallHandler>, hello: RpcHello]) => ReturnType<CallHandler>
  readonly hello: RpcHello
  /**
   * If given, this end first waits for the other end's hello, and then sends this function's result instead of `hello`. Only one end may
   * set this option, or both ends would wait.
   */
  readonly answer?: (theirs: RpcHello) => RpcHello
  /** Called whenever the other end sends an updated hello. */
  readonly onUpdate?: (hello: RpcHello) => void
  readonly signal?: AbortSignal
  readonly timeoutMs?: number
}

export interface HelloExchangeResult {
  readonly channel: Channel
  /** The latest handshake message from the other end. */
  readonly hello: RpcHello
  /** The highest wire format version that both ends support (§16). */
  readonly format: number
}

/**
 * Opens a channel and exchanges hellos. Each end sends its hello and validates the hello that it receives. If the networks
 * differ or no common format exists, the channel ends with a goodbye that gives the reason. Calls that arrive before the hello are refused.
 *
 * @throws InstarError WrongNetwork, Unreachable, Timeout
 */
export async function exchangeHellos(init: HelloExchangeInit): Promise<HelloExchangeResult> {
  const { hello: local, answer, onCall, onUpdate, signal, timeoutMs = 10_000, ...channelInit } = init
  const name = init.name ?? 'the other end'
  const greeting = Promise.withResolvers<HelloExchangeResult>()
  // Prevent an unhandled rejection if the channel ends before the `await` below, which still throws the error.
  greeting.promise.catch(() => undefined)
  let greeted: { channel: Channel; hello: RpcHello; format: number } | undefined

  const afterHello: CallHandler | undefined =
    onCall &&
    ((header, body, context) => {
      if (greeted !== undefined) return onCall(header, body, context, greeted.hello)
      return Promise.reject(new CallError('UnknownVersion', { message: 'a call came before the hello' }))
    })
  const channel = new Channel({
    ...channelInit,
    ...omitUndefined({ onCall: afterHello }),
    onHello(payload) {
      try {
        const hello = validateHello(local, payload, name)
        if (greeted === undefined) {
          if (answer !== undefined) channel.sendHello(encodeHello(answer(hello.hello)))
          greeted = { channel, ...hello }
          greeting.resolve(greeted)
        } else {
          greeted.hello = hello.hello
          onUpdate?.(hello.hello)
        }
      } catch (thrown) {
        greeting.reject(thrown)
        throw thrown
      }
    }
  })
  if (answer === undefined) channel.sendHello(encodeHello(local))
  void channel.closed.then(end => greeting.reject(toError(end, name)))
  const timer = setTimeout(() => {
    greeting.reject(new InstarError('Timeout', `${name} sent no hello within ${timeoutMs} ms`))
  }, timeoutMs)
  const cancelled = () => new InstarError('Stopped', `the connection to ${name} was cancelled`)
  try {
    return await (signal === undefined ? greeting.promise : unlessAborted(greeting.promise, signal, cancelled))
  } catch (thrown) {
    // Abort the channel, unless we rejected the other end's handshake. After a rejection, the channel is already closing with a `goodbye`
    // frame.
    if (!(thrown instanceof InstarError && rejectionCodes.has(thrown.code))) channel.abort('the greeting failed')
    throw thrown
  } finally {
    clearTimeout(timer)
  }
}

const rejectionCodes: ReadonlySet<string> = new Set(['WrongNetwork', 'BadInput'])

/** Checks the hello of the other end. @throws InstarError WrongNetwork, BadInput */
function validateHello(local: RpcHello, payload: Uint8Array, name: string): { hello: RpcHello; format: number } {
  const parsed = parseHello(payload)
  if (parsed.verdict !== 'accept') {
    throw new InstarError('BadInput', `${name} sent a hello that cannot be read: ${parsed.detail}`)
  }
  const hello = parsed.value
  if (hello.network !== local.network) {
    throw new InstarError(
      'WrongNetwork',
      `${name} belongs to the network ${hello.network.slice(0, 16)}…, this end to ${local.network.slice(0, 16)}…: check the ticket or the address`
    )
  }
  const format = Math.min(hello.format.max, local.format.max)
  if (format < Math.max(hello.format.min, local.format.min)) {
    throw new InstarError(
      'BadInput',
      `${name} speaks formats ${hello.format.min} to ${hello.format.max} of calls, this end ${local.format.min} to ${local.format.max}: upgrade the older of the two`
    )
  }
  return { hello, format }
}

function toError(end: ChannelCloseReason, name: string): InstarError {
  if (end.goodbye?.code === 'WrongNetwork') {
    return new InstarError('WrongNetwork', `${name} refused: ${end.goodbye.message}`)
  }
  return new InstarError('Unreachable', end.message)
}
