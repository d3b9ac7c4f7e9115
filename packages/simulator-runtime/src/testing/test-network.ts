// A test network is a discrete-event simulation. Each message, timer and deadline is a task on one virtual clock. The network runs one
// task, waits until all hosts have done the work that follows from it, and then jumps to the next task.
//
// The seed decides how long each message travels, and so the order of the tasks. A delay depends on the message's sender, receiver and
// method, but not on other messages. So most of a run stays the same when the checker removes a step from it.

import { hash } from 'node:crypto'
import { access } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { CallError, isRetryable, messageOf } from '@instar/formats'
import pLimit from 'p-limit'
import { commitStatusMethodName, decodeValue, openSessionMethodName } from '../codec/index.js'
import type { Contract, MethodKind, StubOf } from '../contract/contract.js'
import type { OutgoingCall } from '../host-types.js'
import type { DeadLetter } from '../outbox/dead-letter.js'
import type { TestBrowser } from './test-browser.js'
import { TestNode, type TestNodeInit } from './test-node.js'
import type { TestObject } from './test-object.js'
import { TestVirtualClock } from './virtual-clock.js'
import { createContractStub } from '../call/peer-calls.js'

/** The input of {@link createTestNetwork}. */
export interface TestNetworkInit {
  /** The initial nodes, by name. The name is the node's `ctx.id`. The nodes may run different classes and versions. */
  readonly nodes: Readonly<Record<string, TestNodeInit>>
  /** An empty directory. The test must remove it afterwards. */
  readonly directory: string
  /** The same seed gives the same order of calls and timers. Default: 1. */
  readonly seed?: number
  /** Called after a node has run a timer or a call from another node. Also called if a call between nodes has failed to reach its receiver. */
  readonly onCall?: (call: NodeCall) => void
}

/** One attempt of a call between two nodes, or one run of a timer. */
export interface NodeCall {
  readonly from: string
  readonly to: string
  readonly kind: MethodKind | 'timer'
  /** The version of the called contract, or 0 if the receiver has no such contract. */
  readonly version: number
  readonly method: string
  /** The arguments of the call. The list is empty for a timer. */
  readonly args: readonly unknown[]
  /** The methods that led to the call, such as `Store.put`. */
  readonly trail: string
  readonly result?: unknown
  readonly error?: CallError
}

const startTimeMs = Date.UTC(2026, 0, 1)
const clientCallTimeoutMs = 30_000
const delayMsMax = { fast: 10, slow: 3000 }
/** The maximum number of peers that a call may pass through. A real peer has the same limit. */
const hopsMax = 32

/** Creates several objects in this process that can call each other. The seed decides the order of their calls and timers. */
export function createTestNetwork(init: TestNetworkInit): Promise<TestNetwork> {
  return TestNetwork.open(init)
}

/**
 * A simulated network of nodes in one process, on a virtual clock. Time passes only in {@link run}, in {@link until}, and in the calls of
 * {@link at}.
 */
export class TestNetwork {
  /** The fraction of messages that are slow, and take up to three seconds. The others take up to 10 ms. */
  slowShare = 0.1
  readonly #init: TestNetworkInit
  readonly #clock = new TestVirtualClock()
  readonly #nodes = new Map<string, TestNode>()
  readonly #draws = new Map<string, number>()
  /** The nodes that have not yet received the latest list of members. */
  readonly #uninformed = new Set<TestNode>()
  #seed: number
  #added = 0
  #writes = 0
  readonly #serialize = pLimit(1)

  private constructor(init: TestNetworkInit) {
    this.#init = init
    this.#seed = init.seed ?? 1
  }

  /** Use {@link createTestNetwork}. @hidden */
  static async open(init: TestNetworkInit): Promise<TestNetwork> {
    const network = new TestNetwork(init)
    for (const [name, node] of Object.entries(init.nodes)) await network.#add(name, node)
    await network.#runExclusive(() => network.#nodes.forEach(node => network.#sendMembersTo(node)))
    return network
  }

  /** The network's virtual time, in milliseconds since 1970. It starts on 1 January 2026. */
  get nowMs(): number {
    return startTimeMs + Math.floor(this.#clock.elapsedMs)
  }

  /** Whether all nodes have received the list of members after the last {@link join} or {@link remove}. */
  get agreesOnMembers(): boolean {
    return this.#uninformed.size === 0
  }

  /** The number of calls that `ctx.after` has queued for nodes of this network, and that are not yet delivered. */
  get queuedCalls(): number {
    const queued = [...this.#nodes.values()].flatMap(
      node => node.object.host.outbox()?.list({ countMax: Infinity }) ?? []
    )
    return queued.filter(({ peer }) => this.#nodes.has(peer)).length
  }

  /** Returns a node's dead letters, which it had queued with `ctx.after`. */
  deadLetters(name: string): readonly DeadLetter[] {
    const queue = this.#node(name).object.host.deadLetters()
    if (queue === undefined)
      throw new TypeError(`The node ${name} is down. Restart it before you read its dead letters.`)
    return queue.list({ countMax: Infinity })
  }

  /** Returns a stub with the methods of one version at one node. Each call runs the network until its response arrives. */
  at<C extends Contract>(name: string, version: number, contract: C, browser?: TestBrowser): StubOf<C> {
    return createContractStub(contract, (method, args) =>
      this.until(this.begin(name, version, method, args, undefined, browser))
    )
  }

  /**
   * Starts a client's call without advancing the virtual time. The call has a timeout of 30 seconds, and is not retried.
   * @throws CallError
   */
  async begin(
    name: string,
    version: number,
    method: string,
    args: readonly unknown[],
    caller = 'test',
    browser?: TestBrowser
  ): Promise<unknown> {
    const node = this.#node(name)
    if (!node.isUp) throw createUnreachableError(`${name} is down`)
    return node.object
      .call(version, method, args, { caller, browser, remainingMs: clientCallTimeoutMs })
      .catch((error: unknown) => {
        throw node.isUp ? error : createUnreachableError(`${name} has crashed`, 'unknown')
      })
  }

  /** Advances the virtual time by `ms`. Meanwhile messages arrive, and due timers run. */
  run(ms: number): Promise<void> {
    return this.until(new Promise(resolve => this.#clock.after(ms, resolve)))
  }

  /** Runs the network until the given promise has settled. The promise can come from {@link begin}, for example. */
  async until<T>(promise: Promise<T>): Promise<T> {
    const waiting = { isOver: false }
    const end = (): boolean => (waiting.isOver = true)
    promise.then(end, end)
    await this.#runExclusive(async () => {
      while (!waiting.isOver && this.#clock.runNext()) await this.#waitUntilIdle()
    })
    return promise
  }

  /** Performs one upgrade step at one node without advancing the virtual time, such as `change('ada', object => object.upgrade())`. */
  change(
    name: string,
    step: (
      object: Pick<TestObject, 'introduce' | 'withdraw' | 'upgrade' | 'rollBack' | 'commit' | 'retire'>
    ) => Promise<unknown>
  ): Promise<void> {
    return this.#runExclusive(() => {
      const node = this.#node(name)
      if (!node.isUp) throw new TypeError(`The node ${name} is down. Restart it before you change its version.`)
      return node.finish(step(node.object), () => this.#waitUntilIdle())
    })
  }

  /** Kills a node. Its running calls and its messages in flight are lost, and it stays down until {@link restart}. */
  crash(name: string): Promise<void> {
    return this.#runExclusive(() => {
      const node = this.#node(name)
      node.isUp = false
      node.crashes++
      this.#broadcastMembers()
      return node.object.close()
    })
  }

  /** Starts a node again, on its stored state. */
  restart(name: string): Promise<void> {
    return this.#runExclusive(async () => {
      const node = this.#node(name)
      await node.finish(node.object.restart(), () => this.#waitUntilIdle())
      node.isUp = true
      this.#broadcastMembers()
    })
  }

  /** Cuts a node off from the other nodes, or connects it again. Clients still reach it. */
  setConnected(name: string, isConnected: boolean): void {
    this.#node(name).isConnected = isConnected
    this.#broadcastMembers()
  }

  /** Adds a node as a member. Each other node receives the new list of members after its own network delay. */
  join(name: string, init: TestNodeInit): Promise<void> {
    return this.#runExclusive(async () => {
      for (const node of this.#nodes.values()) this.#uninformed.add(node)
      this.#sendMembersTo(await this.#add(name, init))
      this.#broadcastMembers()
    })
  }

  /** Kills a node and removes it from the members permanently. Each other node receives the new list of members after its own network delay. */
  async remove(name: string): Promise<void> {
    await this.crash(name)
    this.#nodes.delete(name)
    for (const node of this.#nodes.values()) this.#uninformed.add(node)
  }

  /** Makes all further random choices depend on this seed, and on no earlier choice. */
  reseed(seed: number): void {
    this.#seed = seed
    this.#draws.clear()
  }

  /** Stops all nodes. */
  async close(): Promise<void> {
    for (const { object } of this.#nodes.values()) await object.close()
  }

  #node(name: string): TestNode {
    const node = this.#nodes.get(name)
    if (node !== undefined) return node
    throw new TypeError(`The test network has no node ${name}. Use one of ${[...this.#nodes.keys()].join(', ')}.`)
  }

  async #add(name: string, init: TestNodeInit): Promise<TestNode> {
    if (this.#nodes.has(name)) throw new TypeError(`The test network has a node ${name} already. Choose another name.`)
    const node: TestNode = new TestNode(name, init, {
      clock: this.#clock,
      directory: join(this.#init.directory, `node-${++this.#added}`),
      now: () => this.nowMs,
      draw: purpose => this.#nextRandom(`${name} ${purpose}`),
      outgoing: call => this.#send(node, call),
      onWrite: () => this.#writes++,
      onTimer: ({ request: { version, method } }, response) =>
        this.#report({ from: name, to: name, kind: 'timer', version, method, args: [], trail: '' }, response)
    })
    await node.open()
    this.#nodes.set(name, node)
    return node
  }

  #broadcastMembers(): void {
    for (const node of this.#nodes.values())
      void this.#simulateLatency(`members ${node.name}`).then(() => this.#sendMembersTo(node))
  }

  #sendMembersTo(node: TestNode): void {
    this.#uninformed.delete(node)
    const classes = Map.groupBy(this.#nodes.values(), each => each.init.versions[0].contract.name)
    node.object.setClasses(
      [...classes.values()].map(nodes => ({
        names: nodes.flatMap(({ init }) => init.versions.map(each => ('to' in each ? each.to : each).contract.name)),
        members: nodes.map(each => {
          const { labels = {}, groups = [] } = each.init
          return { id: each.name, labels, groups, isReachable: areLinked(node, each) }
        })
      }))
    )
  }

  /** Sends a call to another node. Ends when the response arrives, the deadline passes, or the sender cancels the call. */
  #send(from: TestNode, call: OutgoingCall): Promise<Uint8Array> {
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>()
    const giveUp = (): void =>
      reject(new CallError('DeadlineExceeded', { message: `${call.peer} did not answer in time`, executed: 'unknown' }))
    const deadline = this.#clock.after(call.remainingMs, giveUp)
    const endMs = this.nowMs + call.remainingMs
    const attempt = (): void =>
      void this.#attempt(from, call, endMs).then(resolve, (error: unknown) => {
        const mayRetry = error instanceof CallError && isRetryable(error.code) && error.detail.executed === 'no'
        // Retry with a probability of only 50 %. A real peer retries until the deadline, so it reports this error only after a long outage.
        // Giving up early lets a test see the error without such an outage. Calls from the outbox are not retried here, because the outbox
        // retries them itself.
        const retries =
          mayRetry && call.request === undefined && this.#nextRandom(`retry ${from.name} ${call.peer}`) < 0.5
        if (!retries) return reject(error)
        this.#clock.after(200, () => (call.signal.aborted || this.nowMs >= endMs ? giveUp() : attempt()))
      })
    attempt()
    // Give each call its own signal, because Node warns if one signal has more than ten listeners.
    const signal = AbortSignal.any([call.signal])
    signal.addEventListener('abort', giveUp)
    return promise.finally(() => {
      deadline.cancel()
      signal.removeEventListener('abort', giveUp)
    })
  }

  async #attempt(from: TestNode, call: OutgoingCall, endMs: number): Promise<Uint8Array> {
    const { peer, method, kind, trail } = call
    const sentAfter = from.crashes
    await this.#simulateLatency(`call ${from.name} ${peer} ${method}`)
    const to = this.#nodes.get(peer)
    const arrivedAfter = to?.crashes
    const arrives = to !== undefined && areLinked(from, to) && from.crashes === sentAfter
    const response = arrives
      ? deliver(to, { ...call, remainingMs: Math.max(endMs - this.nowMs, 1) }, from.name)
      : Promise.reject(createUnreachableError(`the call did not reach ${peer}`))
    if (method !== openSessionMethodName && method !== commitStatusMethodName) {
      const [version, args] = [to?.object.versionFor(call) ?? 0, decodeValue(call.args) as unknown[]]
      this.#report({ from: from.name, to: peer, kind, version, method, args, trail }, response)
    }
    await Promise.allSettled([response])
    await this.#simulateLatency(`answer ${from.name} ${peer} ${method}`)
    if (!arrives || (areLinked(from, to) && to.crashes === arrivedAfter)) return response
    throw createUnreachableError(`the answer of ${peer} was lost`, kind === 'query' ? 'no' : 'unknown')
  }

  #report(call: NodeCall, response: Promise<Uint8Array>): void {
    response.then(
      bytes => this.#init.onCall?.({ ...call, result: decodeValue(bytes) }),
      (thrown: unknown) => {
        const error = thrown instanceof CallError ? thrown : new CallError('Failed', { message: messageOf(thrown) })
        this.#init.onCall?.({ ...call, error })
      }
    )
  }

  #simulateLatency(purpose: string): Promise<void> {
    const chance = this.#nextRandom(purpose)
    const { slowShare } = this
    const { fast, slow } = delayMsMax
    const delayMs =
      chance < slowShare
        ? fast * (slow / fast) ** (chance / slowShare)
        : fast ** ((chance - slowShare) / (1 - slowShare))
    return new Promise(resolve => this.#clock.after(delayMs, resolve))
  }

  /** Returns the next seeded random number from 0 to 1. Each `purpose` has its own independent sequence. */
  #nextRandom(purpose: string): number {
    const count = this.#draws.get(purpose) ?? 0
    this.#draws.set(purpose, count + 1)
    return Number.parseInt(hash('sha256', `${this.#seed} ${purpose} ${count}`).slice(0, 12), 16) / 2 ** 48
  }

  /** Runs `work` after all work that was queued earlier. Waits until the hosts are idle, both before and afterwards. */
  #runExclusive(work: () => void | Promise<void>): Promise<void> {
    return this.#serialize(async () => {
      await this.#waitUntilIdle()
      await work()
      await this.#waitUntilIdle()
    })
  }

  /**
   * Waits until the hosts are idle. A host writes its batch one event loop iteration after a command has ended, at the latest. So if two
   * iterations in a row end without a write and without work, no write is pending.
   */
  async #waitUntilIdle(): Promise<void> {
    for (let idleTurns = 0; idleTurns < 2;) {
      const writes = this.#writes
      await nextTurn()
      if (writes !== this.#writes) idleTurns = 0
      else if ([...this.#nodes.values()].filter(node => node.isWorking()).length === 0) idleTurns++
      else {
        idleTurns = 0
        // A test node may be waiting for Node.js's thread pool, for example to hash a password. File accesses use the same pool, so waiting
        // for a file access gives that work time to advance.
        await Promise.allSettled([sleep(1), access(this.#init.directory)])
      }
    }
  }
}

/** Delivers a call to a node. Like a real peer, it rejects some calls before they reach the host. */
async function deliver({ object, name }: TestNode, call: OutgoingCall, from: string): Promise<Uint8Array> {
  if (call.hops > hopsMax) throw new CallError('TooManyHops', { message: `the calls form a loop: ${call.trail}` })
  const version = object.versionFor(call)
  if (version !== undefined && !object.serves(version))
    throw new CallError(version > object.current ? 'NotYet' : 'Retired', {
      message: `${name} does not serve version ${version}`
    })
  // A call that has arrived runs even if its sender has stopped waiting.
  return object.answer({ ...call, signal: new AbortController().signal }, from)
}

function areLinked(a: TestNode, b: TestNode): boolean {
  return a.isUp && b.isUp && (a === b || (a.isConnected && b.isConnected))
}

function createUnreachableError(message: string, executed: 'no' | 'unknown' = 'no'): CallError {
  return new CallError('Unreachable', { message, executed })
}
