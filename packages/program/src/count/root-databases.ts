// Finds the databases that a container has written outside its volumes. The next image would not see them, because it starts with an empty
// root file system (files/roots.ts).

import { createHash } from 'node:crypto'
import { createReadStream, lstatSync } from 'node:fs'
import { nameSuggestsTemporaryData } from '@instar/formats'
import { fileHelper } from '@instar/disk'
import { resolvePathInRoot } from '@instar/sandbox'
import { listFilesWrittenToRootVolume } from '../files/roots.js'
import { isSqliteFile } from './database-files.js'

/** A database file in a container's root file system, identified by its path there. */
export interface RootDatabase {
  readonly path: string
  /** The size, including the write-ahead log of SQLite. */
  readonly bytes: number
  readonly isSqlite: boolean
}

/**
 * Matches the paths of database files. It excludes /etc, where such files are lookup tables that a start script compiles, such as the mail
 * aliases.
 */
const databasePathPattern =
  /^(?!\/etc\/).*(\.(db|db3|sqlite3?|duckdb|mdb|bolt)|\/(pg_control|ibdata1|WiredTiger\.wt))$/i

/** Package managers, mail servers and other tools of the system rebuild these databases. */
const systemDatabasePaths = [
  /^\/var\/(lib|spool)\/(apt|dpkg|rpm|dnf|yum|PackageKit|command-not-found|[mp]locate|misc|sss|postfix|exim4?|fail2ban)\//,
  /^\/usr\/lib\/sysimage\//,
  /\/(\.npm|\.pki|\.mozilla|nssdb|\.config\/(chromium|google-chrome|libreoffice))\//,
  /\/(aliases|cert[89]|key[34]|secmod|Thumbs)\.db$/
]

/** Lists the databases in a copy of a container's root file system that differ from the image's files. No program may be running on that copy. */
export async function findRootDatabases(root: string, findImage: () => Promise<string>): Promise<RootDatabase[]> {
  if (fileHelper) return fileHelper.call('findRootDatabases', root, findImage)
  const [files, found] = [await listFilesWrittenToRootVolume(root), new Array<RootDatabase>()]
  let image: string | undefined
  for (const { path, bytes } of files) {
    if (nameSuggestsTemporaryData(path) || systemDatabasePaths.some(each => each.test(path))) continue
    const isSqlite = isSqliteFile(root + path, bytes)
    if (!isSqlite && !databasePathPattern.test(path)) continue
    const logBytes = files.find(each => each.path === `${path}-wal`)?.bytes ?? 0
    image ??= await findImage()
    // Compare the contents, because overlayfs also copies a file into its writable layer if only the file's owner or time has changed.
    if (logBytes > 0 || !(await hasSameContent(root + path, bytes, image + resolvePathInRoot(image, path))))
      found.push({ path, bytes: bytes + logBytes, isSqlite })
  }
  return found
}

async function hasSameContent(file: string, bytes: number, original: string): Promise<boolean> {
  const stats = lstatSync(original, { throwIfNoEntry: false })
  return stats?.isFile() === true && stats.size === bytes && (await hashFile(file)) === (await hashFile(original))
}

async function hashFile(path: string): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of createReadStream(path)) hash.update(chunk as Buffer)
  return hash.digest('hex')
}
