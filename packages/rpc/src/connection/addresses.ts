import { BlockList, isIP } from 'node:net'
import { setNewest } from '@instar/core'

const scopes = ['public', 'relayed', 'local', 'loopback'] as const

/** From where a multiaddr can be reached: from anywhere, through a relay, from one local network, or from one machine. */
export type AddressScope = (typeof scopes)[number]

const circuit = '/p2p-circuit'
const loopback = subnets('127.0.0.0/8 ::1/128')
const local = subnets('10.0.0.0/8 100.64.0.0/10 169.254.0.0/16 172.16.0.0/12 192.168.0.0/16 fc00::/7 fe80::/10')

/** Caches the scope of each IP address, because `BlockList` is slow and a peer checks the same addresses several times a second. */
const scopesByIp = new Map<string, AddressScope>()
const cachedMax = 1000

/** Classifies a multiaddr by its text alone, without a network request. A DNS name counts as public. */
export function scopeOf(address: string): AddressScope {
  if (address.includes(circuit)) return 'relayed'
  const [, kind, ip = ''] = address.split('/')
  if (kind === 'ip6zone') return 'local'
  const scope = scopesByIp.get(ip) ?? scopeOfIp(ip)
  if (!scopesByIp.has(ip)) setNewest(scopesByIp, ip, scope, cachedMax)
  return scope
}

function scopeOfIp(ip: string): AddressScope {
  if (loopback.check(ip, familyOf(ip))) return 'loopback'
  return local.check(ip, familyOf(ip)) ? 'local' : 'public'
}

/** Removes duplicates, and sorts the addresses by how many machines can reach them: public, relayed, local, then loopback. */
export function widestFirst(addresses: readonly string[]): string[] {
  const byScope = Object.groupBy(new Set(addresses), scopeOf)
  return scopes.flatMap(scope => byScope[scope] ?? [])
}

/** Returns the address of a peer behind a relay. The relay's address ends in `/p2p/<its peer id>`. */
export function relayedAddress(relayAddress: string, peer: string): string {
  return `${relayAddress}${circuit}/p2p/${peer}`
}

/** Returns the address of the relay in a relayed address, or undefined for a direct address. */
export function relayAddressOf(address: string): string | undefined {
  return address.includes(circuit) ? address.slice(0, address.indexOf(circuit)) : undefined
}

function subnets(text: string): BlockList {
  const list = new BlockList()
  for (const [ip = '', bits] of text.split(' ').map(each => each.split('/')))
    list.addSubnet(ip, Number(bits), familyOf(ip))
  return list
}

function familyOf(ip: string): 'ipv4' | 'ipv6' {
  return isIP(ip) === 6 ? 'ipv6' : 'ipv4'
}
