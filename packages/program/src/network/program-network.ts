// Sets up the private network of a program. Traffic enters and leaves it only in these ways:
//
// - An endpoint that passes through the peer has a port on the machine's loopback. The peer relays it to the port inside.
// - Pasta, a user-mode network stack, forwards the direct endpoints and carries outgoing connections.
// - A *port forward* is a loopback address inside that the peer relays to the same address on the machine. Bound databases, the members'
//   addresses and a local DNS resolver get one.
//
// Each container has such a network namespace of its own. Bridges connect the containers (topology.ts), and the peer calls them from the
// bridges' gateway address.
//
// Without an uplink, as in a rehearsal, a network has only its published endpoints, and port forwards to the copies of its databases.

import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createServer, isIPv6, type AddressInfo, type Socket } from 'node:net'
import { hostname, networkInterfaces } from 'node:os'
import {
  hasContainers,
  InstarError,
  isDirectEndpoint,
  listProgramProcesses,
  mainEndpointName,
  messageOf,
  type ContainerDeclaration,
  type ProcessPlan,
  type ProgramPlan
} from '@instar/formats'
import { type BoundEndpoint, hasPrivateNetwork } from '@instar/driver'
import { relayConnections } from '@instar/driver/sockets'
import type { ForwardedPort, Launcher, OverlayLayers, RunningCommand, SharedNamespaces } from '@instar/sandbox'
import type { ContainerFileOwnership } from '../files/containers.js'
import type { FolderVolumes } from '../files/folder-volumes.js'
import { computeRootVolumeName } from '../files/roots.js'
import { enableFileHelper } from '../helper/file-helper.js'
import { innerPortOf, loopback } from './ports.js'
import {
  forwardFromNamespace,
  loadMachineHosts,
  PortForwards,
  readTextOrEmpty,
  relayDatagrams,
  type PortForwardsInit
} from './relays.js'
import {
  bridgeGatewayAddress,
  isInternalContainer,
  listHostNames,
  planBridges,
  resolveProcessAddress
} from './topology.js'

/** A temporary database server for a rehearsal. It holds a copy of one of the program's databases. */
export interface DatabaseCopy {
  readonly name: string
  /**
   * The value that replaces the operator's setting `database.<name>`. It contains a URL that points to `port` on the program's loopback.
   * That port is forwarded to the copy.
   */
  readonly binding: string
  readonly port: number
  readonly connect: () => Promise<Socket>
  /** Starts a client that logs in to the copy as its superuser. The caller handles the client's standard input and output. */
  readonly startClient: (argv: readonly string[]) => Promise<RunningCommand>
}

/** The fields of a job that are needed to open its program's network. */
interface NetworkJob extends PortForwardsInit {
  readonly launcher: Pick<Launcher, 'openNamespaces' | 'sandbox'>
  readonly version: number
  readonly folderOf: (bundle: string) => Promise<string>
  readonly hasUplink: boolean
  readonly publish: (endpoints: readonly BoundEndpoint[]) => readonly BoundEndpoint[]
  readonly databaseCopies: readonly DatabaseCopy[]
  readonly overlays?: ReadonlyMap<string, OverlayLayers> | undefined
  readonly volumes?: FolderVolumes | undefined
  readonly containers?: ContainerFileOwnership | undefined
}

/** The private network that the commands of one program share. Its namespaces also hold the mounted root file systems of their images. */
export interface ProgramNetwork {
  readonly namespaces: SharedNamespaces
  /** The port of the machine's loopback that leads to the main endpoint. */
  readonly mainPort: number | undefined
  /** Returns the network namespace of a container, or `machine` if the container uses the machine's network. */
  readonly networkOf: (process: string) => SharedNamespaces | 'machine'
  /** Connects directly to the program, and rejects if the program is not listening. A relayed port would accept the connection even then. */
  readonly connect: (endpoint: BoundEndpoint) => Promise<Socket>
  /** Kills the commands that still run, and waits until the ports and the root file systems are free. Never rejects. */
  readonly close: () => Promise<void>
}

const udpIdleTimeoutMs = 120_000

/**
 * Opens the private network of a program. Returns undefined if the program uses the machine's network. Only one network may be open for a
 * state directory, and the state's files must not move while it is open.
 *
 * @throws InstarError ProcessNotStarted
 */
export async function openProgramNetwork(job: NetworkJob): Promise<ProgramNetwork | undefined> {
  if (job.hasUplink && !hasPrivateNetwork(job.program)) return undefined
  return openPrivateNetwork(job, job.publish(await job.endpoints()), await collectRootLayers(job))
}

/** Like {@link openProgramNetwork}, but for a single command such as a migration, which needs no endpoints. */
export async function openNetworkForCommand(job: NetworkJob): Promise<ProgramNetwork | undefined> {
  const { program, databaseCopies, overlays = new Map() } = job
  const isNeeded = hasPrivateNetwork(program) || databaseCopies.length + overlays.size > 0
  return isNeeded ? openPrivateNetwork(job, [], await collectRootLayers(job)) : undefined
}

/**
 * Checks that this machine can set up the private network that a program needs. Another program may be running meanwhile.
 * @throws InstarError ProcessNotStarted
 */
export async function assertPrivateNetworkAvailable(job: NetworkJob): Promise<void> {
  await assertAddressesAndDevicesUsable(job)
  if (job.hasUplink && hasPrivateNetwork(job.program)) await (await openPrivateNetwork(job, [], new Map())).close()
}

/**
 * Checks that a program with a private network has no endpoint on a specific IPv6 address, and that the devices of these processes exist.
 * It starts no process.
 * @throws InstarError ProcessNotStarted
 */
export async function assertAddressesAndDevicesUsable(
  job: NetworkJob,
  processes = listProgramProcesses(job.program)
): Promise<void> {
  if (!hasPrivateNetwork(job.program)) return
  const endpoint = (await job.endpoints()).find(each => isIPv6(each.host) && each.host !== '::')
  if (endpoint !== undefined)
    throw createUnsupportedMachineError(
      job,
      `that has only IPv4: run \`instar service endpoint bind ${endpoint.name}\` with an IPv4 address`
    )
  const devices = processes.flatMap(each => Object.values(each.image?.container?.devices ?? {}))
  const missing = devices.find(path => !existsSync(path))
  if (missing !== undefined)
    throw createUnsupportedMachineError(job, `this machine has no device ${missing}: connect it, or load its driver`)
}

async function openPrivateNetwork(
  job: NetworkJob,
  endpoints: readonly BoundEndpoint[],
  roots: ReadonlyMap<string, OverlayLayers>
): Promise<ProgramNetwork> {
  const { program, hasUplink, databaseCopies } = job
  const fail = (cause: unknown): never => {
    throw createUnsupportedMachineError(job, messageOf(cause), cause)
  }
  const [namespaces, bridged] = await openNamespaces(job, endpoints, roots).catch(fail)
  const relays: Array<{ close: () => unknown }> = []
  const close = (): Promise<void> => {
    for (const each of relays.splice(0)) each.close()
    return namespaces.close()
  }
  const connect = (endpoint: BoundEndpoint) =>
    namespaces.connect(resolveProcessAddress(program, endpoint.process), innerPortOf(endpoint))
  const networkOf = (process: string) => bridged.get(resolveProcessAddress(program, process)) ?? 'machine'
  let mainPort: number | undefined
  try {
    namespaces.write('hosts', formatHostsFile(program))
    namespaces.write('resolv.conf', '')
    for (const network of [namespaces, ...bridged.values()]) {
      const forwards = new PortForwards(
        job,
        network,
        network === namespaces && hasContainers(program) ? bridgeGatewayAddress : undefined
      )
      relays.push(forwards)
      if (hasUplink) await forwards.open()
      for (const copy of databaseCopies)
        relays.push(await forwardFromNamespace(network, { ...copy, host: loopback }, copy.connect))
    }
    for (const endpoint of endpoints.filter(each => !isDirectEndpoint(each))) {
      const server = relayConnections(createServer(), () => connect(endpoint))
      relays.push(server)
      await once(server.listen(endpoint.port, loopback), 'listening')
      if (endpoint.name === mainEndpointName) mainPort = (server.address() as AddressInfo).port
    }
    for (const endpoint of endpoints.filter(each => isUdpRelayedByPeer(program, each))) {
      const target = { host: resolveProcessAddress(program, endpoint.process), port: innerPortOf(endpoint) }
      const forwarder = relayDatagrams(
        createSocket('udp4'),
        () => namespaces.bind('0.0.0.0', 0),
        target,
        udpIdleTimeoutMs
      )
      relays.push(forwarder)
      await once(forwarder.bind(endpoint.port, outerHostOf(endpoint)), 'listening')
    }
  } catch (thrown) {
    await close()
    fail(thrown)
  }
  return { namespaces, mainPort, networkOf, connect, close }
}

/** Opens the namespaces that all processes share, and the network namespaces of the containers, keyed by IP address. */
async function openNamespaces(
  { launcher, program, hasUplink }: NetworkJob,
  endpoints: readonly BoundEndpoint[],
  roots: ReadonlyMap<string, OverlayLayers>
): Promise<readonly [SharedNamespaces, ReadonlyMap<string, SharedNamespaces>]> {
  const direct = endpoints.filter(each => isDirectEndpoint(each) && !isUdpRelayedByPeer(program, each))
  const portsAt = (address: string) =>
    direct.filter(each => resolveProcessAddress(program, each.process) === address).flatMap(toDirectPorts)
  if (!hasContainers(program)) return [await launcher.openNamespaces({ roots, ports: portsAt(loopback) }), new Map()]
  const users = launcher.sandbox && (await enableFileHelper())
  const hasOwn = ({ networkOf, hostNetwork }: ContainerDeclaration = {}) =>
    networkOf === undefined && !(hasUplink && hostNetwork)
  const names = listProgramProcesses(program).flatMap(each => (hasOwn(each.image?.container) ? each.name : []))
  const first = launcher.openNamespaces({ roots, users })
  const others = planBridges(program, names).map(async member => {
    const ports = isInternalContainer(program, member.address) ? undefined : portsAt(member.address)
    return [member, await launcher.openNamespaces({ roots: new Map(), users, ports })] as const
  })
  const opened = await Promise.allSettled([first, ...others.map(async each => (await each)[1])])
  try {
    const [shared, ...own] = await Promise.all([first, ...others])
    await shared.bridge(bridgeGatewayAddress, new Map(own))
    return [shared, new Map(own.map(([{ address }, each]) => [address, each]))]
  } catch (thrown) {
    for (const each of opened) if (each.status === 'fulfilled') await each.value.close()
    throw thrown
  }
}

/**
 * Whether the peer relays a UDP endpoint itself instead of through pasta, although that hides the callers' addresses. There are three
 * reasons. Pasta is not allowed to open a port below 1024. Debian 12's pasta drops replies to callers on loopback if the outer and the
 * inner port differ. A container with only internal networks has no pasta.
 */
function isUdpRelayedByPeer(program: ProgramPlan, endpoint: BoundEndpoint): boolean {
  if (isInternalContainer(program, resolveProcessAddress(program, endpoint.process))) return endpoint.kind === 'udp'
  const host = outerHostOf(endpoint)
  const hasLocalCallers = host === loopback || (host === '0.0.0.0' && hasContainers(program))
  return (
    endpoint.kind === 'udp' && (endpoint.port < 1024 || (hasLocalCallers && endpoint.port !== innerPortOf(endpoint)))
  )
}

function outerHostOf({ host }: BoundEndpoint): string {
  return host === '::' ? '0.0.0.0' : host
}

function createUnsupportedMachineError({ program, version }: NetworkJob, reason: string, cause?: unknown): InstarError {
  const what = listProgramProcesses(program).some(each => each.image !== undefined)
    ? 'runs an image'
    : 'needs a private network'
  return new InstarError('ProcessNotStarted', `Version ${version} ${what}, but ${reason}.`, {
    cause,
    detail: { reason: 'machine' }
  })
}

async function collectRootLayers({ program, volumes, containers, folderOf, overlays }: NetworkJob) {
  const roots = new Map(overlays)
  for (const process of listProgramProcesses(program)) {
    const name = computeRootVolumeName(program, process)
    if (name === undefined || volumes === undefined) continue
    const image = await folderOf(process.bundle)
    const owned = hasContainers(program) ? await containers?.ensureOwnedLayer(process.bundle, image) : undefined
    roots.set(name, { image, owned, directory: volumes.directoryOf(name) })
  }
  return roots
}

function toDirectPorts(endpoint: BoundEndpoint): ForwardedPort[] {
  const { kind, port } = endpoint
  const host = outerHostOf(endpoint)
  const protocols = kind === 'udp' ? (['udp'] as const) : (['tcp', 'udp'] as const)
  return protocols.map(protocol => ({ protocol, host, port, inner: innerPortOf(endpoint) }))
}

/** Returns the text of /etc/hosts. The processes come first, so that they take precedence over machines with the same names. */
function formatHostsFile(program: ProgramPlan, viewer?: string): string {
  const lines = [[loopback, 'localhost'], ...listHostNames(program, viewer), ['::1', 'localhost']]
  const others = loadMachineHosts().filter(([, ...aliases]) => !lines.some(([, name = '']) => aliases.includes(name)))
  return toLines([...lines, ...others, [loopback, hostname()]])
}

/** Returns the contents of a container's /etc/hostname, /etc/hosts and /etc/resolv.conf, by path. */
export function buildEtcNetworkFiles(
  { program, hasUplink }: NetworkJob,
  { name, image }: ProcessPlan,
  isOfMachine: boolean
): Record<string, string> {
  const { hosts = {}, hostname: ownName = hostname() } = image?.container ?? {}
  // The address for Docker's special host name `host-gateway`. As under Docker, a container can use it to reach the servers that listen on
  // all addresses of the machine.
  const machine = () =>
    Object.values(networkInterfaces())
      .flat()
      .find(each => each?.family === 'IPv4' && !each.internal)?.address
  const extra = Object.entries(hosts).map(([host, ip]) => [
    ip === 'host-gateway' ? (machine() ?? bridgeGatewayAddress) : ip,
    host
  ])
  const first = toLines([...extra, [isOfMachine ? loopback : resolveProcessAddress(program, name), ownName]])
  const resolvers = hasUplink ? readTextOrEmpty('/etc/resolv.conf') : ''
  // A container with only internal networks gets no resolver, so that the lookup of an unknown name fails at once.
  const relayed = isInternalContainer(program, resolveProcessAddress(program, name))
    ? ''
    : `nameserver ${bridgeGatewayAddress}\n${resolvers.replace(/^nameserver.*\n?/m, '')}`
  return {
    '/etc/hostname': `${ownName}\n`,
    '/etc/hosts': first + (isOfMachine ? readTextOrEmpty('/etc/hosts') : formatHostsFile(program, name)),
    '/etc/resolv.conf': isOfMachine ? resolvers : relayed
  }
}

function toLines(lines: ReadonlyArray<readonly string[]>): string {
  return lines.map(words => `${words.join(' ')}\n`).join('')
}
