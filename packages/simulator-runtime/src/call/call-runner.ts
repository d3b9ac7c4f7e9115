import { CallError, isTimerCaller } from '@instar/formats'
import { contractMethodName, decodeValue, encodeValue, openSessionMethodName } from '../codec/index.js'
import type { EncodedCallResult, HostCallRequest, HostLog, HostRuntimeStats } from '../host-types.js'
import { CommandRunner } from './command-runner.js'
import { asksForFittingVersion, chooseFittingRevision, describeServedContract, resolveCallTarget } from './dispatch.js'
import type { Facade, FacadeMethod } from '../code/facade.js'
import { countsAsHealthFailure, createUpgradingError, formatFacadeName } from '../code/call-errors.js'
import { FlowRunner } from './flow.js'
import type { SerialCommandQueue } from '../state/command-queue.js'
import { createSession, type HostComponents, type RequestEnvironment } from './request-environment.js'
import { HostQueryRunner } from './query.js'
import { toRedirectError } from './redirect.js'

/** Runs each call of a host as a query, a command or a flow. */
export class CallRunner {
  readonly #lane: SerialCommandQueue
  readonly #log: HostLog
  readonly #byKind: { readonly query: HostQueryRunner; readonly command: CommandRunner; readonly flow: FlowRunner }

  constructor(requests: RequestEnvironment, lane: SerialCommandQueue, log: HostLog) {
    const commands = new CommandRunner(requests, lane)
    const queries = new HostQueryRunner(requests, lane)
    this.#lane = lane
    this.#log = log
    const flows = new FlowRunner(requests, { commands, queries, onError: (...failed) => this.#logFault(...failed) })
    this.#byKind = { query: queries, command: commands, flow: flows }
  }

  /** The number of commands and queries that this host has started. */
  get startedCount(): number {
    return this.#byKind.command.begun + this.#byKind.query.begun
  }

  async run(serving: HostComponents, request: HostCallRequest): Promise<Uint8Array> {
    if (request.method === contractMethodName) {
      const { chain } = serving.simulations
      return encodeValue(
        asksForFittingVersion(request)
          ? await chooseFittingRevision(chain, request)
          : describeServedContract(chain, request)
      )
    }
    if (request.method === openSessionMethodName) return createSession(serving, request)
    const { facade, method } = resolveCallTarget(serving.simulations.chain, request)
    if (request.http?.isForeign === true && method.kind !== 'query') assertUsesNoHeaders(serving)
    try {
      if (isTimerCaller(request.caller)) return await this.#runTimer(serving, facade, method, request)
      const result: EncodedCallResult = await this.#byKind[method.kind].run(serving, facade, method, request)
      if (result.head?.endsMethod === true) throw toRedirectError(result.head, method.kind, request.http !== undefined)
      // Encode the response for a gRPC caller here in the host, because only the author's bundle has the encoder.
      const side = request.http && method.grpc?.response
      return side === undefined ? result : encodeValue(side.encode(decodeValue(result)))
    } catch (error) {
      this.#logFault(error, facade, method)
      throw error
    }
  }

  /** Aborts the flows that timers have started, so that they do not delay the switch to another version. */
  abortTimerFlows(): void {
    this.#byKind.flow.abortTimerFlows()
  }

  notifyStop(): void {
    this.#byKind.query.notifyStop('the host is about to stop')
    this.#byKind.flow.notifyStop('the host is about to stop')
  }

  /** Aborts all running calls, and returns their number. */
  abortAll(): number {
    const { flow, command, query } = this.#byKind
    const message = 'the call was cut off because this host stops'
    // Abort flows before their steps. Otherwise a flow could report an aborted step as its own failure.
    return (
      flow.abortAll(executed => createUpgradingError(message, executed)) +
      command.abortAll(createUpgradingError(message)) +
      query.abortAll(createUpgradingError(message))
    )
  }

  /** Waits until all calls have ended. It needs a loop, because a running flow can start more commands and queries. */
  async settled(serving: HostComponents | undefined): Promise<void> {
    const { flow, query } = this.#byKind
    while (flow.running + query.running > 0 || this.#lane.busy) {
      await flow.settled()
      await this.#lane.idle()
      await query.settled()
    }
    await serving?.store.idle()
  }

  stats(): Pick<HostRuntimeStats, 'running' | 'isCommandRunning' | 'waiting'> {
    const { flow, query } = this.#byKind
    return {
      running: query.running + flow.running + (this.#lane.busy ? 1 : 0),
      isCommandRunning: this.#lane.busy,
      waiting: this.#lane.waiting
    }
  }

  /** Runs the method of a timer that is due. The request contains the timer's name instead of arguments. */
  #runTimer(
    serving: HostComponents,
    facade: Facade,
    method: FacadeMethod,
    request: HostCallRequest
  ): Promise<Uint8Array> {
    if (method.kind === 'query')
      throw new CallError('UnknownMethod', {
        message: `${formatFacadeName(facade)} has no command or flow ${method.name}`
      })
    const timer = serving.timers.requireTakenTimer(decodeValue(request.args) as string)
    return this.#byKind[method.kind].runTimer(serving, facade, method, { ...request, args: timer.args }, timer)
  }

  #logFault(error: unknown, facade: Facade, method: FacadeMethod): void {
    if (!(error instanceof CallError) || !countsAsHealthFailure(error)) return
    const detail = { class: facade.className, version: facade.revision, method: method.name, err: error }
    this.#log.warn(detail, error.message)
  }
}

/**
 * Prevents cross-site request forgery (CSRF): refuses a call from a web page of another origin if the code of any version reads HTTP
 * headers. All versions are checked, because one call can be forwarded or mirrored to any of them.
 *
 * The check runs in the host process and not in the peer. A call that waits during an upgrade can reach newer code than the peer knew when
 * the call arrived.
 */
function assertUsesNoHeaders({ simulations: { code } }: HostComponents): void {
  if ([code.object, ...code.past, ...code.future].some(each => each.usesHeaders === true))
    throw new CallError('NotAdmitted', { message: 'a foreign web page may only call queries' })
}
