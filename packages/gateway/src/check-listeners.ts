// Tests the peer's listeners during the trial of an update of Instar. It sends the service's health check through each listener, once for
// each kind of caller.
//
// A listener fails only if the service passes the same check when it is called directly. So a service that is broken, or that rejects the
// check, never counts against the update. No baseline from the previous release is needed.

import { type OutgoingHttpHeaders, get, type IncomingMessage, type RequestOptions } from 'node:http'
import { once } from 'node:events'
import { connect } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { isServerErrorStatus } from '@instar/core'
import { messageOf, omitUndefined } from '@instar/formats'
import { httpStatusByGrpcStatus } from '@instar/simulator-runtime/codec'
import { requestGrpcHealth } from '@instar/simulator-runtime/peer'
import { selfCheckHeaderValue } from './http/headers.js'
import type { HttpSettings } from './http/settings.js'

/** A listener to test, together with a way to reach the service behind it directly. */
export interface ListenerToCheck extends ListenerAccessRules {
  /** The version that each check request sends in the header `instar-version`, if any. */
  readonly version?: number | undefined
  /**
   * How to check the service directly. For a program, this is its address. For a class, it is a function that returns whether the class
   * passes the health check.
   */
  readonly service: { readonly host: string; readonly port: number } | (() => Promise<boolean>)
}

const attemptsMax = 3
const responseTimeoutMs = 5000
/**
 * How long to wait for a TCP server's greeting. If the server has neither sent data nor closed the connection by then, the check assumes
 * that the server expects the client to send first.
 */
const greetingTimeoutMs = 1000

/**
 * Checks a listener, with up to three attempts. Returns the last failure if all attempts fail. Returns undefined if the listener works, or
 * if the service itself fails the check.
 */
export async function checkListener(listener: ListenerToCheck, signal: AbortSignal): Promise<string | undefined> {
  const { protocol, hostname, port } = new URL(listener.url)
  const host = { '0.0.0.0': '127.0.0.1', '[::]': '::1' }[hostname] ?? hostname.replace(/^\[|\]$/g, '')
  const check = protocol === 'tcp:' ? checkTcp : checkHttp
  for (let tries = 1; ; tries++) {
    const failure = await check(listener, { host, port: Number(port) })
    if (failure === undefined || tries === attemptsMax) return failure
    await pause(1000, undefined, { signal })
  }
}

type Address = Exclude<ListenerToCheck['service'], () => unknown>

async function checkHttp(listener: ListenerToCheck, address: Address): Promise<string | undefined> {
  const { path, service, isGrpc, version } = listener
  const send = isGrpc === true ? sendGrpcCheck : sendHttpCheck
  const isServing = async ({ headers = {} }: AccessCase): Promise<boolean> =>
    typeof service === 'function'
      ? service()
      : send(service, { path, headers }).then(
          ({ statusCode = 500 }) => !isServerErrorStatus(statusCode),
          () => false
        )
  const own = omitUndefined({ 'instar-version': version, 'instar-check': selfCheckHeaderValue })
  for (const kind of listAccessTestCases(listener)) {
    // Check the service directly first. If a failing service were called through the listener, its error would count as a failed call in the trial.
    if (!(await isServing(kind))) continue
    const request = {
      method: kind.method,
      path: kind.path ?? path,
      headers: { ...kind.headers, ...kind.credential, ...own }
    }
    const failure = await send(address, request).then(response => validateResponse(response, kind), messageOf)
    if (failure !== undefined && (await isServing(kind))) return `${failure} (${kind.name})`
  }
  return undefined
}

type Request = Pick<RequestOptions, 'method' | 'path'> & { readonly headers: OutgoingHttpHeaders }
type ResponseHead = Pick<IncomingMessage, 'statusCode' | 'headers'>

function validateResponse(
  { statusCode = 500, headers }: ResponseHead,
  { excused = [], headers: sent }: AccessCase
): string | undefined {
  // The listener adds `instar-version` only to responses that come from the service, and not to its own errors.
  if (!('instar-version' in headers) && !excused.includes(statusCode)) return `it answered with status ${statusCode}`
  const isAllowed = sent?.origin === undefined || sent.origin === headers['access-control-allow-origin']
  return isAllowed ? undefined : 'its answer did not allow the origin'
}

async function sendGrpcCheck(address: Address, { headers }: Request): Promise<ResponseHead> {
  const response = await requestGrpcHealth(connect(address), headers, AbortSignal.timeout(responseTimeoutMs))
  return { statusCode: httpStatusByGrpcStatus[response.status], headers: { ...response.headers, ...response.trailers } }
}

async function sendHttpCheck(address: Address, options: Request): Promise<ResponseHead> {
  const request = get({ ...address, ...options, agent: false, signal: AbortSignal.timeout(responseTimeoutMs) })
  try {
    const [response] = (await once(request, 'response')) as [IncomingMessage]
    return response
  } finally {
    // Destroying the request before the response has ended emits an error, which is ignored.
    request.on('error', () => undefined).destroy()
  }
}

async function checkTcp({ service }: ListenerToCheck, address: Address): Promise<string | undefined> {
  if (typeof service === 'function') return undefined
  const direct = await waitForGreeting(service, greetingTimeoutMs)
  if (direct === 'closed') return undefined
  const passed = await waitForGreeting(address, direct === 'spoke' ? responseTimeoutMs : greetingTimeoutMs)
  if (passed === 'spoke' || passed === direct || (await waitForGreeting(service, greetingTimeoutMs)) !== direct)
    return undefined
  return passed === 'closed' ? 'it closed the connection' : "it did not pass on the program's greeting"
}

/** Connects and sends nothing, because the peer does not know the protocol. Returns what the other end did first. */
function waitForGreeting(address: Address, waitMs: number): Promise<'spoke' | 'silent' | 'closed'> {
  const socket = connect({ ...address, timeout: waitMs })
  return new Promise<'spoke' | 'silent' | 'closed'>(resolve => {
    socket.on('data', () => resolve('spoke')).on('timeout', () => resolve('silent'))
    socket.on('error', () => resolve('closed')).on('close', () => resolve('closed'))
  }).finally(() => socket.destroy())
}

// Lists the kinds of caller that an HTTP or gRPC listener must accept, for the trial of an update of Instar.
//
// The list is derived from the operator's settings, so the previous release need not have recorded anything. This code duplicates the rules
// of `http/access.ts` on purpose: with shared code, one bug would break both the listener and its check.

/** A listener, together with the operator's rules on who may call it. */
interface ListenerAccessRules extends Pick<HttpSettings, 'public' | 'requireToken' | 'origins'> {
  /** The listener's URL: `http://host:port` or `tcp://host:port`. */
  readonly url: string
  /** The URL path of the health check, for HTTP. */
  readonly path: string
  /** Whether the check is a call of gRPC's health service. A program that lacks this service still responds with a status. */
  readonly isGrpc?: boolean
  /** The secret of a read-only token. */
  readonly secret: string
}

/** A test request that imitates one kind of caller, such as a local caller or a web page. */
interface AccessCase {
  /** The name of this test case in failure messages. Other peers can read the name, so it must not contain any of the operator's settings. */
  readonly name: string
  readonly method?: string
  readonly path?: string
  /** The headers that are sent both through the listener and in the direct check of the service. */
  readonly headers?: OutgoingHttpHeaders
  readonly credential?: OutgoingHttpHeaders
  /** The statuses that a working listener may return by itself, without reaching the service. */
  readonly excused?: readonly number[]
}

/** Returns one test request for each kind of caller that the listener's access rules admit. */
export function listAccessTestCases({ url, path, isGrpc, secret, ...rules }: ListenerAccessRules): AccessCase[] {
  const token = { name: 'a caller with Instar-Token', credential: { 'instar-token': secret } }
  const bearer = { name: 'a caller with a bearer token', credential: { authorization: `Bearer ${secret}` } }
  // This test request shares its quotas with real callers that have no token. Those callers may have exhausted the quotas, so the statuses
  // 429 and 503 are accepted.
  const local = { name: 'a local caller without a token', excused: [429, 503] }
  const stranger = { ...local, name: 'a public caller' }
  // Paths under `/.instar/` always need a token, so the test case of a public caller requests a made-up path instead. Status 404 for that
  // path shows that the listener has admitted the caller.
  if (path.startsWith('/.instar/')) Object.assign(stranger, { path: '/instar-check', excused: [404, ...local.excused] })
  const takesLocal = rules.requireToken !== true && /^http:\/\/(127\.|0\.0\.0\.0:|\[::1?\])/.test(url)
  const direct = [token, bearer, ...(takesLocal ? [local] : []), ...(rules.public === true ? [stranger] : [])]
  const headers = { host: 'instar-check.localhost', 'x-forwarded-for': '192.0.2.1' }
  const proxied = direct.flatMap(each =>
    each === local ? [] : { ...each, name: `${each.name} behind a proxy`, headers }
  )
  if (isGrpc === true) return [...direct, ...proxied]
  const inUrl = { name: 'a token in the URL', path: `${path}${path.includes('?') ? '&' : '?'}instar-token=${secret}` }
  const pages = (rules.origins ?? []).flatMap(origin => [
    {
      name: 'a CORS preflight',
      method: 'OPTIONS',
      headers: { origin, 'access-control-request-method': 'GET' },
      excused: [204]
    },
    { ...direct.at(-1), name: 'an allowed web page', headers: { origin, 'sec-fetch-site': 'cross-site' } }
  ])
  return [...direct, ...proxied, inUrl, ...pages]
}
