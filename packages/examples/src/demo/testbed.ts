import type { Client } from '@instar/client'
import type { LocalNetwork, LocalPeer } from '@instar/local-network'
import { createCaller, toAnswer } from './callers.js'
import { DemoClient, type CallError } from './clients.js'
import { PlainSet } from './plain-set.js'
import type { DemoSettings } from './settings.js'
import type { Watch } from './watch.js'
import { intSet } from '../int-set/contracts.js'

interface VersionClient {
  readonly connection: Client
  readonly client: DemoClient
}

/** The network of the demo, with its clients and the expected state of each peer. */
export interface Testbed {
  readonly network: LocalNetwork
  readonly peers: readonly LocalPeer[]
  peer(name: string): LocalPeer
  setOf(name: string): PlainSet
  /** The client that writes the initial elements and checks each peer's state. Its calls are excluded from the summary. */
  readonly checker: Client
  readonly clients: { readonly 1: VersionClient; readonly 2: VersionClient }
  readonly errors: readonly CallError[]
  addSet(name: string): PlainSet
  startCalls(version: 1 | 2, name: string): void
}

export async function createTestbed(init: {
  network: LocalNetwork
  settings: DemoSettings
  watch: Watch
  onError: (error: CallError) => void
}): Promise<Testbed> {
  const { network, settings, watch } = init
  const sets = new Map<string, PlainSet>()
  const errors: CallError[] = []

  async function createClient(version: 1 | 2): Promise<VersionClient> {
    const client = new DemoClient({
      version,
      lanesPerPeer: settings.lanesPerPeer,
      pauseMs: settings.pauseMs,
      random: Math.random,
      now: () => performance.now(),
      onError(error) {
        if (errors.length === errorsMax) return
        errors.push(error)
        init.onError(error)
      }
    })
    return { connection: await network.client(), client }
  }

  function peer(name: string): LocalPeer {
    const found = network.peers.find(each => each.name === name)
    if (found === undefined) throw new Error(`there is no peer ${name}`)
    return found
  }

  function setOf(name: string): PlainSet {
    const set = sets.get(name)
    if (set === undefined) throw new Error(`the expected state of ${name} is missing: call addSet first`)
    return set
  }

  const clients = { 1: await createClient(1), 2: await createClient(2) }
  return {
    network,
    get peers() {
      return network.peers
    },
    peer,
    setOf,
    checker: await network.client(),
    clients,
    errors,
    addSet(name) {
      const set = new PlainSet(settings.span)
      sets.set(name, set)
      return set
    },
    startCalls(version, name) {
      const { connection, client } = clients[version]
      const mayRunVersion1 = (): boolean => (watch.of(name).status?.running.version ?? 1) < 2
      const called = { name, set: setOf(name), mayRunVersion1 }
      client.addPeer(called, createCaller(connection, peer(name).id, settings.callDeadlineMs))
    }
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
  let next = 0
  const lane = async (): Promise<void> => {
    while (next < count) {
      const x = next++
      await object.insert(x)
      set.set(x, 'blue')
    }
  }
  await Promise.all(Array.from({ length: fillingAtOnce }, lane))
  const size = await toAnswer(object.size())
  if (!size.ok || size.value !== count) throw new Error(`${name} holds ${JSON.stringify(size)}, not ${count} elements`)
}
