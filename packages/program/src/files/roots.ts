// A process with an image writes into a *root*: a hidden folder volume that is the writable overlay layer above the image's files.
// Snapshots, rollbacks, rehearsals and backups treat it like any volume. The root's name depends on the image, so a new image starts with
// an empty root, and the old root stays with the old state. The name also depends on the files that a compose file publishes with the
// image. Otherwise an earlier write to such a file could hide its new version.

import { execFile } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { lstatSync, type Stats } from 'node:fs'
import { readdir, rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import type { ProcessPlan } from '@instar/formats'
import { fileHelper, symlinkSafeFs } from '@instar/disk'
import type { ProcessImageFields, ProgramImageFields } from '@instar/driver'

/**
 * Whether a volume is the root file system of an image. The name of such a volume begins with an underscore, while the name of a declared
 * volume begins with a letter.
 */
export function isImageRootVolume(name: string): boolean {
  return name.startsWith('_')
}

/**
 * Returns the name of the volume for a process's root file system, if the process has an image. A process that uses the main process's
 * files shares the main process's root file system.
 */
export function computeRootVolumeName(
  program: ProgramImageFields,
  { name, image, bundle = '' }: ProcessImageFields & Pick<ProcessPlan, 'name'>
): string | undefined {
  if (image === undefined) return undefined
  const owner = program.processes?.[name]?.image === undefined ? (program.name ?? 'main') : name
  const text = `${owner} ${image.digest} ${bundle}${image.container ? ' container' : ''}`
  const id = createHash('sha256').update(text).digest('hex').slice(0, 12)
  return `_${owner.replace(/\W/g, '_')}_${id}`
}

/** Whether two root file system volumes belong to processes with the same name. */
export function areRootVolumesOfSameProcess(root: string, other: string): boolean {
  return root.replace(/[^_]+$/, '') === other.replace(/[^_]+$/, '')
}

/** Lists the volume names of all root file systems of a program. */
export function listRootVolumeNames(program: ProgramImageFields = {}): string[] {
  const all = Object.entries({ ...program.processes, [program.name ?? 'main']: program })
  return all.flatMap(([name, process]) => computeRootVolumeName(program, { ...process, name }) ?? [])
}

/** Whether an entry is an overlay whiteout, which marks a file of the image as deleted. */
export function isWhiteout(stats: Stats): boolean {
  return stats.isCharacterDevice() && stats.rdev === 0
}

/** Creates an overlay whiteout with `mknod`, because Node has no function for it. This needs no privileges. */
export function makeWhiteout(path: Buffer): Promise<void> {
  return symlinkSafeFs.at(path, async entry => {
    // Create the whiteout under a temporary name, because its real name may not be valid in a command line.
    const [cwd, name] = [dirname(entry.toString()), `.whiteout${randomBytes(8).toString('hex')}`]
    await promisify(execFile)('mknod', [name, 'c', '0', '0'], { cwd }).catch((cause: unknown) => {
      const code = String(cause).includes('No space left') ? 'ENOSPC' : 'EPERM'
      throw Object.assign(new Error(String(cause), { cause }), { code, syscall: 'mknod', path: path.toString() })
    })
    await rename(join(cwd, name), entry)
  })
}

/** Matches folders for temporary files, caches and logs, which programs expect to lose. */
const transientPaths = /^(\/var)?\/(tmp|run|cache|log)$|\/(\.cache|__pycache__)$/
const entriesMax = 10_000

/** Lists the non-empty files that a program has written into a root file system, largest first. For a very large root, the list is incomplete. */
export async function listFilesWrittenToRootVolume(root: string): Promise<Array<{ path: string; bytes: number }>> {
  if (fileHelper) return fileHelper.call('listFilesWrittenToRootVolume', root)
  const files = []
  const paths = ['']
  for (const path of paths) {
    const found = lstatSync(root + path, { throwIfNoEntry: false })
    if (found?.isFile() === true && found.size > 0) files.push({ path, bytes: found.size })
    if (found?.isDirectory() !== true || transientPaths.test(path) || paths.length > entriesMax) continue
    for (const name of await readdir(root + path).catch(() => [])) paths.push(`${path}/${name}`)
  }
  return files.sort((a, b) => b.bytes - a.bytes)
}
