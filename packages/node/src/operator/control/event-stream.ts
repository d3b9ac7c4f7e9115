import type { ServerResponse } from 'node:http'
import type { PeerControl } from './peer-control.js'
import type { ControlEvent } from '../schema/events.js'

/** The interval between keep-alive lines, which stop proxies and clients from closing an idle connection. */
const keepAliveMs = 15_000

export interface ControlEventStream {
  readonly end: () => void
}

/**
 * Streams events to one client until it disconnects or `end` is called. The first event is the status. A client that reads too slowly
 * misses events, and receives the newest status once it catches up.
 */
export function streamControlEvents(
  control: PeerControl,
  response: ServerResponse,
  now: () => number
): ControlEventStream {
  let isBehind = false
  let missedStatus: ControlEvent | undefined

  const send = (event: ControlEvent) => {
    if (response.writableEnded) return
    if (!isBehind) isBehind = !response.write(toFrame(event))
    else if (event.type === 'status') missedStatus = event
  }
  const end = () => {
    unsubscribe()
    clearInterval(keepAlive)
    response.end()
  }

  response.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' })
  const unsubscribe = control.subscribe(send)
  const keepAlive = setInterval(() => {
    if (!isBehind) response.write(': still here\n\n')
  }, keepAliveMs)
  response.on('drain', () => {
    isBehind = false
    const missed = missedStatus
    missedStatus = undefined
    // Resend the status only if the client missed an update. A large status refills the buffer, so resending on every `drain` would loop
    // forever.
    if (missed !== undefined) send(missed)
  })
  response.on('close', end)
  send({ type: 'status', at: new Date(now()).toISOString(), status: control.status() })
  return { end }
}

/** Caches each serialized event, because all clients receive the same events. */
const frames = new WeakMap<ControlEvent, string>()

function toFrame(event: ControlEvent): string {
  const frame = frames.get(event) ?? `event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`
  frames.set(event, frame)
  return frame
}
