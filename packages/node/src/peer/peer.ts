import { mkdir } from 'node:fs/promises'
import { firstStartWaitReason, mayBeMigratingData, noServiceClassName } from '@instar/core'
import { InstarError, instarVersion, isSwitchingPhase } from '@instar/formats'
import type { RunningListener } from '@instar/gateway'
import { isHostCommand, killOrphanedHosts, listInstallationPaths } from '@instar/host'
import { loadStateVersion } from '@instar/driver'
import { detectSandbox } from '@instar/sandbox'
import { fetchDocumentsBeforeStart, openOnlineSigner } from '@instar/network'
import {
  assertNotRestoring,
  assertSupportedDataFormat,
  openDataDirectory,
  toPeerStartError
} from '@instar/network/store'
import { dataPaths, removeDirectory } from '@instar/disk'
import { assertNotOverwrittenByOlderCopy } from '@instar/driver/files'
import { enableBufferGc, signalWithTimeout, waitAtMost } from '@instar/rpc'
import type { ClientOf, Contract } from '@instar/simulator-runtime'
import { toJournalEntries } from '../engine/engine.js'
import { parseFaults } from '../engine/faults.js'
import { readGenesisSeed, type GenesisSeed } from '../storage/genesis-seed.js'
import { Journal } from '../storage/journal.js'
import { openLog } from '../operator/control/log.js'
import { listSigningKeyFolders } from '../operator/settings/key-folders.js'
import { assertKnownOptions, resolvePeerConfig, type PeerOptions } from '../operator/settings/options.js'
import { assertDriverPresent, createMissingDriverError, holdsProgram, maybeLoadProgramDriver } from '../plugins.js'
import { createOwnServiceStub, type OwnObjectOptions } from './own-object.js'
import { createPeerComponents, type PeerComponents } from './parts.js'
import { PeerEventTarget } from './peer-event-target.js'
import { assertPeerClassUnchanged } from './same-class.js'
import {
  awaitEarlyServiceStart,
  earlyStartRosterSizeThreshold,
  maybeStartServiceBeforeLoadingRoster
} from './early-start.js'
import { listSandboxWarnings } from '../operator/status/upgrade-warnings.js'

/**
 * A control client that stops the peer keeps its request open until the process exits. If the process is still alive this long after the
 * peer has stopped, the peer ends such requests itself.
 */
const releaseClientsAfterMs = 10_000
/**
 * How long a stopping peer waits at most for a newly upgraded program that may still be migrating its data. The wait is limited because
 * systemd kills the peer after ten minutes, and the program also needs time to save its data.
 */
const firstStartWaitMsMax = 300_000
const lowCallsPerSecond = 100
/**
 * How long callers with a token wait at most for the newest trust documents after a start. The wait is limited, so that a peer without
 * neighbours still serves.
 */
const catchUpMsMax = 3000

/**
 * Opens a data directory and creates a peer with it. The peer starts to work only when `start` is called.
 *
 * @throws InstarError DataDirectoryInUse, DataDirectoryDamaged, JournalDamaged, StateDamaged, BadConfig, BadTicket, WrongNetwork, BadInput,
 * OtherRelease
 */
export async function createPeer(options: PeerOptions): Promise<Peer> {
  assertKnownOptions(options)
  enableBufferGc()
  try {
    return await assemblePeer(options)
  } catch (thrown) {
    throw await toPeerStartError(options.dataDirectory, thrown)
  }
}

/** Checks options as `createPeer` does, but writes nothing, and needs no `drivers`. @throws InstarError BadConfig, BadTicket, WrongNetwork, BadInput */
export async function assertValidPeerOptions(options: PeerOptions): Promise<void> {
  assertKnownOptions(options)
  await resolvePeerConfig(options, (await readGenesisSeed(options.dataDirectory))?.network)
}

async function assemblePeer(options: PeerOptions): Promise<Peer> {
  const faults = parseFaults(options.faults ?? process.env['INSTAR_FAULTS'])
  await assertSupportedDataFormat(options.dataDirectory)
  await assertNotRestoring(options.dataDirectory)
  assertNotOverwrittenByOlderCopy(dataPaths(options.dataDirectory).state)
  const seed = await readGenesisSeed(options.dataDirectory)
  const config = await resolvePeerConfig(options, seed?.network)
  const programDriver = await loadProgramDriverIfNeeded(options, config.allowPrograms)
  const signer = options.onlineKeys === undefined ? undefined : await openOnlineSigner(options.onlineKeys)
  const directory = await openDataDirectory(options.dataDirectory)
  try {
    const keys = listSigningKeyFolders(directory.paths.root, options.onlineKeys?.directory)
    const found =
      config.className === noServiceClassName
        ? {}
        : await detectSandbox(directory.paths, config.sandbox, keys, listInstallationPaths())
    const journal = await Journal.open(directory.paths.journal)
    const log = options.log ?? openLog(directory.paths.log, undefined, options.onLog)
    try {
      await assertPeerClassUnchanged(config, directory, journal, log)
      await config.save()
    } catch (thrown) {
      await journal.close()
      throw thrown
    }
    const stopping = new AbortController()
    const { signal } = stopping
    return new Peer(
      await createPeerComponents({
        ...found,
        keys,
        options,
        config,
        programDriver,
        seed,
        directory,
        journal,
        faults,
        signer,
        log,
        signal
      }),
      stopping
    )
  } catch (thrown) {
    await directory.close()
    throw thrown
  }
}

async function loadProgramDriverIfNeeded(options: PeerOptions, allowsPrograms: boolean) {
  const paths = dataPaths(options.dataDirectory)
  if (!allowsPrograms && !holdsProgram(paths)) return undefined
  assertDriverPresent(options, paths)
  const driver = await maybeLoadProgramDriver(options)
  if (driver === undefined) throw createMissingDriverError('This peer has the setting allowPrograms')
  return driver
}

/** A peer of the network: a long-running process that supervises one service and keeps it at the network's version. */
export class Peer extends PeerEventTarget {
  readonly peerId: string
  readonly #parts: PeerComponents
  readonly #stopping: AbortController
  readonly #stopped = Promise.withResolvers<undefined>()
  /** Resolves when this peer has fetched the trust documents of a member, or knows no member to ask. */
  readonly #caughtUp = Promise.withResolvers<undefined>()
  /** Resolves when the peer has stopped for any reason. Rejects if it stopped because of an error. */
  readonly stopped: Promise<void> = this.#stopped.promise
  #http: RunningListener | undefined
  #starting: Promise<void> | undefined
  #ending: Promise<void> | undefined
  #wantsRestart = false
  #hasListeners = false

  /** @param stopping - the controller that aborts `parts.signal` when the peer stops */
  constructor(parts: PeerComponents, stopping: AbortController) {
    super(parts)
    this.peerId = parts.overlay.peerId
    this.#parts = parts
    this.#stopping = stopping
    parts.events.on('stopRequested', () => void this.stop())
    parts.events.on('restartRequested', () => {
      if (this.#ending !== undefined) return
      // Ignore the error here, because the promise `stopped` reports it.
      this.stop().catch(() => undefined)
      this.#wantsRestart = true
    })
  }

  /** Whether the peer has stopped only so that another release of Instar can start. */
  get wantsRestart(): boolean {
    return this.#wantsRestart
  }

  /** Connects to the network and starts the control API. @throws InstarError, for example `Stopped` if `stop` was called in the meantime */
  async start(): Promise<void> {
    try {
      this.#starting = this.#startParts()
      await this.#starting
      await this.#parts.updater.start()
    } catch (thrown) {
      await this.stop().catch(() => undefined)
      throw await toPeerStartError(this.#parts.directory.paths.root, thrown)
    }
  }

  /** Terminates the calls in progress, leaves the network and closes all files. Calling it again is safe. */
  stop(): Promise<void> {
    this.#wantsRestart = false
    this.#ending ??= this.#stopParts()
      // A control client that has requested the stop waits for this process to exit. If the process keeps running, end the client's open
      // request after a delay, so that the client does not wait for ever.
      .finally(() => setTimeout(() => this.#parts.server.release(), releaseClientsAfterMs).unref())
      .then(
        () => this.#stopped.resolve(undefined),
        (thrown: unknown) => {
          this.#stopped.reject(thrown)
          throw thrown
        }
      )
    return this.#ending
  }

  /**
   * Returns a typed stub for this peer's own service. In calls through the stub, `ctx.caller` is this peer. Calls are retried until their
   * deadline, also while the peer joins or switches. A command runs only once (§12). When the peer stops, all `watch` subscriptions end
   * without an error.
   */
  object<C extends Contract>(contract: C, options: OwnObjectOptions = {}): ClientOf<C> {
    return createOwnServiceStub(this.#parts, contract, options)
  }

  addresses(): readonly string[] {
    return this.#parts.overlay.addresses()
  }

  /** Returns the URL of the metrics for Prometheus. Undefined if the peer serves no metrics. */
  metricsUrl(): string | undefined {
    return this.#parts.metricsServer?.url
  }

  /** Returns the URL at which the service is called over HTTP. Undefined if the peer has no listener. */
  httpUrl(): string | undefined {
    return this.#http?.url
  }

  /** Returns the address at which the program is called over TCP, as `tcp://host:port`. Undefined if the peer has no listener. */
  tcpUrl(): string | undefined {
    return this.#parts.tcpListener?.url
  }

  /** Whether the peer is downloading a bundle or switching to another version. */
  isInstalling(): boolean {
    const { exchange, engine } = this.#parts
    return (
      exchange.progress().size > 0 || [...engine.state.versions.values()].some(({ phase }) => isSwitchingPhase(phase))
    )
  }

  /** Whether the peer knows many members and gets few calls, so that most of its work is processing their announcements. */
  isMostlyGossiping(): boolean {
    const { roster, callsPerSecond } = this.#parts.engine.state
    return roster.size > earlyStartRosterSizeThreshold && callsPerSecond < lowCallsPerSecond
  }

  /**
   * Returns warnings about obsolete settings, a missing sandbox and public listeners. Settings that were saved at an earlier start cause
   * warnings too.
   */
  warnings(): string[] {
    const { config, serviceConfig, whyNoSandbox, signer } = this.#parts
    const listeners = [
      ...(config.public ? ['--public'] : config.http?.public === true ? ['--http-public'] : []),
      ...(config.tcp?.public === true ? ['--tcp-public'] : []),
      ...serviceConfig
        .endpointBindings()
        .flatMap(({ name, isPublic }) => (isPublic ? `--public for the ${name.replace('.', ' ')}` : []))
    ].map(
      name =>
        `With ${name}, anyone who reaches the port can call the service, and the service sees every caller as local (127.0.0.1, or a private address in a container). Make sure that the service requires a password from local callers.`
    )
    const keys =
      'With selfUpdate and --online-keys, the authors can publish code that reads these keys. Update this peer by hand instead: --set selfUpdate=false.'
    return [
      ...config.warnings,
      ...listSandboxWarnings(whyNoSandbox),
      ...listeners,
      ...(config.selfUpdate && signer !== undefined ? [keys] : [])
    ]
  }

  async #startParts(): Promise<void> {
    const parts = this.#parts
    const { config, seed, directory, log, overlay, engine, trust, admission, renewal, sync, bundles, rpc } = parts
    const { paths } = directory
    const { network } = config
    // First kill host processes left over from an earlier run, because they may hold the lock on the state.
    await killOrphanedHosts(paths.hosts, isHostCommand, log)
    await parts.programs.start()
    await mkdir(paths.state, { recursive: true, mode: 0o700 })
    await removeDirectory(paths.scratch)
    await mkdir(paths.scratch, { mode: 0o700 })
    await directory.audit.append({
      event: 'started',
      epoch: directory.bootEpoch,
      network,
      peer: overlay.peerId,
      instar: instarVersion
    })
    await bundles.start()
    for (const { manifest, files, id } of seed?.bundles ?? []) if (!bundles.has(id)) await bundles.put(manifest, files)
    await trust.start()
    await admission.start()
    const seeded = seed === undefined ? undefined : selectGenesisCertificate(seed, config.className)
    if (seeded !== undefined) await admission.receiveCertificate(seeded)
    if (config.invitation !== undefined) await admission.redeemInvitation(config.invitation)
    await parts.liveness.start()
    await sync.start()
    await parts.exchange.start()
    await parts.lookup.start()
    await rpc.start()
    await parts.memberCalls.start()
    this.#followNeighbours()
    await parts.dataWatch.start()
    if (parts.querySample?.strangers().length) engine.input({ fact: 'querySampled' })
    await this.#startCoreWithRoster()
    parts.outages.start()
    this.startEvents()
    sync.onSynced((peer, isNewcomer) => {
      // Report the sync only after the neighbours' certificates have been checked against the new trust documents. A new peer then picks
      // its initial version from these neighbours' announcements (R21).
      void admission.waitForRechecks().then(() => engine.input({ fact: 'synced', peer, isNewcomer }))
      renewal?.markCaughtUp()
      // A stranger could withhold a revocation.
      if (parts.announcements.namedPeers.has(peer) || parts.announcements.isAdmitted(peer))
        this.#caughtUp.resolve(undefined)
    })
    if (config.bootstrap.length === 0 && engine.state.roster.size === 0) this.#caughtUp.resolve(undefined)
    this.#assertNotStopped()
    this.#maybeHoldTokens()
    await overlay.start()
    renewal?.start()
    // A peer normally syncs with its neighbours before it renews the signatures of trust documents. The first peer of a network has no
    // neighbours, so let it renew them immediately.
    if (config.bootstrap.length === 0 && overlay.knownPeers(1).length === 0) renewal?.markCaughtUp()
    await this.#maybeStartListeners()
    for (const warning of this.warnings()) log.warn(warning)
    if (parts.server.path === undefined) await parts.server.start()
    await parts.metricsServer?.start()
    await parts.notifier?.start()
    this.#assertNotStopped()
    log.info(
      { peer: overlay.peerId, network, addresses: overlay.addresses(), epoch: directory.bootEpoch },
      'the peer has started'
    )
  }

  /**
   * Starts the core and loads the roster. In a large network, the service already serves calls while the roster loads. Components that read
   * the roster must therefore be started after this method.
   */
  async #startCoreWithRoster(): Promise<void> {
    const parts = this.#parts
    if (!(await parts.directory.store.hasMoreAnnouncementsThan(earlyStartRosterSizeThreshold))) {
      await this.#loadRoster()
      return this.#startCore({ isLoadingRoster: false })
    }
    await this.#startCore({ isLoadingRoster: true })
    // Open the control socket before the slow load. Otherwise an `instar` command would report that no peer is running.
    await parts.server.start(this.#starting)
    await Promise.all([this.#fetchDocuments(), this.#maybeServeEarly()])
    await this.#loadRoster()
    parts.engine.input({ fact: 'rosterLoaded' })
    parts.host.membersChanged()
    await parts.engine.settled()
  }

  async #maybeServeEarly(): Promise<void> {
    if (!(await maybeStartServiceBeforeLoadingRoster(this.#parts))) return
    this.#maybeHoldTokens()
    await this.#maybeStartListeners()
    await awaitEarlyServiceStart(this.#parts)
  }

  async #fetchDocuments(): Promise<void> {
    const { config, directory, trust, admission, log, signal } = this.#parts
    const [{ identity, store }, { network, bootstrap }] = [directory, config]
    const onFetched = (): void => this.#caughtUp.resolve(undefined)
    await fetchDocumentsBeforeStart(
      { identity, store, network, bootstrap, trust, admission, log, onFetched },
      signalWithTimeout(signal, catchUpMsMax)
    )
    // New revocations start a check of the roster, which must not run while the roster loads.
    await admission.waitForRechecks()
  }

  /** Call it before the first port opens. A token may have been revoked while this peer was down. */
  #maybeHoldTokens(): void {
    if (!this.#hasListeners) this.#parts.access.holdTokensUntil(waitAtMost(catchUpMsMax, this.#caughtUp.promise))
  }

  async #loadRoster(): Promise<void> {
    const { announcements, history, details, signal } = this.#parts
    await announcements.start(signal)
    this.#assertNotStopped()
    await history.start()
    await details.start()
  }

  async #maybeStartListeners(): Promise<void> {
    if (this.#hasListeners) return
    this.#hasListeners = true
    const { startHttp, tcpListener, endpoints } = this.#parts
    this.#http = await startHttp()
    await tcpListener?.start()
    endpoints.mainUrls = [this.httpUrl(), this.tcpUrl()].filter(url => url !== undefined)
    endpoints.versionUrls = this.#http?.versionUrls ?? []
  }

  #followNeighbours(): void {
    const { overlay, engine, sync, rpc, events } = this.#parts
    // Report a neighbour to the core only after syncing with it. A peer that was disconnected has an outdated view until that sync: it
    // considers all other peers unreachable, and it may have missed a halt.
    const synced = new Set<string>()
    const report = (): void => {
      if (!this.#stopping.signal.aborted) engine.input({ fact: 'neighbours', peers: [...synced] })
    }
    report()
    sync.onSynced(peer => {
      if (synced.has(peer) || !overlay.neighbours().has(peer)) return
      synced.add(peer)
      report()
    })
    overlay.on('left', peer => {
      synced.delete(peer)
      report()
    })
    overlay.on('neighbour', () => events.emit('statusChanged'))
    // Update the hello message when a neighbour connects or changes its address. This peer sends that message first on each connection, and
    // clients learn the addresses of other peers only from it.
    overlay.on('neighbour', () => rpc.addressesChanged())
    overlay.on('moved', () => rpc.addressesChanged())
    // The hello message also tells clients which peers are members. A new neighbour is known to be a member only once its certificate has
    // arrived, which is later than its address. So update the hello message again at that point.
    let members = ''
    events.on('announcement', ({ peer }) => {
      if (!overlay.neighbours().has(peer)) return
      const before = members
      members = overlay.admittedNeighbours().join()
      if (members !== before) rpc.addressesChanged()
    })
  }

  /** Starts the core, and passes it the journal and the version of the state on disk. @throws InstarError StateDamaged */
  async #startCore({ isLoadingRoster }: { readonly isLoadingRoster: boolean }): Promise<void> {
    const { config, directory, journal, log, engine, trust, bundles, stateTables } = this.#parts
    await stateTables.checkNewTables(this.#stopping.signal, 0)
    const found =
      config.className === noServiceClassName
        ? undefined
        : await loadStateVersion(directory.paths.state, stateTables.whole)
    const entries = toJournalEntries(journal.records, type =>
      log.warn({ type }, 'ignored a journal entry of another release')
    )
    engine.input({
      fact: 'start',
      epoch: directory.bootEpoch,
      entries,
      found,
      isLoadingRoster,
      bundles: bundles.list(),
      others: trust.otherDescriptors(),
      launch: await this.#parts.updater.loadLaunchState()
    })
    await engine.settled()
    engine.compact()
    await engine.settled()
    if (engine.state.damage !== undefined) throw new InstarError('StateDamaged', `${capitalise(engine.state.damage)}.`)
  }

  #assertNotStopped(): void {
    if (this.#stopping.signal.aborted) throw new InstarError('Stopped', 'The peer was stopped while it started.')
  }

  /**
   * Delays the peer's stop while a newly upgraded service may still be migrating its data. Stopping earlier could leave the data half
   * migrated (R25). The service keeps handling calls meanwhile.
   */
  async #awaitFirstStart(): Promise<void> {
    const { log, programs, engine } = this.#parts
    log.warn(`the peer stops later, because ${firstStartWaitReason.words}`)
    await programs.awaitFirstStart(AbortSignal.timeout(firstStartWaitMsMax)).catch(() => {
      log.warn('the peer stops within a first start, so its next start asks the operator to check the data')
      engine.input({ fact: 'firstStartEnded', version: engine.state.running, outcome: 'stopped' })
    })
    // Ignore a failed write to the journal. The journal then still says that the program may be migrating its data, which is the safe assumption.
    await engine.settled().catch(() => undefined)
  }

  async #stopParts(): Promise<void> {
    const parts = this.#parts
    if (mayBeMigratingData(parts.engine.state)) await this.#awaitFirstStart()
    parts.reporter.reportStopping()
    // Stop the parts in this order: first decisions, then calls, then the service, and the network last.
    this.#stopping.abort()
    // Wait for `start` to finish, so that it cannot start more components. Any error from `start` goes to the caller of `start`.
    await this.#starting?.catch(() => undefined)
    await parts.notifier?.stop()
    await Promise.all([
      parts.rpc.stop(),
      this.#http?.stop(),
      parts.tcpListener?.stop(),
      parts.endpoints.stop(),
      parts.memberCalls.drain()
    ])
    parts.health.stop()
    parts.outages.stop()
    parts.load.stop()
    await parts.stateRehearsals.stop()
    parts.spentHost.stop()
    await parts.driver.stop()
    await parts.programs.close()
    await parts.memberCalls.stop()
    await parts.dataWatch.stop()
    await parts.privateRoutes.stop()
    await parts.engine.stop()
    await parts.assetReleases.flush()
    await parts.server.stop()
    await parts.metricsServer?.stop()
    parts.liveness.stop()
    parts.headTopic.stop()
    await parts.renewal?.stop()
    await Promise.all([parts.details.stop(), parts.sync.stop()])
    await parts.exchange.stop()
    await parts.announcements.stop()
    await parts.admission.stop()
    await parts.overlay.stop()
    parts.reporter.close()
    await parts.history.stop()
    await parts.updater.stop()
    await parts.journal.close()
    // Ignore errors, so that the peer can stop even if the disk is full.
    await parts.directory.audit.append({ event: 'stopped', epoch: parts.directory.bootEpoch }).catch(() => undefined)
    parts.log.info({ peer: parts.overlay.peerId }, 'the peer has stopped')
    await parts.directory.close()
  }
}

/**
 * Returns the certificate with which the network's first peer runs the class `className`. Returns undefined if the network has several
 * classes and the operator has not chosen one.
 */
function selectGenesisCertificate(
  { certificates }: GenesisSeed,
  className: string | undefined
): Uint8Array | undefined {
  const [only] = certificates.size === 1 ? certificates.values() : []
  return className === undefined ? only : certificates.get(className)
}

function capitalise(sentence: string): string {
  return sentence.charAt(0).toUpperCase() + sentence.slice(1)
}
