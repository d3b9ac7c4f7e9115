// A snapshot shares no file with data that is set aside (R26). So each further rollback sets a whole copy aside, and retries could fill the
// disk (R24). To prevent that, the folders that are set aside share their identical files through hard links.

import { linkSync, lstatSync, renameSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { fileHelper, noLinks } from '@instar/disk'
import { storeOf } from './binding.js'
import { fromText, scanOnce, toBytes, type Entry } from './scan-directory.js'
import { listAside, SnapshotBase } from './snapshot-base.js'

/** The pairs of folders that this process has compared. */
const finished = new Set<string>()

/** Replaces identical files in the set-aside folders with hard links. Ends early when `signal` aborts. */
export async function deduplicateAside(directory: string, signal: AbortSignal): Promise<void> {
  const folders = listAside(directory).filter(each => basename(dirname(each)) === 'aside')
  if (folders.length < 2) return
  if (fileHelper) return fileHelper.call('deduplicateAside', directory, signal)
  folders.sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
  for (const [i, later] of folders.entries()) {
    const earlier = folders[i - 1]
    if (earlier === undefined || finished.has(earlier + later)) continue
    await linkEqualFiles(directory, earlier, later, signal).then(() => finished.add(earlier + later), skip)
  }
}

async function linkEqualFiles(directory: string, earlier: string, later: string, signal: AbortSignal): Promise<void> {
  const [base, from] = [new SnapshotBase(directory, earlier), fromText(later)]
  const [temporary, rest] = [join(storeOf(directory), 'link'), () => nextTurn(undefined, { signal })]
  // Never link two separate files of one folder to the same inode.
  const linked = new Set<number>()
  const maybeLink = async (entry: Entry): Promise<void> => {
    const [one, other] = [toBytes(base.path + entry.path), toBytes(from + entry.path)]
    const kept = lstatSync(one)
    const [stays, goes, { ino }, before] =
      entry.stats.nlink === 1 ? [one, other, kept, entry.stats] : [other, one, entry.stats, kept]
    if (before.nlink > 1 || linked.has(ino) || !(await base.equals(entry, other, kept, rest))) return
    await noLinks.remove(temporary)
    if (lstatSync(one).ctimeMs !== kept.ctimeMs || lstatSync(other).ctimeMs !== entry.stats.ctimeMs) return
    noLinks.at(temporary, name => {
      noLinks.at(stays, existing => linkSync(existing, name))
      noLinks.at(goes, target => renameSync(name, target))
    })
    linked.add(ino)
  }
  const entries = await scanOnce(later, rest, { onError: () => signal.throwIfAborted() })
  for (const entry of entries.values()) await maybeLink(entry).catch(skip).then(rest)
  await noLinks.remove(temporary)
}

/** Ignores an error, such as a file that is missing on one side, or a write-protected folder. A skipped file only costs disk space. */
function skip(): undefined {
  return undefined
}
