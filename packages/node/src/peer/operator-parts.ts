import { CallError, endpointsOf, instarVersion, mainEndpointName, messageOf } from '@instar/formats'
import { EndpointListeners, TcpListener, type TcpListenerInit } from '@instar/gateway'
import type { TcpSettings } from '@instar/gateway/control'
import { copyPeerForBackup } from '../backup/copy-peer.js'
import { ControlServer } from '../operator/control/control-server.js'
import { PeerController } from '../operator/control/peer-control.js'
import { MetricsServer } from '../operator/metrics/metrics-server.js'
import { buildSharedFailureOutput } from '../operator/status/shared-output.js'
import { StatusReporter } from '../operator/status/status-reporter.js'
import { wallMs } from '../clock.js'
import { distrustStoredResponses } from '../storage/stored-responses.js'
import type { PeerFoundation } from './foundation.js'
import { createMemberConnectionGate } from './member-parts.js'
import type { NetworkComponents } from './network-parts.js'
import type { ServiceComponents } from './service-parts.js'
import { Notifier } from '../operator/notify/notifier.js'

/** Creates the components for operators: the control API, the metrics and the listeners for callers. */
export function createOperatorComponents(
  foundation: PeerFoundation,
  network: NetworkComponents,
  object: ServiceComponents
) {
  const { config, directory, log, signer, events } = foundation
  const { paths, audit } = directory
  const { renewal } = network
  const listeners = createListeners({ ...foundation, ...network, ...object })
  const parts = { ...foundation, ...network, ...object, ...listeners }

  const notifier =
    config.notify === undefined
      ? undefined
      : new Notifier({
          command: config.notify,
          path: paths.events,
          network: config.network,
          log,
          state: () => parts.engine.state,
          problems: () => reporter.status().problemRecords,
          onChange: () => events.emit('statusChanged')
        })
  events.on('stateChanged', () => notifier?.changed())
  const reporter: StatusReporter = new StatusReporter({
    notifier,
    whyNoSandbox: foundation.whyNoSandbox,
    ...parts,
    renewal: renewal === undefined || signer === undefined ? undefined : { signer, status: () => renewal.status() },
    stateDirectory: paths.state,
    databasesDirectory: paths.databases,
    audit
  })
  events.on('stateChanged', () => reporter.changed())
  events.on('statusChanged', () => reporter.changed())
  events.on('problem', sentence => reporter.reportProblem(sentence))
  events.on('stage', (version, detail) => reporter.reportStage(version, detail))
  events.on('pause', (version, pauseMs) => reporter.recordPause(version, pauseMs))
  events.on('rehearsing', (version, progress) => reporter.reportRehearsalProgress(version, progress))

  parts.sync.setDetailsProvider(() => ({
    name: config.name,
    shared: config.shareOutput
      ? buildSharedFailureOutput(parts.engine.state, parts.programs.lastFailure(), parts.exceptions.list())
      : undefined
  }))
  const control = new PeerController({
    ...parts,
    reporter,
    logPath: paths.log,
    copyPeer: signal => copyPeerForBackup(parts, AbortSignal.any([signal, foundation.signal]))
  })
  const server = new ControlServer({ dataDirectory: paths.root, control, instar: instarVersion, log, now: wallMs })
  const metricsServer =
    config.metrics &&
    new MetricsServer({
      address: config.metrics,
      log,
      metrics: () => control.metrics(),
      catchUp: () => parts.access.catchUp,
      admitsRemote: secret =>
        !parts.credentials.isPrivate() || !(parts.access.findTokenBySecret(secret) instanceof CallError)
    })
  return { reporter, notifier, server, metricsServer, ...listeners }
}

function createListeners(parts: PeerFoundation & NetworkComponents & ServiceComponents) {
  const { config, engine, events, driver, programs, health, run, log } = parts
  const plan = () => (driver.lastServed() ?? engine.state.host).plan
  const isProgram = (): boolean => plan()?.object.program !== undefined
  const whyNoEndpoint = (): string | undefined =>
    endpointsOf(plan()?.object.program ?? {}).some(each => each.name === mainEndpointName)
      ? undefined
      : `the program has no endpoint with the name ${mainEndpointName}`
  const whyNoTcp = (): string | undefined =>
    plan() === undefined || isProgram() ? whyNoEndpoint() : 'the service is not a program, so use --http'
  const createTcp = (
    settings: TcpSettings,
    endpoint?: string,
    gate: TcpListenerInit['gate'] = programs.gate
  ): TcpListener =>
    new TcpListener({
      settings,
      endpoint,
      gate,
      health,
      log,
      holdMs: config.queue.ageMaxMs,
      refusal: () => (endpoint === undefined ? whyNoTcp() : undefined) ?? run.findCommandRejection()?.message
    })
  // Most peers have no HTTP listener, so its code is loaded only when it is needed.
  const loadHttp = () => import('./http-parts.js')
  const httpParts = { ...parts, isProgram, whyNoEndpoint }
  const endpoints = new EndpointListeners({
    bindEndpoints: (program, values, isSecond) => programs.bindEndpoints(program, values, isSecond),
    async listen({ name, kind }, settings) {
      if (kind !== 'tcp') return (await loadHttp()).startEndpointListener(name, settings, httpParts)
      const listener = createTcp(settings, name)
      return { url: await listener.start(), stop: () => listener.stop() }
    },
    onChange: () => events.emit('statusChanged')
  })
  programs.onEndpoints((program, bound) => endpoints.reconcile(program, bound))
  const portOf = (name: string | undefined) => endpoints.status()?.find(each => each.name === name)?.port
  parts.connectMembers({
    http: async () => (await loadHttp()).createHttpHandlerForMemberCalls(httpParts, 'http'),
    grpc: async () => (await loadHttp()).createHttpHandlerForMemberCalls(httpParts, 'grpc'),
    tcp: async () => ({
      serve: name => createTcp({ address: '' }, name, createMemberConnectionGate(parts, programs.gate, portOf)),
      refuse: socket => socket.resetAndDestroy()
    })
  })
  return {
    endpoints,
    tcpListener: config.tcp && createTcp(config.tcp),
    startHttp: async () => {
      if (config.http !== undefined) return (await loadHttp()).startHttpListener(config.http, httpParts)
      // Without a listener, the store of Idempotency-Keys misses the rollbacks of this run.
      await distrustStoredResponses(parts.directory.paths).catch((thrown: unknown) => parts.log.warn(messageOf(thrown)))
      return undefined
    }
  }
}
