// Sends the service's check through each listener with each kind of access, during the trial of an update of Instar.
//
// A listener fails only if the service passes the same check without it. So a service that is broken, or that refuses the check, never
// counts against the update, and the previous release need not have measured anything.

import { once } from 'node:events'
import { get, type IncomingMessage, type OutgoingHttpHeaders, type RequestOptions } from 'node:http'
import { connect } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { defined, isErrorStatus, messageOf } from '@instar/core'
import { httpStatusOfGrpc } from '@instar/simulator-runtime/codec'
import { askGrpcHealth } from '@instar/simulator-runtime/host'
import { ownCheckMark } from './http/headers.js'
import { kindsOfAccess, type AccessRules, type KindOfAccess } from './kinds-of-access.js'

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
