import { type CommandStateAccess, ReadOnlyStateAccess, ShadowMethodStateAccess } from '../state/request-access.js'
import type { DelegateCallRunner, Facade, FacadeMethod, ShadowingVersion, ShadowMethodTable } from '../code/facade.js'
import {
  AttemptFailed,
  createSimulationFailure,
  createUnmirrorableCommandFailure,
  type SimulationFailure
} from '../code/served-version-registry.js'
import { validateWithSchema } from '../code/validate.js'
import type { RandomStream } from './random-stream.js'
import type { Redirect } from './redirect.js'

/**
 * A command to apply to the states of other versions, together with its arguments and result. At first, this is the command that really
 * ran. Each shadow method that applies it returns equivalent commands of its own version, which are then applied to the next version.
 */
export interface CommandToMirror {
  readonly facade: Facade
  readonly method: FacadeMethod
  readonly args: readonly unknown[]
  readonly result: unknown
  /** The URL, if a redirect has ended the command. */
  readonly location?: string
  readonly access: CommandStateAccess
  /** The savepoint in the request's write log from just before this command ran. */
  readonly mark: number
  readonly draws: SharedRandomState
}

/** Lets the shadow methods of a command draw the same random values as the command itself. */
interface SharedRandomState {
  /** The position in the request's random stream just before the command. */
  readonly offset: number
  /**
   * One random stream for each version, indexed by `Facade.id`. If a version runs several shadow methods for one command, these methods
   * share the stream. Otherwise each of them would draw the same values.
   */
  readonly streams: RandomStream[]
}

/** One run of a shadow method. */
export interface ShadowMethodRun {
  readonly listener: ShadowingVersion
  readonly draws: SharedRandomState
}

export interface ShadowMethodScope extends DelegateCallRunner {
  readonly redirected: Redirect | undefined
  /** True if the author's method has returned, but an operation that it started is still running. */
  readonly underWay: boolean
  hasFailed(facade: Facade): boolean
  addFailure(failure: SimulationFailure): void
  createChildScope(
    kind: 'shadow' | 'view',
    access: ShadowMethodStateAccess | ReadOnlyStateAccess,
    shadow?: ShadowMethodRun
  ): ShadowMethodScope
  /**
   * Returns the instance of the author's class that serves a version in this request.
   *
   * @param code the class to create an instance of. Default: the class of the given version.
   */
  instance(facade: Facade, code?: ShadowMethodTable): object
  withTimeLimit<T>(answer: Promise<T>, blamed: ShadowingVersion['blamed']): Promise<T>
  end(why: string): void
}

/**
 * Runs the shadow methods of a command in the other versions (§7).
 *
 * The command spreads outward from its own version. The two neighbouring versions run their shadow methods first. Each shadow method
 * returns the calls that would have the same effect in its own version. The next version's shadow methods mirror those calls, and so on.
 * The version that made the call (`maker`) is skipped.
 *
 * If a future simulation object fails, the command still succeeds. The host only stops serving that simulation object and those that depend
 * on it (P2). If a past simulation object fails, the command has no effect (R8). The command also has no effect if, in a twin upgrade, it
 * cannot be mirrored in a version that is closer to the running one (§8).
 */
export async function runShadowMethods(
  scope: ShadowMethodScope,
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
          recordShadowFailure(scope, each, createUnmirrorableCommandFailure(each.blamed, facade, call.method.name))
      }
      continue
    }
    if (next.length === 0) continue
    const { access, mark, draws } = call
    for (const equivalent of answer)
      await runShadowMethods(scope, { ...equivalent, facade, access, mark, draws }, call.facade)
  }
}

function recordShadowFailure(
  scope: ShadowMethodScope,
  { facade, blamed }: ShadowingVersion,
  failure: SimulationFailure
): void {
  const isMissed = facade !== blamed
  scope.addFailure(isMissed ? { ...failure, needsRerun: true } : failure)
  if (isMissed) throw new AttemptFailed(failure)
}

const shadowEndedReason = 'the shadow has ended'

type ShadowResult = 'opaque' | readonly Equivalent[]

/** Runs the method with which one version mirrors a command of another version. Returns `undefined` if that method fails. */
async function runShadowMethod(
  scope: ShadowMethodScope,
  listener: ShadowingVersion,
  call: CommandToMirror
): Promise<ShadowResult | undefined> {
  const { facade, blamed } = listener
  const name = `$${call.method.name}`
  const run = listener.shadows.get(call.method.name)
  const access = new ShadowMethodStateAccess(call.access)
  const own = scope.createChildScope('shadow', access, { listener, draws: call.draws })
  const command = new ShadowedCommand(scope, call)
  const mark = call.access.mark()
  let failure: SimulationFailure
  try {
    if (run === undefined) throw new TypeError('the shadow is missing')
    const given = run.call(own.instance(facade, listener), command)
    const answer = await validateShadowResult(
      facade,
      given instanceof Promise ? await scope.withTimeLimit(given, blamed) : given
    )
    if (access.refusal !== undefined) throw access.refusal
    if (own.redirected !== undefined) throw own.redirected
    if (own.underWay || command.underWay) {
      throw new TypeError('it returned while an operation that it had started was still running')
    }
    return answer
  } catch (error) {
    // A twin that repeats a command ends at the same redirect, and then cannot return its calls. But if only the twin turns the caller
    // away, its state misses the command's writes.
    const isTurnedAway = call.location === undefined && call.access.mark() === mark && mark > call.mark
    // Free the room that a shadow method has filled, because the other versions still have to write.
    if (access.refusal !== undefined) call.access.rollBack(mark, [])
    else if (own.redirected !== undefined && !isTurnedAway) return 'opaque'
    const cause = own.redirected && new TypeError('it has redirected, and has not mirrored the writes of the command')
    failure = createSimulationFailure(blamed, name, access.refusal ?? cause ?? error)
  } finally {
    own.end(shadowEndedReason)
    command.end()
  }
  recordShadowFailure(scope, listener, failure)
  return undefined
}

/** The argument of a shadow method. It contains that command, and the state before and after the command. */
class ShadowedCommand {
  readonly args: readonly unknown[]
  readonly result: unknown
  readonly location: string | undefined
  readonly #scope: ShadowMethodScope
  readonly #call: CommandToMirror
  #before: ShadowMethodScope | undefined
  #after: ShadowMethodScope | undefined
  #ended = false

  constructor(scope: ShadowMethodScope, call: CommandToMirror) {
    this.args = createDefensiveCopy(call.args)
    this.result = createDefensiveCopy(call.result)
    this.location = call.location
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

  #view(mark?: number): ShadowMethodScope {
    const made = this.#scope.createChildScope('view', new ReadOnlyStateAccess(this.#call.access, mark))
    if (this.#ended) made.end(shadowEndedReason)
    return made
  }
}

/**
 * Validates the calls that a shadow method returns to describe its effect. Only a third version would use these calls. Validate them even
 * with two versions, because a mistake would otherwise stay hidden until that third version is released.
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
  // Prevent an unhandled rejection. The validation of the result below may throw, and `args` is then never awaited.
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

/** Deep-copies a value, so that a simulation object cannot change the original when it mirrors or intercepts a call (P2). */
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
