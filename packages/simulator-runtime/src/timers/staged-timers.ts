import { toTimerCallerName } from '@instar/formats'
import { encodeValue } from '../codec/codec.js'
import type { Contract, ArgumentsSchema } from '../contract/contract.js'
import type { TimerOptions } from '../definition/timer.js'
import type { Facade } from '../code/facade.js'
import { hasChangedMethod } from '../code/call-conversion.js'
import { createOutOfContractError } from '../code/call-errors.js'
import { limitIssues, validateWithSchema } from '../code/validate.js'
import { toStagedCallPrefix } from '../outbox/outbox-call.js'
import type { ByteKey, WriteLayer } from '../state/write-layer.js'
import type { CommandStateAccess } from '../state/request-access.js'
import { membersChangedTimerName, runningRevisionPlaceholder, type StoredTimer } from './timer.js'
import { resolveCalledContract } from '../code/inherited-calls.js'

const nameLengthMax = 200
const argumentBytesMax = 4096
const everyMsMin = 100
/** The largest accepted time value, about 3000 years. Adding two such values still gives a valid date. */
const timeMsMax = 1e14

/** A timer to store, or the name of a timer to remove. */
type TimerChange = readonly [name: string, timer: StoredTimer | undefined]

/**
 * The timers that a running command sets and clears. Each change is stored as one of the command's writes. So undoing part of the command
 * also undoes that part's timer changes (R12).
 */
export class StagedTimers {
  readonly #changes = new Map<ByteKey, TimerChange>()
  /** The stubs that `ctx.setTimer` has returned, and that the author's code has not yet used to schedule a command. */
  readonly #unusedStubs = new Map<object, Facade>()
  readonly #access: CommandStateAccess
  readonly #nowMs: number
  readonly #caller: string

  constructor(access: CommandStateAccess, nowMs: number, caller: string) {
    this.#access = access
    this.#nowMs = nowMs
    this.#caller = toTimerCallerName(caller)
  }

  /**
   * Returns the result of `ctx.setTimer`: a stub with one function for each command and flow. Calling such a function sets the timer.
   * @throws CallError OutOfContract
   */
  createStub(facade: Facade, name: string, contract: Contract, options: TimerOptions): object {
    const problem = validateTimerOptions(name, options)
    if (problem !== undefined) throw createOutOfContractError(facade, 'ctx.setTimer', problem)
    const { afterMs, atMs, everyMs = 0, anyVersion = false } = options
    const dueMs = Math.ceil(atMs ?? this.#nowMs + (afterMs ?? everyMs))
    const revision = anyVersion
      ? runningRevisionPlaceholder
      : resolveCalledContract(facade, contract, 'ctx.setTimer').revision
    if (revision === undefined)
      throw createOutOfContractError(
        facade,
        'ctx.setTimer',
        `a timer calls its own object, but ${contract.name} is another class: use ctx.after`
      )
    const times = {
      dueMs,
      nextMs: dueMs,
      everyMs: Math.ceil(everyMs),
      isDate: atMs !== undefined,
      writtenMs: this.#nowMs
    }
    const stub: Record<string, (...args: unknown[]) => void> = {}
    for (const [method, { kind, input }] of Object.entries(contract.methods)) {
      if (kind === 'query') continue
      stub[method] = (...args) => {
        const called =
          (anyVersion && args.length > 0 ? findOtherRevision(facade, contract, method) : undefined) ?? revision
        const call = { revision: called, method, args: encodeTimerArguments(facade, method, input, args) }
        this.#stage(facade, [name, { name, ...call, ...times, caller: this.#caller, attempts: 0 }])
      }
    }
    this.#unusedStubs.set(stub, facade)
    // Mark the stub as used as soon as the author's code accesses a method, and not only when it calls the method. Otherwise an exception
    // in the method's arguments would prevent the call, and the host would wrongly report that the author forgot to call a method.
    return new Proxy(stub, {
      get: (_stub, method: string) => {
        if (Object.hasOwn(stub, method)) this.#unusedStubs.delete(stub)
        return stub[method]
      }
    })
  }

  /**
   * Checks that the author's code has completed every `ctx.setTimer(…)` by calling a method on the returned stub.
   *
   * @param only limits the check to the code of this version
   * @throws CallError OutOfContract
   */
  assertComplete(only?: Facade): void {
    for (const facade of this.#unusedStubs.values())
      if (only === undefined || facade === only)
        throw createOutOfContractError(
          facade,
          'ctx.setTimer',
          'the timer has no command to run: write ctx.setTimer(name, contract, options).method(…)'
        )
  }

  /**
   * Stages the removal of a timer, for `ctx.clearTimer`.
   * @throws CallError OutOfContract
   */
  clear(facade: Facade, name: unknown): void {
    if (typeof name !== 'string') throw createOutOfContractError(facade, 'ctx.clearTimer', 'the name must be a text')
    this.#stage(facade, [name, undefined])
  }

  /**
   * Returns the timer changes that the command has made and not undone, in order. Each change has a placeholder entry in the command's
   * writes, which this method removes.
   */
  take(layer: WriteLayer): readonly TimerChange[] {
    return [...this.#changes].filter(([key]) => layer.entries.delete(key)).map(([, change]) => change)
  }

  #stage(facade: Facade, change: TimerChange): void {
    if (change[0] === membersChangedTimerName)
      throw createOutOfContractError(
        facade,
        'timers',
        `the name ${membersChangedTimerName} is reserved: choose another one`
      )
    const key = `${toStagedCallPrefix(facade.prefix)}timer${this.#changes.size}`
    this.#access.write(key, Buffer.alloc(0))
    this.#changes.set(key, change)
  }
}

/**
 * Returns the revision of a contract that is not the running object's. Its arguments must pass through a simulation object, also with
 * `anyVersion`. The class of a twin sets the same timers as it would as the running object, so it is exempt if the method keeps its types.
 */
function findOtherRevision(facade: Facade, contract: Contract, method: string): number | undefined {
  let object = facade
  while (object.delegate !== undefined) object = object.delegate
  const revision = facade.calls.get(contract)?.revision
  if (revision === object.revision) return undefined
  return facade.model === 'twin' && !hasChangedMethod(method, contract, object.contract) ? undefined : revision
}

function validateTimerOptions(name: unknown, { afterMs, atMs, everyMs }: TimerOptions): string | undefined {
  // Reject lone UTF-16 surrogates, because encoding replaces them and would change the timer's name.
  if (typeof name !== 'string' || name === '' || name.length > nameLengthMax || /\p{Surrogate}/u.test(name))
    return `the name must be a text of 1 to ${nameLengthMax} characters`
  const times = [afterMs, atMs, everyMs].filter(each => each !== undefined)
  if (times.length === 0) return 'give afterMs, atMs or everyMs'
  if (afterMs !== undefined && atMs !== undefined) return 'give afterMs or atMs, but not both'
  if (!times.every(each => Number.isFinite(each) && each >= 0 && each <= timeMsMax))
    return `times must be numbers of milliseconds from 0 to ${timeMsMax}`
  return everyMs !== undefined && everyMs < everyMsMin ? `everyMs must be at least ${everyMsMin}` : undefined
}

function encodeTimerArguments(
  facade: Facade,
  method: string,
  input: ArgumentsSchema,
  args: readonly unknown[]
): Uint8Array {
  const refuse = (problem: string): Error =>
    createOutOfContractError(facade, 'ctx.setTimer', `the arguments for ${method} ${problem}`)
  const valid = validateWithSchema(limitIssues(input), args, problem => refuse(`are invalid: ${problem}`))
  // Do not wait for an asynchronous validator, because the arguments are validated again when the timer runs.
  if (valid instanceof Promise) valid.catch(() => undefined)
  const bytes = encodeValue(args)
  if (bytes.byteLength <= argumentBytesMax) return bytes
  throw refuse(`have more than ${argumentBytesMax} bytes: put the data into the state, and pass its key`)
}
