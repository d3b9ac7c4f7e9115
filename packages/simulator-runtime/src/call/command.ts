import { CallError, formatHintToRaiseTimeout } from '@instar/formats'
import { createDeadlineExceededError, createUpgradingError } from '../code/call-errors.js'
import type { SimulationFailure } from '../code/served-version-registry.js'
import type { DeadlineHandle } from '../deadlines.js'
import type { SessionRequestOutcome } from '../sessions/session-records.js'
import type { CommandQueueJob } from '../state/command-queue.js'
import { WriteLayer } from '../state/write-layer.js'
import {
  CommandAttempt,
  createChangesForFailedCommand,
  markAsPossiblyExecuted,
  type CommandChanges
} from './command-attempt.js'
import type { CommandOrigin } from './command-origin.js'
import { findCurrentFacade } from './dispatch.js'
import type { RequestExecutionInit } from './request-environment.js'

// A command goes through these steps, which appear below in the same order:
//
// 1. It waits until all earlier commands have run, and starts unless its origin has cancelled it.
// 2. If the object is a program, it records that it has begun.
// 3. It runs the method, whose writes stay in memory (command-attempt.ts).
// 4. It commits the writes and the outcome in one batch. The next command can start.
// 5. It responds when the batch is stored.
//
// Before step 4, an abort or a timeout can end the command from outside. The records of sessions and timers are written in
// command-origin.ts.

interface CommandExecutionInit extends RequestExecutionInit {
  readonly origin: CommandOrigin
  readonly futureCommandMsMax: number
  readonly onSettled: () => void
}

/** A command that has overrun its deadline may still be changing a program's files. The next command waits for this grace period before it starts. */
const filesGraceMs = 5000

/** The execution of one command, from entering the queue to returning its result. */
export class CommandExecution implements CommandQueueJob {
  readonly #settle = Promise.withResolvers<Uint8Array>()
  /** Settles when the result is stored with the durability that the class requires. */
  readonly answer = this.#settle.promise
  readonly #init: CommandExecutionInit
  #state: 'waiting' | 'running' | 'ended' = 'waiting'
  #attempt: CommandAttempt | undefined
  /** Lets the next command start. */
  #leaveLane: (() => void) | undefined

  constructor(init: CommandExecutionInit) {
    this.#init = init
    // Prevent an unhandled rejection, because the caller may already have stopped waiting for the result.
    this.answer.catch(() => undefined)
    init.origin.onQueued?.(this.answer)
  }

  /** Step 1: starts the command, unless its origin (the caller or the timer) has cancelled it. Resolves when the next command can start. */
  async start(): Promise<void> {
    const refusal = this.#init.origin.findCancellationError?.()
    if (refusal !== undefined) this.abort(refusal)
    if (this.#state !== 'waiting') return
    this.#state = 'running'
    const limit = this.#startFutureVersionDeadline()
    await new Promise<void>(resolve => {
      this.#leaveLane = resolve
      const ran = this.#isProgram ? this.#recordBegin().then(() => this.#run()) : this.#run()
      void ran.then(resolve)
    })
    limit?.cancel()
  }

  /**
   * Step 2, only for a program: stores a record that the command has begun. After a crash or a power loss, the record prevents a second
   * run, which would change the program's files twice (§8).
   */
  async #recordBegin(): Promise<void> {
    const { origin, serving } = this.#init
    if (origin.recordBegin === undefined) return
    const layer = new WriteLayer()
    origin.recordBegin(layer)
    if (!(await serving.store.tryCommitDurably(layer)))
      this.abort(createUpgradingError('the state cannot be written, so the command cannot begin'))
  }

  /**
   * Step 3: runs the method, and reruns it if a simulation object fails. The reruns terminate, because each excludes at least one more
   * simulation object.
   */
  async #run(failures: readonly SimulationFailure[] = []): Promise<void> {
    if (this.#hasEnded()) return
    const attempt = (this.#attempt = new CommandAttempt(this.#init, failures))
    const outcome = await attempt.run()
    if (this.#hasEnded()) return
    const next = attempt.decideNextStep(outcome)
    switch (next.step) {
      case 'commit':
        this.#commit(next.changes)
        break
      case 'rerun':
        await this.#run(next.failures)
        break
      case 'handBack':
        this.#init.serving.simulations.reportFailures(next.failures)
        this.abort(next.error)
    }
  }

  /** Step 4: commits the writes and the outcome in one batch. */
  #commit({ outcome, layer, sends, timers, failures }: CommandChanges): void {
    this.#state = 'ended'
    const { serving, origin, facade } = this.#init
    const { simulations, store, outbox } = serving
    if (failures.length > 0) simulations.adopt(simulations.computeRemaining(failures), layer)
    if (!(outcome instanceof CallError)) simulations.noteCommand(facade.revision, layer)
    const staged = sends?.take(layer) ?? []
    const unsent = origin.recordOutcome?.(layer, outcome, staged) ?? staged
    // Write the timers only after `origin.recordOutcome` has marked the triggering timer as finished. The command may have set that same
    // timer again, and marking it as finished afterwards would cancel it.
    for (const [name, timer] of timers?.take(layer) ?? []) serving.timers.put(layer, name, timer)
    const queued = unsent.length === 0 ? [] : outbox.add(unsent, layer)
    store.commit(
      layer,
      () => {
        origin.onStored?.()
        simulations.reportFailures(failures)
        outbox.markCommitted(queued)
        this.#respond(outcome)
      },
      () => {
        origin.onDropped?.()
        this.#respond(
          createUpgradingError('the state could not be written, so the outcome of the command is unknown', 'unknown')
        )
      }
    )
  }

  /** Step 5: returns the outcome to the caller. */
  #respond(outcome: SessionRequestOutcome): void {
    this.#init.onSettled()
    if (outcome instanceof CallError) this.#settle.reject(outcome)
    else this.#settle.resolve(outcome)
  }

  /**
   * Ends the command without storing anything, so that the caller can retry it. Returns false if the command has already ended or is being
   * committed.
   */
  abort(error: CallError): boolean {
    if (this.#hasEnded()) return false
    const answer = this.#mayHaveChangedFiles ? markAsPossiblyExecuted(error) : error
    this.#state = 'ended'
    this.#init.origin.onDropped?.()
    this.#attempt?.end('the command was cut off')
    this.#leaveLane?.()
    this.#respond(answer)
    return true
  }

  /** Ends the command with a timeout, which is stored as its outcome. Returns whether the command may have had an effect. */
  timeOut(advice = ''): 'no' | 'unknown' {
    if (this.#hasEnded()) return 'unknown'
    const { facade, method, scope } = this.#init
    const late = this.#state === 'running' ? 'did not answer in time' : 'waited too long in the queue'
    const executed = this.#mayHaveChangedFiles ? 'unknown' : 'no'
    this.#commit(
      createChangesForFailedCommand(
        createDeadlineExceededError(`${facade.className}.${method.name} ${late}${advice}`, executed)
      )
    )
    this.#attempt?.end('the request has been answered')
    if (executed === 'no') this.#leaveLane?.()
    else scope.deadlines.add(filesGraceMs, () => this.#leaveLane?.())
    return executed
  }

  /**
   * Sets a time limit if the command calls a version that is newer than the running one. Without the limit, a slow command of the new
   * version would delay the commands of the running version (P2).
   */
  #startFutureVersionDeadline(): DeadlineHandle | undefined {
    const { facade, serving, scope, futureCommandMsMax } = this.#init
    const isFuture = facade.role === 'future' && findCurrentFacade(serving.simulations.chain, facade)?.role === 'future'
    return isFuture
      ? scope.deadlines.add(futureCommandMsMax, () => this.timeOut(` ${formatHintToRaiseTimeout('limitFactor')}`))
      : undefined
  }

  #hasEnded(): boolean {
    return this.#state === 'ended'
  }

  /** Whether the command is running in a program, whose changes to files cannot be undone (§8). */
  get #mayHaveChangedFiles(): boolean {
    return this.#state === 'running' && this.#isProgram
  }

  get #isProgram(): boolean {
    return this.#init.serving.simulations.code.object.isProgram
  }
}
