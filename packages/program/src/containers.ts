import { existsSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { foldersOf, hasContainers, InstarError, messageOf, processesOf, type ProgramPlan } from '@instar/core'
import { fileHelper, isInside, noLinks, onDisk, type DataPaths } from '@instar/disk'
import { userOf } from '@instar/sandbox'
import pLimit from 'p-limit'
import { useFileHelper } from './file-helper.js'
import { dataFolderOf } from './files/binding.js'
import { moveStoreOut } from './files/data-folder.js'
import type { FolderVolumes } from './files/folder-volumes.js'
import { accessOf, fillVolume, makeOwnedLayer } from './files/image-files.js'
import { applyOwnersList, giveFiles } from './files/owners.js'

/** A program on the real data, or on a rehearsal's copy. */
interface Job {
  readonly program: ProgramPlan
  readonly stateDirectory: string
  readonly copyOf?: string
  readonly overlays?: ReadonlyMap<string, unknown> | undefined
  readonly volumes?: FolderVolumes | undefined
  readonly folderOf: (bundle: string) => Promise<string>
  readonly signal: AbortSignal
}

/** Gives the files of one peer the owners that its containers expect. */
export class ContainerFiles {
  readonly #paths: DataPaths
  readonly #inTurn = pLimit(1)

  constructor(paths: DataPaths) {
    this.#paths = paths
  }

  /** Whether the peer may have files of a container's users. */
  get mayExist(): boolean {
    return existsSync(this.#paths.images) || existsSync(this.#paths.owners)
  }

  /** Lets this process reach such files. Never rejects, because the start of a container reports what the machine lacks. */
  async open(): Promise<void> {
    if (this.mayExist) await useFileHelper().catch(() => undefined)
  }

  /** Does the slow work for these programs, while another one may run. @throws InstarError ProcessNotStarted, DiskFull */
  async prepare(programs: readonly ProgramPlan[], folderOf: Job['folderOf']): Promise<void> {
    const { images, owners } = this.#paths
    const processes = programs.filter(hasContainers).flatMap(each => processesOf(each))
    if (processes.length === 0 && !existsSync(owners)) return
    await useFileHelper().catch((cause: unknown) => {
      throw new InstarError('ProcessNotStarted', `The data belongs to containers, but ${messageOf(cause)}.`, { cause })
    })
    await onDisk(images, () => noLinks.makeFolder(images).then(() => applyOwnersList(this.#paths)))
    for (const { bundle } of processes) await this.layerOf(bundle, await folderOf(bundle))
  }

  /** Returns the layer with those files of an image that do not belong to root. */
  async layerOf(bundle: string, image: string): Promise<string> {
    const layer = join(this.#paths.images, bundle)
    if (!existsSync(layer)) await this.#inTurn(() => onDisk(layer, () => makeOwnedLayer(image, layer)))
    return layer
  }

  /** Deletes the layers of deleted bundles. */
  async tidy(): Promise<void> {
    const { images, bundles } = this.#paths
    for (const name of noLinks.list(images).filter(each => !existsSync(join(bundles, each))))
      await this.#inTurn(async () => {
        // A partly deleted layer must not look complete.
        const doomed = join(images, name.replace(/^\w+$/, '$&.old'))
        if (!name.includes('.')) await noLinks.rename(join(images, name), doomed)
        await noLinks.remove(doomed)
      })
  }

  /** Prepares the volumes for the commands of a program. Call it after the snapshot, and before any command runs. */
  async enter(job: Job): Promise<void> {
    const { program, stateDirectory, volumes, signal } = job
    if (!hasContainers(program)) return this.#giveBack(job)
    for (const directory of [stateDirectory, ...foldersOf(program).flatMap(name => volumes?.directoryOf(name) ?? [])])
      await moveStoreOut(directory, signal)
    for (const volume of await mountedVolumesOf(job, this.#paths)) await fillVolume(volume)
  }

  /** Gives the volumes of a release without containers to the users who will write them. Until now, one user has owned all files. */
  async setOwners(job: Job): Promise<void> {
    for (const volume of await mountedVolumesOf(job, this.#paths)) {
      const { uid, gid } = userOf(volume.process, await realpath(volume.image))
      if (!volume.isReadOnly) await giveFiles(volume.folder, accessOf(volume).owner ?? [uid, gid], 0)
    }
  }

  /** A release without containers can use only the files of the peer's user. Root's own programs can use all files. */
  async #giveBack(job: Job): Promise<void> {
    if (!this.mayExist || (fileHelper === undefined && (job.program.image === undefined || process.geteuid?.() !== 0)))
      return
    const mounted = await mountedVolumesOf(job, this.#paths)
    for (const folder of foldersOfJob(job).values())
      if (job.program.image === undefined || mounted.some(each => each.folder === folder && !each.isReadOnly))
        await giveFiles(folder, [0, 0])
  }
}

/** Returns the folders that a job may change, by the names of their volumes. */
function foldersOfJob({ program, stateDirectory, copyOf, volumes, overlays }: Job): Map<string, string> {
  const folders = new Map([['data', dataFolderOf(stateDirectory)]])
  for (const { name, path, copy } of volumes?.mountsOf(program) ?? [])
    if (copyOf === undefined || copy !== undefined) folders.set(name, copy ?? path)
  for (const name of overlays?.keys() ?? []) folders.delete(name)
  return folders
}

/** Of several mounts of a volume, those come first whose image has files or an owner there. */
async function mountedVolumesOf(job: Job, { root, images }: DataPaths) {
  const folders = foldersOfJob(job)
  const mounted = []
  for (const process of processesOf(job.program)) {
    const { mounts = {}, uid = 0, gid = 0, container } = process.image ?? {}
    const [image, user] = [await job.folderOf(process.bundle), uid === 0 ? undefined : ([uid, gid] as const)]
    for (const [path, { volume = '', readOnly: isReadOnly = false }] of Object.entries(mounts)) {
      const [folder, fills] = [folders.get(volume), container?.fills?.includes(path) === true]
      if (folder === undefined) continue
      const rank = Number(fills) + Number(existsSync(join(images, process.bundle, path)))
      mounted.push({ rank, isBound: !isInside(root, folder), process, folder, image, path, user, isReadOnly, fills })
    }
  }
  return mounted.sort((a, b) => b.rank - a.rank)
}
