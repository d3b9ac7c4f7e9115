import type { Contract, StubOf } from '@instar/simulator-runtime'
import type { TestVersions } from '@instar/simulator-runtime/internal'

/** Describes a test network of several nodes: the actions of its clients, and the properties that must hold. */
export interface NetworkInit {
  /** The names of the nodes that run the class under test. Each node sees its name as `ctx.id`. */
  readonly nodes: readonly string[]
  /** Additional nodes that run other classes. Maps each node's name to the versions of its class. The check upgrades and crashes these nodes too. */
  readonly others?: Readonly<Record<string, TestVersions>>
  /** The clients' actions, by name. The check starts them at random times, so they overlap. An action ends when one of its calls fails. */
  readonly actions: Readonly<Record<string, (client: NetworkClient) => Promise<unknown>>>
  /** Validates each call of a client when the call ends. Returns `true`, or a description of the problem. */
  readonly answers?: (call: ClientCall, history: NetworkHistory) => true | string
  /**
   * Validates all nodes after the faults have ended, the queued calls have arrived, and `restMs` has passed. Returns `true`, or a
   * description of the problem.
   */
  readonly atRest?: (nodes: readonly RestingNode[], history: NetworkHistory) => true | string | Promise<true | string>
  /** The virtual time that the check waits before it calls `atRest`, so that timers can finish their work. Default: 15,000. */
  readonly restMs?: number
  /** The largest difference between the nodes' clocks. Only some of the generated tests skew the clocks. Default: 0. */
  readonly clockSkewMs?: number
  /**
   * The events that the check must not generate, because the service is not meant to survive them. Even if they are allowed, a generated
   * test adds or removes at most one member (`join` or `remove`). Before it removes a member, the check ends all injected faults and waits
   * for running work.
   */
  readonly without?: ReadonlyArray<'crash' | 'disconnect' | 'rollBack' | 'join' | 'remove'>
}

/** The client that an action receives. Make all random choices through it, so that the same seed reproduces them. */
export interface NetworkClient {
  /** The client's name, one of three fixed names. The nodes see it as `ctx.caller`. */
  readonly name: string
  /**
   * The id of the running action: a positive number that is unique within the generated test. Put it into the values that the action
   * writes, to recognize those values in results.
   */
  readonly action: number
  /** The current members that run the checked class. */
  readonly nodes: readonly string[]
  /** Returns a random item. */
  readonly pick: <T>(items: readonly T[]) => T
  /**
   * Returns a stub for calling a node, by default a random one. If no matching node is up and serves the contract, this throws, which ends
   * the action.
   */
  readonly at: <C extends Contract>(contract: C, node?: string) => StubOf<C>
}

/** A call that an action has made. Its times are in milliseconds since 1970, on the network's clock. */
export interface ClientCall<Args = readonly unknown[], Result = unknown> {
  readonly action: number
  readonly node: string
  readonly method: string
  readonly args: Args
  readonly startMs: number
  /** The time at which the call ended. `Infinity` while the call is still running. */
  readonly endMs: number
  /**
   * `refused` means that the call had no effect. `unknown` means that the call is still running, or that it failed but may still take
   * effect, even later.
   */
  readonly outcome: 'ok' | 'refused' | 'unknown'
  /** Present if the outcome is `ok`. */
  readonly result?: Result
  /**
   * The nodes that were down, disconnected or switching versions during the call, and the nodes that did not serve the called version. If a
   * member was being added or removed, the set contains all nodes.
   */
  readonly disturbed: ReadonlySet<string>
}

type CallOf<F> = F extends (...args: infer Args) => infer Result ? ClientCall<Args, Awaited<Result>> : never

/** The record of a test network's run so far. The specification's functions `answers` and `atRest` receive it. */
export interface NetworkHistory {
  /** Returns the clients' calls of one method, in the order of their start. */
  readonly calls: <C extends Contract, M extends keyof StubOf<C>>(
    contract: C,
    method: M
  ) => ReadonlyArray<CallOf<StubOf<C>[M]>>
  /** Returns the last time at which a node ran a class with this contract, or `-Infinity`. */
  readonly lastRanMs: (contract: Contract) => number
  /** The largest amount by which a node's clock is ahead of the network's clock in this generated test. */
  readonly clockSkewMs: number
}

/** A node of the checked class, as `atRest` sees it after all faults have ended and all queued calls have arrived. */
export interface RestingNode {
  readonly name: string
  /** Whether the node serves calls of this contract. */
  readonly serves: (contract: Contract) => boolean
  /**
   * Returns a stub for calling the node. The specification's `answers` function also validates the calls made through this stub. If a call
   * throws and `atRest` does not catch the error, the check fails.
   */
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
  const names = [...init.nodes, ...Object.keys(init.others ?? {}), joiningNodeName]
  if (init.nodes.length === 0 || Object.keys(init.actions).length === 0)
    throw new TypeError('defineNetwork has nothing to check. Give it at least one node and one action.')
  if (new Set(names).size < names.length)
    throw new TypeError(
      `defineNetwork has two nodes with the same name. Give each its own, other than ${joiningNodeName}.`
    )
  return { ...init, instar: 'network' }
}

/** The name of the node that joins the network during a generated test. */
export const joiningNodeName = 'newcomer'
