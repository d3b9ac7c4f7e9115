import { canExtendSimulationChain, type SimulationModel } from '@instar/formats'
import { computeContractRevisions } from '@instar/simulator-runtime/internal'
import type { ArgumentsPredicate } from '../arguments/nested-values.js'
import type { Random } from '../random.js'
import type { TestRequestContext } from '../reference/reference-object.js'
import {
  findReverseTransformDefinition,
  hasLosslessRollback,
  type VersionDefinitions,
  type VersionsUnderTest
} from '../versions.js'
import type { CheckedCall } from '../reference/calls.js'

/**
 * An event that changes which versions an object serves, or restarts the object. `by` is the number of versions by which an upgrade
 * advances. It is more than one if the peer is catching up on missed versions.
 */
export type LifecycleEvent =
  | { readonly event: 'introduce' | 'withdraw' | 'rollBack' | 'commit' | 'retire' | 'restart' | 'crash' }
  | { readonly event: 'upgrade'; readonly by: number }

/** The values of `ctx.caller`. Most generated tests use only the first. */
export const testCallerNames = ['checker', 'second-caller', 'third-caller'] as const

export interface CallStep {
  readonly call: CheckedCall
  /**
   * The call's time, seed and caller. The clock advances only at calls. It stands still during an event such as an upgrade, so that no data
   * expires during the event.
   */
  readonly moment: TestRequestContext
  readonly beside?: CheckedCall
  /** Whether this is one of the author's opening calls, such as a login. Its arguments are never replaced. */
  readonly isOpening?: boolean
  /**
   * What the step should achieve, if the state permits it. With `growth`, another command may replace one that does not enlarge the state.
   * With `writeBack`, the command writes back a record that its caller has read.
   */
  readonly goal?: 'growth' | 'writeBack' | undefined
}

export type HistoryStep = LifecycleEvent | CallStep

export interface TestHistory {
  /** The version with which the object begins. It serves all earlier versions too. */
  readonly start: number
  /** The time zone of the process. */
  readonly zone: string
  /** The time and the caller that the object sees until the test makes its first call. */
  readonly first: TestRequestContext
  /** Commands of version 1 that build the initial state. They run in memory, and are not checked. */
  readonly setup: readonly CallStep[]
  readonly steps: readonly HistoryStep[]
  /** If true, the calls run exactly as listed. Otherwise some arguments are replaced by results of earlier calls. */
  readonly isFixed: boolean
  /** Queries that are made after every step, at every served version. */
  readonly probes: readonly CheckedCall[]
  /** The methods from which the test draws its calls. Absent if it uses the whole contract. */
  readonly slice?: ReadonlySet<string> | undefined
  /** Puts values from the author's opening calls, such as a login token, into the arguments that take them. */
  readonly withOpeningValues: (call: CheckedCall, accepts: ArgumentsPredicate, random: Random) => CheckedCall
}

/** Tracks which version a tested object runs, which versions it serves, and which events are possible next. */
export class VersionLifecycle {
  readonly #versions: VersionDefinitions
  readonly #revisions: readonly number[]
  readonly #derived: VersionsUnderTest['derived']
  low = 1
  high = 1
  current = 1
  /** The version to which the object can still roll back. `undefined` if no trial is running. */
  before: number | undefined
  /** The version at which the object has started. */
  readonly start: number
  /** The newest version that the object has run, even if it has rolled back since. */
  reached: number

  /** @param start the version at which the peer starts. The peer also serves all earlier versions. */
  constructor(
    {
      versions,
      revisions = computeContractRevisions(versions),
      derived = new Map()
    }: Pick<VersionsUnderTest, 'versions'> & Partial<VersionsUnderTest>,
    start = 1
  ) {
    this.#revisions = revisions
    this.#derived = derived
    this.#versions = versions
    this.high = start
    this.current = start
    this.start = start
    this.reached = start
    this.low = this.#findOldestServable(1, start)
  }

  serves(version: number): boolean {
    return version >= this.low && version <= this.high
  }

  canApply(step: LifecycleEvent): boolean {
    switch (step.event) {
      case 'introduce':
        return this.#canServeAcross(this.high + 1, 'future') && this.#canChainSimulations(this.current, this.high + 1)
      case 'withdraw':
        return this.high > this.current
      case 'upgrade':
        return (
          this.before === undefined &&
          this.current + step.by <= this.#versions.length &&
          this.#canUpgradeInOneSwitch(step.by)
        )
      case 'rollBack':
        // A rollback that loses data also discards the states of the simulation objects for older versions. So allow such a rollback only
        // if those simulation objects have no state.
        return (
          this.before === this.current - 1 &&
          this.before >= this.low &&
          (findReverseTransformDefinition(this.#versions[this.before]) !== undefined ||
            this.#canChainSimulations(this.before, this.high)) &&
          (hasLosslessRollback(this.#versions[this.current - 1]) || this.#hasNoPastStates(this.before))
        )
      case 'commit':
        return this.before !== undefined
      case 'retire':
        return this.before === undefined && this.low < this.current
      case 'restart':
      case 'crash':
        return true
    }
  }

  apply(step: LifecycleEvent): void {
    switch (step.event) {
      case 'introduce':
        this.high++
        break
      case 'withdraw':
        this.high--
        break
      case 'upgrade':
        // The test commits a multi-version upgrade immediately, so only an upgrade by one version can be rolled back.
        this.before = step.by === 1 ? this.current : undefined
        this.current += step.by
        this.reached = Math.max(this.reached, this.current)
        this.high = Math.max(this.high, this.current)
        this.low = this.#findOldestServable(this.low, this.current)
        break
      case 'rollBack':
        // A peer stops serving the newer version if it rolls back with a reverse transform, or has no future simulation object.
        if (
          findReverseTransformDefinition(this.#versions[this.current - 1]) !== undefined ||
          !this.#canServeAcross(this.current, 'future')
        )
          this.high = this.before ?? this.high
        this.current = this.before ?? this.current
        this.before = undefined
        break
      case 'commit':
        this.before = undefined
        break
      case 'retire':
        this.low++
        break
      default:
    }
  }

  /**
   * Whether a peer that runs version `current` can serve version `served` through a chain of simulation objects. Each simulation object has
   * a `model`. Counting from the running version, one with the model `twin` cannot come after one with the model `direct` (§7).
   */
  #canChainSimulations(current: number, served: number): boolean {
    const role = served < current ? 'past' : 'future'
    const models = this.#versions.flatMap((each, i): SimulationModel[] => {
      const isBetween = i >= Math.min(current, served) && i < Math.max(current, served)
      if (!isBetween || this.#revisions[i] !== i + 1) return []
      return [(each.instar === 'upgrade' ? each[role]?.model : undefined) ?? 'direct']
    })
    if (role === 'past') models.reverse()
    return models.every((model, i) => canExtendSimulationChain(model, models.slice(0, i), []))
  }

  /** Whether the object can advance by `by` versions at once. It cannot if those versions include both a twin upgrade and an extension. */
  #canUpgradeInOneSwitch(by: number): boolean {
    const passed = this.#versions.slice(this.current, this.current + by)
    const hasTwin = passed.some(each => each.instar === 'upgrade' && each.map !== undefined)
    return !hasTwin || passed.every((_, i) => this.#derived.get(this.current + i + 1)?.isExtension !== true)
  }

  /**
   * Whether the simulation objects of all served versions below `version` are stateless. Only those of derived upgrades and extensions
   * count as stateless.
   */
  #hasNoPastStates(version: number): boolean {
    return version === this.low || (this.#derived.has(version) && this.#hasNoPastStates(version - 1))
  }

  /**
   * Returns whether a peer that runs one side of the upgrade to `version` can also serve the other side. It can if the upgrade has a
   * simulation object for that role, or if the contract is unchanged. The role `past` serves the old version, and `future` the new one.
   */
  #canServeAcross(version: number, role: 'past' | 'future'): boolean {
    const definition = this.#versions[version - 1]
    if (definition?.instar !== 'upgrade') return definition !== undefined
    return definition[role] !== undefined || this.#revisions[version - 1] !== version
  }

  /**
   * Returns the oldest version that can still be served. After an upgrade without a past simulation object, no earlier version can be
   * served.
   */
  #findOldestServable(low: number, current: number): number {
    for (let version = current; version > low; version--) {
      if (!this.#canServeAcross(version, 'past') || !this.#canChainSimulations(current, version - 1)) return version
    }
    return low
  }
}

export function isLifecycleEvent(step: HistoryStep): step is LifecycleEvent {
  return 'event' in step
}

/** Describes an event for the report. @param life the versions that are served after the event */
export function describeLifecycleEvent(step: LifecycleEvent, life: VersionLifecycle): string {
  switch (step.event) {
    case 'introduce':
      return `introduce ${life.high}`
    case 'withdraw':
      return `withdraw ${life.high + 1}`
    case 'upgrade':
      return `upgrade to ${life.current}`
    case 'rollBack':
      return `roll back to ${life.current}`
    case 'retire':
      return `retire ${life.low - 1}`
    default:
      return step.event
  }
}
