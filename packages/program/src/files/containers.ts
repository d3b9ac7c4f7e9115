import { existsSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { join } from 'node:path'
import {
  hasContainers,
  InstarError,
  listFolderVolumes,
  listProgramProcesses,
  messageOf,
  type ProgramPlan
} from '@instar/formats'
import { fileHelper, symlinkSafeFs, translateDiskErrors, type DataPaths } from '@instar/disk'
import { resolveImageUser } from '@instar/sandbox'
import pLimit from 'p-limit'
import { enableFileHelper } from '../helper/file-helper.js'
import { moveSnapshotsToPeerDisk } from './data-folder.js'
import { createLayerForNonRootFiles, populateVolumeFromImage, resolveVolumeOwnerAndMode } from './image-files.js'
import { chownTree, restoreRecordedFileOwners } from './owners.js'
import { listFoldersWritableByJob, listMountedVolumes, type ProgramVolumeContext } from './mounted-volumes.js'

/** Gives the files of one peer the owners that its containers expect. */
export class ContainerFileOwnership {
  readonly #paths: DataPaths
  readonly #serialize = pLimit(1)

  constructor(paths: DataPaths) {
    this.#paths = paths
  }

  /** Whether the peer may have files that belong to a container's users. */
  get mayExist(): boolean {
    return existsSync(this.#paths.images) || existsSync(this.#paths.owners)
  }

  /**
   * Starts the helper process through which this process accesses the files of container users. Never rejects. If the machine lacks a
   * requirement, the later start of a container reports that.
   */
  async open(): Promise<void> {
    if (this.mayExist) await enableFileHelper().catch(() => undefined)
  }

  /**
   * Does the slow preparation for these programs, such as building their image layers. Another program may be running meanwhile.
   * @throws InstarError ProcessNotStarted, DiskFull
   */
  async prepare(programs: readonly ProgramPlan[], folderOf: ProgramVolumeContext['folderOf']): Promise<void> {
    const { images, owners } = this.#paths
    const processes = programs.filter(hasContainers).flatMap(each => listProgramProcesses(each))
    if (processes.length === 0 && !existsSync(owners)) return
    await enableFileHelper().catch((cause: unknown) => {
      throw new InstarError('ProcessNotStarted', `The data belongs to containers, but ${messageOf(cause)}.`, { cause })
    })
    await translateDiskErrors(images, () =>
      symlinkSafeFs.makeFolder(images).then(() => restoreRecordedFileOwners(this.#paths))
    )
    for (const { bundle } of processes) await this.ensureOwnedLayer(bundle, await folderOf(bundle))
  }

  /** Returns the overlay layer that holds an image's files whose owner is not the user root. Creates the layer if it is missing. */
  async ensureOwnedLayer(bundle: string, image: string): Promise<string> {
    const layer = join(this.#paths.images, bundle)
    if (!existsSync(layer))
      await this.#serialize(() => translateDiskErrors(layer, () => createLayerForNonRootFiles(image, layer)))
    return layer
  }

  /** Deletes the layers of deleted bundles. */
  async tidy(): Promise<void> {
    const { images, bundles } = this.#paths
    for (const name of symlinkSafeFs.list(images).filter(each => !existsSync(join(bundles, each))))
      await this.#serialize(async () => {
        // Rename the layer first, so that a partly deleted layer never looks complete.
        const doomed = join(images, name.replace(/^\w+$/, '$&.old'))
        if (!name.includes('.')) await symlinkSafeFs.rename(join(images, name), doomed)
        await symlinkSafeFs.remove(doomed)
      })
  }

  /** Prepares the volumes for the commands of a program. Call it after the upgrade has taken its snapshot, and before any command runs. */
  async enter(job: ProgramVolumeContext): Promise<void> {
    const { program, stateDirectory, volumes, signal } = job
    if (!hasContainers(program)) return this.#returnFilesToPeerUser(job)
    for (const directory of [
      stateDirectory,
      ...listFolderVolumes(program).flatMap(name => volumes?.directoryOf(name) ?? [])
    ])
      await moveSnapshotsToPeerDisk(directory, signal)
    for (const volume of await listMountedVolumes(job, this.#paths)) await populateVolumeFromImage(volume)
  }

  /**
   * Changes the owners of volumes that a release without containers has used. Under that release, one user owned all files. The new owner
   * of each volume is the container user who will write to it.
   */
  async setOwners(job: ProgramVolumeContext): Promise<void> {
    for (const volume of await listMountedVolumes(job, this.#paths)) {
      const { uid, gid } = resolveImageUser(volume.process, await realpath(volume.image))
      if (!volume.isReadOnly)
        await chownTree(volume.folder, resolveVolumeOwnerAndMode(volume).owner ?? [uid, gid], 0, !volume.isBound)
    }
  }

  /**
   * Makes the peer's user the owner of the files again, because a release without containers cannot use the files of other users. A program
   * that runs as root can use all files anyway.
   */
  async #returnFilesToPeerUser(job: ProgramVolumeContext): Promise<void> {
    if (!this.mayExist || (fileHelper === undefined && (job.program.image === undefined || process.geteuid?.() !== 0)))
      return
    const mounted = await listMountedVolumes(job, this.#paths)
    for (const folder of listFoldersWritableByJob(job).values())
      if (job.program.image === undefined || mounted.some(each => each.folder === folder && !each.isReadOnly))
        await chownTree(folder, [0, 0])
  }
}
