import { mainEndpoint, contractIdOf, messageOf } from '@instar/core'
import { onDisk } from '@instar/disk'
import type { MemberProtocol, RunningListener } from '@instar/gateway'
import type { HttpSettings } from '@instar/gateway/control'
import {
  createRefuser,
  defaultHttpLimits as limits,
  GrpcConnection,
  KeyStore,
  Listener,
  refuseGrpc,
  type ListenerInit
} from '@instar/gateway/http'
import { breakpointMsMax } from '@instar/host'
import { monoMs } from '../clock.js'
import type { Foundation } from './foundation.js'
import type { NetworkParts } from './network-parts.js'
import type { ObjectParts } from './object-parts.js'

type Parts = Foundation & NetworkParts & ObjectParts & Required<Pick<ListenerInit, 'isProgram' | 'whyNoEndpoint'>>

/** Connects the HTTP listener with the other parts of the peer, and starts it. @throws InstarError PortInUse, BadConfig */
export async function startHttp(settings: HttpSettings, parts: Parts): Promise<RunningListener> {
  const { directory, events, driver, log, whyNoEndpoint } = parts
  const { httpKeys } = directory.paths
  const running = (): number => driver.lastServed()?.plan.object.version ?? 0
  const keys = await onDisk(httpKeys, () => KeyStore.open(httpKeys, limits.keysMax, running))
  events.on('stateChanged', () => {
    keys.saveHistory().catch((thrown: unknown) => log.warn(`${httpKeys} cannot be written: ${messageOf(thrown)}`))
  })
  const assets = () => parts.assetReleases.served()
  const create = (own: Partial<HttpSettings>): Listener =>
    new Listener({ ...listenerInit(parts), settings: { ...settings, ...own }, keys, whyNoEndpoint, assets })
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
export async function startEndpoint(endpoint: string, own: HttpSettings, parts: Parts): Promise<RunningListener> {
  // The operator's rules for tokens and web pages apply to all endpoints.
  const listener = new Listener({ ...listenerInit(parts, endpoint), settings: { ...parts.config.http, ...own } })
  return { url: await listener.start(), stop: () => listener.stop() }
}

/**
 * Creates the handlers that serve or refuse HTTP and gRPC calls from other members' programs. The operator's rules for outside callers do
 * not apply to these calls.
 */
export function createMemberHttp(parts: Parts, kind: 'http' | 'grpc'): MemberProtocol {
  return {
    serve: endpoint =>
      new Listener({
        ...listenerInit(parts, endpoint),
        settings: { address: '' }
      }),
    refuse: kind === 'grpc' ? refuseGrpc : createRefuser()
  }
}

function listenerInit(parts: Parts, endpoint = mainEndpoint): Omit<ListenerInit, 'settings'> {
  const { config, engine, driver, run, runner, rpc, health, sample, access, log, isProgram } = parts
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
    ...(endpoint !== mainEndpoint && { endpoint }),
    http2: {
      // A peer that has just joined does not know yet whether its service uses gRPC. So accept HTTP/2 too, and let callers of either protocol wait.
      isExpected: () => plan() === undefined || isGrpc(),
      serve: (socket, admission, init) => new GrpcConnection(socket, admission, init)
    },
    programGate: runner.gate,
    limits: config.dev?.inspectPort === undefined ? limits : { ...limits, callMs: breakpointMsMax },
    holdMs: config.queue.ageMaxMs,
    served: () => ({
      routes: engine.routes(),
      facades: driver.lastServed()?.facades ?? [],
      running: engine.state.running,
      contractIdOf: route => contractIdOf(engine.state.log, route)
    }),
    refuseCommands: () => run.refusal(),
    now: monoMs
  }
}
