import { CallError } from '@instar/formats'
import type { FacadeChain } from '../code/chain.js'
import type { Facade } from '../code/facade.js'
import { authorErrorToCallError, createDisallowedError, createOutOfContractError } from '../code/call-errors.js'
import type { SimulationFailure } from '../code/served-version-registry.js'
import { encodeMethodResult, validateMethodResult } from '../code/validate.js'
import type { StagedOutboxCalls } from '../outbox/outbox-call.js'
import type { SessionRequestOutcome } from '../sessions/session-records.js'
import { WriteLayer } from '../state/write-layer.js'
import { CommandStateAccess } from '../state/request-access.js'
import type { StagedTimers } from '../timers/staged-timers.js'
import { createVersionNotServedError, findCurrentFacade } from './dispatch.js'
import type { RequestExecutionInit } from './request-environment.js'
import { CallScope } from './scope.js'

/** Everything that one command stores, in a single atomic write. */
export interface CommandChanges {
  readonly outcome: SessionRequestOutcome
  readonly layer: WriteLayer
  readonly sends: StagedOutboxCalls | undefined
  readonly timers: StagedTimers | undefined
  /** The failed simulation objects. The same atomic write records that the host no longer uses them. */
  readonly failures: readonly SimulationFailure[]
}

/** What a command must do after an attempt. */
export type CommandNextStep =
  | { readonly step: 'commit'; readonly changes: CommandChanges }
  /** A simulation object has failed in the middle of the call, so the method must run again without it (§7). */
  | { readonly step: 'rerun'; readonly failures: readonly SimulationFailure[] }
  /** Return the error and store nothing, so that the caller can retry the command. The host keeps using the simulation objects that have failed. */
  | { readonly step: 'handBack'; readonly error: CallError; readonly failures: readonly SimulationFailure[] }

/** Returns the changes to store for a failed command: only its error. Its writes, outgoing calls and timers are discarded. */
export function createChangesForFailedCommand(
  error: CallError,
  failures: readonly SimulationFailure[] = []
): CommandChanges {
  return { outcome: error, layer: new WriteLayer(), sends: undefined, timers: undefined, failures }
}

/** Returns a copy of the error with `executed: 'unknown'`, which means that the call may have had an effect. */
export function markAsPossiblyExecuted({ code, detail }: CallError): CallError {
  return new CallError(code, { ...detail, executed: 'unknown' })
}

/** One execution of a command's method, including its mirroring to other versions. Its writes are only buffered in memory. */
export class CommandAttempt {
  readonly #init: RequestExecutionInit
  readonly #earlierFailures: readonly SimulationFailure[]
  readonly #access: CommandStateAccess
  readonly #scope: CallScope

  /** @param earlierFailures the simulation objects that have failed in earlier attempts, and take no part in this one */
  constructor(init: RequestExecutionInit, earlierFailures: readonly SimulationFailure[]) {
    this.#init = init
    this.#earlierFailures = earlierFailures
    this.#access = new CommandStateAccess(init.serving.store, init.scope.writeLimits)
    this.#scope = new CallScope(init.scope, { kind: 'command', access: this.#access, outbox: init.serving.outbox })
  }

  /** Runs the method, and returns its encoded result or its error. Never rejects. */
  async run(): Promise<SessionRequestOutcome> {
    const { args, method: requested } = this.#init
    const scope = this.#scope
    const chain = this.#chain()
    const facade = findCurrentFacade(chain, this.#init.facade)
    try {
      if (facade === undefined) throw createVersionNotServedError(chain, this.#init.facade)
      const method = facade.methods.get(requested.name) ?? requested
      // The peer may have upgraded while the command was queued. If so, a simulation object now serves the version and may refuse this
      // method.
      if (method.disallowed !== undefined) throw createDisallowedError(facade, method.name, method.disallowed)
      // Encode the result before the command is mirrored to other versions, so that their code cannot change the result (P2).
      let result: Uint8Array | undefined
      const encode = async (value: unknown): Promise<Uint8Array> =>
        (result = encodeMethodResult(facade, method, await validateMethodResult(facade, method, value)))
      const valid = args()
      const value = await scope.execute(
        facade,
        method,
        valid instanceof Promise ? await valid : valid,
        undefined,
        encode
      )
      if (this.#access.refusal !== undefined) throw this.#access.refusal
      if (scope.redirected !== undefined) throw scope.redirected
      this.#assertComplete(facade)
      return scope.attachResponseHead(result ?? (await encode(value)))
    } catch (thrown) {
      const blamed = facade ?? this.#init.facade
      if (this.#access.refusal !== undefined) return this.#toError(this.#access.refusal, blamed)
      if (scope.hasRedirectedDuringClear)
        return createOutOfContractError(blamed, requested.name, 'it redirected during a clear: await the clear first')
      return scope.redirected?.toResult() ?? this.#toError(thrown, blamed)
    } finally {
      this.end('the request has been answered')
    }
  }

  /** Decides whether the command commits, runs again or returns an error, given the outcome of `run`. */
  decideNextStep(outcome: SessionRequestOutcome): CommandNextStep {
    const { sends, timers, touchedFiles, failures: newFailures } = this.#scope
    const failures = [...this.#earlierFailures, ...newFailures]
    const staying = failures.filter(each => this.#init.serving.simulations.staysInService(each))
    const wasInterrupted = newFailures.some(each => each.needsRerun)
    const hasFailed = outcome instanceof CallError

    // Do not rerun a command that has changed files, because a second run would change them twice.
    if (wasInterrupted && staying.length === 0 && !touchedFiles) return { step: 'rerun', failures }
    if (hasFailed && this.#isTemporary(outcome)) return { step: 'handBack', error: outcome, failures: [] }
    if (staying[0] !== undefined && (wasInterrupted || !hasFailed))
      return {
        step: 'handBack',
        error: this.#init.serving.simulations.createRetryableError(staying[0]),
        failures: staying
      }
    if (!hasFailed) return { step: 'commit', changes: { outcome, layer: this.#access.layer, sends, timers, failures } }
    // The command has failed and changes nothing, so it does not matter if a simulation object failed to mirror it. Disable only the
    // simulation objects whose failure interrupted the command itself.
    const interrupting = failures.filter(each => each.needsRerun)
    return { step: 'commit', changes: createChangesForFailedCommand(outcome, interrupting) }
  }

  /** Ends the attempt. Any later use of the method's `ctx` throws. */
  end(why: string): void {
    this.#scope.end(why)
  }

  #chain(): FacadeChain {
    const { simulations } = this.#init.serving
    return (this.#earlierFailures.length === 0 ? simulations : simulations.computeRemaining(this.#earlierFailures))
      .chain
  }

  #assertComplete(facade: Facade): void {
    if (this.#scope.underWay) {
      const violation = 'it returned while a call or a clear that it had started was still running'
      throw createOutOfContractError(facade, this.#init.method.name, violation)
    }
    this.#scope.timers?.assertComplete()
  }

  #toError(thrown: unknown, facade: Facade): CallError {
    const error = authorErrorToCallError(thrown, facade, this.#init.method.name)
    if (!this.#scope.touchedFiles || this.#scope.isOutboxFull(error)) return error
    // The command may have changed a program's files, which cannot be undone. So mark the error as "possibly executed". Leave a `Failed`
    // error unchanged, because the author's code has thrown it deliberately.
    return error.code === 'Failed' ? error : markAsPossiblyExecuted(error)
  }

  /**
   * Whether the error comes from a full outbox, or from a program that is temporarily unavailable. In both cases, the author's code is not
   * at fault.
   */
  #isTemporary(error: CallError): boolean {
    return this.#scope.isOutboxFull(error) || (this.#scope.touchedFiles && error.code === 'Upgrading')
  }
}
