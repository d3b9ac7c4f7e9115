// Real peers on loopback TCP, for tests of connections and trust. They track other peers' announcements, but run no upgrades and no host
// process.

import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createPeerState, step, type PeerAdmission, type Roster } from '@instar/core'
import {
  defaultPolicy,
  defaultTiming,
  omitUndefined,
  type Announcement,
  type AnnouncementContent
} from '@instar/formats'
import { pino } from 'pino'
import { AdmissionService } from '../src/admission/admission-service.js'
import { LivenessTracker } from '../src/liveness/liveness.js'
import { LookupService } from '../src/lookup/lookup-service.js'
import { AnnouncementService } from '../src/overlay/announcements.js'
import type { AnnouncementRates } from '../src/overlay/announcement-pace.js'
import { TrustUpdateTopic } from '../src/overlay/head-topic.js'
import type { connectionLimits, syncLimits } from '../src/overlay/limits.js'
import { Overlay } from '../src/overlay/overlay.js'
import { DuplicatePeerGuard } from '../src/overlay/duplicate-peer-guard.js'
import { RejectionCounter } from '../src/overlay/rejection-counter.js'
import { openDataDirectory, type DataDirectory } from '../src/store/data-directory.js'
import { syncProtocol } from '../src/sync/messages.js'
import { SyncService } from '../src/sync/sync.js'
import type { TrustChangeEvent } from '../src/trust/trust-change-reporter.js'
import { TrustService } from '../src/trust/trust-service.js'
import { certifiedAdmission } from '../../core/test/claims.js'

export interface TestPeer {
  readonly directory: DataDirectory
  readonly overlay: Overlay
  readonly announcements: AnnouncementService
  readonly run: DuplicatePeerGuard
  readonly trust: TrustService
  readonly sync: SyncService
  readonly heads: TrustUpdateTopic
  readonly facts: TrustChangeEvent[]
  /** Descriptions of the data that the peer could not read, because a newer release of Instar wrote it. */
  readonly unreadable: readonly string[]
  readonly statements: Map<string, Announcement>
  /** For each peer that has sent an announcement: whether it is admitted now, and why. */
  readonly admissions: Map<string, PeerAdmission>
  readonly admission: AdmissionService
  readonly refusals: RejectionCounter
  readonly id: string
  readonly address: string
  readonly roster: Roster
  /** Returns the versions whose descriptors were reported, in the order of the reports. */
  versions(): number[]
  stop(): Promise<void>
}

export interface TestPeerInit {
  readonly network: string
  readonly documents?: readonly Uint8Array[]
  readonly bootstrap?: readonly string[]
  readonly root?: string
  readonly rates?: Partial<AnnouncementRates>
  readonly lostAfterMs?: number
  readonly syncEveryMs?: number
  readonly syncRandom?: () => number
  readonly messageTimeoutMs?: number
  readonly listen?: string
  readonly announce?: readonly string[]
  /** Runs before a gossip message makes a peer fetch documents. Returning false skips the fetch. */
  readonly canPull?: () => boolean
  readonly now?: () => number
  readonly sameMachine?: boolean
  readonly connections?: Partial<typeof connectionLimits>
  readonly syncLimits?: Partial<typeof syncLimits>
  /** If true, the trust documents decide which peers are admitted. Otherwise all peers are. */
  readonly judges?: boolean
  /** Selects peers whose admission is checked against the trust documents even if `judges` is not set. */
  readonly isStranger?: (peer: string) => boolean
  readonly namedPeers?: ReadonlySet<string>
  /** If true, the peer still has to choose its first version from the announcements of other peers. */
  readonly isJoining?: boolean
}

const stops: (() => Promise<unknown>)[] = []

/** Stops all peers and removes their data. Call it in `afterEach`. */
export async function stopPeers(): Promise<void> {
  await Promise.all(stops.splice(0).map(stop => stop()))
}

export async function temporaryDirectory(): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), 'instar-peers-'))
  stops.push(() => rm(path, { recursive: true, force: true, maxRetries: 5 }))
  return path
}

export async function startPeer(init: TestPeerInit): Promise<TestPeer> {
  const { network } = init
  const log = pino({ level: process.env['TEST_LOG'] ?? 'silent' })
  const root = init.root ?? (await temporaryDirectory())
  const directory = await openDataDirectory(root)
  const { identity, bootEpoch, store, audit } = directory
  const startedMs = (init.now ?? Date.now)()
  const run = await DuplicatePeerGuard.open({
    store,
    log,
    id: randomBytes(8).toString('hex'),
    startedMs: () => startedMs
  })
  const facts: TrustChangeEvent[] = []
  const statements = new Map<string, Announcement>()
  const refusals = new RejectionCounter({ log })
  const overlay = await Overlay.open({
    ...omitUndefined({ sameMachine: init.sameMachine, connections: init.connections }),
    refusals,
    identity,
    network,
    listen: [init.listen ?? '/ip4/127.0.0.1/tcp/0'],
    ...omitUndefined({ announce: init.announce }),
    bootstrap: init.bootstrap ?? [],
    peerProtocol: syncProtocol,
    pings: false,
    store,
    log
  })
  const unreadable: string[] = []
  const onUnreadable = (what: string) => void unreadable.push(what)
  const trust = new TrustService({
    onUnreadable,
    network,
    ...omitUndefined({ documents: init.documents }),
    store,
    audit,
    ...omitUndefined({ now: init.now }),
    log,
    onFact: fact => facts.push(fact)
  })
  const admissions = new Map<string, PeerAdmission>()
  const admission = new AdmissionService({
    identity: directory.identity,
    peer: overlay.peerId,
    network,
    trust,
    store,
    now: init.now ?? Date.now,
    log
  })
  const state = createPeerState({
    peer: overlay.peerId,
    className: undefined,
    groups: [],
    labels: {},
    instar: '0.0.0',
    namedPeers: (init.isJoining === true ? init.namedPeers : undefined) ?? new Set(),
    timing: defaultTiming,
    policy: defaultPolicy,
    archive: false,
    alone: init.isJoining !== true
  })
  const announcements = new AnnouncementService({
    onUnreadable,
    overlay,
    identity,
    network,
    bootEpoch,
    keepEpoch: epoch => directory.keepEpoch(epoch),
    run,
    onAnswer: () => sync.startFastSync(),
    store,
    ...omitUndefined({ rates: init.rates }),
    log,
    judge: announcer =>
      init.judges === true || init.isStranger?.(announcer.peer) === true
        ? admission.evaluateAdmission(announcer)
        : certifiedAdmission,
    namedPeers: init.namedPeers ?? new Set(),
    ownCertificate: () => admission.ownCertificate()?.text,
    monoMs: () => performance.now(),
    engine: {
      state,
      input(fact) {
        step(state, { ...fact, now: { wallMs: Date.now(), monoMs: performance.now() } })
        if (fact.fact === 'announcement') admissions.set(fact.announcement.peer, fact.admission)
        if (fact.fact === 'admissions') fact.admissions.forEach((judged, peer) => admissions.set(peer, judged))
      }
    },
    onAnnouncement: statement => {
      statements.set(statement.peer, statement)
      admission.handleAnnouncement(statement)
    }
  })
  // The default `lostAfterMs` is long, because many tests make up members that do not run. A roll call would mark those as silent.
  const liveness = new LivenessTracker({ overlay, announcements, lostAfterMs: init.lostAfterMs ?? 3_600_000, log })
  const sync = new SyncService({
    liveness,
    onUnreadable,
    overlay,
    network,
    trust,
    announcements,
    certificates: admission,
    ...omitUndefined({
      everyMs: init.syncEveryMs,
      random: init.syncRandom,
      limits: { ...init.syncLimits, ...omitUndefined({ messageMs: init.messageTimeoutMs }) }
    }),
    refusals,
    ...omitUndefined({ now: init.now }),
    log
  })
  admission.setCallbacks({
    epoch: () => announcements.ownEpoch(),
    onChange: () => announcements.recheckAdmissions(),
    onOwnChange: () => announcements.certificateChanged(),
    reach: async peer => {
      await sync.pullFrom(peer)
    }
  })
  const heads = new TrustUpdateTopic({
    overlay,
    network,
    trust,
    async pullFrom(peer) {
      if (init.canPull?.() === false) throw new Error('not now')
      await sync.pullOnClaim(peer)
    },
    log
  })
  let stopped: Promise<void> | undefined
  const stopOnce = async () => {
    heads.stop()
    liveness.stop()
    await announcements.stop()
    await admission.stop()
    await sync.stop()
    await overlay.stop()
    await directory.close()
  }
  const stop = () => (stopped ??= stopOnce())
  // Stop the peers before their directories are removed.
  stops.unshift(stop)
  try {
    await trust.start()
    await admission.start()
    await announcements.start()
    await liveness.start()
    await sync.start()
    await new LookupService({
      overlay,
      announcements,
      roster: () => state.roster,
      certificates: admission,
      log
    }).start()
    await overlay.start()
  } catch (thrown) {
    await stop()
    throw thrown
  }
  return {
    directory,
    overlay,
    announcements,
    run,
    trust,
    sync,
    roster: state.roster,
    heads,
    facts,
    unreadable,
    statements,
    admissions,
    admission,
    refusals,
    id: overlay.peerId,
    address: overlay.addresses()[0] ?? '',
    versions: () => facts.flatMap(fact => (fact.fact === 'versionTrusted' ? [fact.descriptor.version] : [])),
    stop
  }
}

export function createAnnouncementContent(
  version: number,
  more: Partial<AnnouncementContent> = {}
): AnnouncementContent {
  return {
    class: 'IntSet',
    groups: [],
    running: { version, chainId: '0'.repeat(16) },
    floor: version,
    served: [version, version],
    versions: [],
    newest: version,
    instar: '0.0.0',
    ...more
  }
}

/**
 * Waits until the condition is true, by checking it regularly. Use this only if there is no event to wait for.
 * The default limit is shorter than the interval of periodic syncs, which would hide a lost message.
 */
export async function until(condition: () => boolean, what: string, timeoutMs = 50_000): Promise<void> {
  const deadline = Date.now() + timeoutMs
  while (!condition()) {
    if (Date.now() > deadline) throw new Error(`not in ${timeoutMs} ms: ${what}`)
    await new Promise(resolve => setTimeout(resolve, 10))
  }
}
