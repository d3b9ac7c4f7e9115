// Finds lost files. A file is missing if no folder has gained its content, and no new file has taken its place.

import type { DataLoss } from './data-count.js'
import { isInGap, type DataInventory, type FileDigest, type InventoryGap } from './inventory.js'
import { sumRows } from './table-pairs.js'
import { backupPath, nameSuggestsTemporaryData } from './temporary-data.js'

/** The files of one folder before the migration. */
interface Folder {
  readonly path: string
  readonly files: number
  /** The files that have left the folder. Undefined stands for a file without a digest. */
  left: Array<FileDigest | undefined>
  missing: number
  /** The number of files in whose place another folder has gained files with other content. */
  replaced: number
  replacedBy?: string
}

interface Arrival {
  readonly path: string
  readonly digest: FileDigest | undefined
  isTaken?: true
}

/**
 * If more than this many subfolders lose files, the loss is reported under the name of their parent folder. The subfolders' own names are
 * often hashes, which differ between peers.
 */
const subfoldersMax = 3

/** Lists the folders that have lost files. */
export function findLostFiles(
  before: DataInventory,
  after: DataInventory,
  gaps: readonly InventoryGap[],
  isDeclared: (path: string) => boolean
): DataLoss[] {
  const folders = followFiles(before, after, gaps)
  // Judge declared and temporary folders apart from the others, so that their files neither cause nor hide a loss in another folder.
  const { lasting, declared, temporary } = Object.groupBy(folders, ({ path }) =>
    nameSuggestsTemporaryData(path) ? 'temporary' : isDeclared(path) ? 'declared' : 'lasting'
  )
  const replaced = folders
    .filter(each => each.replaced > 0 && !nameSuggestsTemporaryData(each.path))
    .map(({ path: name, files, replaced, replacedBy = '' }): DataLoss => {
      return { kind: 'files', name, before: files, after: files - replaced, replacedBy: [replacedBy] }
    })
  const ofTemporary = describeFolders(temporary ?? []).map(each => ({ ...each, isTemporary: true }))
  return [...describeFolders(lasting ?? []), ...describeFolders(declared ?? []), ...ofTemporary, ...replaced]
}

/** Returns the old folders, each with the number of its files that have arrived nowhere. */
function followFiles(before: DataInventory, after: DataInventory, gaps: readonly InventoryGap[]): Folder[] {
  const listPaths = ({ folders }: DataInventory): string[] => [...folders.keys()].filter(path => !isInGap(path, gaps))
  const paths = listPaths(before)
  if (paths.every(path => (before.folders.get(path) ?? 0) <= (after.folders.get(path) ?? 0))) return []
  const folders = paths.map((path): Folder => {
    const [files, left] = [before.folders.get(path) ?? 0, subtractFiles(before, after, path)]
    // The control has lowered the number of files, but does not say which ones have expired.
    const expired = left[0] === undefined ? 0 : Math.max(0, (before.digests?.get(path)?.length ?? 0) - files)
    return { path, files, left, missing: Math.max(0, left.length - expired), replaced: 0 }
  })
  const changed = folders.filter(each => each.missing > 0)
  const arrivals = listPaths(after).flatMap(path =>
    subtractFiles(after, before, path).map(digest => ({ path, digest }))
  )
  matchFiles(changed, arrivals, ({ digest }) => digest?.[2], false)
  matchFiles(changed, arrivals, ({ path }) => path, false)
  matchFiles(changed, arrivals, ({ digest }) => digest?.[1], true)
  // The folders of a series differ only in names with digits, such as versions.
  matchFiles(changed, arrivals, ({ path }) => path.replace(/[^/]*\d[^/]*/g, '*'), true)
  matchImports(changed, before, after)
  // Without a digest on one side, only the number of files can show a move.
  matchFiles(
    changed,
    arrivals.filter(each => each.digest === undefined),
    () => 0,
    false
  )
  matchFiles(
    changed.filter(each => each.left.includes(undefined)),
    arrivals,
    () => 0,
    false
  )
  return folders
}

/**
 * Explains missing files with a new SQLite database that has a row for each of them. It must lie in their folder, or have the name of that
 * folder, as `data/notes.db` has for `data/notes`.
 */
function matchImports(folders: readonly Folder[], before: DataInventory, after: DataInventory): void {
  const known = new Set(before.databases.map(each => each.name))
  const byPath = new Map(folders.map(each => [each.path, each]))
  for (const { name, tables } of after.databases.filter(each => !known.has(each.name) && !backupPath.test(each.name)))
    for (const folder of [toParentPath(name), name.replace(/\.[^./]*$/, '')].flatMap(path => byPath.get(path) ?? [])) {
      if (folder.missing === 0 || folder.missing > sumRows(tables)) continue
      folder.replaced += folder.missing
      folder.replacedBy = name
      folder.missing = 0
    }
}

/** Lists the files that a folder has in one inventory, but not with the same name and content in the other. */
function subtractFiles(one: DataInventory, other: DataInventory, path: string): Array<FileDigest | undefined> {
  const [files, otherFiles] = [one.folders.get(path) ?? 0, other.folders.get(path) ?? 0]
  const [digests, otherDigests] = [one.digests?.get(path), otherFiles === 0 ? [] : other.digests?.get(path)]
  const listUnknown = (length: number): undefined[] => Array.from({ length }, () => undefined)
  if (digests === undefined || otherDigests === undefined) return listUnknown(files - otherFiles)
  const contents = new Map(otherDigests.map(([name, , content]) => [name, content]))
  const known = digests.filter(([name, , content]) => contents.get(name) !== content)
  return [...known, ...listUnknown(files - digests.length - Math.max(0, otherFiles - otherDigests.length))]
}

/** Explains missing files with the arrivals that have the same key. Each arrival explains one file. */
function matchFiles(
  folders: readonly Folder[],
  arrivals: readonly Arrival[],
  toKey: (file: Arrival) => number | string | undefined,
  isReplacement: boolean
): void {
  const byKey = Map.groupBy(
    arrivals.filter(each => each.isTaken !== true && toKey(each) !== undefined),
    toKey
  )
  for (const folder of folders)
    folder.left = folder.left.filter(digest => {
      const arrival = folder.missing > 0 ? byKey.get(toKey({ path: folder.path, digest }))?.pop() : undefined
      if (arrival === undefined) return true
      arrival.isTaken = true
      folder.missing--
      if (isReplacement && digest !== undefined)
        [folder.replaced, folder.replacedBy] = [folder.replaced + 1, arrival.path]
      return false
    })
}

/** Reports each loss for the deepest folders that explain it. A folder's count includes its subfolders. */
function describeFolders(folders: readonly Folder[]): DataLoss[] {
  if (folders.every(each => each.missing === 0)) return []
  const [files, missing] = [sumSubfolders(folders, 'files'), sumSubfolders(folders, 'missing')]
  const children = Map.groupBy(files.keys(), path => (path === '.' ? '' : toParentPath(path)))
  const searchBelow = (parent: string): DataLoss[] =>
    (children.get(parent) ?? []).flatMap((name): DataLoss[] => {
      const [before = 0, lost = 0] = [files.get(name), missing.get(name)]
      if (lost === 0) return []
      const inner = searchBelow(name)
      if (inner.length > subfoldersMax) return [{ kind: 'files', name, before, after: before - lost }]
      const rest = before - sum(inner.map(each => each.before))
      const restLost = lost - sum(inner.map(each => each.before - each.after))
      return restLost === 0 ? inner : [{ kind: 'files', name, before: rest, after: rest - restLost }, ...inner]
    })
  return searchBelow('.')
}

/** Sums a number over each folder and its subfolders. */
function sumSubfolders(folders: readonly Folder[], field: 'files' | 'missing'): Map<string, number> {
  const totals = new Map<string, number>()
  for (const folder of folders)
    for (let [path, child] = [folder.path, '']; path !== child; [path, child] = [toParentPath(path), path])
      totals.set(path, (totals.get(path) ?? 0) + folder[field])
  return totals
}

function toParentPath(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/'))) || '.'
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0)
}
