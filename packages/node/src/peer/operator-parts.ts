import { ControlServer } from '../control/control-server.js'
import { MetricsServer } from '../metrics/metrics-server.js'
import { instarVersion } from '../version.js'
import { wallMs } from './clock.js'
import type { Foundation } from './foundation.js'
import { createPeerControl } from './control.js'
import type { NetworkParts } from './network-parts.js'
import type { ObjectParts } from './object-parts.js'

/** Creates the parts for operators: the control API and the metrics. */
export function createOperatorParts(foundation: Foundation, network: NetworkParts, object: ObjectParts) {
  const { config, directory, log, signer, events } = foundation
  const { paths, audit } = directory
  const { renewal } = network
  const control = createPeerControl({
    ...foundation,
    ...network,
    ...object,
    renewal: renewal === undefined || signer === undefined ? undefined : { signer, status: () => renewal.status() },
    audit,
    logPath: paths.log
  })
  events.on('stateChanged', () => control.changed())
  events.on('statusChanged', () => control.changed())
  events.on('problem', sentence => control.problem(sentence))
  events.on('stage', (version, detail) => control.stage(version, detail))
  events.on('pause', (version, pauseMs) => control.pause(version, pauseMs))
  events.on('rehearsing', (version, progress) => control.rehearsing(version, progress))

  const server = new ControlServer({ dataDirectory: paths.root, control, instar: instarVersion, log, now: wallMs })
  const metricsServer =
    config.metrics && new MetricsServer({ address: config.metrics, metrics: () => control.metrics(), log })
  return { control, server, metricsServer }
}
