import { messageOf } from '@instar/formats'
import type { CollectionTypes } from '@instar/simulator-runtime/internal'
import { createViolationError } from '../violation.js'
import { areEqualValues, formatValueDifference, formatValueShort } from '../plain-values.js'
import type { Specification } from '../specification.js'
import type { ReferenceObject, TestRequestContext } from './reference-object.js'
import { MemoryState } from './memory-state.js'

export type UpgradeSide = 'old' | 'new'

/** A command that a class has run, with complete copies of the state before and after it. */
export interface ExecutedCommand {
  readonly method: string
  readonly args: readonly unknown[]
  /** The arguments as the caller sent them, before the validator transformed them. */
  readonly givenArgs: readonly unknown[]
  readonly result: unknown
  readonly before: MemoryState
  readonly after: MemoryState
  readonly moment: TestRequestContext
}

type UntypedShadow = (other: unknown, call: object) => unknown
type UntypedDisallowRule = string | ((args: readonly unknown[], states: object) => string | undefined) | undefined

/**
 * Converts states between two adjacent versions, using the author's specification (R9). Also checks each specification function that it
 * calls.
 */
export class SpecificationRunner {
  readonly #specification: Specification
  readonly #types: Readonly<Record<UpgradeSide, CollectionTypes>>

  /** @param types the collections of the two classes */
  constructor(specification: Specification, types: Readonly<Record<UpgradeSide, CollectionTypes>>) {
    this.#types = types
    this.#specification = specification
  }

  get name(): string {
    return `${this.#specification.from.name} → ${this.#specification.to.name}`
  }

  read(side: UpgradeSide, stored: MemoryState): Promise<unknown> {
    const { state, collections } = stored.inspect(this.#types[side])
    return this.#runTotalFunction(`views.${side}.read`, () =>
      this.#specification.init.views[side].read(state, collections)
    )
  }

  /** Converts a plain value to a stored state, using the specification's `views`. Checks that reading that state returns the same value. */
  async write(side: UpgradeSide, value: unknown): Promise<MemoryState> {
    const state = await this.#runTotalFunction(`views.${side}.write`, () =>
      MemoryState.build(this.#types[side], views =>
        this.#specification.init.views[side].write(value, views.state, views.collections)
      )
    )
    const again = await this.read(side, state)
    if (!areEqualValues(again, value)) {
      throw createViolationError(
        'specification',
        `views.${side} reads another value than it has written`,
        formatValueDifference(value, again)
      )
    }
    return state
  }

  async map(old: unknown): Promise<unknown> {
    const next = await this.#runTotalFunction(`map of ${formatValueShort(old)}`, () =>
      this.#specification.init.map(old)
    )
    await this.assertInvariant(old, next, 'after map')
    return next
  }

  async assertInvariant(old: unknown, next: unknown, when: string): Promise<void> {
    const holds: unknown = await this.#runTotalFunction('invariant', () =>
      this.#specification.init.invariant(old, next)
    )
    if (holds === true) return
    const what = typeof holds === 'string' ? `: ${holds}` : ''
    throw createViolationError('specification', `the invariant of ${this.name} does not hold ${when}${what}`, {
      actual: `old ${formatValueShort(old)}, new ${formatValueShort(next)}`
    })
  }

  /**
   * Computes how a command that ran at one version changes the state of the other version, using the specification's `shadows` function for
   * that command. `side` is the version at which the command ran. `other` is the other version's state as a plain value. Returns the
   * updated value.
   *
   * @throws ViolationError if the specification's function throws
   */
  async applyShadow(side: UpgradeSide, call: ExecutedCommand, other: unknown): Promise<unknown> {
    const shadow = (this.#specification.init.shadows[side] as Readonly<Record<string, UntypedShadow>>)[call.method]
    const name = `shadows.${side}.${call.method}`
    if (typeof shadow !== 'function') throw createViolationError('specification', `${name} of ${this.name} is missing`)
    const before = await this.read(side, call.before)
    const after = await this.read(side, call.after)
    const { args, result, moment } = call
    try {
      return await shadow(other, { args, result, before, after, now: moment.now, caller: moment.caller })
    } catch (error) {
      throw createViolationError(
        'specification',
        `${name} of ${this.name} threw although ${call.method}(${args.map(formatValueShort).join(', ')}) was executed: ${messageOf(error)}`,
        { actual: `${side === 'old' ? 'old' : 'new'} ${formatValueShort(before)}, other ${formatValueShort(other)}` }
      )
    }
  }

  /** Returns the specification's reason for refusing this call in these states, or `undefined` if the call must be served (R8). */
  findDisallowReason(
    side: UpgradeSide,
    method: string,
    args: readonly unknown[],
    old: unknown,
    next: unknown
  ): string | undefined {
    const refusals = this.#specification.init.disallow?.[side] as
      | Readonly<Record<string, UntypedDisallowRule>>
      | undefined
    const refusal = refusals?.[method]
    return typeof refusal === 'function' ? refusal(args, { old, new: next }) : refusal
  }

  /** Checks that the initial states of both versions satisfy the invariant, because a peer can start at either version. */
  async assertInitialInvariant(old: ReferenceObject, next: ReferenceObject): Promise<void> {
    await this.assertInvariant(
      await this.read('old', old.state),
      await this.read('new', next.state),
      'between the initial states'
    )
  }

  async #runTotalFunction<T>(what: string, run: () => T | Promise<T>): Promise<T> {
    try {
      return await run()
    } catch (error) {
      throw createViolationError('specification', `${what} of ${this.name} is not total: it threw ${messageOf(error)}`)
    }
  }
}
