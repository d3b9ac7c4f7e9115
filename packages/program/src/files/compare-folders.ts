import { statSync, type PathLike } from 'node:fs'
import { open, opendir, readlink } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { useAndClose } from '@instar/formats'
import { fileHelper, symlinkSafeFs } from '@instar/disk'
import { latin1PathToBuffer, scanDirectoryOnce, toLatin1Path, type ScannedEntry } from './scan-directory.js'

const chunkBytes = 512 * 1024

/** Counts the paths at which two folders differ. No process may change them meanwhile. */
export async function countFolderDifferences(one: string, other: string, signal: AbortSignal): Promise<number> {
  if (fileHelper) return fileHelper.call('countFolderDifferences', one, other, signal)
  let count = 0
  const [a, b] = [await listPathKinds(one), await listPathKinds(other)]
  for (const path of new Set([...a.keys(), ...b.keys()])) {
    signal.throwIfAborted()
    const kind = a.get(path)
    if (kind === undefined || kind !== b.get(path) || !(await isSameEntry(kind, join(one, path), join(other, path))))
      count++
  }
  return count
}

/** Whether two folders certainly have the same entries, with the same contents, owners and modes. It follows no symbolic link, and never rejects. */
export async function hasSameFiles(
  one: string,
  other: string,
  signal: AbortSignal,
  reserved: readonly string[] = []
): Promise<boolean> {
  const rest = (): Promise<void> => nextTurn(undefined, { signal })
  const scan = (folder: string) => scanDirectoryOnce(folder, rest, { reserved })
  try {
    if (fileHelper) return await fileHelper.call('hasSameFiles', one, other, signal, reserved)
    const [left, right] = [await scan(one), await scan(other)]
    if (left.size !== right.size || [...left.values()].some(each => !hasSameMetadata(each, right.get(each.path))))
      return false
    for (const { path, stats, mark } of left.values()) {
      // Equal marks mean that both folders share this file through a hard link, so its content needs no comparison.
      if (!stats.isFile() || mark === right.get(path)?.mark) continue
      const [a, b] = [latin1PathToBuffer(toLatin1Path(one) + path), latin1PathToBuffer(toLatin1Path(other) + path)]
      if (!(await symlinkSafeFs.on(a, first => symlinkSafeFs.on(b, second => hasSameContent(first, second, rest)))))
        return false
    }
    return true
  } catch {
    // After an error, report a difference, so that the caller keeps both folders.
    return false
  }
}

function hasSameMetadata({ stats, mark }: ScannedEntry, other: ScannedEntry | undefined): boolean {
  if (!stats.isFile()) return mark === other?.mark
  return (['mode', 'size', 'uid', 'gid'] as const).every(field => stats[field] === other?.stats[field])
}

type Kind = 'file' | 'folder' | 'link' | 'special'

async function listPathKinds(
  root: string,
  folder = '',
  found = new Map<string, Kind>()
): Promise<ReadonlyMap<string, Kind>> {
  for await (const each of await opendir(join(root, folder))) {
    const path = join(folder, each.name)
    found.set(path, each.isDirectory() ? 'folder' : each.isSymbolicLink() ? 'link' : each.isFile() ? 'file' : 'special')
    if (each.isDirectory()) await listPathKinds(root, path, found)
  }
  return found
}

async function isSameEntry(kind: Kind, one: string, other: string): Promise<boolean> {
  // Opening a pipe would block for ever.
  if (kind === 'folder' || kind === 'special') return true
  if (kind === 'link') return (await readlink(one)) === (await readlink(other))
  return hasSameContent(one, other)
}

/** Whether two files have the same content. @param rest runs between two chunks */
export async function hasSameContent(one: PathLike, other: PathLike, rest?: () => Promise<void>): Promise<boolean> {
  const { size } = statSync(one)
  if (size !== statSync(other).size) return false
  const length = Math.min(chunkBytes, size + 1)
  return useAndClose(await open(one, 'r'), async a =>
    useAndClose(await open(other, 'r'), async b => {
      const [left, right] = [Buffer.alloc(length), Buffer.alloc(length)]
      for (let at = 0; ;) {
        const { bytesRead } = await a.read(left, 0, length, at)
        await b.read(right, 0, length, at)
        if (!left.subarray(0, bytesRead).equals(right.subarray(0, bytesRead))) return false
        at += bytesRead
        if (at >= size || bytesRead === 0) return at === size
        await rest?.()
      }
    })
  )
}
