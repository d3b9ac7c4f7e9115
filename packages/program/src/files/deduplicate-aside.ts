// A snapshot shares no file with set-aside data (R26). So each further rollback sets a whole copy of the data aside, and retries of an
// upgrade could fill the disk (R24). To prevent that, the set-aside folders share their identical files with each other through hard links.

import { linkSync, lstatSync, renameSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { fileHelper, symlinkSafeFs } from '@instar/disk'
import { snapshotStoreOf } from '@instar/driver/files'
import { latin1PathToBuffer, scanDirectoryOnce, toLatin1Path, type ScannedEntry } from './scan-directory.js'
import { listSetAsideFolders, SnapshotBase } from './snapshot-base.js'

/** The pairs of folders that this process has compared. */
const comparedPairs = new Set<string>()

/** Replaces identical files in the set-aside folders with hard links. Ends early when `signal` aborts. */
export async function deduplicateSetAsideFiles(directory: string, signal: AbortSignal): Promise<void> {
  const folders = listSetAsideFolders(directory).filter(each => basename(dirname(each)) === 'aside')
  if (folders.length < 2) return
  if (fileHelper) return fileHelper.call('deduplicateSetAsideFiles', directory, signal)
  folders.sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
  for (const [i, later] of folders.entries()) {
    const earlier = folders[i - 1]
    if (earlier === undefined || comparedPairs.has(earlier + later)) continue
    await linkEqualFiles(directory, earlier, later, signal).then(() => comparedPairs.add(earlier + later), ignoreError)
  }
}

async function linkEqualFiles(directory: string, earlier: string, later: string, signal: AbortSignal): Promise<void> {
  const [base, from] = [new SnapshotBase(directory, earlier), toLatin1Path(later)]
  const [temporary, rest] = [join(snapshotStoreOf(directory), 'link'), () => nextTurn(undefined, { signal })]
  // The inodes that have been linked so far. Two separate files of one folder must never become hard links to the same inode.
  const linked = new Set<number>()
  const maybeLink = async (entry: ScannedEntry): Promise<void> => {
    const [one, other] = [latin1PathToBuffer(base.path + entry.path), latin1PathToBuffer(from + entry.path)]
    const kept = lstatSync(one)
    const [stays, goes, { ino }, before] =
      entry.stats.nlink === 1 ? [one, other, kept, entry.stats] : [other, one, entry.stats, kept]
    if (before.nlink > 1 || linked.has(ino) || !(await base.equals(entry, other, kept, rest))) return
    await symlinkSafeFs.remove(temporary)
    if (lstatSync(one).ctimeMs !== kept.ctimeMs || lstatSync(other).ctimeMs !== entry.stats.ctimeMs) return
    symlinkSafeFs.at(temporary, name => {
      symlinkSafeFs.at(stays, existing => linkSync(existing, name))
      symlinkSafeFs.at(goes, target => renameSync(name, target))
    })
    linked.add(ino)
  }
  const entries = await scanDirectoryOnce(later, rest, { onError: () => signal.throwIfAborted() })
  for (const entry of entries.values()) await maybeLink(entry).catch(ignoreError).then(rest)
  await symlinkSafeFs.remove(temporary)
}

/** Ignores an error, such as a file that is missing on one side, or a write-protected folder. A skipped file only costs disk space. */
function ignoreError(): undefined {
  return undefined
}
