import type { SimulationFailed } from '@instar/simulator-runtime/internal'
import type { DerivedOracle } from '../derived/derived-oracle.js'
import { flawed } from '../flaw.js'
import { assertResults, runAll, showCalls, type Equivalent } from '../reference/equivalents.js'
import { isError, ReferenceObject, type Answer, type RequestMoment } from '../reference/reference-object.js'
import type { Reference } from '../reference/reference.js'
import { revisionOf, type Lineage } from '../versions.js'
import type { Recorder, ShadowRun } from './recorder.js'
import type { Life, LifeEvent } from './steps.js'
import { type Call, keyOf, nameOf, sameAnswer, showAnswer, showAnswers } from '../reference/calls.js'

export interface JudgedHistory {
  readonly lineage: Lineage
  readonly life: Life
  readonly recorder: Recorder
  readonly reference: () => Reference
  readonly oracle: DerivedOracle
  readonly failures: readonly SimulationFailed[]
}

export class Judge {
  readonly #history: JudgedHistory
  /** The latest response to each query. If the check cannot predict a version's responses, it compares new responses with these. */
  readonly #seen = new Map<string, { readonly version: number; readonly answer: Answer }>()

  constructor(history: JudgedHistory) {
    this.#history = history
  }

  /**
   * Throws if a simulation object has failed. A real peer would only refuse the command or withdraw that version (§7), but the check
   * reports the failure as a mistake.
   */
  assertSimulated(): void {
    const failed = this.#history.failures.find(
      ({ kind, role }) => (kind !== 'opaque' || role === 'past') && kind !== 'earlier'
    )
    if (failed === undefined) return
    const withdrawn = `the ${failed.role} simulation object of version ${failed.revision}`
    const blame = this.#history.recorder.blame(failed.cause)
    const effect = failed.role === 'past' ? 'refuse the command' : `withdraw ${withdrawn}`
    const text = blame === undefined ? `${withdrawn} failed: ${failed.cause}` : `${blame}. So a peer would ${effect}`
    throw flawed(failed.kind === 'build' ? 'transform' : 'simulation', text)
  }

  /** Throws if the code has thrown an error or returned a result that its contract does not allow (R6). */
  assertInContract(answer: Answer): void {
    if (isError(answer) && answer.code === 'OutOfContract') throw flawed('type', answer.message)
  }

  /** Returns whether a call was refused. @throws ViolationError if the specification does not allow this (R8) */
  async isRefused(call: Call, answer: Answer): Promise<boolean> {
    if (!isError(answer) || answer.code !== 'Disallowed') return false
    const { lineage, life, recorder, reference } = this.#history
    const current = revisionOf(lineage, life.current)
    const revision = revisionOf(lineage, call.version)
    const says = { actual: answer.message }
    if (revision === current) throw flawed('disallow', `${nameOf(call)} of the current version was refused`, says)
    if (!reference().knows(revision)) return true
    const declared = /\(version (\d+)\) disallows this call of (\w+)/.exec(answer.message)
    // The call may have been forwarded to another simulation object, which refused it. So accept the refusal if the specification allows it
    // at either version.
    const candidates = [
      { revision, method: call.method, args: call.args },
      ...(recorder.refused === undefined ? [] : [recorder.refused]),
      ...(declared === null ? [] : [{ revision: Number(declared[1]), method: declared[2] ?? '', args: call.args }])
    ]
    for (const each of candidates) {
      if ((await reference().refusal(each.revision, current, each)) !== undefined) return true
    }
    throw flawed('disallow', `${nameOf(call)} was refused, which the specification does not allow here`, says)
  }

  /**
   * Compares a response with the expected response.
   *
   * @param after the event directly before the call, if any
   * @param loses the author's description of the data that a rollback loses. Set only after a rollback.
   */
  compare(call: Call, answer: Answer, expected: Answer, after?: LifeEvent, loses?: string): void {
    if (this.#history.oracle.fits(call, answer, expected)) return
    const isSwitch = after !== undefined && ['upgrade', 'rollBack', 'commit'].includes(after.event)
    const kind = isSwitch ? 'identity' : 'sequence'
    const behind = loses === undefined ? '' : ` after rolling back, which loses: ${loses}`
    const text = `${nameOf(call)} does not get the result of the class of version ${call.version}${behind}`
    throw flawed(kind, text, showAnswers(expected, answer))
  }

  /** Checks that an event has not changed a response (R10). This is for versions without a specification, whose correct responses are unknown. */
  compareWithSeen(call: Call, answer: Answer, after?: LifeEvent): void {
    const seen = this.#seen.get(keyOf(call))?.answer
    this.#seen.set(keyOf(call), { version: call.version, answer })
    if (after === undefined || seen === undefined || sameAnswer(seen, answer)) return
    if ([seen, answer].some(each => isError(each) && each.code === 'Disallowed')) return
    throw flawed(
      'identity',
      `${nameOf(call)} returns a different result after ${after.event}`,
      showAnswers(seen, answer)
    )
  }

  /** Checks the response to a query that ran during a command. It must equal the response from before the command, or from after it (R12). */
  async compareBeside(query: Call, answer: Answer, before: Answer, after: Answer): Promise<void> {
    const { oracle } = this.#history
    if (
      oracle.fits(query, answer, before) ||
      oracle.fits(query, answer, after) ||
      (await this.isRefused(query, answer))
    )
      return
    throw flawed('interleaving', `${nameOf(query)} saw the state of an unfinished command`, {
      expected: `${showAnswer(before)} or ${showAnswer(after)}`,
      actual: showAnswer(answer)
    })
  }

  /** Clears all stored responses, because the state may have changed. */
  forget(): void {
    this.#seen.clear()
  }

  /** Clears the stored responses of versions that are no longer served, because these versions have lost their data. */
  forgetUnserved(): void {
    for (const [key, { version }] of this.#seen) if (!this.#history.life.serves(version)) this.#seen.delete(key)
  }

  /**
   * Returns the calls at contract version `revision` into which the checked code translated the last call, or `undefined` if they are
   * unknown.
   *
   * @param at the contract version at which the last call was made
   */
  observed(at: number, revision: number): readonly Equivalent[] | 'opaque' | undefined {
    const { lineage, life, recorder } = this.#history
    const shadows = recorder.shadowsOf(revision)
    if (shadows !== undefined) return shadows
    const current = revisionOf(lineage, life.current)
    const isNearer = (at < revision && revision <= current) || (at > revision && revision >= current)
    // The host derives the simulation objects of an extension, so the recorder does not see them.
    const upgrade = revision > current ? revision : lineage.revisions.find(each => each > revision)
    if (revision !== current && lineage.derived.get(upgrade ?? 0)?.isExtension === true) return undefined
    return isNearer ? recorder.commandsOf(revision) : undefined
  }
}

/**
 * Checks a shadow method (`$m`) in a twin upgrade that has no specification (§7). A shadow method applies another version's command to its
 * own version's state. It also returns a list of calls that should make the same change.
 *
 * This function runs those calls on a copy of the earlier state. The copy must then give the same responses as the state that the shadow
 * method changed.
 *
 * @throws ViolationError
 */
export async function compareShadowRun(
  run: ShadowRun,
  lineage: Lineage,
  probes: readonly Call[],
  moment: RequestMoment
): Promise<void> {
  const definition = lineage.classes.get(run.revision)
  if (definition === undefined) return
  const object = new ReferenceObject(definition, run.revision, run.before)
  const what = `$${run.method} of version ${run.revision} returns ${showCalls(run.calls) || 'no call'}`
  const executed = await runAll(object, run.calls, moment)
  if (executed === undefined) throw flawed('shadow', `${what}, but these calls fail`)
  assertResults(run.calls, executed, what)
  const called = new ReferenceObject(definition, run.revision, executed.at(-1)?.after ?? run.before)
  const shadowed = new ReferenceObject(definition, run.revision, run.after)
  for (const probe of probes) {
    if (revisionOf(lineage, probe.version) !== run.revision) continue
    const expected = await called.call(probe.method, probe.args, moment)
    const actual = await shadowed.call(probe.method, probe.args, moment)
    if (sameAnswer(expected, actual)) continue
    throw flawed(
      'shadow',
      `${what}, but its effect differs from these calls: ${nameOf(probe)} returns a different result`,
      showAnswers(expected, actual)
    )
  }
}
