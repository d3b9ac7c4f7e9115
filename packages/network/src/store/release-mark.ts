// A marker file in the data directory records the newest release of Instar that has used it. An older release can then distinguish data in
// a newer format from damaged data (§16).

import { readFile } from 'node:fs/promises'
import { InstarError, instarVersion, isNewerInstar, type ErrorCode } from '@instar/core'
import { dataPaths, isThere, onDisk, replaceFile } from '@instar/disk'
import * as z from 'zod'

/**
 * The format number of the data directory. Raise it if an older release would misread the directory. Write data in the new format only
 * after `markRelease` has recorded the number.
 */
const format = 3

/** The oldest directory format that this release reads. It must not exceed the format of the previous release series. */
const formatMin = 3

const markSchema = z.object({ format: z.int(), instar: z.string() })

/**
 * Refuses a data directory whose format is too new or too old for this release. Changes nothing. `name` is the directory's name in the
 * error message.
 *
 * @throws InstarError OtherRelease, DataDirectoryDamaged
 */
export async function assertKnownFormat(root: string, name = root): Promise<void> {
  const mark = await markOf(root)
  if (mark === undefined || (formatMin <= mark.format && mark.format <= format)) return
  const { instar } = mark
  if (instar === instarVersion)
    throw new InstarError(
      'DataDirectoryDamaged',
      `${dataPaths(name).release} names format ${mark.format}, but Instar ${instar} writes format ${format}: if no other build has used the directory, remove this damaged file.`,
      { detail: { path: dataPaths(root).release } }
    )
  if (mark.format > format) throw needsUpdate(name, instar)
  throw new InstarError(
    'OtherRelease',
    `${name} has an older format, which Instar ${instarVersion} cannot read: use the Instar that wrote it (${instar}), or create a new network in another directory.`,
    { detail: { path: root, instar } }
  )
}

/**
 * Records in the data directory that this release of Instar uses it, unless a newer release already has. The caller must hold the
 * directory's lock.
 */
export async function markRelease(root: string): Promise<void> {
  const { instar = '' } = (await markOf(root)) ?? {}
  if (instar === instarVersion || isNewerInstar(instar)) return
  // Keep the old marker while an update of Instar is on trial, so that a rollback to the previous release stays possible.
  if (await isThere(dataPaths(root).candidate)) return
  const path = dataPaths(root).release
  const bytes = Buffer.from(`${JSON.stringify({ format, instar: instarVersion })}\n`)
  await onDisk(path, () => replaceFile(path, bytes, 0o600))
}

const unreadable: ReadonlySet<ErrorCode> = new Set([
  'BadConfig',
  'DataDirectoryDamaged',
  'JournalDamaged',
  'StateDamaged'
])

/**
 * Returns the error to report for a failed start. If the data is unreadable and a newer release has used the directory, the error advises
 * updating Instar before any repair.
 */
export async function toStartError(root: string, thrown: unknown): Promise<unknown> {
  if (!(thrown instanceof InstarError) || !unreadable.has(thrown.code)) return thrown
  const { instar = '' } = (await markOf(root)) ?? {}
  return isNewerInstar(instar) ? needsUpdate(root, instar, thrown) : thrown
}

function needsUpdate(root: string, instar: string, cause?: InstarError): InstarError {
  const message = `Instar ${instar} has used ${root}, and Instar ${instarVersion} cannot read it: update Instar.`
  const more = cause === undefined ? '' : ` Only if that does not help: ${cause.message}`
  return new InstarError('OtherRelease', message + more, { detail: { path: root, instar }, cause })
}

async function markOf(root: string): Promise<z.infer<typeof markSchema> | undefined> {
  try {
    return markSchema.parse(JSON.parse(await readFile(dataPaths(root).release, 'utf8')))
  } catch {
    // A new directory has no marker file, and the next start replaces a damaged marker file.
    return undefined
  }
}
