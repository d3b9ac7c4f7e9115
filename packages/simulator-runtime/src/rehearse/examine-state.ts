import { InstarError, messageOf } from '@instar/core'
import { OldAccess } from '../build/build-access.js'
import { EntryOfState } from '../build/state-mapping.js'
import { shown } from '../build/mapping-run.js'
import type { FacadeCode } from '../code/facade.js'
import type { StepCode } from '../code/load-code.js'
import { stateError, type Place, machineFaultIn } from '../state/database.js'
import { prefixOf, withinSpace } from '../state/spaces.js'
import type { StateChange } from '../open/changes.js'
import { viewOf } from '../open/transform.js'
import { partsOf, storedEntries } from '../state/merged-entries.js'
import { prefixRange, type View } from '../state/view.js'

/**
 * Runs the author's `verify` function on the states before and after one upgrade step.
 * @throws InstarError TransformFailed, with the message of the error that `verify` throws
 */
export async function verifyStep(
  { db, directory }: Place,
  { verify }: StepCode,
  { from, to }: StateChange
): Promise<void> {
  if (verify === undefined) return
  let unread: unknown
  const access = new OldAccess(db, error => (unread ??= error))
  const view = (space: string | undefined): View => viewOf(access, space ?? `${to.spaces.object}.none`)
  const states = {
    oldState: view(from.spaces.object),
    newState: view(to.spaces.object),
    futureState: view(from.spaces.future[to.revision]),
    pastState: view(to.spaces.past[from.revision])
  }
  try {
    await verify(states)
    if (unread !== undefined) throw unread as Error
  } catch (error) {
    const fault = machineFaultIn(unread ?? error)
    if (fault !== undefined) throw stateError(fault, directory)
    const what = `The author's check rejects the state after the upgrade to version ${to.current}: ${messageOf(error)}`
    throw new InstarError('TransformFailed', sentence(what), { cause: error })
  }
}

/**
 * Checks that a class can read every entry of its state, with the author's function `readEntry`.
 *
 * @param maker the code that built the state, for messages
 * @throws InstarError TransformFailed, which names the first entry that the class cannot read
 */
export async function examineSpace(
  { db }: Place,
  space: string,
  code: FacadeCode,
  signal: AbortSignal,
  maker = 'The upgrade'
): Promise<{ readonly entries: number; readonly bytes: number }> {
  const prefix = prefixOf(space)
  let entries = 0
  let bytes = 0
  for await (const part of partsOf(storedEntries(db, prefixRange(prefix)))) {
    signal.throwIfAborted()
    for (const [key, value] of part) {
      entries++
      bytes += key.length - prefix.length + value.byteLength
      if (code.readEntry !== undefined) await readOne(code, key, value, maker)
    }
  }
  return { entries, bytes }
}

async function readOne(
  { readEntry, role, className, revision }: FacadeCode,
  key: string,
  value: Buffer,
  maker: string
): Promise<void> {
  try {
    await readEntry?.(new EntryOfState(withinSpace(key), value))
  } catch (error) {
    const who = role === 'object' ? className : `the ${role} simulation object of version ${revision}`
    const what = `${maker} writes the entry ${shown(key)}, which ${who} cannot read: ${messageOf(error)}`
    throw new InstarError('TransformFailed', sentence(what), { cause: error })
  }
}

function sentence(text: string): string {
  return /[.!?]$/.test(text) ? text : `${text}.`
}
