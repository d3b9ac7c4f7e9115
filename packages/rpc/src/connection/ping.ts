import { setImmediate } from 'node:timers/promises'
import { unlessAborted } from '@instar/formats'
import type { Connection } from '@libp2p/interface'
import { maybeSendYamuxPing, onReceivedBytes } from './private-fields.js'

/**
 * A ping opens a stream for this protocol, which no node supports. Every libp2p node, even a client, responds with a rejection, which
 * serves as the pong.
 */
const pingProtocol = '/instar/ping'

/**
 * Pings a connection and waits for the response, which proves that the other end has received all earlier bytes. Returns false if it does
 * not respond in time.
 */
export async function pingAndAwaitResponse(connection: Connection, withinMs: number): Promise<boolean> {
  try {
    const stream = await connection.newStream(pingProtocol, { signal: AbortSignal.timeout(withinMs) })
    stream.abort(new Error('the ping is over'))
    return true
  } catch (thrown) {
    return (thrown as Error).name === 'UnsupportedProtocolError'
  }
}

/**
 * Pings a connection, and closes it if no byte at all arrives in time. Any byte counts, because on a slow link the pong may be queued
 * behind other data.
 */
export async function closeIfSilent(connection: Connection, silenceMs: number): Promise<void> {
  let arrivals = 0
  const stopCounting = onReceivedBytes(connection, () => arrivals++)
  const hasResponded = await sendPing(connection, silenceMs)
  // If this process was suspended, the pong may still be unread in the socket. Let the event loop read it first.
  await setImmediate()
  stopCounting()
  if (!hasResponded && arrivals === 0) connection.abort(new Error(`silent for ${silenceMs} ms`))
}

/** The most bytes that pings alone cause between two traffic checks. It covers the pings of both ends and Yamux's keep-alive. */
const pingBytesMax = 150

/** Returns a function that reports whether the connection has received traffic other than pings since the function's last call. */
export function createTrafficDetector(connection: Connection): () => boolean {
  let bytes = Infinity
  onReceivedBytes(connection, ({ data }) => (bytes += data.byteLength))
  return () => {
    const isBusy = bytes > pingBytesMax
    bytes = 0
    return isBusy
  }
}

/**
 * Pings a connection, and returns whether the other end responded in time. The ping is normally a Yamux ping frame, which costs much less
 * than a stream. If an earlier ping frame still awaits its pong, the function opens a stream instead, so that the other end still sees that
 * this end is alive.
 */
function sendPing(connection: Connection, withinMs: number): Promise<boolean> {
  const pong = maybeSendYamuxPing(connection)
  if (pong === undefined) return pingAndAwaitResponse(connection, withinMs)
  return unlessAborted(pong, AbortSignal.timeout(withinMs)).then(
    () => true,
    () => false
  )
}
