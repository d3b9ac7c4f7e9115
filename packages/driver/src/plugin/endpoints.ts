// The operator binds an endpoint with two values of the service's configuration:
//
//   endpoint.<name>=[public:][host:]port   the address for callers
//   port.<name>=port                       the port on which the program listens

import { createSocket } from 'node:dgram'
import { createServer, isIP, isIPv6 } from 'node:net'
import { type Endpoint, InstarError, type ProcessPlan, type Program, type ProgramPlan } from '@instar/formats'
import type { ConfigValues } from '@instar/simulator-runtime'

/** The address at which callers reach an endpoint. */
export interface EndpointBinding {
  /** An IP address without brackets. */
  readonly host: string
  /** With port 0, the peer chooses a free port. */
  readonly port: number
  /** Whether the peer lets callers in without a token. */
  readonly isPublic: boolean
}

/** An IP address or a host name, and a port. */
export interface HostAndPort {
  readonly host: string
  readonly port: number
}

/** An endpoint with its assigned address at this peer. On the machine, the program is reachable at `host` and `port`. */
export interface BoundEndpoint extends Endpoint {
  /** Where the program listens in its private network. */
  readonly inside?: HostAndPort | undefined
  readonly host: string
  readonly port: number
  readonly binding?: EndpointBinding | undefined
  /** Set if `port` is the endpoint's secondary port, which exists so that two overlapping releases can listen at once. */
  readonly isSecond?: true
}

/** The fields of a program, or of its plan, that name container images. */
export type ProgramImageFields = Pick<ProgramPlan, 'name'> &
  ProcessImageFields & { readonly processes?: Readonly<Record<string, ProcessImageFields>> | undefined }

export type ProcessImageFields = Pick<ProcessPlan, 'image'> & { readonly bundle?: string }

export type ProgramNetworkFields = ProgramImageFields & Pick<Program, 'endpoints' | 'privateNetwork'>

const bindingPattern = /^(public:)?(?:(?:\[(.+)\]|([\d.]+)):)?(\d{1,5})$/

/** Returns the endpoint in a configuration name such as `endpoint.<name>` or `port.<name>`. Undefined for other names. */
export function extractEndpointName(valueName: string): string | undefined {
  return /^(?:endpoint|port)\.(.*)/.exec(valueName)?.[1]
}

/**
 * Returns the operator's settings for one endpoint: the address for callers, and the program's own port.
 * @throws InstarError BadInput if a value is malformed
 */
export function resolveEndpointSettings(
  name: string,
  values: ConfigValues
): { readonly binding: EndpointBinding | undefined; readonly port: number | undefined } {
  const { [`endpoint.${name}`]: address, [`port.${name}`]: port } = values
  if (port !== undefined && (!/^[1-9]\d*$/.test(port) || Number(port) > 65_535))
    throw new InstarError('BadInput', `The port of the endpoint ${name} must be a number from 1 to 65535.`)
  return {
    binding: address === undefined ? undefined : toBinding(name, address),
    port: port === undefined ? undefined : Number(port)
  }
}

function toBinding(name: string, text: string): EndpointBinding {
  const [, prefix, bracketed, host = bracketed ?? '127.0.0.1', digits] = bindingPattern.exec(text) ?? []
  const port = Number(digits)
  if (isIP(host) !== 0 && port <= 65_535) return { host, port, isPublic: prefix !== undefined }
  throw new InstarError(
    'BadInput',
    `The address of the endpoint ${name} must be a port with an optional IP address, such as 8333, 0.0.0.0:8333 or [::]:8333.`
  )
}

/** Whether the processes of a program run in their own network namespace. */
export function hasPrivateNetwork(program: ProgramNetworkFields): boolean {
  const processes = [program, ...Object.values(program.processes ?? {})]
  return program.privateNetwork === true || processes.some(each => each.image !== undefined)
}

/**
 * Whether these endpoints use their secondary ports. Each endpoint can have two ports, so that an old and a new release can listen at once.
 * Successive releases alternate between them.
 */
export function usesSecondaryPorts(endpoints: readonly BoundEndpoint[]): boolean {
  return endpoints.some(each => each.isSecond)
}

/** Returns the error that a server would get at this address, or undefined if the address is free. */
export function findBindError({ kind, host, port }: Pick<BoundEndpoint, 'kind' | 'host' | 'port'>): Promise<unknown> {
  return kind === 'udp' ? tryBindUdp(host, port) : tryBindTcp(host, port)
}

function tryBindTcp(host: string, port: number): Promise<unknown> {
  const server = createServer(socket => socket.destroy())
  return new Promise(resolve => server.on('error', resolve).listen(port, host, () => server.close(resolve)))
}

function tryBindUdp(host: string, port: number): Promise<unknown> {
  const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4')
  return new Promise(resolve => {
    const end = (error?: Error): void => void socket.close(() => resolve(error))
    socket.on('error', end).bind(port, host, end)
  })
}
