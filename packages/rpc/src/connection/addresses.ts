import { BlockList, isIP } from 'node:net'
import { setAndEvictOldest } from '@instar/formats'

const scopes = ['public', 'relayed', 'local', 'loopback'] as const

/** From where a multiaddr can be reached: from anywhere, through a relay, from one local network, or from one machine. */
export type AddressScope = (typeof scopes)[number]

const circuitSegment = '/p2p-circuit'
const loopbackSubnets = parseSubnets('127.0.0.0/8 ::1/128')
const localSubnets = parseSubnets(
  '10.0.0.0/8 100.64.0.0/10 169.254.0.0/16 172.16.0.0/12 192.168.0.0/16 fc00::/7 fe80::/10'
)

/** Caches the scope of each IP address, because `BlockList` is slow and a peer checks the same addresses several times a second. */
const scopesByIp = new Map<string, AddressScope>()
const cachedScopesMax = 1000

/** Classifies a multiaddr by its text alone, without a network request. A DNS name counts as public. */
export function classifyAddressScope(address: string): AddressScope {
  if (address.includes(circuitSegment)) return 'relayed'
  const [, kind, ip = ''] = address.split('/')
  if (kind === 'ip6zone') return 'local'
  const scope = scopesByIp.get(ip) ?? classifyIpScope(ip)
  if (!scopesByIp.has(ip)) setAndEvictOldest(scopesByIp, ip, scope, cachedScopesMax)
  return scope
}

function classifyIpScope(ip: string): AddressScope {
  if (loopbackSubnets.check(ip, familyOf(ip))) return 'loopback'
  return localSubnets.check(ip, familyOf(ip)) ? 'local' : 'public'
}

/** Removes duplicates, and sorts the addresses by how many machines can reach them: public, relayed, local, then loopback. */
export function sortByReachability(addresses: readonly string[]): string[] {
  const byScope = Object.groupBy(new Set(addresses), classifyAddressScope)
  return scopes.flatMap(scope => byScope[scope] ?? [])
}

/** Returns the address of a peer behind a relay. The relay's address ends in `/p2p/<its peer id>`. */
export function buildRelayedAddress(relayAddress: string, peer: string): string {
  return `${relayAddress}${circuitSegment}/p2p/${peer}`
}

/** Returns the address of the relay in a relayed address, or undefined for a direct address. */
export function relayAddressOf(address: string): string | undefined {
  return address.includes(circuitSegment) ? address.slice(0, address.indexOf(circuitSegment)) : undefined
}

function parseSubnets(text: string): BlockList {
  const list = new BlockList()
  for (const [ip = '', bits] of text.split(' ').map(each => each.split('/')))
    list.addSubnet(ip, Number(bits), familyOf(ip))
  return list
}

function familyOf(ip: string): 'ipv4' | 'ipv6' {
  return isIP(ip) === 6 ? 'ipv6' : 'ipv4'
}
