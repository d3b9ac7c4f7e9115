// A private network has these openings, and no others:
//
// - An endpoint that passes through the peer has a port on the machine's loopback. The peer relays it to the port inside.
// - Pasta forwards the direct endpoints, and is the way out.
// - A *door* is a loopback address inside that the peer relays to the same address on the machine. Bound databases, the members' addresses
//   and a local DNS resolver have doors.
//
// The network of a rehearsal has one opening through which a host queries the main endpoint, and doors to the copies of its databases.

import { createSocket, type Socket as UdpSocket } from 'node:dgram'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { connect, createServer, isIP, isIPv6, type AddressInfo, type Server, type Socket } from 'node:net'
import { hostname } from 'node:os'
import { InstarError, isDirect, mainEndpoint, messageOf, processesOf, type ProgramPlan } from '@instar/core'
import type { DirectPort, Launcher, Namespaces, RootLayers } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import { databaseServersOf } from './database-watch.js'
import type { FolderVolumes } from './files/folder-volumes.js'
import { rootNameOf } from './files/roots.js'
import type { MemberSource } from './member-view.js'
import { hasPrivateNetwork, loopback, portInside, type Address, type BoundEndpoint } from './ports.js'

/** The copy of a database in a rehearsal. */
export interface DatabaseCopy {
  readonly name: string
  /** Replaces the operator's value `database.<name>`. It names a door at `port`. */
  readonly binding: string
  readonly port: number
  readonly connect: () => Promise<Socket>
}

/** Says whose network to open. */
interface NetworkJob {
  readonly launcher: Pick<Launcher, 'openNamespaces'>
  readonly program: ProgramPlan
  readonly version: number
  readonly values: ConfigValues
  readonly folderOf: (bundle: string) => Promise<string>
  readonly endpoints: () => Promise<readonly BoundEndpoint[]>
  readonly copyOf?: string
  readonly databaseCopies?: readonly DatabaseCopy[]
  readonly volumes?: FolderVolumes | undefined
  readonly members?: Pick<MemberSource, 'addresses'> | undefined
}

/** The network that the commands of one program share. It also holds the roots of their images. */
export interface ProgramNetwork {
  readonly namespaces: Namespaces
  /** The port of the machine's loopback that leads to the main endpoint. */
  readonly mainPort: number | undefined
  /** Connects to the program. It rejects while the program does not listen, which a relayed port would hide. */
  readonly connect: (endpoint: BoundEndpoint) => Promise<Socket>
  /** Kills the commands that still run, and waits until the ports and the roots are free. Never rejects. */
  readonly close: () => Promise<void>
}

const doorsEveryMs = 1000
/** A program must not use up the peer's open files. */
const socketsPerDoorMax = 1024
const dnsPort = 53
const dnsAnswerMs = 10_000

/**
 * Opens the network of a program, unless the program uses the machine's. Only one may be open for a state directory, and no files of the
 * state may move meanwhile.
 *
 * @throws InstarError ProcessNotStarted
 */
export async function openNetwork(job: NetworkJob): Promise<ProgramNetwork | undefined> {
  if (job.copyOf === undefined && !hasPrivateNetwork(job.program)) return undefined
  return open(job, await job.endpoints(), await rootsOf(job))
}

/** Does the same for a single command, which needs no endpoints. */
export async function openNetworkOfCommand(job: NetworkJob): Promise<ProgramNetwork | undefined> {
  const { program, databaseCopies = [] } = job
  return hasPrivateNetwork(program) || databaseCopies.length > 0 ? open(job, [], await rootsOf(job)) : undefined
}

/** Finds out whether this machine allows the network of a program. Another program may run meanwhile. @throws InstarError ProcessNotStarted */
export async function assertNetworkPossible(job: NetworkJob): Promise<void> {
  if (!hasPrivateNetwork(job.program)) return
  const endpoint = (await job.endpoints()).find(each => isIPv6(each.host) && each.host !== '::')
  if (endpoint !== undefined) throw refusal(job, `that has only IPv4: set endpoint.${endpoint.name} to an IPv4 address`)
  await (await open(job, [], new Map())).close()
}

async function open(
  job: NetworkJob,
  endpoints: readonly BoundEndpoint[],
  roots: ReadonlyMap<string, RootLayers>
): Promise<ProgramNetwork> {
  const isRehearsal = job.copyOf !== undefined
  const ports = isRehearsal ? undefined : endpoints.filter(isDirect).flatMap(toDirectPorts)
  const namespaces = await job.launcher.openNamespaces({ roots, ports, isVolatile: isRehearsal }).catch(fail)
  const servers = new Map<string, Server>()
  const doors = new Doors(job, namespaces)
  const close = (): Promise<void> => {
    for (const server of servers.values()) server.close()
    return namespaces.close().then(() => doors.close())
  }
  function fail(cause: unknown): never {
    throw refusal(job, messageOf(cause), cause)
  }
  const connectTo = (endpoint: BoundEndpoint): Promise<Socket> => namespaces.connect(portInside(endpoint))
  try {
    namespaces.write('hosts', hostsOf(job.program))
    namespaces.write('resolv.conf', '')
    if (!isRehearsal) await doors.open()
    for (const copy of job.databaseCopies ?? []) {
      const door = Object.assign(await namespaces.listen(loopback, copy.port), { maxConnections: socketsPerDoorMax })
      servers.set(`database.${copy.name}`, relay(door, copy.connect))
    }
    for (const endpoint of endpoints.filter(each => (isRehearsal ? each.name === mainEndpoint : !isDirect(each)))) {
      const server = relay(createServer(), () => connectTo(endpoint))
      servers.set(endpoint.name, server)
      await once(server.listen(isRehearsal ? 0 : endpoint.port, loopback), 'listening')
    }
  } catch (thrown) {
    await close()
    fail(thrown)
  }
  const mainPort = (servers.get(mainEndpoint)?.address() as AddressInfo | undefined)?.port
  return { namespaces, mainPort, connect: connectTo, close }
}

function refusal({ program, version }: NetworkJob, reason: string, cause?: unknown): InstarError {
  const what = processesOf(program).some(each => each.image !== undefined) ? 'runs an image' : 'needs a private network'
  return new InstarError('ProcessNotStarted', `Version ${version} ${what}, but ${reason}.`, {
    cause,
    detail: { reason: 'machine' }
  })
}

async function rootsOf({ program, volumes, folderOf }: NetworkJob): Promise<Map<string, RootLayers>> {
  const roots = new Map<string, RootLayers>()
  for (const process of processesOf(program)) {
    const name = rootNameOf(program, process)
    if (name !== undefined && volumes !== undefined)
      roots.set(name, { image: await folderOf(process.bundle), directory: volumes.directoryOf(name) })
  }
  return roots
}

function toDirectPorts(endpoint: BoundEndpoint): DirectPort[] {
  const { kind, port } = endpoint
  const host = endpoint.host === '::' ? '0.0.0.0' : endpoint.host
  const protocols = kind === 'udp' ? (['udp'] as const) : (['tcp', 'udp'] as const)
  return protocols.map(protocol => ({ protocol, host, port, inner: portInside(endpoint) }))
}

/** The processes come first, so that they hide machines with the same names. */
function hostsOf(program: ProgramPlan): string {
  const names = ['localhost', ...processesOf(program).flatMap(({ name, aliases = [] }) => [name, ...aliases])]
  const others = hostLines().filter(([, ...aliases]) => !aliases.some(each => names.includes(each)))
  const lines = [...names.map(name => [loopback, name]), ['::1', 'localhost'], ...others, [loopback, hostname()]]
  return lines.map(words => `${words.join(' ')}\n`).join('')
}

/** Returns the lines of the machine's /etc/hosts, each as an address and its names. */
function hostLines(): string[][] {
  const lines = readOrEmpty('/etc/hosts').split('\n')
  return lines.map(line => line.replace(/#.*/, '').trim().split(/\s+/)).filter(words => words.length > 1)
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    // A machine without a network may lack the file.
    return ''
  }
}

/** Keeps the doors of one network up to date. Members join, and a machine gets its resolver only once it is online. */
class Doors {
  readonly #job: NetworkJob
  readonly #namespaces: Namespaces
  readonly #open = new Map<string, Server | UdpSocket>()
  #databases: readonly Address[] = []
  #ownPorts: readonly number[] = []
  #resolverText = ''
  #timer: NodeJS.Timeout | undefined
  #isClosed = false

  constructor(job: NetworkJob, namespaces: Namespaces) {
    this.#job = job
    this.#namespaces = namespaces
  }

  async open(): Promise<void> {
    const { program, values, endpoints } = this.#job
    const hosts = [[loopback, 'localhost'], ...hostLines()]
    this.#databases = databaseServersOf(program, values).flatMap(({ host, port }) =>
      (isIP(host) === 0 ? hosts.filter(words => words.includes(host)) : [[host]]).map(([ip = '']) => ({
        host: ip,
        port
      }))
    )
    this.#ownPorts = (await endpoints()).map(portInside)
    await this.#update()
  }

  close(): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
    for (const door of this.#open.values()) door.close()
    this.#open.clear()
  }

  async #update(): Promise<void> {
    const text = readOrEmpty('/etc/resolv.conf')
    if (text !== this.#resolverText) this.#namespaces.write('resolv.conf', text)
    this.#resolverText = text
    const resolvers = (text.match(/(?<=^nameserver\s+)\S+/gm) ?? [loopback]).map(host => ({ host, port: dnsPort }))
    // A door would keep the program from listening on that port at all addresses.
    const isPossible = ({ host, port }: Address): boolean => isLoopback(host) && !this.#ownPorts.includes(port)
    const wanted = new Map<string, () => Promise<Server | UdpSocket>>()
    for (const { host, port } of [...this.#databases, ...resolvers, ...(this.#job.members?.addresses() ?? [])].filter(
      isPossible
    ))
      wanted.set(`tcp ${host} ${port}`, async () => {
        const server = Object.assign(await this.#namespaces.listen(host, port), { maxConnections: socketsPerDoorMax })
        return relay(server, () => Promise.resolve(connect(port, host)))
      })
    for (const { host, port } of resolvers.filter(isPossible))
      wanted.set(`udp ${host}`, async () => relayQueries(await this.#namespaces.bind(host, port), host))
    for (const [key, door] of this.#open) if (!wanted.has(key) && this.#open.delete(key)) door.close()
    for (const [key, make] of wanted) {
      // If the program itself has taken the address, the next round tries again.
      const door = this.#open.has(key) ? undefined : await make().catch(() => undefined)
      if (door !== undefined) this.#open.set(key, door)
    }
    if (this.#isClosed) this.close()
    else this.#later()
  }

  #later(): void {
    this.#timer = setTimeout(
      () => void this.#update().catch(() => this.#isClosed || this.#later()),
      doorsEveryMs
    ).unref()
  }
}

function isLoopback(host: string): boolean {
  return isIP(host) !== 0 && (host.startsWith('127.') || host === '::1')
}

/** Passes each connection of a server on to a connection of `reach`. */
function relay(server: Server, reach: () => Promise<Socket>): Server {
  // An error of a listening server concerns only one connection.
  server.on('error', () => undefined)
  return server.on('connection', caller => {
    Object.assign(caller, { allowHalfOpen: true }).on('error', () => undefined)
    void reach().then(
      target => {
        Object.assign(target, { allowHalfOpen: true }).on('error', () => caller.resetAndDestroy())
        if (caller.destroyed) return void target.destroy()
        caller.on('error', () => target.destroy())
        caller.setNoDelay().pipe(target.setNoDelay()).pipe(caller)
      },
      () => caller.destroy()
    )
  })
}

/** Passes each DNS query on to a resolver of the machine, and its answer back. */
function relayQueries(door: UdpSocket, host: string): UdpSocket {
  const pending = new Set<() => void>()
  door.on('error', () => undefined).once('close', () => pending.forEach(end => end()))
  return door.on('message', (query, from) => {
    if (pending.size >= socketsPerDoorMax) return
    const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4')
    const end = (): void => {
      clearTimeout(timer)
      if (pending.delete(end)) socket.close()
    }
    const timer = setTimeout(end, dnsAnswerMs)
    pending.add(end)
    socket.on('error', end).once('message', answer => door.send(answer, from.port, from.address, end))
    socket.once('connect', () => socket.send(query)).connect(dnsPort, host)
  })
}
