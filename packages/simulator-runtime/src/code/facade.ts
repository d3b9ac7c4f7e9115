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
  /** The version of this code. For a simulation object, it equals `revision`, which is the version that introduced the contract. */
  readonly version: number
  readonly contract: Contract
  /** The id of the contract that this code serves. */
  readonly contractId: string | undefined
  /** The contracts that this code may name in a call or a timer (R2). */
  readonly calls: ReadonlyMap<Contract, CalledContract>
  /**
   * Set if the contract was introduced by an extension (an upgrade that only adds to the previous contract). The code may then also call
   * the earlier contracts that its contract extends.
   */
  readonly isExtension?: true | undefined
  readonly role: 'object' | 'past' | 'future'
  /**
   * The kind of simulation object, which determines which calls it receives (R11). For the running object itself, it is always `direct`: it
   * receives only calls to its own version.
   */
  readonly model: SimulationModel
  readonly className: string
  readonly implementation: new (ctx: object) => object
  readonly methods: ReadonlyMap<string, FacadeMethod>
  /**
   * The shadow methods, which mirror each command of the delegate in this simulation object's state. The delegate is the neighbouring
   * version that is closer to the running object.
   */
  readonly delegateShadows: ShadowMethodTable | undefined
  /**
   * The shadow methods that mirror each command of this version in the state of its delegate (§8). The delegate is the neighbouring version
   * that is closer to the running object. Only twin upgrades have these methods.
   */
  readonly reverseShadows: ShadowMethodTable | undefined
  /**
   * The author's `instead` class, which handles calls in front of the running object. Only a simulation object of the model `interceptor`
   * has this field.
   */
  readonly instead: FacadeCode | undefined
  /**
   * The contract version that an interceptor simulates. It is set only on the interceptor's `instead` code, which handles calls in front of
   * the running object.
   */
  readonly interceptorRevision: number | undefined
  readonly initialize: Initialize | undefined
  readonly readEntry: ReadEntry | undefined
  /** Whether the methods forward their calls to a program, whose changes the host cannot undo. */
  readonly isProgram: boolean
  /** Whether the code may read and set HTTP headers. */
  readonly usesHeaders?: boolean | undefined
  /** The validator whose result this code gets as `ctx.config`. */
  readonly config: ClassDefinition['config']
  /**
   * The method to run when the set of members that run one of `classNames` changes. Only the running object can have such a method, and
   * simulation objects cannot.
   */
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
export interface ShadowMethodTable {
  readonly implementation: new (ctx: object) => object
  readonly shadows: ReadonlyMap<string, ShadowMethod>
}

export interface DelegateCallRunner {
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
  readonly delegateFor: ((request: DelegateCallRunner) => object) | undefined
  /**
   * Creates a read-only view of this version. Another version's shadow methods (such as `$post`, which mirrors the command `post`) query
   * this version through the view.
   */
  readonly viewFor: (request: DelegateCallRunner) => object
  readonly prefix: ByteKey
  /** The key prefix of this version's state, plus the key prefixes of all simulation objects that forward their calls through this version. */
  readonly ownAndOuterPrefixes: readonly ByteKey[]
  /** The neighbouring versions that must update their own state after each command of this version (§7). */
  readonly shadowedBy: readonly ShadowListener[]
}

/** The shadow methods of one version. They update that version's own state after each command of a neighbouring version. */
export interface ShadowListener extends ShadowMethodTable {
  readonly facade: Facade
  /**
   * The simulation object that the host stops using if the shadow method fails. Usually this is `facade`, whose state the method updates.
   * In a twin upgrade, however, a shadow method that belongs to the new version's code updates the old object's state. If that method
   * fails, the new version's simulation object is blamed.
   */
  readonly blamed: Facade
}

/**
 * Creates a façade: the code that serves one version, connected to its delegate. The delegate serves the neighbouring version that is
 * closer to the running object. The stub for calling the delegate is a class with real methods, because a Proxy would make calls slower.
 */
export function createFacade(code: FacadeCode, id: number, space: string, delegate: Facade | undefined): Facade {
  const prefix = toKeySpacePrefix(space)
  const facade: Facade = {
    ...code,
    id,
    delegate,
    // A twin (the other version's class, running side by side) has a complete state of its own, so it never needs to call another version.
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

type Stub = new (request: DelegateCallRunner, maker: Facade | undefined) => object
const stubs = new WeakMap<Facade, Stub>()

function createDelegateStub(facade: Facade, maker: Facade | undefined, request: DelegateCallRunner): object {
  let stub = stubs.get(facade)
  if (stub === undefined) {
    stub = createStubClass(facade)
    stubs.set(facade, stub)
  }
  return new stub(request, maker)
}

function createStubClass(facade: Facade): Stub {
  class Delegate {
    readonly #request: DelegateCallRunner
    readonly #maker: Facade | undefined

    constructor(request: DelegateCallRunner, maker: Facade | undefined) {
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
