import { existsSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { foldersOf, hasContainers, InstarError, messageOf, processesOf, type ProgramPlan } from '@instar/core'
import { fileHelper, noLinks, onDisk, type DataPaths } from '@instar/disk'
import { userOf } from '@instar/sandbox'
import pLimit from 'p-limit'
import { useFileHelper } from '../helper/file-helper.js'
import { moveStoreOut } from './data-folder.js'
import { accessOf, fillVolume, makeOwnedLayer } from './image-files.js'
import { applyOwnersList, giveFiles } from './owners.js'
import { foldersOfJob, listMountedVolumes, type VolumesJob } from './mounted-volumes.js'

/** Gives the files of one peer the owners that its containers expect. */
export class ContainerFiles {
  readonly #paths: DataPaths
  readonly #inTurn = pLimit(1)

  constructor(paths: DataPaths) {
    this.#paths = paths
  }

  /** Whether the peer may have files that belong to a container's users. */
  get mayExist(): boolean {
    return existsSync(this.#paths.images) || existsSync(this.#paths.owners)
  }

  /**
   * Starts the helper process through which this process accesses the files of container users. Never rejects, because starting a container
   * later reports what the machine lacks.
   */
  async open(): Promise<void> {
    if (this.mayExist) await useFileHelper().catch(() => undefined)
  }

  /**
   * Does the slow preparation for these programs, such as building their image layers. Another program may be running meanwhile.
   * @throws InstarError ProcessNotStarted, DiskFull
   */
  async prepare(programs: readonly ProgramPlan[], folderOf: VolumesJob['folderOf']): Promise<void> {
    const { images, owners } = this.#paths
    const processes = programs.filter(hasContainers).flatMap(each => processesOf(each))
    if (processes.length === 0 && !existsSync(owners)) return
    await useFileHelper().catch((cause: unknown) => {
      throw new InstarError('ProcessNotStarted', `The data belongs to containers, but ${messageOf(cause)}.`, { cause })
    })
    await onDisk(images, () => noLinks.makeFolder(images).then(() => applyOwnersList(this.#paths)))
    for (const { bundle } of processes) await this.layerOf(bundle, await folderOf(bundle))
  }

  /** Returns the overlay layer with those files of an image that do not belong to root. Creates it if it is missing. */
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
        // Rename the layer first, so that a partly deleted layer never looks complete.
        const doomed = join(images, name.replace(/^\w+$/, '$&.old'))
        if (!name.includes('.')) await noLinks.rename(join(images, name), doomed)
        await noLinks.remove(doomed)
      })
  }

  /** Prepares the volumes for the commands of a program. Call it after the snapshot, and before any command runs. */
  async enter(job: VolumesJob): Promise<void> {
    const { program, stateDirectory, volumes, signal } = job
    if (!hasContainers(program)) return this.#giveBack(job)
    for (const directory of [stateDirectory, ...foldersOf(program).flatMap(name => volumes?.directoryOf(name) ?? [])])
      await moveStoreOut(directory, signal)
    for (const volume of await listMountedVolumes(job, this.#paths)) await fillVolume(volume)
  }

  /**
   * Changes the owners of volumes that a release without containers has used, and in which one user owned all files. Each volume goes to
   * the container user who will write to it.
   */
  async setOwners(job: VolumesJob): Promise<void> {
    for (const volume of await listMountedVolumes(job, this.#paths)) {
      const { uid, gid } = userOf(volume.process, await realpath(volume.image))
      if (!volume.isReadOnly) await giveFiles(volume.folder, accessOf(volume).owner ?? [uid, gid], 0, !volume.isBound)
    }
  }

  /**
   * Returns the files to the peer's user, because a release without containers can use no others. A program that runs as root can use all
   * files anyway.
   */
  async #giveBack(job: VolumesJob): Promise<void> {
    if (!this.mayExist || (fileHelper === undefined && (job.program.image === undefined || process.geteuid?.() !== 0)))
      return
    const mounted = await listMountedVolumes(job, this.#paths)
    for (const folder of foldersOfJob(job).values())
      if (job.program.image === undefined || mounted.some(each => each.folder === folder && !each.isReadOnly))
        await giveFiles(folder, [0, 0])
  }
}
