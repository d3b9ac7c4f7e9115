import { defined, encodeTicket, InstarError, upgradeAt, type OperatorWord } from '@instar/core'
import type { Logger } from 'pino'
import { admissionProblems, admissionStatus, certificateStatus } from '../admission/admission-status.js'
import type { AdmissionService } from '../admission/admission-service.js'
import { toAdmission } from '../admission/peer-judge.js'
import type { BundleStore } from '../bundles/bundle-store.js'
import type { GarbageCollection } from '../cleaning/collect-garbage.js'
import { createBundleUpload } from '../control/bundle-upload.js'
import type { PeerControl } from '../control/peer-control.js'
import type { PeerStatus } from '../control/schema/status.js'
import type { AuditLog } from '../audit/audit-log.js'
import type { Engine } from '../engine/engine.js'
import type { FaultRecord } from '../host/fault-record.js'
import type { HostManager } from '../host/host-manager.js'
import type { StageDetail } from '../host/switch-result.js'
import type { StateRehearsalProgress } from '../host/rehearse-state.js'
import type { PeerMetrics } from '../metrics/peer-metrics.js'
import type { Announcements } from '../overlay/announcements.js'
import type { Overlay } from '../overlay/overlay.js'
import type { RunRecord } from '../overlay/own-run.js'
import type { CallerRecord } from '../rpc/caller-record.js'
import type { Rpc } from '../rpc/rpc.js'
import { configProblems, createConfigControl, type ConfigControlInit } from '../service-config/config-control.js'
import { clockProblem, type NeighbourClocks } from '../sync/neighbour-clocks.js'
import type { Sync } from '../sync/sync.js'
import { createTimerControl, timerProblems } from '../timers/timer-control.js'
import type { TrustService } from '../trust/trust-service.js'
import { toOverrides } from '../policy/policy-schema.js'
import { assertMayGoNow, shownPolicy } from '../policy/shown-policy.js'
import { monoMs, wallMs } from '../clock.js'
import { tailOf } from './log.js'
import { catchUp } from '../control/catch-up.js'
import { EventFeed } from '../status/event-feed.js'
import { HostStatsCache } from '../status/host-stats-cache.js'
import { pageOfPeers } from '../status/known-peers.js'
import { callForOperator, describeForOperator } from '../control/operator-call.js'
import type { PeerConfiguration } from './options.js'
import type { Performer } from './perform.js'
import { rehearseForOperator, type StateRehearsals } from './state-rehearsals.js'
import type { StateSize } from '../store/state-size.js'
import { statusOf } from '../status/status.js'
import { announcementsToCarry, hearAll } from '../control/carried-announcements.js'
import { submitAll, trustDocumentsOf } from '../control/trust-documents.js'
import { trustStatus, type RenewalSource } from '../status/trust-status.js'
import { whyOf } from '../status/why.js'
import type { Launcher } from '../program/process/launcher.js'

export interface PeerControlInit extends ConfigControlInit {
  readonly engine: Engine
  readonly tokens: PeerControl['tokens']
  readonly trust: TrustService
  readonly admission: AdmissionService
  /** The status of trust document renewal. Undefined if this peer has no renewal keys. */
  readonly renewal: RenewalSource | undefined
  readonly audit: Pick<AuditLog, 'head' | 'problem'>
  readonly overlay: Overlay
  readonly announcements: Pick<Announcements, 'own' | 'passedOn' | 'submit' | 'chooseThisCopy'>
  readonly run: Pick<RunRecord, 'problem'>
  readonly sync: Sync
  readonly clocks: NeighbourClocks
  readonly host: HostManager
  readonly launcher: Launcher
  readonly rpc: Rpc
  readonly bundles: BundleStore
  readonly performer: Performer
  readonly stateRehearsals: StateRehearsals
  readonly garbage: GarbageCollection
  readonly faults: FaultRecord
  readonly callers: CallerRecord
  readonly metrics: PeerMetrics
  readonly config: PeerConfiguration
  readonly log: Logger
  readonly logPath: string
  readonly stateSize: StateSize
  readonly stop: () => void
}

/** The peer's control API, which `instar` commands use, plus methods through which the peer's components send events to API clients. */
export interface ControlledPeer extends PeerControl {
  changed(): void
  stage(version: number | undefined, detail: StageDetail): void
  rehearsing(version: number, progress: StateRehearsalProgress): void
  pause(version: number | undefined, pauseMs: number): void
  /** Reports a new problem to clients immediately. The problem also appears in the next status. */
  problem(sentence: string): void
  stopping(): void
  close(): Promise<void>
}

export function createPeerControl(init: PeerControlInit): ControlledPeer {
  const { engine, trust, overlay, host, rpc, config } = init
  const upload = createBundleUpload(init.bundles)
  const pausesMs = new Map<number, number>()
  let transform: StageDetail['transform']

  const now = (): string => new Date(wallMs()).toISOString()

  const statsCache = new HostStatsCache({ host, onUpdate: () => feed.statusChanged(), now: monoMs, log: init.log })

  const status = (): PeerStatus => {
    const { host: hostState } = engine.state
    const hostStats = statsCache.stats
    const problem = engine.problem()
    const admission = admissionStatus(init.admission, trust.state(), engine.state, wallMs())
    const stateBytes = init.stateSize.bytes()
    const clock = init.clocks.difference()
    return statusOf(engine.state, {
      network: config.network,
      addresses: overlay.addresses(),
      contacts: overlay.contacts(),
      clock: { now: now(), ...defined({ aheadMs: clock?.aheadMs }) },
      trust: trustStatus(trust, init.renewal),
      admission,
      audit: init.audit.head(),
      host: {
        // Omit the cached statistics if they came from an earlier host process.
        ...(hostStats?.pid === undefined || hostState.status === 'down' || hostStats.plan !== hostState.plan?.plan
          ? {}
          : {
              pid: hostStats.pid,
              ...defined({ outbox: hostStats.outbox, timers: hostStats.timers })
            }),
        uptimeMs: hostStats?.uptimeMs ?? 0,
        heldCalls: hostStats?.held.calls ?? 0,
        ...defined({ stateBytes, lastError: hostState.lastError })
      },
      programLimits: config.allowPrograms ? init.launcher.status() : undefined,
      callsPerVersion: rpc.received.perVersion(),
      problems: [
        init.audit.problem,
        host.broken()?.message,
        problem,
        init.renewal?.status().problem,
        clock === undefined ? undefined : clockProblem(clock),
        init.run.problem(),
        ...timerProblems(engine),
        ...configProblems(engine.state),
        ...admissionProblems(admission, engine.state, { wallMs: wallMs(), monoMs: monoMs() })
      ].filter(each => each !== undefined),
      banned: overlay.banned(),
      fetches: init.performer.fetches,
      callers: init.callers,
      pausesMs,
      building: hostStats?.building ?? [],
      transform,
      rehearsal: init.stateRehearsals.underWay
    })
  }

  const feed = new EventFeed({ state: () => engine.state, status, wallMs, monoMs })

  return {
    status,
    peers: query => pageOfPeers(engine.state, overlay.contacts(), { wallMs: wallMs(), monoMs: monoMs() }, query),
    why: peer =>
      whyOf(
        engine.state,
        { wallMs: wallMs(), monoMs: monoMs() },
        init.faults.list(),
        init.admission.ownAdmission(),
        peer
      ),
    async approve(version, { now = false } = {}) {
      if (now) assertMayGoNow(engine.state, version)
      await operate(engine, now ? 'goNow' : 'approve', version)
    },
    async hold(target) {
      await operate(engine, 'hold', target === 'all' ? undefined : target)
    },
    async resume(target) {
      if (target === 'all') await init.announcements.chooseThisCopy()
      const { host, running } = engine.state
      if (host.keptDown !== undefined && (target === 'all' || target === running)) engine.input({ fact: 'restartHost' })
      await operate(engine, 'resume', target === 'all' ? undefined : target)
    },
    policy: () => shownPolicy(engine.state, config.policy),
    async changePolicy({ set = {}, unset = [] }) {
      engine.input({ fact: 'policy', set: toOverrides(set), unset })
      await engine.kept()
      return shownPolicy(engine.state, config.policy)
    },
    async goBack(version) {
      assertCanGoBack(engine, version)
      await operate(engine, 'goBack', version)
    },
    rehearse: (version, signal) => rehearseForOperator(init, version, signal),
    collectGarbage: (options, signal) => init.garbage.collect(options, signal),
    submit: submission => submitAll(trust, submission),
    async announcements() {
      const { announcements } = init
      return announcementsToCarry({ own: announcements.own(), passedOn: announcements.passedOn() }, wallMs())
    },
    hear: announcements =>
      hearAll((envelope, ageMs) => init.announcements.submit(envelope, 'operator', ageMs), announcements),
    async submitCertificate(bytes) {
      const { certificate, outcome } = await init.admission.submit(bytes)
      return { peer: certificate.peer, certificate: certificateStatus(toAdmission(certificate)), outcome }
    },
    catchUp: signal => catchUp(init, signal),
    trustDocuments: async () => trustDocumentsOf(trust.state()),
    ...upload,
    tokens: init.tokens,
    ...createTimerControl(host, init.log, () => statsCache.wake()),
    ...createConfigControl(init),
    ticket: () => encodeTicket({ network: config.network, addresses: overlay.addresses().slice(0, 16) }),
    call: (request, signal) => callForOperator(init, request, signal),
    contract: (request, signal) => describeForOperator(init, request, signal),
    metrics: () => init.metrics.text(),
    log: linesMax => tailOf(init.logPath, linesMax),
    stop: init.stop,
    subscribe: listener => feed.subscribe(listener),
    changed() {
      statsCache.wake()
      feed.changed()
    },
    stage(version, detail) {
      transform = detail.transform
      if (transform === undefined || version === undefined) return
      const { done, total } = transform
      feed.send({
        type: 'stage',
        at: now(),
        version,
        stage: 'transforming',
        ...defined({ done, total })
      })
    },
    rehearsing(version, { stage, done, total }) {
      feed.send({
        type: 'stage',
        at: now(),
        version,
        stage,
        ...defined({ done, total })
      })
    },
    pause(version, pauseMs) {
      if (version !== undefined) pausesMs.set(version, pauseMs)
    },
    problem(sentence) {
      feed.send({ type: 'problem', at: now(), problem: sentence })
    },
    stopping() {
      feed.send({ type: 'stopping', at: now() })
    },
    async close() {
      statsCache.close()
      feed.close()
    }
  }
}

/** @throws InstarError BadInput if the version is not on trial or cannot be rolled back */
function assertCanGoBack({ state }: Engine, version: number): void {
  const { lineage, log, running, versions } = state
  const phase = versions.get(version)?.phase
  if (lineage === undefined || version !== running || phase !== 'trial')
    throw new InstarError(
      'BadInput',
      `Version ${version} is not on trial here (${phase ?? 'it has no phase'}): only a trial goes back.`
    )
  if (upgradeAt(log, lineage, version)?.back === 'none')
    throw new InstarError(
      'BadInput',
      `The upgrade to version ${version} has no way back: publish a version that supersedes it.`
    )
}

/** Passes an operator's command to the core, and waits until it is stored. @throws InstarError UnknownVersion */
async function operate(engine: Engine, word: OperatorWord, version: number | undefined): Promise<void> {
  if (version !== undefined && version > engine.state.log.length) {
    throw new InstarError(
      'UnknownVersion',
      `Version ${version} is not known here; the newest is ${engine.state.log.length}.`
    )
  }
  engine.input({ fact: 'operator', word, ...defined({ version }) })
  await engine.kept()
}
