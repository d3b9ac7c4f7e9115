import { messageOf } from '@instar/formats'
import { isCallError, isDeliberateFailure } from '@instar/simulator-runtime/internal'
import type { CheckViolation } from '../violation.js'
import type { TranslatedCall } from '../reference/equivalent-calls.js'
import type { MemoryState } from '../reference/memory-state.js'

type Entry =
  | { readonly what: 'ran'; readonly revision: number; readonly call: TranslatedCall; readonly instead: boolean }
  | { readonly what: 'shadow'; readonly revision: number; readonly calls: readonly TranslatedCall[] | 'opaque' }
  | { readonly what: 'refused'; readonly revision: number; readonly method: string; readonly args: readonly unknown[] }

/**
 * Describes one run of a shadow method, and holds copies of the state from before and after the run. A shadow method, such as `$post`,
 * updates one version's state after the command `post` has run at another version.
 */
export interface RecordedShadowRun {
  readonly revision: number
  readonly method: string
  readonly calls: readonly TranslatedCall[]
  readonly before: MemoryState
  readonly after: MemoryState
}

/**
 * Records what the checked code does during one call: which commands each version runs, and which calls the shadow methods return. A shadow
 * method, such as `$post`, updates one version's state after the command `post` has run at another version.
 */
export class ExecutionRecorder {
  #entries: Entry[] = []
  #busy = new WeakSet()
  /** For each error of the current call, the innermost method that threw it. */
  readonly #throwers = new Map<unknown, string>()
  /**
   * The runs of shadow methods, recorded only for twin upgrades without a specification. A shadow method, such as `$post`, updates one
   * version's state after the command `post` has run at another version.
   */
  shadowRuns: RecordedShadowRun[] = []
  flaw: CheckViolation | undefined

  begin(): void {
    this.#entries = []
    this.shadowRuns = []
    this.#throwers.clear()
    this.#busy = new WeakSet()
  }

  /** The first call that a simulation object refused. Later refusals only pass the same error up to the caller. */
  get refused(): { readonly revision: number; readonly method: string; readonly args: readonly unknown[] } | undefined {
    return this.#entries.find(each => each.what === 'refused')
  }

  shadowsOf(revision: number): readonly TranslatedCall[] | 'opaque' | undefined {
    const calls = this.#entries.flatMap(each =>
      each.what === 'shadow' && each.revision === revision ? [each.calls] : []
    )
    if (calls.length === 0) return undefined
    return calls.every(each => each !== 'opaque') ? calls.flat() : 'opaque'
  }

  commandsOf(revision: number): readonly TranslatedCall[] | undefined {
    const ran = this.#entries.flatMap(each => (each.what === 'ran' && each.revision === revision ? [each] : []))
    // If an interceptor took part, the commands that really ran are unknown.
    return ran.some(each => each.instead) ? undefined : ran.map(each => each.call)
  }

  /**
   * Turns an error message from the host into a sentence that names the method that threw. Returns `undefined` if no method threw this
   * error. The host's message alone can mislead: it names one version, but the error may come from another version's code.
   */
  describeErrorOrigin(message: string): string | undefined {
    for (const [error, thrower] of this.#throwers) {
      // Compare only the first 100 characters, because the host shortens long messages.
      if (message.includes(`: ${messageOf(error).slice(0, 100)}`)) return `${thrower} threw: ${messageOf(error)}`
    }
    return undefined
  }

  /** Runs one of the author's methods, and records its name if it throws. A synchronous method stays synchronous. */
  runAndRecordThrower(thrower: string, run: () => unknown): unknown {
    const note = (error: unknown): never => {
      if (!isDeliberateFailure(error) && !isCallError(error) && !this.#throwers.has(error))
        this.#throwers.set(error, thrower)
      throw error
    }
    try {
      const result = run()
      return result instanceof Promise ? result.catch(note) : result
    } catch (error) {
      return note(error)
    }
  }

  /**
   * Returns whether a method of the instance `self` is running. If so, a further call on `self` comes from the instance itself, and is not
   * recorded.
   */
  isBusy(self: object): boolean {
    return this.#busy.has(self)
  }

  async recordMethodCall(
    place: InstrumentedClassInfo,
    method: string,
    isCommand: boolean,
    args: readonly unknown[],
    run: () => unknown,
    self: object
  ) {
    this.#busy.add(self)
    const given = cloneIfPossible(args)
    try {
      const result = await run()
      if (isCommand) {
        const call = { method, args: given, result }
        this.#entries.push({ what: 'ran', revision: place.revision, call, instead: place.instead })
      }
      return result
    } catch (error) {
      if ((error as { instar?: unknown } | undefined)?.instar === 'disallowed') {
        this.#entries.push({ what: 'refused', revision: place.revision, method, args: given })
      }
      throw error
    } finally {
      this.#busy.delete(self)
    }
  }

  async recordShadowCalls(revision: number, run: () => unknown): Promise<unknown> {
    const result = await run()
    if (result === 'opaque' || Array.isArray(result)) {
      this.#entries.push({ what: 'shadow', revision, calls: result as readonly TranslatedCall[] | 'opaque' })
    }
    return result
  }
}

export interface InstrumentedClassInfo {
  /** Describes the role of the class in messages, for example "the class of version 2". */
  readonly role: string
  readonly revision: number
  readonly instead: boolean
}

function cloneIfPossible(args: readonly unknown[]): readonly unknown[] {
  try {
    return structuredClone(args)
  } catch {
    return args
  }
}
