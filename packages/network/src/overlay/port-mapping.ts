import { setTimeout as wait } from 'node:timers/promises'
import { upnpNat, type Gateway } from '@achingbrain/nat-port-mapper'
import { messageOf } from '@instar/formats'
import { classifyAddressScope } from '@instar/rpc'

/**
 * How often the port mapping is renewed. Renewal is needed because a router loses the mapping when it restarts, and does not notify this
 * peer when its external address changes.
 */
const renewMs = 60_000
const upnpTimeoutMs = 5000

/**
 * Uses UPnP to keep a port of the router forwarded to this peer, from the creation of this object until `stop`. After that, the router
 * drops the mapping within an hour.
 */
export class PortMapping {
  /** The router's external address with the forwarded port. Empty while there is no mapping. */
  addresses: readonly string[] = []
  /** Why the last attempt failed. */
  error: string | undefined
  readonly #stopping = new AbortController()
  readonly #running: Promise<void>

  /** @param listening - returns the multiaddrs on which the peer listens */
  constructor(listening: () => readonly string[]) {
    this.#running = this.#run(listening)
  }

  async stop(): Promise<void> {
    this.#stopping.abort()
    await this.#running
  }

  async #run(listening: () => readonly string[]): Promise<void> {
    const { signal } = this.#stopping
    while (!signal.aborted) {
      try {
        this.addresses = [await this.#map(listening())]
        this.error = undefined
      } catch (thrown) {
        this.addresses = []
        this.error = messageOf(thrown)
      }
      // The wait rejects only after `stop` was called. Ignore the rejection, because the loop then ends anyway.
      await wait(renewMs, undefined, { signal }).catch(() => undefined)
    }
  }

  async #map(listening: readonly string[]): Promise<string> {
    const local = listening.filter(each => each.startsWith('/ip4/') && classifyAddressScope(each) === 'local')
    if (local.length === 0) throw new Error('this peer listens on no IPv4 address of a local network')
    const router = await this.#findRouter()
    // A machine can be in several networks, such as that of its containers. Prefer the address in the router's subnet.
    const near = local.find(each => each.startsWith(`/ip4/${router.host.replace(/\d+$/, '')}`)) ?? local[0] ?? ''
    const [, , ip = '', , port] = near.split('/')
    const externalPort = Number(this.addresses[0]?.split('/')[4] ?? port)
    const mapped = await router.map(Number(port), ip, {
      protocol: 'TCP',
      externalPort,
      signal: this.#createTimeoutSignal()
    })
    const address = `/ip4/${mapped.externalHost}/tcp/${mapped.externalPort}`
    if (!/^\/ip4\/[1-9][\d.]+\/tcp\/\d+$/.test(address) || classifyAddressScope(address) !== 'public')
      throw new Error(`the router has no public address (${mapped.externalHost})`)
    return address
  }

  async #findRouter(): Promise<Gateway> {
    const client = upnpNat({ description: 'Instar', autoRefresh: false, ttl: 3_600_000 })
    for await (const router of client.findGateways({ signal: this.#createTimeoutSignal(), searchInterval: 1000 }))
      if (router.family === 'IPv4') return router
    throw new Error('no router responds to UPnP (IGD version 2)')
  }

  #createTimeoutSignal(): AbortSignal {
    return AbortSignal.any([this.#stopping.signal, AbortSignal.timeout(upnpTimeoutMs)])
  }
}
