import { flawed } from '../flaw.js'
import { areEqual } from '../plain-values.js'
import { classOf, revisionOf, type Lineage } from '../versions.js'
import {
  assertEquivalent,
  equivalentOf,
  runAll,
  showCalls,
  validated,
  type Equivalent,
  type EquivalentSource
} from './equivalents.js'
import { Link, type Executed, type Side } from './link.js'
import { isError, ReferenceObject, type Answer, type RequestMoment } from './reference-object.js'
import type { MemoryState } from './memory-state.js'
import type { Call } from './calls.js'

/** Returns the calls that the checked code ran at one version during a request. Returns `undefined` if nothing was observed. */
export type Observed = (revision: number) => readonly Equivalent[] | 'opaque' | undefined

/**
 * A copy of a version's state, converted to a plain value and back by the specification's view. The copy must give the same responses as
 * the original.
 */
export interface Rewritten {
  readonly revision: number
  readonly side: Side
  readonly object: ReferenceObject
}

/**
 * Predicts the correct responses of every version (R9). The real class of each version runs on its own state. After each command, the
 * functions of the specifications update the states of all other versions. If an upgrade has no specification, the versions on its other
 * side become unpredictable after a command. For a derived upgrade, the `DerivedOracle` then restores their expected states.
 */
export class Reference {
  readonly #lineage: Lineage
  readonly #links: ReadonlyMap<number, Link>
  readonly #samples: EquivalentSource
  #members = new Map<number, ReferenceObject>()
  /** The served revisions whose state is unknown. They may hold data of their own, so `map` cannot recreate their state. */
  #unknown = new Set<number>()

  private constructor(lineage: Lineage, samples: EquivalentSource) {
    this.#lineage = lineage
    this.#samples = samples
    this.#links = new Map([...lineage.specifications].map(([revision, each]) => [revision, new Link(each)]))
  }

  /** Creates the predictions for all versions up to `start`. Each version begins with its initial state. */
  static async create(lineage: Lineage, samples: EquivalentSource, start = 1): Promise<Reference> {
    const reference = new Reference(lineage, samples)
    for (const [to, link] of reference.#links) {
      if (!lineage.classes.has(to)) continue
      const next = await ReferenceObject.create(classOf(lineage, to), to)
      const from = reference.#neighbour(to, -1) ?? to
      await link.assertBeginning(await ReferenceObject.create(classOf(lineage, from), from), next)
    }
    for (const revision of new Set(lineage.revisions.slice(0, start))) {
      reference.#members.set(revision, await ReferenceObject.create(classOf(lineage, revision), revision))
    }
    return reference
  }

  revisionOf(version: number): number {
    return revisionOf(this.#lineage, version)
  }

  knows(revision: number): boolean {
    return this.#members.has(revision)
  }

  /** Returns the instance that holds the expected state for a contract version, or `undefined` if that state cannot be predicted. */
  objectOf(revision: number): ReferenceObject | undefined {
    return this.#members.get(revision)
  }

  copy(): Reference {
    const copy = new Reference(this.#lineage, this.#samples)
    copy.#members = new Map([...this.#members].map(([revision, each]) => [revision, each.copy()]))
    copy.#unknown = new Set(this.#unknown)
    return copy
  }

  /** Returns the specification's function that reads the state of this contract version, if there is one. */
  viewOf(revision: number): ((state: MemoryState) => Promise<unknown>) | undefined {
    const [asOld, asNew] = [this.#links.get(this.#neighbour(revision, 1) ?? 0), this.#links.get(revision)]
    if (asOld !== undefined) return state => asOld.read('old', state)
    return asNew === undefined ? undefined : state => asNew.read('new', state)
  }

  /** Returns copies of all states, each converted to a plain value and back by the specification's view. */
  async rewritten(): Promise<readonly Rewritten[]> {
    const found: Rewritten[] = []
    for (const [to, link] of this.#links) {
      for (const side of ['old', 'new'] as const) {
        const revision = side === 'old' ? (this.#neighbour(to, -1) ?? to) : to
        const member = this.#members.get(revision)
        if (member === undefined) continue
        const state = await link.write(side, await link.read(side, member.state))
        found.push({ revision, side, object: new ReferenceObject(classOf(this.#lineage, revision), revision, state) })
      }
    }
    return found
  }

  /** Creates the expected state of a new version from that of the previous version, using the specification's `map`. */
  async introduce(revision: number): Promise<void> {
    if (this.#members.has(revision) || this.#unknown.has(revision)) return
    const from = this.#neighbour(revision, -1)
    const link = this.#links.get(revision)
    const old = from === undefined ? undefined : this.#members.get(from)
    if (link === undefined || old === undefined) return void this.#unknown.add(revision)
    const next = await link.map(await link.read('old', old.state))
    const state = await link.write('new', next)
    this.#members.set(revision, new ReferenceObject(classOf(this.#lineage, revision), revision, state))
  }

  /** Removes a version that is no longer served. Data that only this version had is lost (R22). */
  drop(revision: number): void {
    this.#members.delete(revision)
    this.#unknown.delete(revision)
  }

  /** Sets the object that holds the expected state of a revision. */
  adopt(revision: number, object: ReferenceObject): void {
    this.#members.set(revision, object)
    this.#unknown.delete(revision)
  }

  /** Stops predicting the revision `from`, and all newer (`direction` 1) or older (`direction` -1) revisions. */
  forget(from: number, direction: -1 | 1): void {
    for (const revision of this.#members.keys()) {
      if ((revision - from) * direction < 0) continue
      this.#members.delete(revision)
      this.#unknown.add(revision)
    }
  }

  /** Returns the specification's reason for refusing this call while version `current` runs, or `undefined` if it must be served (R8). */
  async refusal(
    revision: number,
    current: number,
    { method, args }: Pick<Equivalent, 'method' | 'args'>
  ): Promise<string | undefined> {
    const side: Side = revision < current ? 'old' : 'new'
    const [from, to] =
      side === 'old' ? [revision, this.#neighbour(revision, 1)] : [this.#neighbour(revision, -1), revision]
    const link = to === undefined ? undefined : this.#links.get(to)
    if (link === undefined || from === undefined || to === undefined) return 'nothing is specified'
    const [old, next] = [this.#members.get(from), this.#members.get(to)]
    if (old === undefined || next === undefined) return 'nothing is known'
    return link.refusal(side, method, args, await link.read('old', old.state), await link.read('new', next.state))
  }

  /** Returns the correct response to a query, or `undefined` if the responses of its version cannot be predicted. */
  async ask({ version, method, args }: Call, moment: RequestMoment): Promise<Answer | undefined> {
    return this.#members.get(this.revisionOf(version))?.call(method, args, moment)
  }

  /**
   * Runs a call at one version, and updates the states of all other versions.
   *
   * @throws ViolationError if the specification is wrong, or if the changes made by the checked code differ from the specified ones
   */
  async call(
    { version, method, args }: Call,
    moment: RequestMoment,
    observed: Observed = () => undefined
  ): Promise<Answer | undefined> {
    const revision = this.revisionOf(version)
    const object = this.#members.get(revision)
    const kind = classOf(this.#lineage, revision).contract.methods[method]?.kind
    if (object === undefined) {
      // Without an expected state for this version, the effects of a command are unknown. So a command ends the predictions for all
      // versions.
      if (kind === 'command') this.forget(1, 1)
      return undefined
    }
    const before = object.state.copy()
    const answer = await object.call(method, args, moment)
    if (isError(answer)) {
      if (answer.code === 'OutOfContract')
        throw flawed('type', `the class of version ${revision} alone: ${answer.message}`)
      return answer
    }
    if (kind === 'query') return answer
    const valid = await validated(object, method, args)
    const executed: Executed = {
      method,
      args: valid,
      givenArgs: args,
      result: answer.value,
      before,
      after: object.state,
      moment
    }
    for (const direction of [-1, 1] as const) await this.#runShadows(revision, direction, [executed], moment, observed)
    return answer
  }

  async #runShadows(
    revision: number,
    direction: -1 | 1,
    calls: readonly Executed[] | undefined,
    moment: RequestMoment,
    observed: Observed
  ): Promise<void> {
    const next = this.#neighbour(revision, direction)
    if (next === undefined) return
    const other = this.#members.get(next)
    const link = this.#links.get(Math.max(revision, next))
    const passed = direction === 1 ? await this.#passDerived(next, calls, moment) : undefined
    if (passed !== undefined) return this.#runShadows(next, direction, passed, moment, observed)
    if (other === undefined || link === undefined || calls === undefined) {
      this.forget(next, direction)
      return
    }
    const [own, its]: [Side, Side] = direction === 1 ? ['old', 'new'] : ['new', 'old']
    const before = other.copy()
    const valueBefore = await link.read(its, before.state)
    let value = valueBefore
    for (const call of calls) value = await link.shadow(own, call, value)
    if (!areEqual(value, valueBefore)) other.become(await link.write(its, value))
    await this.#assertInvariant(link, revision, next, calls)
    const seen = observed(next)
    const beyond = this.#neighbour(next, direction)
    const isLast = beyond === undefined || !this.#members.has(beyond)
    if (seen === 'opaque') {
      if (!isLast) this.forget(beyond, direction)
      return
    }
    const reads = (state: MemoryState): Promise<unknown> => link.read(its, state)
    const target = { object: before, value, reads, moment, origin: calls }
    const equivalent = seen === undefined ? undefined : await runAll(target.object, seen, moment)
    if (seen !== undefined) await assertEquivalent(equivalent, seen, target, next)
    if (isLast) return
    await this.#runShadows(next, direction, equivalent ?? (await equivalentOf(target, this.#samples)), moment, observed)
  }

  /**
   * Converts an old command, and runs it on the new class of a derived upgrade. Otherwise an old command would make all later versions
   * unpredictable, and their specifications would go unchecked.
   */
  async #passDerived(
    revision: number,
    calls: readonly Executed[] | undefined,
    moment: RequestMoment
  ): Promise<readonly Executed[] | undefined> {
    const [call, ...others] = calls ?? []
    const object = this.#members.get(revision)
    const pair = this.#lineage.derived.get(revision)?.derivation.methods.find(each => each.old === call?.method)
    const isNeeded = [...this.#links.keys()].some(each => each > revision && this.knows(each))
    if (!isNeeded || !call || others.length > 0 || !object || pair?.byHand.past !== false) return undefined
    const args = pair.args.up(call.givenArgs) as readonly unknown[]
    const executed = await runAll(object, [{ method: pair.new, args, result: undefined }], moment)
    if (executed?.[0] !== undefined) object.become(executed[0].after.copy())
    return executed
  }

  async #assertInvariant(link: Link, revision: number, next: number, calls: readonly Executed[]): Promise<void> {
    const [from, to] = [Math.min(revision, next), Math.max(revision, next)]
    const [old, young] = [this.#members.get(from), this.#members.get(to)]
    if (old === undefined || young === undefined) return
    const when = `after ${showCalls(calls)} at version ${revision} and its shadow`
    await link.assertInvariant(await link.read('old', old.state), await link.read('new', young.state), when)
  }

  #neighbour(revision: number, direction: -1 | 1): number | undefined {
    const all = [...this.#lineage.classes.keys()]
    return all[all.indexOf(revision) + direction]
  }
}
