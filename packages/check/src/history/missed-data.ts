// Finds a new query that reads data which only the new class writes, such as a hand-made index. Its result then misses all older records.
// Some data rightly starts with the upgrade, as a new log does. An index follows from the other data, but a log also changes without it.

import type { CheckGap } from '../coverage/gaps.js'
import type { CallStep } from './steps.js'
import { areSameResponses, type CheckedCall } from '../reference/calls.js'
import { MemoryState, toDataName, type StoredEntries } from '../reference/memory-state.js'
import { ReferenceObject } from '../reference/reference-object.js'
import { classOfRevision, type DerivedUpgradeOrExtension, type VersionsUnderTest } from '../versions.js'
import { convertArgumentsToNewVersion, findMethodPair } from '../derived/round-trip.js'

const repetitionDelayMs = 86_400_000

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
  const converted: CallStep[] = []
  for (const { call, moment } of steps) {
    const pair = findMethodPair(step, 'up', call.method)
    const args =
      pair?.byHand.past === false ? await convertArgumentsToNewVersion(step, pair, call.args, fresh) : undefined
    if (pair === undefined || args === undefined) return []
    await fresh.call(pair.new, args, moment)
    converted.push({ call: { ...call, method: pair.new, args }, moment })
  }
  const known = new Set([...after.keys()].map(toDataName))
  const entries = [...fresh.state.entries()]
  const gaps: CheckGap[] = []
  for (const name of new Set(entries.map(([key]) => toDataName(key)).filter(each => !known.has(each)))) {
    const filled = create(new Map([...after, ...entries.filter(([key]) => toDataName(key) === name)]))
    const readers = await listChangedQueries(upgraded, filled, queries, moment)
    if (readers.length === 0) continue
    const isLog = await changesWithoutOldData(create(before), converted, readers, known)
    for (const { method } of readers)
      gaps.push({
        kind: 'missesOldData',
        subject: `v${step.version}.${method}`,
        example: `${method} reads '${name}', which only the new class writes`,
        data: { name, isLog }
      })
  }
  return gaps
}

/** Whether a call, or its later repetition, changes the result of a query although the data of the old class stays the same. */
async function changesWithoutOldData(
  object: ReferenceObject,
  steps: readonly CallStep[],
  queries: readonly CheckedCall[],
  oldNames: ReadonlySet<string>
): Promise<boolean> {
  const toOldData = ({ state }: ReferenceObject) =>
    MemoryState.fromEntries(
      new Map(
        state
          .entries()
          .entries()
          .filter(([key]) => oldNames.has(toDataName(key)))
      )
    )
  for (const { call, moment } of steps) {
    const before = object.copy()
    await object.call(call.method, call.args, moment)
    const repeated = object.copy()
    await repeated.call(call.method, call.args, {
      ...moment,
      now: moment.now + repetitionDelayMs,
      seed: moment.seed + 1
    })
    for (const other of [before, repeated])
      if (
        toOldData(object).equals(toOldData(other)) &&
        (await listChangedQueries(object, other, queries, moment)).length > 0
      )
        return true
  }
  return false
}

async function listChangedQueries(
  a: ReferenceObject,
  b: ReferenceObject,
  queries: readonly CheckedCall[],
  moment: CallStep['moment']
): Promise<CheckedCall[]> {
  const changed: CheckedCall[] = []
  for (const query of queries) {
    const ask = (object: ReferenceObject) => object.call(query.method, query.args, moment)
    const first = await ask(a)
    // A result that varies on the same state shows nothing.
    if (!areSameResponses(first, await ask(b)) && areSameResponses(first, await ask(a))) changed.push(query)
  }
  return changed
}
