import type { Client } from '@instar/client'
import type { LocalNetwork, LocalPeer } from '@instar/local-network'
import { createCaller, forEachElement, toAnswer } from './callers.js'
import { DemoClient, type CallError } from './clients.js'
import { PlainSet } from './plain-set.js'
import type { DemoSettings } from './settings.js'
import type { Watch } from './watch.js'
import { intSet } from '../int-set/contracts.js'

interface VersionClient {
  readonly connection: Client
  readonly client: DemoClient
}

interface TestbedInit {
  readonly network: LocalNetwork
  readonly settings: DemoSettings
  readonly watch: Watch
  readonly onError: (error: CallError) => void
}

/** The network of the demo, with its clients and the expected state of each peer. */
export class Testbed {
  readonly network: LocalNetwork
  /** The client that writes the initial elements and checks each peer's state. Its calls are excluded from the summary. */
  readonly checker: Client
  readonly clients: { readonly 1: VersionClient; readonly 2: VersionClient }
  readonly errors: CallError[] = []
  readonly #init: TestbedInit
  readonly #sets = new Map<string, PlainSet>()

  private constructor(init: TestbedInit, first: Client, second: Client, checker: Client) {
    this.#init = init
    this.network = init.network
    this.clients = { 1: this.#versionClient(1, first), 2: this.#versionClient(2, second) }
    this.checker = checker
  }

  static async open(init: TestbedInit): Promise<Testbed> {
    const { network } = init
    return new Testbed(init, await network.client(), await network.client(), await network.client())
  }

  get peers(): readonly LocalPeer[] {
    return this.network.peers
  }

  peer(name: string): LocalPeer {
    const found = this.peers.find(each => each.name === name)
    if (found === undefined) throw new Error(`there is no peer ${name}`)
    return found
  }

  setOf(name: string): PlainSet {
    const set = this.#sets.get(name)
    if (set === undefined) throw new Error(`the expected state of ${name} is missing: call addSet first`)
    return set
  }

  addSet(name: string): PlainSet {
    const set = new PlainSet(this.#init.settings.span)
    this.#sets.set(name, set)
    return set
  }

  startCalls(version: 1 | 2, name: string): void {
    const { watch, settings } = this.#init
    const { connection, client } = this.clients[version]
    const mayRunVersion1 = (): boolean => (watch.of(name).status?.running.version ?? 1) < 2
    const called = { name, set: this.setOf(name), mayRunVersion1 }
    client.addPeer(called, createCaller(connection, this.peer(name).id, settings.callDeadlineMs))
  }

  #versionClient(version: 1 | 2, connection: Client): VersionClient {
    const { lanesPerPeer, pauseMs } = this.#init.settings
    const client = new DemoClient({
      ...{ version, lanesPerPeer, pauseMs, random: Math.random, now: () => performance.now() },
      onError: error => {
        if (this.errors.length === errorsMax) return
        this.errors.push(error)
        this.#init.onError(error)
      }
    })
    return { connection, client }
  }
}

/** Number of errors that are printed and kept for the summary. Further errors are only counted. */
const errorsMax = 10
const fillingAtOnce = 64

/**
 * Inserts the elements 0 to `count` - 1 into the object of a peer, at version 1.
 *
 * @throws Error if the object has the wrong size afterwards
 */
export async function fill(testbed: Testbed, name: string, count: number, deadlineMs: number): Promise<void> {
  const set = testbed.addSet(name)
  const object = testbed.checker.object(intSet, testbed.peer(name).id, { version: 1, deadlineMs })
  await forEachElement(count, fillingAtOnce, async x => {
    await object.insert(x)
    set.set(x, 'blue')
  })
  const size = await toAnswer(object.size())
  if (!size.ok || size.value !== count) throw new Error(`${name} holds ${JSON.stringify(size)}, not ${count} elements`)
}
