import { CallError, defined, InstarError, unlessAborted } from '@instar/core'
import type { CallHandler } from '../channel/call-handler.js'
import { Channel, type ChannelEnd, type ChannelInit } from '../channel/channel.js'
import { encodeHello, parseHello, type Hello } from './hello.js'

export interface GreetInit extends Omit<ChannelInit, 'onHello'> {
  readonly hello: Hello
  /** Called whenever the other end sends an updated hello. */
  readonly onUpdate?: (hello: Hello) => void
  readonly signal?: AbortSignal
  readonly timeoutMs?: number
}

export interface Greeted {
  readonly channel: Channel
  /** The latest handshake message from the other end. */
  readonly hello: Hello
  /** The highest wire format version that both ends support (§16). */
  readonly format: number
}

/**
 * Opens a channel and exchanges hellos. Each end sends its hello immediately and validates the hello that it receives. If the networks
 * differ or no common format exists, the channel ends with a goodbye that gives the reason. Calls that arrive before the hello are refused.
 *
 * @throws InstarError WrongNetwork, Unreachable, Timeout
 */
export async function greet(init: GreetInit): Promise<Greeted> {
  const { hello: local, onCall, onUpdate, signal, timeoutMs = 10_000, ...channelInit } = init
  const name = init.name ?? 'the other end'
  const greeting = Promise.withResolvers<Greeted>()
  // Prevent an unhandled rejection if the channel ends before the `await` below, which still throws the error.
  greeting.promise.catch(() => undefined)
  let greeted: { channel: Channel; hello: Hello; format: number } | undefined

  const afterHello: CallHandler | undefined =
    onCall &&
    ((header, body, context) => {
      if (greeted !== undefined) return onCall(header, body, context)
      return Promise.reject(new CallError('UnknownVersion', { message: 'a call came before the hello' }))
    })
  const channel = new Channel({
    ...channelInit,
    ...defined({ onCall: afterHello }),
    onHello(payload) {
      try {
        const hello = check(local, payload, name)
        if (greeted === undefined) {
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
  channel.sendHello(encodeHello(local))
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
    if (!(thrown instanceof InstarError && refusals.has(thrown.code))) channel.abort('the greeting failed')
    throw thrown
  } finally {
    clearTimeout(timer)
  }
}

const refusals: ReadonlySet<string> = new Set(['WrongNetwork', 'BadInput'])

/** Checks the hello of the other end. @throws InstarError WrongNetwork, BadInput */
function check(local: Hello, payload: Uint8Array, name: string): { hello: Hello; format: number } {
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

function toError(end: ChannelEnd, name: string): InstarError {
  if (end.goodbye?.code === 'WrongNetwork') {
    return new InstarError('WrongNetwork', `${name} refused: ${end.goodbye.message}`)
  }
  return new InstarError('Unreachable', end.message)
}
