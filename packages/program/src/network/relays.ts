// Relays TCP connections and UDP datagrams between the machine and a private network (program-network.ts).

import { createSocket, type Socket as UdpSocket } from 'node:dgram'
import { readFileSync } from 'node:fs'
import { connect, isIP, isIPv6, type Server, type Socket } from 'node:net'
import { hasContainers, type ProgramPlan } from '@instar/formats'
import type { BoundEndpoint, HostAndPort, MemberListProvider } from '@instar/driver'
import { relayConnections } from '@instar/driver/sockets'
import type { SharedNamespaces } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import { listDatabaseAddresses } from './database-watch.js'
import { innerPortOf, loopback } from './ports.js'
import { isInternalContainer } from './topology.js'

/** The fields of a job that determine which of the machine's addresses are forwarded into a private network. */
export interface PortForwardsInit {
  readonly program: ProgramPlan
  readonly values: ConfigValues
  readonly endpoints: () => Promise<readonly BoundEndpoint[]>
  readonly members?: Pick<MemberListProvider, 'addresses'> | undefined
}

const updateEveryMs = 1000
/** Limits the sockets of one forwarded port, so that a program cannot exhaust the peer's file descriptors. */
const socketsPerForwardMax = 1024
const dnsPort = 53
const dnsTimeoutMs = 10_000

/** Returns the lines of the machine's /etc/hosts, each as an address and its names. */
export function loadMachineHosts(): string[][] {
  const lines = readTextOrEmpty('/etc/hosts').split('\n')
  return lines.map(line => line.replace(/#.*/, '').trim().split(/\s+/)).filter(fields => fields.length > 1)
}

/** Reads a text file such as /etc/hosts, or returns an empty string if that fails. */
export function readTextOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    // A machine without a network may lack the file.
    return ''
  }
}

/**
 * Makes the machine's local databases, member addresses and DNS resolver reachable from one private network. It updates the forwarded ports
 * regularly, because members join, and a machine gets its resolver only once it is online.
 */
export class PortForwards {
  readonly #job: PortForwardsInit
  readonly #namespaces: SharedNamespaces
  readonly #bridge: string | undefined
  readonly #open = new Map<string, Server | UdpSocket>()
  #databases: readonly HostAndPort[] = []
  #ownPorts: readonly number[] = []
  #resolverText = ''
  #timer: NodeJS.Timeout | undefined
  #isClosed = false

  /**
   * @param bridge the gateway address of the containers' bridges. Pass it only for the namespace that holds those bridges, where only DNS
   *   is forwarded
   */
  constructor(job: PortForwardsInit, namespaces: SharedNamespaces, bridge?: string) {
    this.#bridge = bridge
    this.#job = job
    this.#namespaces = namespaces
  }

  async open(): Promise<void> {
    const { program, values, endpoints } = this.#job
    const hosts = [[loopback, 'localhost'], ...loadMachineHosts()]
    this.#databases = listDatabaseAddresses(program, values).flatMap(({ host, port }) =>
      (isIP(host) === 0 ? hosts.filter(fields => fields.includes(host)) : [[host]]).map(([ip = '']) => ({
        host: ip,
        port
      }))
    )
    this.#ownPorts = (await endpoints()).map(innerPortOf)
    await this.#update()
  }

  close(): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
    for (const listener of this.#open.values()) listener.close()
    this.#open.clear()
  }

  async #update(): Promise<void> {
    const text = readTextOrEmpty('/etc/resolv.conf')
    if (text !== this.#resolverText) this.#namespaces.write('resolv.conf', text)
    this.#resolverText = text
    const resolvers = (text.match(/(?<=^nameserver\s+)\S+/gm) ?? [loopback]).map(host => ({ host, port: dnsPort }))
    // Do not forward a port that the program uses itself, because the program could then not listen on that port at all addresses. For the
    // same reason, containers send DNS queries to their bridge instead of to loopback.
    const isPossible = ({ host, port }: HostAndPort): boolean => isLoopback(host) && !this.#ownPorts.includes(port)
    const [network, bridge] = [this.#namespaces, this.#bridge]
    const asked = bridge ? resolvers.slice(0, 1) : hasContainers(this.#job.program) ? [] : resolvers.filter(isPossible)
    const servers = bridge ? [] : [...this.#databases, ...(this.#job.members?.addresses() ?? [])].filter(isPossible)
    // Refuse DNS queries from containers that have only internal networks, because such queries could exfiltrate data.
    const admit = async <T>(sender: string | undefined, open: () => T): Promise<T> =>
      bridge && isInternalContainer(this.#job.program, sender)
        ? Promise.reject(new Error('its networks are internal'))
        : open()
    const wanted = new Map<string, () => Promise<Server | UdpSocket>>()
    for (const { host, port } of [...servers, ...asked])
      wanted.set(`tcp ${host} ${port}`, () =>
        forwardFromNamespace(network, { host: bridge ?? host, port }, caller =>
          admit(caller.remoteAddress, () => connect(port, host))
        )
      )
    for (const each of asked) {
      const open = (sender: string) => admit(sender, () => createSocket(isIPv6(each.host) ? 'udp6' : 'udp4'))
      wanted.set(`udp ${each.host}`, async () =>
        relayDatagrams(await network.bind(bridge ?? each.host, dnsPort), open, each, dnsTimeoutMs)
      )
    }
    for (const [key, listener] of this.#open) if (!wanted.has(key) && this.#open.delete(key)) listener.close()
    for (const [key, make] of wanted) {
      // Listening fails if the program itself uses the address. The next update then tries again.
      const listener = this.#open.has(key) ? undefined : await make().catch(() => undefined)
      if (listener !== undefined) this.#open.set(key, listener)
    }
    if (this.#isClosed) this.close()
    else this.#scheduleUpdate()
  }

  #scheduleUpdate(): void {
    this.#timer = setTimeout(
      () => void this.#update().catch(() => this.#isClosed || this.#scheduleUpdate()),
      updateEveryMs
    ).unref()
  }
}

function isLoopback(host: string): boolean {
  return isIP(host) !== 0 && (host.startsWith('127.') || host === '::1')
}

/** Listens at an address inside a network namespace, and relays each connection to a socket that `reach` opens. */
export async function forwardFromNamespace(
  network: SharedNamespaces,
  { host, port }: HostAndPort,
  reach: (caller: Socket) => Promise<Socket>
): Promise<Server> {
  return relayConnections(
    Object.assign(await network.listen(host, port), { maxConnections: socketsPerForwardMax }),
    reach
  )
}

/**
 * Relays each UDP datagram to `target`, and the replies back to its sender. Each sender gets its own socket from `open`, which closes after
 * `quietMs` without a datagram from that sender.
 */
export function relayDatagrams(
  listener: UdpSocket,
  open: (sender: string) => Promise<UdpSocket>,
  target: HostAndPort,
  quietMs: number
): UdpSocket {
  const senders = new Map<string, { readonly socket: Promise<UdpSocket>; readonly timer: NodeJS.Timeout }>()
  // Errors are ignored, because UDP may lose any datagram anyway.
  const drop = (): void => undefined
  const end = (key = ''): void => {
    clearTimeout(senders.get(key)?.timer)
    senders
      .get(key)
      ?.socket.then(each => each.close())
      .catch(drop)
    senders.delete(key)
  }
  listener.on('error', drop).once('close', () => [...senders.keys()].forEach(key => end(key)))
  return listener.on('message', (datagram, { address, port }) => {
    const key = `${address} ${port}`
    if (!senders.has(key)) {
      if (senders.size >= socketsPerForwardMax) end(senders.keys().next().value)
      const socket = open(address).then(async each => {
        each.on('error', drop).on(
          'message',
          reply =>
            void Promise.resolve()
              .then(() => listener.send(reply, port, address))
              .catch(drop)
        )
        await new Promise<void>(resolve => each.connect(target.port, target.host, resolve))
        return each
      })
      senders.set(key, { socket, timer: setTimeout(end, quietMs, key) })
    }
    senders.get(key)?.timer.refresh()
    senders
      .get(key)
      ?.socket.then(each => each.send(datagram))
      .catch(drop)
  })
}
