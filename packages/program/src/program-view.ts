import { realpath } from 'node:fs/promises'
import { lstatSync } from 'node:fs'
import { join } from 'node:path'
import { invariant, releasePath, type ProcessPlan, type ProgramPlan } from '@instar/core'
import { dataFolderOf, snapshotsName } from './files/binding.js'
import type { FolderVolumes, VolumeMount } from './files/folder-volumes.js'
import type { Launcher, Reach } from '@instar/sandbox'

const previousPath = '/instar/previous'

interface Place {
  readonly launcher: Pick<Launcher, 'sandbox'>
  readonly program: ProgramPlan
  readonly process: ProcessPlan
  readonly folderOf: (bundle: string) => Promise<string>
  readonly stateDirectory: string
  readonly copyOf?: string
  readonly volumes?: FolderVolumes | undefined
}

/** The folders of a program's command, at the paths under which the command sees them. */
interface ProgramView {
  readonly cwd: string
  readonly data: string
  readonly folders: readonly VolumeMount[]
  readonly previous: string | undefined
  readonly reach: Reach
}

/**
 * Returns the folders of one command. A rehearsal sees its copy at the path of the real data.
 *
 * @param more what the command needs besides its release and its data
 */
export async function viewOfProgram(place: Place, isMigration: boolean, more: Reach): Promise<ProgramView> {
  const { launcher, program, folderOf, stateDirectory, copyOf } = place
  const release = await folderOf(place.process.bundle)
  const previous = isMigration && program.previous !== undefined ? await folderOf(program.previous) : undefined
  const data = dataFolderOf(copyOf ?? stateDirectory)
  const folders = place.volumes?.mountsOf(program) ?? []
  if (launcher.sandbox === undefined) {
    invariant(copyOf === undefined, 'a program is rehearsed only in a sandbox')
    return { cwd: release, data, folders, previous, reach: {} }
  }
  const read = [{ from: await realpath(release), to: releasePath }, ...(more.read ?? [])]
  if (previous !== undefined) read.push({ from: await realpath(previous), to: previousPath })
  const write = [{ from: dataFolderOf(stateDirectory), to: data }, ...(more.write ?? [])]
  for (const { path, copy } of folders) {
    // A kept folder has no copy, so a rehearsal may only read it.
    const mounts = copyOf !== undefined && copy === undefined ? read : write
    mounts.push({ from: copy ?? path, to: path })
  }
  const snapshots = [data, ...folders.map(each => each.path)]
    .map(folder => join(folder, snapshotsName))
    .filter(path => lstatSync(path, { throwIfNoEntry: false })?.isDirectory())
  const reach = { ...more, read, write, hide: [...snapshots, ...(more.hide ?? [])], isRehearsal: copyOf !== undefined }
  return { cwd: releasePath, data, folders, previous: previous && previousPath, reach }
}
