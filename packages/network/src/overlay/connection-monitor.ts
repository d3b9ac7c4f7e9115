import { closeIfSilent } from '@instar/rpc'
import type { Connection } from '@libp2p/interface'
import { pingLimits } from './limits.js'

export interface ConnectionMonitorInit {
  readonly connections: () => readonly Connection[]
  /** Whether a connection leads to an admitted neighbour. These connections have their own share of the pings. */
  readonly isPreferred: (peer: string) => boolean
  readonly limits?: typeof pingLimits
}

/**
 * Closes connections that stay silent after a ping. libp2p's own monitor pings every connection in every round, which costs 4 % of a core
 * with 300 idle clients. This monitor sends a fixed number of pings, so it finds a dead connection later if there are many connections.
 */
export class ConnectionMonitor {
  readonly #init: ConnectionMonitorInit
  readonly #limits: typeof pingLimits
  /** The round in which each connection was last pinged, or first seen. */
  readonly #lastRound = new WeakMap<Connection, number>()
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

  /** Pings the connections that have waited longest for a ping. Resolves when each of them has answered, or has been closed. */
  async pingRound(): Promise<void> {
    const preferred: Connection[] = []
    const others: Connection[] = []
    for (const connection of this.#init.connections()) {
      if (!this.#lastRound.has(connection)) this.#lastRound.set(connection, this.#round)
      const group = this.#init.isPreferred(connection.remotePeer.toString()) ? preferred : others
      group.push(connection)
    }
    const lastRound = (connection: Connection) => this.#lastRound.get(connection) ?? 0
    const due = [preferred, others].flatMap(group =>
      group.sort((a, b) => lastRound(a) - lastRound(b)).slice(0, this.#limits.perRoundMax)
    )
    this.#round++
    for (const connection of due) this.#lastRound.set(connection, this.#round)
    const { silenceMs, relayedSilenceMs } = this.#limits
    await Promise.all(due.map(each => closeIfSilent(each, each.direct ? silenceMs : relayedSilenceMs)))
  }
}
