import type { ClientHttp2Session } from 'node:http2'
import { connect } from 'node:net'
import { CallError } from '@instar/formats'
import {
  frameGrpcMessage,
  grpcFrameHeaderBytes,
  grpcTrailerPrefix,
  httpStatusByGrpcStatus,
  readGrpcMessage
} from '@instar/simulator-runtime/codec'
import { startGrpcSession } from '@instar/simulator-runtime/peer'
import { ContractRoutes, type RoutedMethod } from '../access/contract-routes.js'
import {
  createProgramNotRunningError,
  deliverWithRetries,
  resolveRequestTarget,
  trackPipedRequest,
  type DispatcherInit
} from '../http/delivery.js'
import { callHost } from '../http/host-calls.js'
import { createCallHeader, type RequestTarget, type ServedVersionsSnapshot } from '../http/route-request.js'
import type { GrpcCall } from './grpc-call.js'
import { GrpcPipe } from './grpc-pipe.js'
import { classifyGrpcStatus, toGrpcMetadata } from './status.js'

/**
 * Dispatches the gRPC calls of one connection. A call is piped to the program if no translator changes it. Any other call goes to the host
 * process.
 *
 * For each connection of a caller, the peer opens a separate connection to the program. So the program's limit of streams per connection
 * applies to each caller separately, as it would without the peer.
 */
export class GrpcDispatcher {
  readonly #init: DispatcherInit
  #upstream: { readonly port: number; readonly session: ClientHttp2Session } | undefined

  constructor(init: DispatcherInit) {
    this.#init = init
  }

  /** Routes a call, and sends its response. @throws CallError, HttpRejection */
  dispatch(call: GrpcCall): Promise<void> {
    let isRead = false
    const attempt = (): Promise<void> | 'wait' => {
      const target = resolveRequestTarget(this.#init, call, 'grpc')
      isRead = call.head.verb === 'GET' || target.method?.kind === 'query'
      return this.#attempt(call, target, isRead)
    }
    return deliverWithRetries(this.#init, call, { attempt, isRepeatable: () => isRead })
  }

  close(): void {
    this.#upstream?.session.close()
  }

  #attempt(call: GrpcCall, target: RequestTarget, isRead: boolean): Promise<void> | 'wait' {
    const { programGate, endpoint, served, limits } = this.#init
    let pipe: GrpcPipe | undefined
    const lease = programGate.enter(resolvePipedRevision(served(), target), () => pipe?.cut(), {
      isRead,
      endpoint,
      isOwn: call.member?.isSelf
    })
    if (lease === 'wait') return lease
    if (lease === undefined) return this.#callHost(call, target)
    try {
      const { onStatus, onStream, onAbandoned } = trackPipedRequest(this.#init, call, target, lease, isRead)
      pipe = new GrpcPipe({
        onStream,
        onAbandoned,
        onStatus: status => {
          onStatus(status && httpStatusByGrpcStatus[status], classifyGrpcStatus(status ?? 'INTERNAL'))
          if (status === 'OK') this.#maybeSample(call, target)
        },
        call,
        session: this.#ensureUpstreamSession(lease.port),
        version: target.version,
        isStream: target.method?.grpc?.isStream,
        repeatableBytesMax: limits.repeatableBytesMax
      })
      return pipe.done.finally(() => lease.release())
    } catch (thrown) {
      lease.release()
      throw thrown
    }
  }

  #maybeSample(call: GrpcCall, { method, revision }: RequestTarget): void {
    const { sample, endpoint } = this.#init
    if (sample === undefined || method?.kind !== 'query' || method.grpc?.isStream === true) return
    const message = call.smallRequestMessage()
    if (message !== undefined) sample.add(call, { route: method.name, revision, endpoint, message })
  }

  #ensureUpstreamSession(port: number): ClientHttp2Session {
    const known = this.#upstream
    if (known?.port === port && !known.session.closed && !known.session.destroyed) return known.session
    this.close()
    this.#upstream = { port, session: startGrpcSession(connect({ host: '127.0.0.1', port, noDelay: true })) }
    return this.#upstream.session
  }

  async #callHost(call: GrpcCall, target: RequestTarget): Promise<void> {
    const { rpc, limits, served } = this.#init
    const { method, version } = target
    if (method === undefined) throw createProgramNotRunningError()
    if (method.grpc?.isStream === true) {
      const rejection = findDisallowedStreamError(served(), target, method)
      if (rejection === undefined) throw createProgramNotRunningError()
      rpc.received.add(call.caller, createCallHeader(target, method.name), rejection.code)
      throw rejection
    }
    const body = await call.readAll(limits.jsonBytesMax + grpcFrameHeaderBytes)
    const request = readGrpcMessage(body, call.head.headers['grpc-encoding']?.toString())
    if (request === undefined)
      throw new CallError('InvalidInput', {
        message: `${method.name} takes one message of at most 4 MiB, without compression or with gzip or deflate.`
      })
    const header = createCallHeader(target, method.name, Math.ceil(Math.min(limits.callMs, call.remainingMs())))
    const { value, headers } = await callHost(rpc.router, call, header, [request])
    call.reportOutcome('ok', method.name)
    const metadata = Object.entries(toGrpcMetadata(headers))
    const trailers = metadata.flatMap(([name, each]) =>
      name.startsWith(grpcTrailerPrefix) ? [[name.slice(grpcTrailerPrefix.length), each] as const] : []
    )
    const first = metadata.filter(([name]) => !name.startsWith(grpcTrailerPrefix))
    call.respond({ ...Object.fromEntries(first), 'instar-version': `${version}` })
    this.#maybeSample(call, target)
    call.write(frameGrpcMessage(value as Uint8Array))
    call.finish({ ...Object.fromEntries(trailers), 'grpc-status': '0' })
  }
}

/**
 * Returns the method's description from each simulation object that a call passes through on its way from the called version to the running
 * program.
 */
function listMethodAlongChain(
  { facades }: ServedVersionsSnapshot,
  { revision }: RequestTarget,
  { path }: RoutedMethod
): Array<RoutedMethod | undefined> {
  return facades
    .filter(each =>
      each.role === 'past' ? each.revision >= revision : each.role === 'future' && each.revision <= revision
    )
    .map(each => ContractRoutes.of(each).find('POST', path))
}

/**
 * Returns the revision to which a call is sent. If all simulation objects would forward the call unchanged, this is the running program's
 * revision, so that the call bypasses them. Otherwise it is the revision that the caller requested.
 */
function resolvePipedRevision(served: ServedVersionsSnapshot, target: RequestTarget): number {
  const { method, isRunning, revision } = target
  if (isRunning || method === undefined) return revision
  const isPassed = listMethodAlongChain(served, target, method).every(each => each?.grpc?.isPassed === true)
  return (isPassed ? served.facades.find(each => each.role === 'object')?.revision : undefined) ?? revision
}

function findDisallowedStreamError(
  served: ServedVersionsSnapshot,
  target: RequestTarget,
  method: RoutedMethod
): CallError | undefined {
  const reason = listMethodAlongChain(served, target, method).find(each => each?.disallowed !== undefined)?.disallowed
  if (reason === undefined) return undefined
  const message = `This peer disallows ${method.name} at version ${target.version} of ${target.className}: ${reason}`
  return new CallError('Disallowed', { message, reason })
}
