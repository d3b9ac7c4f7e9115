import { InstarError, messageOf, type StateMeta } from '@instar/core'
import { OldStateAccessForTransform } from '../build/transform-access.js'
import { LazyStateEntry } from '../build/state-mapping.js'
import { formatStateKey } from '../build/entry-converter.js'
import type { FacadeCode } from '../code/facade.js'
import type { UpgradeStepCode } from '../code/load-code.js'
import { type DatabaseWithDirectory, findDiskOrSystemError, toStateDatabaseError } from '../state/database.js'
import { stripKeySpacePrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import type { StateVersionChange } from '../open/changes.js'
import { createKeySpaceView } from '../open/transform.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import { type PrefixedStateView, toPrefixKeyRange } from '../state/view.js'
import { indexSpacesOf, mountCollections } from '../collections/catalog.js'
import type { CollectionTypes } from '../collections/collection-type.js'
import { createCollectionViews } from '../collections/collection-view.js'

/**
 * Runs the author's `verify` function on the states before and after one upgrade step.
 * @throws InstarError TransformFailed, with the message of the error that `verify` throws
 */
export async function runAuthorVerifyFunction(
  { db, directory }: DatabaseWithDirectory,
  { verify, collections }: UpgradeStepCode,
  { from, to }: StateVersionChange
): Promise<void> {
  if (verify === undefined) return
  let readError: unknown
  const access = new OldStateAccessForTransform(db, error => (readError ??= error))
  const view = (space: string | undefined): PrefixedStateView =>
    createKeySpaceView(access, space ?? `${to.spaces.object}.none`)
  const viewCollections = (types: CollectionTypes, meta: StateMeta) =>
    createCollectionViews(
      access,
      mountCollections(types, toKeySpacePrefix(meta.spaces.object), indexSpacesOf(meta, meta.spaces.object))
    )
  const states = {
    oldState: view(from.spaces.object),
    newState: view(to.spaces.object),
    futureState: view(from.spaces.future[to.revision]),
    pastState: view(to.spaces.past[from.revision]),
    oldCollections: viewCollections(collections.old, from),
    newCollections: viewCollections(collections.new, to)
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

/**
 * Checks that a class can read every entry of its state, by its collections and the author's function `readEntry`.
 *
 * @param maker the code that built the state, for messages
 * @throws InstarError TransformFailed, which names the first entry that the class cannot read
 */
export async function verifyEntriesAreReadable(
  { db }: DatabaseWithDirectory,
  space: string,
  code: FacadeCode,
  signal: AbortSignal,
  maker = 'The upgrade'
): Promise<{ readonly entries: number; readonly bytes: number }> {
  const prefix = toKeySpacePrefix(space)
  let entries = 0
  let bytes = 0
  for await (const part of iterateEntryChunks(iterateStoredEntries(db, toPrefixKeyRange(prefix)))) {
    signal.throwIfAborted()
    for (const [key, value] of part) {
      entries++
      bytes += key.length - prefix.length + value.byteLength
      if (code.readEntry !== undefined) await assertEntryIsReadable(code, key, value, maker)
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
