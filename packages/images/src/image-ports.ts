import { mainEndpointName, type Program } from '@instar/formats'

/** The endpoints of a program, by name. */
export type ProgramEndpoints = NonNullable<Program['endpoints']>

/** A port of an image that should become an endpoint. */
export interface ImagePort {
  readonly port: number
  readonly kind: 'http' | 'grpc' | 'tcp' | 'udp'
  readonly process?: string
  /** The name that the author has given. */
  readonly name?: string
  /** Whether the compose file publishes the port only on loopback. */
  readonly isLocal?: boolean
}

/** Ports whose usual protocol is not plain HTTP: mail, SSH, DNS, TLS, LDAP, databases, queues and file sharing. */
const nonHttpPorts = new Set([
  21, 22, 25, 53, 110, 143, 389, 443, 445, 465, 587, 636, 853, 993, 995, 1025, 1433, 1883, 2222, 3306, 4222, 5222, 5432,
  5672, 6379, 6881, 8443, 8448, 8883, 9092, 9443, 11211, 22000, 25565, 27017, 51413
])

/** Guesses the kind of an endpoint, because an image says only whether a port uses TCP or UDP. */
export function guessEndpointKind(port: number, protocol = 'tcp'): ImagePort['kind'] {
  if (protocol === 'udp') return 'udp'
  return nonHttpPorts.has(port) ? 'tcp' : 'http'
}

/** Returns the port for the main endpoint: the first HTTP port, or else the first that is not UDP. */
export function chooseMainPort(ports: readonly ImagePort[]): ImagePort | undefined {
  return ports.find(each => each.kind === 'http') ?? ports.find(each => each.kind !== 'udp')
}

/** Turns ports into named endpoints. A port keeps the name that it had in the last release, because operators bind endpoints by name. */
export function assignEndpointNames(ports: readonly ImagePort[], earlier: Program | undefined): ProgramEndpoints {
  const given = ports.map(each => each.name)
  // Operators make the main endpoint public. So a loopback-only port, such as an admin page, must not become the main endpoint if there is another.
  const open = ports.filter(each => each.isLocal !== true && each.kind !== 'udp')
  const mayBeMain = (port: ImagePort): boolean => open.length === 0 || open.includes(port)
  const isSame = (a: ImagePort, b: ProgramEndpoints[string]) =>
    a.port === b.port && (a.kind === 'udp') === (b.kind === 'udp')
  const isShared = (port: ImagePort): boolean => ports.some(other => other !== port && isSame(port, other))
  const knownName = (port: ImagePort): string | undefined => {
    const same = Object.entries(earlier?.endpoints ?? {}).filter(([, old]) => isSame(port, old))
    // If only one port has this number in each release, match the old endpoint by number alone and ignore the service's name, because the
    // service may have been renamed.
    const own = same.length === 1 && !isShared(port) ? same : same.filter(([, old]) => old.process === port.process)
    return port.name ?? own.find(([old]) => !given.includes(old) && (old !== mainEndpointName || mayBeMain(port)))?.[0]
  }
  const hasMain = ports.some(each => knownName(each) === mainEndpointName)
  const main = hasMain
    ? undefined
    : chooseMainPort(ports.filter(each => knownName(each) === undefined && mayBeMain(each)))
  const endpoints: ProgramEndpoints = {}
  for (const each of ports) {
    const { name: _name, isLocal: _isLocal, ...endpoint } = each
    const owner = isShared(each) ? `_${each.process?.toLowerCase().replace(/\W/g, '_').slice(0, 20)}` : ''
    const numbered = `${each.kind === 'udp' ? 'udp' : 'port'}_${each.port}${owner}`
    const name = knownName(each) ?? (each === main ? mainEndpointName : numbered)
    if (Object.hasOwn(endpoints, name)) throw new Error(`two ports have the name ${name}; rename one of them`)
    endpoints[name] = endpoint
  }
  return endpoints
}
