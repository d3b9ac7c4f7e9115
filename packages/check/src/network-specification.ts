import type { Contract, StubOf } from '@instar/simulator-runtime'
import type { TestVersions } from '@instar/simulator-runtime/internal'

/** Describes a network of several nodes: what its clients do, and what must hold. */
export interface NetworkInit {
  /** The names of the nodes that run the checked class. A name is the node's `ctx.id`. */
  readonly nodes: readonly string[]
  /** Nodes of other classes by name, each with its versions. They upgrade and crash too. */
  readonly others?: Readonly<Record<string, TestVersions>>
  /** The things that clients do. The check begins them at random times, so they overlap. A failed call ends its action. */
  readonly actions: Readonly<Record<string, (client: NetworkClient) => Promise<unknown>>>
  /** Judges each call of a client when it ends. Returns `true`, or says what is wrong. */
  readonly answers?: (call: ClientCall, history: NetworkHistory) => true | string
  /** Judges all nodes after the faults have ended, the queued calls have arrived, and `restMs` has passed. Returns `true`, or says what is wrong. */
  readonly atRest?: (nodes: readonly RestingNode[], history: NetworkHistory) => true | string | Promise<true | string>
  /** The virtual time that the timers need to finish their work. Default: 15,000. */
  readonly restMs?: number
  /** How far the nodes' clocks differ at most, in some histories. Default: 0. */
  readonly clockSkewMs?: number
  /** The events that the service does not claim to survive. A history has at most one `join` or `remove`, and rests before a `remove`. */
  readonly without?: ReadonlyArray<'crash' | 'disconnect' | 'rollBack' | 'join' | 'remove'>
}

/** What an action can use. Take all random choices from here, so that a seed repeats them. */
export interface NetworkClient {
  /** One of three names. The nodes see it as `ctx.caller`. */
  readonly name: string
  /** A positive number that no other action of the history has. Put it into written values, to recognize them in answers. */
  readonly action: number
  /** The current members that run the checked class. */
  readonly nodes: readonly string[]
  /** Returns a random item. */
  readonly pick: <T>(items: readonly T[]) => T
  /** Returns the methods of a node, by default a random one. The action ends if no such node is up and serves the contract. */
  readonly at: <C extends Contract>(contract: C, node?: string) => StubOf<C>
}

/** A call that an action has made. Its times are in milliseconds since 1970, on the network's clock. */
export interface ClientCall<Args = readonly unknown[], Result = unknown> {
  readonly action: number
  readonly node: string
  readonly method: string
  readonly args: Args
  readonly startMs: number
  /** `Infinity` while the call runs. */
  readonly endMs: number
  /** A `refused` call has had no effect. An `unknown` call still runs, or has failed and may have an effect, even later. */
  readonly outcome: 'ok' | 'refused' | 'unknown'
  /** Present if the outcome is `ok`. */
  readonly result?: Result
  /** The nodes that were down, cut off, switching or without the called version during the call. All nodes count while the members change. */
  readonly disturbed: ReadonlySet<string>
}

type CallOf<F> = F extends (...args: infer Args) => infer Result ? ClientCall<Args, Awaited<Result>> : never

/** What has happened in a network so far. */
export interface NetworkHistory {
  /** Returns the clients' calls of one method, in the order of their start. */
  readonly calls: <C extends Contract, M extends keyof StubOf<C>>(
    contract: C,
    method: M
  ) => ReadonlyArray<CallOf<StubOf<C>[M]>>
  /** Returns the last time at which a node ran a class with this contract, or `-Infinity`. */
  readonly lastRanMs: (contract: Contract) => number
  /** How far the nodes' clocks are ahead of the network's clock at most, in this history. */
  readonly clockSkewMs: number
}

/** A node of the checked class, in a network at rest. */
export interface RestingNode {
  readonly name: string
  /** Whether the node answers calls of this contract. */
  readonly serves: (contract: Contract) => boolean
  /** Returns the node's methods. `answers` judges these calls too, and an error that `atRest` does not catch fails the check. */
  readonly at: <C extends Contract>(contract: C) => StubOf<C>
}

/** The result of {@link defineNetwork}. */
export interface NetworkSpecification extends NetworkInit {
  readonly instar: 'network'
}

/**
 * Makes the check run several nodes. Use the result as the field `network` of a specification, or as the default export of a specification
 * file.
 *
 * @throws TypeError if there is no node or no action, or if two nodes have the same name
 */
export function defineNetwork(init: NetworkInit): NetworkSpecification {
  const names = [...init.nodes, ...Object.keys(init.others ?? {}), newcomer]
  if (init.nodes.length === 0 || Object.keys(init.actions).length === 0)
    throw new TypeError('defineNetwork has nothing to check. Give it at least one node and one action.')
  if (new Set(names).size < names.length)
    throw new TypeError(`defineNetwork has two nodes with the same name. Give each its own, other than ${newcomer}.`)
  return { ...init, instar: 'network' }
}

/** The name of the node that joins during a history. */
export const newcomer = 'newcomer'
