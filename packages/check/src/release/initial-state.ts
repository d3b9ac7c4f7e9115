// Finds initial data that upgraded peers lack. `initialize` runs at a new peer, but not at every upgrade, so two peers of one version can
// give different results.
//
// The check starts the running version, upgrades it at once, and compares its state with that of a new peer. A difference is no harm if the
// class handles it: the class reads that entry, and returns the same results on both states.

import { mkdir, rm } from 'node:fs/promises'
import { messageOf } from '@instar/formats'
import { countRefusals, runAsVersion } from '@instar/sandbox/confinement'
import { compileCollections, type ByteKey } from '@instar/simulator-runtime/internal'
import { CallChooser } from '../history/call-chooser.js'
import type { HistoryGenerator } from '../history/generate.js'
import { applyLifecycleEvent, ObjectUnderTest } from '../history/object-under-test.js'
import { isLifecycleEvent, testCallerNames, VersionLifecycle, type CallStep } from '../history/steps.js'
import { abbreviateDifference, formatValueShort } from '../plain-values.js'
import { areSameResponses, formatCallResponse, formatCheckedCall } from '../reference/calls.js'
import { decodeStoredValue, formatEntryKey, MemoryState, type StoredEntries } from '../reference/memory-state.js'
import { ReferenceObject, type CallResponse } from '../reference/reference-object.js'
import {
  classOfVersion,
  collectionsOfVersion,
  revisionOfVersion,
  toClassUnderTest,
  type VersionsUnderTest
} from '../versions.js'
import { ViolationError } from '../violation.js'
import { withoutDroppedData } from './dropped-data.js'
import { listInitialDifferences, type InitialDifference } from './initial-differences.js'
import type { CheckedHarm } from './checked-harm.js'

interface InitialStateInit {
  readonly lineage: VersionsUnderTest
  /** Loads new copies of the versions, which share no variables with earlier copies. */
  readonly load: () => Promise<VersionsUnderTest>
  readonly source: HistoryGenerator
  /** The names of the data that the upgrade deletes on purpose. */
  readonly drops: readonly string[]
  /** The folder for the state. It must not exist yet, and is removed at the end. */
  readonly directory: string
}

/** How the initial data of upgraded peers differs from that of new peers. */
interface InitialStateVerdict {
  readonly harms: readonly CheckedHarm[]
  /** The names of the data that differs, and that the class handles. */
  readonly handled: readonly string[]
}

/** With this many states, even a random boolean almost surely varies. */
const sampleCount = 20
const historyCount = 4
/** Each tested entry repeats all calls, so the check tests no more than this many. */
const testedEntriesMax = 20
const namesMax = 8
/** No decoder accepts these bytes, so they change the result of each call that reads them. */
const undecodable = Buffer.from([0xff])

/** Compares a new peer of the release with an upgraded one. A release without `initialize` has no such harm. */
export async function compareInitialStates(init: InitialStateInit): Promise<InitialStateVerdict> {
  const { lineage, load } = init
  const same = { harms: [], handled: [] }
  if (classOfVersion(lineage, 2).initialize === undefined) return same
  const refusalCount = countRefusals()
  try {
    // Most releases have no difference, so first compare without loading anything.
    if ((await observe(init, async () => lineage, 2)).differences.length === 0) return same
    const { upgraded, differences } = await observe(init, load, sampleCount)
    return differences.length === 0 ? same : await judge(init, upgraded, differences)
  } catch (error) {
    // The histories report an upgrade that fails.
    if (error instanceof ViolationError) return same
    if (!(error instanceof InitializeError)) throw error
    // A real peer may have the network or the file that the check has refused.
    if (countRefusals() > refusalCount) return same
    const text = `A new peer cannot start, because \`initialize\` fails: ${error.message}.`
    return { ...same, harms: [{ kind: 'initialize', text, remedy: ['Correct that function.'] }] }
  }
}

class InitializeError extends Error {}

async function observe(init: InitialStateInit, load: InitialStateInit['load'], count: number) {
  const reduce = (entries: StoredEntries) =>
    withoutDroppedData(entries, collectionsOfVersion(init.lineage, 2), init.drops)
  // The samples begin before the upgrade and end after it. So if a clock of any precision ticks meanwhile, they differ too.
  const samples = [await initializeNewPeer(await load())]
  const upgraded = await upgradeFreshPeer(await load(), init.directory)
  const last = await load()
  while (samples.length < count) samples.push(await initializeNewPeer(last))
  return { upgraded, differences: listInitialDifferences(samples.map(reduce), reduce(upgraded)) }
}

async function initializeNewPeer(lineage: VersionsUnderTest): Promise<StoredEntries> {
  const { initialize, collections } = classOfVersion(lineage, 2)
  try {
    const state = await MemoryState.build(compileCollections(collections), views =>
      runAsVersion(2, () => initialize?.(views.state, views.collections))
    )
    return state.entries()
  } catch (cause) {
    throw new InitializeError(messageOf(cause), { cause })
  }
}

/** Returns the state of a peer that has started with the running version, and has upgraded before its first call. */
async function upgradeFreshPeer(lineage: VersionsUnderTest, directory: string): Promise<StoredEntries> {
  const peer = new ObjectUnderTest(lineage, { now: Date.now(), seed: 1, caller: testCallerNames[0] })
  const life = new VersionLifecycle(lineage)
  await mkdir(directory, { recursive: true })
  try {
    await peer.start(directory, life, new Set(), undefined)
    const references = { now: undefined, before: undefined }
    const unused = { references, forget: () => undefined, reload: async () => undefined }
    await runAsVersion(2, () =>
      applyLifecycleEvent({ event: 'upgrade', by: 1 }, { lineage, life, object: peer.object, ...unused })
    )
    return await peer.stored.loadEntries('object')
  } finally {
    await peer.close()
    await rm(directory, { recursive: true, force: true })
  }
}

async function judge(
  init: InitialStateInit,
  upgraded: StoredEntries,
  differences: readonly InitialDifference[]
): Promise<InitialStateVerdict> {
  // This state has the upgraded peer's times and random values, so that only the differences can change a result.
  const fresh = withValues(
    upgraded,
    differences.map(each => [each.key, each.fresh])
  )
  const findChangedResult = await recordCalls(init, fresh)
  const example = await findChangedResult(upgraded)
  const open = new Set(differences.filter(each => example !== undefined || each.fresh !== undefined))
  if (example === undefined && open.size <= testedEntriesMax)
    for (const each of open) {
      // An index fails on such an entry before any method runs, which does not show that the class reads it.
      const isRead = await findChangedResult(withValues(fresh, [[each.key, undecodable]])).catch(() => undefined)
      if (isRead !== undefined) open.delete(each)
    }
  const byName = Map.groupBy(open, each => each.name)
  const groups = byName.size > namesMax ? new Map([['', [...open]]]) : byName
  const handled = differences.filter(each => each.fresh !== undefined && !open.has(each)).map(each => each.name)
  return { harms: [...groups].map(([name, same]) => toHarm(name, same, example)), handled: [...new Set(handled)] }
}

function withValues(
  entries: StoredEntries,
  values: ReadonlyArray<readonly [ByteKey, Buffer | undefined]>
): StoredEntries {
  const changed = new Map(entries)
  for (const [key, value] of values)
    if (value === undefined) changed.delete(key)
    else changed.set(key, value)
  return changed
}

/** Makes calls of the new class on a new peer's state. The returned function repeats them on another state, and describes the first other result. */
async function recordCalls({ lineage, source }: InitialStateInit, fresh: StoredEntries) {
  const create = (entries: StoredEntries) =>
    new ReferenceObject(toClassUnderTest(lineage, 2), 2, MemoryState.fromEntries(entries))
  const isNew = ({ call }: CallStep) => revisionOfVersion(lineage, call.version) === revisionOfVersion(lineage, 2)
  const runs: Array<Array<CallStep & { readonly response: CallResponse | undefined }>> = []
  for (let number = 0; number < historyCount; number++) {
    const history = await source.generateShortHistory(number)
    const [object, control] = [create(fresh), create(fresh)]
    const chooser = new CallChooser(source.pools, history, () => object)
    // Each history's probes and one call of each query see the initial state, and the final one.
    const sampled = source.pools[1]?.queries.flatMap(each => each.calls[number % each.calls.length] ?? []) ?? []
    const calls = history.steps.flatMap(step => (isLifecycleEvent(step) ? [] : step))
    const queriesAt = (moment = history.first) => [...history.probes, ...sampled].map(call => ({ call, moment }))
    const run: (typeof runs)[number] = []
    for (const step of [...queriesAt(), ...calls, ...queriesAt(calls.at(-1)?.moment)].filter(isNew)) {
      const [call, { moment }] = [await chooser.choose(step), step]
      const response = await object.call(call.method, call.args, moment)
      chooser.recordCall(call, response)
      // A result that varies on the same state shows nothing.
      const isStable = areSameResponses(response, await control.call(call.method, call.args, moment))
      run.push({ call, moment, response: isStable ? response : undefined })
    }
    runs.push(run)
  }
  return async (entries: StoredEntries): Promise<string | undefined> => {
    for (const run of runs) {
      const object = create(entries)
      for (const { call, moment, response } of run) {
        const actual = await object.call(call.method, call.args, moment)
        if (response === undefined || areSameResponses(actual, response)) continue
        const [atNew, atUpgraded] = abbreviateDifference(formatCallResponse(response), formatCallResponse(actual))
        return `For example, ${formatCheckedCall(call).replace(/^v\d\./, '')} returns ${atNew} at a new peer, and ${atUpgraded} at an upgraded one.`
      }
    }
    return undefined
  }
}

function toHarm(name: string, differences: readonly InitialDifference[], example: string | undefined): CheckedHarm {
  const format = (bytes: Buffer | undefined) =>
    bytes === undefined ? 'absent' : formatValueShort(decodeStoredValue(bytes))
  const entries = differences
    .slice(0, 3)
    .map(
      each =>
        `${formatEntryKey(each.key)} is ${format(each.fresh)} at a new peer, and ${format(each.upgraded)} at an upgraded one.`
    )
  return {
    kind: 'initialize',
    subject: name,
    // The notes of a release are public, so only the remedy shows values.
    text: `Upgraded peers do not get the data that the new \`initialize\` writes${name && ` in '${name}'`}, so they differ from new peers.`,
    remedy: [
      ...entries,
      ...(example === undefined ? [] : [example]),
      'Let the class handle the old data. Or release this change as a migration, which begins with the new initial state:',
      ...migrationLines
    ]
  }
}

const migrationLines = [
  '  export default defineUpgrade({ from: contract, to: <your class>, transform: { entries: (entry, { newState }) => {',
  "    const raw = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const",
  '    const { key, value } = entry.decode(raw)',
  '    return entry.sublevel.reduce((level, name) => level.sublevel(name), newState).put(key, value, raw)',
  '  } } })',
  'It keeps each stored value. To change or delete one, see "Change the initial data" in docs/authoring/migration.md.'
]
