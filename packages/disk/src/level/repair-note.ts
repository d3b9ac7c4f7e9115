// A note in the folder of a database says how far its repair has come (see repair.ts). LevelDB and Instar 0.6 ignore the file.
// The service can replace the note. It gains nothing by that, because it can change its own entries anyway.

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { syncPath } from '../durable-file.js'
import { removeDirectory, withPinnedFileOrFolder } from '../symlink-safe-fs.js'
import { loadDatabaseFile } from './manifest.js'

const noteFileName = 'REPAIR'

/** Returns the lines of the note. A missing or unreadable note has none, which only causes another scan. */
async function loadLines(directory: string): Promise<string[]> {
  return (await loadDatabaseFile(join(directory, noteFileName)).catch(() => '')).toString('latin1').split('\n')
}

async function storeLines(directory: string, lines: readonly string[]): Promise<void> {
  const path = join(directory, noteFileName)
  // Never write through a link that the service has planted.
  await removeDirectory(path)
  await writeFile(path, lines.map(line => `${line}\n`).join(''), { flag: 'wx', mode: 0o600 })
}

/**
 * Whether the database was repaired, and only code that cannot misplace keys has opened it since. LevelDB creates a new manifest whenever
 * it opens a database, so any other code outdates the note.
 */
export async function isNotedAsRepaired(directory: string, manifestName: string): Promise<boolean> {
  return (await loadLines(directory))[0] === `repaired ${manifestName}`
}

/** Notes that the database with this manifest has no misplaced keys. It never fails, because a lost note only causes another scan. */
export async function noteAsRepaired(directory: string, manifestName: string): Promise<void> {
  await storeLines(directory, [`repaired ${manifestName}`]).catch(() => undefined)
}

/** Notes durably which keys must be deleted again, unless the database receives an operation after the one with this number. */
export async function noteDeletions(directory: string, sequence: number, keys: readonly string[]): Promise<void> {
  const encoded = keys.map(key => Buffer.from(key, 'latin1').toString('hex'))
  await storeLines(directory, [`deleted at ${sequence}`, ...encoded])
  await withPinnedFileOrFolder(join(directory, noteFileName), syncPath)
  await syncPath(directory)
}

/** Returns the keys that {@link noteDeletions} has noted for this sequence number. */
export async function loadNotedDeletions(directory: string, sequence: number): Promise<string[]> {
  const [head, ...lines] = await loadLines(directory)
  // The text after the last line break is empty, or a key that a kill has cut short.
  return head === `deleted at ${sequence}`
    ? lines.slice(0, -1).map(line => Buffer.from(line, 'hex').toString('latin1'))
    : []
}
