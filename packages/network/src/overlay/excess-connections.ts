import { connectionLimits } from './limits.js'

export interface OpenConnection {
  readonly id: string
  readonly peer: string
  /** The address of the other end, without its port. */
  readonly host: string
  readonly inbound: boolean
  readonly openedAtMs: number
  /** Whether the other end is a peer of this network and not a client. */
  readonly neighbour: boolean
}

export interface ExcessConnection {
  readonly connection: OpenConnection
  readonly reason: 'TooManyOfOnePeer' | 'TooManyConnections'
}

/**
 * Selects the connections to close when the limit is exceeded. Attacks usually come from a few hosts, so the host with the most connections
 * loses its newest connection first.
 *
 * Two kinds of connection are protected, because they are unlikely to belong to an attacker: outbound connections, and connections to the
 * longest-connected neighbours.
 *
 * If all peers run on one machine, they count as one host, and the newest connection is closed.
 */
export function excessConnections(
  open: readonly OpenConnection[],
  limits: Pick<typeof connectionLimits, 'openMax' | 'perPeerMax' | 'protectedMax'> = connectionLimits
): readonly ExcessConnection[] {
  const byAge = [...open].sort((a, b) => a.openedAtMs - b.openedAtMs)
  const surplus = surplusOfPeers(byAge, limits.perPeerMax)
  const excess: ExcessConnection[] = [...surplus].map(connection => ({ connection, reason: 'TooManyOfOnePeer' }))
  const left = byAge.filter(each => !surplus.has(each))
  const kept = protectedOf(left, limits.protectedMax)
  const hosts = Map.groupBy(
    left.filter(each => !kept.has(each)),
    each => each.host
  )
  for (let count = left.length; count > limits.openMax && hosts.size > 0; count--) {
    const [host, ofHost] = largest(hosts)
    const connection = ofHost.pop()
    if (ofHost.length === 0) hosts.delete(host)
    if (connection !== undefined) excess.push({ connection, reason: 'TooManyConnections' })
  }
  return excess
}

/** Returns the oldest connections of each peer that is over its connection limit. Old connections may have died unnoticed. */
function surplusOfPeers(byAge: readonly OpenConnection[], perPeerMax: number): ReadonlySet<OpenConnection> {
  const surplus = new Set<OpenConnection>()
  for (const ofPeer of Map.groupBy(byAge, each => each.peer).values())
    for (const each of ofPeer.slice(0, Math.max(0, ofPeer.length - perPeerMax))) surplus.add(each)
  return surplus
}

function protectedOf(byAge: readonly OpenConnection[], protectedMax: number): ReadonlySet<OpenConnection> {
  const peers = new Set<string>()
  for (const { peer, inbound, neighbour } of byAge)
    if (inbound && neighbour && peers.size < protectedMax) peers.add(peer)
  return new Set(byAge.filter(each => !each.inbound || peers.has(each.peer)))
}

function largest(hosts: ReadonlyMap<string, OpenConnection[]>): [string, OpenConnection[]] {
  let most: [string, OpenConnection[]] = ['', []]
  for (const each of hosts) if (each[1].length > most[1].length) most = each
  return most
}

/** Counts the unfinished handshakes of each host, and limits them. */
export class Handshakes {
  readonly #perHostMax: number
  readonly #hosts = new Map<string, Set<object>>()

  constructor(perHostMax: number) {
    this.#perHostMax = perHostMax
  }

  /**
   * Counts a new handshake.
   *
   * @param connection - identifies the handshake for {@link end}
   * @returns false if this host has too many unfinished handshakes
   */
  begin(host: string, connection: object): boolean {
    const ofHost = this.#hosts.get(host) ?? new Set()
    if (ofHost.size >= this.#perHostMax) return false
    this.#hosts.set(host, ofHost.add(connection))
    return true
  }

  /** Call it when the handshake has succeeded or its connection has closed. */
  end(host: string, connection: object): void {
    const ofHost = this.#hosts.get(host)
    ofHost?.delete(connection)
    if (ofHost?.size === 0) this.#hosts.delete(host)
  }

  get size(): number {
    let size = 0
    for (const ofHost of this.#hosts.values()) size += ofHost.size
    return size
  }
}
