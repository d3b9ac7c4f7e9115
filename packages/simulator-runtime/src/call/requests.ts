import { CallError } from '@instar/core'
import type { Facade, FacadeMethod } from '../code/facade.js'
import { deadlineExceeded, upgrading } from '../code/failures.js'
import type { Simulations } from '../code/simulations.js'
import { decodeValue, encodeValue } from '../codec/codec.js'
import type { Deadlines } from '../deadlines.js'
import type { CallRequest, HostRuntimeInit, HostRuntimeLimits } from '../host-types.js'
import { standInId, type MemberList } from '../members.js'
import type { Outbox } from '../outbox/outbox.js'
import type { Sessions, Permit } from '../sessions/sessions.js'
import { Layer } from '../state/layer.js'
import type { Store } from '../state/store.js'
import type { Timers } from '../timers/timers.js'
import { Moment } from './context.js'
import type { Arguments } from './dispatch.js'
import { createSecretSeed } from './random-stream.js'
import type { ScopeInit } from './scope.js'

/** The components with which a host serves calls once its state is open. */
export interface Serving {
  readonly store: Store
  readonly sessions: Sessions
  readonly simulations: Simulations
  readonly outbox: Outbox
  readonly timers: Timers
}

export interface RequestsInit
  extends
    Pick<HostRuntimeInit, 'peer' | 'now' | 'createSeed' | 'outgoing' | 'onCallEnded'>,
    Pick<ScopeInit, 'configs' | 'program' | 'deadlines'> {
  readonly members: () => MemberList
  readonly limits: HostRuntimeLimits
}

/** The limits, deadlines and dependencies that all requests of a host share. */
export class Requests {
  readonly limits: HostRuntimeLimits
  readonly deadlines: Deadlines
  readonly #init: RequestsInit

  constructor(init: RequestsInit) {
    this.#init = init
    this.limits = init.limits
    this.deadlines = init.deadlines
  }

  /** Returns the time left until the request's deadline, capped at the host's limit. @throws CallError DeadlineExceeded if no time is left */
  remainingMs({ remainingMs }: CallRequest): number {
    if (!(remainingMs > 0)) throw deadlineExceeded('the deadline had passed before the call arrived', 'no')
    return Math.min(remainingMs, this.limits.remainingMsMax)
  }

  scope(request: CallRequest, remainingMs: number): RequestInit['scope'] {
    const { now, createSeed = createSecretSeed, outgoing, onCallEnded, configs, program } = this.#init
    const { peer = standInId, members, deadlines } = this.#init
    const endsAt = deadlines.monotonicMs() + remainingMs
    return {
      request,
      caller: request.caller,
      id: peer,
      members: request.members ?? members(),
      remainingMs: () => Math.max(endsAt - deadlines.monotonicMs(), 0),
      moment: new Moment(now, createSeed),
      outgoing,
      onCallEnded,
      configs,
      program,
      deadlines,
      simulationMsMax: this.limits.simulationMsMax
    }
  }
}

/** The inputs that queries, commands and flows all need in order to run. */
export interface RequestInit {
  readonly serving: Serving
  /** The code that served the request's version when the request arrived. The host may stop serving that version in the meantime. */
  readonly facade: Facade
  readonly method: FacadeMethod
  readonly args: Arguments
  readonly scope: Omit<ScopeInit, 'kind' | 'access'>
}

/** Creates a session for the caller. Returns the session's name when its record is stored (§12). @throws CallError */
export async function createSession({ store, sessions }: Serving, { caller, args }: CallRequest): Promise<Uint8Array> {
  const [isAdmitted, isOutbox] = decodeValue(args) as readonly unknown[]
  const layer = new Layer()
  const admittedQuota = isOutbox === true ? 'admittedOutbox' : 'admitted'
  const name = sessions.open(caller, isAdmitted === true ? admittedQuota : 'stranger', layer)
  if (await store.tryCommit(layer)) return encodeValue(name)
  throw upgrading('the state cannot be written, so no session can be opened')
}

/**
 * Deduplicates a request within its session (§12). For a retry, returns the result of the first run. For a new request, returns a `Permit`,
 * which allows it to run. For a request without a session, returns `undefined`.
 *
 * @throws CallError if the request is not allowed to run, or the error with which its first run ended
 */
export function deduplicateRequest(
  sessions: Sessions,
  deadlines: Deadlines,
  method: FacadeMethod,
  { session, seq, doneBelow, isRepeat, caller }: CallRequest,
  remainingMs: number
): Permit | Promise<Uint8Array> | undefined {
  if (session === undefined) return undefined
  const begun = sessions.begin({ caller, session, seq, doneBelow, isRepeat, method: method.name })
  if ('permit' in begun) return begun.permit
  if ('join' in begun) {
    return deadlines.limit(begun.join, remainingMs, () =>
      deadlineExceeded(`${method.name} did not answer in time`, 'unknown')
    )
  }
  if (begun.answer instanceof CallError) return Promise.reject(begun.answer)
  return Promise.resolve(begun.answer)
}
