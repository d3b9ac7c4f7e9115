// A private network has these openings, and no others:
//
// - An endpoint that passes through the peer has a port on the machine's loopback. The peer relays it to the port inside.
// - Pasta forwards the direct endpoints, and is the way out.
// - A *door* is a loopback address inside that the peer relays to the same address on the machine. Bound databases, the members' addresses
//   and a local DNS resolver have doors.
//
// Each container has such a network for itself. Bridges connect them (topology.ts), and the peer calls them from the bridges' address.
//
// Without an uplink, a network has only its published endpoints, and doors to the copies of its databases.

import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createServer, isIPv6, type AddressInfo, type Socket } from 'node:net'
import { hostname, networkInterfaces } from 'node:os'
import {
  hasContainers,
  InstarError,
  isDirect,
  mainEndpoint,
  messageOf,
  processesOf,
  type Container,
  type ProcessPlan,
  type ProgramPlan
} from '@instar/core'
import type { DirectPort, Launcher, Namespaces, RootLayers, RunningCommand } from '@instar/sandbox'
import type { ContainerFiles } from '../files/containers.js'
import type { FolderVolumes } from '../files/folder-volumes.js'
import { rootNameOf } from '../files/roots.js'
import { useFileHelper } from '../helper/file-helper.js'
import { hasPrivateNetwork, loopback, portInside, type BoundEndpoint } from './ports.js'
import { Doors, hostLines, listenInside, readOrEmpty, relayDatagrams, type DoorsJob } from './relays.js'
import { relay } from './sockets.js'
import { addressOf, gateway, isInternal, listHostNames, planBridges } from './topology.js'

/** The copy of a database in a rehearsal. */
export interface DatabaseCopy {
  readonly name: string
  /** Replaces the operator's value `database.<name>`. It names a door at `port`. */
  readonly binding: string
  readonly port: number
  readonly connect: () => Promise<Socket>
  /** Starts a client that logs in to the copy as its superuser. The caller uses the streams. */
  readonly startClient: (argv: readonly string[]) => Promise<RunningCommand>
}

/** Says whose network to open. */
interface NetworkJob extends DoorsJob {
  readonly launcher: Pick<Launcher, 'openNamespaces' | 'sandbox'>
  readonly version: number
  readonly folderOf: (bundle: string) => Promise<string>
  readonly hasUplink: boolean
  readonly publish: (endpoints: readonly BoundEndpoint[]) => readonly BoundEndpoint[]
  readonly databaseCopies: readonly DatabaseCopy[]
  readonly overlays?: ReadonlyMap<string, RootLayers> | undefined
  readonly volumes?: FolderVolumes | undefined
  readonly containers?: ContainerFiles | undefined
}

/** The network that the commands of one program share. It also holds the roots of their images. */
export interface ProgramNetwork {
  readonly namespaces: Namespaces
  /** The port of the machine's loopback that leads to the main endpoint. */
  readonly mainPort: number | undefined
  /** Returns the network of a container. */
  readonly networkOf: (process: string) => Namespaces | 'machine'
  /** Connects to the program. It rejects while the program does not listen, which a relayed port would hide. */
  readonly connect: (endpoint: BoundEndpoint) => Promise<Socket>
  /** Kills the commands that still run, and waits until the ports and the roots are free. Never rejects. */
  readonly close: () => Promise<void>
}

const udpQuietMs = 120_000

/**
 * Opens the network of a program, unless the program uses the machine's. Only one may be open for a state directory, and no files of the
 * state may move meanwhile.
 *
 * @throws InstarError ProcessNotStarted
 */
export async function openNetwork(job: NetworkJob): Promise<ProgramNetwork | undefined> {
  if (job.hasUplink && !hasPrivateNetwork(job.program)) return undefined
  return open(job, job.publish(await job.endpoints()), await rootsOf(job))
}

/** Does the same for a single command, which needs no endpoints. */
export async function openNetworkOfCommand(job: NetworkJob): Promise<ProgramNetwork | undefined> {
  const { program, databaseCopies, overlays = new Map() } = job
  const isNeeded = hasPrivateNetwork(program) || databaseCopies.length + overlays.size > 0
  return isNeeded ? open(job, [], await rootsOf(job)) : undefined
}

/** Finds out whether this machine allows the network of a program. Another program may run meanwhile. @throws InstarError ProcessNotStarted */
export async function assertNetworkPossible(job: NetworkJob): Promise<void> {
  await assertMachineFits(job)
  if (job.hasUplink && hasPrivateNetwork(job.program)) await (await open(job, [], new Map())).close()
}

/** Validates the addresses of a program, and the devices of these processes. It starts no process. @throws InstarError ProcessNotStarted */
export async function assertMachineFits(job: NetworkJob, processes = processesOf(job.program)): Promise<void> {
  if (!hasPrivateNetwork(job.program)) return
  const endpoint = (await job.endpoints()).find(each => isIPv6(each.host) && each.host !== '::')
  if (endpoint !== undefined)
    throw refusal(job, `that has only IPv4: run \`instar service endpoint bind ${endpoint.name}\` with an IPv4 address`)
  const devices = processes.flatMap(each => Object.values(each.image?.container?.devices ?? {}))
  const missing = devices.find(path => !existsSync(path))
  if (missing !== undefined) throw refusal(job, `this machine has no device ${missing}: connect it, or load its driver`)
}

async function open(
  job: NetworkJob,
  endpoints: readonly BoundEndpoint[],
  roots: ReadonlyMap<string, RootLayers>
): Promise<ProgramNetwork> {
  const { program, hasUplink, databaseCopies } = job
  const fail = (cause: unknown): never => {
    throw refusal(job, messageOf(cause), cause)
  }
  const [namespaces, bridged] = await openNamespaces(job, endpoints, roots).catch(fail)
  const relays: Array<{ close: () => unknown }> = []
  const close = (): Promise<void> => {
    for (const each of relays.splice(0)) each.close()
    return namespaces.close()
  }
  const connect = (endpoint: BoundEndpoint) =>
    namespaces.connect(addressOf(program, endpoint.process), portInside(endpoint))
  const networkOf = (process: string) => bridged.get(addressOf(program, process)) ?? 'machine'
  let mainPort: number | undefined
  try {
    namespaces.write('hosts', hostsOf(program))
    namespaces.write('resolv.conf', '')
    for (const network of [namespaces, ...bridged.values()]) {
      const doors = new Doors(job, network, network === namespaces && hasContainers(program) ? gateway : undefined)
      relays.push(doors)
      if (hasUplink) await doors.open()
      for (const copy of databaseCopies)
        relays.push(await listenInside(network, { ...copy, host: loopback }, copy.connect))
    }
    for (const endpoint of endpoints.filter(each => !isDirect(each))) {
      const server = relay(createServer(), () => connect(endpoint))
      relays.push(server)
      await once(server.listen(endpoint.port, loopback), 'listening')
      if (endpoint.name === mainEndpoint) mainPort = (server.address() as AddressInfo).port
    }
    for (const endpoint of endpoints.filter(each => isRelayed(program, each))) {
      const target = { host: addressOf(program, endpoint.process), port: portInside(endpoint) }
      const door = relayDatagrams(createSocket('udp4'), () => namespaces.bind('0.0.0.0', 0), target, udpQuietMs)
      relays.push(door)
      await once(door.bind(endpoint.port, outerHostOf(endpoint)), 'listening')
    }
  } catch (thrown) {
    await close()
    fail(thrown)
  }
  return { namespaces, mainPort, networkOf, connect, close }
}

/** Returns the shared namespaces, and the networks of the containers by their addresses. */
async function openNamespaces(
  { launcher, program, hasUplink }: NetworkJob,
  endpoints: readonly BoundEndpoint[],
  roots: ReadonlyMap<string, RootLayers>
): Promise<readonly [Namespaces, ReadonlyMap<string, Namespaces>]> {
  const direct = endpoints.filter(each => isDirect(each) && !isRelayed(program, each))
  const portsAt = (address: string) =>
    direct.filter(each => addressOf(program, each.process) === address).flatMap(toDirectPorts)
  if (!hasContainers(program)) return [await launcher.openNamespaces({ roots, ports: portsAt(loopback) }), new Map()]
  const users = launcher.sandbox && (await useFileHelper())
  const hasOwn = ({ networkOf, hostNetwork }: Container = {}) => networkOf === undefined && !(hasUplink && hostNetwork)
  const names = processesOf(program).flatMap(each => (hasOwn(each.image?.container) ? each.name : []))
  const first = launcher.openNamespaces({ roots, users })
  const others = planBridges(program, names).map(async member => {
    const ports = isInternal(program, member.address) ? undefined : portsAt(member.address)
    return [member, await launcher.openNamespaces({ roots: new Map(), users, ports })] as const
  })
  const opened = await Promise.allSettled([first, ...others.map(async each => (await each)[1])])
  try {
    const [shared, ...own] = await Promise.all([first, ...others])
    await shared.bridge(gateway, new Map(own))
    return [shared, new Map(own.map(([{ address }, each]) => [address, each]))]
  } catch (thrown) {
    for (const each of opened) if (each.status === 'fulfilled') await each.value.close()
    throw thrown
  }
}

/**
 * Whether the peer carries a UDP endpoint itself, which hides the callers' addresses. Pasta may not open a port below 1024. Debian 12's
 * also drops the answers to callers on loopback, if the outer and the inner port differ. An internal container has no pasta.
 */
function isRelayed(program: ProgramPlan, endpoint: BoundEndpoint): boolean {
  if (isInternal(program, addressOf(program, endpoint.process))) return endpoint.kind === 'udp'
  const host = outerHostOf(endpoint)
  const hasLocalCallers = host === loopback || (host === '0.0.0.0' && hasContainers(program))
  return (
    endpoint.kind === 'udp' && (endpoint.port < 1024 || (hasLocalCallers && endpoint.port !== portInside(endpoint)))
  )
}

function outerHostOf({ host }: BoundEndpoint): string {
  return host === '::' ? '0.0.0.0' : host
}

function refusal({ program, version }: NetworkJob, reason: string, cause?: unknown): InstarError {
  const what = processesOf(program).some(each => each.image !== undefined) ? 'runs an image' : 'needs a private network'
  return new InstarError('ProcessNotStarted', `Version ${version} ${what}, but ${reason}.`, {
    cause,
    detail: { reason: 'machine' }
  })
}

async function rootsOf({ program, volumes, containers, folderOf, overlays }: NetworkJob) {
  const roots = new Map(overlays)
  for (const process of processesOf(program)) {
    const name = rootNameOf(program, process)
    if (name === undefined || volumes === undefined) continue
    const image = await folderOf(process.bundle)
    const owned = hasContainers(program) ? await containers?.layerOf(process.bundle, image) : undefined
    roots.set(name, { image, owned, directory: volumes.directoryOf(name) })
  }
  return roots
}

function toDirectPorts(endpoint: BoundEndpoint): DirectPort[] {
  const { kind, port } = endpoint
  const host = outerHostOf(endpoint)
  const protocols = kind === 'udp' ? (['udp'] as const) : (['tcp', 'udp'] as const)
  return protocols.map(protocol => ({ protocol, host, port, inner: portInside(endpoint) }))
}

/** Returns the text of /etc/hosts. The processes come first, so that they hide machines with the same names. */
function hostsOf(program: ProgramPlan, viewer?: string): string {
  const lines = [[loopback, 'localhost'], ...listHostNames(program, viewer), ['::1', 'localhost']]
  const others = hostLines().filter(([, ...aliases]) => !lines.some(([, name = '']) => aliases.includes(name)))
  return toLines([...lines, ...others, [loopback, hostname()]])
}

/** Returns the files in /etc that describe the network of a container, by their paths. */
export function networkFilesOf(
  { program, hasUplink }: NetworkJob,
  { name, image }: ProcessPlan,
  isOfMachine: boolean
): Record<string, string> {
  const { hosts = {}, hostname: ownName = hostname() } = image?.container ?? {}
  // As under Docker, this address leads to the servers that listen on all addresses of the machine.
  const machine = () =>
    Object.values(networkInterfaces())
      .flat()
      .find(each => each?.family === 'IPv4' && !each.internal)?.address
  const extra = Object.entries(hosts).map(([host, ip]) => [ip === 'host-gateway' ? (machine() ?? gateway) : ip, host])
  const first = toLines([...extra, [isOfMachine ? loopback : addressOf(program, name), ownName]])
  const resolvers = hasUplink ? readOrEmpty('/etc/resolv.conf') : ''
  // Without a resolver, the lookup of an unknown name fails at once.
  const relayed = isInternal(program, addressOf(program, name))
    ? ''
    : `nameserver ${gateway}\n${resolvers.replace(/^nameserver.*\n?/m, '')}`
  return {
    '/etc/hostname': `${ownName}\n`,
    '/etc/hosts': first + (isOfMachine ? readOrEmpty('/etc/hosts') : hostsOf(program, name)),
    '/etc/resolv.conf': isOfMachine ? resolvers : relayed
  }
}

function toLines(lines: ReadonlyArray<readonly string[]>): string {
  return lines.map(words => `${words.join(' ')}\n`).join('')
}
