// Counts a class's data before and after a transform (docs/authoring/migration.md#dropped-entries). The count is a separate pass, so it
// does not slow down a real upgrade. `missing-entries.ts` finds the lost entries, and `lost-fields.ts` the lost fields of collections.
//
// The name of a sublevel can be private data, such as a user's name. So a finding names only a collection, or data that the authors have
// declared in `drops`. All other losses have the subject `entries`, and only the hint names their sublevels (R23).

import {
  createLossFinding,
  createUntestedFinding,
  limitFindings,
  type DataCount,
  type DataCountRequest,
  type Finding
} from '@instar/formats'
import type { CompletedTransform } from '../open/apply-plan.js'
import type { StateDatabase } from '../state/database.js'
import { toKeySpacePrefix } from '../state/key-spaces.js'
import { findLostFields, selectComparedFields } from './lost-fields.js'
import { findLostEntries, type TableLoss } from './missing-entries.js'
import { scanState, sharedTableName, type CountedState } from './state-tables.js'

interface EntryCountInit extends DataCountRequest {
  readonly db: StateDatabase
  readonly nowMs: number
  /** The count has no verdict if it makes no progress for this long. Its total time has no limit. */
  readonly stallMs: number
  readonly onProgress: () => void
}

/** The subject of all losses outside collections. */
const untypedSubject = 'entries'
const hintedNamesMax = 5

class StalledCountError extends Error {}

/**
 * Counts the data that one transform has lost, and adds the result to `earlier`, the count for the upgrade's previous transforms. The
 * promise never rejects.
 */
export async function countDataLostByTransform(
  init: EntryCountInit,
  transformed: CompletedTransform,
  earlier: DataCount = { counted: {}, findings: [] }
): Promise<DataCount> {
  const { counted, findings } = await runWhileProgressing(init, onProgress =>
    findLosses({ ...init, onProgress }, transformed)
  ).catch((error: unknown) => ({ counted: {}, findings: [describeFailure(error)] }))
  return {
    counted: { ...counted, ...earlier.counted },
    findings: limitFindings([...earlier.findings, ...findings], init.declared)
  }
}

/** Rejects once `work` has stalled. Its next call of `onProgress` then throws. */
async function runWhileProgressing<T>(init: EntryCountInit, work: (onProgress: () => void) => Promise<T>): Promise<T> {
  const [stall, { promise: stalled, reject }] = [new AbortController(), Promise.withResolvers<never>()]
  const timer = setTimeout(() => {
    stall.abort(new StalledCountError())
    reject(stall.signal.reason)
  }, init.stallMs)
  const onProgress = (): void => {
    stall.signal.throwIfAborted()
    timer.refresh()
    init.onProgress()
  }
  try {
    return await Promise.race([work(onProgress), stalled])
  } finally {
    clearTimeout(timer)
  }
}

function describeFailure(error: unknown): Finding {
  return error instanceof StalledCountError
    ? createUntestedFinding(
        'count',
        'undecided',
        '',
        'the count made no progress',
        'Check that the disk responds, and that `map` always ends.'
      )
    : createUntestedFinding('count', 'undecided', '', 'the copy could not be read', 'Check the disk of this peer.')
}

async function findLosses(
  init: EntryCountInit,
  transformed: CompletedTransform
): Promise<Pick<DataCount, 'counted' | 'findings'>> {
  const { db, nowMs, onProgress } = init
  const { collections: types, otherCollections, made, run, inPlace } = transformed
  const compared = selectComparedFields(transformed)
  // A collection that stays in place keeps all its entries. Only a declared loss can empty its fields.
  const staying = inPlace === undefined ? [] : [...inPlace.layout.kept, ...inPlace.layout.converted]
  const skipped = staying.filter(name => compared.get(name)?.fields.length === 0)
  const next: CountedState = { db, skipped, onProgress, space: made.object, collections: types.new }
  const old = { ...next, db: inPlace?.oldDb ?? db, space: transformed.old, collections: types.old }
  const past = { ...next, space: made.past, collections: new Map() }
  const source = toKeySpacePrefix(old.space)
  const { losses, entries } = await findLostEntries({
    old: { ...old, skipped: staying },
    next,
    past,
    nowMs,
    dropped: run?.listDropped(old.db, source, onProgress),
    // This name accepts every loss outside collections, so it needs no table.
    declared: init.declared.filter(each => each !== untypedSubject),
    collections: new Set([...types.old.keys(), ...otherCollections])
  })
  async function* scanOutput() {
    yield* run?.listOutput?.(db, source, onProgress) ?? scanState(next)
    yield* scanState(past)
  }
  const ofFields = await findLostFields(compared, types, { old: scanState(old), new: scanOutput() }, init.declared)
  const cause = '`map` throws for some entries that are newer than the twin'
  const uncounted =
    run?.isIncomplete?.() === true ? [createUntestedFinding('count', 'inapplicable', untypedSubject, cause)] : []
  return {
    counted: { entries: entries + (inPlace?.checked.entries ?? 0) },
    findings: [...describeLosses(losses, transformed), ...ofFields, ...uncounted]
  }
}

function describeLosses(losses: readonly TableLoss[], { leftOver }: CompletedTransform): Finding[] {
  const isPublic = ({ table }: TableLoss): boolean => table.kind === 'collection' || table.kind === 'declared'
  const { named = [], untyped = [] } = Object.groupBy(losses, each => (isPublic(each) ? 'named' : 'untyped'))
  const report = (name: string, parts: readonly TableLoss[], isTemporary: boolean, hint?: string): Finding[] => {
    const countGone = ({ table, lost, expired }: TableLoss): number =>
      table.kind === 'temporary' ? (isTemporary ? lost + expired : 0) : isTemporary ? expired : lost
    const shrunk = parts.filter(each => countGone(each) > 0)
    const before = shrunk.reduce((total, each) => total + each.table.before, 0)
    const after = shrunk.reduce((total, each) => total - countGone(each), before)
    return shrunk.length === 0 ? [] : [createLossFinding({ kind: 'entries', name, before, after, isTemporary, hint })]
  }
  const describeLeftOver = (name: string): string | undefined =>
    leftOver.includes(name)
      ? `A patch that was rolled back has left the collection ${name} behind. Copy that sublevel, or name it in \`drops\`.`
      : undefined
  return [false, true].flatMap(isTemporary => [
    ...report(untypedSubject, untyped, isTemporary, nameUntypedLosses(untyped)),
    ...named.flatMap(each => report(each.table.name, [each], isTemporary, describeLeftOver(each.table.name)))
  ])
}

function nameUntypedLosses(losses: readonly TableLoss[]): string | undefined {
  const names = losses
    .filter(({ table, lost }) => table.kind === 'other' && lost > 0)
    .flatMap(({ table: { name, before }, lost, keys }) =>
      name === sharedTableName
        ? keys.map(key => JSON.stringify(key))
        : `${JSON.stringify(name)} (${before} before, ${before - lost} after)`
    )
  const list = [...names.slice(0, hintedNamesMax), ...(names.length > hintedNamesMax ? ['…'] : [])].join(', ')
  return names.length === 0 ? undefined : `Entries are missing in ${list}. If they may go, name them in \`drops\`.`
}
