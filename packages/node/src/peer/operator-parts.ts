import { ControlServer } from '../control/control-server.js'
import { Tokens } from '../http/tokens.js'
import { MetricsServer } from '../metrics/metrics-server.js'
import { instarVersion } from '../version.js'
import { wallMs } from '../clock.js'
import type { Foundation } from './foundation.js'
import { createPeerControl } from './control.js'
import type { NetworkParts } from './network-parts.js'
import type { ObjectParts } from './object-parts.js'

/** Creates the parts for operators: the control API, the metrics and the HTTP listener. */
export function createOperatorParts(foundation: Foundation, network: NetworkParts, object: ObjectParts) {
  const { config, directory, log, signer, events } = foundation
  const { paths, audit } = directory
  const { renewal } = network
  const tokens = new Tokens(directory, wallMs)
  const control = createPeerControl({
    ...foundation,
    ...network,
    ...object,
    renewal: renewal === undefined || signer === undefined ? undefined : { signer, status: () => renewal.status() },
    audit,
    tokens,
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
  // Most peers have no listener, so its code is loaded only when it is needed.
  const startHttp = async () =>
    config.http &&
    (await import('./http-parts.js')).startHttp(config.http, { ...foundation, ...network, ...object, tokens })
  return { control, server, metricsServer, tokens, startHttp }
}
