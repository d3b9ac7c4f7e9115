import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { connect, type Client } from '@instar/client'
import { encodeTicket, omitUndefined, parseTicket, type TicketInvitation } from '@instar/formats'
import { createTemporaryFolder } from '@instar/node/control'
import { LocalPeer, type LocalPeerStartOptions, runInstar } from '../local/local-peer.js'
import { runCliCaptured } from '../run.js'

export interface LocalNetworkInit {
  /** Paths of the modules that define the classes of version 1. */
  readonly classes: readonly string[]
  /** The folder of the network. Default: a new temporary folder, which `stop` removes. */
  readonly directory?: string
  /** A folder with existing data for the first peer. */
  readonly adopt?: string
  /** Gives the first peer a copy of `adopt`, instead of the folder itself. */
  readonly copy?: boolean
  readonly durability?: 'os' | 'disk'
}

/** Options of `instar upgrade build`, in the same form as on the command line. */
export interface PublishInit {
  readonly modules: readonly string[]
  readonly title?: string
  /** When the peers upgrade. Default `eager`: as soon as possible. */
  readonly schedule?: string
  readonly deadline?: string
  /** How long a peer monitors the newly loaded version before it can upgrade. With the default, `0s`, all peers load the version at the same time. */
  readonly probation?: string
  /** The minimum duration of the trial after the upgrade. Default `500ms`. */
  readonly stable?: string
  /** How a peer rolls back to the old version during the trial. If omitted, the upgrade module determines the mode. */
  readonly back?: 'exact' | 'transform' | 'copy' | 'none'
  /** The health policy, which decides whether a trial succeeds. */
  readonly health?: string
  /** Whether the build checks the classes. Default: false, because a test often releases a bad class on purpose. */
  readonly check?: boolean
  readonly retireAfter?: string
  readonly retireBy?: string
  /** The first faulty version that peers should skip. This upgrade replaces that version and all later ones. */
  readonly supersedes?: number
  /** Upgrade modules for peers that run a version older than the previous one. The key is the version from which the module upgrades. */
  readonly from?: Readonly<Record<number, string>>
}

const upgradeOptions = [
  'title',
  'schedule',
  'deadline',
  'probation',
  'stable',
  'back',
  'health',
  'retireAfter',
  'retireBy',
  'supersedes'
] as const

export async function createLocalNetwork(init: LocalNetworkInit): Promise<LocalNetwork> {
  const directory = init.directory ?? createTemporaryFolder('instar-')
  const { durability = 'os', adopt, copy, classes } = init
  const places = { data: join(directory, 'peer-1'), keys: join(directory, 'keys') }
  const given = toCliArgs({ ...places, durability, adopt, copy, class: classes, token: 'client' })
  return new LocalNetwork(
    directory,
    extractTokenSecret(await runInstarOrThrow(['network', 'create', '--no-passphrase', '--json', ...given]))
  )
}

/** A test network on loopback, with a trust root, keys, and any number of real peer processes. */
export class LocalNetwork {
  readonly directory: string
  readonly keysDirectory: string
  readonly peers: LocalPeer[] = []

  readonly #clients: Client[] = []
  /** Cached invitations, keyed by class and groups. Signing a new invitation takes half a second. */
  readonly #invitations = new Map<string, Promise<TicketInvitation | undefined>>()
  /** The secret of the access token that is named `client`. */
  #token: string | Promise<string> | undefined
  #proposals = 0

  /** Use {@link createLocalNetwork}, which also creates the keys and the trust root. */
  constructor(directory: string, token?: string) {
    this.#token = token
    this.directory = directory
    this.keysDirectory = join(directory, 'keys')
  }

  /** Adds a peer without starting it. The first peer uses the data directory in which the network was created. */
  addPeer(name: string): LocalPeer {
    const ticket = (options: LocalPeerStartOptions): Promise<string> => this.#createJoinTicket(options)
    const directory = join(this.directory, `peer-${this.peers.length + 1}`)
    const peer = new LocalPeer(name, directory, this.peers.length === 0 ? undefined : ticket)
    this.peers.push(peer)
    return peer
  }

  /** Adds and starts peers. The first one starts alone, so that the others can join through it. The others then start at the same time. */
  async startPeers(names: readonly string[], options?: LocalPeerStartOptions): Promise<readonly LocalPeer[]> {
    const [first, ...others] = names.map(name => this.addPeer(name))
    await first?.start(options)
    await Promise.all(others.map(peer => peer.start(options)))
    return this.peers.slice(-names.length)
  }

  /** Creates a connection string, with which a client can call every method at every peer. */
  async clientTicket(): Promise<string> {
    const token = await (this.#token ??= this.createToken('client'))
    return encodeTicket({ ...parseTicket(await this.ticket()), token })
  }

  /** Publishes a token and returns its secret. @param words further options of `instar service token create` */
  async createToken(name: string, ...words: readonly string[]): Promise<string> {
    const options = [
      ...this.#dataAndKeysArgs(this.#requireRunningPeer()),
      '--out',
      join(this.directory, 'token.json'),
      '--yes',
      '--json'
    ]
    return extractTokenSecret(await runInstarOrThrow(['service', 'token', 'create', name, ...options, ...words]))
  }

  /** Creates a ticket without any secret. A peer that joins with it is not admitted. */
  async ticket(): Promise<string> {
    return this.#requireRunningPeer().control.ticket()
  }

  /** Builds and signs an upgrade. @returns the folder with proposal and bundles */
  async buildUpgrade(via: LocalPeer, upgrade: PublishInit): Promise<string> {
    // A peer that has just joined may not have received the network's versions yet.
    await via.until('knows a version', ({ running }) => running.chainId !== '')
    const folder = join(this.directory, `upgrade-${++this.#proposals}`)
    const { modules, from = {} } = upgrade
    const given = Object.fromEntries(upgradeOptions.map(name => [name, upgrade[name]]))
    const places = { data: via.dataDirectory, out: folder, from: Object.entries(from).map(each => each.join('=')) }
    await runInstarOrThrow([
      'upgrade',
      'build',
      ...modules,
      ...toCliArgs({ ...upgradeDefaults, ...omitUndefined(given), ...places, noCheck: upgrade.check !== true })
    ])
    const proposal = join(folder, 'proposal.json')
    await runInstarOrThrow(['proposal', 'sign', proposal, ...this.#dataAndKeysArgs(via), '--yes', '--irreversible'])
    return folder
  }

  async publish(via: LocalPeer, proposalFolder: string): Promise<void> {
    const proposal = join(proposalFolder, 'proposal.json')
    // Do not wait for other peers, because a test may have stopped some peers on purpose.
    const words = ['proposal', 'publish', proposal, ...this.#dataAndKeysArgs(via), '--wait', '0s']
    // `--irreversible` skips the confirmation prompt for upgrades that cannot be undone.
    await runInstarOrThrow([...words, '--irreversible'])
  }

  /** Builds, signs and publishes an upgrade. */
  async upgrade(via: LocalPeer, upgrade: PublishInit): Promise<void> {
    await this.publish(via, await this.buildUpgrade(via, upgrade))
  }

  /** Connects a client, which is not a peer. `stop` closes the client. */
  async client(): Promise<Client> {
    const client = await connect({ ticket: await this.clientTicket() })
    this.#clients.push(client)
    return client
  }

  /** Stops all peers and clients and removes the folder, unless `keep` is set. */
  async stop({ keep = false }: { readonly keep?: boolean } = {}): Promise<void> {
    await Promise.all(this.#clients.map(client => client.close()))
    await Promise.all(this.peers.map(peer => peer.stop()))
    if (!keep) await rm(this.directory, { recursive: true, force: true })
  }

  #dataAndKeysArgs(peer: LocalPeer): string[] {
    return ['--data', peer.dataDirectory, '--keys', this.keysDirectory]
  }

  #requireRunningPeer(): LocalPeer {
    const up = this.peers.find(peer => peer.running)
    if (up === undefined) throw new Error('a ticket needs a running peer, and none is running: start one first')
    return up
  }

  async #createJoinTicket({ className, groups = [] }: LocalPeerStartOptions): Promise<string> {
    const words = toCliArgs({ class: className, group: groups })
    const kind = words.join(' ')
    const invitation = this.#invitations.get(kind) ?? this.#createInvitation(words)
    this.#invitations.set(kind, invitation)
    // Cache only the invitation, because the addresses in a ticket change whenever a peer restarts.
    return encodeTicket({ ...parseTicket(await this.ticket()), invitation: await invitation })
  }

  async #createInvitation(words: readonly string[]): Promise<TicketInvitation | undefined> {
    return parseTicket(
      (await runInstarOrThrow(['invite', ...this.#dataAndKeysArgs(this.#requireRunningPeer()), ...words])).trim()
    ).invitation
  }
}

/** Returns the secret of a token from the JSON lines that a command has printed. */
function extractTokenSecret(out: string): string {
  const records = out
    .trim()
    .split('\n')
    .map(line => JSON.parse(line) as { secret?: string })
  const secret = records.find(each => each.secret !== undefined)?.secret
  if (secret === undefined) throw new Error(`the command printed no token: ${out}`)
  return secret
}

const upgradeDefaults = {
  title: 'an upgrade',
  schedule: 'eager',
  probation: '0s',
  stable: '500ms'
}

/** Turns values into command-line options: `retireBy` becomes `--retire-by`, `true` becomes a flag, and a list repeats its option. */
function toCliArgs(values: Record<string, string | number | boolean | readonly string[] | undefined>): string[] {
  return Object.entries(values).flatMap(([name, value = false]) => {
    const option = `--${name.replace(/[A-Z]/g, '-$&').toLowerCase()}`
    if (typeof value === 'boolean') return value ? [option] : []
    return [value].flat().flatMap(each => [option, String(each)])
  })
}

/**
 * Runs an `instar` command, and throws if it fails. With `INSTAR_SET_UP_IN_PROCESS=1`, the command runs in this process, which saves most
 * of its processor time. This is not the default, because the command would disturb the measurements of the demo and the benchmarks.
 */
async function runInstarOrThrow(args: readonly string[]): Promise<string> {
  const isInProcess = process.env['INSTAR_SET_UP_IN_PROCESS'] === '1'
  const run = isInProcess ? runCliCaptured : runInstar
  const { code, out, err } = await run(args)
  if (code !== 0) throw new Error(`instar ${args.join(' ')} ended with ${code}: ${err}${out}`)
  return out
}
