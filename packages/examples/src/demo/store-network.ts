import { randomInt } from 'node:crypto'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { Client } from '@instar/client'
import { messageOf, unlessAborted } from '@instar/formats'
import type { LocalNetwork, LocalPeer, LocalPeerStartOptions, PeerStatus } from '@instar/cli/testing'
import { causalStore, gateway, store, type VersionVector } from '../store/contracts.js'
import { Ring } from '../store/ring.js'
import { SelfCheckingWorkload, type StoreClient } from './checked-load.js'

/** The timeout for each step of the demo. It is generous, because its only purpose is to end a run that hangs. */
const stepTimeoutMs = 120_000
/** The deadline of one call. After it, the client retries at another peer. */
const deadlineMs = 5000

/** Returns the path of a module of the example. */
export function storeModulePath(name: string): string {
  return join(import.meta.dirname, `../../src/store/${name}.ts`)
}

/** The paths of version 1's two modules: the gateway and the store. */
export const storeClassPaths = [storeModulePath('gateway'), storeModulePath('store')]

/** The example store on real peers, with clients that check every response. The demo and the tests both use it. */
export class StoreNetwork {
  readonly network: LocalNetwork
  readonly gateway: LocalPeer
  /** The members of the ring, whether they run or not. */
  readonly stores: LocalPeer[] = []
  readonly load: SelfCheckingWorkload
  /** Aborts at the first wrong response, or when the signal passed to the constructor aborts. */
  readonly signal: AbortSignal
  /** The latest status of each running peer. */
  readonly statuses = new Map<LocalPeer, PeerStatus>()
  /** Runs for each new status of a peer. */
  onStatus: (peer: LocalPeer, status: PeerStatus) => void = () => undefined
  readonly #failed = new AbortController()
  #client: Promise<Client> | undefined

  /**
   * Adds the gateway peer to the network, without starting it.
   * @param network a network that was created from the modules in {@link storeClassPaths}, and has no peers yet. The caller must stop the
   *   network
   */
  constructor(network: LocalNetwork, signal: AbortSignal) {
    this.network = network
    this.signal = AbortSignal.any([signal, this.#failed.signal])
    this.gateway = network.addPeer('gate')
    this.load = new SelfCheckingWorkload(readDocs(), error => this.#failed.abort(error))
  }

  /** Starts the gateway and the named stores, and waits until all know each other. */
  async start(stores: Readonly<Record<string, LocalPeerStartOptions>>): Promise<void> {
    await this.startPeer(this.gateway, { className: gateway.name })
    await Promise.all(Object.entries(stores).map(([name, options]) => this.addStore(name, options)))
    await this.waitUntilAllPeers(
      'all peers know each other',
      ({ peerCounts }) => peerCounts.admitted === this.stores.length
    )
  }

  /** Lets a new store join. */
  async addStore(name: string, options: LocalPeerStartOptions = {}): Promise<LocalPeer> {
    const peer = this.network.addPeer(name)
    this.stores.push(peer)
    await this.startPeer(peer, { className: store.name, groups: ['ring'], ...options })
    return peer
  }

  /** Starts or restarts a peer, and waits until it serves calls. */
  async startPeer(peer: LocalPeer, options: LocalPeerStartOptions = {}): Promise<void> {
    this.signal.throwIfAborted()
    await peer.start({ ownGroup: true, words: ['--name', peer.name], ...options })
    void this.#followStatusEvents(peer)
    await this.waitUntil(`${peer.name} serves calls`, () => this.statuses.get(peer)?.served !== undefined)
  }

  /** Returns a client that calls the given version of the gateway. */
  async createGatewayClient(version = 1): Promise<StoreClient> {
    const stub = (await this.#connect()).object(gateway, this.gateway.id, { version, deadlineMs })
    return { name: 'through the gateway', read: async key => listOf(await stub.get(key)), write: stub.put }
  }

  /** Returns a client that calls version 1 of a random store. */
  async createOldVersionClient(): Promise<StoreClient> {
    const client = await this.#connect()
    const stub = () => client.object(store, this.#pickRandomStore(), { version: 1, deadlineMs })
    return {
      name: 'version 1',
      read: async key => listOf(await stub().get(key)),
      write: (key, value) => stub().put(key, value)
    }
  }

  /** Returns a client that calls a random store through the contract of version 2, which uses version vectors. */
  async createNewVersionClient(version = 2): Promise<StoreClient> {
    const client = await this.#connect()
    const stub = () => client.object(causalStore, this.#pickRandomStore(), { version, deadlineMs })
    const vectors = new Map<string, VersionVector>()
    return {
      name: `version ${version}`,
      async read(key) {
        const { values, seen } = await stub().read(key)
        vectors.set(key, seen)
        return values
      },
      write: (key, value) => stub().write(key, value, 'editor', vectors.get(key) ?? {})
    }
  }

  /** Stops the workload, and waits until each key is stored with its last value at its three owners, and nowhere else. */
  async waitUntilFullyReplicated(version = 2): Promise<void> {
    await unlessAborted(this.load.stop(), this.signal)
    const client = await this.#connect()
    const ring = new Ring(this.stores.map(({ id }) => id))
    const assertCopies = async ({ id, name }: LocalPeer) => {
      const stub = client.object(causalStore, id, { version, deadlineMs })
      const owned = [...this.load.expected].filter(([key]) => ring.ownersOf(key).includes(id))
      const { length } = await stub.digests()
      if (length !== owned.length) throw new Error(`${name} has ${length} keys, and owns ${owned.length}`)
      for (const [key, value] of owned) {
        const siblings = await stub.siblings(ring.id, key)
        if (siblings.length !== 1 || siblings[0]?.value !== value) throw new Error(`${name} has a wrong copy of ${key}`)
      }
    }
    await this.waitUntil('each key has three copies', () => Promise.all(this.stores.map(assertCopies)).then(() => true))
  }

  /** Waits until the status of every running peer meets a condition. */
  waitUntilAllPeers(what: string, condition: (status: PeerStatus) => boolean): Promise<void> {
    return this.waitUntil(what, () => [...this.statuses.values()].every(condition))
  }

  /**
   * Waits until a condition returns true without throwing.
   * @throws Error if a client gets a wrong response, or after a timeout, with the status of each peer
   */
  async waitUntil(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    let lastError: string[] = []
    const endMs = performance.now() + stepTimeoutMs
    while (performance.now() < endMs) {
      this.signal.throwIfAborted()
      try {
        if (await condition()) return
      } catch (thrown) {
        lastError = [messageOf(thrown)]
      }
      await pause(200)
    }
    const seen = this.network.peers.map(peer => {
      const newest = this.statuses.get(peer)?.versions.at(-1)
      if (newest === undefined) return `${peer.name} has last printed: ${peer.output.at(-1) ?? ''}`
      return `${peer.name}: v${newest.version} ${newest.phase} ${newest.reason ?? ''}`
    })
    throw new Error([`Not within ${stepTimeoutMs / 1000} s: ${what}.`, ...lastError, ...seen].join('\n'))
  }

  #connect(): Promise<Client> {
    return (this.#client ??= this.network.client())
  }

  #pickRandomStore(): string {
    const serving = this.stores.filter(peer => this.statuses.get(peer)?.served !== undefined)
    return serving[randomInt(serving.length)]?.id ?? ''
  }

  async #followStatusEvents(peer: LocalPeer): Promise<void> {
    try {
      for await (const event of peer.control.events()) {
        if (event.type !== 'status') continue
        this.statuses.set(peer, event.status)
        this.onStatus(peer, event.status)
      }
    } catch {
      // The event stream breaks when the peer is killed. The peer's status is then deleted, so that the demo shows the peer as down.
    }
    this.statuses.delete(peer)
  }
}

/**
 * Returns the pages of Instar's documentation, keyed by path. It skips the generated reference, because some of its pages exceed the
 * store's size limit for a value.
 */
function readDocs(): Map<string, string> {
  const cwd = join(import.meta.dirname, '../../../../docs')
  const paths = globSync('**/*.md', { cwd }).filter(path => !path.startsWith('reference'))
  return new Map(paths.map(path => [path, readFileSync(join(cwd, path), 'utf8')]))
}

function listOf(value: string | null): string[] {
  return value === null ? [] : [value]
}
