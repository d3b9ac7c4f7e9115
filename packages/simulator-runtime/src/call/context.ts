import { isTimerCaller, toCallerNameSeenByService } from '@instar/formats'
import { timerCaller, type TimerOptions } from '../definition/timer.js'
import type { AtomicOf, Contract, SendsOf, StubOf, TimersOf } from '../contract/contract.js'
import type { GrpcDefinition } from '../contract/grpc.js'
import type { HttpRoute } from '../contract/route-url.js'
import type { Member, SimulationContext } from '../definition/context.js'
import type { ProgramContext } from '../definition/define-program.js'
import type { StateView } from '../definition/state-view.js'
import type { MembershipSnapshot } from '../members.js'
import { createCollectionViews, createUntypedStateView, type CollectionViews } from '../collections/collection-view.js'
import type { StateAccess } from '../state/access.js'
import type { StagedTimers } from '../timers/staged-timers.js'
import type { DelegateCallRunner, Facade } from '../code/facade.js'
import type { ExternalCallManager } from './external-calls.js'
import type { StagedResponseHeaders } from './headers.js'
import { createStubForMethodKinds } from './peer-calls.js'
import { RandomStream } from './random-stream.js'

export interface RequestScope extends DelegateCallRunner, ProgramContext {
  readonly access: StateAccess
  readonly signal: AbortSignal
  readonly caller: string
  readonly id: string
  readonly members: MembershipSnapshot
  readonly now: number
  readonly randomStream: RandomStream
  readonly isShadow: boolean
  /**
   * True while a twin applies another version's command to its own state. The twin must then not queue calls or set timers, because the
   * original command has already done so.
   */
  readonly isTwinShadow: boolean
  config(facade: Facade): unknown
  timersFor(facade: Facade): StagedTimers
  header(facade: Facade, name: string): string | undefined
  headersFor(facade: Facade, member: string): StagedResponseHeaders | undefined
  redirect(facade: Facade, url: string, status: number | undefined): void
  readonly externalCalls: Pick<ExternalCallManager, 'createPeerStub' | 'createSendStub' | 'createSelfStub'>
}

/** The `ctx` object that is passed to the methods of a class. Its parts are created on first use, because some are expensive. */
export class FacadeContext implements SimulationContext<Contract>, ProgramContext {
  readonly #scope: RequestScope
  readonly #facade: Facade
  #state: StateView | undefined
  #collections: CollectionViews | undefined
  #delegate: object | undefined

  constructor(scope: RequestScope, facade: Facade) {
    this.#scope = scope
    this.#facade = facade
  }

  get state(): StateView {
    return (this.#state ??= createUntypedStateView(this.#scope.access, this.#facade.prefix, this.#facade.mounted))
  }

  get collections(): CollectionViews {
    return (this.#collections ??= createCollectionViews(this.#scope.access, this.#facade.mounted))
  }

  get config(): unknown {
    return this.#scope.config(this.#facade)
  }

  get delegate(): never {
    // Cast to `never`, because that type is assignable to whatever type the author has declared for `ctx.delegate`. Only simulation objects
    // have a delegate.
    return (this.#delegate ??= this.#facade.delegateFor?.(this.#scope)) as never
  }

  get signal(): AbortSignal {
    return this.#scope.signal
  }

  get caller(): string {
    return isTimerCaller(this.#scope.caller) ? timerCaller : toCallerNameSeenByService(this.#scope.caller)
  }

  get id(): string {
    return this.#scope.id
  }

  get isShadow(): boolean {
    return this.#scope.isShadow
  }

  header(name: string): string | undefined {
    return this.#scope.header(this.#facade, name)
  }

  setHeader(name: string, value: string): void {
    this.#scope.headersFor(this.#facade, 'ctx.setHeader')?.set(name, value, this.#facade.prefix)
  }

  redirect(url: string, status?: number): never {
    this.#scope.redirect(this.#facade, url, status)
    // Only a bundle of Instar 0.5.0 gets here.
    return undefined as never
  }

  members(contract: Contract, options?: { readonly group?: string }): readonly Member[] {
    return this.#scope.members.select(contract.name, options?.group)
  }

  callProgram(route: HttpRoute, argument: unknown, grpc?: GrpcDefinition): Promise<unknown> {
    return this.#scope.callProgram(route, argument, grpc)
  }

  now(): number {
    return this.#scope.now
  }

  random(): number {
    return this.#scope.randomStream.random()
  }

  randomBytes(size: number): Buffer {
    return this.#scope.randomStream.randomBytes(size)
  }

  randomUUID(): string {
    return this.#scope.randomStream.randomUUID()
  }

  peer<C extends Contract>(peer: string, contract: C): StubOf<C> {
    return this.#scope.externalCalls.createPeerStub(this.#facade, peer, contract) as StubOf<C>
  }

  after<C extends Contract>(peer: string, contract: C): SendsOf<C> {
    if (this.#scope.isTwinShadow) return createStubForMethodKinds(contract, ['command'], () => undefined) as SendsOf<C>
    return this.#scope.externalCalls.createSendStub(this.#facade, peer, contract) as SendsOf<C>
  }

  setTimer<C extends Contract>(name: string, contract: C, options: TimerOptions): TimersOf<C> {
    if (this.#scope.isTwinShadow)
      return createStubForMethodKinds(contract, ['command', 'flow'], () => undefined) as TimersOf<C>
    return this.#scope.timersFor(this.#facade).createStub(this.#facade, name, contract, options) as TimersOf<C>
  }

  clearTimer(name: string): void {
    if (!this.#scope.isTwinShadow) this.#scope.timersFor(this.#facade).clear(this.#facade, name)
  }

  self<C extends Contract>(): StubOf<AtomicOf<C>> {
    return this.#scope.externalCalls.createSelfStub(this.#facade) as StubOf<AtomicOf<C>>
  }
}

/**
 * The time and the random numbers of one request, fixed on first use. Every version sees the same values, even if the request is rerun
 * (§9).
 */
export class RequestTimeAndSeed {
  readonly #clock: () => number
  readonly #createSeed: () => Uint8Array
  #now: number | undefined
  #seed: Uint8Array | undefined

  constructor(clock: () => number, createSeed: () => Uint8Array) {
    this.#clock = clock
    this.#createSeed = createSeed
  }

  get now(): number {
    return (this.#now ??= this.#clock())
  }

  /** Creates the request's stream of random bytes, starting at byte `offset`. */
  createStream(offset = 0): RandomStream {
    return new RandomStream((this.#seed ??= this.#createSeed()), offset)
  }
}

/**
 * Returns a function that creates random numbers from 0 to 1. The same seed always gives the same numbers. Not for secrets. (The algorithm
 * is mulberry32.)
 */
export function createSeededRandom(seed: number): () => number {
  let state = Math.floor(seed * 0x1_0000_0000) | 0
  return () => {
    state = (state + 0x6d2b79f5) | 0
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state)
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000
  }
}
