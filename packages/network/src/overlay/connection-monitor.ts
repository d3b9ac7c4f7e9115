import { closeIfSilent, createTrafficDetector } from '@instar/rpc'
import type { Connection } from '@libp2p/interface'
import { pingLimits } from './limits.js'

export interface ConnectionMonitorInit {
  readonly connections: () => readonly Connection[]
  /** Whether a peer is an admitted neighbour. These peers are pinged separately, so that other connections cannot delay their pings. */
  readonly isPreferred: (peer: string) => boolean
  readonly limits?: typeof pingLimits
}

/**
 * Closes connections that stay silent after a ping. libp2p's own monitor pings every connection in every round, which costs 4 % of a core
 * with 300 idle clients. This monitor pings a fixed number of clients per round. Its pings of members are the liveness probes of §13.
 */
export class ConnectionMonitor {
  readonly #init: ConnectionMonitorInit
  readonly #limits: typeof pingLimits
  /** The round in which each connection was last pinged, or first seen. */
  readonly #lastRound = new WeakMap<Connection, number>()
  readonly #traffic = new WeakMap<Connection, () => boolean>()
  #round = 0
  #timer: NodeJS.Timeout | undefined

  constructor(init: ConnectionMonitorInit) {
    this.#init = init
    this.#limits = init.limits ?? pingLimits
  }

  start(): void {
    this.#timer = setInterval(() => void this.pingRound(), this.#limits.everyMs)
  }

  stop(): void {
    clearInterval(this.#timer)
  }

  /** Pings the connections that have waited longest for a ping. Resolves when each of them has responded, or has been closed. */
  async pingRound(): Promise<void> {
    const preferred: Connection[] = []
    const others: Connection[] = []
    for (const connection of this.#init.connections()) {
      if (!this.#lastRound.has(connection)) this.#lastRound.set(connection, this.#round)
      const group = this.#init.isPreferred(connection.remotePeer.toString()) ? preferred : others
      group.push(connection)
    }
    const lastRound = (connection: Connection) => this.#lastRound.get(connection) ?? 0
    this.#round++
    const { idleRounds, fewMembers, perRoundMax } = this.#limits
    const rounds = preferred.length > fewMembers ? idleRounds : 1
    const due = [
      // Ping busy connections in every round. The other end's own ping may be stuck behind the data that it is sending. The other end then
      // relies on this peer's pings to see that the connection is alive.
      ...preferred.filter(each => this.#isBusy(each) || this.#round - lastRound(each) >= rounds),
      ...others.sort((a, b) => lastRound(a) - lastRound(b)).slice(0, perRoundMax)
    ]
    for (const connection of due) this.#lastRound.set(connection, this.#round)
    const { silenceMs, relayedSilenceMs } = this.#limits
    await Promise.all(due.map(each => closeIfSilent(each, each.direct ? silenceMs : relayedSilenceMs)))
  }

  #isBusy(connection: Connection): boolean {
    const isBusy = this.#traffic.get(connection) ?? createTrafficDetector(connection)
    this.#traffic.set(connection, isBusy)
    return isBusy()
  }
}
