import { runConverter } from './lookups.js'
import { createViolationError } from '../violation.js'
import { areEqualValues } from '../plain-values.js'
import { classOfRevision, collectionsOfVersion, revisionOfVersion, type VersionsUnderTest } from '../versions.js'
import {
  assertCallsHaveSpecifiedEffect,
  findEquivalentCalls,
  formatCallList,
  runCallsOnObjectCopy,
  toValidatedArguments,
  type SampleCallSource,
  type TranslatedCall
} from './equivalent-calls.js'
import { SpecificationRunner, type ExecutedCommand, type UpgradeSide } from './specification-runner.js'
import {
  isErrorResponse,
  ReferenceObject,
  resultOf,
  type CallResponse,
  type TestRequestContext
} from './reference-object.js'
import type { MemoryState } from './memory-state.js'
import type { CheckedCall } from './calls.js'

/**
 * Returns the calls that the checked code ran at one version during a request. Returns `'opaque'` if the code could not express its change
 * as calls, and `undefined` if nothing was observed.
 */
export type ObservedCallsLookup = (revision: number) => readonly TranslatedCall[] | 'opaque' | undefined

/**
 * A copy of a version's state after a round trip: the specification's `views` have converted the state to a plain value and back. The copy
 * must give the same responses as the original.
 */
export interface RoundTrippedState {
  readonly revision: number
  readonly side: UpgradeSide
  readonly object: ReferenceObject
}

/**
 * Predicts the correct responses of every version (R9). The model runs the real class of each version on a separate state. After a command
 * at one version, the functions of the specifications update the states of all other versions.
 *
 * If an upgrade has no specification, the model cannot tell how a command changes the versions on the other side of that upgrade. So the
 * model stops predicting those versions. For a derived upgrade, the `DerivedUpgradeOracle` then computes their expected states instead.
 */
export class ReferenceModel {
  readonly #lineage: VersionsUnderTest
  readonly #specifications: ReadonlyMap<number, SpecificationRunner>
  readonly #samples: SampleCallSource
  #objects = new Map<number, ReferenceObject>()
  /**
   * The contract versions that are served, but whose state the model cannot predict. The model cannot rebuild such a state with the
   * specification's `map`, because the state may contain data that no other version has.
   */
  #unknown = new Set<number>()

  private constructor(lineage: VersionsUnderTest, samples: SampleCallSource) {
    this.#lineage = lineage
    this.#samples = samples
    this.#specifications = new Map(
      [...lineage.specifications].map(([revision, each]) => {
        const old = collectionsOfVersion(lineage, revisionOfVersion(lineage, revision - 1))
        return [revision, new SpecificationRunner(each, { old, new: collectionsOfVersion(lineage, revision) })]
      })
    )
  }

  /** Creates a model that predicts the responses of all versions up to `start`. Each of these versions begins with its initial state. */
  static async create(lineage: VersionsUnderTest, samples: SampleCallSource, start = 1): Promise<ReferenceModel> {
    const reference = new ReferenceModel(lineage, samples)
    for (const [to, link] of reference.#specifications) {
      if (!lineage.classes.has(to)) continue
      const next = await ReferenceObject.create(classOfRevision(lineage, to), to)
      const from = reference.#adjacentRevision(to, -1) ?? to
      await link.assertInitialInvariant(await ReferenceObject.create(classOfRevision(lineage, from), from), next)
    }
    for (const revision of new Set(lineage.revisions.slice(0, start))) {
      reference.#objects.set(revision, await ReferenceObject.create(classOfRevision(lineage, revision), revision))
    }
    return reference
  }

  revisionOf(version: number): number {
    return revisionOfVersion(this.#lineage, version)
  }

  canPredict(revision: number): boolean {
    return this.#objects.has(revision)
  }

  /** Returns the instance that holds the expected state for a contract version, or `undefined` if that state cannot be predicted. */
  objectOf(revision: number): ReferenceObject | undefined {
    return this.#objects.get(revision)
  }

  copy(): ReferenceModel {
    const copy = new ReferenceModel(this.#lineage, this.#samples)
    copy.#objects = new Map([...this.#objects].map(([revision, each]) => [revision, each.copy()]))
    copy.#unknown = new Set(this.#unknown)
    return copy
  }

  /**
   * Returns the specification's function that converts the stored state of one contract version to a plain value. Returns `undefined` if
   * there is none.
   */
  viewOf(revision: number): ((state: MemoryState) => Promise<unknown>) | undefined {
    const [asOld, asNew] = [
      this.#specifications.get(this.#adjacentRevision(revision, 1) ?? 0),
      this.#specifications.get(revision)
    ]
    if (asOld !== undefined) return state => asOld.read('old', state)
    return asNew === undefined ? undefined : state => asNew.read('new', state)
  }

  /**
   * Returns a round-tripped copy of each expected state. The specification's `views` convert the state to a plain value, and then convert
   * that value back to a state.
   */
  async roundTripStates(): Promise<readonly RoundTrippedState[]> {
    const found: RoundTrippedState[] = []
    for (const [to, link] of this.#specifications) {
      for (const side of ['old', 'new'] as const) {
        const revision = side === 'old' ? (this.#adjacentRevision(to, -1) ?? to) : to
        const member = this.#objects.get(revision)
        if (member === undefined) continue
        const state = await link.write(side, await link.read(side, member.state))
        found.push({
          revision,
          side,
          object: new ReferenceObject(classOfRevision(this.#lineage, revision), revision, state)
        })
      }
    }
    return found
  }

  /**
   * Computes the expected state of a new version when the peer begins to serve it. The specification's `map` derives that state from the
   * previous version's state.
   */
  async introduce(revision: number): Promise<void> {
    if (this.#objects.has(revision) || this.#unknown.has(revision)) return
    const from = this.#adjacentRevision(revision, -1)
    const link = this.#specifications.get(revision)
    const old = from === undefined ? undefined : this.#objects.get(from)
    if (link === undefined || old === undefined) return void this.#unknown.add(revision)
    const next = await link.map(await link.read('old', old.state))
    const state = await link.write('new', next)
    this.#objects.set(revision, new ReferenceObject(classOfRevision(this.#lineage, revision), revision, state))
  }

  /** Removes the expected state of a version that is no longer served. Data that only this version's state contained is lost (R22). */
  drop(revision: number): void {
    this.#objects.delete(revision)
    this.#unknown.delete(revision)
  }

  /** Sets the object that holds the expected state of one contract version. */
  setExpectedState(revision: number, object: ReferenceObject): void {
    this.#objects.set(revision, object)
    this.#unknown.delete(revision)
  }

  /**
   * Stops predicting the responses of the contract version `from`. If `direction` is 1, this also applies to all newer contract versions.
   * If it is -1, this also applies to all older ones.
   */
  stopPredicting(from: number, direction: -1 | 1): void {
    for (const revision of this.#objects.keys()) {
      if ((revision - from) * direction < 0) continue
      this.#objects.delete(revision)
      this.#unknown.add(revision)
    }
  }

  /** Returns the specification's reason for refusing this call while version `current` runs, or `undefined` if it must be served (R8). */
  async findDisallowReason(
    revision: number,
    current: number,
    { method, args }: Pick<TranslatedCall, 'method' | 'args'>
  ): Promise<string | undefined> {
    const side: UpgradeSide = revision < current ? 'old' : 'new'
    const [from, to] =
      side === 'old'
        ? [revision, this.#adjacentRevision(revision, 1)]
        : [this.#adjacentRevision(revision, -1), revision]
    const link = to === undefined ? undefined : this.#specifications.get(to)
    if (link === undefined || from === undefined || to === undefined) return 'nothing is specified'
    const [old, next] = [this.#objects.get(from), this.#objects.get(to)]
    if (old === undefined || next === undefined) return 'nothing is known'
    return link.findDisallowReason(
      side,
      method,
      args,
      await link.read('old', old.state),
      await link.read('new', next.state)
    )
  }

  /** Returns the correct response to a query, or `undefined` if the responses of its version cannot be predicted. */
  async predictResponse(
    { version, method, args }: CheckedCall,
    moment: TestRequestContext
  ): Promise<CallResponse | undefined> {
    return this.#objects.get(this.revisionOf(version))?.call(method, args, moment)
  }

  /**
   * Runs a call at one version, and updates the states of all other versions.
   *
   * @throws ViolationError if the specification is wrong, or if the changes made by the checked code differ from the specified ones
   */
  async call(
    { version, method, args }: CheckedCall,
    moment: TestRequestContext,
    observed: ObservedCallsLookup = () => undefined
  ): Promise<CallResponse | undefined> {
    const revision = this.revisionOf(version)
    const object = this.#objects.get(revision)
    const kind = classOfRevision(this.#lineage, revision).contract.methods[method]?.kind
    if (object === undefined) {
      // The model has no expected state for this version, so it cannot tell how a command changes the other versions' states. After such a
      // command, stop predicting all versions.
      if (kind === 'command') this.stopPredicting(1, 1)
      return undefined
    }
    const before = object.state.copy()
    const response = await object.call(method, args, moment)
    if (isErrorResponse(response)) {
      if (response.code === 'OutOfContract')
        throw createViolationError('type', `the class of version ${revision} alone: ${response.message}`)
      // The host mirrors a command that has redirected only if it has written something.
      if (response.location === undefined || object.state.equals(before)) return response
    }
    if (kind === 'query') return response
    const valid = await toValidatedArguments(object, method, args)
    const executed: ExecutedCommand = {
      method,
      args: valid,
      givenArgs: args,
      result: resultOf(response),
      before,
      after: object.state,
      moment
    }
    for (const direction of [-1, 1] as const) await this.#runShadows(revision, direction, [executed], moment, observed)
    return response
  }

  async #runShadows(
    revision: number,
    direction: -1 | 1,
    calls: readonly ExecutedCommand[] | undefined,
    moment: TestRequestContext,
    observed: ObservedCallsLookup
  ): Promise<void> {
    const next = this.#adjacentRevision(revision, direction)
    if (next === undefined) return
    const other = this.#objects.get(next)
    const link = this.#specifications.get(Math.max(revision, next))
    const passed = direction === 1 ? await this.#forwardAcrossDerived(next, calls, moment) : undefined
    if (passed !== undefined) return this.#runShadows(next, direction, passed, moment, observed)
    if (other === undefined || link === undefined || calls === undefined) {
      this.stopPredicting(next, direction)
      return
    }
    const [own, its]: [UpgradeSide, UpgradeSide] = direction === 1 ? ['old', 'new'] : ['new', 'old']
    const before = other.copy()
    const valueBefore = await link.read(its, before.state)
    let value = valueBefore
    for (const call of calls) value = await link.applyShadow(own, call, value)
    if (!areEqualValues(value, valueBefore)) other.setState(await link.write(its, value))
    await this.#assertInvariant(link, revision, next, calls)
    const seen = observed(next)
    const beyond = this.#adjacentRevision(next, direction)
    const isLast = beyond === undefined || !this.#objects.has(beyond)
    if (seen === 'opaque') {
      if (!isLast) this.stopPredicting(beyond, direction)
      return
    }
    const reads = (state: MemoryState): Promise<unknown> => link.read(its, state)
    const target = { object: before, value, reads, moment, origin: calls }
    const equivalent = seen === undefined ? undefined : await runCallsOnObjectCopy(target.object, seen, moment)
    if (seen !== undefined) await assertCallsHaveSpecifiedEffect(equivalent, seen, target, next)
    if (isLast) return
    await this.#runShadows(
      next,
      direction,
      equivalent ?? (await findEquivalentCalls(target, this.#samples)),
      moment,
      observed
    )
  }

  /**
   * Converts a command of a derived upgrade's old version, and runs it on the upgrade's new class. This keeps the new version's expected
   * state up to date. Otherwise the model could no longer predict any later version, and would never check the specifications of later
   * upgrades.
   */
  async #forwardAcrossDerived(
    revision: number,
    calls: readonly ExecutedCommand[] | undefined,
    moment: TestRequestContext
  ): Promise<readonly ExecutedCommand[] | undefined> {
    const [call, ...others] = calls ?? []
    const object = this.#objects.get(revision)
    const step = this.#lineage.derived.get(revision)
    const pair = step?.derivation.methods.find(each => each.old === call?.method)
    const isNeeded = [...this.#specifications.keys()].some(each => each > revision && this.canPredict(each))
    if (!isNeeded || !call || others.length > 0 || !object || !step || pair?.byHand.past !== false) return undefined
    const args = (await runConverter(step, pair.args.up, call.givenArgs, object)) as readonly unknown[]
    const executed = await runCallsOnObjectCopy(object, [{ method: pair.new, args, result: undefined }], moment)
    if (executed?.[0] !== undefined) object.setState(executed[0].after.copy())
    return executed
  }

  async #assertInvariant(
    link: SpecificationRunner,
    revision: number,
    next: number,
    calls: readonly ExecutedCommand[]
  ): Promise<void> {
    const [from, to] = [Math.min(revision, next), Math.max(revision, next)]
    const [old, young] = [this.#objects.get(from), this.#objects.get(to)]
    if (old === undefined || young === undefined) return
    const when = `after ${formatCallList(calls)} at version ${revision} and its shadow`
    await link.assertInvariant(await link.read('old', old.state), await link.read('new', young.state), when)
  }

  #adjacentRevision(revision: number, direction: -1 | 1): number | undefined {
    const all = [...this.#lineage.classes.keys()]
    return all[all.indexOf(revision) + direction]
  }
}
