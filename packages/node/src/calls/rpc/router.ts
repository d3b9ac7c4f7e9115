import { CallError, dependsOnCode, toCallError, type CallErrorCode, type Routes, createThrottle } from '@instar/core'
import type { HostPort } from '@instar/host'
import type { CallHeader, Cancellation } from '@instar/rpc'
import { committedMethod, contractMethod, encodeValue, isBuiltInMethod } from '@instar/simulator-runtime/codec'
import type { CallOutcome } from './call-tally.js'
import type { CallCounters } from './call-counters.js'
import { routeCall } from './route-call.js'

export interface RouterInit {
  /** Returns the routing table for all versions. Runs on every call, so it must be fast. */
  readonly routes: () => Routes
  readonly host: Pick<HostPort, 'call'>
  readonly counters: CallCounters
  /** Runs with the result of every call, even if the router has refused the call. */
  readonly onOutcome?: (header: CallHeader, outcome: CallOutcome) => void
  /**
   * Runs if the caller knows a version or a descriptor that this peer lacks, so that this peer can fetch it from the caller (R3, R20). Runs
   * at most once a second for each caller.
   */
  readonly onHigherVersion?: (peer: string, version: number) => void
  /** Runs after a call to the given version was executed (§14), at most once a second per version. */
  readonly onUse?: (version: number) => void
  /** Runs for every executed call, so it must be fast. */
  readonly onCaller?: (version: number, caller: string) => void
  /** If a version is not served yet, its callers are asked to retry after this time. */
  readonly notYetRetryAfterMs?: number
  readonly now: () => number
}

interface RoutedCall {
  readonly signal: Cancellation
  readonly remainingMs: number
}

/** Sends a call on to the host process, or refuses it. @throws CallError, and nothing else */
export type Router = (caller: string, header: CallHeader, body: Uint8Array, call: RoutedCall) => Promise<Uint8Array>

/** The maximum number of peers that one call can pass through. The limit stops call loops before they overload the peers. */
const hopsMax = 32

/**
 * Error codes that prove that the method ran. A version counts as used only by calls that ran, so refused calls cannot keep an old version
 * in service (§14).
 */
const answers: ReadonlySet<CallErrorCode> = new Set(['Failed', 'OutOfContract', 'OutgoingCallInCommand', 'TooManyHops'])

const retryAfterMsDefault = 200
const spanMs = 1_000

/** Counts a call in the metrics, and records that its version was used. */
export type CountCall = (caller: string, header: CallHeader, outcome: CallOutcome) => void

export function createCountCall(init: RouterInit): CountCall {
  const { counters, now } = init
  const isUseDue = createThrottle<number>({ spanMs, now })
  return (caller, header, outcome) => {
    const { version, method } = header
    // Callers can invent version numbers. Those get no counters of their own, so that they cannot take the place of real versions.
    const isKnown = outcome === 'ok' || version <= init.routes().newest
    if (outcome === 'ok') counters.answered(version)
    else counters.failed(isKnown ? version : undefined, outcome)
    init.onOutcome?.(isKnown ? header : { ...header, version: 0 }, outcome)
    const hasRun = outcome === 'ok' || (answers.has(outcome) && (header.hops ?? 0) <= hopsMax)
    if (!hasRun) return
    // Clients read the contract and open sessions automatically, so these calls do not count as use of the version.
    if (isBuiltInMethod(method)) return
    init.onCaller?.(version, caller)
    if (isUseDue(version)) init.onUse?.(version)
  }
}

/** Creates the function that handles all incoming calls (R2, R3). It reads only the header of a call, and does not change the body. */
export function createRouter(init: RouterInit, count = createCountCall(init)): Router {
  const { host, now, notYetRetryAfterMs = retryAfterMsDefault } = init
  const isNewsDue = createThrottle<string>({ spanMs, now })

  function failed(caller: string, header: CallHeader, error: CallError): CallError {
    count(caller, header, error.code)
    return error
  }

  function isProvisional(version: number): boolean {
    return init.routes().entries.find(each => each.version === version)?.isProvisional === true
  }

  return async (caller, header, body, call) => {
    const { version } = header
    if ((header.hops ?? 0) > hopsMax) throw failed(caller, header, tooManyHops(header))
    const routing = routeCall(header, init.routes(), notYetRetryAfterMs)
    if ('refusal' in routing) {
      if (routing.news && isNewsDue(caller)) init.onHigherVersion?.(caller, version)
      throw failed(caller, header, routing.refusal)
    }
    const isFromObject = (header.hops ?? 0) > 0
    // The question `$committed` passes through the host as a trivial call, so that it waits for the end of a switch.
    const asksIfCommitted = isFromObject && header.method === committedMethod
    const method = asksIfCommitted ? contractMethod : header.method
    try {
      // The caller named in the header can be forged. Replace it with the connection's authenticated identity.
      const { revision } = routing
      const { remainingMs, signal } = call
      const result = await host.call({ ...header, method, revision, caller, remainingMs }, body, signal)
      count(caller, header, 'ok')
      return asksIfCommitted ? encodeValue(!isProvisional(version)) : result
    } catch (thrown) {
      const error = toCallError(thrown, 'the host failed: ')
      // Look at the route again, because a switch may have begun since the call arrived.
      const mayEnd = isFromObject && (routing.isProvisional ?? isProvisional(version))
      throw failed(caller, header, mayEnd ? toProvisional(error) : error)
    }
  }
}

/**
 * Adds a retry time to an error that may end with this peer's upgrade or rollback. The sender then keeps a queued call, instead of dropping
 * it (§9).
 */
function toProvisional(error: CallError): CallError {
  const { code, detail } = error
  return dependsOnCode(code) ? new CallError(code, { ...detail, retryAfterMs: 1000 }) : error
}

function tooManyHops({ className, method, hops, trail }: CallHeader): CallError {
  const message = `${className}.${method} was called through ${hops} peers, at most ${hopsMax} are allowed: ${trail ?? ''} → ${className}.${method}`
  return new CallError('TooManyHops', { message })
}
