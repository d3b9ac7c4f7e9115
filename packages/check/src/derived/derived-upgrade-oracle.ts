// Predicts responses across derived upgrades and extensions. Neither kind has a specification.
//
// The versions of such an upgrade share one stored state. After each test step, this oracle converts the real state to each served version,
// and gives the result to that version's class. The classes do not use the converters. So if a converter is wrong, the classes respond
// differently from the simulation objects.
//
// - As long as only old callers write, the oracle does not overwrite the old class's state with a converted one. So a wrong transform or
//   reverse transform also shows as a difference from the old class's responses.
//   If the author declares a loss, the oracle removes exactly that data from the old class's state.
// - An old class cannot verify data that only the new contract can write. After a command writes such data, the oracle stops predicting
//   across that upgrade.
// - A new class may compute a value for a new field, where a future simulation object can only return a default. To ignore such fields,
//   responses of the new version are converted with `down` before they are compared. Likewise, responses of the old version are converted
//   with `up` if the upgrade fills in absent values, or if the author drops old data on purpose.

import { isStatePreservingVersion } from '@instar/simulator-runtime/internal'
import { isList, isPlainObject, valueAtPath, type ArgumentList } from '../arguments/nested-values.js'
import { ViolationError, type CheckViolation } from '../violation.js'
import { areEqualValues } from '../plain-values.js'
import { areSameResponses, type CheckedCall } from '../reference/calls.js'
import { MemoryState, type StoredEntries } from '../reference/memory-state.js'
import {
  hasFailed,
  isErrorResponse,
  ReferenceObject,
  type CallResponse,
  type TestRequestContext
} from '../reference/reference-object.js'
import type { ReferenceModel } from '../reference/reference-model.js'
import {
  contractOfVersion,
  declaredLossesOf,
  revisionOfVersion,
  toClassUnderTest,
  type DerivedUpgradeOrExtension,
  type VersionsUnderTest
} from '../versions.js'
import { runConverter, type LookupSource } from '../reference/lookups.js'
import {
  convertArgumentsToNewVersion,
  convertArgumentsToOldVersion,
  declaresDataLoss,
  findMethodPair,
  type ConverterDirection
} from './round-trip.js'
import { StateConverter, type ConvertedState } from './state-converter.js'
import { FieldErasureChecker } from './write-back.js'

interface DerivedUpgradeOracleInit {
  readonly lineage: VersionsUnderTest
  /** The running version, the range of served versions, and the range of versions that have run. */
  readonly life: Readonly<Record<'low' | 'current' | 'high' | 'start' | 'reached', number>>
  readonly reference: () => ReferenceModel
  /** Returns the real state of the running class. */
  readonly loadEntries: () => Promise<StoredEntries>
}

/**
 * Predicts and verifies the responses across the derived upgrades and extensions of one generated test. The oracle does nothing if there
 * are none.
 */
export class DerivedUpgradeOracle {
  readonly converters: ReadonlyMap<DerivedUpgradeOrExtension, StateConverter>
  readonly #init: DerivedUpgradeOracleInit
  readonly #steps: readonly DerivedUpgradeOrExtension[]
  /** The upgrades whose new class has run a command or stored an entry that the old contract cannot express. */
  readonly #withNewData = new Set<DerivedUpgradeOrExtension>()
  /** The calls whose arguments have already been checked. The cache saves time, because most queries repeat after each step. */
  readonly #checkedCalls = new WeakSet<CheckedCall>()
  /**
   * The contract version whose expected state is only approximate, if any. The check computed that state by running the last command on
   * that version's class. The real code may have stored less of the command's data than the class did.
   */
  #approximatedRevision: number | undefined
  #running: ReferenceObject | undefined

  constructor(init: DerivedUpgradeOracleInit) {
    this.#init = init
    this.#steps = [...init.lineage.derived.values()]
    this.converters = new Map(this.#steps.map(step => [step, new StateConverter(init.lineage, step)]))
  }

  /**
   * Checks the converters on the real state, and fills in the expected states. Call this after each change.
   *
   * @param command the command that has just run. The class that ran this command keeps its resulting state as the expected state. The next
   *   queries then verify that the real code had the same effect
   * @throws ViolationError
   */
  async refresh(command?: CheckedCall): Promise<void> {
    if (this.#steps.length === 0) return
    const { lineage, life, loadEntries } = this.#init
    const reference = this.#init.reference()
    const called = command && revisionOfVersion(lineage, command.version)
    const own = called === undefined ? undefined : reference.objectOf(called)
    // The real code may store less for such a command than the called version's class does. So do not take that class's state as expected.
    const isLossy = command !== undefined && this.#isLossyHandwrittenCall(command) && !this.#knowsLossesOf(command)
    const mayStoreLess = isLossy || (command !== undefined && this.hasDeclaredLoss(command))
    for (const step of this.#steps) {
      if (step.version > life.current) reference.stopPredicting(step.version, 1)
      else if (mayStoreLess || this.#withNewData.has(step)) reference.stopPredicting(step.version - 1, -1)
      else await this.#applyDeclaredLosses(step)
    }
    const isApproximated = own && called && !reference.canPredict(called) && !mayStoreLess
    this.#approximatedRevision = isApproximated ? called : undefined
    if (isApproximated) reference.setExpectedState(called, own)
    const entries = await loadEntries()
    this.#running = this.#createObject(life.current, entries)
    this.#fillExpectedState(life.current, entries)
    await this.#propagateState(entries, 'up')
    await this.#propagateState(entries, 'down')
  }

  /**
   * Call this after the queries that follow a command. If the command left an expected state that is only approximate, this method
   * recomputes that state from the real one.
   */
  async discardApproximation(): Promise<void> {
    if (this.#approximatedRevision !== undefined) await this.refresh()
  }

  /**
   * Call this after the rollback of `version`. Entries that its trial has not written may still hold the data that the upgrade loses on
   * purpose. The old class then expects that data again, if the real state differs from the expected one in nothing else.
   */
  async acceptSurvivingData(version: number): Promise<void> {
    const { lineage, loadEntries } = this.#init
    const step = lineage.derived.get(version)
    const old = this.#init.reference().objectOf(revisionOfVersion(lineage, version - 1))
    if (step === undefined || old === undefined || !this.#altersOldData(step)) return
    const real = await loadEntries()
    const [reduced, expected] = [await this.#reduce(step, real), await this.#reduce(step, old.state.entries())]
    if (reduced && expected && MemoryState.fromEntries(reduced).equals(MemoryState.fromEntries(expected)))
      old.setState(MemoryState.fromEntries(real))
  }

  /**
   * Checks that the converters can convert the arguments of a call. Also records whether the call has written data that older contracts
   * cannot express.
   * @throws ViolationError
   */
  async checkArguments(call: CheckedCall, response: CallResponse): Promise<void> {
    // Skip a call that the class itself has rejected. No real caller relies on such arguments, so they need not be convertible.
    if (
      this.#steps.length === 0 ||
      (isErrorResponse(response) && hasFailed(response) && !['Disallowed', 'OutOfContract'].includes(response.code))
    )
      return
    if (!this.#checkedCalls.has(call)) await this.#assertConvertible(call)
    this.#checkedCalls.add(call)
    if (!hasFailed(response) && this.#isCommand(call)) await this.#recordNewData(call)
  }

  async #assertConvertible(call: CheckedCall): Promise<void> {
    let { method, args } = call
    for (const step of this.#listSteps(call.version, this.#init.lineage.versions.length)) {
      const pair = findMethodPair(step, 'up', method)
      const next: ArgumentList | undefined =
        pair?.byHand.past === false ? await convertArgumentsToNewVersion(step, pair, args, this.#running) : undefined
      if (pair === undefined || next === undefined) break
      args = next
      method = pair.new
    }
  }

  /** Returns whether the author has named the called method in `loses`, in an upgrade that can affect this call. */
  hasDeclaredLoss({ version, method }: Pick<CheckedCall, 'version' | 'method'>): boolean {
    const { lineage, life } = this.#init
    const oldest = Math.min(revisionOfVersion(lineage, version), life.start)
    for (let to = Math.max(version, life.reached); to > oldest; to--)
      if (declaredLossesOf(lineage, to).has(method)) return true
    return false
  }

  /** Returns whether a response matches the expected one, ignoring data that the running version does not have. */
  async matchesExpected(call: CheckedCall, response: CallResponse, expected: CallResponse): Promise<boolean> {
    if (areSameResponses(response, expected) || this.hasDeclaredLoss(call)) return true
    const isApproximate = this.#isCommand(call) || this.#approximatedRevision !== undefined
    const { lineage, life } = this.#init
    const hasOwnTransform = this.#listSteps(call.version, life.current).some(step => step.derivation.hasOwnTransform)
    if ((isApproximate || hasOwnTransform) && this.#isLossyHandwrittenCall(call)) return true
    const direction = call.version > life.current ? 'down' : 'up'
    const isFilled = direction === 'up' && isFilledIn(expected, response)
    // A value that an upgrade has filled in stays after a rollback.
    const steps = this.#listSteps(call.version, isFilled ? life.reached : life.current)
    const converters: ResultConverter[] = []
    let { method } = call
    const isLossy = direction === 'down' || steps.some(step => this.#altersOldData(step))
    for (const step of isLossy || isFilled ? steps : []) {
      const pair = findMethodPair(step, direction, method)
      // This method is handwritten, so there is no converter that could make the two responses comparable. Accept the mismatch for a
      // command, or if the expected state is only approximate. In all other cases, the response must match exactly (R10).
      if (pair === undefined) return isLossy && isApproximate
      converters.push({ step, convert: pair.result[direction] })
      method = direction === 'up' ? pair.new : pair.old
    }
    // A response may contain fields that a later extension of the contract added, because some validators let undeclared fields through. So
    // also compare the responses with those fields removed.
    const later = this.#listSteps(call.version, lineage.versions.length)
    const extensions = later.filter((_, i) => later.slice(0, i + 1).every(step => step.isExtension))
    const strips = extensions.flatMap(step => {
      const convert = findMethodPair(step, 'up', call.method)?.result.down
      return convert === undefined ? [] : { step, convert }
    })
    const source = this.#init.reference().objectOf(revisionOfVersion(lineage, call.version)) ?? this.#running
    return (
      (await areSameAfterConversion(converters, source, response, expected)) ||
      areSameAfterConversion(strips.toReversed(), source, response, expected)
    )
  }

  /**
   * Creates the checker that detects whether an old version's commands erase new fields in the current state. Returns `undefined` if
   * `version` is not older than the running version. Also returns `undefined` if an upgrade between the two is neither derived nor an
   * extension.
   */
  createFieldErasureChecker(
    version: number,
    probes: readonly CheckedCall[],
    moment: TestRequestContext
  ): FieldErasureChecker | undefined {
    const { lineage, life } = this.#init
    const steps = version < life.current ? this.#listSteps(version, life.current) : []
    if (this.#running === undefined || steps.at(-1)?.version !== revisionOfVersion(lineage, life.current))
      return undefined
    const queries = probes.filter(each => each.version === life.current)
    const mayErase = (method: string): boolean => this.hasDeclaredLoss({ version, method })
    return new FieldErasureChecker({ steps, object: this.#running, queries, moment, mayErase })
  }

  /** An instance of the running version's class that holds the real state, as of the last {@link refresh}. */
  get running(): ReferenceObject | undefined {
    return this.#running
  }

  /** Appends the likely causes to the message about a wrong response, such as entries that are missing from the upgrade's `stored` option. */
  addLikelyCauses(violation: CheckViolation): CheckViolation {
    if (!['type', 'sequence', 'identity'].includes(violation.kind)) return violation
    const { low, high } = this.#init.life
    const hints = [...this.converters].flatMap(([{ version }, converter]) =>
      version >= low && version <= high + 1 ? (converter.describeUnnamedEntries() ?? []) : []
    )
    return { ...violation, text: [violation.text, ...hints].join('. ') }
  }

  /**
   * Converts the real state for each other version in one direction, and uses the result as that version's expected state. Stops at the
   * first upgrade that has a handwritten transform.
   */
  async #propagateState(real: StoredEntries, direction: ConverterDirection): Promise<void> {
    const { lineage, life } = this.#init
    const by = direction === 'up' ? 1 : -1
    let entries = real
    let isPredictable = true
    for (let version = life.current + by; version >= life.low && version <= lineage.versions.length; version += by) {
      const crossed = direction === 'up' ? version : version + 1
      const step = lineage.derived.get(crossed)
      if (step === undefined && !isStatePreservingVersion(lineage.versions[crossed - 1])) return
      if (step === undefined) continue
      if (step.derivation.hasOwnTransform) return
      let converted: ConvertedState
      try {
        converted = await (this.converters.get(step) as StateConverter).convert(entries, direction)
      } catch (error) {
        // Ignore this failure, because no real peer would make this conversion: it gives entries that a later class has stored to the
        // `down` converter of an older upgrade.
        if (
          error instanceof ViolationError &&
          direction === 'down' &&
          crossed < revisionOfVersion(lineage, life.current)
        )
          return
        throw error
      }
      entries = converted.entries
      if (!converted.isComplete) this.#withNewData.add(step)
      isPredictable &&= !this.#withNewData.has(step)
      if (isPredictable && version <= life.high) this.#fillExpectedState(version, entries)
    }
  }

  /** Removes the data that an applied upgrade loses on purpose from the old class's expected state, and adds the values that it fills in. */
  async #applyDeclaredLosses(step: DerivedUpgradeOrExtension): Promise<void> {
    const reference = this.#init.reference()
    const revision = revisionOfVersion(this.#init.lineage, step.version - 1)
    const old = reference.objectOf(revision)
    const entries = old && (await this.#reduce(step, old.state.entries()))
    if (!this.#altersOldData(step)) return
    if (entries !== undefined) old?.setState(MemoryState.fromEntries(entries))
    // A hand-written transform has no stored types. Its old class keeps all data, and only the comparison ignores the declared losses.
    const keepsState = entries !== undefined || step.derivation.hasOwnTransform === true
    reference.stopPredicting(keepsState ? revision - 1 : revision, -1)
  }

  /** Returns an old state without the data that an upgrade loses on purpose, or `undefined` if its converters do not apply to it. */
  async #reduce(step: DerivedUpgradeOrExtension, old: StoredEntries): Promise<StoredEntries | undefined> {
    try {
      return this.#canConvertExpectedState(step) ? await this.converters.get(step)?.applyDeclaredLosses(old) : undefined
    } catch (error) {
      // Ignore a violation, because no peer converts this state.
      if (error instanceof ViolationError) return undefined
      throw error
    }
  }

  /** Whether the converters of an upgrade apply to the expected state of its old contract. They do not if a migration comes between. */
  #canConvertExpectedState({ version, derivation }: DerivedUpgradeOrExtension): boolean {
    const { lineage } = this.#init
    return !derivation.hasOwnTransform && this.#findUnpatched(version - 1) === revisionOfVersion(lineage, version - 1)
  }

  /** Whether the expected state of an old call's version lacks exactly the data that the upgrades since then lose on purpose. */
  #knowsLossesOf({ version }: CheckedCall): boolean {
    const [first, ...later] = this.#listSteps(version, this.#init.life.current)
    return first !== undefined && this.#canConvertExpectedState(first) && !later.some(declaresDataLoss)
  }

  #fillExpectedState(version: number, entries: StoredEntries): void {
    const reference = this.#init.reference()
    const revision = revisionOfVersion(this.#init.lineage, version)
    // Do not use the real state as the expected state if a migration has changed how it is stored. The specification's `views` were written
    // for the earlier format, and may be unable to read the state.
    const isUnreadable = reference.viewOf(revision) !== undefined && this.#findUnpatched(version) !== revision
    if (reference.canPredict(revision) || isUnreadable) return
    reference.setExpectedState(revision, this.#createObject(this.#findUnpatched(version), entries))
  }

  /**
   * Returns the newest version up to and including `version` that is not a patch. The class of that version gives the expected responses,
   * because a patch must not change any response.
   */
  #findUnpatched(version: number): number {
    const { lineage } = this.#init
    const isPatch =
      revisionOfVersion(lineage, version) < version && isStatePreservingVersion(lineage.versions[version - 1])
    return isPatch ? this.#findUnpatched(version - 1) : version
  }

  #createObject(version: number, entries: StoredEntries): ReferenceObject {
    return new ReferenceObject(toClassUnderTest(this.#init.lineage, version), version, MemoryState.fromEntries(entries))
  }

  async #recordNewData(call: CheckedCall): Promise<void> {
    let oldest = call.version
    let { method, args } = call
    for (const step of this.#listSteps(call.version, 1)) {
      const pair = findMethodPair(step, 'down', method)
      const old: ArgumentList | undefined =
        pair?.byHand.future === false ? await convertArgumentsToOldVersion(step, pair, args, this.#running) : undefined
      if (pair === undefined || old === undefined) break
      args = old
      method = pair.old
      oldest = step.version - 1
    }
    for (const step of this.#steps)
      if (step.version <= Math.min(oldest, this.#init.life.current)) this.#withNewData.add(step)
  }

  /**
   * Whether a call to an old version may lose data by design. That is the case if the author wrote the past simulation object's method by
   * hand, and one of the upgrades up to the running version drops data.
   */
  #isLossyHandwrittenCall({ version, method }: CheckedCall): boolean {
    const { current } = this.#init.life
    const steps = version < current ? this.#listSteps(version, current) : []
    let name = method
    for (const step of steps) {
      const pair = findMethodPair(step, 'up', name)
      if (pair === undefined || pair.byHand.past) return steps.some(declaresDataLoss)
      name = pair.new
    }
    return false
  }

  /** Whether old callers may find other data after the upgrade than before it, because the upgrade drops or fills in values. */
  #altersOldData(step: DerivedUpgradeOrExtension): boolean {
    return declaresDataLoss(step) || this.converters.get(step)?.hasAlteredEntry === true
  }

  #isCommand({ version, method }: CheckedCall): boolean {
    return contractOfVersion(this.#init.lineage, version).methods[method]?.kind === 'command'
  }

  /** Lists the upgrades from one version to another, in that order. Stops before the first upgrade that is neither derived nor an extension. */
  #listSteps(from: number, to: number): readonly DerivedUpgradeOrExtension[] {
    const { classes, derived } = this.#init.lineage
    const revisions = [...classes.keys()].filter(each => each > Math.min(from, to) && each <= Math.max(from, to))
    const steps = (from < to ? revisions : revisions.toReversed()).map(each => derived.get(each))
    return steps.slice(0, [...steps, undefined].indexOf(undefined)) as DerivedUpgradeOrExtension[]
  }
}

/** Whether `actual` differs from `expected` only in places where `expected` has no value. */
function isFilledIn(expected: unknown, actual: unknown): boolean {
  if (!isList(expected) && !isPlainObject(expected))
    return expected === undefined || expected === null || areEqualValues(expected, actual)
  return Object.entries(expected).every(([key, each]) => isFilledIn(each, valueAtPath(actual, [key])))
}

interface ResultConverter {
  readonly step: DerivedUpgradeOrExtension
  readonly convert: (value: unknown) => unknown
}

async function areSameAfterConversion(
  converters: readonly ResultConverter[],
  source: LookupSource,
  a: CallResponse,
  b: CallResponse
): Promise<boolean> {
  const convertResponse = async (response: CallResponse): Promise<CallResponse> => {
    if (isErrorResponse(response)) return response
    let { value } = response
    for (const { step, convert } of converters) value = await runConverter(step, convert, value, source)
    return { value }
  }
  try {
    return areSameResponses(await convertResponse(a), await convertResponse(b))
  } catch {
    // Treat a failed conversion as a mismatch. The caller then reports the difference between the unconverted responses.
    return false
  }
}
