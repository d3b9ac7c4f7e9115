import { flawed } from '../flaw.js'
import { assertResults, runAll, showCalls } from '../reference/equivalents.js'
import { ReferenceObject, type RequestMoment } from '../reference/reference-object.js'
import { revisionOf, type Lineage } from '../versions.js'
import type { ShadowRun } from './recorder.js'
import { type Call, nameOf, sameAnswer, showAnswers } from '../reference/calls.js'

/**
 * Checks a shadow method (`$m`) in a twin upgrade that has no specification (§7). A shadow method applies another version's command to its
 * own version's state. It also returns a list of calls that should make the same change.
 *
 * This function runs those calls on a copy of the earlier state. The copy must then give the same answers as the state that the shadow
 * method changed.
 *
 * @throws Flawed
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
      `${what}, but its effect differs from these calls: ${nameOf(probe)} has another answer`,
      showAnswers(expected, actual)
    )
  }
}
