import { messageOf } from '@instar/formats'
import { classifyAddressScope } from '@instar/rpc'
import createMdns from 'multicast-dns'
import type { Logger } from 'pino'

export interface LanDiscoveryInit {
  readonly network: string
  /** Returns this peer's multiaddrs, each with `/p2p/<peer id>`. */
  readonly addresses: () => readonly string[]
  /** Receives an address that another machine has announced over multicast DNS. The text is not validated yet. */
  readonly onAddress: (address: string) => void
  readonly log: Logger
}

const announceIntervalMs = 5000

/**
 * Discovers peers of the same Instar network on the LAN. Discovery runs from the creation of this object until `stop`. Each peer
 * periodically announces its address as a multicast DNS record. Each network interface has its own socket, because the single socket of
 * `@libp2p/mdns` sends nothing without a default route.
 */
export class LanDiscovery {
  readonly #init: LanDiscoveryInit
  readonly #name: string
  readonly #sockets = new Map<string, createMdns.MulticastDNS>()
  readonly #timer = setInterval(() => this.#announce(), announceIntervalMs)

  constructor(init: LanDiscoveryInit) {
    this.#init = init
    this.#name = `${init.network.slice(0, 16)}._instar._tcp.local`
    this.#announce()
  }

  stop(): void {
    clearInterval(this.#timer)
    for (const socket of this.#sockets.values()) socket.destroy()
  }

  #announce(): void {
    const local = this.#init
      .addresses()
      .filter(each => each.startsWith('/ip4/') && classifyAddressScope(each) === 'local')
    for (const [address, socket] of this.#sockets) {
      if (local.includes(address)) continue
      socket.destroy()
      this.#sockets.delete(address)
    }
    for (const address of local) {
      const socket = this.#sockets.get(address) ?? this.#open(address)
      socket.respond([{ name: this.#name, type: 'TXT', ttl: 30, data: address }])
    }
  }

  #open(address: string): createMdns.MulticastDNS {
    const { onAddress, log } = this.#init
    const socket = createMdns({ interface: address.split('/')[2], bind: '0.0.0.0' })
    socket.on('error', thrown => log.warn({ cause: messageOf(thrown) }, 'cannot use mDNS'))
    socket.on('response', ({ answers = [] }) => {
      for (const each of answers) if (each.type === 'TXT' && each.name === this.#name) onAddress(String(each.data))
    })
    this.#sockets.set(address, socket)
    return socket
  }
}
