// Finds a new query that reads data which only the new class writes, such as a hand-made index. Its result then misses all older records.
// That is a gap and no violation, because some data rightly starts with the upgrade, as a new log does.

import type { CheckGap } from '../coverage/gaps.js'
import type { CallStep } from '../history/steps.js'
import { areSameResponses, type CheckedCall } from '../reference/calls.js'
import { MemoryState, toDataName, type StoredEntries } from '../reference/memory-state.js'
import { ReferenceObject } from '../reference/reference-object.js'
import { classOfRevision, type DerivedUpgradeOrExtension, type VersionsUnderTest } from '../versions.js'
import { convertArgumentsToNewVersion, findMethodPair } from './round-trip.js'

/** Some successful calls of an old class, and its states before and after them. Both states are converted to the new version. */
interface OldCalls {
  readonly before: StoredEntries
  readonly steps: readonly CallStep[]
  readonly after: StoredEntries
}

/** Runs the old calls on the new class, and returns the queries whose results there differ from those on the upgraded state. */
export async function findQueriesThatMissOldData(
  lineage: VersionsUnderTest,
  step: DerivedUpgradeOrExtension,
  { before, steps, after }: OldCalls,
  queries: readonly CheckedCall[]
): Promise<CheckGap[]> {
  const moment = steps.at(-1)?.moment
  if (moment === undefined || queries.length === 0) return []
  const create = (entries: StoredEntries) =>
    new ReferenceObject(classOfRevision(lineage, step.version), step.version, MemoryState.fromEntries(entries))
  const [fresh, upgraded] = [create(before), create(after)]
  for (const { call, moment } of steps) {
    const pair = findMethodPair(step, 'up', call.method)
    const args =
      pair?.byHand.past === false ? await convertArgumentsToNewVersion(step, pair, call.args, fresh) : undefined
    if (pair === undefined || args === undefined) return []
    await fresh.call(pair.new, args, moment)
  }
  const known = new Set([...after.keys()].map(toDataName))
  const entries = [...fresh.state.entries()]
  const gaps: CheckGap[] = []
  for (const name of new Set(entries.map(([key]) => toDataName(key)).filter(each => !known.has(each)))) {
    const filled = create(new Map([...after, ...entries.filter(([key]) => toDataName(key) === name)]))
    for (const { method, args } of queries) {
      if (areSameResponses(await upgraded.call(method, args, moment), await filled.call(method, args, moment))) continue
      const subject = `v${step.version}.${method}`
      gaps.push({
        kind: 'missesOldData',
        subject,
        example: `${method} reads '${name}', which only the new class writes`
      })
    }
  }
  return gaps
}
