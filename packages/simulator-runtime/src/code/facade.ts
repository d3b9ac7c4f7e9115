import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { CalledContract, SimulationModel } from '@instar/core'
import type { Contract, MethodKind } from '../contract/contract.js'
import type { GrpcDefinition } from '../contract/grpc.js'
import type { HttpRoute } from '../contract/route-url.js'
import type { ClassDefinition, Initialize, ReadEntry } from '../definition/define-class.js'
import { toKeySpacePrefix } from '../state/key-spaces.js'
import type { ByteKey } from '../state/write-layer.js'

/** The loaded code for one version (the object or a simulation object), before it is linked to its neighbouring versions. */
export interface FacadeCode {
  readonly revision: number
  /** The version of this code. For a simulation object, it is the revision. */
  readonly version: number
  readonly contract: Contract
  /** The id of the contract that this code serves. */
  readonly contractId: string | undefined
  /** The contracts that this code may name in a call or a timer (R2). */
  readonly calls: ReadonlyMap<Contract, CalledContract>
  /**
   * Set if the contract came with an extension, which only adds to the previous contract. The code may then also call the earlier contracts
   * that it extends.
   */
  readonly isExtension?: true | undefined
  readonly role: 'object' | 'past' | 'future'
  /** The kind of simulation object, which determines the calls that it sees (R11). Always `direct` for the object itself. */
  readonly model: SimulationModel
  readonly className: string
  readonly implementation: new (ctx: object) => object
  readonly methods: ReadonlyMap<string, FacadeMethod>
  /** Functions that mirror each command of the delegate (the next version toward the object) in this simulation object's state. */
  readonly delegateShadows: ShadowCode | undefined
  /**
   * Functions that mirror each command of this version in the state of the next version toward the object (§8). Only twin upgrades have
   * them.
   */
  readonly reverseShadows: ShadowCode | undefined
  /** The code that intercepts calls to the object. Only interceptors have this field. */
  readonly instead: FacadeCode | undefined
  /** Set only on the code that intercepts calls (`instead`): the contract version that this interceptor simulates. */
  readonly interceptorRevision: number | undefined
  readonly initialize: Initialize | undefined
  readonly readEntry: ReadEntry | undefined
  /** Whether the methods forward their calls to a program, whose changes the host cannot undo. */
  readonly isProgram: boolean
  /** Whether the code may read and set HTTP headers. */
  readonly usesHeaders?: boolean | undefined
  /** The validator whose result this code gets as `ctx.config`. */
  readonly config: ClassDefinition['config']
  /** The method that runs after the members of these classes have changed. Only the object can have it. */
  readonly onMembersChanged?: { readonly method: string; readonly classNames: readonly string[] } | undefined
}

export interface FacadeMethod {
  readonly name: string
  readonly kind: MethodKind
  readonly input: StandardSchemaV1['~standard']
  readonly output: StandardSchemaV1['~standard']
  readonly http?: HttpRoute | undefined
  readonly grpc?: GrpcDefinition | undefined
  /** The reason why this version always refuses the method (R8). */
  readonly disallowed: string | undefined
  readonly run: (this: object, ...args: unknown[]) => unknown
}

export type ShadowMethod = (this: object, call: object) => unknown

/** A class with shadows: methods that mirror the commands of another version. Shadows are looked up by command name. */
export interface ShadowCode {
  readonly implementation: new (ctx: object) => object
  readonly shadows: ReadonlyMap<string, ShadowMethod>
}

export interface DelegateCalls {
  /**
   * Runs a call from the code of one version to that of a neighbouring version.
   *
   * @param maker the code that makes the call. Absent for read-only calls.
   */
  callDelegate(
    maker: Facade | undefined,
    delegate: Facade,
    method: FacadeMethod,
    args: readonly unknown[]
  ): Promise<unknown>
}

/** The code that serves one version: the object itself, or a simulation object. It is linked to the code of the neighbouring versions. */
export interface Facade extends FacadeCode {
  /** A number that identifies this code within the host. It counts from 0. */
  readonly id: number
  readonly delegate: Facade | undefined
  /**
   * Creates `ctx.delegate`, through which a simulation object calls the next version. Absent for the object itself and for the simulation
   * objects of twin upgrades, because they make no such calls.
   */
  readonly delegateFor: ((request: DelegateCalls) => object) | undefined
  /** Creates a read-only view of this version, for the shadow methods (`$m`) of another version. */
  readonly viewFor: (request: DelegateCalls) => object
  readonly prefix: ByteKey
  /** The key prefixes of this version's state, and of the state of each simulation object that forwards calls through this version. */
  readonly ownAndOuterPrefixes: readonly ByteKey[]
  /** The neighbouring versions that must update their own state after each command of this version (§7). */
  readonly shadowedBy: readonly ShadowListener[]
}

/** The code of one version that updates its own state after each command of a neighbouring version. */
export interface ShadowListener extends ShadowCode {
  readonly facade: Facade
  /**
   * The simulation object to take out of service if the shadow method fails. Usually this is `facade`. The exception is a shadow method
   * that updates the old object's state in a twin upgrade. That method is part of the new version's code, so the new version's simulation
   * object is blamed.
   */
  readonly blamed: Facade
}

/**
 * Connects the code of a version with its delegate, which is the next version toward the object. The delegate's methods are real methods of
 * a class, because a Proxy would make calls slower.
 */
export function createFacade(code: FacadeCode, id: number, space: string, delegate: Facade | undefined): Facade {
  const prefix = toKeySpacePrefix(space)
  const facade: Facade = {
    ...code,
    id,
    delegate,
    // A twin has a complete state of its own, so it never needs to call another version.
    delegateFor:
      delegate === undefined || code.model === 'twin'
        ? undefined
        : request => createDelegateStub(delegate, facade, request),
    viewFor: request => createDelegateStub(facade, undefined, request),
    prefix,
    ownAndOuterPrefixes: [prefix],
    shadowedBy: []
  }
  if (delegate !== undefined) {
    if (code.delegateShadows !== undefined)
      (delegate.shadowedBy as ShadowListener[]).push({ ...code.delegateShadows, facade, blamed: facade })
    if (code.reverseShadows !== undefined) {
      const listener = { ...code.reverseShadows, facade: delegate, blamed: facade }
      ;(facade.shadowedBy as ShadowListener[]).push(listener)
    }
  }
  for (let inner = delegate; inner !== undefined; inner = inner.delegate)
    (inner.ownAndOuterPrefixes as ByteKey[]).push(prefix)
  return facade
}

export function formatFacadeName(facade: FacadeCode): string {
  const name = `${facade.className} (version ${facade.role === 'object' ? facade.version : facade.revision})`
  return facade.role === 'object' ? name : `the ${facade.role} simulation object of ${name}`
}

type Stub = new (request: DelegateCalls, maker: Facade | undefined) => object
const stubs = new WeakMap<Facade, Stub>()

function createDelegateStub(facade: Facade, maker: Facade | undefined, request: DelegateCalls): object {
  let stub = stubs.get(facade)
  if (stub === undefined) {
    stub = createStubClass(facade)
    stubs.set(facade, stub)
  }
  return new stub(request, maker)
}

function createStubClass(facade: Facade): Stub {
  class Delegate {
    readonly #request: DelegateCalls
    readonly #maker: Facade | undefined

    constructor(request: DelegateCalls, maker: Facade | undefined) {
      this.#request = request
      this.#maker = maker
    }

    static call(stub: Delegate, method: FacadeMethod, args: unknown[]): Promise<unknown> {
      return stub.#request.callDelegate(stub.#maker, facade, method, args)
    }
  }
  for (const method of facade.methods.values()) {
    Object.defineProperty(Delegate.prototype, method.name, {
      value(this: Delegate, ...args: unknown[]): Promise<unknown> {
        return Delegate.call(this, method, args)
      }
    })
  }
  return Delegate
}
