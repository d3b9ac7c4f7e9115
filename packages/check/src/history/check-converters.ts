import { createSeededRandom, isStatePreservingVersion } from '@instar/simulator-runtime/internal'
import type { VersionCallPool } from '../arguments/call-pools.js'
import type { CheckGap } from '../coverage/gaps.js'
import { findQueriesThatMissOldData } from './missed-data.js'
import { convertArgumentsToNewVersion, findMethodPair } from '../derived/round-trip.js'
import { StateConverter } from '../derived/state-converter.js'
import { assertDataCovered } from '../derived/uncovered-data.js'
import { ViolationError } from '../violation.js'
import { pickRandom } from '../random.js'
import { formatCallAndResponse, type CheckedCall } from '../reference/calls.js'
import { MemoryState, type StoredEntries } from '../reference/memory-state.js'
import { isErrorResponse, ReferenceObject } from '../reference/reference-object.js'
import {
  classOfRevision,
  revisionOfVersion,
  type DerivedUpgradeOrExtension,
  type VersionsUnderTest
} from '../versions.js'
import { CallChooser } from './call-chooser.js'
import type { HistoryResult, TranscriptLine } from './result.js'
import { narrowPools } from './slices.js'
import { isLifecycleEvent, type CallStep, type TestHistory } from './steps.js'

/**
 * Checks the converters of derived upgrades without a database. The classes run in order, starting with the oldest. Each class runs only
 * the test's calls to its own version. Then its state is converted and passed to the next class. This is fast, so even a short check tries
 * all edge cases on the converters.
 */
export async function checkConvertersInMemory(
  lineage: VersionsUnderTest,
  history: TestHistory,
  pools: readonly VersionCallPool[]
): Promise<HistoryResult> {
  const lines: TranscriptLine[] = []
  const steps: CallStep[] = []
  const open: CheckGap[] = []
  const result = {
    lines,
    calls: 0,
    events: 0,
    coverage: { open, closed: [] },
    ran: { ...history, steps, isFixed: true }
  }
  let object: ReferenceObject
  const chooser = new CallChooser(pools, history, () => object)

  /**
   * Runs those calls of the generated test that use one contract version. If a derived upgrade leads to the next contract version, converts
   * the resulting state with that upgrade and returns it.
   */
  async function runCalls(revision: number, entries: StoredEntries | undefined): Promise<StoredEntries | undefined> {
    const last = lineage.revisions.lastIndexOf(revision) + 1
    // Do not convert this class's entries if a migration comes before the next derived upgrade. A real peer would give that derived upgrade
    // only the migrated entries.
    const next = lineage.versions.slice(revision, last).every(isStatePreservingVersion)
      ? lineage.derived.get(last + 1)
      : undefined
    const [backward, forward] = [lineage.derived.get(revision), next].map(
      step => step && new StateConverter(lineage, step)
    )
    if (backward === undefined && forward === undefined) return undefined
    object = await ReferenceObject.create(classOfRevision(lineage, revision), revision)
    if (entries !== undefined) object.setState(MemoryState.fromEntries(entries))
    const [initial, firstStep] = [object.state.entries(), steps.length]
    for (const step of history.steps) {
      if (isLifecycleEvent(step) || revisionOfVersion(lineage, step.call.version) !== revision) continue
      const moment = { ...step.moment, now: Math.max(step.moment.now, steps.at(-1)?.moment.now ?? 0) }
      const call = await chooser.choose(step)
      const answer = await object.call(call.method, call.args, moment)
      if (isErrorResponse(answer)) continue
      chooser.recordCall(call, answer)
      steps.push({ call, moment })
      lines.push({
        what: formatCallAndResponse(call, answer),
        atMs: moment.now,
        caller: moment.caller,
        by: 'the class alone'
      })
      const pair = next && findMethodPair(next, 'up', call.method)
      if (next !== undefined && pair?.byHand.past === false)
        await convertArgumentsToNewVersion(next, pair, call.args, object)
      if (next !== undefined) await assertDataCovered(lineage, next.version, object.state.entries())
      await backward?.convert(object.state.entries(), 'down')
      await forward?.convert(object.state.entries(), 'up')
    }
    if (next === undefined || forward === undefined || next.derivation.hasOwnTransform) return undefined
    const { entries: before } = await forward.convert(initial, 'up')
    const { entries: after } = await forward.convert(object.state.entries(), 'up')
    const calls = { before, steps: steps.slice(firstStep), after }
    open.push(...(await findQueriesThatMissOldData(lineage, next, calls, sampleNewQueries(next))))
    return after
  }

  /** Returns calls of the queries that only the new contract of an upgrade has, with values from the earlier calls. */
  function sampleNewQueries(step: DerivedUpgradeOrExtension): CheckedCall[] {
    const random = createSeededRandom(steps.at(-1)?.moment.seed ?? 0)
    const added =
      narrowPools(pools, history.slice)[step.version - 1]?.queries.filter(
        each => findMethodPair(step, 'down', each.method) === undefined
      ) ?? []
    return added.flatMap(({ calls, accepts }) => [
      ...chooser.generateVariants(history.withOpeningValues(pickRandom(calls, random), accepts, random), random)
    ])
  }

  try {
    let entries: StoredEntries | undefined
    for (const revision of lineage.classes.keys()) entries = await runCalls(revision, entries)
    return result
  } catch (error) {
    if (error instanceof ViolationError) return { ...result, flaw: error.flaw }
    throw error
  }
}
