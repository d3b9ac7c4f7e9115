import { CallError } from '@instar/formats'
import { runAsVersion } from '@instar/sandbox/confinement'
import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import type { Contract, Method, ObjectContext } from '@instar/simulator-runtime'
import {
  assertHeadersOptionDeclared,
  assertValidQueuedCall,
  authorErrorToCallError,
  type ClassMembers,
  compileCollections,
  ConfigResolver,
  createContractStub,
  createOutOfContractError,
  encodeNetworkMembers,
  type FacadeCode,
  MembershipSnapshot,
  normaliseHeaderName,
  placeholderPeerId,
  RandomStream,
  Redirect,
  StagedResponseHeaders,
  suppressUnhandledCallRejection,
  toRedirectError,
  toTestSeed,
  validateWithSchema,
  wrapPeerCallError
} from '@instar/simulator-runtime/internal'
import type { TestBrowser } from '@instar/simulator-runtime/testing'
import type { ClassUnderTest } from '../versions.js'
import { MemoryState, type StateViews } from './memory-state.js'

const noPeersMessage = 'a history of one node reaches no peer'

/** Creates the error with which every call to another peer fails in a generated test with a single node. */
export function createPeerCallUnsupportedError(): CallError {
  return new CallError('Unreachable', { message: noPeersMessage })
}

/** Whether a call has failed because the method calls another peer. Only a generated test with several nodes can verify such a call. */
export function isPeerCallUnsupportedResponse(response: CallResponse): boolean {
  return isErrorResponse(response) && response.code === 'Failed' && response.message.includes(noPeersMessage)
}

/** Returns the members that `ctx.members` lists in a generated test with a single node. */
export function listMembersForSingleNodeTest({ members }: ClassUnderTest): readonly ClassMembers[] {
  return [{ names: 'any', members: members.map(id => ({ id, labels: {}, groups: [], isReachable: true })) }]
}

const memberLists = new WeakMap<ClassUnderTest, MembershipSnapshot>()

function memberListOf(definition: ClassUnderTest): MembershipSnapshot {
  const list =
    memberLists.get(definition) ??
    new MembershipSnapshot(encodeNetworkMembers(listMembersForSingleNodeTest(definition)))
  memberLists.set(definition, list)
  return list
}

/** The time, the random seed and the caller of a request. Every version that handles the request sees the same values. */
export interface TestRequestContext {
  readonly now: number
  readonly seed: number
  readonly caller: string
  /**
   * The HTTP headers of the request, such as a cookie, with names in lower case. The headers come from the first calls of the test, such as
   * a login, which the author's `opening` function makes.
   */
  readonly headers?: Readonly<Record<string, string>> | undefined
}

interface ErrorResponse {
  readonly code: string
  readonly message: string
  /** Present if a redirect has ended the method. Unlike other errors, a redirect keeps the earlier writes. */
  readonly location?: string
}

export type CallResponse = { readonly value: unknown } | ErrorResponse

export function isErrorResponse(response: CallResponse): response is ErrorResponse {
  return 'code' in response
}

/** Whether a call has failed, and so has changed nothing. A call that has redirected has no result either, but has not failed. */
export function hasFailed(response: CallResponse): boolean {
  return isErrorResponse(response) && response.location === undefined
}

/** Returns a call's result, or undefined if it has none. */
export function resultOf(response: CallResponse): unknown {
  return isErrorResponse(response) ? undefined : response.value
}

export async function captureCallResponse(call: Promise<unknown>): Promise<CallResponse> {
  try {
    return { value: await call }
  } catch (error) {
    if (!(error instanceof CallError)) throw error
    const { message, location } = error.detail
    return { code: error.code, message, ...(location !== undefined && { location }) }
  }
}

/**
 * Runs a class on its own, without any upgrade, to produce the expected responses. The code under test must give the same responses to
 * calls that use this class's version.
 */
export class ReferenceObject {
  readonly #definition: ClassUnderTest
  readonly #facade: FacadeCode
  #state: MemoryState

  constructor(definition: ClassUnderTest, version: number, state: MemoryState) {
    this.#definition = definition
    this.#facade = {
      className: definition.contract.name,
      version,
      revision: version,
      role: 'object',
      usesHeaders: definition.headers,
      endsAtRedirect: definition.endsAtRedirect
    } as FacadeCode
    this.#state = state
  }

  static async create(definition: ClassUnderTest, version: number): Promise<ReferenceObject> {
    const state = await MemoryState.build(compileCollections(definition.collections), views =>
      runAsVersion(version, () => definition.initialize?.(views.state, views.collections))
    )
    return new ReferenceObject(definition, version, state)
  }

  get contract(): Contract {
    return this.#definition.contract
  }

  get state(): MemoryState {
    return this.#state
  }

  copy(): ReferenceObject {
    return new ReferenceObject(this.#definition, this.#facade.revision, this.#state.copy())
  }

  setState(state: MemoryState): void {
    this.#state = state
  }

  /**
   * Runs a call. A failed call changes nothing, and a query cannot write. If the call succeeds, the simulated `browser` receives the
   * response's HTTP headers, such as cookies.
   */
  call(
    method: string,
    args: readonly unknown[],
    moment: TestRequestContext,
    browser?: TestBrowser
  ): Promise<CallResponse> {
    const call = () => captureCallResponse(this.#call(method, args, moment, browser))
    return runAsVersion(this.#facade.version, call, method)
  }

  async #call(
    name: string,
    args: readonly unknown[],
    moment: TestRequestContext,
    browser?: TestBrowser
  ): Promise<unknown> {
    const method = this.#definition.contract.methods[name]
    if (method === undefined) throw new CallError('UnknownMethod', { message: `there is no method ${name}` })
    const valid = await validateWithSchema<readonly unknown[]>(
      method.input['~standard'],
      args,
      problem => new CallError('InvalidInput', { message: `${this.#facade.className}.${name}: ${problem}` })
    )
    const staged = new StagedResponseHeaders()
    let redirect: Redirect | undefined
    const run = async (views: StateViews, discardLaterWrites?: () => void): Promise<unknown> => {
      const headerMethods = createHeaderMethods(this.#facade, moment, staged, () => {
        if (redirect === undefined) discardLaterWrites?.()
        throw (redirect ??= new Redirect(staged.toFinalHead()))
      })
      try {
        const result = await this.#run(name, valid, views, moment, headerMethods)
        if (redirect !== undefined) return undefined
        browser?.receive(staged.toResponseHead(), moment.now)
        return await validateWithSchema(method.output['~standard'], result, problem =>
          createOutOfContractError(this.#facade, name, `its answer is invalid: ${problem}`)
        )
      } catch (error) {
        if (redirect !== undefined) return undefined
        throw authorErrorToCallError(error, this.#facade, name)
      }
    }
    const types = compileCollections(this.#definition.collections)
    const response = await (method.kind === 'query' ? run(this.#state.read(types)) : this.#state.change(types, run))
    if (redirect === undefined) return decodeValue(encodeValue(response))
    browser?.receive(redirect.head, moment.now)
    throw toRedirectError(redirect.head, method.kind, true)
  }

  #run(
    name: string,
    args: readonly unknown[],
    views: StateViews,
    moment: TestRequestContext,
    headerMethods: HeaderMethods
  ): unknown {
    let created: RandomStream | undefined
    const stream = (): RandomStream => (created ??= new RandomStream(toTestSeed(moment.seed)))
    const { config, exampleConfig } = this.#definition
    const facade = this.#facade
    const context: ObjectContext = {
      get config() {
        return new ConfigResolver(exampleConfig).resolve({ ...facade, config })
      },
      ...views,
      // Create the signal lazily. Creating it takes longer than running most methods, and few methods use it.
      get signal() {
        return new AbortController().signal
      },
      caller: moment.caller,
      id: this.#definition.members[0] ?? placeholderPeerId,
      members: ({ name }, options) => memberListOf(this.#definition).select(name, options?.group),
      now: () => moment.now,
      random: () => stream().random(),
      randomBytes: size => stream().randomBytes(size),
      randomUUID: () => stream().randomUUID(),
      isShadow: false,
      ...headerMethods,
      peer: (peer, contract) =>
        createContractStub(contract, name =>
          suppressUnhandledCallRejection(
            Promise.reject(
              wrapPeerCallError(createPeerCallUnsupportedError(), { facade, peer, contract, name }) as Error
            )
          )
        ),
      // Only validate the calls that the object queues for other peers, because they cannot affect this object.
      after: (peer, contract) =>
        createContractStub(contract, (name, args) =>
          assertValidQueuedCall({ facade, peer, contract, name, method: contract.methods[name] as Method, args })
        ) as never,
      // Timers never fire in a generated test with a single node. Instead, the test directly calls the commands that the timers would run.
      setTimer: (_name, contract) => createContractStub(contract, () => undefined) as never,
      clearTimer: () => undefined,
      self: () => ({}) as never
    }
    const instance = Object.freeze(new this.#definition.implementation(context)) as Record<
      string,
      (...args: readonly unknown[]) => unknown
    >
    return instance[name]?.(...args)
  }
}

type HeaderMethods = Pick<ObjectContext, 'header' | 'setHeader' | 'redirect'>

function createHeaderMethods(
  facade: FacadeCode,
  { headers = {} }: TestRequestContext,
  staged: StagedResponseHeaders,
  endMethod: () => never
): HeaderMethods {
  return {
    header(name) {
      assertHeadersOptionDeclared(facade, 'ctx.header')
      return new Map(Object.entries(headers)).get(normaliseHeaderName(name))
    },
    setHeader(name, value) {
      assertHeadersOptionDeclared(facade, 'ctx.setHeader')
      staged.set(name, value)
    },
    redirect(url, status) {
      assertHeadersOptionDeclared(facade, 'ctx.redirect')
      staged.redirect(url, status)
      return facade.endsAtRedirect === true ? endMethod() : (undefined as never)
    }
  }
}
