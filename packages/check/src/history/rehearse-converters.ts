import { isOnSameState } from '@instar/simulator-runtime/internal'
import type { Pool } from '../arguments/pools.js'
import { noCoverage } from '../coverage/gaps.js'
import { findPair, toNewArguments } from '../derived/round-trip.js'
import { StateConverter } from '../derived/state-converter.js'
import { Flawed } from '../flaw.js'
import { callWords } from '../reference/calls.js'
import { MemoryState, type Entries } from '../reference/memory-state.js'
import { isError, ReferenceObject } from '../reference/reference-object.js'
import { classOf, revisionOf, type Lineage } from '../versions.js'
import { CallChooser } from './call-chooser.js'
import type { HistoryResult, TranscriptLine } from './result.js'
import { isEvent, type CallStep, type History } from './steps.js'

/**
 * Checks the converters of derived upgrades without a database. Each class runs the history's calls of its own version, and passes its
 * converted state to the next class. That is fast, so even a short check tries all edge cases on the converters.
 */
export async function rehearseConverters(
  lineage: Lineage,
  history: History,
  pools: readonly Pool[]
): Promise<HistoryResult> {
  const lines: TranscriptLine[] = []
  const steps: CallStep[] = []
  const result = { lines, calls: 0, events: 0, coverage: noCoverage, ran: { ...history, steps, isFixed: true } }
  let object: ReferenceObject
  const chooser = new CallChooser(pools, history, () => object)

  /** Runs the history's calls of one revision. Returns the converted state for the next revision, if a derived upgrade leads to it. */
  async function runCalls(revision: number, entries: Entries | undefined): Promise<Entries | undefined> {
    const last = lineage.revisions.lastIndexOf(revision) + 1
    // If a migration lies between this class and the next derived upgrade, that upgrade never sees this class's entries. So do not convert them.
    const next = lineage.versions.slice(revision, last).every(isOnSameState) ? lineage.derived.get(last + 1) : undefined
    const [backward, forward] = [lineage.derived.get(revision), next].map(step => step && new StateConverter(step))
    if (backward === undefined && forward === undefined) return undefined
    object = await ReferenceObject.create(classOf(lineage, revision), revision)
    if (entries !== undefined) object.become(MemoryState.fromEntries(entries))
    for (const step of history.steps) {
      if (isEvent(step) || revisionOf(lineage, step.call.version) !== revision) continue
      const moment = { ...step.moment, now: Math.max(step.moment.now, steps.at(-1)?.moment.now ?? 0) }
      const call = await chooser.choose(step)
      const answer = await object.call(call.method, call.args, moment)
      if (isError(answer)) continue
      chooser.remember(call, answer)
      steps.push({ call, moment })
      lines.push({ what: callWords(call, answer), atMs: moment.now, caller: moment.caller, by: 'the class alone' })
      const pair = next && findPair(next, 'up', call.method)
      if (next !== undefined && pair?.byHand.past === false) await toNewArguments(next, pair, call.args)
      await backward?.convert(object.state.entries(), 'down')
      await forward?.convert(object.state.entries(), 'up')
    }
    return next?.derivation.hasOwnTransform ? undefined : forward?.convert(object.state.entries(), 'up')
  }

  try {
    let entries: Entries | undefined
    for (const revision of lineage.classes.keys()) entries = await runCalls(revision, entries)
    return result
  } catch (error) {
    if (error instanceof Flawed) return { ...result, flaw: error.flaw }
    throw error
  }
}
