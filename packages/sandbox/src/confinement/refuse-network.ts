import { createSocket } from 'node:dgram'
import dns, { Resolver } from 'node:dns'
import { syncBuiltinESMExports } from 'node:module'
import { Socket, type SocketConnectOpts } from 'node:net'
import { constants } from 'node:os'
import { invariant } from '@instar/formats'

/** Receives each forbidden action, as a phrase that completes the sentence "it tried to …". */
export type ForbiddenActionListener = (attempt: string) => void

/**
 * Disables the network until this process ends: connections, servers, datagrams, Unix sockets and name lookups. HTTP, TLS and `fetch` then
 * fail with EACCES, as if the system did not allow them.
 *
 * Node's permission model can deny the network too, but it then also denies a socket that the process has inherited. So this function
 * replaces the internal methods through which Node uses the network. The original methods remain reachable only from a new thread, or if
 * the process runs without `--permission`.
 */
export function disableNetworkAccess(onAttempt: ForbiddenActionListener = () => undefined): void {
  const { tcp, pipe, udp, resolver } = findHandlePrototypes()
  const address = (host: unknown, port: unknown): string => `${String(host)}:${String(port)}`
  for (const name of ['connect', 'connect6'])
    makeMethodFail(tcp, name, (_request, host, port) => onAttempt(`connect to ${address(host, port)}`))
  for (const name of ['bind', 'bind6', 'listen'])
    makeMethodFail(tcp, name, (host, port) =>
      onAttempt(name === 'listen' ? 'listen' : `listen at ${address(host, port)}`)
    )
  makeMethodFail(pipe, 'connect', (_request, path) => onAttempt(`connect to ${String(path)}`))
  for (const name of ['bind', 'listen']) makeMethodFail(pipe, name, path => onAttempt(`listen at ${String(path)}`))
  for (const name of ['bind', 'bind6', 'connect', 'connect6', 'send', 'send6'])
    makeMethodFail(udp, name, () => onAttempt('use datagrams'))
  for (const name of Object.getOwnPropertyNames(resolver).filter(each => /^(query|getHostByAddr)/.test(each)))
    makeMethodFail(resolver, name, (_request, host) => onAttempt(`look up ${String(host)}`))
  disableDnsLookup(onAttempt)
}

/** Returns the prototypes of Node's internal network objects, without using the network. */
function findHandlePrototypes(): Record<'tcp' | 'pipe' | 'udp' | 'resolver', object> {
  const datagrams = createSocket('udp4')
  const state = Object.getOwnPropertySymbols(datagrams).find(each => each.description === 'state symbol')
  const udp = state && (datagrams as unknown as Record<symbol, { readonly handle?: object }>)[state]?.handle
  datagrams.close()
  const resolver = (new Resolver() as unknown as { _handle?: object })._handle
  return {
    tcp: prototypeOf(socketHandle({ port: -1 })),
    pipe: prototypeOf(socketHandle({ path: 1 as unknown as string })),
    udp: prototypeOf(udp),
    resolver: prototypeOf(resolver)
  }
}

/**
 * Returns the internal object of a socket.
 *
 * @param wrong deliberately invalid options. Node rejects them after creating the internal object, but before connecting.
 */
function socketHandle(wrong: SocketConnectOpts): object | undefined {
  const socket = new Socket()
  try {
    socket.connect(wrong)
  } catch {
    // Node always throws here, because the options are invalid.
  }
  const { _handle: handle } = socket as unknown as { readonly _handle?: object }
  socket.destroy()
  return handle
}

function prototypeOf(handle: object | undefined): object {
  invariant(handle !== undefined, `Node ${process.version} hides the handles by which its network is refused`)
  return Object.getPrototypeOf(handle) as object
}

/** Makes an internal method fail. Such methods return system errors as negative numbers. */
function makeMethodFail(prototype: object, name: string, onCall: (...args: readonly unknown[]) => void): void {
  invariant(name in prototype, `Node ${process.version} has no ${name} to refuse`)
  replacePropertyPermanently(prototype, name, (...args: readonly unknown[]) => {
    onCall(...args)
    return -constants.errno.EACCES
  })
}

/** Replaces a property so that later code cannot restore it. */
export function replacePropertyPermanently(owner: object, name: string, value: unknown): void {
  Object.defineProperty(owner, name, { value, writable: false, configurable: false, enumerable: true })
}

/**
 * Disables `lookup` and `lookupService`. They need separate handling, because they bypass the internal objects that {@link disableNetworkAccess}
 * changes.
 */
function disableDnsLookup(onAttempt: ForbiddenActionListener): void {
  for (const name of ['lookup', 'lookupService'] as const) {
    const refusal = (host: unknown): Error => {
      onAttempt(`look up ${String(host)}`)
      return Object.assign(new Error(`${name} EACCES ${String(host)}`), { code: 'EACCES', syscall: name })
    }
    replacePropertyPermanently(dns, name, (host: unknown, ...rest: readonly unknown[]) => {
      const callback = rest.at(-1) as (error: Error) => void
      process.nextTick(callback, refusal(host))
    })
    replacePropertyPermanently(dns.promises, name, (host: unknown) => Promise.reject(refusal(host)))
  }
  syncBuiltinESMExports()
}
