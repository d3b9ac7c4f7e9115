// A rollback never deletes acknowledged writes. So `StateMeta.unique` marks each state that holds writes which exist in no other state.
// When a marked state is no longer used, the host exports it to the folder `aside`, where only the operator can delete it. The mark is
// removed only after the export is on disk. After a crash, the host simply repeats the export.

import { isUtf8 } from 'node:buffer'
import { open, type FileHandle } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { InstarError, invariant, type StateMeta, useAndClose } from '@instar/formats'
import { measureFreeDiskBytes, symlinkSafeFs, syncPath, writeSynced } from '@instar/disk'
import { BackgroundThrottle } from './background-throttle.js'
import type { DatabaseWithDirectory } from './database.js'
import { byteKeyToBuffer } from './write-layer.js'
import { iterateEntryChunks, iterateStoredEntries } from './merged-entries.js'
import { toPrefixKeyRange } from './view.js'
import { collectReferencedKeySpaces, stripKeySpacePrefix, toKeySpacePrefix } from './key-spaces.js'

/** The data of a version that the peer has rolled back or unloaded. It is kept in the folder `aside` until the operator deletes it. */
export interface SetAsideData {
  readonly version: number
  /** A folder with the version's files, or a file with one JSON line for each entry of its state. */
  readonly path: string
  /** False while the entries are still in the database, for example because the disk has no space for the file. */
  readonly isComplete: boolean
}

const asideFolderName = 'aside'
const asideNamePattern = /^version-([1-9]\d{0,8})\.[\w.-]+$/
const partialSuffix = '.partial'
/** The export of a state stops if less than this much disk space would remain for the running version. */
const freeBytesMin = 32 * 1024 * 1024

/**
 * Marks states as holding the only copy of writes that `version` has made. When a marked state is no longer used, it is exported for the
 * operator before it is deleted.
 */
export function markStatesWithUniqueWrites(meta: StateMeta, spaces: readonly string[], version: number): StateMeta {
  return { ...meta, unique: { ...Object.fromEntries(spaces.map(space => [space, version])), ...meta.unique } }
}

/** Removes the mark that `markStatesWithUniqueWrites` has set to protect a state from deletion. Call it once the state's writes are also stored elsewhere. */
export function clearUniqueWritesMark({ unique = {}, ...meta }: StateMeta, space: string | undefined): StateMeta {
  const others = Object.entries(unique).filter(([each]) => each !== space)
  return others.length === 0 ? meta : { ...meta, unique: Object.fromEntries(others) }
}

/**
 * Lists the unused states that must be exported for the operator, because they hold writes that exist in no other state. Each state is
 * paired with the version that made those writes.
 */
export function listStatesToSetAside({ unique = {}, ...meta }: StateMeta): Array<[space: string, version: number]> {
  const used = collectReferencedKeySpaces(meta)
  return Object.entries(unique).filter(([space]) => !used.has(space))
}

/** Returns the path to which a state is exported for the operator, and creates its parent folder `aside`. */
export async function prepareStateExportPath(directory: string, space: string, version: number): Promise<string> {
  // Validate the name, because `version` and `space` come from the `meta` record, which the author's code in a host could have forged.
  const name = `version-${version}.${space}`
  invariant(asideNamePattern.test(name), 'the name of a state that is set aside stays in its folder')
  await symlinkSafeFs.makeFolder(join(directory, asideFolderName))
  await syncPath(directory)
  return join(directory, asideFolderName, name)
}

/**
 * Writes the entries of a state to a JSON Lines file in the folder `aside`. Does nothing if the state is empty. It is idempotent.
 * @throws InstarError DiskFull
 */
export async function exportStateForOperator(
  place: DatabaseWithDirectory,
  space: string,
  version: number,
  signal: AbortSignal
): Promise<void> {
  const { db, directory } = place
  const { lower, upper } = toPrefixKeyRange(toKeySpacePrefix(space))
  if ((await db.keys({ gte: byteKeyToBuffer(lower), lt: byteKeyToBuffer(upper), limit: 1 }).all()).length === 0) return
  const path = await prepareStateExportPath(directory, space, version)
  const unfinished = `${path}.jsonl${partialSuffix}`
  await symlinkSafeFs.remove(unfinished)
  const file = await symlinkSafeFs.at(unfinished, name => open(name, 'wx', 0o600))
  await useAndClose(file, () => writeEntries(place, space, file, signal))
  await symlinkSafeFs.rename(unfinished, `${path}.jsonl`)
  await syncPath(dirname(path))
}

/** Lists the data of rolled-back or unloaded versions that was exported to the directory's subfolder `aside`. It works without a running host. */
export function listSetAsideData(directory: string): SetAsideData[] {
  const aside = join(directory, asideFolderName)
  return symlinkSafeFs.list(aside).flatMap(name => {
    const version = asideNamePattern.exec(name)?.[1]
    const path = join(aside, name.replace(partialSuffix, ''))
    return version === undefined ? [] : { version: Number(version), path, isComplete: !name.endsWith(partialSuffix) }
  })
}

async function writeEntries(
  { db, directory }: DatabaseWithDirectory,
  space: string,
  file: FileHandle,
  signal: AbortSignal
) {
  const pace = new BackgroundThrottle({ signal })
  try {
    await writeSynced(file, async () => {
      for await (const part of iterateEntryChunks(
        iterateStoredEntries(db, toPrefixKeyRange(toKeySpacePrefix(space)))
      )) {
        signal.throwIfAborted()
        const begunMs = performance.now()
        const lines = part
          .map(([key, value]) => ({
            ...toJsonField('key', byteKeyToBuffer(stripKeySpacePrefix(key))),
            ...toJsonField('value', value)
          }))
          .map(entry => `${JSON.stringify(entry)}\n`)
          .join('')
        await pace.pauseAfterStep(performance.now() - begunMs)
        if ((await measureFreeDiskBytes(directory)) < lines.length + freeBytesMin)
          throw new InstarError('DiskFull', `The disk that holds ${directory} has no room for the data to set aside.`)
        await file.appendFile(lines)
      }
    })
  } catch (error) {
    // Truncate the partial export to free disk space. Keep the empty file, so that the peer's status shows that the export is still pending.
    await file.truncate()
    throw error
  }
}

function toJsonField(name: string, bytes: Buffer): Record<string, string> {
  return isUtf8(bytes) ? { [name]: bytes.toString() } : { [`${name}Base64`]: bytes.toString('base64') }
}
