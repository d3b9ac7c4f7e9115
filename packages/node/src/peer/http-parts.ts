import { findCalledContractId, mainEndpointName, messageOf } from '@instar/formats'
import { translateDiskErrors } from '@instar/disk'
import type { MemberProtocolHandler, RunningListener } from '@instar/gateway'
import type { HttpSettings } from '@instar/gateway/control'
import {
  createHttpConnectionRejecter,
  GrpcConnection,
  HttpListener,
  type HttpListenerInit,
  IdempotencyKeyStore,
  defaultHttpLimits as limits,
  rejectGrpcConnection
} from '@instar/gateway/http'
import { debugCallTimeoutMs } from '@instar/host'
import { monoMs } from '../clock.js'
import type { PeerFoundation } from './foundation.js'
import type { NetworkComponents } from './network-parts.js'
import type { ServiceComponents } from './service-parts.js'

type HttpParts = PeerFoundation &
  NetworkComponents &
  ServiceComponents &
  Required<Pick<HttpListenerInit, 'isProgram' | 'whyNoEndpoint'>>

/** Connects the HTTP listener with the other parts of the peer, and starts it. @throws InstarError PortInUse, BadConfig */
export async function startHttpListener(settings: HttpSettings, parts: HttpParts): Promise<RunningListener> {
  const { directory, events, driver, log, whyNoEndpoint } = parts
  const { httpKeys } = directory.paths
  const running = (): number => driver.lastServed()?.plan.object.version ?? 0
  const keys = await translateDiskErrors(httpKeys, () => IdempotencyKeyStore.open(httpKeys, limits.keysMax, running))
  events.on('stateChanged', () => {
    keys.saveHistory().catch((thrown: unknown) => log.warn(`${httpKeys} cannot be written: ${messageOf(thrown)}`))
  })
  const assets = () => parts.assetReleases.servedAssets()
  const create = (own: Partial<HttpSettings>): HttpListener =>
    new HttpListener({ ...buildListenerInit(parts), settings: { ...settings, ...own }, keys, whyNoEndpoint, assets })
  const main = create({})
  const further = Object.entries(settings.versions ?? {}).map(
    ([version, address]) => [version, create({ address, version: Number(version) })] as const
  )
  const stop = async (): Promise<void> => {
    await Promise.all([main.stop(), ...further.map(([, each]) => each.stop())]).finally(() => keys.close())
  }
  try {
    const url = await main.start()
    const versionUrls = []
    for (const [version, each] of further) {
      versionUrls.push(await each.start(`--set http.versions.${version}=<address>`))
      log.info(`${versionUrls.at(-1)} serves version ${version}`)
    }
    return { url, versionUrls, stop }
  } catch (thrown) {
    await stop()
    throw thrown
  }
}

/** Starts the listener for an HTTP or gRPC endpoint other than the main one. @throws InstarError PortInUse, BadConfig */
export async function startEndpointListener(
  endpoint: string,
  own: HttpSettings,
  parts: HttpParts
): Promise<RunningListener> {
  // Inherit the settings of the main HTTP listener, so that the operator's rules for tokens and for requests from web pages apply to all endpoints.
  const listener = new HttpListener({
    ...buildListenerInit(parts, endpoint),
    settings: { ...parts.config.http, ...own }
  })
  return { url: await listener.start(), stop: () => listener.stop() }
}

/**
 * Creates the handlers that serve or refuse HTTP and gRPC calls from other members' programs. The operator's rules for outside callers do
 * not apply to these calls.
 */
export function createHttpHandlerForMemberCalls(parts: HttpParts, kind: 'http' | 'grpc'): MemberProtocolHandler {
  return {
    serve: endpoint =>
      new HttpListener({
        ...buildListenerInit(parts, endpoint),
        settings: { address: '' }
      }),
    refuse: kind === 'grpc' ? rejectGrpcConnection : createHttpConnectionRejecter()
  }
}

function buildListenerInit(parts: HttpParts, endpoint = mainEndpointName): Omit<HttpListenerInit, 'settings'> {
  const { config, engine, driver, run, programs, rpc, health, sample, access, log, isProgram } = parts
  const plan = () => (driver.lastServed() ?? engine.state.host).plan
  const isGrpc = (): boolean => plan()?.object.program?.endpoints?.[endpoint]?.kind === 'grpc'
  return {
    rpc,
    health,
    sample,
    access,
    log,
    isProgram,
    isGrpc,
    ...(endpoint !== mainEndpointName && { endpoint }),
    http2: {
      // A peer that has just joined does not know yet whether its service uses gRPC. So the peer accepts HTTP/2 too, and lets callers of
      // either protocol wait until it knows.
      isExpected: () => plan() === undefined || isGrpc(),
      serve: (socket, admission, init) => new GrpcConnection(socket, admission, init)
    },
    programGate: programs.gate,
    limits: config.dev?.inspectPort === undefined ? limits : { ...limits, callMs: debugCallTimeoutMs },
    holdMs: config.queue.ageMaxMs,
    served: () => ({
      routes: engine.routes(),
      facades: driver.lastServed()?.facades ?? [],
      running: engine.state.running,
      contractIdOf: route => findCalledContractId(engine.state.log, route)
    }),
    refuseCommands: () => run.findCommandRejection(),
    now: monoMs
  }
}
