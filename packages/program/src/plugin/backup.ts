// Copies a program's data folder, volumes and databases into a backup, and puts them back.

import { existsSync } from 'node:fs'
import { mkdir, rename, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { PeerState } from '@instar/core'
import {
  classAtVersion,
  describeSnapshotCoverage,
  ignoreMissingFile,
  InstarError,
  listFolderVolumes,
  markVolumesExcludedFromCopies,
  omitUndefined,
  type Program
} from '@instar/formats'
import { syncPath, type DataPaths } from '@instar/disk'
import type { BackedUpFiles, BackedUpFolder, DriverContext, FileReplacement, ServiceBackup } from '@instar/driver'
import { bindingFileOf, findFolderBinding } from '@instar/driver/files'
import type { ContainerFileOwnership } from '../files/containers.js'
import { DirectoryCopy } from '../files/copy-directory.js'
import { FolderVolumes } from '../files/folder-volumes.js'
import { recordAndResetFileOwners } from '../files/owners.js'
import {
  assertStateReplaceable,
  beginStateBackup,
  emptyAdoptedFolder,
  restoreDataFolder
} from '../files/state-backup.js'
import type { ProgramDriver } from '../program-driver.js'

interface ProgramBackupInit extends Pick<DriverContext, 'paths' | 'state' | 'config'> {
  readonly programs: Pick<ProgramDriver, 'backUpDatabases'>
  readonly volumes: Pick<FolderVolumes, 'roots'>
  readonly containers: Pick<ContainerFileOwnership, 'mayExist'>
}

const { signal: never } = new AbortController()

/** Copies most of a program's files while the program runs. @throws InstarError BadInput if the program is replicated */
export async function beginProgramBackup(
  init: ProgramBackupInit,
  to: DataPaths,
  signal: AbortSignal
): Promise<ServiceBackup> {
  const present = () => markVolumesExcludedFromCopies(runningProgram(init.state()), init.config())
  const program = present()
  assertNotReplicated(program)
  const finishState = await beginStateBackup(init.paths.state, to.state, signal)
  const roots = init.volumes.roots()
  const names = [...listFolderVolumes(program, 'rolled back'), ...roots]
  const finishVolumes = await beginVolumeBackups(names, init.paths, to, signal)
  return {
    async finish() {
      if (!isDeepStrictEqual([present()?.volumes, init.volumes.roots()], [program?.volumes, roots]))
        throw new InstarError('BadInput', 'A release has changed the volumes during the backup: try again.')
      const dataFolder = await finishState()
      const volumes = await finishVolumes()
      const databases = await init.programs.backUpDatabases(to.databases, signal)
      const coverage = program && describeSnapshotCoverage(program, databases ?? [])
      return omitUndefined({ dataFolder, volumes, databases, coverage })
    },
    async copyFolder(from, folder) {
      await new DirectoryCopy({ from, to: folder, signal }).catchUp()
    },
    async seal() {
      if (init.containers.mayExist) await recordAndResetFileOwners(to)
    }
  }
}

function runningProgram({ log, lineage, running }: Readonly<PeerState>): Program | undefined {
  return lineage && classAtVersion(log, lineage, running).upgrade.program
}

/** Begins to copy a program's volumes that are folders, by calling `beginStateBackup` for each. Returns a function that finishes the copies. */
async function beginVolumeBackups(names: readonly string[], from: DataPaths, to: DataPaths, signal: AbortSignal) {
  const begun = new Map<string, () => Promise<BackedUpFolder | undefined>>()
  for (const name of names)
    begun.set(name, await beginStateBackup(join(from.volumes, name), join(to.volumes, name), signal))
  return async (): Promise<BackedUpFolder[]> => {
    const folders = []
    for (const [volume, finish] of begun) {
      const folder = await finish()
      if (folder === undefined)
        throw new InstarError('BadInput', `The volume ${volume} is not ready: see \`instar status\`.`)
      folders.push({ ...folder, volume })
    }
    return folders
  }
}

function assertNotReplicated(program: Program | undefined): void {
  if (program?.replicated !== true) return
  throw new InstarError(
    'BadInput',
    "This peer runs a replicated program, and a restored member would forget its votes: use the program's own procedure, such as `etcdctl snapshot save`."
  )
}

/** Checks that a backup can replace the data folder and the volumes. @throws InstarError BadInput */
export async function assertFoldersReplaceable(paths: DataPaths, backup: BackedUpFiles): Promise<void> {
  await assertStateReplaceable(paths.state, backup.dataFolder)
  for (const each of backup.volumes ?? []) await assertStateReplaceable(resolveFolderPath(paths, each), each)
}

/** Moves the present data folder and volumes aside, and those of a backup into place. */
export async function replaceFolders(
  paths: DataPaths,
  { backup, unpacked, aside, version, replacePeerFiles }: FileReplacement
): Promise<void> {
  const { dataFolder, volumes = [] } = backup
  const folders = dataFolder === undefined ? volumes : [dataFolder, ...volumes]
  for (const each of folders) {
    await emptyAdoptedFolder(resolveFolderPath(paths, each), each, never)
    // If the folder is on another disk, its replaced files stay on that disk. So add a symbolic link to those files to `aside`, the folder
    // that holds the other replaced files.
    const store = findFolderBinding(resolveFolderPath(paths, each))?.store
    if (store !== undefined) await symlink(store, join(aside.root, `${each.volume ?? 'data'}.snapshots`))
  }
  for (const each of volumes) await replaceVolume(each, paths, unpacked, aside)
  // Volumes that are declared as `kept` are never copied, so the backup does not contain them. Their folders stay unchanged.
  await new FolderVolumes(paths, () => ({})).detachAll(version, { version: backup.version, space: dataFolder?.space })
  await replacePeerFiles()
  for (const each of folders) await restoreDataFolder(resolveFolderPath(paths, each), each, never)
}

async function replaceVolume(
  volume: BackedUpFolder,
  paths: DataPaths,
  unpacked: DataPaths,
  aside: DataPaths
): Promise<void> {
  const [present, old] = [resolveFolderPath(paths, volume), resolveFolderPath(aside, volume)]
  await mkdir(paths.volumes, { recursive: true, mode: 0o700 })
  if (existsSync(present)) {
    await mkdir(aside.volumes, { recursive: true, mode: 0o700 })
    await rename(bindingFileOf(present), bindingFileOf(old)).catch(ignoreMissingFile)
    await rename(present, old)
    await syncPath(aside.volumes)
  }
  await rename(resolveFolderPath(unpacked, volume), present)
  await syncPath(paths.volumes)
}

function resolveFolderPath({ state, volumes }: DataPaths, { volume }: BackedUpFolder): string {
  return volume === undefined ? state : join(volumes, volume)
}
