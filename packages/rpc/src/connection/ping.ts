import { setImmediate } from 'node:timers/promises'
import { unlessAborted } from '@instar/core'
import type { Connection } from '@libp2p/interface'
import { maybePingByFrame, onReceivedBytes } from './private-fields.js'

/** A ping asks for this protocol, which no program supports. So every libp2p program answers, even a client. */
const pingProtocol = '/instar/ping'

/** Waits until the other end has received all that was sent before. Returns false if it does not answer in time. */
export async function roundTrip(connection: Connection, withinMs: number): Promise<boolean> {
  try {
    const stream = await connection.newStream(pingProtocol, { signal: AbortSignal.timeout(withinMs) })
    stream.abort(new Error('the ping is over'))
    return true
  } catch (thrown) {
    return (thrown as Error).name === 'UnsupportedProtocolError'
  }
}

/** Pings a connection, and closes it if no byte at all arrives in time. On a slow line, the answer itself may wait behind other data. */
export async function closeIfSilent(connection: Connection, silenceMs: number): Promise<void> {
  let arrivals = 0
  const stopCounting = onReceivedBytes(connection, () => arrivals++)
  const hasAnswered = await answersPing(connection, silenceMs)
  // If this process was suspended, the answer may still wait in the socket.
  await setImmediate()
  stopCounting()
  if (!hasAnswered && arrivals === 0) connection.abort(new Error(`silent for ${silenceMs} ms`))
}

/** The pings of both ends and of Yamux cause at most this many bytes between two rounds. */
const pingBytesMax = 150

/** Returns a function that reports whether more than pings has arrived on a connection since its last call. */
export function watchTraffic(connection: Connection): () => boolean {
  let bytes = Infinity
  onReceivedBytes(connection, ({ data }) => (bytes += data.byteLength))
  return () => {
    const isBusy = bytes > pingBytesMax
    bytes = 0
    return isBusy
  }
}

/** A ping frame costs much less than a stream. While a frame waits on a slow line, streams show the other end that this end is alive. */
function answersPing(connection: Connection, withinMs: number): Promise<boolean> {
  const answer = maybePingByFrame(connection)
  if (answer === undefined) return roundTrip(connection, withinMs)
  return unlessAborted(answer, AbortSignal.timeout(withinMs)).then(
    () => true,
    () => false
  )
}
