import { CallError, classAt, endpointsOf, healthPolicyOf, mainEndpoint, readyCheckMs } from '@instar/core'
import {
  callHeader,
  checkListener,
  ContractRoutes,
  type CheckedListener,
  type EndpointListeners
} from '@instar/gateway'
import { proveToken } from '@instar/rpc/token'
import { contractMethod, encodeValue } from '@instar/simulator-runtime/codec'
import type { Foundation } from './foundation.js'
import type { ObjectParts } from './object-parts.js'

/** The components of a peer that are needed to health-check its listeners. */
export type ListenerParts = Foundation &
  Pick<ObjectParts, 'access' | 'driver' | 'rpc'> & { readonly endpoints: EndpointListeners }

type Target = Omit<CheckedListener, 'secret'>

/** Sends the service's health check through each of the peer's listeners. Returns a message about the first listener that fails, or undefined. */
export async function findBrokenListener(parts: ListenerParts): Promise<string | undefined> {
  const { engine, access, config, driver, signal } = parts
  const { log, lineage, running } = engine.state
  if (lineage === undefined) return undefined
  const at = classAt(log, lineage, running)
  const targets = at.upgrade.program === undefined ? await targetsOfClass(parts, at) : targetsOfProgram(parts, at)
  // Send the check without a version, as most callers do. Name the running version only if the check could otherwise reach an older contract.
  const hasChoice =
    driver.lastServed()?.facades.length !== 1 || (config.http?.version ?? config.http?.versions) !== undefined
  const version = hasChoice ? running : undefined
  return access.withOwnToken(async secret => {
    const failures = await Promise.all(
      targets.map(async target => {
        const failure = await checkListener({ ...config.http, ...target, secret, version }, signal)
        return failure && `${target.url} failed the check: ${failure}`
      })
    )
    return failures.find(each => each !== undefined) ?? findRefusedClient(parts, at, secret)
  })
}

/**
 * Requests the contract as the client library does: with a token, and at a public peer also without one. Returns a message if the request
 * is refused.
 */
async function findRefusedClient(parts: ListenerParts, at: RunningClass, secret: string): Promise<string | undefined> {
  const { rpc, config, engine } = parts
  // The library cannot call a program without a contract, and the request would start a host process for it.
  if (facadeOf(parts, at)?.methods.length === 0) return undefined
  const id = 'instar-check'
  const header = callHeader({ ...at, version: engine.state.running }, contractMethod, readyCheckMs)
  for (const credential of [{ token: proveToken(secret, config.network, id) }, ...(config.public ? [{}] : [])]) {
    const { channel } = await rpc.connectClient(id, credential)
    const answer = await channel.request(header, encodeValue([])).catch((thrown: unknown) => thrown)
    await channel.close()
    if (answer instanceof CallError && answer.code === 'NotAdmitted')
      return `for the client library refused a caller ${'token' in credential ? 'with' : 'without'} a token`
  }
  return undefined
}

function facadeOf({ driver }: ListenerParts, { revision }: RunningClass) {
  return driver.lastServed()?.facades.find(each => each.revision === revision)
}

type RunningClass = ReturnType<typeof classAt>

/**
 * Lists the health checks for a program's listeners. Each requests the endpoint's `ready` path, or else `/`. For gRPC, it calls the health
 * service.
 */
function targetsOfProgram(
  { endpoints, serviceConfig }: ListenerParts,
  { upgrade: { program } }: RunningClass
): Target[] {
  const declared = endpointsOf(program ?? {})
  return (endpoints.status() ?? []).flatMap(({ name, kind, port, listeners }) => {
    const checks = [declared.find(each => each.name === name)?.ready, name === mainEndpoint && program?.ready]
    const path = checks.find((each): each is string => typeof each === 'string' && each.startsWith('/')) ?? '/'
    const target = { path, isGrpc: kind === 'grpc', service: { host: '127.0.0.1', port } }
    if (name === mainEndpoint) return [...listeners, ...endpoints.versionUrls].map(url => ({ ...target, url }))
    const isPublic = serviceConfig.endpointBindings().some(each => each.name === `endpoint.${name}` && each.isPublic)
    return listeners.map(url => ({ ...target, url, public: isPublic }))
  })
}

/**
 * Lists the health checks for a class's listeners. Each calls the class's probe, or else requests its contract, which also involves the
 * host process.
 */
async function targetsOfClass(parts: ListenerParts, at: RunningClass): Promise<Target[]> {
  const { engine, endpoints, driver, signal } = parts
  const { className, revision } = at
  const { probe } = healthPolicyOf(at.upgrade)
  const facade = facadeOf(parts, at)
  const route = facade && ContractRoutes.of(facade).methods.find(({ name }) => name === probe?.method)
  // The HTTP code is loaded only by peers that have a listener.
  const urls = [...endpoints.mainUrls, ...endpoints.versionUrls].filter(url => url.startsWith('http'))
  if (urls.length === 0) return []
  const { openApiPath } = await import('@instar/gateway/http')
  const { method, args, path } =
    probe !== undefined && route?.kind === 'query' && route.http === undefined
      ? { ...probe, path: `${route.path}?args=${encodeURIComponent(probe.args)}` }
      : { method: contractMethod, args: '[]', path: openApiPath }
  const { running: version } = engine.state
  const call = { effect: 'probe', id: 0, version, className, revision, method, args, timeoutMs: readyCheckMs } as const
  const service = async (): Promise<boolean> => (await driver.probe(call, signal)).ok
  return urls.map(url => ({ url, path, service }))
}
