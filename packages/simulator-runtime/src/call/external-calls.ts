import { AsyncLocalStorage } from 'node:async_hooks'
import type { Contract } from '../contract/contract.js'
import type { CompletedOutgoingCall } from '../host-types.js'
import type { Outbox } from '../outbox/outbox.js'
import { StagedOutboxCalls } from '../outbox/outbox-call.js'
import type { CommandStateAccess } from '../state/request-access.js'
import type { Facade, FacadeMethod } from '../code/facade.js'
import { classifyOutgoingCallError, createOutOfContractError, isCallError, RequestOver } from '../code/call-errors.js'
import type { StagedResponseHeaders } from './headers.js'
import { type PendingFlowCalls, suppressUnhandledCallRejection } from './pending-flow-calls.js'
import {
  assertMayCallPeer,
  callPeer,
  type CallScopeKind,
  createQueuedCall,
  createSendOutsideCommandError,
  createStubForMethodKinds,
  type PeerCall,
  type PeerCallInit
} from './peer-calls.js'

export interface ExternalCallManagerInit extends PeerCallInit {
  readonly kind: CallScopeKind
  readonly access: unknown
  /** Queues the calls that are sent to other peers after the commit. Present only for a command. */
  readonly outbox?: Outbox
  /** Runs the steps of a flow. Present only for a flow. */
  readonly steps?: FlowStepContext
}

export interface FlowStepContext {
  readonly calls: PendingFlowCalls
  /** The headers that the flow and its successful steps have set. */
  readonly headers: StagedResponseHeaders
  /** Records that the flow has begun, so that it never starts again. Call this before the first step that can have an effect. */
  begin(): Promise<void>
  /** Runs a query or command of the same object as a separate request. @throws CallError */
  run(facade: Facade, method: FacadeMethod, args: readonly unknown[]): Promise<unknown>
  /**
   * Returns the code that currently serves a version, which may have changed since the flow began. @throws CallError if the version is no
   * longer served
   */
  self(facade: Facade): Facade
}

/**
 * Handles everything that a request does outside of its own object: calls to other peers, calls that are sent after the commit, and the
 * steps of a flow.
 */
export class ExternalCallManager {
  readonly #init: ExternalCallManagerInit
  #controller: AbortController | undefined
  /**
   * Runs a function in the request's async context. The listeners of `ctx.signal` are called through it, so that the host can attribute
   * their work to the request.
   */
  #inRequest: (<T>(work: () => T) => T) | undefined
  #abortReason: string | undefined
  /**
   * Aborts a query's calls to other peers. This controller is separate from `ctx.signal`, which aborts earlier to warn the author's code
   * that the host is about to stop.
   */
  #calls: AbortController | undefined
  #waiting = 0
  #stopReason: string | undefined
  #sends: StagedOutboxCalls | undefined
  #fullOutboxError: unknown
  #endReason: string | undefined

  constructor(init: ExternalCallManagerInit) {
    this.#init = init
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController()
      this.#inRequest = AsyncLocalStorage.snapshot()
      if (this.#abortReason !== undefined) this.#controller.abort(new RequestOver(this.#abortReason))
    }
    return this.#controller.signal
  }

  get isAborted(): boolean {
    return this.#abortReason !== undefined
  }

  get sends(): StagedOutboxCalls | undefined {
    return this.#sends
  }

  /** Returns whether this error means that the outbox is full. The author's code is not to blame for such an error. */
  isOutboxFull(error: unknown): boolean {
    return error !== undefined && error === this.#fullOutboxError
  }

  /**
   * Aborts `ctx.signal` to warn that the host is about to stop (§9). A flow is warned immediately. A query is warned only when it waits for
   * another peer.
   */
  notifyStop(why: string): void {
    this.#stopReason = why
    if (this.#waiting > 0 || this.#init.kind === 'flow') this.#abort(why)
  }

  end(why: string): void {
    this.#endReason ??= why
    this.#abort(why)
    this.#calls?.abort(new RequestOver(why))
  }

  createPeerStub(facade: Facade, peer: string, contract: Contract): object {
    return createStubForMethodKinds(contract, ['query', 'command', 'flow'], (name, method, args) =>
      this.#trackCall(this.#callAndCount({ facade, peer, contract, name, method, args }))
    )
  }

  createSendStub(facade: Facade, peer: string, contract: Contract): object {
    return createStubForMethodKinds(contract, ['command'], (name, method, args) => {
      const call = { facade, peer, contract, name, method, args }
      try {
        this.#send(call)
      } catch (thrown) {
        // Count the failed call here, because the outbox counts only the calls that it has accepted.
        this.#count(call, classifyOutgoingCallError(thrown))
        throw thrown
      }
    })
  }

  createSelfStub(facade: Facade): object {
    const { kind, steps } = this.#init
    if (steps === undefined) {
      const instead = 'call this.method(…) instead'
      throw createOutOfContractError(facade, 'ctx.self', `a ${kind} used it, but it is for flows: ${instead}`)
    }
    const stub: Record<string, (...args: unknown[]) => Promise<unknown>> = {}
    for (const [name, method] of facade.methods) {
      if (method.kind === 'flow') continue
      stub[name] = (...args) => this.#trackCall(this.#step(steps, () => steps.self(facade), method, args))
    }
    return stub
  }

  step(steps: FlowStepContext, facade: Facade, method: FacadeMethod, args: readonly unknown[]): Promise<unknown> {
    return this.#trackCall(this.#step(steps, () => facade, method, args))
  }

  /**
   * Prevents an unhandled rejection if a flow or a query does not await this call. Commands need no such protection, because they are not
   * allowed to make these calls.
   */
  #trackCall(call: Promise<unknown>): Promise<unknown> {
    const { kind, steps } = this.#init
    if (steps !== undefined) return suppressUnhandledCallRejection(steps.calls.add(call))
    return kind === 'query' ? suppressUnhandledCallRejection(call) : call
  }

  async #step(
    steps: FlowStepContext,
    find: () => Facade,
    method: FacadeMethod,
    args: readonly unknown[]
  ): Promise<unknown> {
    this.#assertNotEnded()
    const facade = find()
    if (method.kind !== 'query') await steps.begin()
    steps.calls.signal.throwIfAborted()
    return steps.run(facade, method, args)
  }

  async #callAndCount(call: PeerCall): Promise<unknown> {
    try {
      const result = await this.#callPeer(call)
      this.#count(call, 'ok')
      return result
    } catch (thrown) {
      if (isCallError(thrown)) this.#count(call, classifyOutgoingCallError(thrown.cause ?? thrown))
      throw thrown
    }
  }

  async #callPeer(call: PeerCall): Promise<unknown> {
    this.#assertNotEnded()
    assertMayCallPeer(this.#init.kind, call)
    this.#init.request.reads?.inputs.add('peers')
    this.#waiting++
    if (this.#stopReason !== undefined) this.#abort(this.#stopReason)
    try {
      if (call.method.kind !== 'query') await this.#init.steps?.begin()
      const { signal } = this.#init.steps?.calls ?? (this.#calls ??= new AbortController())
      signal.throwIfAborted()
      return await callPeer(call, this.#init, signal)
    } finally {
      this.#waiting--
    }
  }

  #send(call: PeerCall): void {
    this.#assertNotEnded()
    const { kind, outbox, access, request } = this.#init
    if (kind !== 'command' || outbox === undefined) throw createSendOutsideCommandError(kind, call.facade)
    const send = createQueuedCall(call, request)
    this.#sends ??= new StagedOutboxCalls()
    try {
      outbox.assertCapacity(send.peer, this.#sends.bytes + send.args.byteLength, this.#sends.count(send.peer))
    } catch (error) {
      this.#fullOutboxError = error
      throw error
    }
    this.#sends.stage(access as CommandStateAccess, call.facade.prefix, send)
  }

  /**
   * Reports the outcome of an outgoing call to the health statistics of the calling version. This happens before the author's code can
   * catch and hide the error (§15).
   */
  #count({ facade, peer, name }: PeerCall, outcome: CompletedOutgoingCall['outcome'] | undefined): void {
    if (outcome !== undefined) this.#init.onCallEnded?.({ version: facade.version, peer, method: name, outcome })
  }

  #abort(why: string): void {
    if (this.#abortReason !== undefined) return
    this.#abortReason = why
    this.#inRequest?.(() => this.#controller?.abort(new RequestOver(why)))
  }

  #assertNotEnded(): void {
    if (this.#endReason !== undefined) throw new RequestOver(this.#endReason)
  }
}
