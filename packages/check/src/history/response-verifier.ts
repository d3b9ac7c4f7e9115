import type { SimulationObjectFailure } from '@instar/simulator-runtime/internal'
import type { DerivedUpgradeOracle } from '../derived/derived-upgrade-oracle.js'
import { adviseOnWrongResponse } from '../remedies.js'
import { createViolationError } from '../violation.js'
import {
  assertShadowResultsMatch,
  formatCallList,
  runCallsOnObjectCopy,
  type TranslatedCall
} from '../reference/equivalent-calls.js'
import {
  isErrorResponse,
  ReferenceObject,
  type CallResponse,
  type TestRequestContext
} from '../reference/reference-object.js'
import type { ReferenceModel } from '../reference/reference-model.js'
import { revisionOfVersion, type VersionsUnderTest } from '../versions.js'
import type { ExecutionRecorder, RecordedShadowRun } from './execution-recorder.js'
import type { LifecycleEvent, VersionLifecycle } from './steps.js'
import {
  areSameResponses,
  type CheckedCall,
  formatCallResponse,
  formatCheckedCall,
  formatResponseDifference,
  toCheckedCallKey
} from '../reference/calls.js'

export interface ResponseVerifierInit {
  readonly lineage: VersionsUnderTest
  readonly life: VersionLifecycle
  readonly recorder: ExecutionRecorder
  readonly reference: () => ReferenceModel
  readonly oracle: DerivedUpgradeOracle
  readonly failures: readonly SimulationObjectFailure[]
}

export class ResponseVerifier {
  readonly #history: ResponseVerifierInit
  /** The latest response to each query. If the check cannot predict a version's responses, it compares new responses with these. */
  readonly #lastResponses = new Map<string, { readonly version: number; readonly answer: CallResponse }>()

  constructor(history: ResponseVerifierInit) {
    this.#history = history
  }

  /**
   * Throws if a simulation object has failed. The check reports every such failure as a mistake, although a real peer would survive it.
   * That peer would refuse the command, or stop serving the simulated version (§7).
   */
  assertNoSimulationFailed(): void {
    const failed = this.#history.failures.find(
      ({ kind, role }) => (kind !== 'opaque' || role === 'past') && kind !== 'earlier'
    )
    if (failed === undefined) return
    const withdrawn = `the ${failed.role} simulation object of version ${failed.revision}`
    const blame = this.#history.recorder.describeErrorOrigin(failed.cause)
    const effect = failed.role === 'past' ? 'refuse the command' : `withdraw ${withdrawn}`
    const text = blame === undefined ? `${withdrawn} failed: ${failed.cause}` : `${blame}. So a peer would ${effect}`
    throw createViolationError(failed.kind === 'build' ? 'transform' : 'simulation', text)
  }

  /** Throws if the code has thrown an error or returned a result that its contract does not allow (R6). */
  assertInContract(response: CallResponse): void {
    if (isErrorResponse(response) && response.code === 'OutOfContract')
      throw createViolationError('type', response.message)
  }

  /** Returns whether a call was refused. @throws ViolationError if the specification does not allow the refusal (R8) */
  async isRefused(call: CheckedCall, response: CallResponse): Promise<boolean> {
    if (!isErrorResponse(response) || response.code !== 'Disallowed') return false
    const { lineage, life, recorder, reference } = this.#history
    const current = revisionOfVersion(lineage, life.current)
    const revision = revisionOfVersion(lineage, call.version)
    const says = { actual: response.message }
    if (revision === current)
      throw createViolationError('disallow', `${formatCheckedCall(call)} of the current version was refused`, says)
    if (!reference().canPredict(revision)) return true
    const declared = /\(version (\d+)\) disallows this call of (\w+)/.exec(response.message)
    // The called simulation object may have forwarded the call to a second one, which refused it. So accept the refusal if the
    // specification allows either of the two to refuse.
    const candidates = [
      { revision, method: call.method, args: call.args },
      ...(recorder.refused === undefined ? [] : [recorder.refused]),
      ...(declared === null ? [] : [{ revision: Number(declared[1]), method: declared[2] ?? '', args: call.args }])
    ]
    for (const each of candidates) {
      if ((await reference().findDisallowReason(each.revision, current, each)) !== undefined) return true
    }
    throw createViolationError(
      'disallow',
      `${formatCheckedCall(call)} was refused, which the specification does not allow here`,
      says
    )
  }

  /**
   * Compares a response with the expected response.
   *
   * @param after the event, such as an upgrade, that came directly before the call, if any
   * @param loses the author's description of the data that a rollback loses. Set only after a rollback.
   */
  async compare(
    call: CheckedCall,
    response: CallResponse,
    expected: CallResponse,
    after?: LifecycleEvent,
    loses?: string
  ): Promise<void> {
    if (await this.#history.oracle.matchesExpected(call, response, expected)) return
    const isSwitch = after !== undefined && ['upgrade', 'rollBack', 'commit'].includes(after.event)
    const kind = isSwitch ? 'identity' : 'sequence'
    const behind = loses === undefined ? '' : ` after rolling back, which loses: ${loses}`
    const text = `${formatCheckedCall(call)} does not get the result of the class of version ${call.version}${behind}`
    throw createViolationError(kind, text, describeWrongResponse(call, expected, response))
  }

  /**
   * Checks that an event, such as an upgrade, has not changed a response (R10). Use this if a version has no specification, so that its
   * correct responses are unknown.
   */
  compareWithPrevious(call: CheckedCall, answer: CallResponse, after?: LifecycleEvent): void {
    const seen = this.#lastResponses.get(toCheckedCallKey(call))?.answer
    this.#lastResponses.set(toCheckedCallKey(call), { version: call.version, answer })
    if (after === undefined || seen === undefined || areSameResponses(seen, answer)) return
    if ([seen, answer].some(each => isErrorResponse(each) && each.code === 'Disallowed')) return
    if (this.#history.oracle.hasDeclaredLoss(call)) return
    throw createViolationError(
      'identity',
      `${formatCheckedCall(call)} returns a different result after ${after.event}`,
      describeWrongResponse(call, seen, answer)
    )
  }

  /** Checks the response to a query that ran during a command. It must equal the response from before the command, or from after it (R12). */
  async compareConcurrentQuery(
    query: CheckedCall,
    response: CallResponse,
    before: CallResponse,
    after: CallResponse
  ): Promise<void> {
    const { oracle } = this.#history
    if (
      (await oracle.matchesExpected(query, response, before)) ||
      (await oracle.matchesExpected(query, response, after)) ||
      (await this.isRefused(query, response))
    )
      return
    throw createViolationError('interleaving', `${formatCheckedCall(query)} saw the state of an unfinished command`, {
      expected: `${formatCallResponse(before)} or ${formatCallResponse(after)}`,
      actual: formatCallResponse(response)
    })
  }

  /** Clears all stored responses, because the state may have changed. */
  clearResponses(): void {
    this.#lastResponses.clear()
  }

  /**
   * Clears the cached responses of versions that are no longer served. Their data is lost, so their responses may differ if they are served
   * again.
   */
  clearUnservedResponses(): void {
    for (const [key, { version }] of this.#lastResponses)
      if (!this.#history.life.serves(version)) this.#lastResponses.delete(key)
  }

  /**
   * The checked code translates a call at one contract version into calls at other versions. This method returns how the last call was
   * translated for the contract version `revision`. It returns `undefined` if the translation is unknown.
   *
   * @param at the contract version at which the last call was made
   */
  findTranslatedCalls(at: number, revision: number): readonly TranslatedCall[] | 'opaque' | undefined {
    const { lineage, life, recorder } = this.#history
    const shadows = recorder.shadowsOf(revision)
    if (shadows !== undefined) return shadows
    const current = revisionOfVersion(lineage, life.current)
    const isNearer = (at < revision && revision <= current) || (at > revision && revision >= current)
    // The recorder cannot see the calls of an extension's simulation objects, because the host process generates those objects itself.
    const upgrade = revision > current ? revision : lineage.revisions.find(each => each > revision)
    if (revision !== current && lineage.derived.get(upgrade ?? 0)?.isExtension === true) return undefined
    return isNearer ? recorder.commandsOf(revision) : undefined
  }
}

function describeWrongResponse({ method }: CheckedCall, expected: CallResponse, actual: CallResponse) {
  return { ...formatResponseDifference(expected, actual), remedy: adviseOnWrongResponse(method) }
}

/**
 * Checks a shadow method, such as `$post`, in a twin upgrade that has no specification (§7). The shadow method updates one version's state
 * after the command `post` has run at another version. It also returns a list of calls that should make the same change.
 *
 * This function runs those calls on a copy of the earlier state. The copy must then give the same responses as the state that the shadow
 * method changed.
 *
 * @throws ViolationError
 */
export async function assertShadowRunConsistent(
  run: RecordedShadowRun,
  lineage: VersionsUnderTest,
  probes: readonly CheckedCall[],
  moment: TestRequestContext
): Promise<void> {
  const definition = lineage.classes.get(run.revision)
  if (definition === undefined) return
  const object = new ReferenceObject(definition, run.revision, run.before)
  const what = `$${run.method} of version ${run.revision} returns ${formatCallList(run.calls) || 'no call'}`
  const executed = await runCallsOnObjectCopy(object, run.calls, moment)
  if (executed === undefined) throw createViolationError('shadow', `${what}, but these calls fail`)
  assertShadowResultsMatch(run.calls, executed, what)
  const called = new ReferenceObject(definition, run.revision, executed.at(-1)?.after ?? run.before)
  const shadowed = new ReferenceObject(definition, run.revision, run.after)
  for (const probe of probes) {
    if (revisionOfVersion(lineage, probe.version) !== run.revision) continue
    const expected = await called.call(probe.method, probe.args, moment)
    const actual = await shadowed.call(probe.method, probe.args, moment)
    if (areSameResponses(expected, actual)) continue
    throw createViolationError(
      'shadow',
      `${what}, but its effect differs from these calls: ${formatCheckedCall(probe)} returns a different result`,
      formatResponseDifference(expected, actual)
    )
  }
}
