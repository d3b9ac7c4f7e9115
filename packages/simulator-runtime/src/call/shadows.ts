import { type CommandStateAccess, ReadOnlyStateAccess, ShadowMethodStateAccess } from '../state/request-access.js'
import type { DelegateCallRunner, Facade, FacadeMethod, ShadowListener, ShadowMethodTable } from '../code/facade.js'
import {
  AttemptFailed,
  createNoEquivalentCallFailure,
  createSimulationFailure,
  type SimulationFailure
} from '../code/served-version-registry.js'
import { validateWithSchema } from '../code/validate.js'
import type { RandomStream } from './random-stream.js'

/**
 * A command that shadow methods mirror in other versions, including its arguments and result. It is either a command that really ran, or an
 * equivalent call that the previous version's shadow method returned to describe its own change.
 */
export interface CommandToMirror {
  readonly facade: Facade
  readonly method: FacadeMethod
  readonly args: readonly unknown[]
  readonly result: unknown
  /** The position in the request's write log just before the call. */
  readonly mark: number
  readonly draws: SharedRandomState
}

/** Lets the shadow methods, which mirror a command in other versions, draw the same random values as the command itself. */
interface SharedRandomState {
  /** The position in the request's random stream just before the command. */
  readonly offset: number
  /**
   * One random stream for each version, indexed by `Facade.id`. A version may run several shadow methods to mirror one command. They share
   * the version's stream, so that they draw different values.
   */
  readonly streams: RandomStream[]
}

/** One run of a shadow method, which mirrors a command in the state of another version. */
export interface ShadowMethodRun {
  readonly listener: ShadowListener
  readonly draws: SharedRandomState
}

export interface ShadowScope extends DelegateCallRunner {
  readonly access: unknown
  /** True if the author's method has returned, but an operation that it started is still running. */
  readonly underWay: boolean
  hasFailed(facade: Facade): boolean
  addFailure(failure: SimulationFailure): void
  createChildScope(
    kind: 'shadow' | 'view',
    access: ShadowMethodStateAccess | ReadOnlyStateAccess,
    shadow?: ShadowMethodRun
  ): ShadowScope
  /**
   * Returns the instance of the author's class that serves a version in this request.
   *
   * @param code the class to create an instance of. Default: the class of the given version.
   */
  instance(facade: Facade, code?: ShadowMethodTable): object
  withTimeLimit<T>(answer: Promise<T>, blamed: ShadowListener['blamed']): Promise<T>
  end(why: string): void
}

/**
 * Runs the shadow methods, which mirror a command in the states of other versions (§7).
 *
 * The command spreads outward from its own version. The two neighbouring versions run their shadow methods first. Each shadow method
 * describes its change by returning equivalent calls of its own version. The next version's shadow methods mirror those calls, and so on.
 * The version that made the call (`maker`) is skipped.
 *
 * If a future simulation object fails, the command still succeeds. The host only stops serving that simulation object and those that depend
 * on it (P2). In two cases, the command has no effect: if a past simulation object fails (R8), or if a twin cannot mirror the command
 * toward the running object (§8).
 */
export async function runShadowMethods(
  scope: ShadowScope,
  call: CommandToMirror,
  maker: Facade | undefined
): Promise<void> {
  for (const listener of call.facade.shadowedBy) {
    const { facade, blamed } = listener
    if (facade === maker || scope.hasFailed(blamed)) continue
    const answer = await runShadowMethod(scope, listener, call)
    if (answer === undefined) continue
    const next = facade.shadowedBy.filter(each => each.facade !== call.facade)
    if (answer === 'opaque') {
      for (const each of next) {
        if (!scope.hasFailed(each.blamed))
          recordShadowFailure(scope, each, createNoEquivalentCallFailure(each.blamed, facade, call.method.name))
      }
      continue
    }
    if (next.length === 0) continue
    for (const equivalent of answer)
      await runShadowMethods(scope, { ...equivalent, facade, mark: call.mark, draws: call.draws }, call.facade)
  }
}

function recordShadowFailure(scope: ShadowScope, { facade, blamed }: ShadowListener, failure: SimulationFailure): void {
  const isMissed = facade !== blamed
  scope.addFailure(isMissed ? { ...failure, needsRerun: true } : failure)
  if (isMissed) throw new AttemptFailed(failure)
}

const shadowEndedReason = 'the shadow has ended'

type ShadowResult = 'opaque' | readonly Equivalent[]

/** Runs one shadow method, which mirrors a command in another version. Returns `undefined` if it fails. */
async function runShadowMethod(
  scope: ShadowScope,
  listener: ShadowListener,
  call: CommandToMirror
): Promise<ShadowResult | undefined> {
  const { facade, blamed } = listener
  const name = `$${call.method.name}`
  const run = listener.shadows.get(call.method.name)
  const own = scope.createChildScope('shadow', new ShadowMethodStateAccess(scope.access as CommandStateAccess), {
    listener,
    draws: call.draws
  })
  const command = new ShadowedCommand(scope, call)
  let failure: SimulationFailure
  try {
    if (run === undefined) throw new TypeError('the shadow is missing')
    const given = run.call(own.instance(facade, listener), command)
    const answer = await validateShadowResult(
      facade,
      given instanceof Promise ? await scope.withTimeLimit(given, blamed) : given
    )
    if (own.underWay || command.underWay) {
      throw new TypeError('it returned while an operation that it had started was still running')
    }
    return answer
  } catch (error) {
    failure = createSimulationFailure(blamed, name, error)
  } finally {
    own.end(shadowEndedReason)
    command.end()
  }
  recordShadowFailure(scope, listener, failure)
  return undefined
}

/**
 * The argument of a shadow method, which mirrors a command of another version. It contains that command, and the state before and after the
 * command.
 */
class ShadowedCommand {
  readonly args: readonly unknown[]
  readonly result: unknown
  readonly #scope: ShadowScope
  readonly #call: CommandToMirror
  #before: ShadowScope | undefined
  #after: ShadowScope | undefined
  #ended = false

  constructor(scope: ShadowScope, call: CommandToMirror) {
    this.args = createDefensiveCopy(call.args)
    this.result = createDefensiveCopy(call.result)
    this.#scope = scope
    this.#call = call
  }

  get before(): object {
    this.#before ??= this.#view(this.#call.mark)
    return this.#call.facade.viewFor(this.#before)
  }

  get after(): object {
    this.#after ??= this.#view()
    return this.#call.facade.viewFor(this.#after)
  }

  get underWay(): boolean {
    return this.#before?.underWay === true || this.#after?.underWay === true
  }

  end(): void {
    this.#ended = true
    this.#before?.end(shadowEndedReason)
    this.#after?.end(shadowEndedReason)
  }

  #view(mark?: number): ShadowScope {
    const made = this.#scope.createChildScope(
      'view',
      new ReadOnlyStateAccess(this.#scope.access as CommandStateAccess, mark)
    )
    if (this.#ended) made.end(shadowEndedReason)
    return made
  }
}

/**
 * Validates the equivalent calls that a shadow method returns to describe its change. They are validated even if no further version mirrors
 * them yet. Otherwise a mistake in those calls would stay hidden until a third version exists.
 */
function validateShadowResult(facade: Facade, given: unknown): ShadowResult | Promise<ShadowResult> {
  if (given === 'opaque') return given
  if (!Array.isArray(given)) throw new TypeError('it returned neither a list of calls nor opaque')
  const calls = given.map(each => validateEquivalentCall(facade, each as UncheckedCall))
  return calls.some(each => each instanceof Promise)
    ? Promise.all(calls.map(each => Promise.resolve(each)))
    : (calls as Equivalent[])
}

type Equivalent = Pick<CommandToMirror, 'method' | 'args' | 'result'>
type UncheckedCall =
  | { readonly method?: unknown; readonly args?: unknown; readonly result?: unknown }
  | null
  | undefined

function validateEquivalentCall(facade: Facade, written: UncheckedCall): Equivalent | Promise<Equivalent> {
  const name = String(written?.method)
  const method = facade.methods.get(name)
  if (method?.kind !== 'command') throw new TypeError(`${name} is not a command of its version`)
  const invalid = (part: string) => (problem: string) => new TypeError(`${part} of the equivalent ${name}: ${problem}`)
  const args = validateWithSchema<readonly unknown[]>(method.input, written?.args, invalid('the arguments'))
  // The validation of the result may throw before this promise is awaited. The handler here prevents an unhandled rejection in that case.
  if (args instanceof Promise) args.catch(() => undefined)
  const checked = validateWithSchema(method.output, written?.result, invalid('the result'))
  const result = written?.result
  if (!(args instanceof Promise) && !(checked instanceof Promise)) return { method, args, result }
  const call = Promise.all([Promise.resolve(args), Promise.resolve(checked)]).then(([valid]) => ({
    method,
    args: valid,
    result
  }))
  call.catch(() => undefined)
  return call
}

/**
 * Deep-copies a value before it is passed to a simulation object that mirrors or intercepts a call, so that the simulation object cannot
 * change the original (P2).
 */
export function createDefensiveCopy<T>(value: T): T {
  return copy(value) as T
}

function copy(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(copy)
  if (value instanceof Date) return new Date(value)
  // Use the `slice` of `Uint8Array`, because a Buffer's own `slice` does not copy the bytes.
  if (value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value)
  const prototype: unknown = Object.getPrototypeOf(value)
  // Do not copy instances of other classes, which a validator may have created. Only the author knows how to copy them.
  if (prototype !== Object.prototype && prototype !== null) return value
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, copy(each)]))
}
