import { classAt, endpointsOf, healthPolicyOf, mainEndpoint, readyCheckMs } from '@instar/core'
import { contractMethod } from '@instar/simulator-runtime/codec'
import { ContractRoutes } from '../calls/access/contract-routes.js'
import { checkListener, type CheckedListener } from '../calls/check-listeners.js'
import type { EndpointListeners } from '../calls/endpoint-listeners.js'
import type { Foundation } from './foundation.js'
import type { ObjectParts } from './object-parts.js'

/** The parts of a peer that the check of its listeners needs. */
export type ListenerParts = Foundation &
  Pick<ObjectParts, 'access' | 'driver'> & { readonly endpoints: EndpointListeners }

type Target = Omit<CheckedListener, 'headers'>

/** Sends the service's check through each bound listener. Returns a sentence about the first one that fails. */
export async function findBrokenListener(parts: ListenerParts): Promise<string | undefined> {
  const { engine, access, signal } = parts
  const { log, lineage, running } = engine.state
  if (lineage === undefined) return undefined
  const at = classAt(log, lineage, running)
  const targets = at.upgrade.program === undefined ? await targetsOfClass(parts, at) : targetsOfProgram(parts, at)
  // With a token, the check passes whatever rules the operator has set for callers.
  return access.withOwnToken(async secret => {
    const headers = { 'instar-token': secret, 'instar-version': `${running}` }
    const failures = await Promise.all(
      targets.map(async target => {
        const failure = await checkListener({ ...target, headers }, signal)
        return failure && `${target.url} failed the check: ${failure}`
      })
    )
    return failures.find(each => each !== undefined)
  })
}

type RunningClass = ReturnType<typeof classAt>

/** The check of a program is the `ready` path of the endpoint, or else `/`. For gRPC, it is the health service. */
function targetsOfProgram({ endpoints }: ListenerParts, { upgrade: { program } }: RunningClass): Target[] {
  const declared = endpointsOf(program ?? {})
  return (endpoints.status() ?? []).flatMap(({ name, kind, port, listeners }) => {
    const checks = [declared.find(each => each.name === name)?.ready, name === mainEndpoint && program?.ready]
    const path = checks.find((each): each is string => typeof each === 'string' && each.startsWith('/')) ?? '/'
    return listeners.map(url => ({ url, path, isGrpc: kind === 'grpc', service: { host: '127.0.0.1', port } }))
  })
}

/** The check of a class is its probe, or else a request for its contract, which the host process answers too. */
async function targetsOfClass(parts: ListenerParts, at: RunningClass): Promise<Target[]> {
  const { engine, endpoints, driver, signal } = parts
  const { className, revision } = at
  const { probe } = healthPolicyOf(at.upgrade)
  const facade = driver.lastServed()?.facades.find(each => each.revision === revision)
  const route = facade && ContractRoutes.of(facade).methods.find(({ name }) => name === probe?.method)
  // The HTTP code is loaded only by peers that have a listener.
  const urls = endpoints.mainUrls.filter(url => url.startsWith('http'))
  if (urls.length === 0) return []
  const { openApiPath } = await import('../calls/http/openapi.js')
  const { method, args, path } =
    probe !== undefined && route?.kind === 'query' && route.http === undefined
      ? { ...probe, path: `${route.path}?args=${encodeURIComponent(probe.args)}` }
      : { method: contractMethod, args: '[]', path: openApiPath }
  const { running: version } = engine.state
  const call = { effect: 'probe', id: 0, version, className, revision, method, args, timeoutMs: readyCheckMs } as const
  const service = async (): Promise<boolean> => (await driver.probe(call, signal)).ok
  return urls.map(url => ({ url, path, service }))
}
