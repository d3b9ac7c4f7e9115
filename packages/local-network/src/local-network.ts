import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect, type Client } from '@instar/client'
import { encodeTicket, parseTicket, type TicketInvitation } from '@instar/core'
import { createLocalPeer, type LocalPeer, type StartOptions } from './local-peer.js'
import { runInstar } from './run-instar.js'

export interface LocalNetworkInit {
  /** Paths of the modules that define the classes of version 1. */
  readonly classes: readonly string[]
  /** The folder of the network. Default: a new temporary folder, which `stop` removes. */
  readonly directory?: string
  /** A folder with existing data for the first peer. */
  readonly adopt?: string
  readonly durability?: 'os' | 'disk'
  /** The admission policy. With the default, `certificate`, every peer of this network gets a certificate. */
  readonly policy?: 'open' | 'certificate'
}

/** Options of `instar upgrade build` or `instar upgrade patch`, in the same form as on the command line. */
export interface PublishInit {
  /** The command that builds the upgrade. Default `build`. */
  readonly command?: 'build' | 'patch'
  readonly modules: readonly string[]
  readonly title?: string
  /** When the peers upgrade. Default `eager`: as soon as possible. */
  readonly schedule?: string
  readonly deadline?: string
  /** The period over which the peers stagger their introduction of the version. Default `0s`: no staggering. */
  readonly introduceOver?: string
  /** How long a peer tests the introduced version before it can upgrade. Default `200ms`. */
  readonly probation?: string
  /** The minimum duration of the trial after the upgrade. Default `500ms`. */
  readonly stable?: string
  /** How a peer rolls back to the old version during the trial. If omitted, the upgrade module determines the mode. */
  readonly back?: 'exact' | 'transform' | 'copy' | 'none'
  /** The health policy, which decides whether a trial succeeds. */
  readonly health?: string
  readonly retireAfter?: string
  readonly retireBy?: string
  readonly compatible?: boolean
  /** The first faulty version that peers should skip. This upgrade replaces that version and all versions published since. */
  readonly supersedes?: number
  /** Modules for peers that upgrade from a version other than the previous one, keyed by the version that they upgrade from. */
  readonly from?: Readonly<Record<number, string>>
}

/** A network on loopback: a trust root, keys, and any number of real peer processes. */
export interface LocalNetwork {
  readonly directory: string
  readonly keysDirectory: string
  readonly peers: readonly LocalPeer[]
  /** Adds a peer without starting it. The first peer uses the data directory in which the network was created. */
  addPeer(name: string): LocalPeer
  /** Adds and starts peers. The first one starts alone, so that the others can join through it. The others then start at the same time. */
  startPeers(names: readonly string[], options?: StartOptions): Promise<readonly LocalPeer[]>
  /** Creates a ticket without an invitation. Clients can use it, and so can peers that join without a certificate. */
  ticket(): Promise<string>
  /** Builds and signs an upgrade. @returns the folder with proposal and bundles */
  buildUpgrade(via: LocalPeer, upgrade: PublishInit): Promise<string>
  publish(via: LocalPeer, proposalFolder: string): Promise<void>
  /** Builds, signs and publishes an upgrade. */
  upgrade(via: LocalPeer, upgrade: PublishInit): Promise<void>
  /** Connects a client, which is not a peer. `stop` closes the client. */
  client(): Promise<Client>
  /** Stops all peers and clients and removes the folder, unless `keep` is set. */
  stop(options?: { readonly keep?: boolean }): Promise<void>
}

export async function createLocalNetwork(init: LocalNetworkInit): Promise<LocalNetwork> {
  const directory = init.directory ?? (await mkdtemp(join(tmpdir(), 'instar-')))
  const keysDirectory = join(directory, 'keys')
  const firstDirectory = join(directory, 'peer-1')
  const peers: LocalPeer[] = []
  const clients: Client[] = []
  /** Cached invitations, keyed by class and groups. Signing a new invitation takes half a second. */
  const invitations = new Map<string, Promise<TicketInvitation | undefined>>()
  let proposals = 0

  await instar([
    'network',
    'create',
    '--data',
    firstDirectory,
    '--keys',
    keysDirectory,
    '--no-passphrase',
    '--durability',
    init.durability ?? 'os',
    '--policy',
    init.policy ?? 'certificate',
    ...(init.adopt === undefined ? [] : ['--adopt', init.adopt]),
    ...init.classes.flatMap(module => ['--class', module])
  ])

  function addPeer(name: string): LocalPeer {
    const isFirst = peers.length === 0
    const dataDirectory = isFirst ? firstDirectory : join(directory, `peer-${peers.length + 1}`)
    const peer = createLocalPeer(name, dataDirectory, isFirst ? undefined : admittingTicket)
    peers.push(peer)
    return peer
  }

  function running(): LocalPeer {
    const up = peers.find(peer => peer.running)
    if (up === undefined) throw new Error('a ticket needs a running peer, and none is running: start one first')
    return up
  }

  const ticket = async (): Promise<string> => running().control.ticket()

  async function admittingTicket({ className, groups = [] }: StartOptions): Promise<string> {
    const words = [
      ...(className === undefined ? [] : ['--class', className]),
      ...groups.flatMap(each => ['--group', each])
    ]
    const kind = words.join(' ')
    const invitation = invitations.get(kind) ?? invite(words)
    invitations.set(kind, invitation)
    // Cache only the invitation, because the addresses in a ticket change whenever a peer restarts.
    return encodeTicket({ ...parseTicket(await ticket()), invitation: await invitation })
  }

  async function invite(words: readonly string[]): Promise<TicketInvitation | undefined> {
    const at = ['--data', running().dataDirectory, '--keys', keysDirectory]
    return parseTicket((await instar(['ticket', ...at, ...words])).trim()).invitation
  }

  async function buildUpgrade(via: LocalPeer, upgrade: PublishInit): Promise<string> {
    const folder = join(directory, `upgrade-${++proposals}`)
    const words = [
      'upgrade',
      upgrade.command ?? 'build',
      ...upgrade.modules,
      '--data',
      via.dataDirectory,
      '--out',
      folder
    ]
    words.push('--title', upgrade.title ?? 'an upgrade', '--schedule', upgrade.schedule ?? 'eager')
    words.push('--introduce-over', upgrade.introduceOver ?? '0s')
    words.push('--probation', upgrade.probation ?? '200ms', '--stable', upgrade.stable ?? '500ms')
    if (upgrade.deadline !== undefined) words.push('--deadline', upgrade.deadline)
    if (upgrade.retireAfter !== undefined) words.push('--retire-after', upgrade.retireAfter)
    if (upgrade.health !== undefined) words.push('--health', upgrade.health)
    if (upgrade.retireBy !== undefined) words.push('--retire-by', upgrade.retireBy)
    if (upgrade.compatible === true) words.push('--compatible')
    if (upgrade.back !== undefined) words.push('--back', upgrade.back)
    if (upgrade.supersedes !== undefined) words.push('--supersedes', String(upgrade.supersedes))
    for (const [version, module] of Object.entries(upgrade.from ?? {})) words.push('--from', `${version}=${module}`)
    await instar(words)
    await instar([
      'proposal',
      'sign',
      join(folder, 'proposal.json'),
      '--data',
      via.dataDirectory,
      '--keys',
      keysDirectory,
      '--yes',
      '--irreversible'
    ])
    return folder
  }

  async function publish(via: LocalPeer, proposalFolder: string): Promise<void> {
    const proposal = join(proposalFolder, 'proposal.json')
    // Do not wait for other peers, because a test may have stopped some peers on purpose.
    const words = [
      'proposal',
      'publish',
      proposal,
      '--data',
      via.dataDirectory,
      '--keys',
      keysDirectory,
      '--wait',
      '0s'
    ]
    // `--irreversible` skips the confirmation prompt for upgrades that cannot be undone.
    await instar([...words, '--irreversible'])
  }

  return {
    directory,
    keysDirectory,
    peers,
    addPeer,
    ticket,
    buildUpgrade,
    publish,
    async startPeers(names, options) {
      const [first, ...others] = names.map(addPeer)
      await first?.start(options)
      await Promise.all(others.map(peer => peer.start(options)))
      return peers.slice(-names.length)
    },
    async upgrade(via, upgrade) {
      await publish(via, await buildUpgrade(via, upgrade))
    },
    async client() {
      const client = await connect({ ticket: await ticket() })
      clients.push(client)
      return client
    },
    async stop({ keep = false } = {}) {
      await Promise.all(clients.map(client => client.close()))
      await Promise.all(peers.map(peer => peer.stop()))
      if (!keep) await rm(directory, { recursive: true, force: true })
    }
  }
}

async function instar(args: readonly string[]): Promise<string> {
  const { code, out, err } = await runInstar(args)
  if (code !== 0) throw new Error(`instar ${args.join(' ')} ended with ${code}: ${err}${out}`)
  return out
}
