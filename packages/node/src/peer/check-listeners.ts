import {
  CallError,
  classAtVersion,
  endpointsOf,
  mainEndpointName,
  readyCheckTimeoutMs,
  resolveHealthPolicy
} from '@instar/formats'
import {
  checkListener,
  ContractRoutes,
  createCallHeader,
  type EndpointListeners,
  type ListenerToCheck
} from '@instar/gateway'
import { createTokenProof } from '@instar/rpc/token'
import { contractMethodName, encodeValue } from '@instar/simulator-runtime/codec'
import type { PeerFoundation } from './foundation.js'
import type { ServiceComponents } from './service-parts.js'

/** The components of a peer that are needed to health-check its listeners. */
export type ListenerCheckDependencies = PeerFoundation &
  Pick<ServiceComponents, 'access' | 'driver' | 'rpc'> & { readonly endpoints: EndpointListeners }

type CheckTarget = Omit<ListenerToCheck, 'secret'>

/** Sends the service's health check through each of the peer's listeners. Returns a message about the first listener that fails, or undefined. */
export async function findBrokenListener(parts: ListenerCheckDependencies): Promise<string | undefined> {
  const { engine, access, config, driver, signal } = parts
  const { log, lineage, running } = engine.state
  if (lineage === undefined) return undefined
  const at = classAtVersion(log, lineage, running)
  const targets = at.upgrade.program === undefined ? await listClassTargets(parts, at) : listProgramTargets(parts, at)
  // Send the health check without a version, as most callers do. Specify the running version only if a request without a version could be
  // routed to an older version.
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
 * Checks that the peer accepts the client library, by requesting the service's contract in the same way as that library. One request
 * carries a token. If the peer is public, a second request carries none. Returns a message if a request is refused.
 */
async function findRefusedClient(
  parts: ListenerCheckDependencies,
  at: RunningClass,
  secret: string
): Promise<string | undefined> {
  const { rpc, config, engine } = parts
  // Skip a program that declares no methods. The client library cannot call such a program, and the request would needlessly start a host process.
  if (findFacade(parts, at)?.methods.length === 0) return undefined
  const id = 'instar-check'
  const header = createCallHeader({ ...at, version: engine.state.running }, contractMethodName, readyCheckTimeoutMs)
  for (const credential of [{ token: createTokenProof(secret, config.network, id) }, ...(config.public ? [{}] : [])]) {
    const { channel } = await rpc.connectClient(id, credential)
    const response = await channel.request(header, encodeValue([])).catch((thrown: unknown) => thrown)
    await channel.close()
    if (response instanceof CallError && response.code === 'NotAdmitted')
      return `for the client library refused a caller ${'token' in credential ? 'with' : 'without'} a token`
  }
  return undefined
}

function findFacade({ driver }: ListenerCheckDependencies, { revision }: RunningClass) {
  return driver.lastServed()?.facades.find(each => each.revision === revision)
}

type RunningClass = ReturnType<typeof classAtVersion>

/**
 * Lists the health checks for a program's listeners. Each requests the endpoint's `ready` path, or else `/`. For gRPC, it calls the health
 * service.
 */
function listProgramTargets(
  { endpoints, serviceConfig }: ListenerCheckDependencies,
  { upgrade: { program } }: RunningClass
): CheckTarget[] {
  const declared = endpointsOf(program ?? {})
  return (endpoints.status() ?? []).flatMap(({ name, kind, port, listeners }) => {
    const checks = [declared.find(each => each.name === name)?.ready, name === mainEndpointName && program?.ready]
    const path = checks.find((each): each is string => typeof each === 'string' && each.startsWith('/')) ?? '/'
    const target = { path, isGrpc: kind === 'grpc', service: { host: '127.0.0.1', port } }
    if (name === mainEndpointName) return [...listeners, ...endpoints.versionUrls].map(url => ({ ...target, url }))
    const isPublic = serviceConfig.endpointBindings().some(each => each.name === `endpoint.${name}` && each.isPublic)
    return listeners.map(url => ({ ...target, url, public: isPublic }))
  })
}

/**
 * Lists the health checks for a class's listeners. Each check calls the class's probe if possible. Otherwise it requests the class's
 * contract, which also tests the host process.
 */
async function listClassTargets(parts: ListenerCheckDependencies, at: RunningClass): Promise<CheckTarget[]> {
  const { engine, endpoints, driver, signal } = parts
  const { className, revision } = at
  const { probe } = resolveHealthPolicy(at.upgrade)
  const facade = findFacade(parts, at)
  const route = facade && ContractRoutes.of(facade).methods.find(({ name }) => name === probe?.method)
  // Return before the import below if there is no HTTP listener, so that such a peer never loads the HTTP modules.
  const urls = [...endpoints.mainUrls, ...endpoints.versionUrls].filter(url => url.startsWith('http'))
  if (urls.length === 0) return []
  const { openApiPath } = await import('@instar/gateway/http')
  const { method, args, path } =
    probe !== undefined && route?.kind === 'query' && route.http === undefined
      ? { ...probe, path: `${route.path}?args=${encodeURIComponent(probe.args)}` }
      : { method: contractMethodName, args: '[]', path: openApiPath }
  const { running: version } = engine.state
  const call = {
    effect: 'probe',
    id: 0,
    version,
    className,
    revision,
    method,
    args,
    timeoutMs: readyCheckTimeoutMs
  } as const
  const service = async (): Promise<boolean> => (await driver.probe(call, signal)).ok
  return urls.map(url => ({ url, path, service }))
}
