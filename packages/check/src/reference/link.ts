import { messageOf } from '@instar/core'
import { flawed } from '../flaw.js'
import { areEqual, show, showDifference } from '../plain-values.js'
import type { Specification } from '../specification.js'
import type { ReferenceObject, RequestMoment } from './reference-object.js'
import { MemoryState } from './memory-state.js'

export type Side = 'old' | 'new'

/** A command that a class has run, with complete copies of the state before and after it. */
export interface Executed {
  readonly method: string
  readonly args: readonly unknown[]
  /** The arguments as the caller sent them, before the validator transformed them. */
  readonly givenArgs: readonly unknown[]
  readonly result: unknown
  readonly before: MemoryState
  readonly after: MemoryState
  readonly moment: RequestMoment
}

type ErasedShadow = (other: unknown, call: object) => unknown
type ErasedRefusal = string | ((args: readonly unknown[], states: object) => string | undefined) | undefined

/**
 * Converts states between two adjacent versions, using the author's specification (R9). Also checks each specification function that it
 * calls.
 */
export class Link {
  readonly #specification: Specification

  constructor(specification: Specification) {
    this.#specification = specification
  }

  get name(): string {
    return `${this.#specification.from.name} → ${this.#specification.to.name}`
  }

  read(side: Side, state: MemoryState): Promise<unknown> {
    return this.#total(`views.${side}.read`, () => this.#specification.init.views[side].read(state.view()))
  }

  /** Converts a plain value to a stored state with the specification's view. Checks that reading the state returns the same value. */
  async write(side: Side, value: unknown): Promise<MemoryState> {
    const state = new MemoryState()
    await this.#total(`views.${side}.write`, () =>
      state.change(view => this.#specification.init.views[side].write(value, view))
    )
    const again = await this.read(side, state)
    if (!areEqual(again, value)) {
      throw flawed(
        'specification',
        `views.${side} reads another value than it has written`,
        showDifference(value, again)
      )
    }
    return state
  }

  async map(old: unknown): Promise<unknown> {
    const next = await this.#total(`map of ${show(old)}`, () => this.#specification.init.map(old))
    await this.assertInvariant(old, next, 'after map')
    return next
  }

  async assertInvariant(old: unknown, next: unknown, when: string): Promise<void> {
    const holds: unknown = await this.#total('invariant', () => this.#specification.init.invariant(old, next))
    if (holds === true) return
    const what = typeof holds === 'string' ? `: ${holds}` : ''
    throw flawed('specification', `the invariant of ${this.name} does not hold ${when}${what}`, {
      actual: `old ${show(old)}, new ${show(next)}`
    })
  }

  /**
   * Computes the state value that the other version should have after a command ran at the version `side`.
   *
   * @throws ViolationError if the specification's function throws
   */
  async shadow(side: Side, call: Executed, other: unknown): Promise<unknown> {
    const shadow = (this.#specification.init.shadows[side] as Readonly<Record<string, ErasedShadow>>)[call.method]
    const name = `shadows.${side}.${call.method}`
    if (typeof shadow !== 'function') throw flawed('specification', `${name} of ${this.name} is missing`)
    const before = await this.read(side, call.before)
    const after = await this.read(side, call.after)
    const { args, result, moment } = call
    try {
      return await shadow(other, { args, result, before, after, now: moment.now, caller: moment.caller })
    } catch (error) {
      throw flawed(
        'specification',
        `${name} of ${this.name} threw although ${call.method}(${args.map(show).join(', ')}) was executed: ${messageOf(error)}`,
        { actual: `${side === 'old' ? 'old' : 'new'} ${show(before)}, other ${show(other)}` }
      )
    }
  }

  /** Returns the specification's reason for refusing this call in these states, or `undefined` if the call must be served (R8). */
  refusal(side: Side, method: string, args: readonly unknown[], old: unknown, next: unknown): string | undefined {
    const refusals = this.#specification.init.disallow?.[side] as Readonly<Record<string, ErasedRefusal>> | undefined
    const refusal = refusals?.[method]
    return typeof refusal === 'function' ? refusal(args, { old, new: next }) : refusal
  }

  /** Checks that the initial states of both versions satisfy the invariant, because a peer can start at either version. */
  async assertBeginning(old: ReferenceObject, next: ReferenceObject): Promise<void> {
    await this.assertInvariant(
      await this.read('old', old.state),
      await this.read('new', next.state),
      'between the initial states'
    )
  }

  async #total<T>(what: string, run: () => T | Promise<T>): Promise<T> {
    try {
      return await run()
    } catch (error) {
      throw flawed('specification', `${what} of ${this.name} is not total: it threw ${messageOf(error)}`)
    }
  }
}
