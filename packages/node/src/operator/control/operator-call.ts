import { isAdmitted, noServiceClassName } from '@instar/core'
import { CallError, InstarError, type Json } from '@instar/formats'
import type { PeerRpcService } from '@instar/gateway'
import { toJsonText } from '@instar/gateway/control'
import type { Overlay } from '@instar/network'
import { callWithCodec, contractMethodName, parseServedContract, watchWithCodec } from '@instar/simulator-runtime/codec'
import type {
  ContractRequest,
  OperatorCallRequest,
  OperatorCallResponse,
  PeerContractResponse,
  WatchedResult,
  WatchQuery
} from '../schema/control-types.js'
import type { Engine } from '../../engine/engine.js'
import { monoMs, sampleClocks } from '../../clock.js'

export interface OperatorCallInit {
  readonly engine: Engine
  readonly overlay: Pick<Overlay, 'peerId'>
  readonly rpc: PeerRpcService
}

/** Calls a service method on the operator's behalf, with the usual retry rules (§12). @throws CallError, InstarError BadInput */
export async function callServiceAsOperator(
  init: OperatorCallInit,
  request: OperatorCallRequest,
  signal: AbortSignal
): Promise<OperatorCallResponse> {
  const { value, ...answer } = await callMethod(init, request, signal)
  return { ...answer, result: JSON.parse(toJsonText(value)) as Json }
}

/** Yields the results of a query on the operator's behalf. @throws CallError, InstarError BadInput */
export async function* watchQueryAsOperator(
  init: OperatorCallInit,
  query: WatchQuery,
  signal: AbortSignal
): AsyncGenerator<WatchedResult> {
  const { peer, className, version } = await chooseTarget(init, query, signal)
  const { method, args, lastEventId, timeoutMs: remainingMs } = query
  const events = watchWithCodec(`${className}.${method}`, args, { signal, lastEventId }, encoded =>
    init.rpc.watch({ ...encoded, peers: () => [peer], at: () => ({ className, version }), method, remainingMs })
  )
  for await (const { value, ...event } of events)
    yield { result: JSON.parse(toJsonText(value)) as Json, ...event, peer, class: className, version }
}

/** Requests the contract of a version from a peer. @throws CallError, InstarError BadInput */
export async function fetchContractAsOperator(
  init: OperatorCallInit,
  request: ContractRequest,
  signal: AbortSignal
): Promise<PeerContractResponse> {
  const { value, peer } = await callMethod(init, { ...request, method: contractMethodName, args: [] }, signal)
  const contract = parseServedContract(value)
  if (contract !== undefined) return { ...contract, peer }
  throw new CallError('OutOfContract', { message: `${peer} returned a contract that is not valid` })
}

async function callMethod(
  init: OperatorCallInit,
  request: OperatorCallRequest,
  signal: AbortSignal
): Promise<Omit<OperatorCallResponse, 'result'> & { readonly value: unknown }> {
  const { peer, className, version } = await chooseTarget(init, request, signal)
  const startedMs = monoMs()
  const { method, timeoutMs: remainingMs } = request
  const value = await callWithCodec(`${className}.${method}`, request.args, args =>
    init.rpc.call({ peer, className, version, method, args, remainingMs, hops: 0, trail: '', signal })
  )
  return { value, peer, version, durationMs: monoMs() - startedMs }
}

async function chooseTarget(
  { engine, overlay, rpc }: OperatorCallInit,
  request: OperatorCallRequest,
  signal: AbortSignal
): Promise<{ peer: string; className: string; version: number }> {
  const peer =
    request.peer ??
    (request.class === undefined ? overlay.peerId : findPeerOfClass(engine, overlay.peerId, request.class))
  const { isWithoutService, roster, running } = engine.state
  if (isWithoutService && peer === overlay.peerId) throw createNoServiceError(peer)
  const version =
    request.version ?? (isWithoutService ? (roster.get(peer)?.announcement.running.version ?? 1) : running)
  if (version === 0)
    throw new CallError('NotYet', {
      message: 'This peer has not joined the network yet, so it runs no version: wait, or name a version to call',
      retryAfterMs: 1000
    })
  const className = request.class ?? (await resolveClassName({ engine, rpc }, peer, version, signal))
  return { peer, className, version }
}

/** Returns the id of a peer that runs this class. Prefers this peer. @throws InstarError BadInput */
function findPeerOfClass(engine: Engine, self: string, className: string): string {
  if (engine.routes().entries.some(entry => entry.state === 'served' && entry.className === className)) return self
  for (const entry of engine.state.roster.values()) {
    if (isAdmitted(engine.state, entry, sampleClocks()) && entry.announcement.class === className)
      return entry.announcement.peer
  }
  throw new InstarError('BadInput', `No known peer runs the class ${className}.`)
}

async function resolveClassName(
  { engine, rpc }: Pick<OperatorCallInit, 'engine' | 'rpc'>,
  peer: string,
  version: number,
  signal: AbortSignal
): Promise<string> {
  const here = engine.routes().entries.find(entry => entry.version === version)
  if (here !== undefined) return here.className
  const hello = await rpc.fetchHello(peer, { signal })
  if (hello.class === noServiceClassName) throw createNoServiceError(peer)
  if (hello.class !== undefined) return hello.class
  throw new CallError('NotYet', { message: `${peer} has not joined the network yet`, retryAfterMs: 1000 })
}

function createNoServiceError(peer: string): InstarError {
  return new InstarError('BadInput', `${peer} has no service: choose another peer with --class or --peer.`)
}
