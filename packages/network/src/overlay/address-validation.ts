import { InstarError } from '@instar/formats'
import { buildRelayedAddress, relayAddressOf } from '@instar/rpc'
import { multiaddr } from '@multiformats/multiaddr'

/** The options that take addresses, with an example of each. */
const addressOptions = {
  listen: { verb: 'listen on', example: '/ip4/0.0.0.0/tcp/4001' },
  announce: { verb: 'announce', example: '/dns4/peer.example.org/tcp/4001' },
  bootstrap: { verb: 'join the network through', example: '/ip4/192.0.2.7/tcp/4001/p2p/12D3Koo…' }
} as const

type AddressUse = keyof typeof addressOptions

const hosts = new Set(['ip4', 'ip6', 'dns', 'dns4', 'dns6'])

/**
 * Throws if a peer cannot use one of the addresses. Peers use only plain TCP, directly or through a relay.
 *
 * @throws InstarError BadConfig
 */
export function assertUsableAddresses(use: AddressUse, addresses: readonly string[]): void {
  for (const address of addresses) {
    const problem = validateAddress(use, address)
    if (problem === undefined) continue
    const { verb, example } = addressOptions[use]
    throw new InstarError(
      'BadConfig',
      `The peer cannot ${verb} ${address}, because ${problem}: give ${use === 'bootstrap' ? '--set ' : '--'}${use} an address such as ${example}, or correct ${use} in config.json.`,
      { detail: { address } }
    )
  }
}

/** Whether this release can connect to an address from a ticket. */
export function isValidBootstrapAddress(address: string): boolean {
  return validateAddress('bootstrap', address) === undefined
}

function validateAddress(use: AddressUse, address: string): string | undefined {
  const parts = parseComponents(address)
  if (parts === undefined) return 'it is not a multiaddr'
  const relay = use === 'bootstrap' ? relayAddressOf(address) : undefined
  if (relay !== undefined && address === buildRelayedAddress(relay, parts.at(-1)?.value ?? ''))
    return validateAddress(use, relay)
  const [host, tcp, peer, more] = parts.filter(({ name }) => name !== 'ip6zone')
  if (host === undefined || !hosts.has(host.name)) return 'it does not begin with an IP address or a DNS name'
  if (tcp?.name !== 'tcp') return 'peers speak TCP, and it names no TCP port'
  const extra = use === 'bootstrap' && peer?.name === 'p2p' ? more : peer
  if (extra !== undefined) return `peers speak plain TCP, without /${extra.name}`
  if (use === 'bootstrap' && peer === undefined) return 'it does not name the peer'
  if (use === 'listen') return undefined
  if (tcp.value === '0') return 'other peers cannot connect to port 0'
  return host.value === '0.0.0.0' || host.value === '::'
    ? `${host.value} cannot be reached from another machine`
    : undefined
}

function parseComponents(address: string): ReturnType<ReturnType<typeof multiaddr>['getComponents']> | undefined {
  try {
    return multiaddr(address).getComponents()
  } catch {
    // Omit the parser's error. The message shows an example of a valid address, which is more helpful.
    return undefined
  }
}
