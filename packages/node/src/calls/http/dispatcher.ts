import { setTimeout as pause } from 'node:timers/promises'
import { CallError, isErrorStatus, type CallErrorCode } from '@instar/core'
import type { HealthWatch } from '@instar/driver'
import type { ProgramGate, ProgramLease } from '@instar/program'
import {
  contractMethod,
  openSessionMethod,
  parseSessionName,
  type MethodSchemas
} from '@instar/simulator-runtime/codec'
import type { Logger } from 'pino'
import type { Rpc } from '../rpc/rpc.js'
import { allows, assertClass, assertRequestInScope, safeVerbs } from '../access/scope.js'
import { ContractRoutes } from '../access/contract-routes.js'
import { nextBatch } from './batch.js'
import type { Exchange } from './exchange.js'
import { answerOf, argumentsOf, callHost } from './host-calls.js'
import { Idempotency, type Keyed } from './idempotency.js'
import type { KeyStore } from './key-store.js'
import type { HttpLimits } from './limits.js'
import { outcomeOfStatus } from './member-requests.js'
import { toOpenApi, openApiPath } from './openapi.js'
import { Pipe } from './pipe.js'
import { Refusal, type Answer } from './problem.js'
import { ProgramConnections } from './program-connections.js'
import {
  callHeader,
  chooseVersion,
  noRoute,
  routeRequest,
  runningTarget,
  type Served,
  type Target
} from './route-request.js'
import type { HttpSettings } from './settings.js'

export interface DispatcherInit {
  readonly settings: HttpSettings
  /** Set for a program's endpoint other than the main one. All its requests go to the running program, whatever the contract says. */
  readonly endpoint?: string
  readonly limits: HttpLimits
  /** How long a request may wait while the service is being replaced or restarted. */
  readonly holdMs: number
  readonly served: () => Served
  readonly isProgram: () => boolean
  /** Says why requests cannot reach the program, if it lacks the listener's endpoint. */
  readonly whyNoEndpoint?: () => string | undefined
  readonly programGate: Pick<ProgramGate, 'enter' | 'opened'>
  readonly rpc: Pick<Rpc, 'router'> & { readonly received: Pick<Rpc['received'], 'add'> }
  readonly health: Pick<HealthWatch, 'windowOf' | 'answered' | 'abandoned'>
  readonly refuseCommands: () => CallError | undefined
  /** Without it, the header Idempotency-Key is left to the program. */
  readonly keys?: KeyStore
  /** Returns monotonic milliseconds. */
  readonly now: () => number
  readonly log: Pick<Logger, 'warn'>
}

const repeatableVerbs = new Set([...safeVerbs, 'PUT', 'DELETE'])

/**
 * Answers authorized HTTP requests. A request for the running version of a program is piped to that program. Any other request becomes a
 * method call in the host process.
 *
 * While the program is being replaced, requests wait. They are then routed again, because their version may now be served by a simulation
 * object.
 */
export class Dispatcher {
  readonly #init: DispatcherInit
  readonly #idempotency: Idempotency | undefined
  #connections: ProgramConnections | undefined

  constructor(init: DispatcherInit) {
    this.#init = init
    this.#idempotency = init.keys && new Idempotency(init.keys, init.limits, init.log)
  }

  /** @throws CallError, Refusal */
  async answer(exchange: Exchange): Promise<void> {
    const { verb, path, headers } = exchange.head
    if (path === openApiPath && safeVerbs.has(verb) && this.#init.endpoint === undefined)
      return this.#describe(exchange)
    const key = safeVerbs.has(verb) ? undefined : headers['idempotency-key']?.toString()
    if (key !== undefined && this.#idempotency !== undefined && !this.#leavesKeyToProgram(exchange))
      return this.#idempotency.answer(exchange, key, {
        openSession: () => this.#openSession(exchange),
        send: keyed => this.#send(exchange, keyed)
      })
    // Buffer a small body before forwarding it. The request can then be resent, and a slow caller cannot delay an upgrade. Do not buffer a
    // chunked POST, which may be a two-way stream.
    if (exchange.body === undefined && (exchange.announcedBytes !== undefined || repeatableVerbs.has(verb)))
      await exchange.read(this.#init.limits.repeatableBytesMax)
    await nextBatch()
    await this.#send(exchange, undefined)
  }

  stop(): void {
    this.#connections?.close()
  }

  /** A public program may have its own meaning for Idempotency-Key. The peer handles the header only on routes that a contract declares. */
  #leavesKeyToProgram({ isPublic, head: { verb, path } }: Exchange): boolean {
    const { isProgram, served } = this.#init
    if (!isPublic || !isProgram()) return false
    const { facades } = served()
    return facades.length > 0 && facades.every(facade => ContractRoutes.of(facade).find(verb, path) === undefined)
  }

  /**
   * Sends a request, and retries until it is answered. A request that may already have run is resent only once, because it might be
   * crashing the service.
   */
  async #send(exchange: Exchange, keyed: Keyed | undefined): Promise<Answer | undefined> {
    const { now, holdMs, programGate } = this.#init
    const isRepeatable = repeatableVerbs.has(exchange.head.verb) || keyed?.session !== undefined
    let untilMs: number | undefined
    let interruptions = 0
    for (;;) {
      const mayHaveRun = interruptions > 0 || keyed?.isRepeat === true
      try {
        if (exchange.aborted) throw new CallError('DeadlineExceeded', { message: 'The caller has disconnected.' })
        const attempt = this.#attempt(exchange, keyed && { ...keyed, isRepeat: mayHaveRun })
        if (attempt !== 'wait') return await attempt
        untilMs ??= now() + holdMs
        await waitFor(programGate, exchange, untilMs - now())
        if (now() >= untilMs) throw notRunning()
      } catch (thrown) {
        untilMs ??= now() + holdMs
        const error = mayHaveRun ? toUncertain(thrown) : thrown
        if (!isTransient(thrown) || !exchange.canRepeat || now() >= untilMs) throw error
        if (thrown.detail.executed === 'unknown' && (++interruptions > 1 || !isRepeatable)) throw error
        await pause(thrown.detail.retryAfterMs ?? 100)
      }
    }
  }

  #attempt(exchange: Exchange, keyed: Keyed | undefined): Promise<Answer | undefined> | 'wait' {
    const target = this.#route(exchange)
    // If a request has a session, always send it to the host process. Only the host knows whether it has already run.
    if (keyed?.session !== undefined) return this.#callHost(exchange, target, keyed)
    let pipe: Pipe | undefined
    const isRead = exchange.head.verb === 'GET' || exchange.head.verb === 'HEAD'
    const lease = this.#init.programGate.enter(target.revision, () => pipe?.cut(), {
      isRead,
      stillMs: () => pipe?.stillMs() ?? Infinity,
      endpoint: this.#init.endpoint
    })
    if (lease === 'wait') return lease
    if (lease === undefined) return this.#callHost(exchange, target, keyed)
    try {
      pipe = this.#pipe(exchange, target, lease, keyed)
      return pipe.done.finally(() => lease.release())
    } catch (thrown) {
      lease.release()
      throw thrown
    }
  }

  #route(exchange: Exchange): Target {
    const { served, settings, rpc, endpoint } = this.#init
    const { token, caller, isWebSocket } = exchange
    let { head } = exchange
    try {
      // A member's request has the contract of the calling release, whatever its header says.
      if (exchange.member !== undefined && endpoint === undefined)
        head = { ...head, version: exchange.member.version() }
      const target = endpoint === undefined ? routeRequest(head, served(), settings.version) : runningTarget(served())
      if (token !== undefined) assertRequestInScope(token, head, target, isWebSocket)
      return target
    } catch (thrown) {
      // A peer that has just started serves no version yet. Its callers wait, as they do during a switch.
      if (thrown instanceof CallError && thrown.code === 'NotYet' && served().routes.served === undefined)
        throw new CallError('Upgrading', {
          message: 'The service has not started at this peer yet.',
          retryAfterMs: 100
        })
      const version = head.version ?? settings.version ?? 0
      if (thrown instanceof CallError && thrown.code !== 'NotAdmitted')
        rpc.received.add(caller, callHeader({ version, className: '' }, ''), thrown.code)
      throw thrown
    }
  }

  #pipe(exchange: Exchange, target: Target, lease: ProgramLease, keyed: Keyed | undefined): Pipe {
    const { rpc, health, limits, refuseCommands, now } = this.#init
    const { caller, head, isWebSocket } = exchange
    const header = callHeader(target, target.method?.name ?? '')
    // Treat a WebSocket like a command, because its messages can change the state.
    const refusal = safeVerbs.has(head.verb) && !isWebSocket ? undefined : refuseCommands()
    if (refusal !== undefined) {
      rpc.received.add(caller, header, refusal.code)
      throw refusal
    }
    // The name may reach other peers in a failure report, so it leaves out the request's path.
    const call = { revision: target.revision, method: target.method?.name ?? head.verb, caller }
    const window = health.windowOf(call)
    const sentMs = now()
    if (this.#connections?.port !== lease.port) this.#connections = new ProgramConnections(lease.port)
    return new Pipe({
      exchange,
      connections: this.#connections,
      version: target.version,
      keeping: keyed && limits,
      onStream: () => lease.streaming(),
      onAbandoned: () => health.abandoned(window, now() - sentMs),
      onStatus: status => {
        if (status !== undefined) lease.answered()
        exchange.report(outcomeOfStatus(status ?? 500, target), call.method)
        const code = codeOf(status)
        rpc.received.add(caller, header, code ?? 'ok')
        health.answered(window, call, now() - sentMs, code && { code })
      }
    })
  }

  async #callHost(exchange: Exchange, target: Target, keyed: Keyed | undefined): Promise<Answer> {
    const { rpc, limits, isProgram } = this.#init
    const { method, version } = target
    const message = this.#init.whyNoEndpoint?.()
    if (message !== undefined)
      throw new CallError('UnknownMethod', { message: `The request has no target, because ${message}.` })
    if (method === undefined) throw isProgram() ? notRunning() : noRoute(exchange.head, target)
    if (exchange.isWebSocket)
      throw new CallError('Disallowed', { message: 'Only the running version of a program can open a WebSocket.' })
    const args = argumentsOf(exchange.head, method, await exchange.readAll(limits.jsonBytesMax))
    const plain = callHeader(target, method.name, limits.callMs)
    const header = keyed?.session === undefined ? plain : { ...plain, ...keyed, seq: 1, doneBelow: 1 }
    const answer = await answerOf(callHost(rpc.router, exchange, header, args), method, version)
    // The peer itself answers a translator's `Failed` with 422.
    exchange.report(answer.status === 422 ? 'ok' : outcomeOfStatus(answer.status, target), method.name)
    exchange.reply(answer)
    return answer
  }

  /**
   * Opens a session, in which the host stores each command's answer atomically with its effects (§12). Returns undefined if the service is
   * a program, because a program cannot do that.
   */
  async #openSession(exchange: Exchange): Promise<string | undefined> {
    const { rpc, limits, isProgram } = this.#init
    if (isProgram()) return undefined
    const header = callHeader(this.#route(exchange), openSessionMethod, limits.callMs)
    const { value } = await callHost(rpc.router, exchange, header, []).catch((thrown: unknown) => {
      throw thrown instanceof CallError ? new CallError(thrown.code, { ...thrown.detail, executed: 'no' }) : thrown
    })
    return parseSessionName(value)
  }

  async #describe(exchange: Exchange): Promise<void> {
    const { served, settings, rpc, limits } = this.#init
    const { head, token } = exchange
    const at = chooseVersion(served(), exchange.member?.version() ?? head.version ?? settings.version)
    if (token !== undefined) assertClass(token, at.className)
    const { value } = await callHost(rpc.router, exchange, callHeader(at, contractMethod, limits.callMs), [])
    const methods = at.contract.methods.filter(
      ({ name, kind }) => token === undefined || allows(token, name, kind === 'query')
    )
    const document = toOpenApi(at, methods, (value as { schemas: Record<string, MethodSchemas> }).schemas)
    exchange.reply({
      status: 200,
      headers: ['content-type', 'application/json', 'instar-version', `${at.version}`],
      body: Buffer.from(`${JSON.stringify(document, undefined, 2)}\n`)
    })
  }
}

/** Waits until the program accepts requests again, the caller disconnects, or the timeout expires. */
async function waitFor(gate: DispatcherInit['programGate'], exchange: Exchange, ms: number): Promise<void> {
  const waiting = new AbortController()
  const stop = (): void => waiting.abort()
  const timer = setTimeout(stop, Math.max(ms, 1))
  exchange.addEventListener('abort', stop)
  await gate.opened(waiting.signal)
  exchange.removeEventListener('abort', stop)
  clearTimeout(timer)
}

function notRunning(): CallError {
  return new CallError('Upgrading', { message: 'The program is being replaced or restarted.', retryAfterMs: 50 })
}

function isTransient(thrown: unknown): thrown is CallError {
  return thrown instanceof CallError && (thrown.code === 'Upgrading' || thrown.code === 'Unreachable')
}

/** Marks an error as "may have run". Use it if an earlier attempt may have run the request, so that the caller is not misled. */
function toUncertain(thrown: unknown): unknown {
  if (thrown instanceof Refusal) return new CallError('Upgrading', { message: thrown.message, executed: 'unknown' })
  if (!(thrown instanceof CallError) || thrown.detail.isStored === true) return thrown
  return new CallError(thrown.code, { ...thrown.detail, executed: 'unknown' })
}

/** Returns the error code that metrics and trials record for a program's HTTP status. A missing response counts as a server error. */
function codeOf(status = 500): CallErrorCode | undefined {
  if (isErrorStatus(status)) return 'OutOfContract'
  return status >= 400 ? 'Failed' : undefined
}
