// A data directory names the newest release of Instar that has used it. An older release can then tell newer data from damage (§16).

import { readFile } from 'node:fs/promises'
import { InstarError, instarVersion, isNewerInstar, type ErrorCode } from '@instar/core'
import { dataPaths, isThere, onDisk, replaceFile } from '@instar/disk'
import * as z from 'zod'

/** Raise this number if an older release would misread the directory. Write the new format only after `markRelease` has recorded it. */
const format = 3

/** The oldest format that this release reads. It must not be above the format of the series before this one. */
const formatMin = 3

const markSchema = z.object({ format: z.int(), instar: z.string() })

/**
 * Refuses a directory that this release must not open. Changes nothing. `name` stands for it in the message.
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

/** Records that this release uses the directory, unless a newer one has. The caller must hold the directory's lock. */
export async function markRelease(root: string): Promise<void> {
  const { instar = '' } = (await markOf(root)) ?? {}
  if (instar === instarVersion || isNewerInstar(instar)) return
  // The previous release must be able to return until the candidate is committed.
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

/** Returns the error to report for a failed start. If a newer release has used the directory, an update comes before any repair. */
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
    // A new directory has no mark, and the next start replaces a damaged one.
    return undefined
  }
}
