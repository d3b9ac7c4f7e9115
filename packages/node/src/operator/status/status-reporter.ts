import { defined, wholeWords } from '@instar/core'
import type { EndpointListeners, Rpc } from '@instar/gateway'
import type { ClassDriver, HostStats } from '@instar/host'
import type { DataWatch } from '../../storage/data-watch.js'
import type { StateSize } from '../../storage/state-size.js'
import type { Driver, StateRehearsalProgress, StageDetail } from '@instar/driver'
import type { Launcher } from '@instar/sandbox'
import { type Watchdog, storeOf, type FolderVolumes, type ProgramDriver } from '@instar/program'
import { overrideWarnings } from '../settings/own-values.js'
import {
  type AdmissionService,
  type Credentials,
  type Overlay,
  type RunRecord,
  clockProblem,
  type NeighbourClocks,
  type TrustService,
  type UnreadableData
} from '@instar/network'
import type { AuditLog } from '@instar/network/store'
import { listSetAside } from '@instar/simulator-runtime/host'
import type { Logger } from 'pino'
import { admissionProblems, admissionStatus, missingPageProblem } from './admission-status.js'
import { monoMs, readNow, wallMs } from '../../clock.js'
import { installationProblem } from '../../installation.js'
import type { ControlEvent } from '../schema/events.js'
import type { PeerStatus } from '../schema/status.js'
import type { Engine } from '../../engine/engine.js'
import type { PeerConfiguration } from '../settings/options.js'
import type { Performer } from '../../engine/perform.js'
import type { StateRehearsals } from '../../engine/state-rehearsals.js'
import { configProblem } from '../settings/config-control.js'
import type { ConfigFile } from '../settings/config-file.js'
import { failingTimerProblems, timerProblems } from './timer-status.js'
import { EventFeed } from './event-feed.js'
import { expiriesOf, expiryProblems, unsignedProblems } from './expiries.js'
import { HostStatsCache } from './host-stats-cache.js'
import { withNames } from './known-peers.js'
import type { MemberDetails } from './member-details.js'
import { deadLetterProblems, describeStalledCalls, outboxProblems } from './outbox-status.js'
import { describeVersions, statusOf, type StatusSources } from './status.js'
import { trustStatus, type RenewalSource } from './trust-status.js'
import { sandboxWarnings, sharedDatabaseWarnings, upgradeWarnings } from './upgrade-warnings.js'
import { tooOldProblem } from './updates-shown.js'
import { toProblems } from '../schema/problem.js'

export interface StatusReporterInit {
  readonly config: PeerConfiguration
  readonly engine: Engine
  readonly trust: TrustService
  readonly admission: AdmissionService
  readonly credentials: Credentials
  readonly details: MemberDetails
  /** The status of trust document renewal. Undefined if this peer has no renewal keys. */
  readonly renewal: RenewalSource | undefined
  readonly audit: Pick<AuditLog, 'head' | 'problem'>
  readonly overlay: Overlay
  readonly run: Pick<RunRecord, 'problem'>
  readonly unreadable: UnreadableData
  readonly clocks: NeighbourClocks
  readonly host: Pick<ClassDriver, 'broken' | 'callCount' | 'serving'>
  readonly hostStats: () => Promise<HostStats>
  readonly driver: Pick<Driver, 'lastServed' | 'serving'>
  readonly launcher: Launcher
  readonly whyNoSandbox: string | undefined
  readonly watchdog: Pick<Watchdog, 'problem'>
  readonly endpoints: Pick<EndpointListeners, 'status' | 'problems'>
  readonly memberCalls: { readonly problem: string | undefined }
  readonly notifier?: { readonly problem: string | undefined } | undefined
  readonly rpc: Rpc
  readonly performer: Performer
  readonly stateRehearsals: StateRehearsals
  readonly stateSize: StateSize
  readonly dataWatch: Pick<DataWatch, 'isDiskFull'>
  readonly stateDirectory: string
  readonly databasesDirectory: string
  readonly serviceConfig: Pick<ConfigFile, 'values'>
  readonly volumes: Pick<FolderVolumes, 'listSetAside'>
  readonly programs: Pick<ProgramDriver, 'warnings'>
  readonly log: Logger
}

/** Collects the status from all parts of the peer, and sends their events to the clients of the control API. */
export class StatusReporter {
  readonly #init: StatusReporterInit
  readonly #feed: EventFeed
  readonly #hostStats: HostStatsCache
  readonly #pausesMs = new Map<number, number>()
  #stageDetail: StageDetail = {}

  constructor(init: StatusReporterInit) {
    const { engine, host, log } = init
    this.#init = init
    this.#feed = new EventFeed({ state: () => engine.state, status: () => this.status(), wallMs, monoMs })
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
    const problem = engine.problem() ?? this.#fullDiskProblem()
    const admission = admissionStatus(init.admission, trust.state(), engine.state, wallMs())
    const expiries = expiriesOf(trust.state(), engine.state, init.admission.ownAdmission(), wallMs())
    const stateBytes = init.stateSize.bytes()
    const clock = init.clocks.difference()
    const isOwnOnly = init.credentials.mindsOnlyItself()
    const ownExpiries = expiries.filter(({ kind, name }) => kind === 'member' && name === overlay.peerId)
    const stalled = describeStalledCalls(hostStats?.outbox, wallMs())
    const warnings = [
      ...stalled.warnings,
      ...(config.mdns && init.credentials.isPrivate() ? ['The setting mdns has no effect in a private network.'] : []),
      ...sandboxWarnings(init.whyNoSandbox),
      ...upgradeWarnings(engine.state, init.driver.lastServed()?.meta.traces),
      ...init.programs.warnings,
      ...overrideWarnings(engine.state, init.serviceConfig.values),
      ...sharedDatabaseWarnings(init.serviceConfig.values)
    ]
    const installation = installationProblem() ?? init.unreadable.problem()
    const sources: StatusSources = {
      ...this.#versionSources(),
      network: config.network,
      isOwnOnly,
      isRefused: init.credentials.isRefused(),
      addresses: overlay.addresses(),
      reach: overlay.reach(),
      contacts: overlay.contacts(),
      clock: { now: timeNow(), ...defined({ aheadMs: clock?.aheadMs, disagreeing: clock && [...clock.peers] }) },
      trust: trustStatus(trust, init.renewal),
      admission,
      expiries,
      audit: init.audit.head(),
      host: {
        ...(isCurrent && defined({ pid: hostStats.pid, outbox: hostStats.outbox, timers: hostStats.timers })),
        ...(isCurrent && defined({ deadLetters: hostStats.deadLetters })),
        ...(init.driver.serving && !host.serving && hostStats?.pid === undefined && { isIdle: true }),
        uptimeMs: hostStats?.uptimeMs ?? 0,
        heldCalls: hostStats?.held.calls ?? 0,
        ...defined({ stateBytes, unready: init.watchdog.problem, lastError: wholeWords(hostState.lastError) })
      },
      endpoints: init.endpoints.status(),
      programLimits: config.allowPrograms ? init.launcher.status() : undefined,
      warnings: warnings.length === 0 ? undefined : warnings,
      setAside: this.#setAside(),
      callsPerVersion: rpc.received.perVersion(),
      problems: [
        ...toProblems({
          audit: init.audit.problem,
          documentsRefused: trust.problem(),
          hostBroken: host.broken()?.message,
          storage: problem,
          renewal: init.renewal?.status().problem,
          clock: clock === undefined ? undefined : clockProblem(clock),
          duplicate: init.run.problem(),
          unready: init.watchdog.problem,
          endpoint: init.endpoints.problems,
          memberCalls: init.memberCalls.problem,
          notify: init.notifier?.problem,
          outbox: outboxProblems(hostStats?.outbox),
          stalledCalls: stalled.problems,
          ...deadLetterProblems(hostStats?.deadLetters),
          unsigned: isOwnOnly ? [] : unsignedProblems(trust.state(), engine.state),
          timers: timerProblems(engine),
          failingTimers: failingTimerProblems(hostStats?.failingTimers),
          oldConfig: configProblem(engine.state),
          admission: admissionProblems(admission, engine.state, readNow()),
          missingPage: missingPageProblem(trust.state()),
          installation
        }),
        installation === undefined ? tooOldProblem(engine.state) : undefined,
        ...expiryProblems(isOwnOnly ? ownExpiries : expiries, wallMs())
      ].filter(each => each !== undefined),
      banned: overlay.banned(),
      callers: rpc.received
    }
    return withNames(statusOf(engine.state, sources, readNow()), init.details)
  }

  /** Returns only the status's list of versions. It does not count the other peers, because that is slow in a large network. */
  ownVersions(): PeerStatus['versions'] {
    return describeVersions(this.#init.engine.state, this.#versionSources(), readNow())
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
   * Reports a full disk under a program. The program writes its own files, so the peer may see no failed write. The operator must still
   * know, because a full disk exempts the program's errors and prolongs its trial.
   */
  #fullDiskProblem(): string | undefined {
    const { dataWatch, driver, stateDirectory } = this.#init
    if (!dataWatch.isDiskFull || driver.lastServed()?.plan.object.program === undefined) return undefined
    return `The disk that holds ${stateDirectory} is full. Free some space; the peer then continues by itself.`
  }

  #setAside(): PeerStatus['setAside'] {
    try {
      const { stateDirectory, databasesDirectory, volumes } = this.#init
      const found = [stateDirectory, databasesDirectory].flatMap(each => listSetAside(storeOf(each)))
      found.push(...volumes.listSetAside())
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

  stage(version: number | undefined, detail: StageDetail): void {
    this.#stageDetail = detail
    const { transform } = detail
    if (transform === undefined || version === undefined) return
    const { done, total } = transform
    this.#feed.send({ type: 'stage', at: timeNow(), version, stage: 'transforming', ...defined({ done, total }) })
  }

  rehearsing(version: number, { stage, done, total }: StateRehearsalProgress): void {
    this.#feed.send({ type: 'stage', at: timeNow(), version, stage, ...defined({ done, total }) })
  }

  pause(version: number | undefined, pauseMs: number): void {
    // Do not overwrite a recorded pause with zero. A switch without a pause would otherwise hide the pause of an earlier rollback.
    if (version !== undefined && (pauseMs > 0 || !this.#pausesMs.has(version))) this.#pausesMs.set(version, pauseMs)
  }

  /** Reports a new problem to clients immediately. The problem also appears in the next status. */
  problem(sentence: string): void {
    this.#feed.send({ type: 'problem', at: timeNow(), problem: sentence })
  }

  stopping(): void {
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
