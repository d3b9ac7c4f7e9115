import type { Server, Socket } from 'node:net'

/**
 * Limits a server to `max` open connections by closing the oldest. A program that opens many connections therefore cannot exhaust the
 * peer's file descriptors or lock out other callers.
 *
 * @returns the connections that count towards the limit. Delete a connection from this set to exempt it.
 */
export function boundConnections(server: Server, max: number): Set<Socket> {
  const counted = new Set<Socket>()
  server.on('connection', socket => {
    counted.add(socket)
    socket.once('close', () => counted.delete(socket))
    const [oldest] = counted
    if (counted.size > max) oldest?.destroy()
  })
  return counted
}
