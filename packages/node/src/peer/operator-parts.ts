import { instarVersion } from '@instar/core'
import { copyPeer } from '../backup/copy-peer.js'
import { ControlServer } from '../operator/control/control-server.js'
import { PeerController } from '../operator/control/peer-control.js'
import { MetricsServer } from '../operator/metrics/metrics-server.js'
import { StatusReporter } from '../operator/status/status-reporter.js'
import { TcpListener } from '../calls/tcp-listener.js'
import { wallMs } from '../clock.js'
import type { Foundation } from './foundation.js'
import type { NetworkParts } from './network-parts.js'
import type { ObjectParts } from './object-parts.js'

/** Creates the parts for operators: the control API, the metrics and the listeners for callers. */
export function createOperatorParts(foundation: Foundation, network: NetworkParts, object: ObjectParts) {
  const { config, directory, log, signer, events } = foundation
  const { paths, audit } = directory
  const { renewal } = network
  const parts = { ...foundation, ...network, ...object }

  const reporter = new StatusReporter({
    ...parts,
    renewal: renewal === undefined || signer === undefined ? undefined : { signer, status: () => renewal.status() },
    stateDirectory: paths.state,
    audit
  })
  events.on('stateChanged', () => reporter.changed())
  events.on('statusChanged', () => reporter.changed())
  events.on('problem', sentence => reporter.problem(sentence))
  events.on('stage', (version, detail) => reporter.stage(version, detail))
  events.on('pause', (version, pauseMs) => reporter.pause(version, pauseMs))
  events.on('rehearsing', (version, progress) => reporter.rehearsing(version, progress))

  const control = new PeerController({
    ...parts,
    reporter,
    logPath: paths.log,
    copyPeer: signal => copyPeer(parts, AbortSignal.any([signal, foundation.signal]))
  })
  const server = new ControlServer({ dataDirectory: paths.root, control, instar: instarVersion, log, now: wallMs })
  const metricsServer =
    config.metrics && new MetricsServer({ address: config.metrics, metrics: () => control.metrics(), log })
  const plan = () => (object.host.lastServed() ?? foundation.engine.state.host).plan
  const isProgram = (): boolean => plan()?.object.program !== undefined
  const tcpListener =
    config.tcp &&
    new TcpListener({
      settings: config.tcp,
      gate: object.programs.gate,
      holdMs: config.queue.ageMaxMs,
      refusal: () =>
        plan() === undefined || isProgram()
          ? network.run.refusal()?.message
          : 'the service is not a program, so use --http',
      log
    })
  // Most peers have no listener, so its code is loaded only when it is needed.
  const startHttp = async () =>
    config.http && (await import('./http-parts.js')).startHttp(config.http, { ...parts, isProgram })
  return { reporter, server, metricsServer, startHttp, tcpListener }
}
