// The steps that HTTP requests and gRPC calls share on their way to the service: routing, waiting during a switch, retries and health statistics.

import { setTimeout as pause } from 'node:timers/promises'
import { isServerErrorStatus } from '@instar/core'
import { CallError, type CallErrorCode } from '@instar/formats'
import { type CallHealthMonitor, type ProgramLease, type ProgramGate, toRoutePattern } from '@instar/driver'
import type { CallOutcome } from '@instar/rpc'
import type { Logger } from 'pino'
import { assertRequestInScope } from '../access/scope.js'
import type { PeerRpcService } from '../rpc/rpc.js'
import type { AdmittedRequest } from './admitted-request.js'
import { assertRouteMatchesCalledMethod, assertServiceIsClass } from './fetch-protocol.js'
import type { ServedAssets } from './assets.js'
import type { IdempotencyKeyStore } from './idempotency-key-store.js'
import type { HttpLimits } from './limits.js'
import { HttpRejection } from './problem.js'
import {
  createCallHeader,
  type RequestTarget,
  resolveTargetAtRunningVersion,
  routeRequest,
  type ServedVersionsSnapshot
} from './route-request.js'
import type { HttpSettings } from './settings.js'

export interface DispatcherInit {
  readonly settings: HttpSettings
  /**
   * The name of the program's endpoint, or undefined for the main endpoint. All requests for another endpoint go directly to the running
   * program, whatever the contract says.
   */
  readonly endpoint?: string
  readonly limits: HttpLimits
  /** How long a request may wait while the service is being replaced or restarted. */
  readonly holdMs: number
  readonly served: () => ServedVersionsSnapshot
  /** Returns the static assets to serve, or undefined if no release has any. */
  readonly assets?: () => ServedAssets | undefined
  readonly isProgram: () => boolean
  /** Whether the listener's endpoint has the kind `grpc` in the running version. */
  readonly isGrpc?: () => boolean
  /** Returns the reason why requests cannot reach the program, if the program lacks the listener's endpoint. */
  readonly whyNoEndpoint?: () => string | undefined
  readonly programGate: Pick<ProgramGate, 'enter' | 'opened'>
  readonly rpc: Pick<PeerRpcService, 'router' | 'subscribe'> & {
    readonly received: Pick<PeerRpcService['received'], 'add'>
  }
  readonly health: Pick<CallHealthMonitor, 'selectWindow' | 'recordResponse' | 'recordAbandonedCall'>
  /** Collects a program's successful read requests, which the next rehearsal replays. */
  readonly sample?: { add(request: AdmittedRequest, read: SuccessfulReadRequest): void } | undefined
  readonly refuseCommands: () => CallError | undefined
  /** The store of Idempotency-Keys. If it is absent, the peer ignores the Idempotency-Key header, and lets the program handle it. */
  readonly keys?: IdempotencyKeyStore
  /** Returns monotonic milliseconds. */
  readonly now: () => number
  readonly log: Pick<Logger, 'warn'>
}

/** A read request that has succeeded: its route, revision and endpoint, and its payload if it has one. */
export interface SuccessfulReadRequest {
  readonly route: string
  readonly revision: number
  /** The name of the program's endpoint. Undefined for the main endpoint. */
  readonly endpoint: string | undefined
  /** The request message of a gRPC call. */
  readonly message?: Uint8Array | undefined
  /** The body of an HTTP request whose verb is not GET. */
  readonly body?: Uint8Array | undefined
}

interface DeliveryAttempts<T> {
  /** Routes the request, and sends it once. Returns `wait` if the program is being replaced. */
  readonly attempt: (mayHaveRun: boolean) => Promise<T> | 'wait'
  /** Whether the request is idempotent, so that it may run twice. */
  readonly isRepeatable: () => boolean
  /** Whether the request is a caller's retry, and so may have run even before the first attempt here. */
  readonly isRepeat?: boolean | undefined
}

/**
 * Sends a request, and retries it after transient errors until `holdMs` has passed. A request that may already have run is resent only
 * once, because it might be crashing the service.
 */
export async function deliverWithRetries<T>(
  { now, holdMs, programGate }: DispatcherInit,
  exchange: AdmittedRequest,
  attempts: DeliveryAttempts<T>
): Promise<T> {
  let untilMs: number | undefined
  let interruptions = 0
  for (;;) {
    const mayHaveRun = interruptions > 0 || attempts.isRepeat === true
    try {
      if (exchange.aborted) throw new CallError('DeadlineExceeded', { message: 'The caller has disconnected.' })
      const attempt = attempts.attempt(mayHaveRun)
      if (attempt !== 'wait') return await attempt
      untilMs ??= now() + holdMs
      await waitForProgramGate(programGate, exchange, untilMs - now())
      if (now() >= untilMs) throw createProgramNotRunningError()
    } catch (thrown) {
      untilMs ??= now() + holdMs
      const error = mayHaveRun ? markMayHaveRun(thrown) : thrown
      if (!isTransient(thrown) || !exchange.canRepeat || now() >= untilMs) throw error
      if (thrown.detail.executed === 'unknown' && (++interruptions > 1 || !attempts.isRepeatable())) throw error
      await pause(thrown.detail.retryAfterMs ?? 100)
    }
  }
}

/** Chooses the version and the method of a request, and checks its token. @throws CallError, HttpRejection */
export function resolveRequestTarget(
  init: DispatcherInit,
  exchange: AdmittedRequest,
  protocol: 'http' | 'grpc'
): RequestTarget {
  const { served, settings, rpc, endpoint } = init
  const { token, caller, isWebSocket } = exchange
  let { head } = exchange
  try {
    // Route a member's request to the version that serves the contract of the member's own release. Ignore the request's version header.
    if (exchange.member !== undefined && endpoint === undefined) head = { ...head, version: exchange.member.version() }
    if (head.contract !== undefined) assertServiceIsClass(init.isProgram())
    const target =
      endpoint === undefined ? routeRequest(head, served(), settings.version) : resolveTargetAtRunningVersion(served())
    assertProtocol(init, target, protocol)
    if (head.contract !== undefined) assertRouteMatchesCalledMethod(head, target)
    if (token !== undefined) assertRequestInScope(token, head, target, isWebSocket)
    return target
  } catch (thrown) {
    // A peer that has just started serves no version yet. Its callers wait, as they do during a switch.
    if (thrown instanceof CallError && thrown.code === 'NotYet' && served().routes.served === undefined)
      throw new CallError('Upgrading', {
        message: 'The service has not started at this peer yet.',
        retryAfterMs: 100
      })
    const version = head.version ?? settings.version ?? 0
    if (thrown instanceof CallError && thrown.code !== 'NotAdmitted')
      rpc.received.add(caller, createCallHeader({ version, className: '' }, ''), thrown.code)
    throw thrown
  }
}

/**
 * Rejects an HTTP request to a gRPC endpoint, and a gRPC call to an HTTP endpoint. The program would drop such a request, and that would
 * count as an error of the program. Without this check, any caller could therefore make a trial fail.
 */
function assertProtocol({ isGrpc }: DispatcherInit, { method }: RequestTarget, protocol: 'http' | 'grpc'): void {
  const needsGrpc = method === undefined ? isGrpc?.() === true : method.grpc !== undefined
  if (needsGrpc === (protocol === 'grpc')) return
  const message = needsGrpc
    ? 'This endpoint takes only gRPC calls.'
    : 'This endpoint takes no gRPC calls: use HTTP/1.1.'
  throw new CallError('UnknownMethod', { message })
}

/** Returns the name under which trials and replays group a request: its declared method, or else its verb and the pattern of its path. */
function formatRouteName(
  { endpoint, isGrpc }: DispatcherInit,
  { head }: AdmittedRequest,
  { method }: RequestTarget
): string {
  if (method !== undefined) return method.name
  // The path of a gRPC call contains only the method name and no parameters, so it is not converted to a route pattern.
  const route =
    isGrpc?.() === true ? head.path.replace(/[^\w./]/g, '').slice(0, 200) : `${head.verb} ${toRoutePattern(head.path)}`
  return endpoint === undefined ? route : `${endpoint}: ${route}`
}

/**
 * Starts to track a request that is piped to the program, for metrics and health. Returns the callbacks through which the pipe reports what
 * happens. `onStatus` takes the HTTP status, and the outcome to record in the error rate of a calling member.
 * @throws CallError if the request is not a read, and the peer refuses commands
 */
export function trackPipedRequest(
  init: DispatcherInit,
  exchange: AdmittedRequest,
  target: RequestTarget,
  lease: ProgramLease,
  isRead: boolean
) {
  const { rpc, health, refuseCommands, now } = init
  const { caller, head } = exchange
  const header = createCallHeader(target, target.method?.name ?? '')
  const rejection = isRead ? undefined : refuseCommands()
  if (rejection !== undefined) {
    rpc.received.add(caller, header, rejection.code)
    throw rejection
  }
  // For an undeclared route, use only the HTTP verb as the method name, and not the request's path. The name may reach other peers in a
  // failure report.
  const method = target.method?.name ?? head.verb
  const call = { revision: target.revision, method, caller, route: formatRouteName(init, exchange, target) }
  // Leave out of the health statistics the requests with which the peer tests its own listeners. A program may reject all of these
  // requests, and that must not make a trial inconclusive.
  const window = exchange.isOwnCheck ? undefined : health.selectWindow(call)
  const sentMs = now()
  return {
    route: call.route,
    onStream: () => lease.streaming(),
    onAbandoned: () => health.recordAbandonedCall(window, now() - sentMs),
    onStatus: (status: number | undefined, outcome: CallOutcome | undefined): void => {
      if (status !== undefined) lease.answered()
      exchange.reportOutcome(outcome, call.method)
      const code = toCallErrorCode(status)
      rpc.received.add(caller, header, code ?? 'ok')
      const isRedirect = status !== undefined && status >= 300 && status < 400 && status !== 304
      health.recordResponse(
        window,
        call,
        now() - sentMs,
        isRedirect ? { code: 'Failed', status } : code && { code, status }
      )
    }
  }
}

/** Waits until the program accepts requests again, the caller disconnects, or the timeout expires. */
async function waitForProgramGate(
  gate: DispatcherInit['programGate'],
  exchange: AdmittedRequest,
  ms: number
): Promise<void> {
  const waiting = new AbortController()
  const stop = (): void => waiting.abort()
  const timer = setTimeout(stop, Math.max(ms, 1))
  exchange.addEventListener('abort', stop)
  await gate.opened(waiting.signal)
  exchange.removeEventListener('abort', stop)
  clearTimeout(timer)
}

/** Creates the `Upgrading` error for a request that arrives while the program is being replaced or restarted. */
export function createProgramNotRunningError(): CallError {
  return new CallError('Upgrading', { message: 'The program is being replaced or restarted.', retryAfterMs: 50 })
}

/**
 * Whether a retry may succeed. An `Upgrading` error normally is transient. But if it has a `reason`, the code of a committed version has
 * failed. Each retry would then repeat the command's external side effects, and fail again.
 */
function isTransient(thrown: unknown): thrown is CallError {
  if (!(thrown instanceof CallError)) return false
  return thrown.code === 'Unreachable' || (thrown.code === 'Upgrading' && thrown.detail.reason === undefined)
}

/** Marks an error as "may have run". Use it if an earlier attempt may have run the request, so that the caller is not misled. */
function markMayHaveRun(thrown: unknown): unknown {
  if (thrown instanceof HttpRejection)
    return new CallError('Upgrading', { message: thrown.message, executed: 'unknown' })
  if (!(thrown instanceof CallError) || thrown.detail.isStored === true) return thrown
  return new CallError(thrown.code, { ...thrown.detail, executed: 'unknown' })
}

/** Returns the error code that metrics and trials record for a program's HTTP status. A missing response counts as a server error. */
function toCallErrorCode(status = 500): CallErrorCode | undefined {
  if (isServerErrorStatus(status)) return 'OutOfContract'
  return status >= 400 ? 'Failed' : undefined
}
