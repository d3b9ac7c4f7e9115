import { mainEndpoint, type Program } from '@instar/core'

/** The endpoints of a program, by name. */
export type Endpoints = NonNullable<Program['endpoints']>

/** A port of an image that should become an endpoint. */
export interface Port {
  readonly port: number
  readonly kind: 'http' | 'tcp' | 'udp'
  readonly process?: string
}

/** Ports whose usual protocol is not plain HTTP: mail, SSH, DNS, TLS, LDAP, databases, queues and file sharing. */
const otherProtocols = new Set([
  21, 22, 25, 53, 110, 143, 389, 443, 445, 465, 587, 636, 853, 993, 995, 1025, 1433, 1883, 2222, 3306, 4222, 5222, 5432,
  5672, 6379, 6881, 8443, 8883, 9092, 9443, 11211, 22000, 25565, 27017, 51413
])

/** Guesses the kind of an endpoint, because an image says only whether a port has TCP or UDP. */
export function kindOf(port: number, protocol = 'tcp'): Port['kind'] {
  if (protocol === 'udp') return 'udp'
  return otherProtocols.has(port) ? 'tcp' : 'http'
}

/** Returns the port for the main endpoint: the first with HTTP, or else the first with TCP. */
export function mainPortOf(ports: readonly Port[]): Port | undefined {
  return ports.find(each => each.kind === 'http') ?? ports.find(each => each.kind === 'tcp')
}

/** Names the endpoints. Operators have bound them by name, so a port keeps the name that it had in the last release. */
export function endpointsFor(ports: readonly Port[], earlier: Program | undefined): Endpoints {
  const earlierName = ({ port, kind }: Port): string | undefined =>
    Object.entries(earlier?.endpoints ?? {}).find(
      ([, each]) => each.port === port && (each.kind === 'udp') === (kind === 'udp')
    )?.[0]
  const main = ports.some(each => earlierName(each) === mainEndpoint)
    ? undefined
    : mainPortOf(ports.filter(each => earlierName(each) === undefined))
  const nameOf = (each: Port): string =>
    earlierName(each) ?? (each === main ? mainEndpoint : `${each.kind === 'udp' ? 'udp' : 'port'}_${each.port}`)
  return Object.fromEntries(ports.map(each => [nameOf(each), each]))
}
