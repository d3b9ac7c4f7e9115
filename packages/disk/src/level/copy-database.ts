import { copyFile, link, mkdir, readdir, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { ignoreMissingFile, InstarError } from '@instar/formats'
import { withPinnedFileOrFolder } from '../symlink-safe-fs.js'
import { loadDatabaseFile, parseLevelManifest } from './manifest.js'
import { isNotedAsRepaired, noteAsRepaired } from './repair-note.js'

const attemptsMax = 20
const concurrentFilesMax = 32

/**
 * Copies a database into a folder, even while a process writes to it. The copy is crash-consistent: it looks as if that process had been
 * killed. Table files never change, so they are hard-linked, and copying a large database takes hardly longer than a small one. Does nothing
 * if there is no database.
 *
 * @throws InstarError DataDirectoryInUse if the list of tables changes during each attempt
 */
export async function copyDatabase(from: string, to: string): Promise<void> {
  const linked = new Set<string>()
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const manifest = await readManifestFile(from)
    if (manifest === undefined) return
    // Look at the note before copying the logs, because it must not reach the copy without the writes of the repair.
    const isRepaired = await isNotedAsRepaired(from, manifest.name)
    await mkdir(to, { recursive: true, mode: 0o700 })
    // Leave out a table that LevelDB is still writing. The copy would reuse its name, and so overwrite it through the link.
    const tables = parseLevelManifest(manifest.bytes)?.tables
    const isNeeded = (name: string): boolean =>
      name.endsWith('.log') || (isTable(name) && tables?.has(parseInt(name)) !== false)
    const needed = new Set((await listDatabaseFiles(from)).filter(isNeeded))
    for (const name of await listDatabaseFiles(to)) if (!linked.has(name) || !needed.has(name)) await rm(join(to, name))
    await forEachFile(
      [...needed].filter(name => !linked.has(name)),
      async name => {
        const [source, target] = [join(from, name), join(to, name)]
        const copy = async () => withPinnedFileOrFolder(source, file => copyFile(file, target))
        const canLink = isTable(name) && tables !== undefined
        // Ignoring a missing file is safe: LevelDB changes the manifest before it deletes a file, and a changed manifest causes a retry. If
        // linking fails, copy the file instead, because some file systems have no hard links.
        await (canLink ? link(source, target).catch(copy) : copy()).catch(ignoreMissingFile)
        if (canLink) linked.add(name)
      }
    )
    const now = await readManifestFile(from)
    if (now?.name !== manifest.name || now.bytes.length === 0 || !now.bytes.equals(manifest.bytes)) continue
    await writeFile(join(to, manifest.name), manifest.bytes)
    if (isRepaired) await noteAsRepaired(to, manifest.name)
    return writeFile(join(to, 'CURRENT'), `${manifest.name}\n`)
  }
  throw new InstarError('DataDirectoryInUse', `The database ${from} changes too fast to be copied: try again.`)
}

/**
 * Like {@link copyDatabase}, but for code that must not be able to change the original through a hard link. The links go into the folder
 * `tables`, which a sandbox can mount read-only. The database in `to` refers to them by symbolic links.
 */
export async function shareDatabase(from: string, to: string, tables: string): Promise<void> {
  for (const folder of [to, tables]) await rm(folder, { recursive: true, force: true })
  await copyDatabase(from, tables)
  await mkdir(to, { recursive: true, mode: 0o700 })
  await forEachFile(await listDatabaseFiles(tables), async name => {
    const [source, target] = [join(tables, name), join(to, name)]
    // The service can have planted a symbolic link under the name of a table. Only the sandboxed code follows it.
    await (isTable(name) ? symlink(source, target) : rename(source, target))
  })
}

/** Lists the files of a database. It omits `LOCK`, because opening and closing that file would release this process's lock on the database. */
async function listDatabaseFiles(directory: string): Promise<string[]> {
  return (await readdir(directory)).filter(name => /^(CURRENT|MANIFEST-\d+|\d+\.(log|ldb))$/.test(name))
}

function isTable(name: string): boolean {
  return name.endsWith('.ldb')
}

async function forEachFile(names: readonly string[], work: (name: string) => Promise<void>): Promise<void> {
  for (let at = 0; at < names.length; at += concurrentFilesMax)
    await Promise.all(names.slice(at, at + concurrentFilesMax).map(work))
}

/** Returns `undefined` if there is no database. The bytes are empty if another process has just opened it, and so replaced the manifest. */
async function readManifestFile(
  directory: string
): Promise<{ readonly name: string; readonly bytes: Buffer } | undefined> {
  const current = (await loadDatabaseFile(join(directory, 'CURRENT')).catch(ignoreMissingFile))?.toString()
  if (current === undefined) return undefined
  const name = basename(current.trim())
  return { name, bytes: (await loadDatabaseFile(join(directory, name)).catch(ignoreMissingFile)) ?? Buffer.alloc(0) }
}
