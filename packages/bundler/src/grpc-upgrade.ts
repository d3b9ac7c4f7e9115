import type { Contract, Method, SimulationDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { findMatchingGrpcMethod, isGrpcPassThrough, isGrpcStream } from '@instar/simulator-runtime/grpc'
import { describeGrpcMethodChange, summarizeGrpcMethod } from './grpc-compatibility.js'

/**
 * Checks that each gRPC method which an upgrade removes or changes is translated or disallowed. A new method must be translated or
 * disallowed only if the upgrade has a future simulation object. Without that object, no peer serves the new version while it runs the old
 * program.
 *
 * @throws TypeError that names the method and the field
 */
export function assertGrpcChangesHandled(
  from: Contract,
  to: Contract,
  { past, future }: Partial<UpgradeDefinition>
): void {
  assertSimulationHandlesChanges('past', past, from, to)
  if (future !== undefined) assertSimulationHandlesChanges('future', future, to, from)
}

function assertSimulationHandlesChanges(
  role: 'past' | 'future',
  simulation: SimulationDefinition | undefined,
  serves: Contract,
  delegate: Contract
): void {
  for (const [name, method] of Object.entries(serves.methods)) {
    if (method.grpc === undefined) continue
    const isStream = isGrpcStream(method)
    const subject = `the gRPC ${isStream ? 'stream' : 'method'} ${method.http?.path.slice(1)}`
    if (isStream && simulation?.model === 'interceptor')
      throw new TypeError(`${subject} cannot pass through an interceptor: use translate(…) for \`${role}\``)
    if (simulation?.disallow[name] !== undefined) continue
    const run = (simulation?.implementation.prototype as Record<string, unknown> | undefined)?.[name]
    const isTranslated = typeof run === 'function' && !isGrpcPassThrough(run)
    if (isTranslated && !isStream) continue
    const problem = isTranslated
      ? 'has a translator'
      : describeIncompatibility(role, method, findMatchingGrpcMethod(delegate, method)?.[1])
    if (problem === undefined) continue
    const remedy = isStream
      ? `A stream cannot be translated: add ${name} to the \`disallow\` of \`${role}\``
      : `Give \`${role}\` a translator for ${name}, or add ${name} to its \`disallow\``
    throw new TypeError(`${subject} ${problem}. ${remedy}`)
  }
}

function describeIncompatibility(
  role: 'past' | 'future',
  { grpc: own }: Method,
  { grpc: other }: Partial<Method> = {}
): string | undefined {
  if (own === undefined || other === undefined) return role === 'past' ? 'was removed' : 'is new'
  const [old, next] = role === 'past' ? [own, other] : [other, own]
  const change = describeGrpcMethodChange(summarizeGrpcMethod(old), summarizeGrpcMethod(next), 'incompatible')
  return change && `has changed: ${change}`
}
