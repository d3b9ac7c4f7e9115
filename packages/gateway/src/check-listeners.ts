// Sends the service's check through each listener with each kind of access, during the trial of an update of Instar.
//
// A listener fails only if the service passes the same check without it. So a service that is broken, or that refuses the check, never
// counts against the update, and the previous release need not have measured anything.

import { type OutgoingHttpHeaders, get, type IncomingMessage, type RequestOptions } from 'node:http'
import { once } from 'node:events'
import { connect } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { defined, isErrorStatus, messageOf } from '@instar/core'
import { httpStatusOfGrpc } from '@instar/simulator-runtime/codec'
import { askGrpcHealth } from '@instar/simulator-runtime/host'
import { ownCheckMark } from './http/headers.js'
import type { HttpSettings } from './http/settings.js'

/** A listener, and the way to the service behind it. */
export interface CheckedListener extends AccessRules {
  /** The version that each request names, if any. */
  readonly version?: number | undefined
  /** The address of the program, or a function that says whether the class answers the check. */
  readonly service: { readonly host: string; readonly port: number } | (() => Promise<boolean>)
}

const triesMax = 3
const answerMs = 5000
/** A TCP server that has neither spoken nor closed the connection after this time waits for its caller. */
const greetingMs = 1000

/** Returns how the listener has failed three times in a row, or undefined if it works or the service gives no evidence. */
export async function checkListener(listener: CheckedListener, signal: AbortSignal): Promise<string | undefined> {
  const { protocol, hostname, port } = new URL(listener.url)
  const host = { '0.0.0.0': '127.0.0.1', '[::]': '::1' }[hostname] ?? hostname.replace(/^\[|\]$/g, '')
  const check = protocol === 'tcp:' ? checkTcp : checkHttp
  for (let tries = 1; ; tries++) {
    const failure = await check(listener, { host, port: Number(port) })
    if (failure === undefined || tries === triesMax) return failure
    await pause(1000, undefined, { signal })
  }
}

type Address = Exclude<CheckedListener['service'], () => unknown>

async function checkHttp(listener: CheckedListener, address: Address): Promise<string | undefined> {
  const { path, service, isGrpc, version } = listener
  const ask = isGrpc === true ? askGrpc : askHttp
  const isServing = async ({ headers = {} }: KindOfAccess): Promise<boolean> =>
    typeof service === 'function'
      ? service()
      : ask(service, { path, headers }).then(
          ({ statusCode = 500 }) => !isErrorStatus(statusCode),
          () => false
        )
  const own = defined({ 'instar-version': version, 'instar-check': ownCheckMark })
  for (const kind of kindsOfAccess(listener)) {
    // Ask the service first. Its error would otherwise count as a failed call of the trial.
    if (!(await isServing(kind))) continue
    const request = {
      method: kind.method,
      path: kind.path ?? path,
      headers: { ...kind.headers, ...kind.credential, ...own }
    }
    const failure = await ask(address, request).then(answer => flawOf(answer, kind), messageOf)
    if (failure !== undefined && (await isServing(kind))) return `${failure} (${kind.name})`
  }
  return undefined
}

type Request = Pick<RequestOptions, 'method' | 'path'> & { readonly headers: OutgoingHttpHeaders }
type Answer = Pick<IncomingMessage, 'statusCode' | 'headers'>

function flawOf(
  { statusCode = 500, headers }: Answer,
  { excused = [], headers: sent }: KindOfAccess
): string | undefined {
  // The listener adds this header only to the answers of the service.
  if (!('instar-version' in headers) && !excused.includes(statusCode)) return `it answered with status ${statusCode}`
  const isAllowed = sent?.origin === undefined || sent.origin === headers['access-control-allow-origin']
  return isAllowed ? undefined : 'its answer did not allow the origin'
}

async function askGrpc(address: Address, { headers }: Request): Promise<Answer> {
  const answer = await askGrpcHealth(connect(address), headers, AbortSignal.timeout(answerMs))
  return { statusCode: httpStatusOfGrpc[answer.status], headers: { ...answer.headers, ...answer.trailers } }
}

async function askHttp(address: Address, options: Request): Promise<Answer> {
  const request = get({ ...address, ...options, agent: false, signal: AbortSignal.timeout(answerMs) })
  try {
    const [answer] = (await once(request, 'response')) as [IncomingMessage]
    return answer
  } finally {
    // Ending the request early makes it report an error.
    request.on('error', () => undefined).destroy()
  }
}

async function checkTcp({ service }: CheckedListener, address: Address): Promise<string | undefined> {
  if (typeof service === 'function') return undefined
  const direct = await greet(service, greetingMs)
  if (direct === 'closed') return undefined
  const passed = await greet(address, direct === 'spoke' ? answerMs : greetingMs)
  if (passed === 'spoke' || passed === direct || (await greet(service, greetingMs)) !== direct) return undefined
  return passed === 'closed' ? 'it closed the connection' : "it did not pass on the program's greeting"
}

/** Connects and sends nothing, because the peer does not know the protocol. Returns what the other end did first. */
function greet(address: Address, waitMs: number): Promise<'spoke' | 'silent' | 'closed'> {
  const socket = connect({ ...address, timeout: waitMs })
  return new Promise<'spoke' | 'silent' | 'closed'>(resolve => {
    socket.on('data', () => resolve('spoke')).on('timeout', () => resolve('silent'))
    socket.on('error', () => resolve('closed')).on('close', () => resolve('closed'))
  }).finally(() => socket.destroy())
}

// Lists the kinds of access that an HTTP or gRPC listener must accept, for the trial of an update of Instar.
//
// The list follows from the operator's settings, so the previous release need not have recorded anything. It repeats the rules of
// `http/access.ts` on purpose: a mistake in shared code would also remove the check that finds it.

/** A listener with the operator's rules for its callers. */
interface AccessRules extends Pick<HttpSettings, 'public' | 'requireToken' | 'origins'> {
  /** `http://host:port` or `tcp://host:port`. */
  readonly url: string
  /** The path of the check, for HTTP. */
  readonly path: string
  /** Whether the check is a call of gRPC's health service. A program that lacks the service still answers it. */
  readonly isGrpc?: boolean
  /** The secret of a token that may read. */
  readonly secret: string
}

/** The request of one kind of caller. */
interface KindOfAccess {
  /** Other peers can read the name, so it contains no setting. */
  readonly name: string
  readonly method?: string
  readonly path?: string
  /** The headers that reach the service too. */
  readonly headers?: OutgoingHttpHeaders
  readonly credential?: OutgoingHttpHeaders
  /** The statuses with which a sound listener may answer in place of the service. */
  readonly excused?: readonly number[]
}

/** Returns one request for each kind of caller that the rules admit. */
export function kindsOfAccess({ url, path, isGrpc, secret, ...rules }: AccessRules): KindOfAccess[] {
  const token = { name: 'a caller with Instar-Token', credential: { 'instar-token': secret } }
  const bearer = { name: 'a caller with a bearer token', credential: { authorization: `Bearer ${secret}` } }
  // Real callers without a token share the check's limits, and may have used them up.
  const local = { name: 'a local caller without a token', excused: [429, 503] }
  const stranger = { ...local, name: 'a public caller' }
  // Instar's own paths are not public. At another path, status 404 shows that the listener has admitted the caller.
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
