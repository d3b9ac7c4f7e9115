import { CallError, omitUndefined } from '@instar/formats'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { FacadeChain } from '../code/chain.js'
import type { Facade, FacadeCode, FacadeMethod } from '../code/facade.js'
import { authorErrorToCallError } from '../code/call-errors.js'
import { findFittingRevision, hasExtendedArguments } from '../code/fitting-version.js'
import { validateWithSchema } from '../code/validate.js'
import { decodeValue, InvalidInput } from '../codec/codec.js'
import type { JsonSchemaDocument, MethodSchemas, ServedContract } from '../codec/served-contract.js'
import { isGrpcPassThrough, isGrpcStream } from '../contract/grpc.js'
import type { RouteValidators } from '../contract/route-input.js'
import type { FacadeDescription, HostCallRequest } from '../host-types.js'
import { createJsonSchemaDocument } from '../code/json-schema.js'
import { fingerprintContract } from '../web/fingerprint.js'
import { listIndexDefinitions } from '../collections/catalog.js'

export type ValidatedArgumentsGetter = () => readonly unknown[] | Promise<readonly unknown[]>

/** Finds the code that serves the requested version, and the requested method. @throws CallError */
export function resolveCallTarget(
  chain: FacadeChain,
  request: HostCallRequest
): { facade: Facade; method: FacadeMethod } {
  const facade = resolveFacade(chain, request)
  const method = facade.methods.get(request.method)
  if (method === undefined) {
    throw new CallError('UnknownMethod', {
      message: `${facade.className} version ${request.version} has no method ${request.method}`
    })
  }
  return { facade, method }
}

/**
 * Describes the contract of the requested version, and the methods that this peer always refuses at this version (R8). @throws CallError
 */
export function describeServedContract(chain: FacadeChain, request: HostCallRequest): ServedContract {
  const facade = bypassInterceptor(resolveFacade(chain, request))
  const { className, role, methods } = describeFacade(facade)
  return {
    className,
    version: request.version,
    role,
    methods,
    ...omitUndefined({ schemas: request.http && collectMethodSchemas(facade) })
  }
}

/** Whether a request for the contract asks which version fits a call. It then has the call's method and arguments as its own arguments. */
export function asksForFittingVersion({ http, args }: HostCallRequest): boolean {
  return http !== undefined && (decodeValue(args) as readonly unknown[]).length > 0
}

/** Returns the revision that should serve an HTTP request without a version. @throws CallError */
export function chooseFittingRevision(chain: FacadeChain, request: HostCallRequest): Promise<number> {
  const [method, args] = decodeValue(request.args) as readonly [string, unknown]
  return findFittingRevision(bypassInterceptor(resolveFacade(chain, request)), method, args)
}

function resolveFacade(chain: FacadeChain, request: HostCallRequest): Facade {
  const facade = chain.facades.get(request.revision)
  if (facade === undefined) throw createVersionNotServedError(chain, request)
  if (request.className !== undefined && request.className !== facade.className) {
    throw new CallError('UnknownClass', {
      message: `version ${request.version} of this peer's class is ${facade.className}, not ${request.className}`
    })
  }
  return facade
}

/**
 * Finds the code that serves a version now, because the code may have been replaced since the request arrived. If a simulation object now
 * intercepts calls to that version, it is used only if the request already went to an interceptor on arrival.
 */
export function findCurrentFacade(chain: FacadeChain, facade: Facade): Facade | undefined {
  const found = chain.facades.get(facade.revision)
  return found !== undefined && facade.interceptorRevision === undefined ? bypassInterceptor(found) : found
}

/**
 * Returns the code that really serves a version. If a simulation object intercepts the calls to that version, the result is the object
 * behind the interceptor.
 */
export function bypassInterceptor(facade: Facade): Facade {
  return facade.interceptorRevision === undefined ? facade : (facade.delegate ?? facade)
}

/**
 * Returns the error for a call to a version that this host does not serve. Such calls are normal for a short time after the host stops
 * serving a version.
 */
export function createVersionNotServedError(
  chain: FacadeChain,
  { revision, version }: { revision: number; version: number }
): CallError {
  if (chain.building.has(revision)) {
    const message = `version ${version} is being introduced: its state is being built`
    return new CallError('NotYet', { message, retryAfterMs: 250 })
  }
  const found = chain.withdrawn.get(revision)
  if (found === undefined) {
    const message = `version ${version} is not served by this host`
    // The call may be for a newer version that was rolled back while the call waited in the peer's queue. Return a retryable error in that
    // case, because the peer may serve that version again later.
    const isNewer = revision > Math.max(...chain.facades.keys())
    return isNewer
      ? new CallError('NotYet', { message, retryAfterMs: 250 })
      : new CallError('UnknownVersion', { message })
  }
  // Give only a generic reason. The real cause quotes an error from another caller's call, and could leak that caller's data.
  const reason = 'its simulation object failed'
  const message = `version ${version} is not served any more: ${reason}`
  return found.role === 'past'
    ? new CallError('Retired', { message, reason })
    : new CallError('NotYet', { message, reason, retryAfterMs: 1000 })
}

/**
 * Decodes and validates the arguments of a request.
 *
 * @throws CallError InvalidInput, or OutOfContract if the validator itself fails. With an asynchronous validator, these errors are thrown
 *   only when the arguments are used.
 */
export function validateRequestArguments(
  facade: Facade,
  method: FacadeMethod,
  request: HostCallRequest
): ValidatedArgumentsGetter {
  const invalid = (problem: string): CallError =>
    new CallError('InvalidInput', { message: `${facade.className}.${method.name}: ${problem}` })
  let args: unknown
  try {
    args = decodeValue(request.args)
  } catch (error) {
    if (error instanceof InvalidInput) throw invalid(error.message)
    throw error
  }
  if (!Array.isArray(args)) throw invalid('the arguments must be an array')
  // Some validators overflow the stack when they collect the validation errors of a huge input. That is the caller's fault.
  const overflowToInvalid = (error: unknown): unknown =>
    error instanceof RangeError && error.message.includes('call stack')
      ? invalid('the arguments are too large or too deep to check')
      : error
  let valid: readonly unknown[] | Promise<readonly unknown[]>
  try {
    valid = validateWithSchema<readonly unknown[]>(method.input, args, invalid)
  } catch (error) {
    // Either the arguments are invalid or the validator itself failed. A failing validator is the fault of the class.
    throw authorErrorToCallError(overflowToInvalid(error), facade, method.name)
  }
  if (valid instanceof Promise) {
    valid = valid.catch((error: unknown) => {
      throw overflowToInvalid(error)
    })
    // Prevent an unhandled rejection, because the arguments are awaited only later.
    valid.catch(() => undefined)
  }
  return () => valid
}

export function describeFacade(code: FacadeCode): FacadeDescription {
  return {
    revision: code.revision,
    role: code.role,
    className: code.className,
    implementation: code.implementation.name,
    fingerprint: fingerprintContract(code.contract),
    ...(code.readEntry && { hasReadEntry: true }),
    ...(code.collections.size > 0 && { indexes: listIndexDefinitions(code.collections) }),
    ...(code.usesHeaders === true && { usesHeaders: true }),
    ...(code.hasUnsignedWatches === true && { hasUnsignedWatches: true }),
    methods: [...code.methods.values()].map(({ name, kind, disallowed, http, grpc, run }) => ({
      name,
      kind,
      ...omitUndefined({
        disallowed,
        http,
        isExtended: hasExtendedArguments(code, name) || undefined,
        grpc: grpc && { isStream: isGrpcStream({ grpc }), isPassed: disallowed === undefined && isGrpcPassThrough(run) }
      })
    }))
  }
}

/** Returns the JSON Schemas of all methods by name, for the OpenAPI document. */
function collectMethodSchemas({ methods }: FacadeCode): Record<string, MethodSchemas> {
  return Object.fromEntries([...methods].map(([name, method]) => [name, buildMethodSchemas(method)]))
}

function buildMethodSchemas({ input, output }: FacadeMethod): MethodSchemas {
  const result = toJsonSchema(output, 'output')
  const { parts } = input as { readonly parts?: RouteValidators }
  if (parts === undefined) return { result, body: { type: 'array', ...toJsonSchema(input, 'input') } }
  const [body, query] = [parts.body, parts.query].map(part => part && toJsonSchema(part['~standard'], 'input'))
  return { result, ...omitUndefined({ body, query }) }
}

function toJsonSchema(validator: StandardSchemaV1.Props, side: 'input' | 'output'): JsonSchemaDocument {
  try {
    return createJsonSchemaDocument(validator, side) ?? {}
  } catch {
    // Schema libraries throw for a type that JSON Schema cannot express, such as a date. Fall back to the empty schema, which allows every value.
    return {}
  }
}
