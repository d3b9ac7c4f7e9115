import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { CalledContract, SimulationModel } from '@instar/formats'
import type { Contract, MethodKind } from '../contract/contract.js'
import type { GrpcDefinition } from '../contract/grpc.js'
import type { HttpRoute } from '../contract/route-url.js'
import type { ClassDefinition, Initialize, ReadEntry } from '../definition/define-class.js'
import type { MethodPair } from '../definition/derive/methods.js'
import { toKeySpacePrefix } from '../state/key-spaces.js'
import type { ByteKey } from '../state/write-layer.js'
import { mountCollections, type IndexSpaces, type MountedCollection } from '../collections/catalog.js'
import type { CollectionTypes } from '../collections/collection-type.js'

/** The loaded code for one version (the object or a simulation object), before it is linked to its neighbouring versions. */
export interface FacadeCode {
  readonly revision: number
  /** The version of this code. For a simulation object, it is the version that introduced the contract, so it equals `revision`. */
  readonly version: number
  readonly contract: Contract
  /** The id of the contract that this code serves. */
  readonly contractId: string | undefined
  /** The contracts that this code may use to call other peers or to set timers (R2). */
  readonly calls: ReadonlyMap<Contract, CalledContract>
  /** Set if the contract only adds to the contract before it. The code may then also call the earlier contracts that were extended in this way. */
  readonly isExtension?: true | undefined
  /** The code of the next version, if this is a past simulation object and that version only adds to its contract. */
  readonly extendedBy?: FacadeCode | undefined
  readonly role: 'object' | 'past' | 'future'
  /**
   * The kind of simulation object, which determines which calls the code receives (R11). The running object always has the kind `direct`,
   * which receives only the calls to its own version.
   */
  readonly model: SimulationModel
  /** The converters between this contract and its delegate's. Present only if this simulation object is derived. */
  readonly derivedMethods?: readonly MethodPair[] | undefined
  readonly className: string
  readonly implementation: new (ctx: object) => object
  readonly methods: ReadonlyMap<string, FacadeMethod>
  /** The methods that update this simulation object's state after each command of its delegate. */
  readonly delegateShadows: ShadowMethodTable | undefined
  /** The methods that update the delegate's state after each command of this version (§8). Only twin upgrades have these methods. */
  readonly reverseShadows: ShadowMethodTable | undefined
  /** The code that handles intercepted calls in place of the running object. Present only if this simulation object is an interceptor. */
  readonly instead: FacadeCode | undefined
  /**
   * Set only if this is the code with which an interceptor handles calls in place of the running object. The value is the contract version
   * that the interceptor simulates.
   */
  readonly interceptorRevision: number | undefined
  readonly initialize: Initialize | undefined
  readonly collections: CollectionTypes
  /** Validates a stored entry, by the type of its collection or by the author's `readEntry`. */
  readonly readEntry: ReadEntry | undefined
  /** Whether the methods forward their calls to a program, whose changes the host cannot undo. */
  readonly isProgram: boolean
  /** Whether the code may read and set HTTP headers. */
  readonly usesHeaders?: boolean | undefined
  /** Whether `ctx.redirect` ends the method. It does not in a bundle of Instar 0.5.0. */
  readonly endsAtRedirect?: boolean | undefined
  /** Whether Instar 0.5.0 has built the class. Its pages cannot get signed queries. */
  readonly hasUnsignedWatches?: boolean | undefined
  /** The validator of the operator's configuration. Its output becomes `ctx.config`. */
  readonly config: ClassDefinition['config']
  /**
   * The method to run when the members of the network change. Only members that run one of `classNames` are considered. A simulation object
   * never has this field.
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

/** A class and its shadow methods. Each shadow method is keyed by the name of the command that it mirrors. */
export interface ShadowMethodTable {
  readonly implementation: new (ctx: object) => object
  readonly shadows: ReadonlyMap<string, ShadowMethod>
}

export interface DelegateCallRunner {
  /**
   * Runs a call that the code of one version makes to a neighbouring version.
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
   * Creates `ctx.delegate`, through which a simulation object calls its delegate. Absent for the object itself and for the simulation
   * objects of twin upgrades, because they make no such calls.
   */
  readonly delegateFor: ((request: DelegateCallRunner) => object) | undefined
  /** Creates a read-only view of this version. When another version mirrors a command, its shadow method uses the view to query this version. */
  readonly viewFor: (request: DelegateCallRunner) => object
  readonly prefix: ByteKey
  /** The collections and their indexes in this version's state. */
  readonly mounted: readonly MountedCollection[]
  /** The key prefixes of this version's state and indexes. */
  readonly ownPrefixes: readonly ByteKey[]
  /** The key prefixes of this version's state and indexes, plus those of all simulation objects that forward their calls through this version. */
  readonly ownAndOuterPrefixes: readonly ByteKey[]
  /** The neighbouring versions that mirror each command of this version in their own state (§7). */
  readonly shadowedBy: readonly ShadowingVersion[]
}

/** The shadow methods of one version. They update that version's own state after each command of a neighbouring version. */
export interface ShadowingVersion extends ShadowMethodTable {
  readonly facade: Facade
  /**
   * The simulation object that the host stops using if the shadow method fails. Usually this is `facade`, whose state the method updates.
   * In a twin upgrade, however, code of the new version also updates the running old object's state. If that code fails, the host stops
   * using the new version's simulation object, and keeps the old object.
   */
  readonly blamed: Facade
}

/**
 * Connects the code of one version to its delegate. The stub for calling the delegate is a class with real methods, because a Proxy would
 * make calls slower.
 */
export function createFacade(
  code: FacadeCode,
  id: number,
  { space, indexes }: { readonly space: string; readonly indexes: IndexSpaces },
  delegate: Facade | undefined
): Facade {
  const prefix = toKeySpacePrefix(space)
  const ownPrefixes = [prefix, ...Object.values(indexes).map(toKeySpacePrefix)]
  const facade: Facade = {
    ...code,
    id,
    delegate,
    // In a twin upgrade, each version has a complete state of its own, so it never needs to call another version.
    delegateFor:
      delegate === undefined || code.model === 'twin'
        ? undefined
        : request => createDelegateStub(delegate, facade, request),
    viewFor: request => createDelegateStub(facade, undefined, request),
    prefix,
    mounted: mountCollections(code.collections, prefix, indexes),
    ownPrefixes,
    ownAndOuterPrefixes: [...ownPrefixes],
    shadowedBy: []
  }
  if (delegate !== undefined) {
    if (code.delegateShadows !== undefined)
      (delegate.shadowedBy as ShadowingVersion[]).push({ ...code.delegateShadows, facade, blamed: facade })
    if (code.reverseShadows !== undefined) {
      const listener = { ...code.reverseShadows, facade: delegate, blamed: facade }
      ;(facade.shadowedBy as ShadowingVersion[]).push(listener)
    }
  }
  for (let inner = delegate; inner !== undefined; inner = inner.delegate)
    (inner.ownAndOuterPrefixes as ByteKey[]).push(...ownPrefixes)
  return facade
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
