// Finds abandoned files. A release that looks for its settings in the wrong folder creates them again there, and leaves the old ones
// untouched. No file is missing, but the service has a new identity and looks newly installed.
//
// The counter takes a fingerprint of each file in the small folders near the top, where programs keep their keys and settings. The peer
// compares the fingerprints from before and after the migration.

import { createHash } from 'node:crypto'
import { closeSync, constants, fstatSync, openSync, readSync } from 'node:fs'
import {
  backupPath,
  isInGap,
  nameSuggestsTemporaryData,
  toOneLine,
  type DataInventory,
  type FileFingerprint,
  type Finding
} from '@instar/formats'

/** The limits that keep the fingerprints cheap. A tiny file, such as a version number, proves neither a copy nor a loss. */
export const fingerprintLimits = { files: 2000, filesPerFolder: 40, bytesMin: 16, bytesMax: 64 * 1024 }

/** Matches code, pages and media. Programs unpack such files for each version or plug-in. */
const assetName =
  /\.(html?|css|[cm]?js|ts|map|wasm|so|jar|class|pyc?|lua|md|svg|png|jpe?g|gif|webp|ico|woff2?|ttf|mp[34])$|^(package\.json|LICENSE|README)/i

/** Matches logs, locks and search indexes. They hold no settings, so a program may begin new ones elsewhere. */
const rebuiltName = /(?<![a-z])(logs?|locks?|index(es)?|indices)(?![a-z])/i

/**
 * Takes the fingerprints of those files of one folder that may hold settings, and subtracts their number from `budget`. Runs only in the
 * counter, because it reads the service's files. Returns undefined if the folder is left out.
 */
export function takeFingerprints(
  folder: string,
  files: ReadonlyArray<{ readonly name: string; readonly path: Buffer }>,
  budget: { filesLeft: number }
): FileFingerprint[] | undefined {
  if (files.length === 0 || files.length > fingerprintLimits.filesPerFolder || budget.filesLeft <= 0) return undefined
  if (nameSuggestsTemporaryData(folder) || rebuiltName.test(folder)) return undefined
  const selected = files.filter(({ name }) => !assetName.test(name) && !rebuiltName.test(name))
  budget.filesLeft -= Math.max(1, selected.length)
  return selected.flatMap(({ name, path }) => {
    try {
      return { name, ...readFingerprint(path) }
    } catch {
      // Leave out an unreadable file, because the other files of its folder can still be counted.
      return []
    }
  })
}

function readFingerprint(path: Buffer): Omit<FileFingerprint, 'name'> {
  const file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
  try {
    const { size, mtimeMs: modifiedMs } = fstatSync(file)
    if (size < fingerprintLimits.bytesMin) return { modifiedMs }
    const start = Buffer.alloc(Math.min(size, fingerprintLimits.bytesMax))
    readSync(file, start)
    return { modifiedMs, digest: createHash('sha256').update(`${size} `).update(start).digest('hex') }
  } finally {
    closeSync(file)
  }
}

interface Folder {
  readonly path: string
  readonly files: readonly FileFingerprint[]
}

/** Finds the folders whose files the new release has left untouched, and has created again in another folder with other content. */
export function findAbandonedFiles(before: DataInventory, after: DataInventory): Finding[] {
  const gaps = [...before.gaps, ...after.gaps]
  const listFolders = ({ fingerprints }: DataInventory): Folder[] =>
    [...(fingerprints ?? [])]
      .filter(([path]) => !isInGap(path, gaps) && !backupPath.test(path))
      .map(([path, files]) => ({ path, files: files.filter(it => !backupPath.test(it.name)) }))
  const oldFolders = listFolders(before)
  const findings = listFolders(after).flatMap(({ path, files }): Finding[] => {
    const existing = before.fingerprints?.get(path)
    if (existing === undefined && before.folders.get(path)) return []
    const created = files.filter(file => findFile(existing, file) === undefined)
    if (created.length < 2) return []
    const listNamesakes = (folder: Folder) => folder.files.filter(file => file.digest && findFile(created, file))
    // If several folders already have these names, the new folder is one more of a kind, such as a user's folder or the folder of one start.
    const [old, other] = oldFolders.filter(each => listNamesakes(each).length >= 2)
    if (old === undefined || other !== undefined || isSameKindOfFolder(old.path, path)) return []
    const namesakes = listNamesakes(old)
    const isAbandoned = (file: FileFingerprint): boolean => {
      const left = findFile(after.fingerprints?.get(old.path), file)
      const isUntouched = left?.digest === file.digest && left?.modifiedMs === file.modifiedMs
      return isUntouched && findFile(created, file)?.digest !== file.digest
    }
    if (2 * namesakes.length < old.files.filter(each => each.digest).length || !namesakes.every(isAbandoned)) return []
    const names = namesakes.map(each => shorten(each.name)).sort()
    const list = names.length > 3 ? `${names.slice(0, 3).join(', ')} and ${names.length - 3} more` : names.join(', ')
    const result = `${list} stay behind, and the new release creates them again in ${shorten(path)}`
    return [{ check: 'abandonedFiles', subject: shorten(old.path), result }]
  })
  return [...new Map(findings.map(each => [each.subject, each])).values()]
}

/**
 * Whether two folders belong to one series or collection. The paths of a series differ only in names with digits, such as versions, dates
 * and hashes. The parent of a collection has a plural name, such as `plugins`.
 */
function isSameKindOfFolder(one: string, other: string): boolean {
  const toPattern = (path: string): string =>
    path
      .split('/')
      .map((name, i, all) => (/\d/.test(name) || (i > 1 && all[i - 1]?.endsWith('s')) ? '*' : name))
      .join('/')
  return toPattern(one) === toPattern(other)
}

function findFile(files: Folder['files'] | undefined, { name }: FileFingerprint): FileFingerprint | undefined {
  return files?.find(each => each.name === name)
}

function shorten(name: string): string {
  return toOneLine(name).slice(0, 200)
}
