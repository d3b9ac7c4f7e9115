import { connectionLimits } from './limits.js'

export interface OpenConnection {
  readonly id: string
  readonly peer: string
  /** The address of the other end, without its port. */
  readonly machine: string
  readonly inbound: boolean
  readonly openedAtMs: number
  /** Whether the other end is a peer of this network and not a client. */
  readonly neighbour: boolean
  /** Whether one end holds a relay reservation at the other. */
  readonly holdsReservation?: boolean
}

export interface ExcessConnection {
  readonly connection: OpenConnection
  readonly reason: 'TooManyOfOnePeer' | 'TooManyConnections'
}

/**
 * Selects the connections to close when the limit is exceeded. Attacks usually come from a few machines, so the machine with the most
 * connections loses its newest connection first.
 *
 * Two kinds of connection are protected, because they are unlikely to belong to an attacker: outbound connections, and connections to the
 * longest-connected neighbours. A member with a reservation at this relay is protected too, because it would become unreachable.
 *
 * If all peers run on one machine, the newest connection is closed.
 */
export function selectConnectionsToClose(
  open: readonly OpenConnection[],
  limits: Pick<typeof connectionLimits, 'openMax' | 'perPeerMax' | 'protectedMax'> = connectionLimits
): readonly ExcessConnection[] {
  const byAge = [...open].sort((a, b) => a.openedAtMs - b.openedAtMs)
  const ofPeers = [...Map.groupBy(byAge, each => each.peer).values()]
  // A peer over its limit loses its oldest connections, because old connections may have died unnoticed.
  const surplus = new Set(ofPeers.flatMap(all => all.slice(0, Math.max(0, all.length - limits.perPeerMax))))
  const excess: ExcessConnection[] = [...surplus].map(connection => ({ connection, reason: 'TooManyOfOnePeer' }))
  const left = byAge.filter(each => !surplus.has(each))
  const kept = selectProtected(left, limits.protectedMax)
  const machines = Map.groupBy(
    left.filter(each => !kept.has(each)),
    each => each.machine
  )
  for (let count = left.length; count > limits.openMax && machines.size > 0; count--) {
    const [machine, ofMachine] = findBusiestMachine(machines)
    const connection = ofMachine.pop()
    if (ofMachine.length === 0) machines.delete(machine)
    if (connection !== undefined) excess.push({ connection, reason: 'TooManyConnections' })
  }
  return excess
}

function selectProtected(byAge: readonly OpenConnection[], protectedMax: number): ReadonlySet<OpenConnection> {
  const peers = new Set<string>()
  for (const { peer, inbound, neighbour } of byAge)
    if (inbound && neighbour && peers.size < protectedMax) peers.add(peer)
  // Protect only one connection of each member with a relay reservation, so that these members cannot use up the connection limit.
  const reserved = new Map(byAge.filter(each => each.holdsReservation).map(each => [each.peer, each]))
  return new Set([...byAge.filter(each => !each.inbound || peers.has(each.peer)), ...reserved.values()])
}

function findBusiestMachine(machines: ReadonlyMap<string, OpenConnection[]>): [string, OpenConnection[]] {
  let most: [string, OpenConnection[]] = ['', []]
  for (const each of machines) if (each[1].length > most[1].length) most = each
  return most
}

/** Counts the unfinished handshakes of each machine, and limits them. */
export class HandshakeLimiter {
  readonly #perMachineMax: number
  readonly #machines = new Map<string, Set<object>>()

  constructor(perMachineMax: number) {
    this.#perMachineMax = perMachineMax
  }

  /**
   * Counts a new handshake.
   *
   * @param connection - identifies the handshake for {@link end}
   * @returns false if this machine has too many unfinished handshakes
   */
  begin(machine: string, connection: object): boolean {
    const ofMachine = this.#machines.get(machine) ?? new Set()
    if (ofMachine.size >= this.#perMachineMax) return false
    this.#machines.set(machine, ofMachine.add(connection))
    return true
  }

  /** Call it when the handshake has succeeded or its connection has closed. */
  end(machine: string, connection: object): void {
    const ofMachine = this.#machines.get(machine)
    ofMachine?.delete(connection)
    if (ofMachine?.size === 0) this.#machines.delete(machine)
  }

  get size(): number {
    let size = 0
    for (const ofMachine of this.#machines.values()) size += ofMachine.size
    return size
  }
}
