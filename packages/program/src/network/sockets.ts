// Many protocols mark the end of their data only by the end of the connection. A relay that turned a reset into a clean end would make
// half an upload look complete. So every relay of the peer joins and cuts its connections with these functions.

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

/** Passes bytes, clean ends and resets in both directions, with backpressure. A connection that closes without a clean end counts as reset. */
export function joinSockets(first: Connection, second: Connection): void {
  forward(first, second)
  forward(second, first)
}

/** Passes each connection of a server on to a connection of `reach`. */
export function relay(server: Server, reach: (caller: Socket) => Promise<Socket>): Server {
  // An error of a listening server concerns only one connection.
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
  // While Node sends a clean end, its reset fails and leaves the socket open.
  const isEnding = socket.writableEnded && socket.writableLength === 0 && !socket.writableFinished
  if (socket instanceof Socket && !socket.pending && !isEnding) socket.resetAndDestroy()
  else socket.destroy()
}

/** Whether the event `end` stands for a reset. Call it once, during that event. */
export function isEndedByReset(socket: Connection): boolean {
  // Older releases of Node report a clean end if a reset arrives together with the last bytes. The kernel then still has the error.
  const { fd = -1 } = (socket as { _handle?: { fd?: number } | null })._handle ?? {}
  try {
    return fd < 0 ? socket.isReset === true : readSync(fd, Buffer.alloc(1)) > 0
  } catch {
    // After a clean end, a read succeeds without bytes.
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
  // The event `close` follows each error.
  from.on('error', () => undefined)
  if (from.destroyed) return onClose()
  from.once('close', onClose).pipe(to, { end: false })
  if (from.readableEnded) onEnd()
  else from.once('end', onEnd)
}
