import { CallError } from '@instar/core'
import type { Chain } from '../code/chain.js'
import type { Facade } from '../code/facade.js'
import { disallowed, outOfContract, toCallError } from '../code/failures.js'
import type { SimulationFailure } from '../code/simulations.js'
import { encodeAnswer, validAnswer } from '../code/validate.js'
import type { StagedSends } from '../outbox/send.js'
import type { Outcome } from '../sessions/session-records.js'
import { Layer } from '../state/layer.js'
import { CommandAccess } from '../state/request-access.js'
import type { StagedTimers } from '../timers/staged-timers.js'
import { currentFacade, withdrawn } from './dispatch.js'
import type { RequestInit } from './requests.js'
import { Scope } from './scope.js'

/** Everything that one command stores, in a single atomic write. */
export interface Changes {
  readonly outcome: Outcome
  readonly layer: Layer
  readonly sends: StagedSends | undefined
  readonly timers: StagedTimers | undefined
  /** The failed simulation objects that this write takes out of service. */
  readonly failures: readonly SimulationFailure[]
}

/** What a command must do after an attempt. */
export type NextStep =
  | { readonly step: 'commit'; readonly changes: Changes }
  /** A simulation object has failed in the middle of the call, so the method must run again without it (§7). */
  | { readonly step: 'rerun'; readonly failures: readonly SimulationFailure[] }
  /** The error is returned and nothing is stored, so the caller can retry the command. The failed simulation objects stay in service. */
  | { readonly step: 'handBack'; readonly error: CallError; readonly failures: readonly SimulationFailure[] }

/** Returns the changes to store for a failed command: only its error. Its writes, outgoing calls and timers are discarded. */
export function onlyError(error: CallError, failures: readonly SimulationFailure[] = []): Changes {
  return { outcome: error, layer: new Layer(), sends: undefined, timers: undefined, failures }
}

/** Returns a copy of the error with `executed: 'unknown'`, which means that the call may have had an effect. */
export function withUnknownEffect({ code, detail }: CallError): CallError {
  return new CallError(code, { ...detail, executed: 'unknown' })
}

/** One execution of a command's method, including its mirroring to other versions. Its writes are only buffered in memory. */
export class CommandAttempt {
  readonly #init: RequestInit
  readonly #earlierFailures: readonly SimulationFailure[]
  readonly #access: CommandAccess
  readonly #scope: Scope

  /** @param earlierFailures the simulation objects that have failed in earlier attempts, and take no part in this one */
  constructor(init: RequestInit, earlierFailures: readonly SimulationFailure[]) {
    this.#init = init
    this.#earlierFailures = earlierFailures
    this.#access = new CommandAccess(init.serving.store)
    this.#scope = new Scope(init.scope, { kind: 'command', access: this.#access, outbox: init.serving.outbox })
  }

  /** Runs the method, and returns its encoded result or its error. Never rejects. */
  async run(): Promise<Outcome> {
    const { args, method: asked } = this.#init
    const scope = this.#scope
    const chain = this.#chain()
    const facade = currentFacade(chain, this.#init.facade)
    try {
      if (facade === undefined) throw withdrawn(chain, this.#init.facade)
      const method = facade.methods.get(asked.name) ?? asked
      // The peer may have upgraded while the command was queued. If so, a simulation object now serves the version and may refuse this
      // method.
      if (method.disallowed !== undefined) throw disallowed(facade, method.name, method.disallowed)
      // Encode the result before the command is mirrored to other versions, so that their code cannot change the result (P2).
      let answer: Uint8Array | undefined
      const encode = async (value: unknown): Promise<Uint8Array> =>
        (answer = encodeAnswer(facade, method, await validAnswer(facade, method, value)))
      const valid = args()
      const value = await scope.execute(
        facade,
        method,
        valid instanceof Promise ? await valid : valid,
        undefined,
        encode
      )
      this.#assertComplete(facade)
      return scope.withHead(answer ?? (await encode(value)))
    } catch (thrown) {
      return this.#toError(thrown, facade ?? this.#init.facade)
    } finally {
      this.end('the request has been answered')
    }
  }

  /** Decides whether the command commits, runs again or returns an error, given the outcome of `run`. */
  nextStep(outcome: Outcome): NextStep {
    const { sends, timers, touchedFiles, failures: newFailures } = this.#scope
    const failures = [...this.#earlierFailures, ...newFailures]
    const staying = failures.filter(each => this.#init.serving.simulations.staysInService(each))
    const wasInterrupted = newFailures.some(each => each.needsRerun)
    const hasFailed = outcome instanceof CallError

    // Do not rerun a command that has changed files, because a second run would change them twice.
    if (wasInterrupted && staying.length === 0 && !touchedFiles) return { step: 'rerun', failures }
    if (hasFailed && this.#isTemporary(outcome)) return { step: 'handBack', error: outcome, failures: [] }
    if (staying[0] !== undefined && (wasInterrupted || !hasFailed))
      return { step: 'handBack', error: this.#init.serving.simulations.toRefusal(staying[0]), failures: staying }
    if (!hasFailed) return { step: 'commit', changes: { outcome, layer: this.#access.layer, sends, timers, failures } }
    // A failed command has no change to mirror, so take out of service only the simulation objects whose failure interrupted the command.
    const interrupting = failures.filter(each => each.needsRerun)
    return { step: 'commit', changes: onlyError(outcome, interrupting) }
  }

  /** Ends the attempt. Any later use of the method's `ctx` throws. */
  end(why: string): void {
    this.#scope.end(why)
  }

  #chain(): Chain {
    const { simulations } = this.#init.serving
    return (this.#earlierFailures.length === 0 ? simulations : simulations.without(this.#earlierFailures)).chain
  }

  #assertComplete(facade: Facade): void {
    if (this.#scope.underWay) {
      const flaw = 'it returned while a call or a clear that it had started was still running'
      throw outOfContract(facade, this.#init.method.name, flaw)
    }
    this.#scope.timers?.assertComplete()
  }

  #toError(thrown: unknown, facade: Facade): CallError {
    const error = toCallError(thrown, facade, this.#init.method.name)
    if (!this.#scope.touchedFiles || this.#scope.isOutboxFull(error)) return error
    // Changes to files cannot be undone, so the error must not say that the call has not run. `Failed` stays unchanged, because the object
    // has thrown it deliberately.
    return error.code === 'Failed' ? error : withUnknownEffect(error)
  }

  /**
   * Whether the error comes from a full outbox, or from a program that is temporarily unavailable. In both cases, the author's code is not
   * at fault.
   */
  #isTemporary(error: CallError): boolean {
    return this.#scope.isOutboxFull(error) || (this.#scope.touchedFiles && error.code === 'Upgrading')
  }
}
