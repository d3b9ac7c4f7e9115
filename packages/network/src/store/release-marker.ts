// A marker file in the data directory records the newest release of Instar that has used it. An older release can then distinguish data in
// a newer format from damaged data (§16).

import { readFile } from 'node:fs/promises'
import { InstarError, instarVersion, isNewerThanThisInstar, type ErrorCode } from '@instar/formats'
import { dataPaths, pathExists, replaceFileAtomically, translateDiskErrors } from '@instar/disk'
import * as z from 'zod'

/**
 * The format number of the data directory. Raise it if an older release would misread the directory. Write data in the new format only
 * after `writeReleaseMarker` has recorded the number.
 */
const directoryFormat = 3

/** The oldest directory format that this release of Instar reads. It must not exceed the format of the previous release series. */
const directoryFormatMin = 3

const markerSchema = z.object({ format: z.int(), instar: z.string() })

/**
 * Refuses a data directory whose format is too new or too old for this release of Instar. Changes nothing. `name` is the directory's name
 * in the error message.
 *
 * @throws InstarError OtherRelease, DataDirectoryDamaged
 */
export async function assertSupportedDataFormat(root: string, name = root): Promise<void> {
  const marker = await readReleaseMarker(root)
  if (marker === undefined || (directoryFormatMin <= marker.format && marker.format <= directoryFormat)) return
  const { instar } = marker
  if (instar === instarVersion)
    throw new InstarError(
      'DataDirectoryDamaged',
      `${dataPaths(name).release} names format ${marker.format}, but Instar ${instar} writes format ${directoryFormat}: if no other build has used the directory, remove this damaged file.`,
      { detail: { path: dataPaths(root).release } }
    )
  if (marker.format > directoryFormat) throw createUpdateRequiredError(name, instar)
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
export async function writeReleaseMarker(root: string): Promise<void> {
  const { instar = '' } = (await readReleaseMarker(root)) ?? {}
  if (instar === instarVersion || isNewerThanThisInstar(instar)) return
  // Keep the old marker while an update of Instar is on trial, so that a rollback to the previous release stays possible.
  if (await pathExists(dataPaths(root).candidate)) return
  const path = dataPaths(root).release
  const bytes = Buffer.from(`${JSON.stringify({ format: directoryFormat, instar: instarVersion })}\n`)
  await translateDiskErrors(path, () => replaceFileAtomically(path, bytes, 0o600))
}

const unreadableDataCodes: ReadonlySet<ErrorCode> = new Set([
  'BadConfig',
  'DataDirectoryDamaged',
  'JournalDamaged',
  'StateDamaged'
])

/**
 * Returns the error to report for a failed start. If the data is unreadable and a newer release has used the directory, the error advises
 * updating Instar before any repair.
 */
export async function toPeerStartError(root: string, thrown: unknown): Promise<unknown> {
  if (!(thrown instanceof InstarError) || !unreadableDataCodes.has(thrown.code)) return thrown
  const { instar = '' } = (await readReleaseMarker(root)) ?? {}
  return isNewerThanThisInstar(instar) ? createUpdateRequiredError(root, instar, thrown) : thrown
}

function createUpdateRequiredError(root: string, instar: string, cause?: InstarError): InstarError {
  const message = `Instar ${instar} has used ${root}, and Instar ${instarVersion} cannot read it: update Instar.`
  const more = cause === undefined ? '' : ` Only if that does not help: ${cause.message}`
  return new InstarError('OtherRelease', message + more, { detail: { path: root, instar }, cause })
}

async function readReleaseMarker(root: string): Promise<z.infer<typeof markerSchema> | undefined> {
  try {
    return markerSchema.parse(JSON.parse(await readFile(dataPaths(root).release, 'utf8')))
  } catch {
    // Ignore a missing or damaged marker file. A new directory has none yet, and the next start replaces a damaged one.
    return undefined
  }
}
