// A rollback never deletes acknowledged writes. `StateMeta.unique` marks each state with writes that no other state has. Once such a state
// is out of use, the host moves it to the folder `aside`, where only the operator deletes it. The mark protects the state until the move is
// on disk, so a crash only repeats the move.

import { isUtf8 } from 'node:buffer'
import { open, type FileHandle } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { closing, InstarError, invariant, type StateMeta } from '@instar/core'
import { noLinks, syncPath, writeSynced, freeBytes } from '@instar/disk'
import { Pace } from './pace.js'
import type { Place } from './database.js'
import { toBytes } from './layer.js'
import { partsOf, storedEntries } from './merged-entries.js'
import { prefixRange } from './view.js'
import { prefixOf, spacesOf, withinSpace } from './spaces.js'

/** The data of a version that the peer has rolled back or unloaded. It is kept in the folder `aside` until the operator deletes it. */
export interface SetAside {
  readonly version: number
  /** A folder with the version's files, or a file with one JSON line for each entry of its state. */
  readonly path: string
  /** False while the entries are still in the database, for example because the disk has no space for the file. */
  readonly isComplete: boolean
}

const folder = 'aside'
const asideName = /^version-([1-9]\d{0,8})\.[\w.-]+$/
const partial = '.partial'
/** The export of a state stops if less than this much disk space would remain for the running version. */
const spareBytes = 32 * 1024 * 1024

/** Marks states as holding writes of `version` that no other state has. A marked state is exported for the operator instead of being deleted. */
export function markUnique(meta: StateMeta, spaces: readonly string[], version: number): StateMeta {
  return { ...meta, unique: { ...Object.fromEntries(spaces.map(space => [space, version])), ...meta.unique } }
}

/** Removes the mark that protects a state from deletion, once its writes are safe elsewhere. */
export function unmarkUnique({ unique = {}, ...meta }: StateMeta, space: string | undefined): StateMeta {
  const others = Object.entries(unique).filter(([each]) => each !== space)
  return others.length === 0 ? meta : { ...meta, unique: Object.fromEntries(others) }
}

/** Lists the states that are no longer in use but hold writes that no other state has. Each comes with the version that wrote it. */
export function dueToSetAside({ unique = {}, ...meta }: StateMeta): Array<[space: string, version: number]> {
  const used = spacesOf(meta)
  return Object.entries(unique).filter(([space]) => !used.has(space))
}

/** Returns the path to which a state is exported for the operator, and creates its parent folder `aside`. */
export async function makeAsidePath(directory: string, space: string, version: number): Promise<string> {
  // Validate the name, because `version` and `space` come from the `meta` record, which the author's code in a host could have forged.
  const name = `version-${version}.${space}`
  invariant(asideName.test(name), 'the name of a state that is set aside stays in its folder')
  await noLinks.makeFolder(join(directory, folder))
  await syncPath(directory)
  return join(directory, folder, name)
}

/**
 * Writes the entries of a state to a JSON Lines file in the folder `aside`. Does nothing if the state is empty. It is idempotent.
 * @throws InstarError DiskFull
 */
export async function setAside(place: Place, space: string, version: number, signal: AbortSignal): Promise<void> {
  const { db, directory } = place
  const { lower, upper } = prefixRange(prefixOf(space))
  if ((await db.keys({ gte: toBytes(lower), lt: toBytes(upper), limit: 1 }).all()).length === 0) return
  const path = await makeAsidePath(directory, space, version)
  const unfinished = `${path}.jsonl${partial}`
  await noLinks.remove(unfinished)
  const file = await noLinks.at(unfinished, name => open(name, 'wx', 0o600))
  await closing(file, () => writeEntries(place, space, file, signal))
  await noLinks.rename(unfinished, `${path}.jsonl`)
  await syncPath(dirname(path))
}

/** Lists the data of undone versions that is kept in the folder `aside` of a directory. It works without a running host. */
export function listSetAside(directory: string): SetAside[] {
  const aside = join(directory, folder)
  return noLinks.list(aside).flatMap(name => {
    const version = asideName.exec(name)?.[1]
    const path = join(aside, name.replace(partial, ''))
    return version === undefined ? [] : { version: Number(version), path, isComplete: !name.endsWith(partial) }
  })
}

async function writeEntries({ db, directory }: Place, space: string, file: FileHandle, signal: AbortSignal) {
  const pace = new Pace({ signal })
  try {
    await writeSynced(file, async () => {
      for await (const part of partsOf(storedEntries(db, prefixRange(prefixOf(space))))) {
        signal.throwIfAborted()
        const begunMs = performance.now()
        const lines = part
          .map(([key, value]) => ({ ...field('key', toBytes(withinSpace(key))), ...field('value', value) }))
          .map(entry => `${JSON.stringify(entry)}\n`)
          .join('')
        await pace.rest(performance.now() - begunMs)
        if ((await freeBytes(directory)) < lines.length + spareBytes)
          throw new InstarError('DiskFull', `The disk that holds ${directory} has no room for the data to set aside.`)
        await file.appendFile(lines)
      }
    })
  } catch (error) {
    // Free the disk space, but keep the empty file, so that the peer's status shows that this export is still pending.
    await file.truncate()
    throw error
  }
}

function field(name: string, bytes: Buffer): Record<string, string> {
  return isUtf8(bytes) ? { [name]: bytes.toString() } : { [`${name}Base64`]: bytes.toString('base64') }
}
