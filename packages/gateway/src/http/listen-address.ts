import { once } from 'node:events'
import { isIP, type AddressInfo, type Server } from 'node:net'
import { errorCodeOf, InstarError, messageOf } from '@instar/formats'

/** The address of a server of the peer. `host` is a name, or an IP address without brackets. */
export interface ListenAddress {
  readonly host: string
  readonly port: number
}

/** For each kind of server: its name in error messages, an example port, and the option that sets its address. */
const servers = {
  metrics: { subject: 'Metrics', object: 'its metrics', port: 9464, flag: '--set metrics=<address>' },
  http: { subject: 'HTTP', object: 'HTTP', port: 8080, flag: '--http' },
  tcp: { subject: 'TCP', object: 'TCP', port: 6379, flag: '--tcp' }
}

const listenAddressPattern = /^(?:(?:\[([\da-f:.]+)\]|([\w.-]+)):)?(\d{1,5})$/i

/** Parses an address: `9464` (on loopback), `host:9464` or `[::1]:9464`. @throws InstarError BadConfig */
export function parseListenAddress(text: string, option: keyof typeof servers = 'metrics'): ListenAddress {
  const [, bracketed, name, digits = ''] = listenAddressPattern.exec(text) ?? []
  if (digits === '' || Number(digits) > 65_535) {
    const { subject, port } = servers[option]
    throw new InstarError(
      'BadConfig',
      `${subject} cannot be served at "${text}": give a port, or host and port, for example 127.0.0.1:${port}.`
    )
  }
  return { host: bracketed ?? name ?? '127.0.0.1', port: Number(digits) }
}

/** Starts a server, and returns its URL. @throws InstarError PortInUse, BadConfig */
export async function startListening(
  server: Server,
  at: ListenAddress,
  option: keyof typeof servers,
  endpoint?: string,
  setting = servers[option].flag
): Promise<string> {
  try {
    server.listen(at)
    await once(server, 'listening')
  } catch (cause) {
    const address = formatListenAddress(at)
    const flag = endpoint === undefined ? setting : `\`instar service endpoint bind ${endpoint} <address>\``
    const failure = `The peer cannot serve ${servers[option].object} at ${address}`
    const isInUse = errorCodeOf(cause) === 'EADDRINUSE'
    const message = isInUse
      ? `${failure}, because another program uses this port: stop that program, or give another port with ${flag}.`
      : `${failure}: ${messageOf(cause)}. Give another address with ${flag}.`
    throw new InstarError(isInUse ? 'PortInUse' : 'BadConfig', message, { detail: { address }, cause })
  }
  const { address: host, port } = server.address() as AddressInfo
  return `${option === 'tcp' ? 'tcp' : 'http'}://${formatListenAddress({ host, port })}`
}

/** Whether an IP address can only belong to this machine. */
export function isLoopback(address = ''): boolean {
  return /^((::ffff:)?127\.|::1$)/.test(address)
}

/** Whether only this machine can reach a server that listens at this name or IP address. */
export function isLoopbackHost(host: string): boolean {
  return host === 'localhost' || (isIP(host) !== 0 && isLoopback(host))
}

/** Returns `host:port`, with brackets around an IPv6 address. */
export function formatListenAddress({ host, port }: ListenAddress): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}
