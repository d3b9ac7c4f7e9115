import type { AtomicOf, Contract, DelegateOf, SendsOf, StubOf, TimersOf } from '../contract/contract.js'
import type { CollectionsOf, NoCollections } from './collection.js'
import type { StateView } from './state-view.js'
import type { TimerOptions } from './timer.js'

/** A peer that is admitted to the network, and has not been revoked or declared gone. */
export interface Member {
  readonly id: string
  /** The labels that the member's operator has set. */
  readonly labels: Readonly<Record<string, string>>
  /** Whether the member seems to be up. This is only a hint, which can lag and differ between peers. */
  readonly isReachable: boolean
}

/**
 * Everything that the code of a class can use during a request. Each request gets a new instance of the class, with its own context.
 * A class with collections declares it as `ObjectContext<unknown, typeof collections>`.
 */
export interface ObjectContext<Config = unknown, Collections = NoCollections> {
  /**
   * The operator's configuration, parsed by the class's `config` validator. Do not change it, because all requests share it. If the class
   * has no validator, reading this field throws.
   */
  readonly config: Config
  /** The typed collections that the class declares. Flows cannot use them. They read and change the state through {@link self}. */
  readonly collections: CollectionsOf<Collections>
  /** The untyped state of this object or simulation object. It refuses the keys of a collection. Flows cannot use it either. */
  readonly state: StateView
  /**
   * Aborted when the request is cancelled. While the request waits for other peers, the signal also aborts if the host is about to stop.
   */
  readonly signal: AbortSignal
  /**
   * The identity of the caller: the peer id of a member, `token:<name>` for a client with a token, or `timerCaller`. A caller without a
   * credential is `public:<its peer id>`, `http:(public)` or `http:(local)`.
   */
  readonly caller: string
  /** The id of this peer. `ctx.peer` and `ctx.after` accept it like any other id. */
  readonly id: string
  /**
   * True while the code only mirrors a command of another version, in a shadow method. The code should then skip external effects, such as
   * a webhook.
   *
   * In a twin upgrade, {@link after}, {@link setTimer} and {@link clearTimer} do nothing while this is true, because the original command
   * has already called them.
   */
  readonly isShadow: boolean
  /**
   * Returns a header of the HTTP request, with `name` matched case-insensitively. All versions and all steps of a flow read the same
   * values. For a call that does not use HTTP, only `traceparent` is available. The class must declare `headers: true`.
   */
  header(name: string): string | undefined
  /**
   * Sets a header of the HTTP response. The header is sent only if the call succeeds. Each `Set-Cookie` adds a cookie, and any other header
   * replaces its earlier value. This method does nothing in a watched query, or while the code mirrors another version's command. The class
   * must declare `headers: true`.
   */
  setHeader(name: string, value: string): void
  /**
   * Ends the call with a redirect to this URL. The writes and headers from before the redirect are kept. This method throws. If the class
   * catches the exception, its later writes and its result are discarded. A caller that cannot follow a redirect gets the error `Failed`
   * with `location`. The class must declare `headers: true`.
   *
   * @param status default: 303, after which a browser loads the URL with GET
   */
  redirect(url: string, status?: 301 | 302 | 303 | 307 | 308): never
  /**
   * Returns the members that run the contract's class, at any version, sorted by id. The list includes members that are down. It also
   * includes this peer, if this peer runs the class. The list stays the same during a request: in all versions, and in all steps of a flow.
   *
   * @param options `group` selects the members of one group
   */
  members(contract: Contract, options?: { readonly group?: string }): readonly Member[]
  /**
   * Returns the time in milliseconds since 1970. It stays the same during a request. All versions that take part in the request see the
   * same time.
   */
  now(): number
  /**
   * Returns a random number from 0 up to, but not including, 1. Each request has its own cryptographic random stream with a secret seed of
   * 256 bits. All versions in the request share that stream. When another version mirrors a command, its shadow method draws the same
   * values as the command did.
   */
  random(): number
  /** Returns up to 65,536 bytes from the stream of {@link random}. They are safe for tokens, salts and keys. */
  randomBytes(size: number): NodeBuffer
  /** Returns a UUID of version 4 from the stream of {@link random}. */
  randomUUID(): string
  /**
   * Returns a stub for the object of another peer. Its calls reach a version that serves `contract` (R2). The class must list `contract` in
   * its `calls` option, unless it is the class's own contract. The same rule applies to {@link after} and {@link setTimer}.
   *
   * - A query can only call queries.
   * - A flow can call all methods. A call that is still pending when the flow ends keeps running. It is cancelled at its deadline, or when
   *   the peer switches to other code.
   * - A command cannot call other peers, because commands that wait for each other could deadlock (§9). Such a call fails with
   *   `OutgoingCallInCommand`. Use {@link after}, or make the method a flow.
   */
  peer<C extends Contract>(peer: string, contract: C): StubOf<C>
  /**
   * Sends calls to another peer after this command has committed. If the command fails, the calls are never sent. The receiver runs each
   * call once, in the order in which this object made them (§9, §12). The command cannot see the results. Refused calls are logged and
   * counted.
   *
   * @throws CallError `Busy` if too many calls are waiting to be sent. Let this error propagate, so that the command's caller retries.
   */
  after<C extends Contract>(peer: string, contract: C): SendsOf<C>
  /**
   * Schedules a command or flow of this object: `ctx.setTimer('hold 7', seats, { afterMs: 60_000 }).release(7)`. Only a command can set a
   * timer, and the timer is stored atomically with that command's changes.
   *
   * The scheduled command takes effect once, at a version that serves `contract`. If it throws anything but `Failed`, the peer retries it.
   * A flow is retried from its start after any error. The encoded arguments are limited to 4 KiB.
   * If you call no method on the result of `setTimer(…)`, the running command fails with `OutOfContract`.
   *
   * @param name 1 to 200 characters. An existing timer with this name is replaced, even if another version set it.
   * @param contract a contract that this object serves: its own, or an older one
   */
  setTimer<C extends Contract>(name: string, contract: C, options: TimerOptions): TimersOf<C>
  /** Removes the timer with this name, if there is one. Only a command can do this. */
  clearTimer(name: string): void
  /**
   * Returns the commands and queries of this object, for use in a flow. Each call is atomic and works like a call from an outside client.
   *
   * @param contract the contract that this class or simulation object implements
   */
  self<C extends Contract>(contract: C): StubOf<AtomicOf<C>>
}

/**
 * The context of a simulation object. A simulation object has its own state and can call its delegate. The delegate is either the running
 * object, or the simulation object that is one version closer to the running object. `config` is the configuration of the upgrade's new
 * class.
 */
export interface SimulationContext<Delegate extends Contract, Config = unknown> extends ObjectContext<Config> {
  readonly delegate: DelegateOf<Delegate>
}

/**
 * The type of Node's `Buffer`, or `Uint8Array` if Node's type declarations are missing. The fallback is for web pages, which import this
 * package through their contract and are compiled without those declarations.
 */
type NodeBuffer = typeof globalThis extends { Buffer: { isBuffer(value: unknown): value is infer B } } ? B : Uint8Array
