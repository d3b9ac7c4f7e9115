import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { listProgramProcesses, type ProgramPlan } from '@instar/formats'
import { isInsideFolder, type DataPaths } from '@instar/disk'
import { dataFolderOf } from '@instar/driver/files'
import type { FolderVolumes } from './folder-volumes.js'

/** A program, together with the folders and volumes on which it runs. */
export interface ProgramVolumeContext {
  readonly program: ProgramPlan
  readonly stateDirectory: string
  readonly outsideAccess: 'write' | 'read'
  readonly overlays?: ReadonlyMap<string, unknown> | undefined
  readonly volumes?: FolderVolumes | undefined
  readonly folderOf: (bundle: string) => Promise<string>
  readonly signal: AbortSignal
}

/** Returns the folders that a job may change, keyed by volume name. */
export function listFoldersWritableByJob({
  program,
  stateDirectory,
  outsideAccess,
  volumes,
  overlays
}: ProgramVolumeContext): Map<string, string> {
  const folders = new Map([['data', dataFolderOf(stateDirectory)]])
  for (const { name, path, copy } of volumes?.mountsOf(program) ?? [])
    if (outsideAccess === 'write' || copy !== undefined) folders.set(name, copy ?? path)
  for (const name of overlays?.keys() ?? []) folders.delete(name)
  return folders
}

/**
 * Lists the container mounts of the folders that a job may change, except mounts of subpaths. If a volume has several mounts, a mount comes
 * first if its image provides files or an owner at the mount's path.
 */
export async function listMountedVolumes(job: ProgramVolumeContext, { root, images }: DataPaths) {
  const folders = listFoldersWritableByJob(job)
  const mounted = []
  for (const process of listProgramProcesses(job.program)) {
    const { mounts = {}, uid = 0, gid = 0, container } = process.image ?? {}
    const [image, user] = [await job.folderOf(process.bundle), uid === 0 ? undefined : ([uid, gid] as const)]
    for (const [path, { volume = '', subpath, readOnly: isReadOnly = false }] of Object.entries(mounts)) {
      const [folder, fills] = [folders.get(volume), container?.fills?.includes(path) === true]
      if (folder === undefined || subpath !== undefined) continue
      const rank = Number(fills) + Number(existsSync(join(images, process.bundle, path)))
      const directory = (volume === 'data' ? undefined : job.volumes?.directoryOf(volume)) ?? job.stateDirectory
      const isBound = !isInsideFolder(root, folder)
      mounted.push({ rank, isBound, process, folder, directory, image, path, user, isReadOnly, fills })
    }
  }
  return mounted.sort((a, b) => b.rank - a.rank)
}
