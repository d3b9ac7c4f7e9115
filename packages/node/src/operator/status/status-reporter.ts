import { fullTextOf, omitUndefined } from '@instar/formats'
import type { EndpointListeners, PeerRpcService } from '@instar/gateway'
import type { ClassDriver, HostProcessStats } from '@instar/host'
import type { DataFolderMonitor } from '../../storage/data-folder-monitor.js'
import type { StateSizeMeter } from '../../storage/state-size.js'
import type { Driver, PluggedDriver, StateRehearsalProgress, SwitchStageDetail } from '@instar/driver'
import { snapshotStoreOf } from '@instar/driver/files'
import {
  type AdmissionService,
  type ClockSkewDetector,
  describeClockDifference,
  type DuplicatePeerGuard,
  type Overlay,
  type SyncCredentialManager,
  type TrustService,
  type UnreadableDataTracker
} from '@instar/network'
import type { AuditLog } from '@instar/network/store'
import { listSetAsideData } from '@instar/simulator-runtime/peer'
import type { Logger } from 'pino'
import { buildAdmissionStatus, findMissingAdmissionPageProblem, listAdmissionProblems } from './admission-status.js'
import { monoMs, sampleClocks, wallMs } from '../../clock.js'
import { findInstallationProblem } from '../../installation.js'
import type { ControlEvent } from '../schema/events.js'
import type { PeerStatus } from '../schema/status.js'
import type { Engine } from '../../engine/engine.js'
import type { PeerConfiguration } from '../settings/options.js'
import type { EffectRunner } from '../../engine/perform.js'
import type { StateRehearsalCoordinator } from '../../engine/state-rehearsals.js'
import { findPendingConfigProblem } from '../settings/config-control.js'
import type { ServiceConfigFile } from '../settings/config-file.js'
import { listFailingTimerProblems, listUnrunnableTimerProblems } from './timer-status.js'
import { ControlEventFeed } from './event-feed.js'
import { listExpiries, listExpiryProblems, listStaleTrustDocumentProblems } from './expiries.js'
import { HostStatsCache } from './host-stats-cache.js'
import { withMemberNames } from './known-peers.js'
import type { MemberDetailsFetcher } from './member-details.js'
import { describeStalledCalls, listDeadLetterProblems, listOutboxProblems } from './outbox-status.js'
import { buildPeerStatus, listVersionStatuses, type StatusSources } from './status.js'
import { buildTrustStatus, type TrustRenewalStatusSource } from './trust-status.js'
import { listSandboxWarnings, listSharedDatabaseWarnings, listUpgradeWarnings } from './upgrade-warnings.js'
import { explainDisplayedVersion, findInstarTooOldProblem } from './update-progress.js'
import { toProblemRecords } from '../schema/problem.js'

export interface StatusReporterInit {
  readonly config: PeerConfiguration
  readonly engine: Engine
  readonly trust: TrustService
  readonly admission: AdmissionService
  readonly credentials: SyncCredentialManager
  readonly details: MemberDetailsFetcher
  /** The status of trust document renewal. Undefined if this peer has no renewal keys. */
  readonly renewal: TrustRenewalStatusSource | undefined
  readonly audit: Pick<AuditLog, 'head' | 'problem'>
  readonly overlay: Overlay
  readonly run: Pick<DuplicatePeerGuard, 'describeProblem'>
  readonly unreadable: UnreadableDataTracker
  readonly clocks: ClockSkewDetector
  readonly host: Pick<ClassDriver, 'broken' | 'callCount' | 'serving'>
  readonly hostStats: () => Promise<HostProcessStats>
  readonly driver: Pick<Driver, 'lastServed' | 'serving'>
  readonly whyNoSandbox: string | undefined
  readonly endpoints: Pick<EndpointListeners, 'status' | 'problems'>
  readonly memberCalls: { readonly problem: string | undefined }
  readonly notifier?: { readonly problem: string | undefined } | undefined
  readonly rpc: PeerRpcService
  readonly performer: EffectRunner
  readonly stateRehearsals: StateRehearsalCoordinator
  readonly stateSize: StateSizeMeter
  readonly dataWatch: Pick<DataFolderMonitor, 'isDiskFull'>
  readonly stateDirectory: string
  readonly databasesDirectory: string
  readonly serviceConfig: Pick<ServiceConfigFile, 'values'>
  readonly programs: Pick<PluggedDriver, 'status' | 'listSetAside'>
  readonly log: Logger
}

/** Collects the status from all parts of the peer, and sends their events to the clients of the control API. */
export class StatusReporter {
  readonly #init: StatusReporterInit
  readonly #feed: ControlEventFeed
  readonly #hostStats: HostStatsCache
  readonly #pausesMs = new Map<number, number>()
  #stageDetail: SwitchStageDetail = {}

  constructor(init: StatusReporterInit) {
    const { engine, host, log } = init
    this.#init = init
    this.#feed = new ControlEventFeed({
      state: () => engine.state,
      status: () => this.status(),
      explain: progress => explainDisplayedVersion(engine.state, progress, sampleClocks()),
      wallMs,
      monoMs
    })
    this.#hostStats = new HostStatsCache({
      host: { stats: init.hostStats, callCount: () => host.callCount() },
      onUpdate: () => this.#feed.statusChanged(),
      now: monoMs,
      log
    })
  }

  status(): PeerStatus {
    const init = this.#init
    const { engine, trust, overlay, host, rpc, config } = init
    const { host: hostState } = engine.state
    const hostStats = this.#hostStats.stats
    // Omit the cached statistics if they came from an earlier host process.
    const isCurrent = hostStats !== undefined && hostState.status !== 'down' && hostStats.plan === hostState.plan?.plan
    const problem = engine.problem() ?? this.#findFullDiskProblem()
    const admission = buildAdmissionStatus(init.admission, trust.state(), engine.state, wallMs())
    const expiries = listExpiries(trust.state(), engine.state, init.admission.ownAdmission(), wallMs())
    const stateBytes = init.stateSize.bytes()
    const clock = init.clocks.findClockDifference()
    const isOwnOnly = init.credentials.hidesOthersProblems()
    const ownExpiries = expiries.filter(({ kind, name }) => kind === 'member' && name === overlay.peerId)
    const stalled = describeStalledCalls(hostStats?.outbox, rpc.waiting.list(), wallMs())
    const { unready, limits, warnings: programWarnings } = init.programs.status()
    const warnings = [
      ...stalled.warnings,
      ...(config.mdns && init.credentials.isPrivate() ? ['The setting mdns has no effect in a private network.'] : []),
      ...listSandboxWarnings(init.whyNoSandbox),
      ...listUpgradeWarnings(engine.state, init.driver.lastServed()?.meta.traces),
      ...programWarnings,
      ...listSharedDatabaseWarnings(init.serviceConfig.values)
    ]
    const installation = findInstallationProblem() ?? init.unreadable.describeProblem()
    const sources: StatusSources = {
      ...this.#versionSources(),
      network: config.network,
      isOwnOnly,
      isRefused: init.credentials.isRefusedByAll(),
      addresses: overlay.addresses(),
      reach: overlay.reachabilityStatus(),
      contacts: overlay.connectivity(),
      clock: { now: timeNow(), ...omitUndefined({ aheadMs: clock?.aheadMs, disagreeing: clock && [...clock.peers] }) },
      trust: buildTrustStatus(trust, init.renewal),
      admission,
      expiries,
      audit: init.audit.head(),
      host: {
        ...(isCurrent && omitUndefined({ pid: hostStats.pid, outbox: hostStats.outbox, timers: hostStats.timers })),
        ...(isCurrent && omitUndefined({ deadLetters: hostStats.deadLetters, conversions: hostStats.conversions })),
        ...(init.driver.serving && !host.serving && hostStats?.pid === undefined && { isIdle: true }),
        uptimeMs: hostStats?.uptimeMs ?? 0,
        heldCalls: hostStats?.held.calls ?? 0,
        ...omitUndefined({ stateBytes, unready, lastError: fullTextOf(hostState.lastError) })
      },
      endpoints: init.endpoints.status(),
      programLimits: config.allowPrograms ? limits : undefined,
      warnings: warnings.length === 0 ? undefined : warnings,
      setAside: this.#listSetAside(),
      callsPerVersion: rpc.received.countPerVersion(),
      problems: [
        ...toProblemRecords({
          audit: init.audit.problem,
          documentsRefused: trust.problem(),
          hostBroken: host.broken()?.message,
          storage: problem,
          renewal: init.renewal?.status().problem,
          clock: clock === undefined ? undefined : describeClockDifference(clock),
          duplicate: init.run.describeProblem(),
          unready,
          endpoint: init.endpoints.problems,
          memberCalls: init.memberCalls.problem,
          notify: init.notifier?.problem,
          outbox: listOutboxProblems(hostStats?.outbox),
          stalledCalls: stalled.problems,
          ...listDeadLetterProblems(hostStats?.deadLetters),
          unsigned: isOwnOnly ? [] : listStaleTrustDocumentProblems(trust.state(), engine.state),
          timers: listUnrunnableTimerProblems(engine),
          failingTimers: listFailingTimerProblems(hostStats?.failingTimers),
          oldConfig: findPendingConfigProblem(engine.state),
          admission: listAdmissionProblems(admission, engine.state, sampleClocks()),
          missingPage: findMissingAdmissionPageProblem(trust.state()),
          installation
        }),
        installation === undefined ? findInstarTooOldProblem(engine.state) : undefined,
        ...listExpiryProblems(isOwnOnly ? ownExpiries : expiries, wallMs())
      ].filter(each => each !== undefined),
      banned: overlay.banned(),
      callers: rpc.received
    }
    return withMemberNames(buildPeerStatus(engine.state, sources, sampleClocks()), init.details)
  }

  /** Returns only the `versions` field of the status. It does not count the other peers at each version, because that is slow in a large network. */
  ownVersions(): PeerStatus['versions'] {
    return listVersionStatuses(this.#init.engine.state, this.#versionSources(), sampleClocks())
  }

  #versionSources() {
    return {
      ...this.#stageDetail,
      fetches: this.#init.performer.fetches,
      pausesMs: this.#pausesMs,
      building: this.#hostStats.stats?.building ?? [],
      rehearsal: this.#init.stateRehearsals.underWay
    }
  }

  /**
   * Reports that the disk with a program's data is full. The peer may not notice this through a failed write, because the program writes
   * its own files. The operator must still be told: while the disk is full, a trial ignores the program's errors and lasts longer.
   */
  #findFullDiskProblem(): string | undefined {
    const { dataWatch, driver, stateDirectory } = this.#init
    if (!dataWatch.isDiskFull || driver.lastServed()?.plan.object.program === undefined) return undefined
    return `The disk that holds ${stateDirectory} is full. Free some space; the peer then continues by itself.`
  }

  #listSetAside(): PeerStatus['setAside'] {
    try {
      const { stateDirectory, databasesDirectory, programs } = this.#init
      const found = [stateDirectory, databasesDirectory].flatMap(each => listSetAsideData(snapshotStoreOf(each)))
      found.push(...programs.listSetAside())
      return found.length === 0 ? undefined : found
    } catch (error) {
      // Do not throw, because the operator needs the rest of the status especially when the disk fails.
      this.#init.log.warn({ err: error }, 'could not list the data that is set aside')
      return undefined
    }
  }

  subscribe(listener: (event: ControlEvent) => void): () => void {
    return this.#feed.subscribe(listener)
  }

  refreshHostStats(): void {
    this.#hostStats.wake()
  }

  changed(): void {
    this.#hostStats.wake()
    this.#feed.changed()
  }

  reportStage(version: number | undefined, detail: SwitchStageDetail): void {
    this.#stageDetail = detail
    const { transform } = detail
    if (transform === undefined || version === undefined) return
    const { done, total } = transform
    this.#feed.send({ type: 'stage', at: timeNow(), version, stage: 'transforming', ...omitUndefined({ done, total }) })
  }

  reportRehearsalProgress(version: number, { stage, done, total }: StateRehearsalProgress): void {
    this.#feed.send({ type: 'stage', at: timeNow(), version, stage, ...omitUndefined({ done, total }) })
  }

  recordPause(version: number | undefined, pauseMs: number): void {
    // Record how long calls were paused, but never overwrite a recorded pause with zero. Otherwise a later switch that pauses no calls
    // would hide the pause that a rollback has caused.
    if (version !== undefined && (pauseMs > 0 || !this.#pausesMs.has(version))) this.#pausesMs.set(version, pauseMs)
  }

  /** Reports a new problem to clients immediately. The problem also appears in the next status. */
  reportProblem(sentence: string): void {
    this.#feed.send({ type: 'problem', at: timeNow(), problem: sentence })
  }

  reportStopping(): void {
    this.#feed.send({ type: 'stopping', at: timeNow() })
  }

  close(): void {
    this.#hostStats.close()
    this.#feed.close()
  }
}

function timeNow(): string {
  return new Date(wallMs()).toISOString()
}
