import { lstat, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissingFile, InstarError, sha256Hex, useAndClose, type StateMeta } from '@instar/formats'
import { writeFileSynced } from '@instar/disk'
import { type LevelSnapshot, TableVerifier } from '@instar/disk/level'
import { openStateDatabase, type StateDatabase } from './database.js'
import { listNeededConversions } from './key-spaces.js'
import { byteKeyToBuffer, type ByteKey, type WriteLayer } from './write-layer.js'

const metaKey: ByteKey = 'meta'
/** The name of a marker file in the directory of the database. LevelDB ignores files that it does not know. */
const markerFileName = 'INSTAR'

/** The stored `meta` record, together with the name of the class whose state the record describes. */
export interface StoredMetaRecord {
  readonly className: string
  readonly meta: StateMeta
}

/**
 * Reads the `meta` record, which says which version the state belongs to. Returns `undefined` only if there has never been a state.
 *
 * A missing record is reported as damage if the database has other entries, or if the directory has a marker file. The marker is needed
 * because LevelDB can lose entries and still open without an error.
 *
 * @param snapshot the snapshot to read from. Default: the current state.
 * @throws InstarError StateDamaged
 */
export async function readMetaRecord(
  db: StateDatabase,
  directory: string,
  snapshot?: LevelSnapshot
): Promise<StoredMetaRecord | undefined> {
  const bytes = db.getSync(byteKeyToBuffer(metaKey), snapshot === undefined ? {} : { snapshot })
  if (bytes !== undefined) return parseMeta(bytes, directory)
  const [key] = await db.keys({ limit: 1 }).all()
  if (key === undefined && !(await hasMarkerFile(directory))) return undefined
  throw createDamagedMetaError(directory, 'the record of its version is missing')
}

export function putMetaRecord(layer: WriteLayer, { className, meta }: StoredMetaRecord): void {
  const { conversions: _listed, ...rest } = meta
  const conversions = listNeededConversions(meta)
  // Instar 0.5.0 refuses format 2. It would take the old form of an entry for the new one, and a checkpoint for the live state.
  const format = conversions.length > 0 || meta.kept?.some(each => each.checkpoint !== undefined) === true ? 2 : 1
  const text = JSON.stringify({ format, className, meta: conversions.length === 0 ? rest : { ...rest, conversions } })
  layer.entries.set(metaKey, Buffer.from(`${sha256Hex(text)} ${text}`))
}

/** Creates the marker file. From then on, an empty database in this directory is treated as damaged. */
export async function writeStateMarkerFile(directory: string): Promise<void> {
  if (await hasMarkerFile(directory)) return
  await writeFileSynced(
    join(directory, markerFileName),
    'This directory contains the state of an Instar object.\n',
    'w'
  )
}

async function hasMarkerFile(directory: string): Promise<boolean> {
  return (await lstat(join(directory, markerFileName)).catch(ignoreMissingFile)) !== undefined
}

function parseMeta(bytes: Buffer, directory: string): StoredMetaRecord {
  const record = bytes.toString('utf8')
  const text = record.slice(65)
  if (record[64] !== ' ' || sha256Hex(text) !== record.slice(0, 64)) {
    throw createDamagedMetaError(directory, 'the record of its version has a wrong checksum')
  }
  const { format, className, meta } = JSON.parse(text) as StoredMetaRecord & { readonly format: number }
  if (format !== 1 && format !== 2)
    throw createDamagedMetaError(directory, `its record has format ${format}, which this release cannot read`)
  return { className, meta }
}

function createDamagedMetaError(directory: string, what: string): InstarError {
  return new InstarError(
    'StateDamaged',
    `The state in ${directory} is damaged: ${what}. Restore it from a copy, or start a new peer with an empty directory.`,
    { detail: { directory } }
  )
}

/**
 * Reads the version of the state in a directory, which the peer must know before starting its first host (§10). Returns `undefined` if
 * there has never been a state. Also looks for damage in database files that were not checked before.
 *
 * @throws InstarError StateDamaged, DiskFull, or DataDirectoryInUse if a host has the state open
 */
export async function readStateMeta(directory: string, tables = new TableVerifier()): Promise<StateMeta | undefined> {
  // A database exists only if LevelDB's file CURRENT exists. Check that first, because opening a missing database would create one.
  if ((await stat(join(directory, 'CURRENT')).catch(ignoreMissingFile)) === undefined) return undefined
  return useAndClose(
    await openStateDatabase(directory, { tables }),
    async db => (await readMetaRecord(db, directory))?.meta
  )
}
