import { noCoverage } from '../coverage/gaps.js'
import { Flawed, flawed } from '../flaw.js'
import { isError, type ReferenceObject, type RequestMoment } from '../reference/reference-object.js'
import { Reference, type Rewritten } from '../reference/reference.js'
import { revisionOf } from '../versions.js'
import { CallChooser } from './call-chooser.js'
import { describeExpected } from './describe-states.js'
import { PreexistingFaults } from './preexisting-faults.js'
import type { HistoryResult, TranscriptLine } from './result.js'
import type { HistoryRun } from './run-history.js'
import { isEvent, Life, type Step, eventWords } from './steps.js'
import { type Call, callWords, nameOf, sameAnswer, showAnswers } from '../reference/calls.js'

type Rehearsal = Pick<HistoryRun, 'lineage' | 'history' | 'pools' | 'samples' | 'showsStates'>

/**
 * Checks the specification itself, without the upgrade's code (R9). Without this check, a mistake in the specification would look like a
 * mistake in the code.
 *
 * The specification's functions must accept all values and be consistent with each other. Its views (conversions from a stored state to a
 * plain value) must keep all data that callers can observe.
 */
export async function rehearse({ lineage, history, pools, samples, showsStates }: Rehearsal): Promise<HistoryResult> {
  const life = new Life(lineage, history.start)
  const lines: TranscriptLine[] = []
  const steps: Step[] = []
  let moment = history.first
  let reference: Reference | undefined
  const chooser = new CallChooser(pools, history, version => reference?.objectOf(revisionOf(lineage, version)))
  const result = (): HistoryResult => {
    const ran = { ...history, steps, probes: chooser.probes, isFixed: true }
    return { lines, calls: 0, events: 0, coverage: noCoverage, ran }
  }
  const note = async (what: string): Promise<void> => {
    const expected = showsStates && reference !== undefined ? await describeExpected(lineage, reference) : ''
    lines.push({ what, atMs: moment.now, caller: moment.caller, expected, by: 'the reference' })
  }
  try {
    reference = await Reference.create(lineage, samples, history.start)
    const ownFaults = new PreexistingFaults(lineage, reference.objectOf(1) as ReferenceObject, () => undefined)
    for (const step of history.steps) {
      if (isEvent(step)) {
        if (step.event !== 'introduce' || !life.allows(step)) continue
        steps.push(step)
        life.take(step)
        await reference.introduce(revisionOf(lineage, life.high))
        await note(eventWords(step, life))
      } else {
        const revision = revisionOf(lineage, step.call.version)
        if (!life.serves(step.call.version) || !reference.knows(revision)) continue
        const call = await chooser.choose(step)
        if (await ownFaults.isFaulty(call, step.moment)) continue
        moment = step.moment
        steps.push({ call, moment })
        await note(nameOf(call))
        const { method, args } = call
        const copies = (await reference.rewritten()).filter(each => each.revision === revision)
        const answer = await reference.call(call, moment)
        lines.pop()
        await note(answer === undefined ? nameOf(call) : callWords(call, answer))
        if (answer !== undefined) chooser.remember(call, answer)
        await chooser.renewProbes('call', version => life.serves(version), moment)
        // Also run the call on the copies that went through the view (state to plain value and back). If the view loses data, the loss may
        // show only after a call.
        for (const { object } of copies) await object.call(method, args, moment)
        await assertViews(copies, reference, chooser.probes, moment)
      }
      await assertViews(await reference.rewritten(), reference, chooser.probes, moment)
    }
    return result()
  } catch (error) {
    if (error instanceof Flawed) return { ...result(), flaw: error.flaw }
    throw error
  }
}

/**
 * Checks that the specification's view loses no observable data. A state must give the same answers after it is converted to a plain value
 * and back.
 */
async function assertViews(
  rewritten: readonly Rewritten[],
  reference: Reference,
  probes: readonly Call[],
  moment: RequestMoment
): Promise<void> {
  for (const probe of probes) {
    for (const { revision, side, object } of rewritten) {
      if (reference.revisionOf(probe.version) !== revision) continue
      const expected = await reference.ask(probe, moment)
      const actual = await object.call(probe.method, probe.args, moment)
      if (expected === undefined || sameAnswer(actual, expected)) continue
      if (isError(expected) && expected.code === 'OutOfContract') throw flawed('type', expected.message)
      throw flawed(
        'specification',
        `views.${side} loses data: after reading and writing the state, ${nameOf(probe)} has another answer`,
        showAnswers(expected, actual)
      )
    }
  }
}
