// Relays TCP connections without hiding resets. Many protocols mark the end of their data only by closing the connection. A relay that
// turned a reset into a clean close would make half an upload look complete. So every relay of the peer joins and aborts its connections
// with these functions.

import { readSync } from 'node:fs'
import { Socket, type Server } from 'node:net'
import type { Duplex } from 'node:stream'

/** A TCP socket with `allowHalfOpen`, or a connection in a tunnel to a member. */
interface Connection extends Duplex {
  /** Set by a tunnel if the other end has reset the connection. */
  readonly isReset?: boolean
  destroySoon(): void
  setTimeout(ms: number, onTimeout: () => void): this
}

/** How long one end may take to read the last bytes after the other end has closed. */
const lingerMs = 60_000

/**
 * Pipes two connections into each other with backpressure, and propagates half-closes and resets. A connection that closes without a clean
 * end counts as reset.
 */
export function joinSockets(first: Connection, second: Connection): void {
  forward(first, second)
  forward(second, first)
}

/** Relays each connection that a server accepts to a socket that `reach` opens. */
export function relayConnections(server: Server, reach: (caller: Socket) => Promise<Socket>): Server {
  // An error of a listening server affects only one connection, so it is ignored.
  server.on('error', () => undefined)
  return server.on('connection', caller => {
    Object.assign(caller, { allowHalfOpen: true }).on('error', () => undefined)
    void reach(caller).then(
      target => joinSockets(caller.setNoDelay(), Object.assign(target, { allowHalfOpen: true }).setNoDelay()),
      () => resetSocket(caller)
    )
  })
}

/** Closes a connection so that its other end gets an error. Unsent bytes are lost. */
export function resetSocket(socket: Connection): void {
  // While Node is sending a FIN, `resetAndDestroy` fails and leaves the socket open.
  const isEnding = socket.writableEnded && socket.writableLength === 0 && !socket.writableFinished
  if (socket instanceof Socket && !socket.pending && !isEnding) socket.resetAndDestroy()
  else socket.destroy()
}

/** Whether the socket's `end` event was caused by a reset instead of a clean close. Call it once, during that event. */
export function isEndedByReset(socket: Connection): boolean {
  // Older releases of Node report a clean end if a reset arrives together with the last bytes. The kernel still holds the error then, so a
  // read reveals it.
  const { fd = -1 } = (socket as { _handle?: { fd?: number } | null })._handle ?? {}
  try {
    return fd < 0 ? socket.isReset === true : readSync(fd, Buffer.alloc(1)) > 0
  } catch {
    // A failed read means a reset: after a clean close, the read would succeed with zero bytes.
    return true
  }
}

function forward(from: Connection, to: Connection): void {
  let isComplete = false
  const onEnd = (): void => {
    isComplete = !isEndedByReset(from)
    if (isComplete) to.end()
    else from.destroy()
  }
  const onClose = (): void => {
    if (!isComplete) resetSocket(to)
    else if (!to.destroyed) to.setTimeout(lingerMs, () => resetSocket(to)).destroySoon()
  }
  // Errors need no handling here, because a `close` event follows each of them.
  from.on('error', () => undefined)
  if (from.destroyed) return onClose()
  from.once('close', onClose).pipe(to, { end: false })
  if (from.readableEnded) onEnd()
  else from.once('end', onEnd)
}
