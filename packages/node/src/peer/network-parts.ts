import { randomBytes } from 'node:crypto'
import { isAdmittedPeer, isLive, type RosterEntry } from '@instar/core'
import { omitUndefined } from '@instar/formats'
import {
  AdmissionService,
  AnnouncementService,
  ClockSkewDetector,
  DuplicatePeerGuard,
  HistoryMismatchDetector,
  LivenessTracker,
  LookupService,
  pullDocumentsFromNeighbours,
  SyncCredentialManager,
  SyncService,
  TrustRenewal,
  TrustService,
  TrustUpdateTopic,
  UnreadableDataTracker
} from '@instar/network'
import { monoMs, sampleClocks, wallMs } from '../clock.js'
import { RollOutHistoryRecorder } from '../operator/roll-out/history.js'
import { MemberDetailsFetcher } from '../operator/status/member-details.js'
import type { PeerFoundation } from './foundation.js'

export type NetworkComponents = Awaited<ReturnType<typeof createNetworkComponents>>

/** Creates the components that track the network: trusted versions, admitted peers, and their announcements. */
export async function createNetworkComponents(foundation: PeerFoundation) {
  const { config, seed, directory, log, signer, events, refusals, overlay, engine, input } = foundation
  const { identity, store, audit } = directory
  const { network } = config

  const unreadable = new UnreadableDataTracker(monoMs)
  const onUnreadable = (what: string): void => {
    unreadable.record(what)
    events.emit('statusChanged')
  }
  const previousRelease = (): string | undefined => engine.state.update.launch.trial?.previous
  const trust = new TrustService({
    onUnreadable,
    previousRelease,
    network,
    ...omitUndefined({ documents: seed && [...seed.documents, seed.descriptor] }),
    store,
    audit,
    now: wallMs,
    log,
    onFact: input
  })

  // Ignore the validity dates of certificates here. Checking them would need the local clock, but the purpose of this code is to find out
  // whether that clock is wrong.
  const isCounted = (entry: RosterEntry | undefined): boolean => entry !== undefined && entry.admission.by !== 'nothing'
  const clocks = new ClockSkewDetector({ wallMs, monoMs, counts: peer => isCounted(engine.state.roster.get(peer)) })
  const countLivePeers = (): number => [...engine.state.roster.values()].filter(isCounted).filter(isLive).length
  const renewal =
    signer === undefined
      ? undefined
      : new TrustRenewal({
          trust,
          signer,
          audit,
          wallMs,
          monoMs,
          log,
          isClockWrong: () => clocks.shouldStopRenewal(countLivePeers),
          onChange: () => events.emit('statusChanged')
        })
  const isAdmitted = (peer: string): boolean => isAdmittedPeer(engine.state, peer, sampleClocks())
  const run = await DuplicatePeerGuard.open({
    store,
    log,
    // Correct this peer's start time only with the clocks of admitted neighbours. Otherwise a stranger could make the start look later.
    // That would matter, because other peers do not delay their upgrade for a peer that started long after they became ready.
    startedMs: () => wallMs() - monoMs() - (clocks.findClockDifference(isAdmitted)?.aheadMs ?? 0),
    id: randomBytes(8).toString('hex'),
    onChange: problem => {
      events.emit('statusChanged')
      if (problem !== undefined) events.emit('problem', problem)
    }
  })

  const admission = new AdmissionService({
    identity,
    peer: overlay.peerId,
    network,
    trust,
    store,
    now: wallMs,
    log
  })
  const announcements = new AnnouncementService({
    onUnreadable,
    overlay,
    identity,
    network,
    bootEpoch: directory.bootEpoch,
    keepEpoch: epoch => directory.keepEpoch(epoch),
    run,
    onAnswer: () => events.emit('copyAnswered'),
    store,
    now: wallMs,
    log,
    judge: announcer => admission.evaluateAdmission(announcer),
    namedPeers: engine.state.config.namedPeers,
    ownCertificate: () => admission.ownCertificate()?.text,
    engine,
    monoMs,
    onAnnouncement: statement => {
      admission.handleAnnouncement(statement)
      events.emit('announcement', statement)
    }
  })

  const credentials = new SyncCredentialManager({
    self: overlay.peerId,
    admission,
    announcements,
    wallMs,
    trusted: () => trust.state(),
    pass: foundation.options.visitor?.pass
  })
  overlay.privacy = credentials

  const liveness = new LivenessTracker({ overlay, announcements, lostAfterMs: config.timing.lostAfterMs, log })
  const sync = new SyncService({
    liveness,
    onUnreadable,
    overlay,
    network,
    trust,
    announcements,
    certificates: admission,
    credentials,
    onClock: (peer, theirMs) => clocks.recordTime(peer, theirMs),
    refusals,
    log
  })
  const lookup = new LookupService({
    overlay,
    roster: () => engine.state.roster,
    announcements,
    certificates: admission,
    log
  })
  const details = new MemberDetailsFetcher({
    engine,
    sync,
    credentials,
    store,
    log,
    onName: () => events.emit('statusChanged')
  })
  events.on('stateChanged', () => details.changed())
  trust.onChange(() => details.changed())
  function fetchDescriptors(): void {
    if (trust.missingDescriptors().length === 0 && !credentials.isPrivate()) return
    // Ignore the error, because this call fails only if the peer stops.
    pullDocumentsFromNeighbours({ overlay, sync }, foundation.signal).catch(() => undefined)
  }
  // When an update of Instar is committed, fetch the descriptors that only the new release of Instar can read. The peer has ignored those
  // descriptors while the update was on trial.
  let wasOnTrial = false
  events.on('stateChanged', () => {
    const isOnTrial = previousRelease() !== undefined
    if (wasOnTrial && !isOnTrial) fetchDescriptors()
    wasOnTrial = isOnTrial
  })
  // This circular dependency is unavoidable. The admission service filters announcements, but announcements and syncs also deliver the
  // certificates that the service checks.
  admission.setCallbacks({
    epoch: () => announcements.ownEpoch(),
    onChange: () => announcements.recheckAdmissions(),
    onLapseChange: lapsesAtMs => input({ fact: 'membership', lapsesAtMs }),
    onOwnChange: () => {
      announcements.certificateChanged()
      events.emit('certificateChanged')
      // Sync with the neighbours, because this peer has a new certificate. Until now, the neighbours have withheld the descriptors of
      // programs from this peer. Also, in a private network, neighbours accept a new certificate only through a sync.
      fetchDescriptors()
    },
    pickPageSource: () => pickPageSource(announcements),
    reach: async peer => {
      await sync.pullFrom(peer)
    }
  })
  events.on('copyAnswered', () => sync.startFastSync())

  const pullFrom = async (peer: string): Promise<void> => {
    await sync.pullOnClaim(peer)
  }
  const pullInBackground = (peer: string): void =>
    void pullFrom(peer).catch((thrown: unknown) => log.debug({ err: thrown, peer }, 'could not sync with a peer'))
  const histories = new HistoryMismatchDetector({
    log: () => engine.state.log,
    pullFrom: pullInBackground,
    now: monoMs
  })
  events.on('announcement', ({ peer, running, versions }) => {
    if (histories.hasMismatch([running, ...versions]) && overlay.connected().has(peer)) histories.noteMismatch(peer)
  })
  const headTopic = new TrustUpdateTopic({ overlay, network, trust, pullFrom, log })

  const history = new RollOutHistoryRecorder({
    path: directory.paths.history,
    state: () => engine.state,
    signersOf(version) {
      const { targets, named } = trust.state()
      return version === named.run.length ? (targets?.signatures.map(each => each.keyId) ?? []) : []
    },
    now: sampleClocks,
    log
  })
  events.on('stateChanged', () => history.changed())

  return {
    history,
    trust,
    clocks,
    renewal,
    run,
    admission,
    credentials,
    details,
    announcements,
    liveness,
    lookup,
    sync,
    pullInBackground,
    histories,
    headTopic,
    unreadable
  }
}

function pickPageSource(announcements: AnnouncementService): string | undefined {
  const sources = announcements
    .listAll()
    .map(each => each.statement)
    .filter(({ peer }) => announcements.isAdmitted(peer) && announcements.isLive(peer))
  return sources[Math.floor(Math.random() * sources.length)]?.peer
}
