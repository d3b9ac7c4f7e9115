import { randomUUID } from 'node:crypto'
import { isAdmittedPeer, lowestRunnableVersion } from '@instar/core'
import {
  type CodeRef,
  createFailureReason,
  type HostPlan,
  listVersionBundles,
  omitUndefined,
  toTopicLabel
} from '@instar/formats'
import { isDiskFull, ScratchFolderManager } from '@instar/disk'
import { CallHealthMonitor, CallRateMonitor, type Driver, type ServiceExit, StateTableChecker } from '@instar/driver'
import {
  CallerAuthenticator,
  MemberListWatcher,
  PeerRpcService,
  rejectUndeclaredCall,
  TimerRunner,
  type HelloFilter
} from '@instar/gateway'
import { ClassDriver, FullDiskRecovery, HostPidRegistry, type HostProcessStats, MethodFaultLog } from '@instar/host'
import { StateSizeMeter } from '../storage/state-size.js'
import { BundleExchange, isBundleStillPropagating, listBundleSources } from '@instar/network'
import { BundleStore } from '@instar/network/store'
import { readBootId } from '@instar/sandbox'
import { isValidAuthorPass } from '@instar/signer/internal'
import { WebAssetTracker } from '../storage/asset-releases.js'
import { DiskCleaner } from '../storage/cleaner.js'
import { DataFolderMonitor } from '../storage/data-folder-monitor.js'
import { findInstallationProblem, installationFolder } from '../installation.js'
import { ServiceExceptionLog } from '../operator/status/exceptions.js'
import { GarbageCollector } from '../operator/control/collect-garbage.js'
import { PeerMetrics } from '../operator/metrics/peer-metrics.js'
import { monoMs, sampleClocks, wallMs } from '../clock.js'
import { createDrivers, createQuerySampler } from './drivers.js'
import type { PeerFoundation } from './foundation.js'
import { buildOwnRpcHello, listRevokedPeersForHello, redactMembershipFromHello } from './hello.js'
import { measureMachineResources } from './machine.js'
import { createProxyForMemberCalls } from './member-parts.js'
import type { NetworkComponents } from './network-parts.js'
import { OutageMonitor } from './outage-monitor.js'
import { EffectRunner } from '../engine/perform.js'
import { isVersionForbidden, StateRehearsalCoordinator } from '../engine/state-rehearsals.js'

export type ServiceComponents = ReturnType<typeof createServiceComponents>

/** Creates the components that run the service: its code, its state, the host process and the calls to it. */
export function createServiceComponents(foundation: PeerFoundation, network: NetworkComponents) {
  // `PeerRpcService` passes incoming calls to the host, so it is created after the host. No host process starts before both exist.
  const hostParts: HostProcessComponents = createHostProcessComponents(foundation, network, () => callParts.rpc)
  const callParts = createCallComponents(foundation, network, hostParts)
  const effectParts = createEffectComponents(foundation, network, hostParts)
  return { ...hostParts, ...callParts, ...effectParts }
}

type HostProcessComponents = ReturnType<typeof createHostProcessComponents>

function createHostProcessComponents(
  foundation: PeerFoundation,
  { run, trust, admission }: NetworkComponents,
  rpc: () => PeerRpcService
) {
  const { config, serviceConfig, directory, log, faults, events, engine, input } = foundation
  const { paths } = directory
  const { network } = config

  // The components that manage the code and the state on disk.
  const isUpdate = (bundle: string): boolean =>
    engine.state.trusted.some(({ descriptor }) => Object.values(descriptor.instar?.files ?? {}).includes(bundle))
  const bundles = new BundleStore({
    directory: paths.bundles,
    // Reuse files from Instar's installation folder only for updates of Instar. Otherwise any author could probe that folder's contents
    // with a crafted manifest. The authors of updates gain nothing from this, because their code runs outside the sandbox anyway.
    similarFolderOf: bundle => (config.selfUpdate && isUpdate(bundle) ? installationFolder : undefined),
    onDamaged: (bundle, detail) => {
      log.error({ bundle, detail }, 'a bundle is damaged on disk and is fetched again')
      input({ fact: 'bundleLost', bundle })
    }
  })
  const isAdmitted = (peer: string): boolean => isAdmittedPeer(engine.state, peer, sampleClocks())
  const exchange = createBundleExchange(foundation, trust, { store: bundles, isAdmitted })
  const modulePath = (ref: CodeRef): Promise<string> => bundles.modulePath(ref)
  const stateTables = new StateTableChecker({ directory: paths.state, log, now: monoMs })
  const volumes = (): string[] => drivers.programs.listStateVolumes()
  const stateSize = new StateSizeMeter({ directory: paths.state, volumes, log, now: monoMs })
  const scratch = new ScratchFolderManager(paths.scratch)
  const dataWatch: DataFolderMonitor = new DataFolderMonitor({
    stateDirectory: paths.state,
    log,
    now: monoMs,
    onProblem: problem => driver.stopService(problem),
    onDiskChange: () => events.emit('statusChanged')
  })
  events.on('pause', () => dataWatch.requestStamp())

  // The components that run and monitor the host process.
  const health = new CallHealthMonitor({
    state: () => engine.state,
    input,
    isDiskAtFault: () => isDiskFull(paths.state) || dataWatch.findProblem() !== undefined,
    now: monoMs
  })
  events.on('stateChanged', () => health.onStateChanged())
  const exceptions = new ServiceExceptionLog(log, wallMs)
  const onException = (report: unknown, plan: HostPlan): void => exceptions.add(report, plan, engine.state.log)
  const faultRecord = new MethodFaultLog(wallMs)
  events.on('fault', fault => faultRecord.add(fault))
  const hostRecord = new HostPidRegistry(paths.hosts, log)
  const onExit = ({ plan, cause, process, crash, isReplaced }: ServiceExit): void => {
    const isCrash = crash !== undefined && !health.exemptIfDiskFault()
    const blame = isCrash
      ? { crash: true as const, ...omitUndefined(crash) }
      : omitUndefined({ isFirstStart: crash?.isFirstStart })
    const reason = createFailureReason('hostEnded', cause, process)
    input({ fact: 'hostExited', plan: plan.plan, cause: reason, ...blame, ...omitUndefined({ isReplaced }) })
  }
  const shared = { scratch, onExit, dataProblem: () => dataWatch.findProblem() }
  const members = watchMembers(foundation, admission, () => {
    host.membersChanged()
    memberCalls.membersChanged()
    events.emit('membersChanged')
  })
  const { memberCalls, connectMembers } = createProxyForMemberCalls(foundation, members, health)
  const querySample = createQuerySampler(foundation)
  const host: ClassDriver = new ClassDriver({
    ...shared,
    checkTables: (signal, restFactor) => stateTables.checkNewTables(signal, restFactor),
    stateDirectory: paths.state,
    modulePath,
    network,
    peer: engine.state.config.peer,
    members: () => members.encodedMembers(),
    config: () => serviceConfig.values,
    outgoing: call => rpc().call(call),
    log,
    now: monoMs,
    isCommitted: revision =>
      lowestRunnableVersion(engine.state) === engine.state.running && revision <= engine.state.running,
    refuseCommands: () => run.findCommandRejection(),
    isAdmitted,
    onException,
    onFault: fault => events.emit('fault', fault),
    dev: config.dev,
    sample: querySample,
    watch: config.timing,
    queue: config.queue,
    record: hostRecord,
    sandbox: foundation.sandbox,
    bundlesFolder: paths.bundles,
    health,
    onBroken: error => {
      events.emit('problem', error.message)
      events.emit('hostBroken')
    },
    onSimulationFailed: ({ plan }, { revision, cause, kind, machine, by }) => {
      const why = omitUndefined({ transient: machine === undefined ? undefined : true, by })
      const code = machine === undefined ? (kind === 'build' ? 'transform' : 'simulation') : 'machine'
      input({ fact: 'simulationFailed', plan, revision, cause: createFailureReason(code, cause), ...why })
      if (machine === 'StateDamaged') events.emit('stateDamaged', plan)
    },
    onUnreadable: ({ plan }, cause) =>
      input({ fact: 'unreadable', plan, cause: createFailureReason('unreadable', cause) }),
    onTimers: revisions => events.emit('timers', revisions),
    onUnconvertedCalls: revisions => events.emit('unconvertedCalls', revisions),
    onStale: runs => events.emit('stale', runs),
    onBuilt: (plan, revision) => input({ fact: 'simulationBuilt', plan: plan.plan, revision }),
    dieAfterCommand: faults?.hostDiesAfterCommand
  })
  // Only a peer without a sandbox needs a writable folder with a release's files. A sandbox mounts these files read-only anyway.
  const folderOf = (bundle: string): Promise<string> =>
    bundles.programFolder(bundle, foundation.sandbox === undefined ? 'writable' : 'readOnly')
  const drivers = createDrivers(foundation, {
    ...shared,
    host,
    folderOf,
    modulePath,
    onMessages(running, topic, counts) {
      let [accepted, refused] = [0, 0]
      for (const { version, outcome, count, isJudged } of counts) {
        rpc().received.add(toTopicLabel(topic), { version, method: topic }, outcome, count)
        if (isJudged && outcome === 'ok') accepted += count
        else if (isJudged) refused += count
      }
      if (accepted + refused > 0) health.recordMessages(running, topic, accepted, refused)
    },
    members: memberCalls,
    tables: stateTables.whole
  })
  const driver: Driver = drivers.driver
  // Take `serving` and `facades` from the driver instead of the host process, because a peer that runs a program usually has no host process.
  const hostStats = async (): Promise<HostProcessStats> => ({
    ...(await host.stats()),
    serving: driver.serving,
    facades: driver.lastServed()?.facades ?? []
  })
  events.on('stateDamaged', plan => {
    // The host process failed while building the state for a newer version, and can no longer write to the database. Replace that process
    // immediately, because the running version needs the same database.
    if (host.broken() !== undefined) input({ fact: 'hostSpent', plan })
  })
  const spentHost = new FullDiskRecovery({
    directory: paths.root,
    broken: () => host.broken(),
    onRoom: () => {
      const { plan } = engine.state.host
      if (plan !== undefined) input({ fact: 'hostSpent', plan: plan.plan })
    },
    now: monoMs
  })
  events.on('hostBroken', () => spentHost.handleWriteFailure())
  const outages = new OutageMonitor({
    condition: () => ({
      writeError: host.broken(),
      isDiskFull: dataWatch.isDiskFull,
      isCopy: run.findCommandRejection() !== undefined,
      holdsCalls: engine.state.host.status === 'up' && !driver.serving
    }),
    input,
    beat: () => engine.beat()
  })
  events.on('hostBroken', () => outages.check())
  events.on('stateChanged', () => outages.onStateChanged())

  return {
    bundles,
    exchange,
    stateTables,
    stateSize,
    scratch,
    dataWatch,
    exceptions,
    health,
    faultRecord,
    host,
    hostStats,
    spentHost,
    outages,
    querySample,
    members,
    memberCalls,
    connectMembers,
    ...drivers
  }
}

function watchMembers(
  { engine, events, signal }: PeerFoundation,
  admission: NetworkComponents['admission'],
  onChange: () => void
): MemberListWatcher {
  const members = new MemberListWatcher({
    state: () => engine.state,
    ownAdmission: () => admission.ownAdmission(),
    now: sampleClocks,
    onChange,
    signal
  })
  events.on('stateChanged', () => members.notifyRosterChanged())
  return members
}

function createBundleExchange(
  { options, config, log, events, refusals, overlay, engine }: PeerFoundation,
  trust: NetworkComponents['trust'],
  init: { readonly store: BundleStore; readonly isAdmitted: (peer: string) => boolean }
): BundleExchange {
  return new BundleExchange({
    ...init,
    overlay,
    refusals,
    mbits: config.bundleMbits,
    ...options.visitor,
    mayDownload: (peer, pass) =>
      pass === undefined ? init.isAdmitted(peer) : isValidAuthorPass(trust.state(), peer, pass),
    isPublished: bundle =>
      engine.state.trusted.some(({ descriptor }) => listVersionBundles(descriptor).includes(bundle)),
    onProgress: () => events.emit('statusChanged'),
    onLiar: (peer, bundle, detail) => log.warn({ peer, bundle, detail }, 'a peer sent bytes that are not the bundle')
  })
}

// The components that handle calls.
function createCallComponents(
  foundation: PeerFoundation,
  parts: NetworkComponents,
  { host, hostStats, driver }: HostProcessComponents
) {
  const { config, log, signal, events, refusals, overlay, engine, input } = foundation
  const { trust, admission, credentials, histories, pullInBackground, run } = parts
  const { network } = config

  const timers = new TimerRunner({
    engine,
    host,
    refuseCommands: () => run.findCommandRejection(),
    wallMs,
    log,
    signal
  })
  events.on('timers', revisions => timers.onTimersReported(revisions))
  events.on('unconvertedCalls', revisions => engine.input({ fact: 'unconvertedCalls', revisions }))
  const access = new CallerAuthenticator({
    trusted: () => trust.state(),
    verifyAdmission: announcer => admission.evaluateAdmission(announcer),
    isPublic: config.public,
    memberRule: () =>
      credentials.isPrivate() ? (...caller) => rejectUndeclaredCall(engine.state, ...caller) : undefined,
    wallMs
  })
  const filter: HelloFilter = (own, peer, theirs) => {
    if (credentials.maySeeMembers(peer) || (theirs !== undefined && access.hasCredential(peer, theirs))) return own
    // A new peer may make a call before it has the root document, so it may not know yet whether the network is private. It can still
    // safely send its unfiltered hello message, because the only peers that it could reveal are those in its ticket.
    if (!credentials.isPrivate() && credentials.selectOwnCredential(peer).certificate !== undefined) return own
    return config.public ? redactMembershipFromHello(own) : undefined
  }
  const rpc = new PeerRpcService({
    access,
    facadeOf: revision => driver.lastServed()?.facades.find(each => each.revision === revision),
    overlay,
    hello: () => ({
      ...buildOwnRpcHello(engine, overlay, network),
      revoked: listRevokedPeersForHello(engine, trust.state()),
      ...omitUndefined({ certificate: admission.ownCertificate()?.text })
    }),
    helloFilter: () => (credentials.isOpenNetwork() ? undefined : filter),
    locate: peer => parts.lookup.locate(peer),
    routes: () => engine.routes(),
    versionLog: () => engine.state.log,
    servedBy: peer => engine.state.roster.get(peer)?.announcement.served,
    host: driver,
    plan: () => driver.lastServed()?.plan,
    forgetRuns: runs => host.forgetRuns(runs),
    // A changed boot id means that the machine has rebooted, possibly after a power cut. Only Linux and macOS provide a boot id. On other
    // systems, use a new random id at each start, so that a power cut is always assumed.
    bootId: readBootId() || randomUUID(),
    // If a call uses a version that this peer does not know, fetch the version's descriptor from the caller, which must have it (R3).
    onHigherVersion: pullInBackground,
    onHello: (peer, { role, versions }) => {
      if (role === 'peer')
        histories.check(
          peer,
          versions.map(([version, chainId]) => ({ version, chainId }))
        )
    },
    onOtherHistory: peer => histories.noteMismatch(peer),
    onUse: version => input({ fact: 'used', version }),
    refusals,
    now: monoMs,
    log
  })
  events.on('stale', runs => rpc.subscriptions.invalidate(runs))
  events.on('certificateChanged', () => rpc.sendHello())
  // Send the hello message again when the admission document changes. A client may have connected before this peer could recognise the
  // client's token.
  trust.onChange(({ role }) => {
    if (role === 'admission' && credentials.isPrivate()) rpc.addressesChanged()
  })
  events.on('stateChanged', () => rpc.helloChanged())
  const load = new CallRateMonitor({
    calls: () => Object.values(rpc.received.countPerVersion()).reduce((sum, { calls }) => sum + calls, 0),
    report: callsPerSecond => input({ fact: 'load', callsPerSecond }),
    now: monoMs
  })
  const metrics = new PeerMetrics({
    state: () => engine.state,
    routes: () => engine.routes(),
    hostStats,
    calls: rpc.received,
    subscriptions: () => rpc.subscriptions.counts(),
    refusals: () => refusals.all(),
    outgoing: () => rpc.counters
  })
  events.on('fault', fault => metrics.recordFault(fault))

  return { access, rpc, load, metrics }
}

// Creates the components that carry out the decisions of the core state machine.
function createEffectComponents(
  foundation: PeerFoundation,
  { announcements, history }: NetworkComponents,
  hostParts: HostProcessComponents
) {
  const { directory, log, signal, events, overlay, engine, input } = foundation
  const { bundles, exchange, stateSize, scratch, programs, driver } = hostParts
  const { paths } = directory

  const assetReleases = new WebAssetTracker({
    bundles,
    wallMs,
    log,
    directory: paths.bundles,
    state: () => engine.state,
    routes: () => engine.routes()
  })
  events.on('stateChanged', () => assetReleases.recordRunning())
  const cleaner = new DiskCleaner({
    bundles,
    driver,
    paths,
    scratch,
    wallMs,
    log,
    neededByPages: () => assetReleases.neededBundles(),
    onStates: states => input({ fact: 'oldStates', states })
  })
  const garbage = new GarbageCollector({
    state: () => engine.state,
    input,
    cleaner,
    bundles,
    driver,
    paths,
    scratch,
    wallMs,
    monoMs,
    programs
  })
  const machineProblem = (): string | undefined => hostParts.dataWatch.findProblem() ?? findInstallationProblem()
  const stateRehearsals = new StateRehearsalCoordinator({
    machineProblem,
    rehearse: (plans, signal, onProgress) => driver.rehearseState({ ...plans, signal, onProgress }),
    onProgress: (version, progress) => events.emit('rehearsing', version, progress)
  })
  // If a version is halted, also cancel any rehearsal of that version that an operator has started (P1).
  events.on('stateChanged', () => stateRehearsals.cancelIf(version => isVersionForbidden(engine.state, version)))
  const performer = new EffectRunner({
    cleaner,
    bundles,
    exchange,
    driver,
    stateRehearsals,
    announcements,
    input,
    log,
    wallMs,
    signal,
    machineProblem,
    withSteps: content => history.withSteps(content),
    compactJournal: () => engine.compact(),
    providers: bundle => listBundleSources(engine.state, [...overlay.neighbours()], bundle, sampleClocks()),
    searchProviders(bundle) {
      if (!isBundleStillPropagating(engine.state, [...overlay.neighbours()], bundle, sampleClocks()))
        overlay.dialMorePeers()
    },
    measure: () => measureMachineResources({ directory: paths.state, stateSize, log }),
    checkProgram: ({ check }) => programs.check(check),
    checkDatabases: program => programs.checkDatabases(program),
    async probe(probe) {
      const outcome = await driver.probe(probe, signal)
      return outcome.ok || !hostParts.health.exemptIfDiskFault() ? outcome : { ...outcome, code: 'Busy' }
    },
    onStage: (version, detail) => events.emit('stage', version, detail),
    onPause: (version, pauseMs) => events.emit('pause', version, pauseMs)
  })
  events.on('effect', effect => performer.perform(effect))

  return { assetReleases, garbage, stateRehearsals, performer }
}
