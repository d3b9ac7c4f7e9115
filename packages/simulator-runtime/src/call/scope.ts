import { formatHintToRaiseTimeout } from '@instar/formats'
import type { GrpcDefinition } from '../contract/grpc.js'
import type { HttpRoute } from '../contract/route-url.js'
import type { ConfigResolver } from '../code/config-resolver.js'
import type { MembershipSnapshot } from '../members.js'
import type { ByteKey } from '../state/write-layer.js'
import { toStagedCallPrefix, type StagedOutboxCalls } from '../outbox/outbox-call.js'
import type { ProgramClient } from './program-client.js'
import type { StateAccess } from '../state/access.js'
import type {
  CommandStateAccess,
  DeniedStateAccess,
  QueryStateAccess,
  ReadOnlyStateAccess,
  ShadowMethodStateAccess
} from '../state/request-access.js'
import type { WriteLimits } from '../state/write-limits.js'
import { StagedTimers } from '../timers/staged-timers.js'
import { FacadeContext, type RequestScope, type RequestTimeAndSeed } from './context.js'
import type { DeadlineScheduler } from '../deadlines.js'
import { bypassInterceptor } from './dispatch.js'
import { validateMethodResult, validateWithSchema } from '../code/validate.js'
import type { Facade, FacadeCode, FacadeMethod, ShadowMethodTable } from '../code/facade.js'
import {
  createDisallowedError,
  createOutOfContractError,
  isDeliberateFailure,
  RequestOver
} from '../code/call-errors.js'
import { ExternalCallManager, type ExternalCallManagerInit } from './external-calls.js'
import { assertHeadersOptionDeclared, normaliseHeaderName, StagedResponseHeaders } from './headers.js'
import type { EncodedCallResult } from '../host-types.js'
import type { RandomStream } from './random-stream.js'
import { Redirect } from './redirect.js'
import { createDefensiveCopy, runShadowMethods, type CommandToMirror, type ShadowMethodRun } from './shadows.js'
import { AttemptFailed, createSimulationFailure, type SimulationFailure } from '../code/served-version-registry.js'

export interface CallScopeInit extends ExternalCallManagerInit, Pick<RequestScope, 'caller' | 'id' | 'members'> {
  readonly access: RequestAccess
  readonly moment: RequestTimeAndSeed
  readonly configs: ConfigResolver
  readonly program: ProgramClient
  readonly deadlines: DeadlineScheduler
  readonly simulationMsMax: number
  readonly writeLimits: WriteLimits
}

/**
 * The options that differ between a request's main scope and its child scopes. They are passed separately from the shared options, to avoid
 * an object merge on every call.
 */
interface ScopeRole extends Pick<CallScopeInit, 'kind' | 'access' | 'outbox' | 'steps'> {
  readonly shadow?: ShadowMethodRun | undefined
}

type RequestAccess =
  | QueryStateAccess
  | CommandStateAccess
  | ShadowMethodStateAccess
  | ReadOnlyStateAccess
  | DeniedStateAccess

/** The lower bound of a simulation object's time limit. If the caller's deadline is even shorter, the call times out first and has no effect. */
const simulationMsMin = 100
/** The time limit of a past simulation object ends this long before the call's deadline, so that there is still time to respond to the caller. */
const responseMarginMs = 100

/**
 * A running request, with its time, its random numbers and its access to the state. It creates one instance of the author's class for each
 * version that takes part (§9).
 */
export class CallScope implements RequestScope {
  readonly access: StateAccess & RequestAccess
  readonly failures: SimulationFailure[] = []
  /** The redirect that has ended the request. It replaces whatever the author's code returns or throws afterwards. */
  redirected: Redirect | undefined
  /** True if the redirect has interrupted a `clear`. The command must then fail, because it would commit half of that work. */
  hasRedirectedDuringClear = false
  readonly #init: Omit<CallScopeInit, keyof ScopeRole>
  readonly #role: ScopeRole
  /** The instances of the author's classes, one for each version that takes part in the request. */
  readonly #instances: object[] = []
  /**
   * A mutex for each version, in the form of the promise of the version's running command. If a simulation object makes several concurrent
   * command calls to the same version, the mutex serialises them.
   */
  readonly #busy: Array<Promise<unknown> | undefined> = []
  /**
   * The errors that the object has thrown. A simulation object that intercepts calls to the object may rethrow these errors without
   * counting as failed.
   */
  #thrown: WeakSet<object> | undefined
  #randomStream: RandomStream | undefined
  #externalCalls: ExternalCallManager | undefined
  #timers: StagedTimers | undefined
  #headers: StagedResponseHeaders | undefined
  #touchedFiles = false
  /** The number of unfinished commands that simulation objects have called on their delegates. */
  #nestedCommands = 0
  /** True once the redirected command has been mirrored to all versions beyond the simulation object that called it. */
  #isRedirectMirrored = false
  #endReason: string | undefined

  constructor(init: Omit<CallScopeInit, keyof ScopeRole>, role: ScopeRole) {
    this.access = role.access
    this.#role = role
    this.#headers = role.steps?.headers
    this.#init = init
  }

  get caller(): string {
    this.#init.request.reads?.inputs.add('caller')
    return this.#init.caller
  }

  get id(): string {
    return this.#init.id
  }

  get members(): MembershipSnapshot {
    this.#init.request.reads?.inputs.add('members')
    return this.#init.members
  }

  get now(): number {
    this.#init.request.reads?.inputs.add('time')
    return this.#init.moment.now
  }

  /** The request's stream of random values. It is created on first use, because most requests need none. */
  get randomStream(): RandomStream {
    this.#init.request.reads?.inputs.add('random')
    const { moment } = this.#init
    if (this.#role.shadow === undefined) return (this.#randomStream ??= moment.createStream())
    const { listener, draws } = this.#role.shadow
    return (draws.streams[listener.facade.id] ??= moment.createStream(draws.offset))
  }

  get isShadow(): boolean {
    return this.#role.kind === 'shadow'
  }

  get isTwinShadow(): boolean {
    return this.#role.shadow?.listener.blamed.model === 'twin'
  }

  get signal(): AbortSignal {
    return this.externalCalls.signal
  }

  /** Handles the request's calls to other peers. It is created on first use, because most requests make none. */
  get externalCalls(): ExternalCallManager {
    if (this.#externalCalls === undefined) {
      this.#externalCalls = new ExternalCallManager({ ...this.#init, ...this.#role })
      if (this.#endReason !== undefined) this.#externalCalls.end(this.#endReason)
    }
    return this.#externalCalls
  }

  get isAborted(): boolean {
    return this.#externalCalls?.isAborted ?? false
  }

  get sends(): StagedOutboxCalls | undefined {
    return this.#externalCalls?.sends
  }

  /** The timers that this request has set or cleared. */
  get timers(): StagedTimers | undefined {
    return this.#timers
  }

  timersFor(facade: Facade): StagedTimers {
    const { kind } = this.#role
    if (kind !== 'command')
      throw createOutOfContractError(facade, 'timers', `a ${kind} cannot set or clear a timer: do this in a command`)
    return (this.#timers ??= new StagedTimers(this.access as CommandStateAccess, this.now, this.caller))
  }

  /** Returns a header of the request. This is the only way in which the author's code reads one. */
  header(facade: Facade, givenName: string): string | undefined {
    this.#assertMayUseHeaders(facade, 'ctx.header')
    const name = normaliseHeaderName(givenName)
    const { request } = this.#init
    const { http } = request
    request.reads?.addHeader(name)
    http?.onRead?.(name)
    if (name === 'traceparent') return request.traceparent
    return http !== undefined && Object.hasOwn(http.headers, name) ? http.headers[name] : undefined
  }

  /**
   * Returns the response headers, which the author's code can set. Returns undefined while a shadow method applies a command to another
   * version's state, and in that method's queries. The original command has already set the headers.
   */
  headersFor(facade: Facade, member: string): StagedResponseHeaders | undefined {
    this.#assertMayUseHeaders(facade, member)
    const { kind } = this.#role
    return kind === 'shadow' || kind === 'view' ? undefined : (this.#headers ??= new StagedResponseHeaders())
  }

  /** Ends the request with a redirect, and throws. For the code of Instar 0.5.0, it only sets the response's status and location. */
  redirect(facade: Facade, url: string, status: number | undefined): void {
    const headers = this.headersFor(facade, 'ctx.redirect') ?? new StagedResponseHeaders()
    const { endsAtRedirect } = this.#role.shadow?.listener.blamed ?? facade
    headers.redirect(url, status, facade.prefix)
    if (endsAtRedirect !== true) return
    const redirect = new Redirect(headers.toFinalHead())
    // A shadow method reads another version with several queries in one scope. A redirect ends only one of them.
    if (this.#role.kind === 'view') throw redirect
    if (this.#role.kind === 'command') {
      this.hasRedirectedDuringClear = this.access.underWay > this.#nestedCommands
      this.#discardWritesOfTurnedAwayCall(facade)
    }
    this.endWithRedirect(redirect)
    throw redirect
  }

  /** Ends the request with its own redirect, or with that of a step of its flow. Any later use of its `ctx` throws. */
  endWithRedirect(redirect: Redirect): void {
    if (this.#endReason !== undefined) return
    this.redirected = redirect
    this.end(redirect.message, { keepAccess: this.#role.kind === 'query' })
  }

  /**
   * A simulation object may write before it forwards a call. If its delegate then redirects without a write, as a guard does, the call must
   * change nothing.
   */
  #discardWritesOfTurnedAwayCall({ ownPrefixes, ownAndOuterPrefixes }: Facade): void {
    const { entries } = (this.access as CommandStateAccess).layer
    const outer = ownAndOuterPrefixes.slice(ownPrefixes.length)
    if ([...entries.keys()].every(key => isKeyOfVersions(key, outer))) entries.clear()
  }

  /** Attaches the response headers that the request has set to its encoded result. @throws RangeError if they are too large */
  attachResponseHead(answer: Uint8Array): EncodedCallResult {
    const head = this.#headers?.toResponseHead()
    return head === undefined || this.#init.request.http === undefined ? answer : Object.assign(answer, { head })
  }

  #assertMayUseHeaders(facade: Facade, member: string): void {
    this.#assertNotEnded()
    // In a twin upgrade, the code that mirrors a command into the object's state belongs to the upgrade and not to the object. So while
    // that code runs, check the `headers` option of the upgrade.
    assertHeadersOptionDeclared(this.#role.shadow?.listener.blamed ?? facade, member)
  }

  /** Returns whether this error came from a full outbox. If so, the caller can retry the request. */
  isOutboxFull(error: unknown): boolean {
    return this.#externalCalls?.isOutboxFull(error) ?? false
  }

  /** True if a command may have changed a program's files. Such changes cannot be rolled back (§8). */
  get touchedFiles(): boolean {
    return this.#touchedFiles
  }

  config(facade: Facade): unknown {
    return this.#init.configs.resolve(facade)
  }

  callProgram(route: HttpRoute, argument: unknown, grpc?: GrpcDefinition): Promise<unknown> {
    const { program, request, remainingMs } = this.#init
    const options = { http: request.http, traceparent: request.traceparent, signal: this.signal }
    return grpc === undefined
      ? program.call(route, argument, options)
      : program.callGrpc(route.path, grpc, argument, { ...options, remainingMs: remainingMs() })
  }

  /** True if the author's method has returned, but an operation that it started is still running. */
  get underWay(): boolean {
    return this.access.underWay > 0
  }

  /**
   * Ends the request. Any later use of its `ctx` throws.
   *
   * @param options `keepAccess` leaves the state access open, so that the request can be rerun
   */
  end(why: string, options: { readonly keepAccess?: boolean } = {}): void {
    if (options.keepAccess !== true) this.access.revoke(() => new RequestOver(why))
    if (this.#endReason !== undefined) return
    this.#endReason = why
    this.#externalCalls?.end(why)
  }

  /**
   * Creates a child scope in which a shadow method, or one of its read-only queries, runs. A shadow method applies a command to another
   * version's state. The caller must end the scope.
   */
  createChildScope(
    kind: 'shadow' | 'view',
    access: ShadowMethodStateAccess | ReadOnlyStateAccess,
    shadow?: ShadowMethodRun
  ): CallScope {
    return new CallScope(this.#init, { ...this.#role, kind, access, shadow })
  }

  /** Records that a simulation object has failed. If this request takes effect, the host stops serving the version of that simulation object. */
  addFailure(failure: SimulationFailure): void {
    const { caller, request } = this.#init
    this.failures.push({ ...failure, by: { caller, revision: request.revision, method: request.method } })
  }

  hasFailed(facade: FacadeCode): boolean {
    return this.failures.some(each => each.facade === facade)
  }

  /**
   * Applies a simulation object's time limit to a promise.
   *
   * A future simulation object may use at most half of the caller's remaining time, so that the caller still receives a response (P2). A
   * past simulation object may use all the remaining time, because the command cannot succeed without it.
   *
   * Both limits have a minimum. Otherwise a caller could make a simulation object fail by choosing a very short deadline. With the minimum,
   * such a call times out first, and the simulation object does not count as failed.
   */
  withTimeLimit<T>(promise: Promise<T>, { role }: FacadeCode): Promise<T> {
    const { deadlines, simulationMsMax, remainingMs } = this.#init
    if (role === 'past') {
      const leftMs = Math.max(simulationMsMax, Math.round(remainingMs() - responseMarginMs))
      return deadlines.withTimeout(
        promise,
        leftMs,
        () => new Error(`it took longer than the call's remaining ${leftMs} ms`)
      )
    }
    const allowedMs = Math.min(simulationMsMax, Math.max(simulationMsMin, remainingMs() / 2))
    return deadlines.withLoadTolerantTimeout(promise, allowedMs, () => {
      const advice = allowedMs === simulationMsMax ? ` ${formatHintToRaiseTimeout('limitFactor')}` : ''
      return new Error(`it took longer than ${Math.round(allowedMs)} ms${advice}`)
    })
  }

  /**
   * Runs a method with validated arguments and returns its result, which may be a promise. If the method is a command, the shadow methods
   * of the other versions then apply the same change to their own states.
   *
   * @param beforeShadows called with the command's result before the shadow methods run. If it throws, they are skipped.
   */
  execute(
    facade: Facade,
    method: FacadeMethod,
    args: readonly unknown[],
    maker?: Facade,
    beforeShadows?: (result: unknown) => Promise<unknown>
  ): unknown {
    // The simulation object that makes the call needs its shadow method only after a redirect.
    const isShadowed =
      method.kind === 'command' &&
      facade.shadowedBy.some(each => each.facade !== maker || facade.endsAtRedirect === true)
    return isShadowed ? this.#withShadows(facade, method, args, maker, beforeShadows) : this.#run(facade, method, args)
  }

  async #withShadows(
    facade: Facade,
    method: FacadeMethod,
    args: readonly unknown[],
    maker: Facade | undefined,
    beforeShadows: ((result: unknown) => Promise<unknown>) | undefined
  ): Promise<unknown> {
    const access = this.access as CommandStateAccess
    const mark = access.mark()
    const draws = { offset: this.#randomStream?.offset ?? 0, streams: [] }
    const asGiven = createDefensiveCopy(args)
    let result: unknown
    try {
      result = await this.#run(facade, method, args)
    } catch (thrown) {
      if (this.redirected === undefined) throw thrown
    }
    const command = { facade, method, args: asGiven, result, access, mark, draws }
    if (this.redirected !== undefined) {
      await this.#mirrorRedirectedCommand(command, maker, this.redirected)
      throw this.redirected
    }
    if (facade.shadowedBy.every(each => each.facade === maker)) return result
    if (beforeShadows !== undefined) await beforeShadows(result)
    else await validateMethodResult(facade, method, result)
    await runShadowMethods(this, command, maker)
    return result
  }

  /** Mirrors the writes that a command has made before its redirect. Without writes, a guard has turned the caller away, and no shadow runs. */
  async #mirrorRedirectedCommand(
    command: CommandToMirror,
    maker: Facade | undefined,
    { location }: Redirect
  ): Promise<void> {
    const { facade, mark } = command
    const access = command.access.reopen()
    const keys = [...access.layer.entries.keys()]
    if (this.#isRedirectMirrored || keys.length === 0 || access.mark() === mark) return
    // The redirect has also ended the calling simulation object. If that object has not updated its state yet, its shadow method does so.
    const isMakerBehind =
      maker !== undefined &&
      facade.shadowedBy.some(each => each.facade === maker) &&
      !keys.some(key => isKeyOfVersions(key, maker.ownPrefixes))
    this.#isRedirectMirrored = isMakerBehind
    await runShadowMethods(this, { ...command, result: undefined, location, access }, isMakerBehind ? undefined : maker)
  }

  #run(given: Facade, method: FacadeMethod, args: readonly unknown[]): unknown {
    // Flows bypass any simulation object that intercepts calls to the object. If such an interceptor fails, the host runs the call again,
    // and a half-finished flow would then repeat its steps (P2).
    const facade = method.kind === 'flow' ? bypassInterceptor(given) : given
    if (facade !== given) return facade.methods.get(method.name)?.run.apply(this.instance(facade), args as unknown[])
    if (facade.interceptorRevision !== undefined) return this.#runInterceptor(facade, method, args)
    if (facade.isProgram && method.kind === 'command') this.#touchedFiles = true
    return method.run.apply(this.instance(facade), args as unknown[])
  }

  /**
   * Passes a call to the simulation object that intercepts calls to the object. If this interceptor fails, the current attempt of the
   * request ends (§7).
   */
  async #runInterceptor(facade: Facade, method: FacadeMethod, args: readonly unknown[]): Promise<unknown> {
    try {
      const result = await this.withTimeLimit(
        Promise.resolve(method.run.apply(this.instance(facade), createDefensiveCopy([...args]))),
        facade
      )
      await validateWithSchema(method.output, result, problem => new TypeError(`its answer is invalid: ${problem}`))
      if (method.kind === 'command') this.#timers?.assertComplete(facade)
      return result
    } catch (error) {
      if (
        this.redirected !== undefined ||
        isDeliberateFailure(error) ||
        this.isOutboxFull(error) ||
        (typeof error === 'object' && error !== null && this.#thrown?.has(error) === true)
      ) {
        throw error
      }
      const failure = createSimulationFailure(facade, method.name, error, true)
      this.addFailure(failure)
      throw new AttemptFailed(failure)
    }
  }

  /** Runs a call from a simulation object to its delegate. Shadow methods also use this method to read the state of another version. */
  callDelegate(
    maker: Facade | undefined,
    delegate: Facade,
    method: FacadeMethod,
    args: readonly unknown[]
  ): Promise<unknown> {
    try {
      this.#assertNotEnded()
      if (method.disallowed !== undefined) throw createDisallowedError(delegate, method.name, method.disallowed)
      const { kind, steps } = this.#role
      if (method.kind !== 'query' && kind !== 'flow' && method.kind !== kind) {
        throw createOutOfContractError(delegate, method.name, `a ${kind} called this ${method.kind} of its delegate`)
      }
      if (steps !== undefined && method.kind !== 'flow') return this.externalCalls.step(steps, delegate, method, args)
      const valid = validateWithSchema<readonly unknown[]>(method.input, args, problem =>
        createOutOfContractError(
          delegate,
          method.name,
          `its simulation object called it with invalid arguments: ${problem}`
        )
      )
      if (method.kind === 'command')
        return this.#trackDelegateErrors(maker, this.#runNestedCommand(maker, delegate, method, valid))
      const answer =
        valid instanceof Promise
          ? valid.then(args => this.execute(delegate, method, args))
          : this.execute(delegate, method, valid)
      // Return the promise without awaiting it. An `await` would add latency at every version that the call passes through.
      return this.#trackDelegateErrors(maker, answer instanceof Promise ? answer : Promise.resolve(answer))
    } catch (error) {
      // oxlint-disable-next-line typescript/prefer-promise-reject-errors -- whatever it threw is passed on
      return this.#trackDelegateErrors(maker, Promise.reject(error))
    }
  }

  #trackDelegateErrors(maker: Facade | undefined, answer: Promise<unknown>): Promise<unknown> {
    if (maker?.model !== 'interceptor') return answer
    const thrown = (this.#thrown ??= new WeakSet())
    return answer.catch((error: unknown) => {
      if (typeof error === 'object' && error !== null) thrown.add(error)
      throw error
    })
  }

  #assertNotEnded(): void {
    if (this.#endReason !== undefined) throw new RequestOver(this.#endReason)
  }

  /**
   * Runs a command that a simulation object calls on its delegate. If the command fails, all its writes are rolled back, even if the
   * calling simulation object catches the error (R12).
   */
  async #runNestedCommand(
    maker: Facade | undefined,
    delegate: Facade,
    method: FacadeMethod,
    valid: readonly unknown[] | Promise<readonly unknown[]>
  ): Promise<unknown> {
    const access = this.access as CommandStateAccess
    access.begin()
    this.#nestedCommands++
    const previous = this.#busy[delegate.id]
    const { promise, resolve } = Promise.withResolvers<undefined>()
    this.#busy[delegate.id] = promise
    let mark: number | undefined
    let headersMark: number | undefined
    try {
      if (previous !== undefined) await previous
      const args = valid instanceof Promise ? await valid : valid
      this.#assertNotEnded()
      mark = access.mark()
      headersMark = this.#headers?.mark() ?? 0
      return await this.execute(delegate, method, args, maker)
    } catch (error) {
      if (this.redirected !== undefined) throw error
      // Undo the failed command's writes. Keep the writes that the calling simulation object has made in the meantime.
      const kept = maker?.ownAndOuterPrefixes ?? []
      if (mark !== undefined) access.rollBack(mark, [...kept, ...kept.map(toStagedCallPrefix)])
      if (headersMark !== undefined) this.#headers?.rollBack(headersMark, kept)
      throw error
    } finally {
      access.end()
      this.#nestedCommands--
      if (this.#busy[delegate.id] === promise) this.#busy[delegate.id] = undefined
      resolve(undefined)
    }
  }

  instance(facade: Facade, code: ShadowMethodTable | Facade = facade): object {
    const known = this.#instances[facade.id]
    if (known !== undefined) return known
    const made = Object.freeze(new code.implementation(new FacadeContext(this, facade)))
    this.#instances[facade.id] = made
    return made
  }
}

/** Whether a key belongs to the state, the queued calls or the timers of the versions with these key prefixes. */
function isKeyOfVersions(key: ByteKey, prefixes: readonly ByteKey[]): boolean {
  return prefixes.some(prefix => key.startsWith(prefix) || key.startsWith(toStagedCallPrefix(prefix)))
}
