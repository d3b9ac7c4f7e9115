import { InstarError, messageOf, type StateMeta } from '@instar/formats'
import { OldStateAccessForTransform } from '../state/transform-access.js'
import { LazyStateEntry } from '../build/state-mapping.js'
import { formatStateKey } from '../build/entry-converter.js'
import type { FacadeCode } from '../code/facade.js'
import type { UpgradeStepCode } from '../code/load-code.js'
import {
  type DatabaseWithDirectory,
  findDiskOrSystemError,
  type StateDatabase,
  toStateDatabaseError
} from '../state/database.js'
import { stripKeySpacePrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import type { StateVersionChange } from '../record/changes.js'
import { createKeySpaceView } from '../open/transform.js'
import type { ByteKey } from '../state/write-layer.js'
import { iterateEntriesExcept, iterateEntryChunks } from '../state/merged-entries.js'
import { type PrefixedStateView, toPrefixKeyRange } from '../state/view.js'
import { indexSpacesOf, mountCollections } from '../collections/catalog.js'
import type { CollectionTypes } from '../collections/collection-type.js'
import { createCollectionViews } from '../collections/collection-view.js'

/**
 * Runs the author's `verify` function on the states before and after one upgrade step.
 * @param oldDb the database as it shows the state before the step
 * @throws InstarError TransformFailed, with the message of the error that `verify` throws
 */
export async function runAuthorVerifyFunction(
  { db, directory }: DatabaseWithDirectory,
  { verify, collections }: UpgradeStepCode,
  { from, to }: StateVersionChange,
  oldDb: StateDatabase
): Promise<void> {
  if (verify === undefined) return
  let readError: unknown
  const open = (source: StateDatabase, meta: StateMeta, types: CollectionTypes) => {
    const { spaces } = meta
    const access = new OldStateAccessForTransform(source, error => (readError ??= error))
    const mounted = mountCollections(types, toKeySpacePrefix(spaces.object), indexSpacesOf(meta, spaces.object))
    const view = (space = `${spaces.object}.none`): PrefixedStateView => createKeySpaceView(access, space)
    return { view, collections: createCollectionViews(access, mounted) }
  }
  const [old, next] = [open(oldDb, from, collections.old), open(db, to, collections.new)]
  const states = {
    oldState: old.view(from.spaces.object),
    newState: next.view(to.spaces.object),
    futureState: old.view(from.spaces.future[to.revision]),
    pastState: next.view(to.spaces.past[from.revision]),
    oldCollections: old.collections,
    newCollections: next.collections
  }
  try {
    await verify(states)
    if (readError !== undefined) throw readError as Error
  } catch (error) {
    const fault = findDiskOrSystemError(readError ?? error)
    if (fault !== undefined) throw toStateDatabaseError(fault, directory)
    const what = `The author's check rejects the state after the upgrade to version ${to.current}: ${messageOf(error)}`
    throw new InstarError('TransformFailed', ensureFullStop(what), { cause: error })
  }
}

/** The number of some entries, and the size of their keys and values. */
export interface EntryTotals {
  readonly entries: number
  readonly bytes: number
}

/** A database in a rehearsal. */
export interface ScannedDatabase {
  readonly db: StateDatabase
  readonly signal: AbortSignal
  /** The key prefixes of the collections that a conversion in place has checked, or does not change. */
  readonly skipped: readonly ByteKey[]
}

/**
 * Checks that a class can read every entry of its state, by its collections and the author's function `readEntry`.
 *
 * @param code omit it to only count the entries
 * @param maker the code that built the state, for messages
 * @throws InstarError TransformFailed, which names the first entry that the class cannot read
 */
export async function verifyEntriesAreReadable(
  { db, signal, skipped }: ScannedDatabase,
  space: string,
  code?: FacadeCode,
  maker = 'The upgrade'
): Promise<EntryTotals> {
  const prefix = toKeySpacePrefix(space)
  let entries = 0
  let bytes = 0
  for await (const part of iterateEntryChunks(iterateEntriesExcept(db, toPrefixKeyRange(prefix), skipped))) {
    signal.throwIfAborted()
    for (const [key, value] of part) {
      entries++
      bytes += key.length - prefix.length + value.byteLength
      if (code?.readEntry !== undefined) await assertEntryIsReadable(code, key, value, maker)
    }
  }
  return { entries, bytes }
}

async function assertEntryIsReadable(
  { readEntry, role, className, revision }: FacadeCode,
  key: string,
  value: Buffer,
  maker: string
): Promise<void> {
  try {
    await readEntry?.(new LazyStateEntry(stripKeySpacePrefix(key), value))
  } catch (error) {
    const who = role === 'object' ? className : `the ${role} simulation object of version ${revision}`
    const what = `${maker} writes the entry ${formatStateKey(key)}, which ${who} cannot read: ${messageOf(error)}`
    throw new InstarError('TransformFailed', ensureFullStop(what), { cause: error })
  }
}

function ensureFullStop(text: string): string {
  return /[.!?]$/.test(text) ? text : `${text}.`
}
