import { copyFile, link, mkdir, readdir, rm } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { ignoreMissingFile, InstarError } from '@instar/core'
import { withPinnedFileOrFolder } from '../symlink-safe-fs.js'
import { loadDatabaseFile } from './manifest.js'

const attemptsMax = 20

/**
 * Copies a database into a folder, even while a process writes to it. The copy is crash-consistent: it looks as if that process had been
 * killed. Table files never change, so they are hard-linked, and copying a large database takes no longer than a small one. Does nothing if
 * there is no database.
 *
 * @throws InstarError DataDirectoryInUse if the list of tables changes during each attempt
 */
export async function copyDatabase(from: string, to: string): Promise<void> {
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const before = await readManifestState(from)
    if (before === undefined) return
    await mkdir(to, { recursive: true, mode: 0o700 })
    for (const name of await listDatabaseFiles(to)) await rm(join(to, name))
    for (const name of await listDatabaseFiles(from)) {
      const [source, target] = [join(from, name), join(to, name)]
      const copy = async () => withPinnedFileOrFolder(source, file => copyFile(file, target))
      // Ignoring a missing file is safe: LevelDB changes the manifest before it deletes a file, and a changed manifest causes a retry. If
      // linking fails, copy the file instead, because some file systems have no hard links.
      await (name.endsWith('.ldb') ? link(source, target).catch(copy) : copy()).catch(ignoreMissingFile)
    }
    if ((await readManifestState(from)) === before) return
  }
  throw new InstarError('DataDirectoryInUse', `The database ${from} changes too fast to be copied: try again.`)
}

/** Lists the files to copy. It omits `LOCK`, because opening and closing that file would release this process's lock on the database. */
async function listDatabaseFiles(directory: string): Promise<string[]> {
  return (await readdir(directory)).filter(name => /^(CURRENT|MANIFEST-\d+|\d+\.(log|ldb))$/.test(name))
}

async function readManifestState(directory: string): Promise<string | undefined> {
  const name = (await loadDatabaseFile(join(directory, 'CURRENT')).catch(ignoreMissingFile))?.toString()
  if (name === undefined) return undefined
  return name + (await loadDatabaseFile(join(directory, basename(name.trim())))).toString('latin1')
}
