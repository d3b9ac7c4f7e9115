import { appendHopToCallTrail, CallError, omitUndefined } from '@instar/formats'
import { callPayloadBytesMax, decodeValue, encodeValue } from '../codec/codec.js'
import type { Contract, Method, MethodKind, StubOf } from '../contract/contract.js'
import type { HostCallRequest, HostRuntimeInit, OutgoingCall } from '../host-types.js'
import type { OutboxCall } from '../outbox/outbox-call.js'
import { limitIssues, validateWithSchema } from '../code/validate.js'
import { findInheritedCallConverters, resolveCalledContract } from '../code/inherited-calls.js'
import type { Facade, FacadeCode } from '../code/facade.js'
import { createOutOfContractError, formatFacadeName } from '../code/call-errors.js'

/**
 * The kind of code that is running. Besides the kinds of methods, there are two more. A `shadow` applies another version's command to its
 * own version's state. A `view` is a read-only query with which a shadow reads that other version.
 */
export type CallScopeKind = MethodKind | 'shadow' | 'view'

/** A call from this peer to another peer. The call is routed to a version that serves the called contract (R2). */
export interface PeerCall {
  readonly facade: Facade
  readonly peer: string
  readonly contract: Contract
  readonly name: string
  readonly method: Method
  readonly args: readonly unknown[]
}

/** Creates an object with one function for each of the contract's methods of the given kinds. Each function calls `run`. */
export function createStubForMethodKinds(
  contract: Contract,
  kinds: readonly MethodKind[],
  run: (name: string, method: Method, args: readonly unknown[]) => unknown
): object {
  const stub: Record<string, (...args: unknown[]) => unknown> = {}
  for (const [name, method] of Object.entries(contract.methods)) {
    if (kinds.includes(method.kind)) stub[name] = (...args) => run(name, method, args)
  }
  return stub
}

/** Returns a stub that passes each call of a method of `contract` to `run`. */
export function createContractStub<C extends Contract>(
  contract: C,
  run: (name: string, args: readonly unknown[]) => unknown
) {
  return createStubForMethodKinds(contract, ['query', 'command', 'flow'], (name, _, args) =>
    run(name, args)
  ) as StubOf<C>
}

/**
 * Checks that a request is allowed to call another peer (§9). A flow can call all methods, and a query can call queries. A command cannot
 * call other peers. @throws CallError
 */
export function assertMayCallPeer(kind: CallScopeKind, { facade, peer, contract, name, method }: PeerCall): void {
  if (kind === 'flow') return
  const what = `${contract.name}.${name} of peer ${peer}`
  if (kind !== 'query') {
    throw new CallError('OutgoingCallInCommand', {
      message: `a ${kind} of ${facade.className} called ${what}. A command must not wait for another peer. To send a command after this one has committed, use ctx.after(peer, contract).${name}(…). To get the answer, make the method a flow`
    })
  }
  if (method.kind === 'query') return
  throw createOutOfContractError(
    facade,
    name,
    `a query called the ${method.kind} ${what}: make the method that calls it a flow`
  )
}

/** The dependencies that a request needs to call other peers. */
export interface PeerCallInit extends Pick<HostRuntimeInit, 'outgoing' | 'onCallEnded'> {
  readonly request: ParentRequest
  readonly remainingMs: () => number
}

/** Calls a method of another peer, and returns the validated result. @throws CallError */
export async function callPeer(call: PeerCall, init: PeerCallInit, signal: AbortSignal): Promise<unknown> {
  const { facade, peer, contract, name, method } = call
  const { contractId } = resolveCalledContract(facade, contract, 'ctx.peer')
  const bytes = await init
    .outgoing({
      peer,
      className: contract.name,
      version: facade.version,
      ...omitUndefined({ contractId }),
      method: name,
      args: encodeArguments(call),
      kind: method.kind,
      remainingMs: init.remainingMs(),
      ...buildHopFields(init.request, facade.className),
      signal
    })
    .catch((error: unknown) => {
      throw wrapPeerCallError(error, call)
    })
  const result = decodeValue(bytes)
  const inherited = findInheritedCallConverters(facade, contract)?.methods.find(each => each.old === name)
  return validateWithSchema(
    limitIssues(method.output),
    inherited === undefined ? result : inherited.result.down(result),
    problem =>
      createOutOfContractError(
        facade,
        name,
        `peer ${peer} returned an invalid answer to ${contract.name}.${name}: ${problem}`
      )
  )
}

/** Prepares a call that is sent after the commit. @throws CallError OutOfContract if the arguments are too large, or if a synchronous validator refuses them */
export function createQueuedCall(call: PeerCall, request: ParentRequest): OutboxCall {
  assertValidQueuedCall(call)
  const { facade, peer, contract, name, args } = call
  const bytes = encodeArguments({ facade, name, args })
  // Reset the hop count, because the command's caller could have set it to just below the limit. The command would then succeed, but the
  // receiver would refuse the command's outgoing call for having too many hops.
  const chain = buildHopFields({ ...request, hops: 0, trail: '' }, facade.className)
  const { contractId } = resolveCalledContract(facade, contract, 'ctx.after')
  const called = { className: contract.name, version: facade.version, contractId }
  return { peer, ...called, method: name, args: bytes, ...chain }
}

/** Validates the receiver and the arguments of a call of `ctx.after`. @throws CallError OutOfContract */
export function assertValidQueuedCall({
  facade,
  peer,
  contract,
  name,
  method,
  args
}: Omit<PeerCall, 'facade'> & { readonly facade: FacadeCode }): void {
  if (!/^[\x21-\x7e]{1,128}$/.test(peer))
    throw createOutOfContractError(facade, name, 'ctx.after was not given the id of a peer')
  const valid = validateWithSchema(limitIssues(method.input), args, problem =>
    createOutOfContractError(facade, name, `it sent ${contract.name}.${name} with invalid arguments: ${problem}`)
  )
  // Do not wait for an asynchronous validator, because the receiver checks the arguments too.
  if (valid instanceof Promise) valid.catch(() => undefined)
}

function encodeArguments({ facade, name, args }: Pick<PeerCall, 'facade' | 'name' | 'args'>): Uint8Array {
  const bytes = encodeValue(args)
  if (bytes.byteLength <= callPayloadBytesMax) return bytes
  throw createOutOfContractError(
    facade,
    name,
    `it sent ${bytes.byteLength} bytes, but a call can carry at most ${callPayloadBytesMax}`
  )
}

/** Returns the error for using `ctx.after` outside a command. */
export function createSendOutsideCommandError(kind: CallScopeKind, facade: Facade): CallError {
  const why =
    kind === 'shadow'
      ? 'a shadow cannot send calls; the command that it follows has sent them already'
      : kind === 'flow'
        ? 'a flow has no commit to wait for: use ctx.peer(…), or send the call in a command of this object'
        : 'a query cannot change anything: make the method a command'
  return new CallError('OutOfContract', { message: `${formatFacadeName(facade)} used ctx.after: ${why}` })
}

/**
 * Converts the error of a call to another peer into an error of the current call. If `Unreachable` were passed on unchanged, the caller
 * would think that this peer is unreachable. The `cause` of the result is the original error.
 */
export function wrapPeerCallError(
  error: unknown,
  {
    facade,
    peer,
    contract,
    name
  }: Pick<PeerCall, 'peer' | 'contract' | 'name'> & { readonly facade: Pick<Facade, 'className'> }
): unknown {
  // Pass on `TooManyHops` unchanged. Otherwise every peer in a call loop would add its own text to the message.
  if (!(error instanceof CallError) || error.code === 'TooManyHops') return error
  const { message } = error.detail
  // A redirect of the other peer does not say how far the current call has run.
  const executed = error.detail.executed === 'no' ? 'no' : 'unknown'
  const reason = `${contract.name}.${name} of peer ${peer} failed with ${error.code}: ${message}`
  const failed = new CallError('Failed', { message: `${facade.className}: ${reason}`, reason, executed })
  return Object.assign(failed, { cause: error })
}

export type ParentRequest = Pick<
  HostCallRequest,
  'className' | 'revision' | 'method' | 'hops' | 'trail' | 'traceparent' | 'http' | 'reads'
>

/** Returns the hop count, the trail of methods and the trace context for an outgoing call. The hop count stops call loops between peers. */
function buildHopFields(
  request: ParentRequest,
  className: string
): Pick<OutgoingCall, 'hops' | 'trail' | 'traceparent'> {
  const { method, hops = 0, trail = '', traceparent } = request
  return {
    hops: hops + 1,
    trail: appendHopToCallTrail(trail, `${request.className ?? className}.${method}`),
    traceparent
  }
}
