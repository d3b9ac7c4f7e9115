import { findTestCoverageOfRunningVersion } from '@instar/core'
import { describeDownloadProgress, encodeTicket, omitUndefined } from '@instar/formats'
import type { ExecRequest, RunningExec } from '@instar/driver'
import type { PeerRpcService } from '@instar/gateway'
import type { ClassDriver, MethodFaultLog } from '@instar/host'
import {
  type AdmissionService,
  type AnnouncementService,
  type BundleExchange,
  type Overlay,
  pullDocumentsFromNeighbours,
  type SyncCredentialManager,
  type SyncService,
  toPeerAdmission,
  type TrustService
} from '@instar/network'
import type { BundleStore } from '@instar/network/store'
import { toCertificateStatus } from '../status/admission-status.js'
import type { GarbageCollector } from './collect-garbage.js'
import type { PeerCopy } from '../../backup/copy-peer.js'
import { sampleClocks } from '../../clock.js'
import type { PeerMetrics } from '../metrics/peer-metrics.js'
import { tailLog, type LogQuery } from './log.js'
import { createChannelFixedByTicketError, type PeerConfiguration } from '../settings/options.js'
import {
  type RehearsalReport,
  runManualRehearsal,
  type StateRehearsalCoordinator
} from '../../engine/state-rehearsals.js'
import { listPolicyRules, type PolicyRuleStatus } from '../settings/policy-rules.js'
import { ServiceConfigControl, type ServiceConfigControlInit } from '../settings/config-control.js'
import { buildPeerListPage, withMemberNames } from '../status/known-peers.js'
import { PeerDisplayNames } from '../status/display-names.js'
import type { StatusReporter } from '../status/status-reporter.js'
import { buildWhyReport } from '../status/why.js'
import type { ServiceExceptionLog } from '../status/exceptions.js'
import { toCallSummary } from '../status/outbox-status.js'
import { toTimerSummary } from '../status/timer-status.js'
import { BundleUploadHandler } from './bundle-upload.js'
import { selectAnnouncementsToExport, submitAnnouncements } from './exported-announcements.js'
import type {
  BundleUploadStatus,
  CertificateResponse,
  ContractRequest,
  DocumentVerdict,
  ExportedAnnouncement,
  GarbageCollectionReport,
  HoldTarget,
  NeighbourTrustDocumentVersions,
  OperatorCallRequest,
  OperatorCallResponse,
  PeerBundleAvailability,
  PeerContractResponse,
  PeerListPageQuery,
  TrustDocuments,
  TrustDocumentSubmission,
  WatchedResult,
  WatchQuery
} from '../schema/control-types.js'
import { callServiceAsOperator, fetchContractAsOperator, watchQueryAsOperator } from './operator-call.js'
import { assertVersionKnown, retireVersion, submitOperatorCommand } from '../../engine/operator-commands.js'
import type { ControlEvent } from '../schema/events.js'
import { assertPreviousReleaseSupportsSettings } from '../settings/stored-config.js'
import type { PolicyChange } from '../schema/policy.js'
import type { ConfigChange, ConfigReport } from '../schema/service-config.js'
import type { PeerListPage, PeerStatus } from '../schema/status.js'
import type {
  DeadLetterRetryResponse,
  DeadLetterSelector,
  DeadLetterSummary,
  QueuedCallSelector,
  QueuedCallSummary
} from '../schema/outbox.js'
import type { TimerSelector, TimerSummary } from '../schema/timers.js'
import type { RollOutHistoryRecorder } from '../roll-out/history.js'
import {
  buildNetworkOverview,
  buildRollOutReport,
  listPausedVersions,
  type PeerStateSnapshot
} from '../roll-out/roll-out.js'
import type { NetworkOverview, RollOut, RollOutHistory } from '../schema/roll-out.js'
import type { MemberDetailsFetcher } from '../status/member-details.js'
import { withSharedFailureOutput } from '../status/shared-output.js'
import type { WhyReport } from '../schema/why.js'
import { collectTrustDocuments, submitTrustDocuments } from './trust-documents.js'
import { assertApprovalIsCurrent } from '../status/awaited-approval.js'

/**
 * How long a request of the operator waits for the next host during a switch. It is below the default of `--timeout`, so that a removal
 * does not run after its command has given up.
 */
const hostPauseMsMax = 20_000

export interface PeerControllerInit extends ServiceConfigControlInit {
  readonly config: PeerConfiguration
  readonly logPath: string
  readonly host: Pick<ClassDriver, 'serving' | 'waitForNextHost' | 'timers' | 'outbox' | 'deadLetters'>
  readonly reporter: StatusReporter
  readonly history: RollOutHistoryRecorder
  readonly trust: TrustService
  readonly admission: AdmissionService
  readonly credentials: SyncCredentialManager
  readonly overlay: Overlay
  readonly announcements: AnnouncementService
  readonly sync: SyncService
  readonly details: MemberDetailsFetcher
  readonly rpc: PeerRpcService
  readonly bundles: BundleStore
  readonly exchange: BundleExchange
  readonly stateRehearsals: StateRehearsalCoordinator
  readonly copyPeer: (signal: AbortSignal) => Promise<PeerCopy>
  readonly garbage: GarbageCollector
  readonly faultRecord: MethodFaultLog
  readonly exceptions: ServiceExceptionLog
  readonly metrics: PeerMetrics
}

/** The public members of {@link PeerController}. The control server takes this type, so that tests can give it a fake. */
export type PeerControl = Pick<PeerController, keyof PeerController>

/**
 * The operations that other processes can use through a peer's control API. The peer implements them, and {@link ControlServer} serves them
 * over HTTP.
 *
 * Operations throw `InstarError`. Only `call` and `contract` can also throw `CallError`. The API client receives the thrown error. Each
 * `signal` aborts when the client disconnects.
 */
export class PeerController {
  readonly #init: PeerControllerInit
  readonly #serviceConfig: ServiceConfigControl
  readonly #upload: BundleUploadHandler
  readonly #names = new PeerDisplayNames()
  #execsCount = 0

  constructor(init: PeerControllerInit) {
    this.#init = init
    this.#serviceConfig = new ServiceConfigControl(init)
    this.#upload = new BundleUploadHandler(init.bundles)
  }

  /** Returns the peer's status. To stay small in a large network, the status lists only the most important other peers. */
  status(): PeerStatus {
    return this.#init.reporter.status()
  }

  peers(query: PeerListPageQuery): PeerListPage {
    const { engine, overlay, details } = this.#init
    return withMemberNames(buildPeerListPage(engine.state, overlay.connectivity(), sampleClocks(), query), details)
  }

  /** Sums up the state of the network, and lists its releases. */
  overview(): NetworkOverview {
    return buildNetworkOverview(this.#snapshot())
  }

  /** Describes the roll-out of a version, by default the newest. @throws InstarError `UnknownVersion` */
  rollOut(version = Math.max(1, this.#init.engine.state.log.length), peersMax = Infinity): RollOut {
    const { engine, history, reporter } = this.#init
    assertVersionKnown(engine, version)
    const status = { versions: reporter.ownVersions() }
    return buildRollOutReport({ state: engine.state, now: sampleClocks(), status, history }, version, peersMax)
  }

  /** Returns the recorded history of a version's roll-out, with the timeline of each of the given peers. */
  history(version: number, peers: readonly string[]): RollOutHistory {
    return this.#init.history.describeHistory(version, peers)
  }

  #snapshot(): PeerStateSnapshot {
    const { engine, history } = this.#init
    return { state: engine.state, now: sampleClocks(), status: this.status(), history }
  }

  /** Explains what this peer or another one is waiting for. @throws InstarError `BadInput` for an unknown peer */
  why(peer: string | undefined, limit: number): WhyReport | Promise<WhyReport> {
    const { engine, faultRecord, admission } = this.#init
    const now = sampleClocks()
    const why = buildWhyReport(engine.state, now, faultRecord.list(), admission.ownAdmission(), { peer, limit })
    if (!why.self) return withSharedFailureOutput(why, engine.state, this.#init.details)
    for (const each of this.#init.exchange.progress().values())
      why.summary += ` It is ${describeDownloadProgress(each)}${each.reason === undefined ? '' : `, but ${each.reason}`}.`
    why.coverage = findTestCoverageOfRunningVersion(engine.state)
    why.exceptions = this.#init.exceptions.list()
    const output = this.#init.programs.lastFailure()
    return output !== undefined && output.version >= engine.state.running ? { ...why, output } : why
  }

  /**
   * Approves this peer's upgrade to a version. An upgrade with the schedule `manual` waits for this approval. If `now` is set, the peer
   * also ignores the upgrade's schedule. All other conditions still apply: for example, the version must be healthy at other peers (§1).
   *
   * @throws InstarError `BadInput` if the version is stopped, has failed or is committed
   */
  async approve(
    version: number,
    { now = false, chainId }: { readonly now?: boolean; readonly chainId?: string } = {}
  ): Promise<void> {
    assertApprovalIsCurrent(this.#init.engine.state, version, chainId)
    await submitOperatorCommand(this.#init.engine, now ? 'goNow' : 'approve', version)
  }

  /**
   * Blocks this peer's upgrade to one version or to all versions. The hold applies even after the upgrade's deadline. Resolves when the
   * hold is stored.
   */
  hold(target: HoldTarget): Promise<void> {
    return submitOperatorCommand(this.#init.engine, 'hold', target === 'all' ? undefined : target)
  }

  /**
   * Lifts an operator's hold. If the named version has failed at this peer, the peer tries it again.
   *
   * The target `all` also resolves a duplicated identity: if two processes run as this peer, this process becomes the one that accepts
   * commands.
   * @throws InstarError `BadInput` if there is no hold to end, and the version stays stopped or is committed
   */
  async resume(target: HoldTarget): Promise<void> {
    const { engine, announcements } = this.#init
    if (target === 'all') await announcements.chooseThisCopy()
    await submitOperatorCommand(engine, 'resume', target === 'all' ? undefined : target)
  }

  policy(): readonly PolicyRuleStatus[] {
    return listPolicyRules(this.#init.engine.state, this.#init.config.policy)
  }

  /** Changes rules of the operator's policy. Resolves when the change is stored. */
  async changePolicy({ set = {}, unset = [] }: PolicyChange): Promise<readonly PolicyRuleStatus[]> {
    assertPreviousReleaseSupportsSettings(this.#init.engine.state.update.launch.trial?.previous, { policy: set })
    const { fixedChannel } = this.#init.engine.state.config
    if (fixedChannel !== undefined && (set.channel !== undefined || unset.includes('channel')))
      throw createChannelFixedByTicketError(fixedChannel)
    this.#init.engine.input({ fact: 'policy', set: omitUndefined(set), unset })
    await this.#init.engine.waitUntilPersisted()
    return this.policy()
  }

  /** Lists the names of the service's configuration values. */
  config(): ConfigReport {
    return this.#serviceConfig.report()
  }

  /**
   * Changes the service's configuration, and waits up to 20 seconds until a host process runs with the new values.
   *
   * @throws InstarError `BadInput` if the running code refuses the values. The configuration stays unchanged.
   */
  changeConfig(change: ConfigChange): Promise<ConfigReport> {
    return this.#serviceConfig.change(change)
  }

  /**
   * Returns the host, which has the timers, the outbox and the dead letters. Returns undefined for a program that runs without a host,
   * because a program has none of them.
   *
   * @throws InstarError `Stopped` if a switch pauses the host for long
   */
  async #waitForHost(): Promise<PeerControllerInit['host'] | undefined> {
    const { driver, host } = this.#init
    if (!host.serving && driver.lastServed()?.plan.object.program !== undefined) return undefined
    await host.waitForNextHost(hostPauseMsMax)
    return host
  }

  /** Lists the next timers of the object. @throws InstarError `Stopped` if no host is running */
  async timers(countMax: number): Promise<TimerSummary[]> {
    const host = await this.#waitForHost()
    return host === undefined ? [] : (await host.timers().list(countMax)).map(toTimerSummary)
  }

  /** Removes timers, and returns their number. @throws InstarError `Stopped` if no host is running */
  async clearTimers(target: TimerSelector): Promise<number> {
    const { log, reporter } = this.#init
    const host = await this.#waitForHost()
    if (host === undefined) return 0
    const cleared = await host.timers().clear('name' in target ? target : { revision: target.version })
    log.info({ target, cleared }, 'the operator has cleared timers')
    reporter.refreshHostStats()
    return cleared
  }

  /** Lists the oldest calls in the outbox, optionally those to one receiver. @throws InstarError `Stopped` if no host is running */
  async queuedCalls(countMax: number, peer?: string): Promise<QueuedCallSummary[]> {
    const host = await this.#waitForHost()
    return host === undefined ? [] : (await host.outbox().list({ countMax, peer })).map(toCallSummary)
  }

  /** Removes calls from the outbox, and returns them. @throws InstarError `Stopped` if no host is running */
  async clearQueuedCalls(target: QueuedCallSelector): Promise<QueuedCallSummary[]> {
    const host = await this.#waitForHost()
    if (host === undefined) return []
    const cleared = await host.outbox().clear(target)
    this.#init.reporter.refreshHostStats()
    return cleared.map(toCallSummary)
  }

  /** Lists dead letters, optionally those to one receiver. @throws InstarError `Stopped` if no host is running */
  async deadLetters(countMax: number, peer?: string): Promise<DeadLetterSummary[]> {
    const host = await this.#waitForHost()
    return host === undefined ? [] : (await host.deadLetters().list({ countMax, peer })).map(toCallSummary)
  }

  /** Moves dead letters back to the outbox. @throws InstarError `Stopped` if no host is running */
  async retryDeadLetters(target: DeadLetterSelector, evenIfRun: boolean): Promise<DeadLetterRetryResponse> {
    const host = await this.#waitForHost()
    if (host === undefined) return { retried: [], skipped: [] }
    const { retried, skipped } = await host.deadLetters().retry({ target, evenIfRun })
    this.#init.reporter.refreshHostStats()
    return { retried: retried.map(toCallSummary), skipped: [...skipped] }
  }

  /** Deletes dead letters, and returns them. @throws InstarError `Stopped` if no host is running */
  async dropDeadLetters(target: DeadLetterSelector): Promise<DeadLetterSummary[]> {
    const host = await this.#waitForHost()
    if (host === undefined) return []
    const dropped = await host.deadLetters().drop(target)
    this.#init.reporter.refreshHostStats()
    return dropped.map(toCallSummary)
  }

  /**
   * Rolls back a version that is on trial, and puts it on hold so that the peer does not upgrade to it again.
   * @throws InstarError `BadInput` if it is not on trial at this peer or cannot be rolled back
   */
  async rollBack(version: number): Promise<void> {
    await submitOperatorCommand(this.#init.engine, 'rollBack', version)
  }

  /** Stops serving a version and all older ones permanently. @throws InstarError `BadInput` if the peer runs it or can roll back to it */
  retire(version: number, isDryRun = false): Promise<void> {
    return retireVersion(this.#init.engine, version, isDryRun)
  }

  /**
   * Rehearses the upgrade to a version (default: the next) on a copy of the state (R13). The result has the same consequences as that of an
   * automatic rehearsal. `signal` cancels the rehearsal, unless the peer also needs the result for its own upgrade.
   *
   * @throws InstarError `BadInput` if no upgrade can be tried now; `Stopped`, `DiskFull`, or the error of the upgrade
   */
  rehearse(version: number | undefined, signal: AbortSignal): Promise<RehearsalReport> {
    return runManualRehearsal(this.#init, version, signal)
  }

  /**
   * Removes unused bundles, states and files immediately. With `dryRun`, only lists them.
   *
   * @throws InstarError `BadInput` if a cleanup is not possible now, for example while the peer is replacing its host process
   */
  collectGarbage(options: { readonly dryRun: boolean }, signal: AbortSignal): Promise<GarbageCollectionReport> {
    return this.#init.garbage.collect(options, signal)
  }

  /**
   * Makes a consistent copy of the peer's files for a backup. The copy is a folder inside the data directory.
   * @throws InstarError `BadInput` for a replicated program, `DiskFull`
   */
  copyForBackup(signal: AbortSignal): Promise<PeerCopy> {
    return this.#init.copyPeer(signal)
  }

  /**
   * Verifies trust documents as if a neighbour had sent them. Valid documents are stored and relayed (R19). Invalid documents are reported
   * in the result instead of causing an exception.
   */
  submit(submission: TrustDocumentSubmission): Promise<readonly DocumentVerdict[]> {
    return submitTrustDocuments(this.#init.trust, submission)
  }

  /**
   * Fetches missing trust documents from all connected peers now, and returns one entry for each peer. Call it before you create or publish
   * a proposal. Otherwise the proposal could conflict with documents that this peer has missed.
   */
  catchUp(signal: AbortSignal): Promise<readonly NeighbourTrustDocumentVersions[]> {
    return pullDocumentsFromNeighbours(this.#init, signal)
  }

  /**
   * Accepts an admission certificate (§5). This peer stores and uses a certificate issued to itself. A certificate for another peer is
   * forwarded once that peer is connected.
   *
   * @throws InstarError `BadInput`, or `NotTrusted` for an invalid certificate
   */
  async submitCertificate(bytes: Uint8Array): Promise<CertificateResponse> {
    const { certificate, outcome } = await this.#init.admission.submitCertificate(bytes)
    return { peer: certificate.peer, certificate: toCertificateStatus(toPeerAdmission(certificate)), outcome }
  }

  /** Returns the trust documents of this peer. Tools create proposals from them. */
  async trustDocuments(): Promise<TrustDocuments> {
    return collectTrustDocuments(this.#init.trust.state())
  }

  /**
   * Returns the announcements of this peer and of other admitted peers, newest first. They can be copied to a peer that has no network
   * connection.
   */
  async announcements(): Promise<readonly ExportedAnnouncement[]> {
    const { announcements } = this.#init
    return selectAnnouncementsToExport(announcements.passedOn(), announcements.ownEnvelope())
  }

  /**
   * Handles announcements as if a neighbour had sent them (§13). Invalid announcements are reported in the result instead of causing an
   * exception.
   */
  hear(announcements: readonly ExportedAnnouncement[]): Promise<readonly DocumentVerdict[]> {
    return submitAnnouncements(
      (envelope, ageMs) => this.#init.announcements.submit(envelope, 'operator', ageMs),
      announcements
    )
  }

  bundle(id: string): Promise<BundleUploadStatus> {
    return this.#upload.bundle(id)
  }

  /** Starts or continues the upload of a bundle. @throws InstarError `BundleInvalid` if the manifest does not match `id` */
  putManifest(id: string, manifest: Uint8Array): Promise<BundleUploadStatus> {
    return this.#upload.putManifest(id, manifest)
  }

  /**
   * Uploads one file of a bundle. The manifest must be uploaded first. Each part of the file is verified when it arrives (R19). If the
   * whole bundle is already stored, the file is not read.
   *
   * @throws InstarError `BundleInvalid` if the file does not match the manifest
   */
  putFile(id: string, path: string, bytes: AsyncIterable<Uint8Array>): Promise<BundleUploadStatus> {
    return this.#upload.putFile(id, path, bytes)
  }

  /** Like {@link putFile}, for all files in the order of the manifest. */
  putFiles(id: string, bytes: AsyncIterable<Uint8Array>): Promise<BundleUploadStatus> {
    return this.#upload.putFiles(id, bytes)
  }

  /** Computes the deltas from the bundle `base` to the bundle `id`, if this peer has both. Returns their size in bytes. */
  makeDeltas(id: string, base: string, signal: AbortSignal): Promise<number> {
    return this.#init.bundles.createDeltas(id, base, signal)
  }

  /**
   * Queries the connected members for how much of a bundle they have, and returns as soon as one member has the complete bundle. `keeper`
   * names a peer that should store the bundle, and that peer is told to download it. If `keeper` is this peer, the result lists only this
   * peer.
   */
  async copies(id: string, keeper: string | undefined): Promise<PeerBundleAvailability[]> {
    const { overlay, exchange } = this.#init
    const members = overlay.admittedNeighbours()
    if (keeper === overlay.peerId) return [{ peer: keeper, ...exchange.replicate(id, members) }]
    const copies: PeerBundleAvailability[] = []
    const found = Promise.withResolvers<undefined>()
    const asked = members.map(async peer => {
      const copy = await exchange.requestCopyStatus(peer, id, peer === keeper)
      if (copy !== undefined) copies.push({ peer, ...copy })
      if (copy?.complete === true) found.resolve(undefined)
    })
    await Promise.race([found.promise, Promise.all(asked)])
    return copies
  }

  /** Returns the display name of each known peer, by peer id. */
  names(): Record<string, string> {
    return this.#names.list(this.#init.engine.state, sampleClocks(), this.#init.details)
  }

  /** Creates a ticket, with which another peer can join. It contains the network id, the hash of the trust root, and addresses. */
  ticket(): string {
    return encodeTicket({ network: this.#init.config.network, addresses: this.#init.overlay.ticketAddresses() })
  }

  /** Calls a service method at any peer on the operator's behalf. Follows the same retry rules as the client library (§12). */
  call(request: OperatorCallRequest, signal: AbortSignal): Promise<OperatorCallResponse> {
    return callServiceAsOperator(this.#init, request, signal)
  }

  /** Watches a query at any peer on the operator's behalf, until the signal aborts or this peer stops. */
  watch(query: WatchQuery, signal: AbortSignal): AsyncIterable<WatchedResult> {
    return watchQueryAsOperator(this.#init, query, signal)
  }

  /** Lists the methods of a version at a peer, and marks those that the peer refuses to run (R8). @throws CallError */
  contract(request: ContractRequest, signal: AbortSignal): Promise<PeerContractResponse> {
    return fetchContractAsOperator(this.#init, request, signal)
  }

  metrics(): Promise<string> {
    const snapshot = this.#snapshot()
    // In a private network, an ordinary member's metrics must not raise an alert for failures at other members. Such failures pause a
    // roll-out, so report no paused versions. A failure at this peer still appears in this peer's list of problems.
    const paused = this.#init.credentials.hidesOthersProblems() ? [] : listPausedVersions(snapshot)
    return this.#init.metrics.text({ ...snapshot.status, pausedVersions: paused })
  }

  /** Returns the last lines of the peer's log, oldest first. */
  log(query: LogQuery): ReturnType<typeof tailLog> {
    return tailLog(this.#init.logPath, query, this.#init.programs.processes(query.process)[0]?.isMain)
  }

  /** Begins the restart of one process, or of the whole service. @throws InstarError `BadInput` */
  restart(process: string | undefined): Promise<ConfigReport> {
    return this.#serviceConfig.restart(process)
  }

  /** Runs an operator's command in the program's environment (`instar exec`). Upgrades wait until the command has exited. */
  exec(request: ExecRequest, signal: AbortSignal): Promise<RunningExec> {
    const { programs, engine, log } = this.#init
    const count = (step: number): void => {
      if (!this.#init.signal.aborted) engine.input({ fact: 'exec', isRunning: (this.#execsCount += step) > 0 })
    }
    count(1)
    // Log only the name of the command, because its arguments can contain secrets.
    log.info({ process: request.process, command: request.command[0] }, 'the operator runs a command')
    const starting = programs.exec(request, signal)
    void Promise.allSettled([starting.then(each => each.exited)]).then(() => count(-1))
    return starting
  }

  /** Begins the peer's shutdown. Must return before connections are closed, so that the caller gets a response. */
  stop(): void {
    this.#init.events.emit('stopRequested')
  }

  /** Subscribes to events, including rate-limited status updates. Returns a function that unsubscribes. The listener must not throw. */
  subscribe(listener: (event: ControlEvent) => void): () => void {
    return this.#init.reporter.subscribe(listener)
  }
}
