import { CallError, InFlightMap, errorCodeOf, messageOf } from '@instar/core'
import type { CallRequest } from '../host-types.js'
import type { Timer } from '../timers/timer.js'
import { argumentsOf, type Arguments, currentFacade, withdrawn } from './dispatch.js'
import { nameOf, type Facade, type FacadeMethod } from '../code/facade.js'
import { busy, deadlineExceeded, disallowed, upgrading, outOfContract, toCallError } from '../code/failures.js'
import type { Lane, LaneJob } from '../state/lane.js'
import { deduplicateRequest, type Requests, type Serving, type RequestInit } from './requests.js'
import type { Turn } from '../sessions/sessions.js'
import type { StagedSends } from '../outbox/send.js'
import { CommandAccess } from '../state/request-access.js'
import { Layer } from '../state/layer.js'
import type { StagedTimers } from '../timers/staged-timers.js'
import { timerGone } from '../timers/timers.js'
import type { Chain } from '../code/chain.js'
import type { Deadline } from '../deadlines.js'
import { encodeAnswer, validAnswer } from '../code/validate.js'
import { Scope } from './scope.js'
import type { Outcome } from '../sessions/session-records.js'
import type { SimulationFailure } from '../code/simulations.js'

/** Runs all commands of a host. If a caller repeats a command in a session, it gets the stored answer of the first run (§12). */
export class Commands {
  readonly #requests: Requests
  readonly #lane: Lane
  readonly #underWay = new InFlightMap<number, Command>()
  /** Counts the commands since the start of the host, except those that were refused immediately. */
  begun = 0

  constructor(requests: Requests, lane: Lane) {
    this.#requests = requests
    this.#lane = lane
  }

  /** @throws CallError */
  async run(serving: Serving, facade: Facade, method: FacadeMethod, request: CallRequest): Promise<Uint8Array> {
    const remainingMs = this.#requests.remainingMs(request)
    // Look for a stored answer before checking the queue limit, so that a retry gets its answer even when the queue is full.
    const once = deduplicateRequest(serving.sessions, this.#requests.deadlines, method, request, remainingMs)
    if (once instanceof Promise) return once
    try {
      this.#assertRoom(serving)
    } catch (error) {
      once?.drop()
      throw error
    }
    return this.#begin(serving, facade, method, request, remainingMs, once)
  }

  /** Runs the command of a due timer. @throws CallError */
  async runTimer(
    serving: Serving,
    facade: Facade,
    method: FacadeMethod,
    request: CallRequest,
    timer: Timer
  ): Promise<Uint8Array> {
    this.#assertRoom(serving)
    return this.#begin(serving, facade, method, request, this.#requests.remainingMs(request), undefined, timer)
  }

  /** Aborts all commands whose results are not being written yet. Returns how many were aborted. */
  cut(error: CallError): number {
    return [...this.#underWay].filter(([, each]) => each.cut(error)).length
  }

  #assertRoom({ store }: Serving): void {
    const { commandsWaitingMax } = this.#requests.limits
    if (store.broken) throw upgrading('the state cannot be written; commands wait for a new host')
    if (this.#lane.waiting >= commandsWaitingMax) throw busy(`${commandsWaitingMax} commands wait already`)
  }

  #begin(
    serving: Serving,
    facade: Facade,
    method: FacadeMethod,
    request: CallRequest,
    remainingMs: number,
    turn: Turn | undefined,
    timer?: Timer
  ): Promise<Uint8Array> {
    // Without a session, refuse an invalid command immediately. The refusal is not stored, so the command need not wait in the queue.
    const args = admit(facade, method, request, turn !== undefined)
    const id = this.begun++
    const command = new Command({
      serving,
      facade,
      method,
      args,
      turn,
      timer,
      scope: this.#requests.scope(request, remainingMs),
      futureCommandMsMax: this.#requests.limits.futureCommandMsMax,
      abandoned: () => request.signal.aborted,
      onSettled: () => this.#underWay.delete(id)
    })
    this.#underWay.set(id, command)
    this.#lane.push(command)
    return this.#requests.deadlines.limit(command.answer, remainingMs, () =>
      deadlineExceeded(`${nameOf(facade)} did not answer ${method.name} in time`, command.overrun())
    )
  }
}

/**
 * Validates the arguments. In a session, an invalid command is not refused immediately. Its error is stored as its outcome, so that a retry
 * gets the same error.
 */
function admit(facade: Facade, method: FacadeMethod, request: CallRequest, asOutcome: boolean): Arguments {
  try {
    if (method.disallowed !== undefined) throw disallowed(facade, method.name, method.disallowed)
    return argumentsOf(facade, method, request)
  } catch (error) {
    if (!asOutcome) throw error
    return () => {
      throw error
    }
  }
}

interface CommandInit extends RequestInit {
  /** The timer that runs this command, if there is one. */
  readonly timer: Timer | undefined
  readonly turn: Turn | undefined
  readonly futureCommandMsMax: number
  /** Returns whether the caller has stopped waiting. Such a command is dropped if it has not started yet and belongs to no session. */
  readonly abandoned: () => boolean
  readonly onSettled: () => void
}

/**
 * One command. It waits until all earlier commands have finished, and then runs alone. Its writes stay in memory until it ends, and are
 * then stored in one batch with the answer. Until this batch is written, the command can be undone completely.
 */
export class Command implements LaneJob {
  readonly #settle = Promise.withResolvers<Uint8Array>()
  /** Settles when the answer is stored with the durability that the class requires. */
  readonly answer = this.#settle.promise
  readonly #init: CommandInit
  #state: 'waiting' | 'running' | 'committing' = 'waiting'
  #scope: Scope | undefined
  #methodRuns = false
  #leaveLane: (() => void) | undefined

  constructor(init: CommandInit) {
    this.#init = init
    // The caller may already have stopped waiting. The handler here prevents an unhandled rejection in that case.
    this.answer.catch(() => undefined)
    init.turn?.answeredBy(this.answer)
  }

  async start(): Promise<void> {
    if (this.#state !== 'waiting') return
    if (this.#init.turn === undefined && this.#init.abandoned()) {
      this.cut(deadlineExceeded('the caller stopped waiting before the command began', 'no'))
      return
    }
    if (this.#init.timer !== undefined && !this.#init.serving.timers.isUnchanged(this.#init.timer)) {
      this.cut(timerGone())
      return
    }
    this.#state = 'running'
    const { promise, resolve } = Promise.withResolvers<undefined>()
    this.#leaveLane = () => resolve(undefined)
    const bound = this.#boundBeforeUpgrade()
    void (this.#ownsFiles ? this.#runOnFiles() : this.#run())
    await promise
    bound?.cancel()
  }

  /**
   * Sets a time limit if the command calls a version that is newer than the running one. Without the limit, a slow command of the new
   * version would delay the commands of the running version (P2).
   */
  #boundBeforeUpgrade(): Deadline | undefined {
    const { facade, serving, scope, futureCommandMsMax } = this.#init
    const isFuture = facade.role === 'future' && currentFacade(serving.simulations.chain, facade)?.role === 'future'
    return isFuture ? scope.deadlines.add(futureCommandMsMax, () => this.overrun()) : undefined
  }

  /**
   * Ends the command with a timeout. Returns the error's `executed` value, which is `unknown` if the command is already committing or may
   * have changed files.
   */
  overrun(): 'no' | 'unknown' {
    if (this.#state === 'committing') return 'unknown'
    const { facade, method } = this.#init
    const late = this.#state === 'running' ? 'did not answer in time' : 'waited too long in the queue'
    const executed = this.#executed
    this.#commit(deadlineExceeded(`${facade.className}.${method.name} ${late}`, executed))
    return executed
  }

  /**
   * Ends the command without an effect, so that the caller can repeat it. Returns false if it is too late, because the effects are already
   * being written.
   */
  cut(error: CallError): boolean {
    if (this.#state === 'committing') return false
    const cause = this.#executed === 'no' ? error : withUnknown(error)
    this.#state = 'committing'
    this.#init.turn?.drop()
    this.#leave('the command was cut off', true)
    this.#settled(cause)
    return true
  }

  /** Returns `unknown` if the aborted command may already have changed files, because file changes cannot be undone (§8). */
  get #executed(): 'no' | 'unknown' {
    return this.#state === 'running' && this.#ownsFiles ? 'unknown' : 'no'
  }

  get #ownsFiles(): boolean {
    return this.#init.serving.simulations.code.object.directory !== undefined
  }

  /**
   * Stores a record that the command has begun, before the command changes any file. After a crash or a power loss, the record prevents a
   * second run, which would change the files twice (§8). Returns whether the command is allowed to run.
   */
  async #begin(): Promise<boolean> {
    const { turn, timer, serving } = this.#init
    if (turn === undefined && timer === undefined) return true
    const layer = new Layer()
    turn?.begin(layer)
    if (timer !== undefined) serving.timers.finish(layer, timer)
    const isWritten = await serving.store.tryCommitDurably(layer)
    if (this.#state !== 'running') return false
    if (!isWritten) this.cut(upgrading('the state cannot be written, so the command cannot begin'))
    return isWritten
  }

  async #runOnFiles(): Promise<void> {
    try {
      if (await this.#begin()) await this.#run()
    } finally {
      this.#leaveLane?.()
    }
  }

  async #run(): Promise<void> {
    const { simulations } = this.#init.serving
    const failures: SimulationFailure[] = []
    let attempt = await this.#attempt(simulations.chain)
    failures.push(...attempt.failures)
    // Rerun the call without the interceptors that failed (§7), unless the call has changed files. The loop ends, because each iteration
    // removes at least one interceptor.
    while (
      this.#state === 'running' &&
      attempt.again &&
      !attempt.touchedFiles &&
      !failures.some(each => simulations.endsTrial(each))
    ) {
      attempt = await this.#attempt(simulations.without(failures).chain)
      failures.push(...attempt.failures)
    }
    if (this.#state !== 'running') return
    if (attempt.full && attempt.outcome instanceof CallError) {
      this.cut(attempt.outcome)
      return
    }
    const fatal = failures.filter(each => simulations.endsTrial(each))
    if (fatal.length > 0 && (attempt.again || !(attempt.outcome instanceof CallError))) {
      simulations.report(fatal)
      this.cut(upgrading(`${fatal[0]?.cause ?? ''}; the call has not taken effect`))
      return
    }
    this.#commit(attempt.outcome, attempt, failures)
  }

  async #attempt(chain: Chain): Promise<Attempt> {
    const { serving, args, method: asked } = this.#init
    const access = new CommandAccess(serving.store)
    const scope = new Scope(this.#init.scope, { kind: 'command', access, outbox: serving.outbox })
    this.#scope = scope
    const facade = currentFacade(chain, this.#init.facade)
    this.#methodRuns = true
    let isOutboxFull = false
    let outcome: Outcome
    try {
      if (facade === undefined) throw withdrawn(chain, this.#init.facade)
      const method = facade.methods.get(asked.name) ?? asked
      // The peer may have upgraded while the command was queued. If so, a simulation object now serves the version and may refuse this
      // method.
      if (method.disallowed !== undefined) throw disallowed(facade, method.name, method.disallowed)
      const encode = async (value: unknown): Promise<Uint8Array> =>
        encodeAnswer(facade, method, await validAnswer(facade, method, value))
      // Encode the answer before the command is mirrored to other versions, so that their code cannot change the answer (P2).
      let answer: Uint8Array | undefined
      const valid = args()
      const value = await scope.execute(
        facade,
        method,
        valid instanceof Promise ? await valid : valid,
        undefined,
        async result => {
          answer = await encode(result)
        }
      )
      if (scope.underWay) {
        throw outOfContract(
          facade,
          method.name,
          'it returned while a call or a clear that it had started was still running'
        )
      }
      scope.timers?.assertComplete()
      outcome = answer ?? (await encode(value))
    } catch (error) {
      outcome = toCallError(error, facade ?? this.#init.facade, asked.name)
      isOutboxFull = scope.isFull(outcome)
      const cannotWrite = scope.touchedFiles && isDiskError(error)
      if (cannotWrite) outcome = upgrading(`the files of the object cannot be written (${messageOf(error)})`, 'unknown')
      // Changes to files cannot be undone, so the error must not say that the call has not run. `Failed` is the object's own answer.
      else if (scope.touchedFiles && outcome.code !== 'Failed') outcome = withUnknown(outcome)
    }
    this.#methodRuns = false
    scope.end('the request has been answered')
    return {
      outcome,
      written: access.layer,
      sends: scope.sends,
      timers: scope.timers,
      full: isOutboxFull || (scope.touchedFiles && outcome instanceof CallError && outcome.code === 'Upgrading'),
      touchedFiles: scope.touchedFiles,
      failures: scope.failures,
      again: scope.failures.some(each => each.again)
    }
  }

  #commit(outcome: Outcome, attempt?: Attempt, failures: readonly SimulationFailure[] = []): void {
    this.#state = 'committing'
    const { serving, turn, timer } = this.#init
    const { simulations, store, outbox } = serving
    // If the command failed, ignore failures of shadow methods, because they had no change to mirror. Still remove failed interceptors,
    // which are marked with `again`.
    const given = outcome instanceof CallError ? failures.filter(each => each.again) : failures
    const layer = outcome instanceof CallError || attempt === undefined ? new Layer() : attempt.written
    if (given.length > 0) simulations.adopt(simulations.without(given), layer)
    if (!(outcome instanceof CallError)) simulations.noteCommand(this.#init.facade.revision, layer)
    turn?.keep(outcome, layer, store.nextBatch)
    this.#changeTimers(outcome, attempt?.timers, layer)
    const queued = attempt?.sends?.take(layer) ?? []
    let sends = timer === undefined ? queued : serving.timers.withoutRepeatedCalls(layer, timer, queued)
    if (turn !== undefined) sends = outbox.noteRun(turn, sends, layer)
    const waiting = sends.length === 0 ? [] : outbox.add(sends, layer)
    store.commit(
      layer,
      () => {
        turn?.committed()
        simulations.report(given)
        outbox.committed(waiting)
        this.#settled(outcome)
      },
      () => {
        turn?.drop()
        this.#settled(upgrading('the state could not be written, so the outcome of the command is unknown', 'unknown'))
      }
    )
    this.#leave('the request has been answered')
  }

  #changeTimers(outcome: Outcome, staged: StagedTimers | undefined, layer: Layer): void {
    const { timer } = this.#init
    const { timers } = this.#init.serving
    const hasRun = !(outcome instanceof CallError) || outcome.code === 'Failed'
    // First mark the timer that fired as finished, then apply the command's timer changes, which may set the same timer again. If the class
    // keeps its state in files, `#begin` has already marked the timer.
    if (timer !== undefined && hasRun && !this.#ownsFiles) timers.finish(layer, timer)
    if (staged !== undefined) for (const [name, next] of staged.take(layer)) timers.put(layer, name, next)
  }

  #settled(outcome: Outcome): void {
    this.#init.onSettled()
    if (outcome instanceof CallError) this.#settle.reject(outcome)
    else this.#settle.resolve(outcome)
  }

  #leave(why: string, atOnce = !(this.#methodRuns && this.#ownsFiles)): void {
    this.#scope?.end(why)
    if (atOnce || this.#leaveLane === undefined) this.#leaveLane?.()
    // The command may still be changing files. Give it some time to end before the next command begins.
    else this.#init.scope.deadlines.add(filesGraceMs, this.#leaveLane)
  }
}

/** How long the next command waits for an aborted command that is still changing files. */
const filesGraceMs = 5000

function withUnknown({ code, detail }: CallError): CallError {
  return new CallError(code, { ...detail, executed: 'unknown' })
}

/** Returns whether the error is a disk failure. Such an error is not the fault of the class, and a retry can succeed. */
function isDiskError(error: unknown): boolean {
  return ['ENOSPC', 'EDQUOT', 'EROFS', 'EIO'].includes(errorCodeOf(error))
}

interface Attempt {
  readonly outcome: Outcome
  readonly written: Layer
  readonly sends: StagedSends | undefined
  readonly timers: StagedTimers | undefined
  /** True if the outbox or the disk was full. This outcome is not stored, so the caller can repeat the command. */
  readonly full: boolean
  readonly touchedFiles: boolean
  readonly failures: readonly SimulationFailure[]
  readonly again: boolean
}
