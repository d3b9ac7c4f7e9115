// Programs may save their port numbers in their data, so an endpoint keeps the port that the peer has chosen for it. The port must stay
// free while the program is down:
//
// - The kernel must not give it to an outgoing connection, so it lies outside the ephemeral range.
// - Another peer must not choose it, so a running peer claims it with an abstract Unix socket. Like a port, such a socket is unique in its
//   network namespace, and ends with its process. Only Linux has abstract sockets, so other systems bind a second, higher UDP port.
// - A stopped peer holds no such sockets, so other peers cannot see its ports. So the search for a port starts at a number that advances
//   with the clock, which avoids recently chosen ports.
//
// Two releases that overlap need two ports for each endpoint. The next release takes the port that the running release does not use.

import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import {
  endpointsOf,
  errorCodeOf,
  hasContainers,
  ignoreMissingFile,
  InstarError,
  isDirectEndpoint,
  messageOf
} from '@instar/formats'
import { replaceFileAtomically, translateDiskErrors } from '@instar/disk'
import {
  type BoundEndpoint,
  findBindError,
  hasPrivateNetwork,
  type ProgramNetworkFields,
  resolveEndpointSettings
} from '@instar/driver'
import { isListeningAtAllAddresses, readProc } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import pLimit from 'p-limit'
import * as z from 'zod'

/** The address at which a program listens by default. The operator can choose another one for an endpoint that callers reach directly. */
export const loopback = '127.0.0.1'
/** The range from which the peer chooses ports. It lies below the usual ephemeral ranges, and below the node ports of Kubernetes. */
const [portFirst, portsCount] = [20_000, 10_000]
const msPerPort = 250
/** Outside Linux, the distance from a port to the UDP port that claims it. */
const claimPortOffset = 16_384
/** The ephemeral ports of macOS, which follows RFC 6335. */
const standardEphemeralRange = '49152 65535'
const fileSchema = z.record(z.string(), z.int().min(1).max(65_535))

/** Returns the port on which the program itself listens. In a private network, it can differ from the machine's port. */
export function innerPortOf({ inside, port }: BoundEndpoint): number {
  return inside?.port ?? port
}

/** Assigns a port to each endpoint of a peer's programs, and reserves the ports that it has chosen. */
export class PortAllocator {
  readonly #path: string | undefined
  readonly #now: () => number
  readonly #claims: Array<{ close(): void }> = []
  #chosen = new Map<string, number>()
  readonly #serialize = pLimit(1)

  /** @param path the file that stores the chosen ports. If it is absent, they are kept only in memory */
  constructor(path?: string, now = Date.now) {
    this.#path = path
    this.#now = now
  }

  /** Loads the ports that earlier runs have chosen, and reserves them again. @throws InstarError BadConfig */
  async start(): Promise<void> {
    const path = this.#path
    const text = path && (await translateDiskErrors(path, () => readFile(path, 'utf8').catch(ignoreMissingFile)))
    try {
      this.#chosen = new Map(Object.entries(fileSchema.parse(JSON.parse(text ?? '{}'))))
    } catch (cause) {
      throw new InstarError(
        'BadConfig',
        `${path} is not a JSON object of names and ports: correct the file, or delete it to get new ports.`,
        { cause }
      )
    }
    // A failed reservation is ignored. If another peer has taken the port in the meantime, the program's start reports that.
    for (const port of this.#chosen.values()) await this.#claim(port)
  }

  /** Releases the reserved ports. */
  stop(): void {
    for (const claim of this.#claims.splice(0)) claim.close()
  }

  /**
   * Returns a program's endpoints with their addresses. The operator's port takes precedence, then the author's, then one that the peer
   * chooses. If the program has a private network, the author's port applies only inside that network, so that several peers on one machine
   * can run the same image.
   * @param isSecond selects each endpoint's secondary port instead of the author's port or the primary port, so that two overlapping
   *   releases can listen at once
   * @throws InstarError ProcessNotStarted, DiskFull
   */
  bind(program: ProgramNetworkFields, values: ConfigValues, isSecond = false): Promise<readonly BoundEndpoint[]> {
    return this.#serialize(async () => {
      const isPrivate = hasPrivateNetwork(program)
      const wanted = endpointsOf(program).map(endpoint => {
        const { binding, port = isPrivate || isSecond ? undefined : endpoint.port } = resolveEndpointSettings(
          endpoint.name,
          values
        )
        const own = isDirectEndpoint(endpoint) ? binding : undefined
        return {
          ...endpoint,
          authorsPort: endpoint.port,
          binding,
          host: own?.host ?? loopback,
          port: own === undefined || own.port === 0 ? port : own.port
        }
      })
      const given = wanted.flatMap(({ port, binding, authorsPort }) => [port, binding?.port, authorsPort])
      const bound: BoundEndpoint[] = []
      for (const { authorsPort, ...each } of wanted) {
        const key = isSecond ? `${each.name}.second` : each.name
        const port = each.port ?? this.#chosen.get(key) ?? (await this.#allocatePort(each.name, key, given))
        // In two cases, the program must listen on all addresses instead of only on loopback. For an endpoint that callers reach directly,
        // pasta (the user-mode network stack) forwards to the program's outer address. For a container, the peer connects over the bridge.
        const inside = {
          host: isDirectEndpoint(each) || hasContainers(program) ? '0.0.0.0' : loopback,
          port: authorsPort ?? port
        }
        bound.push({ ...each, port, ...(isPrivate && { inside }), ...(isSecond && { isSecond }) })
      }
      return bound
    })
  }

  async #allocatePort(name: string, key: string, given: ReadonlyArray<number | undefined>): Promise<number> {
    const used = new Set([...given, ...this.#chosen.values()])
    for (const port of listCandidatePorts(this.#now())) {
      // Reserve the port before testing it. Even a brief test bind of another peer's port could make that peer's program fail.
      if (used.has(port) || !(await this.#claim(port))) continue
      const address = { host: loopback, port }
      const bindError =
        (await findBindError({ ...address, kind: 'tcp' })) ?? (await findBindError({ ...address, kind: 'udp' }))
      try {
        if (bindError === undefined) await this.#store(new Map(this.#chosen).set(key, port))
      } finally {
        if (!this.#chosen.has(key)) this.#claims.pop()?.close()
      }
      if (bindError === undefined) return port
    }
    throw new InstarError(
      'ProcessNotStarted',
      `The peer finds no free port for {${name}}: choose one with \`instar service endpoint pin ${name} <port>\`.`
    )
  }

  async #store(chosen: Map<string, number>): Promise<void> {
    const path = this.#path
    const bytes = Buffer.from(`${JSON.stringify(Object.fromEntries(chosen))}\n`)
    if (path !== undefined) await translateDiskErrors(path, () => replaceFileAtomically(path, bytes, 0o600))
    this.#chosen = chosen
  }

  async #claim(port: number): Promise<boolean> {
    const claim =
      process.platform === 'linux'
        ? createServer(socket => socket.destroy()).listen(`\0instar-port-${port}`)
        : createSocket('udp4').bind((port + claimPortOffset) % 65_536, loopback)
    // `once` reports an error of `listen` or `bind`. Later errors concern only connections, which do not matter for a reservation.
    claim.unref().on('error', () => undefined)
    const isOwn = await once(claim, 'listening').then(
      () => true,
      () => false
    )
    if (isOwn) this.#claims.push(claim)
    else claim.close()
    return isOwn
  }
}

/** Checks that these ports are free, so that another server cannot be mistaken for the program. @throws InstarError ProcessNotStarted */
export async function assertPortsFree(endpoints: readonly BoundEndpoint[]): Promise<void> {
  for (const endpoint of endpoints) {
    const cause = await findBindError(endpoint)
    if (cause === undefined) continue
    const change = `\`instar service endpoint ${isDirectEndpoint(endpoint) ? 'bind' : 'pin'} ${endpoint.name} <port>\``
    const remedy =
      errorCodeOf(cause) === 'EADDRINUSE' ? `Stop the process that has it, or run ${change}` : `Run ${change}`
    throw new InstarError('ProcessNotStarted', `The program cannot get its port: ${messageOf(cause)}. ${remedy}.`, {
      cause
    })
  }
}

/** Returns a warning for each endpoint that should be on loopback only, but at which the running program listens on all addresses. */
export async function listExposedPortWarnings(endpoints: readonly BoundEndpoint[]): Promise<string[]> {
  const warnings = []
  for (const { name, kind, host, port, inside } of endpoints) {
    if (inside !== undefined || host !== loopback) continue
    if (await isListeningAtAllAddresses(kind === 'udp' ? 'udp' : 'tcp', port))
      warnings.push(
        `The program listens on port ${port} at all addresses, so other machines can reach it past the peer. A later release can get another port, so let your firewall block all ports that callers do not need. Or ask the authors to listen on {${name}.host} or to set \`privateNetwork\`.`
      )
  }
  return warnings
}

/** Returns the ports to try, in order. Ports outside this machine's ephemeral range come first, even if they lie outside the peer's usual range. */
function listCandidatePorts(nowMs: number): number[] {
  const [low = 0, high = 0] = (readProc('sys/net/ipv4/ip_local_port_range') || standardEphemeralRange)
    .split(/\s+/)
    .map(Number)
  const rotate = (first: number, count: number): number[] =>
    Array.from({ length: count }, (_, i) => first + ((Math.floor(nowMs / msPerPort) + i) % count))
  const usual = rotate(portFirst, portsCount)
  const all = [...usual, ...rotate(high + 1, 65_535 - high), ...rotate(1024, low - 1024)]
  return [...all.filter(port => port < low || port > high), ...usual]
}
