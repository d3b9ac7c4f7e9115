import { CallError } from '@instar/formats'
import type { Facade, FacadeMethod } from '../code/facade.js'
import { createDeadlineExceededError, createUpgradingError } from '../code/call-errors.js'
import type { ServedVersionRegistry } from '../code/served-version-registry.js'
import { decodeValue, encodeValue } from '../codec/codec.js'
import type { DeadlineScheduler } from '../deadlines.js'
import type { HostCallRequest, HostRuntimeInit, HostRuntimeLimits } from '../host-types.js'
import { placeholderPeerId, type MembershipSnapshot } from '../members.js'
import type { Outbox } from '../outbox/outbox.js'
import type { SessionRequestPermit, SessionTable } from '../sessions/sessions.js'
import { WriteLayer } from '../state/write-layer.js'
import type { StateStore } from '../state/store.js'
import type { TimerManager } from '../timers/timers.js'
import { RequestTimeAndSeed } from './context.js'
import type { ValidatedArgumentsGetter } from './dispatch.js'
import { createSecretSeed } from './random-stream.js'
import type { CallScopeInit } from './scope.js'

/** The components with which a host serves calls once its state is open. */
export interface HostComponents {
  readonly store: StateStore
  readonly sessions: SessionTable
  readonly simulations: ServedVersionRegistry
  readonly outbox: Outbox
  readonly timers: TimerManager
}

export interface RequestEnvironmentInit
  extends
    Pick<HostRuntimeInit, 'peer' | 'now' | 'createSeed' | 'outgoing' | 'onCallEnded'>,
    Pick<CallScopeInit, 'configs' | 'program' | 'deadlines'> {
  readonly members: () => MembershipSnapshot
  readonly limits: HostRuntimeLimits
}

/** The limits, deadlines and dependencies that all requests of a host share. */
export class RequestEnvironment {
  readonly limits: HostRuntimeLimits
  readonly deadlines: DeadlineScheduler
  readonly #init: RequestEnvironmentInit

  constructor(init: RequestEnvironmentInit) {
    this.#init = init
    this.limits = init.limits
    this.deadlines = init.deadlines
  }

  /** Returns the time left until the request's deadline, capped at the host's limit. @throws CallError DeadlineExceeded if no time is left */
  remainingMs({ remainingMs }: HostCallRequest): number {
    if (!(remainingMs > 0)) throw createDeadlineExceededError('the deadline had passed before the call arrived', 'no')
    return Math.min(remainingMs, this.limits.remainingMsMax)
  }

  createScopeOptions(request: HostCallRequest, remainingMs: number): RequestExecutionInit['scope'] {
    const { now, createSeed = createSecretSeed, outgoing, onCallEnded, configs, program } = this.#init
    const { peer = placeholderPeerId, members, deadlines } = this.#init
    const endsAt = deadlines.monotonicMs() + remainingMs
    return {
      request,
      caller: request.caller,
      id: peer,
      members: request.members ?? members(),
      remainingMs: () => Math.max(endsAt - deadlines.monotonicMs(), 0),
      moment: new RequestTimeAndSeed(now, createSeed),
      outgoing,
      onCallEnded,
      configs,
      program,
      deadlines,
      simulationMsMax: this.limits.simulationMsMax,
      writeLimits: this.limits
    }
  }
}

/** The inputs that queries, commands and flows all need in order to run. */
export interface RequestExecutionInit {
  readonly serving: HostComponents
  /** The code that served the request's version when the request arrived. The host may stop serving that version in the meantime. */
  readonly facade: Facade
  readonly method: FacadeMethod
  readonly args: ValidatedArgumentsGetter
  readonly scope: Omit<CallScopeInit, 'kind' | 'access'>
}

/** Creates a session for the caller. Returns the session's name once the session's record has been stored (§12). @throws CallError */
export async function createSession(
  { store, sessions }: HostComponents,
  { caller, args }: HostCallRequest
): Promise<Uint8Array> {
  const [isAdmitted, isOutbox] = decodeValue(args) as readonly unknown[]
  const layer = new WriteLayer()
  const admittedQuota = isOutbox === true ? 'admittedOutbox' : 'admitted'
  const name = sessions.open(caller, isAdmitted === true ? admittedQuota : 'stranger', layer)
  if (await store.tryCommit(layer)) return encodeValue(name)
  throw createUpgradingError('the state cannot be written, so no session can be opened')
}

/**
 * Deduplicates a request within its session (§12). For a retry, returns the result of the first run. For a new request, returns a `SessionRequestPermit`,
 * which allows it to run. For a request without a session, returns `undefined`.
 *
 * @throws CallError if the request is not allowed to run, or the error with which its first run ended
 */
export function deduplicateRequest(
  sessions: SessionTable,
  deadlines: DeadlineScheduler,
  method: FacadeMethod,
  { session, seq, doneBelow, isRepeat, caller, http }: HostCallRequest,
  remainingMs: number
): SessionRequestPermit | Promise<Uint8Array> | undefined {
  if (session === undefined) return undefined
  const begun = sessions.begin({
    caller,
    session,
    seq,
    doneBelow,
    isRepeat,
    method: method.name,
    binding: http?.binding
  })
  if ('permit' in begun) return begun.permit
  if ('join' in begun) {
    return deadlines.withTimeout(begun.join, remainingMs, () =>
      createDeadlineExceededError(`${method.name} did not answer in time`, 'unknown')
    )
  }
  if (begun.answer instanceof CallError) return Promise.reject(begun.answer)
  return Promise.resolve(begun.answer)
}
