import { mkdir } from 'node:fs/promises'
import { InstarError } from '@instar/core'
import { removeDirectory } from '@instar/simulator-runtime/host'
import { toEntries } from '../engine/engine.js'
import { parseFaults } from '../engine/faults.js'
import { isHostCommand } from '../host/fork-host.js'
import { endOrphans } from '../host/host-record.js'
import { readStateVersion } from '../host/state-version.js'
import { readGenesisSeed, type GenesisSeed } from '../seed/genesis-seed.js'
import { openDataDirectory } from '../store/data-directory.js'
import { openJournal } from '../store/journal.js'
import { instarVersion } from '../version.js'
import { openOnlineSigner } from '../trust/online-signer.js'
import { openLog } from './log.js'
import { settleConfig, type PeerOptions } from './options.js'
import type { PartsInit } from './foundation.js'
import type { RunningHttp } from './http-parts.js'
import { createParts } from './parts.js'

/** If the process is still alive this long after the peer has stopped, clients waiting for its exit get their response anyway. */
const releaseMs = 10_000

/**
 * A peer of the network. It is a process that runs for a long time, supervises one service, and keeps the service at the network's version.
 */
export interface Peer {
  readonly peerId: string
  /** Connects to the network and starts the control API. @throws InstarError, for example `Stopped` if `stop` was called in the meantime */
  start(): Promise<void>
  /** Ends running calls, leaves the network and closes all files. Can be called twice. */
  stop(): Promise<void>
  /** Resolves when the peer has stopped for any reason. Rejects if it stopped because of an error. */
  readonly stopped: Promise<void>
  addresses(): readonly string[]
  /** Returns the URL of the metrics for Prometheus. Undefined if the peer serves no metrics. */
  metricsUrl(): string | undefined
  /** Returns the URL at which the service is called over HTTP. Undefined if the peer has no listener. */
  httpUrl(): string | undefined
}

/**
 * Opens a data directory and creates a peer with it. The peer starts to work only when `start` is called.
 *
 * @throws InstarError DataDirectoryInUse, DataDirectoryDamaged, JournalDamaged, StateDamaged, BadConfig, BadTicket, WrongNetwork, BadInput
 */
export async function createPeer(options: PeerOptions): Promise<Peer> {
  const faults = parseFaults(options.faults ?? process.env['INSTAR_FAULTS'])
  const seed = await readGenesisSeed(options.dataDirectory)
  const config = await settleConfig(options, seed?.network)
  const signer = options.onlineKeys === undefined ? undefined : await openOnlineSigner(options.onlineKeys)
  const directory = await openDataDirectory(options.dataDirectory)
  try {
    await config.save()
    const journal = await openJournal(directory.paths.journal)
    return await runnable({ options, config, seed, directory, journal, faults, signer })
  } catch (thrown) {
    await directory.close()
    throw thrown
  }
}

/** Creates the parts of the peer. `start` and `stop` start and stop them in the right order. */
async function runnable(init: Omit<PartsInit, 'log' | 'signal' | 'stop'>): Promise<Peer> {
  const { seed, directory, journal } = init
  const { paths } = directory
  const { network } = init.config
  const log = init.options.log ?? openLog(paths.log)
  const stopping = new AbortController()
  const stopped = Promise.withResolvers<undefined>()
  const parts = await createParts({ ...init, log, signal: stopping.signal, stop: () => void peer.stop() })
  const {
    overlay,
    engine,
    trust,
    admission,
    renewal,
    announcements,
    sync,
    headTopic,
    bundles,
    exchange,
    health,
    load,
    host,
    rpc,
    control,
    server,
    metricsServer,
    stateRehearsals,
    spentHost,
    stateTables
  } = parts
  let http: RunningHttp | undefined

  async function start(): Promise<void> {
    // First kill host processes left over from an earlier run, because they may hold the lock on the state.
    await endOrphans(paths.hosts, isHostCommand, log)
    await parts.launcher.endLeftOvers()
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
    const seeded = seed === undefined ? undefined : firstCertificate(seed, init.config.className)
    if (seeded !== undefined) await admission.offer(seeded)
    if (init.config.invitation !== undefined) await admission.accept(init.config.invitation)
    await announcements.start()
    await sync.start()
    await exchange.start()
    await rpc.start()
    await stateTables.look(stopping.signal, 0)
    const found = await readStateVersion(paths.state, stateTables.whole)
    const entries = toEntries(journal.records, type =>
      log.warn({ type }, 'a journal entry of another release is left out')
    )
    engine.input({
      fact: 'start',
      epoch: directory.bootEpoch,
      entries,
      found,
      bundles: bundles.list(),
      others: trust.otherDescriptors()
    })
    await engine.settled()
    engine.compact()
    await engine.settled()
    if (engine.state.damage !== undefined) throw new InstarError('StateDamaged', `${capitalised(engine.state.damage)}.`)
    sync.onSynced(peer => {
      // A new peer picks its initial version based on its neighbours, so it must first check their certificates against the new trust
      // documents (R21).
      void admission.settled().then(() => engine.input({ fact: 'synced', peer }))
      renewal?.caughtUp()
    })
    // Clients learn peer addresses only from the hello message, so resend the hello whenever this peer gains a neighbour.
    overlay.on('neighbour', () => rpc.addressesChanged())
    assertGoesOn()
    await overlay.start()
    renewal?.start()
    // The first peer of a network has no neighbour to catch up with, so it can sign new trust documents immediately.
    if (init.config.bootstrap.length === 0 && overlay.knownPeers(1).length === 0) renewal?.caughtUp()
    await parts.tokens.start()
    http = await parts.startHttp()
    await server.start()
    await metricsServer?.start()
    assertGoesOn()
    log.info(
      { peer: overlay.peerId, network, addresses: overlay.addresses(), epoch: directory.bootEpoch },
      'the peer has started'
    )
  }

  function assertGoesOn(): void {
    if (stopping.signal.aborted) throw new InstarError('Stopped', 'The peer was stopped while it started.')
  }

  let starting: Promise<void> | undefined
  let ending: Promise<void> | undefined
  async function end(): Promise<void> {
    control.stopping()
    // Stop the parts in this order: first decisions, then calls, then the service, and the network last.
    stopping.abort()
    // Wait for `start` to finish, so that it cannot start more components. Any error from `start` goes to the caller of `start`.
    await starting?.catch(() => undefined)
    await Promise.all([rpc.stop(), http?.stop()])
    health.stop()
    load.stop()
    await stateRehearsals.stop()
    spentHost.stop()
    await host.stop()
    await parts.programs.close()
    await parts.launcher.killAll()
    await engine.stop()
    await server.stop()
    await metricsServer?.stop()
    headTopic.stop()
    await renewal?.stop()
    await sync.stop()
    await exchange.stop()
    await announcements.stop()
    await admission.stop()
    await overlay.stop()
    await control.close()
    await journal.close()
    // Ignore errors, so that the peer can stop even if the disk is full.
    await directory.audit.append({ event: 'stopped', epoch: directory.bootEpoch }).catch(() => undefined)
    log.info({ peer: overlay.peerId }, 'the peer has stopped')
    await directory.close()
  }

  const peer: Peer = {
    peerId: overlay.peerId,
    addresses: () => overlay.addresses(),
    metricsUrl: () => metricsServer?.url,
    httpUrl: () => http?.url,
    stopped: stopped.promise,
    async start() {
      try {
        starting = start()
        await starting
      } catch (thrown) {
        await this.stop().catch(() => undefined)
        throw thrown
      }
    },
    stop() {
      ending ??= end()
        // Clients that requested the stop wait for this process to exit. If the process outlives the peer, release those clients after a
        // delay.
        .finally(() => setTimeout(() => server.release(), releaseMs).unref())
        .then(
          () => stopped.resolve(undefined),
          (thrown: unknown) => {
            stopped.reject(thrown)
            throw thrown
          }
        )
      return ending
    }
  }
  return peer
}

/**
 * Returns the certificate of the network's first peer. Undefined if the network has several classes and the operator has not chosen one.
 */
function firstCertificate({ certificates }: GenesisSeed, className: string | undefined): Uint8Array | undefined {
  const [only] = certificates.size === 1 ? certificates.values() : []
  return className === undefined ? only : certificates.get(className)
}

function capitalised(sentence: string): string {
  return sentence.charAt(0).toUpperCase() + sentence.slice(1)
}
