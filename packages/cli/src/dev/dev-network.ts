// The network of `instar dev`. All peers run the *base* version: version 1, or its newest patch or extension. The author's upgrade is
// published as the version after the base. Each peer serves the upgrade's calls at once, but installs the upgrade only when its policy
// allows that. The peer then stays on trial, so that it can still roll back.
//
// When the author saves a file, the upgraded peers roll back. Then a new base version supersedes the old upgrade, the rebuilt upgrade is
// published after it, and the same peers upgrade again.
import { once } from 'node:events'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { basename, join, resolve } from 'node:path'
import { compareCollections, compareContracts } from '@instar/bundler'
import {
  endpointsOf,
  InstarError,
  invariant,
  isDirectEndpoint,
  listChannelUpgradePath,
  stableChannel,
  toPeerName
} from '@instar/formats'
import { dataPaths } from '@instar/node/control'
import {
  assertNoDroppedOptions,
  assertReleaseNotBlocked,
  computeReleaseAncestry,
  draftUpgrade,
  type BuiltClass
} from '@instar/planner'
import { buildPublishableDocuments, loadKeystore } from '@instar/signer/internal'
import { buildGenesis } from '../authoring/build-genesis.js'
import { createProposalFromDraft, writeProposalFolder } from '../authoring/build-upgrade.js'
import { listBundlesToUpload, uploadBundles } from '../authoring/upload-bundles.js'
import type { ControlClient } from '../control/control-client.js'
import type { Io } from '../io.js'
import { runInstar } from '../local/local-peer.js'
import { parseEnvFile, readTextFileOrStdin } from '../options/env-file.js'
import { toSettingKey } from '../settings/setting-keys.js'
import { submitDocuments } from '../signing/publish-proposals.js'
import { signProposalWithKeystore } from '../signing/sign-proposal.js'
import { requireOnlineKeys } from '../trust/keystore.js'
import { fetchVerifiedTrust } from '../trust/fetch-trust.js'
import { DevPeer, type DevPeerSetup } from './dev-peer.js'
import { followPeerLog, type PeerOutput } from './follow-log.js'
import type { BuiltDevModules } from './source-watcher.js'

/** The options of `instar dev`. */
export interface DevOptions {
  readonly peers: number
  readonly port: number
  readonly inspect?: number
  readonly config?: string
  readonly set?: readonly string[]
}

interface DevNetworkInit extends DevOptions {
  readonly directory: string
  readonly io: Io
  readonly signal: AbortSignal
  readonly onOutput: (peer: DevPeer, output: PeerOutput) => void
}

/** Real peers on this machine that run an author's code. Run only one operation at a time. */
export class DevNetwork {
  readonly peers: DevPeer[] = []
  /** The base version, which peers run before they install the upgrade. It is version 1, or the newest patch or extension of version 1. */
  base = 1
  /** The version of the upgrade, if one is published. */
  upgrade: number | undefined
  readonly #init: DevNetworkInit
  readonly #publisher: DevPublisher
  readonly #logFollowerStops: Array<() => void> = []
  /** The peers that the author has upgraded. */
  readonly #upgradedPeers = new Set<DevPeer>()
  #config: Record<string, string> = {}
  #code: BuiltDevModules

  constructor(classes: BuiltDevModules['classes'], init: DevNetworkInit) {
    this.#init = init
    this.#code = { classes, upgrade: [] }
    this.#publisher = new DevPublisher(init.directory, init.io)
  }

  get running(): DevPeer[] {
    return this.peers.filter(each => each.running)
  }

  /**
   * The URL of each version's web page. While no upgrade is published, the URL contains no version number, so it stays valid when saving a
   * file releases a new version.
   */
  get pages(): Array<{ readonly version: number; readonly url: string }> {
    const { classes, upgrade } = this.#code
    return [...classes, ...upgrade].flatMap(module => {
      const { assets, oldClass, newClass } = module.facts
      const version = classes.includes(module) ? this.base : this.upgrade
      const peer = this.running.find(each => each.place.className === (oldClass ?? newClass))
      if (assets === undefined || version === undefined || peer === undefined) return []
      const query = this.upgrade === undefined ? '' : `?instar-version=${version}`
      return { version, url: `http://127.0.0.1:${peer.place.ports.http}/${query}` }
    })
  }

  /** Creates the network, and waits until all peers serve and know each other. Call `stop` even if this fails. */
  async start(): Promise<void> {
    const { directory, io, signal, config, onOutput } = this.#init
    const { classes } = this.#code
    if (config !== undefined) this.#config = parseEnvFile(await readTextFileOrStdin(io, resolve(io.cwd, config)))
    this.#assertConfig(classes)
    const modules = classes.map(module => ({ name: undefined, module }))
    const genesis = buildGenesis({ modules, title: formatReleaseTitle(classes), durability: 'os', nowMs: io.now() })
    for (const [i, place] of (await allocatePeerSetups(classes, this.#init)).entries()) {
      const peer = new DevPeer(place, i === 0 ? undefined : () => this.#createInvitation(place.className), signal)
      this.peers.push(peer)
      await mkdir(place.data, { recursive: true, mode: 0o700 })
      if (i === 0) await genesis.write(place.data, join(directory, 'keys'), 'unencrypted')
      const bindings = Object.entries(place.endpoints).map(
        ([name, port]) => [toSettingKey('endpoint', name), `${port}`] as const
      )
      const values = { ...Object.fromEntries(bindings), ...this.#config }
      await writeFile(dataPaths(place.data).serviceConfig, JSON.stringify(values), { mode: 0o600 })
      this.#logFollowerStops.push(followPeerLog(place.data, output => onOutput(peer, output)))
    }
    for (const group of [this.peers.slice(0, 1), this.peers.slice(1)])
      await runOnAllPeers(group, peer => peer.launch(this.#init.set))
    await runOnAllPeers(this.peers, async peer => {
      await peer.pollStatusUntil(
        'find the other peers',
        ({ peerCounts }) => peerCounts.admitted === this.peers.length - 1
      )
      await peer.install(1)
    })
  }

  /**
   * Describes why the given classes cannot be released as patches or extensions of the running classes, which must keep the contracts and
   * the collections, or only add to them. Returns undefined if they can be released that way.
   */
  describeIncompatibility({ classes }: BuiltDevModules): string | undefined {
    if (classes.length !== this.#code.classes.length) return 'The list of classes has changed'
    for (const [i, { facts: old }] of this.#code.classes.entries()) {
      const { contract, collections, state } = (classes[i] as BuiltClass).facts
      const { difference, additions } = compareContracts(old.contract, contract)
      if (difference !== undefined && additions === undefined)
        return `The contract of ${old.newClass} has changed: ${difference}`
      const unconverted = compareCollections(old.collections, collections).difference
      if (unconverted !== undefined) return `The collections of ${old.newClass} have changed: ${unconverted}`
      if (state !== old.state) return `${old.newClass} has another kind of state`
    }
    return undefined
  }

  /** Whether one of the given classes extends the contract of the running class with the same name. */
  isExtendedBy({ classes }: BuiltDevModules): boolean {
    return classes.some(
      ({ facts }) =>
        compareContracts(findClass(this.#code.classes, facts.newClass).facts.contract, facts.contract).additions !==
        undefined
    )
  }

  /** Releases the modules that have changed, and waits until the running peers have them. Returns false if there is nothing to do. */
  async release(code: BuiltDevModules): Promise<boolean> {
    const { classes, upgrade } = code
    const changed = [...classes, ...upgrade].filter(
      each => ![...this.#code.classes, ...this.#code.upgrade].includes(each)
    )
    const { newest } = this.#publisher
    if (changed.length === 0 && newest === (this.upgrade ?? this.base)) return false
    this.#assertConfig(changed)
    if (this.running.length === 0 || this.upgrade !== undefined)
      await runOnAllPeers(this.peers, peer => this.restart(peer))
    await this.#withdrawUpgrade()
    const patches = newest > this.base ? classes : classes.filter(each => changed.includes(each))
    if (patches.length > 0) {
      const version = await this.#publish(patches, false)
      await runOnAllPeers(this.running, peer => peer.install(version))
      this.base = version
    }
    this.#code = { classes, upgrade: [] }
    if (upgrade.length === 0) return true
    const version = await this.#publish(upgrade, true)
    this.upgrade = version
    await runOnAllPeers(this.running, peer => peer.waitUntilIntroduced(version))
    this.#code = code
    await runOnAllPeers(
      this.running.filter(each => this.#upgradedPeers.has(each)),
      peer => peer.install(version)
    )
    return true
  }

  /** Whether the upgrade changes the class of a peer. */
  isAffectedByUpgrade({ place }: DevPeer): boolean {
    return this.#code.upgrade.some(({ facts }) => (facts.oldClass ?? facts.newClass) === place.className)
  }

  async upgradePeer(peer: DevPeer, version: number): Promise<void> {
    await peer.clearFailure(version)
    await peer.install(version)
    this.#upgradedPeers.add(peer)
  }

  /** Rolls a peer back, and waits until it serves both versions again. */
  async rollBack(peer: DevPeer): Promise<void> {
    const { version } = peer
    await peer.rollBackTo(this.base)
    this.#upgradedPeers.delete(peer)
    await peer.clearFailure(version)
    await peer.waitUntilIntroduced(version)
  }

  /** Starts a killed peer again, and waits until it has installed the patches that it has missed. */
  async restart(peer: DevPeer): Promise<void> {
    if (peer.running) return
    await peer.launch(this.#init.set)
    await peer.install(Math.max(this.base, await peer.refreshVersion()))
  }

  /** Stops all peers, and deletes their data and the keys. */
  async stop(): Promise<void> {
    for (const unfollow of this.#logFollowerStops.splice(0)) unfollow()
    await runOnAllPeers(this.peers, peer => peer.shutDown())
    for (const folder of [...this.peers.map(each => each.dataDirectory), join(this.#init.directory, 'keys')])
      await rm(folder, { recursive: true, force: true, maxRetries: 5 })
  }

  async #withdrawUpgrade(): Promise<void> {
    const { upgrade } = this
    if (upgrade === undefined) return
    await runOnAllPeers(this.peers, async peer => {
      await peer.allowVersionsUpTo(this.base)
      await peer.refreshVersion()
      if (peer.version === upgrade) await peer.rollBackTo(this.base)
    })
    await this.#firstRunningPeer().pollStatusUntil('receive the announcements of the rollbacks', ({ peers }) =>
      peers.every(each => each.running !== upgrade)
    )
    this.upgrade = undefined
  }

  async #publish(modules: readonly BuiltClass[], staysOnTrial: boolean): Promise<number> {
    const peer = this.#firstRunningPeer()
    return this.#publisher.publish(peer.control, {
      title: formatReleaseTitle(modules),
      modules,
      after: this.base,
      classes: this.#code.classes,
      staysOnTrial
    })
  }

  #firstRunningPeer(): DevPeer {
    const [peer] = this.running
    invariant(peer !== undefined, 'a peer runs')
    return peer
  }

  async #createInvitation(className: string): Promise<string> {
    const places = ['--data', this.#firstRunningPeer().dataDirectory, '--keys', join(this.#init.directory, 'keys')]
    const { code, out, err } = await runInstar(['invite', ...places, '--class', className])
    this.#init.signal.throwIfAborted()
    if (code !== 0) throw new Error(`of ${className} got no invitation: ${err}`)
    return out
  }

  #assertConfig(modules: readonly BuiltClass[]): void {
    for (const { source, facts, builtProgram } of modules) {
      const needed = [...(facts.config ?? []), ...(builtProgram?.program.config ?? [])]
      const missing = needed.filter(name => !(name in this.#config))
      if (missing.length > 0)
        throw new InstarError(
          'BadInput',
          `${source} needs the configuration ${missing.join(', ')}: write it into a .env file, and start instar dev with --config <file>.`
        )
    }
  }
}

/** Runs `work` for all peers concurrently. It waits for all of them even if one fails, so that no work overlaps with the next operation. */
async function runOnAllPeers(peers: readonly DevPeer[], work: (peer: DevPeer) => Promise<void>): Promise<void> {
  const all = peers.map(work)
  await Promise.allSettled(all)
  await Promise.all(all)
}

function formatReleaseTitle(modules: readonly BuiltClass[]): string {
  return modules
    .map(each => basename(each.source))
    .join(', ')
    .slice(0, 80)
}

async function allocatePeerSetups(classes: BuiltDevModules['classes'], init: DevNetworkInit): Promise<DevPeerSetup[]> {
  const taken = new Set<number>()
  const take = async (from: number): Promise<number> => {
    for (let port = from; port < from + 400; port++) {
      if (taken.has(port) || !(await isPortFree(port))) continue
      taken.add(port)
      return port
    }
    throw new InstarError('BadInput', `No port from ${from} on is free on 127.0.0.1: choose another one.`)
  }
  const places: DevPeerSetup[] = []
  for (const [i, { facts, builtProgram }] of classes.entries())
    for (let count = i === 0 ? init.peers : 1; count > 0; count--) {
      const name = `${toPeerName(facts.newClass.slice(0, 24))}-${places.length + 1}`
      const inspect = init.inspect && (await take(init.inspect))
      const ports = { http: await take(init.port), peers: await take(init.port + 100), inspect }
      // The copies of a program connect to each other at these endpoints. So their ports must differ, and be known before the start.
      const endpoints: Record<string, number> = {}
      for (const each of builtProgram ? endpointsOf(builtProgram.program).filter(isDirectEndpoint) : [])
        endpoints[each.name] = await take(init.port + 200)
      places.push({ name, className: facts.newClass, data: join(init.directory, name), ports, endpoints })
    }
  return places
}

async function isPortFree(port: number): Promise<boolean> {
  const server = createServer().listen(port, '127.0.0.1')
  const [listening] = await Promise.allSettled([once(server, 'listening')])
  await once(server.close(), 'close')
  return listening.status === 'fulfilled'
}

interface DevRelease {
  readonly title: string
  readonly modules: readonly BuiltClass[]
  /** The version that the peers currently run. The new release supersedes all versions that were published after this one. */
  readonly after: number
  /** The classes of the version that the peers currently run (`after`). */
  readonly classes: readonly BuiltClass[]
  /** If true, the trial lasts as long as a descriptor allows, so that the author can still roll a peer back. */
  readonly staysOnTrial: boolean
}

const dayMs = 86_400_000
const yearMs = 365 * dayMs

/**
 * The settings of every release in `instar dev`. Errors cause no rollback, because the author wants to see the errors of new code. Old
 * versions are not retired, so their clients keep working.
 */
const devReleaseSettings = {
  notes: '',
  narrows: 'any',
  schedule: { strategy: { type: 'eager' }, bundles: [], hints: [] },
  health: { off: true },
  probation: 0,
  deadline: yearMs,
  deadlineSpread: 0,
  retireAfter: yearMs
} as const

/**
 * Signs and publishes the versions of `instar dev`. It uses the same functions as `instar release`, but does not predict the roll-out or
 * compute deltas between bundles.
 */
class DevPublisher {
  /** The newest published version. */
  newest = 1
  readonly #directory: string
  readonly #io: Io

  constructor(directory: string, io: Io) {
    this.#directory = directory
    this.#io = { ...io, result: () => undefined }
  }

  /**
   * Publishes the next version through a peer that has already received the newest published version. Returns the new version's number.
   * @throws InstarError BadInput
   */
  async publish(client: ControlClient, { title, modules, after, classes, staysOnTrial }: DevRelease): Promise<number> {
    const io = this.#io
    const trust = await fetchVerifiedTrust(client, io.now())
    const { log, trusted } = trust
    const [status, keystore] = await Promise.all([client.status(), loadKeystore(join(this.#directory, 'keys'), {})])
    const from = listChannelUpgradePath(log, stableChannel).findLast(each => each <= after) ?? 1
    const published = { at: async (name: string) => findClass(classes, name) }
    const draft = await draftUpgrade({
      ...devReleaseSettings,
      title,
      log,
      status,
      // The upgrade only needs to begin from the version `from`, because no peer runs one of the versions that this release supersedes.
      modules: modules.map(module => ({ ...module, from, isImplied: true })),
      published,
      place: computeReleaseAncestry(log, { [stableChannel]: from }),
      // Disable the rollback for a release that has no trial. To support a rollback, the new host would also load the old code, and the old
      // code's output would be printed again.
      ...(staysOnTrial ? { stable: dayMs } : { stable: 0, back: 'none' }),
      nowMs: io.now()
    })
    await assertNoDroppedOptions(draft, published)
    assertReleaseNotBlocked(draft.log, status)
    const built = await createProposalFromDraft(draft, trust)
    const out = join(this.#directory, 'upgrade')
    await rm(out, { recursive: true, force: true })
    await writeProposalFolder(out, built)
    const bundles = join(out, 'bundles')
    await uploadBundles(client, listBundlesToUpload(built.descriptor, log, bundles), bundles, () => undefined)
    const signed = await signProposalWithKeystore(built.proposal, trusted.state, keystore, io)
    const finished = await buildPublishableDocuments(
      [signed],
      trusted.state,
      await requireOnlineKeys(keystore, trusted.state),
      io.now()
    )
    await submitDocuments(client, finished, io)
    this.newest = built.descriptor.version
    return this.newest
  }
}

function findClass(classes: readonly BuiltClass[], name: string): BuiltClass {
  const found = classes.find(each => each.facts.newClass === name)
  invariant(found !== undefined, 'a network of instar dev keeps its classes')
  return found
}
