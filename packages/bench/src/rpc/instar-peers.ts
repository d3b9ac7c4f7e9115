import { encodeTicket, parseTicket } from '@instar/formats'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { fixturePath } from '../fixture.js'

/**
 * The kinds of peers that are measured.
 * - `chain` has eight simulation objects that pass calls on.
 * - `derived` has one simulation object that converts records.
 * - `twin` keeps a second complete state for another version, and runs every command on both states.
 * - `disk` writes every command to the disk before it responds. The other kinds do not wait for the disk.
 * - `relayed` is called through a second peer. The measured processor time leaves out that relay.
 * - `unsandboxed` is like `chain`, but has no sandbox.
 */
export type BenchPeerKind = 'chain' | 'derived' | 'twin' | 'disk' | 'relayed' | 'unsandboxed'

interface StartedPeer {
  readonly ticket: string
  readonly peer: string
  readonly pid: number
}

const kinds: Readonly<Record<BenchPeerKind, { durability: 'os' | 'disk'; upgrade?: string; upgrades: number }>> = {
  chain: { durability: 'os', upgrade: fixturePath('bench-upgrade'), upgrades: 8 },
  unsandboxed: { durability: 'os', upgrade: fixturePath('bench-upgrade'), upgrades: 8 },
  derived: { durability: 'os', upgrade: fixturePath('bench-derived'), upgrades: 1 },
  twin: { durability: 'os', upgrade: fixturePath('bench-twin'), upgrades: 1 },
  disk: { durability: 'disk', upgrades: 0 },
  relayed: { durability: 'os', upgrades: 0 }
}

/**
 * Starts and caches one network for each kind of measured peer. The peer runs version 1, so a call to version n passes through n − 1
 * simulation objects.
 */
export class BenchPeerPool {
  readonly #signal: AbortSignal
  readonly #progress: (text: string) => void
  readonly #networks: LocalNetwork[] = []
  readonly #started = new Map<BenchPeerKind, Promise<StartedPeer>>()

  constructor(signal: AbortSignal, progress: (text: string) => void) {
    this.#signal = signal
    this.#progress = progress
  }

  /** Returns the peer of this kind, starting it on first use. */
  get(kind: BenchPeerKind): Promise<StartedPeer> {
    const known = this.#started.get(kind) ?? this.#start(kind)
    this.#started.set(kind, known)
    return known
  }

  async stop(): Promise<void> {
    await Promise.allSettled(this.#started.values())
    await Promise.all(this.#networks.map(network => network.stop()))
  }

  async #start(kind: BenchPeerKind): Promise<StartedPeer> {
    const { durability, upgrade, upgrades } = kinds[kind]
    this.#progress(`starting a peer (durability ${durability})`)
    this.#signal.throwIfAborted()
    const classes = [fixturePath(kind === 'derived' ? 'bench-records' : 'bench-class')]
    const network = await createLocalNetwork({ classes, durability })
    this.#networks.push(network)
    this.#signal.throwIfAborted()
    if (kind === 'relayed') return startBehindRelay(network)
    const [peer] = await network.startPeers([kind], { words: kind === 'unsandboxed' ? ['--set', 'sandbox=false'] : [] })
    if (peer?.pid === undefined) throw new Error('the peer ended right after its start')
    for (let version = 2; upgrade !== undefined && version < upgrades + 2; version++) {
      this.#progress(`introducing version ${version}, so that calls go through ${version - 1} simulation objects`)
      await this.#introduce(network, peer, upgrade, version)
    }
    return { ticket: await network.clientTicket(), peer: peer.id, pid: peer.pid }
  }

  async #introduce(network: LocalNetwork, peer: LocalPeer, module: string, version: number): Promise<void> {
    this.#signal.throwIfAborted()
    // This upgrade waits for an approval that never comes. So the peer keeps serving the new version's calls through simulation objects.
    await network.upgrade(peer, { modules: [module], schedule: 'manual' })
    await peer.until(`serves version ${version}`, ({ served }) => served?.[1] === version)
  }
}

async function startBehindRelay(network: LocalNetwork): Promise<StartedPeer> {
  // `--announce` with a DNS name makes a peer act as a relay. The port in that address is a placeholder: the client uses the relay's real
  // port, which is known only after the start.
  const [relay, peer] = [network.addPeer('relay'), network.addPeer('relayed')]
  await relay.start({ words: ['--announce', '/dns4/localhost/tcp/1', '--set', 'relay.mbits=100000'] })
  await peer.start()
  await peer.until('has a relay', ({ reach, served }) => reach?.relays.length === 1 && served !== undefined)
  const addresses = [`${relay.addresses.at(-1)}/p2p-circuit/p2p/${peer.id}`]
  return {
    ticket: encodeTicket({ ...parseTicket(await network.clientTicket()), addresses }),
    peer: peer.id,
    pid: peer.pid ?? 0
  }
}
