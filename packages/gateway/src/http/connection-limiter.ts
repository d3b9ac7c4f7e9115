import { isIP, isIPv6, type Server, type Socket } from 'node:net'
import { fileDescriptorsMax } from '@instar/disk'
import { isLoopback } from './listen-address.js'

/** Tracks the connections that count towards a server's connection limit. */
export interface ServerConnectionLimiter {
  /** Records that the connection is in use. If `account` is given, the connection counts towards that account's share of the limit from now on. */
  use(socket: Socket, account?: string): void
  /** Exempts the connection from the limit. */
  delete(socket: Socket): void
}

/**
 * Limits a server to `max` open connections. Above the limit, it evicts the longest-idle connection of the address that has the most
 * connections (decision 16). So one caller can neither exhaust the peer's file descriptors nor lock out the others.
 * @param evict closes the evicted connection
 */
export function limitConnections(
  server: Server,
  max: number,
  evict = (socket: Socket): void => void socket.destroy()
): ServerConnectionLimiter {
  // Use at most a quarter of the file descriptors. Each connection can need a second one for its upstream, and half must remain for the
  // rest of the peer.
  const limit = Math.min(max, fileDescriptorsMax() / 4)
  const accounts = new Map<Socket, string>()
  /** The sockets of each account, ordered from the least to the most recently used. */
  const sockets = new Map<string, Set<Socket>>()

  function add(socket: Socket, account: string): void {
    accounts.set(socket, account)
    sockets.set(account, (sockets.get(account) ?? new Set<Socket>()).add(socket))
  }

  function remove(socket: Socket): string | undefined {
    const account = accounts.get(socket)
    if (account === undefined) return undefined
    accounts.delete(socket)
    const own = sockets.get(account)
    own?.delete(socket)
    if (own?.size === 0) sockets.delete(account)
    return account
  }

  server.on('connection', socket => {
    add(socket, resolveQuotaAccount(socket.remoteAddress))
    socket.once('close', () => remove(socket))
    if (accounts.size <= limit) return
    const [idlest = socket] = [...sockets.values()].reduce((most, each) => (each.size > most.size ? each : most))
    remove(idlest)
    evict(idlest)
  })
  return {
    use(socket, account) {
      const before = accounts.get(socket)
      if (before === undefined) return
      if ((account ?? before) === before) sockets.get(before)?.delete(socket)
      else remove(socket)
      add(socket, account ?? before)
    },
    delete: remove
  }
}

/**
 * Returns the key under which limits count a caller without a token: its IPv4 address, or its IPv6 /64 network.
 * @param forwardedFor - the header X-Forwarded-For. It is trusted only from a local proxy, and only its last entry, which that proxy has
 *   added.
 */
export function resolveQuotaAccount(remoteAddress = '', forwardedFor = ''): string {
  const forwarded = forwardedFor.slice(forwardedFor.lastIndexOf(',') + 1).trim()
  const trusted = isLoopback(remoteAddress) && isIP(forwarded) !== 0 ? forwarded : remoteAddress
  const address = trusted.replace(/^::ffff:(?=\d+\.)/i, '')
  if (!isIPv6(address)) return address
  // One machine can use all addresses of its IPv6 /64 network, so all those addresses share one quota account.
  const [head = [], tail = []] = address.split('::').map(half => half.split(':').filter(group => group !== ''))
  const groups = [...head, ...Array.from({ length: 8 - head.length - tail.length }, () => '0'), ...tail]
  return `${groups.slice(0, 4).join(':')}::/64`
}
