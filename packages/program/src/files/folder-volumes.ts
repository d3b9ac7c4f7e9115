// Manages the folder volumes of a program, which are its folders besides `{data}`. Each volume has the directory `volumes/<name>`, which
// works like a state directory without a database. Only the peer can access that directory.
//
// One rule keeps a volume at the same state as the data folder. Before a command runs on a state, the volume's snapshot of that state is
// restored. If there is no such snapshot, the volume's present files are assigned to that state, and the peer takes a snapshot of them for
// the previous state. The rule needs no record of its own, so it also recovers from a crash after which only some folders were switched.
//
// A release may mark a volume as kept, or drop it, although an earlier release included it in rollbacks. The volume's files are then
// *loose*: they belong to no state, so the peer never deletes them. The root file system of an image (roots.ts) is the exception: it stays
// with its last state, and is deleted with that state.
//
// The peer may return to a state from before a volume existed. The volume must then lose its newer content, or the migration step that
// filled it would run twice (R26). So the volume returns to its next newer snapshot, which has the files from before that step. After the
// restore of a backup, the volume becomes empty instead.

import { accessSync, constants, existsSync, realpathSync, statSync } from 'node:fs'
import { dirname, isAbsolute, join } from 'node:path'
import {
  errorCodeOf,
  formatSize,
  InstarError,
  listFolderVolumes,
  markVolumesExcludedFromCopies,
  type Program
} from '@instar/formats'
import { isInsideFolder, scratchSuffix, symlinkSafeFs, type DataPaths } from '@instar/disk'
import type { ProgramImageFields } from '@instar/driver'
import {
  bindDataFolder,
  dataFolderOf,
  findFolderBinding,
  findMountPoint,
  isFolderUnreadable,
  isServiceEntry,
  listBoundFolders,
  snapshotStoreOf
} from '@instar/driver/files'
import { findContainerMountConflict, isSubordinateId } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import { listSetAsideData, type SetAsideData } from '@instar/simulator-runtime/peer'
import { setFilesAsideDeduplicated } from './aside.js'
import {
  discardPendingSnapshot,
  isStateInDataFolder,
  moveStateIntoDataFolder,
  prepareSnapshot,
  prepareSnapshotRestore,
  runStepsWithDiskFullRetry,
  takeSnapshot,
  type StateMoveRequest
} from './data-folder.js'
import {
  findDataFolderOccupant,
  findNextState,
  setDataFolderOccupant,
  snapshotPathOf,
  statePartListPathOf
} from './directories.js'
import { copyPermissionsToSnapshots } from './owners.js'
import {
  areRootVolumesOfSameProcess,
  isImageRootVolume,
  listFilesWrittenToRootVolume,
  listRootVolumeNames
} from './roots.js'
import type { OpenInodeLookup } from './scan-directory.js'
import { deleteSnapshot } from './snapshot-base.js'
import {
  detachVolumeFromState,
  findSubstituteState,
  findVersionInStateName,
  findVolumeDetachReason,
  findVolumeOwnerState,
  hasVolumeSnapshot,
  listVolumeSnapshots,
  mayStateHaveFiles
} from './volume-states.js'

type VolumeDeclarations = (Pick<Program, 'volumes'> & ProgramImageFields) | undefined

interface Paths extends Pick<DataPaths, 'root' | 'state' | 'volumes'> {
  /** Folders with signing keys. No volume may contain such a folder, because the sandbox would not hide the keys in copies of the volume. */
  readonly keys?: readonly string[]
}

/** A volume's folder that is mounted for a command. */
export interface VolumeMount {
  readonly name: string
  readonly path: string
  /** Whether the operator has ever bound the volume to a folder. */
  readonly isBound?: boolean
  /** In a rehearsal, the copy of the volume that must be mounted at `path`. A volume that is marked as kept is never copied, so it has none. */
  readonly copy: string | undefined
}

const folderSettingPrefix = 'folder.'

/** The folder volumes of one peer. Methods throw InstarError StateDamaged if a folder is unusable. */
export class FolderVolumes {
  readonly paths: Paths
  readonly config: () => ConfigValues
  /** Whether the snapshots must survive a power cut. */
  protected readonly isDurable: boolean = true
  /** The volumes that the last command has used. They must not be bound to other folders until the program has stopped. */
  #inUse: readonly string[] = []
  /** The root file systems that overlapping releases have mounted, and that must not be touched meanwhile. */
  #excludedRoots: readonly string[] = []

  constructor(paths: Paths, config: () => ConfigValues) {
    this.paths = paths
    this.config = config
  }

  /** Lists the folders that the operator has configured for a program's volumes. If they change, the program must restart. */
  bindingsOf(program: VolumeDeclarations): Array<string | undefined> {
    return listFolderVolumes(program).map(name => this.config()[folderSettingPrefix + name])
  }

  /** Lists the volume folders to mount for a command of this program. */
  mountsOf(program: VolumeDeclarations): VolumeMount[] {
    return listFolderVolumes(program).map(name => ({
      name,
      path: dataFolderOf(this.#liveDirectoryOf(name)),
      isBound: findFolderBinding(this.#liveDirectoryOf(name)) !== undefined,
      copy: undefined
    }))
  }

  /** Returns the directory of a volume. Its files are in the subfolder `data`, unless the operator has named a folder. */
  directoryOf(name: string): string {
    return this.#liveDirectoryOf(name)
  }

  /**
   * Lists the volumes and root file systems that a rollback restores. It leaves out the volumes that the authors or the operator have
   * marked as kept.
   */
  listRolledBackVolumes(program: VolumeDeclarations): string[] {
    return listVolumesAndRoots(markVolumesExcludedFromCopies(program, this.config()), 'rolled back')
  }

  /** Lists the volumes that the operator has marked as kept, although the authors have not. */
  listKeptByOperator(program: VolumeDeclarations): VolumeMount[] {
    const names = listFolderVolumes(program, 'rolled back').filter(
      name => !this.listRolledBackVolumes(program).includes(name)
    )
    return this.mountsOf(program).filter(each => names.includes(each.name))
  }

  /** Lists the folders of the peer, of its volumes and of its keys. */
  listPrivateFolders(): string[] {
    return [
      this.paths.root,
      ...listBoundFolders(this.paths.state),
      ...this.listWritableFolders(),
      ...(this.paths.keys ?? [])
    ]
  }

  /**
   * Whether the operator has marked a volume as kept. If a move of the volume's files was interrupted, this is false until that move has
   * finished.
   */
  readonly isMarkedKept = (name: string): boolean =>
    this.config()[`kept.${name}`] !== undefined && findDataFolderOccupant(this.directoryOf(name))?.phase === 'at'

  /** Lists the root file system volumes of images, except those that no state owns. */
  roots(): string[] {
    return this.#names().filter(
      name => isImageRootVolume(name) && findVolumeOwnerState(this.#liveDirectoryOf(name)) !== undefined
    )
  }

  /** Returns one warning for each earlier image whose container has left files in its root file system. */
  async describeLeftoverFiles(): Promise<string[]> {
    const unused = this.roots().filter(name => !this.#inUse.includes(name))
    const sentences = await Promise.all(
      unused.map(name => describeLeftBehind(dataFolderOf(this.#liveDirectoryOf(name))))
    )
    return sentences.filter(each => each !== undefined)
  }

  /** Lists the volume folders to which the peer needs write access. This includes newly configured folders to which no volume is bound yet. */
  listWritableFolders(): string[] {
    return listBoundVolumeNames(this.config()).flatMap(name => {
      const [folder, directory] = [this.#configuredFolderOf(name, this.config()), this.#liveDirectoryOf(name)]
      return [folder, ...listBoundFolders(directory).slice(1)]
    })
  }

  /** Lists the files that rollbacks have set aside, in all volumes. The root file systems of images come last, because they seldom hold data. */
  listSetAside(): SetAsideData[] {
    return this.#names()
      .sort((a, b) => Number(isImageRootVolume(a)) - Number(isImageRootVolume(b)))
      .flatMap(name => listSetAsideData(snapshotStoreOf(this.#liveDirectoryOf(name))))
  }

  /** Checks that all volume folders of a program are usable, and changes nothing. */
  assertUsable(program: VolumeDeclarations): void {
    for (const name of listFolderVolumes(program)) this.#assertUsable(name)
  }

  /** Checks that each volume can use its new folder, if the configuration `values` would bind it to one. @throws InstarError BadInput */
  assertBindable(values: ConfigValues): void {
    const present = this.config()
    for (const name of listBoundVolumeNames({ ...present, ...values })) {
      if (values[folderSettingPrefix + name] === present[folderSettingPrefix + name]) continue
      const problem =
        this.#validateBinding(name, values) ??
        findContainerMountConflict(this.#configuredFolderOf(name, values), 'writers')
      if (problem !== undefined)
        throw new InstarError('BadInput', `The folder of the volume ${name} was not changed, because ${problem}.`)
    }
  }

  /**
   * Excludes the root file systems of these programs from all changes until the next call, because the programs keep running while the
   * state changes. The excluded roots are brought up to date later, in the same way as after a crash.
   */
  excludeRunningRoots(...programs: readonly VolumeDeclarations[]): void {
    this.#excludedRoots = programs.flatMap(each => listRootVolumeNames(each))
  }

  /** Assigns the root file systems of a running program to another state. It moves no files. */
  async reassignRoots(program: VolumeDeclarations, space: string): Promise<void> {
    for (const directory of listRootVolumeNames(program).map(name => this.directoryOf(name)))
      if (findVolumeOwnerState(directory) !== space) await setDataFolderOccupant(directory, { phase: 'at', space })
  }

  /** Whether `restore` would move files. */
  mustRestore(space: string): boolean {
    return this.#names().some(name => !this.isMarkedKept(name) && hasVolumeSnapshot(this.directoryOf(name), space))
  }

  /** Restores each volume from its snapshot of the state `space`, if the volume has such a snapshot. No command may be running. */
  async restore({ space, keep, failed = [] }: StateMoveRequest, signal: AbortSignal): Promise<void> {
    const names = this.#names().filter(
      each => !this.isMarkedKept(each) && hasVolumeSnapshot(this.directoryOf(each), space)
    )
    const stepOf = (name: string) => async () => {
      await this.applyBinding(name)
      const directory = this.directoryOf(name)
      const isRecorded = findVersionInStateName(findDataFolderOccupant(directory)?.space ?? '') === undefined
      await moveStateIntoDataFolder(directory, isRecorded ? { space, keep, failed } : { space }, signal)
    }
    await runStepsWithDiskFullRetry(names.map(stepOf))
  }

  /** Prepares all volumes so that a command of `program` can run on the state `space`. No command may be running. */
  async enter(
    program: VolumeDeclarations,
    { version, space }: { version: number; space: string },
    signal: AbortSignal
  ): Promise<void> {
    for (const name of listVolumesAndRoots(program)) await this.applyBinding(name)
    this.#inUse = listVolumesAndRoots(program)
    await this.restore({ space }, signal)
    for (const name of this.#names()) {
      const directory = this.directoryOf(name)
      const isAbsent = !this.#inUse.includes(name) && !this.isMarkedKept(name)
      if (isAbsent) await this.#undoNewerContent(name, space, signal)
      const from = findVolumeOwnerState(directory)
      // The volume is marked as kept, so delete its snapshot of this state. Otherwise the snapshot would overwrite the volume as soon as
      // the operator removed the mark.
      if (this.isMarkedKept(name)) await symlinkSafeFs.remove(snapshotPathOf(directory, space))
      if (from === space || (isImageRootVolume(name) && !this.#inUse.includes(name))) continue
      if (isAbsent && from !== undefined && this.#isOfOtherState(directory, from, space)) continue
      if (!this.listRolledBackVolumes(program).includes(name))
        await detachVolumeFromState(directory, version, isAbsent ? 'dropped' : 'kept')
      else if (from === undefined) await setDataFolderOccupant(directory, { phase: 'at', space })
      else {
        // This finishes an interrupted move, and deletes an interrupted snapshot.
        await moveStateIntoDataFolder(directory, { space: from }, signal)
        await takeSnapshot(directory, { from, to: space }, signal)
      }
    }
  }

  /**
   * Rolls back a volume or root file system that the state `space` does not use, if its content comes from a newer state. The newer files
   * are preserved as part of that newer state.
   */
  async #undoNewerContent(name: string, space: string, signal: AbortSignal): Promise<void> {
    const directory = this.directoryOf(name)
    const isAfterBackup = findVolumeDetachReason(directory) === 'newer'
    const wanted = isAfterBackup ? 'none' : findSubstituteState(directory, space)
    if (wanted === undefined || isStateInDataFolder(directory, wanted)) return
    await this.applyBinding(name)
    // Delete the snapshots whose states the restored backup has replaced. Otherwise one of them could be used in place of a missing snapshot.
    for (const each of isAfterBackup ? listVolumeSnapshots(directory) : [])
      if (findNextState([each], space) !== undefined && !mayStateHaveFiles(this.paths.state, each))
        await symlinkSafeFs.remove(snapshotPathOf(directory, each))
    await moveStateIntoDataFolder(directory, { space: wanted }, signal)
  }

  /**
   * Whether the files of a volume that the program does not use must stay with the state `owner`. They must stay if `owner` lists the
   * volume as one of its parts, or if the files replace a missing snapshot of an older state.
   */
  #isOfOtherState(directory: string, owner: string, space: string): boolean {
    const { state } = this.paths
    if (findNextState([owner], space) !== undefined || existsSync(statePartListPathOf(state, owner))) return true
    return !mayStateHaveFiles(state, owner) && findNextState(listVolumeSnapshots(directory), owner) !== undefined
  }

  /**
   * Starts the volume snapshots that an upgrade to `program` will need, by copying the volumes while the state `space` is still in use.
   * @throws InstarError DiskFull
   */
  async prepareSnapshots(
    program: VolumeDeclarations,
    space: string,
    signal: AbortSignal,
    openFiles?: OpenInodeLookup
  ): Promise<void> {
    await this.#bindUnusedVolumes([program])
    for (const name of this.listRolledBackVolumes(program)) {
      const directory = this.directoryOf(name)
      if (findVolumeOwnerState(directory) === undefined) await setDataFolderOccupant(directory, { phase: 'at', space })
      // Omit the lookup of open files for a root file system. Processes see its files through an overlay, so their inode numbers would not match.
      await prepareSnapshot(directory, this.isDurable, signal, isImageRootVolume(name) ? {} : { openFiles })
    }
  }

  /** Does most of the work of a later `restore` in advance, while the program still runs. @throws InstarError DiskFull */
  async prepareRestore(space: string, signal: AbortSignal, openFiles: OpenInodeLookup): Promise<void> {
    for (const name of this.#names().filter(each => !this.isMarkedKept(each)))
      await prepareSnapshotRestore(
        this.directoryOf(name),
        space,
        signal,
        isImageRootVolume(name) ? undefined : openFiles
      )
  }

  /** Lists the directories of the volumes and root file systems that belong to the current state. */
  partsInUse(): string[] {
    return this.#inUse
      .filter(name => !this.isMarkedKept(name))
      .map(name => this.directoryOf(name))
      .filter(each => findVolumeOwnerState(each) !== undefined)
  }

  /** Lists the directories of all volumes. */
  directories(): string[] {
    return this.#names().map(name => this.directoryOf(name))
  }

  /**
   * Lists the volumes that a rehearsal of these programs must copy. Each item names the volume's real directory and the directory for its
   * copy. Each copy is on the same disk as its volume.
   */
  async beginCopy(
    programs: readonly VolumeDeclarations[]
  ): Promise<Array<{ name: string; real: string; copy: string }>> {
    await this.discardCopy()
    await this.#bindUnusedVolumes(programs)
    const names = new Set(programs.flatMap(each => this.listRolledBackVolumes(each)))
    return Array.from(names, name => ({ name, real: this.#liveDirectoryOf(name), copy: this.copyDirectoryOf(name) }))
  }

  /** Deletes the rehearsal's copies of all volumes. */
  async discardCopy(): Promise<void> {
    for (const name of this.#names()) await symlinkSafeFs.remove(dirname(this.copyDirectoryOf(name)))
  }

  /** Moves the files of an unused state to the set-aside data, in all volumes and root file systems. */
  async setAside(space: string, version: number, signal: AbortSignal): Promise<void> {
    for (const name of this.#names()) {
      const directory = this.directoryOf(name)
      const isInFolder = findDataFolderOccupant(directory)?.space === space
      if (isInFolder && (!isImageRootVolume(name) || this.#inUse.includes(name))) continue
      if (isInFolder) await moveStateIntoDataFolder(directory, { space: 'none' }, signal)
      await setFilesAsideDeduplicated(directory, space, version, signal)
    }
  }

  /**
   * Cleans up the snapshots of the volumes. A volume's snapshot of a state follows the data folder's snapshot of the same state: both are
   * deleted, or both are set aside.
   * @param named the states that the state record lists. Their snapshots always stay
   */
  async tidy(
    named: ReadonlySet<string> = new Set(),
    signal: AbortSignal = new AbortController().signal
  ): Promise<void> {
    const { state } = this.paths
    const ended = [...(await this.#retireUnusedRoots()), ...this.#outdatedRoots()]
    for (const directory of this.#names().map(name => this.#liveDirectoryOf(name))) {
      const standIns = [...named]
        .filter(each => mayStateHaveFiles(state, each))
        .map(each => findSubstituteState(directory, each))
      for (const space of listVolumeSnapshots(directory)) {
        if (findDataFolderOccupant(directory)?.space === space || named.has(space) || mayStateHaveFiles(state, space))
          continue
        const version =
          findVersionInStateName(space) ??
          listSetAsideData(snapshotStoreOf(state)).find(({ path }) => path.endsWith(`.${space}`))?.version
        if (version !== undefined) await setFilesAsideDeduplicated(directory, space, version, signal)
        else if (!standIns.includes(space)) await deleteSnapshot(directory, snapshotPathOf(directory, space))
      }
    }
    for (const directory of ended)
      if (['files', 'aside'].every(name => symlinkSafeFs.list(join(directory, name)).length === 0))
        await symlinkSafeFs.remove(directory)
  }

  /**
   * Turns the files of each unused root file system into a snapshot, if the state that owned them has been deleted. Returns the directories
   * of those root file systems.
   */
  async #retireUnusedRoots(): Promise<string[]> {
    const ended = []
    for (const name of this.#names().filter(each => isImageRootVolume(each) && !this.#inUse.includes(each))) {
      const directory = this.#liveDirectoryOf(name)
      const owner = findVolumeOwnerState(directory)
      // Skip a root file system that has never belonged to a state, because it belongs to a version that is being rehearsed.
      if (
        !existsSync(join(directory, 'occupant')) ||
        (owner !== undefined && mayStateHaveFiles(this.paths.state, owner))
      )
        continue
      await moveStateIntoDataFolder(directory, { space: 'none' }, new AbortController().signal)
      ended.push(directory)
    }
    return ended
  }

  /**
   * Returns the directories of the current state's unused root file systems, except the newest one of each process. Some upgrades continue
   * on the same state, so that state would otherwise accumulate root file systems for ever.
   */
  #outdatedRoots(): string[] {
    const space = findDataFolderOccupant(this.paths.state)?.space
    const unused = this.roots().filter(
      name => !this.#inUse.includes(name) && findVolumeOwnerState(this.#liveDirectoryOf(name)) === space
    )
    // Each overlay mount modifies the overlay's work folder, so that folder's modification time shows when the root file system was last used.
    const usedMs = (name: string) =>
      statSync(join(this.#liveDirectoryOf(name), 'work'), { throwIfNoEntry: false })?.mtimeMs ?? 0
    const isLater = (other: string, name: string) =>
      areRootVolumesOfSameProcess(other, name) && usedMs(other) > usedMs(name)
    return unused
      .filter(name => usedMs(name) > 0 && unused.some(other => isLater(other, name)))
      .map(name => this.#liveDirectoryOf(name))
  }

  /**
   * Detaches all volumes from their states, because a backup replaces those states. The next start moves files that are newer than the
   * backup to the set-aside data, unless the restored version or the operator has marked their volume as kept.
   *
   * @param version the version of the present files
   */
  async detachAll(
    version: number,
    backup: { readonly version: number; readonly space: string | undefined }
  ): Promise<void> {
    for (const directory of this.#names().map(name => this.#liveDirectoryOf(name))) {
      const space = findDataFolderOccupant(directory)?.space ?? ''
      const isDroppedLater =
        findVolumeDetachReason(directory) === 'dropped' && (findVersionInStateName(space) ?? 0) > backup.version
      if (findVolumeOwnerState(directory) === undefined && !isDroppedLater) continue
      await detachVolumeFromState(directory, version, space === backup.space ? 'dropped' : 'newer')
    }
  }

  async #bindUnusedVolumes(programs: readonly VolumeDeclarations[]): Promise<void> {
    for (const name of programs.flatMap(each => listVolumesAndRoots(each)))
      if (!this.#inUse.includes(name)) await this.applyBinding(name)
  }

  /** Binds a volume to the folder that the operator has configured, or else to a folder inside the peer's directory. */
  protected async applyBinding(name: string): Promise<void> {
    const [directory, values] = [this.#liveDirectoryOf(name), this.config()]
    this.#assertUsable(name)
    const folder = this.#configuredFolderOf(name, values)
    if (!existsSync(directory) || !existsSync(folder)) {
      await symlinkSafeFs.makeFolder(join(directory, 'data'))
      for (const path of [directory, this.paths.volumes, this.paths.root]) await symlinkSafeFs.sync(path)
    }
    if (folder === this.#currentFolderOf(name)) return symlinkSafeFs.makeFolder(snapshotStoreOf(directory))
    await discardPendingSnapshot(directory)
    await bindDataFolder(directory, folder)
    await copyPermissionsToSnapshots(directory)
  }

  #assertUsable(name: string): void {
    const problem = this.#validateBinding(name, this.config())
    if (problem !== undefined)
      throw new InstarError('StateDamaged', `The volume ${name} cannot be used, because ${problem}.`)
  }

  /** Returns the reason why a volume cannot use the folder that `values` configure, with a remedy. Undefined if it can. */
  #validateBinding(name: string, values: ConfigValues): string | undefined {
    const [folder, before] = [this.#configuredFolderOf(name, values), this.#currentFolderOf(name)]
    if (values[folderSettingPrefix + name] !== undefined) {
      const others = listBoundVolumeNames(values).flatMap(each =>
        each === name ? [] : this.#configuredFolderOf(each, values)
      )
      const problem = validateVolumeFolder(folder, [this.paths.root, ...listBoundFolders(this.paths.state), ...others])
      if (problem !== undefined) return problem
      const keys = this.paths.keys?.find(each => existsSync(each) && isInsideFolder(folder, realpathSync.native(each)))
      if (keys !== undefined) return `the service could read the keys in ${keys}: move them out of ${folder}`
    }
    if (hasFiles(folder)) return undefined
    if (hasFiles(before))
      return `its files are in ${before}, and ${folder} is empty: stop the peer, and move them there first`
    const binding = findFolderBinding(this.#liveDirectoryOf(name))
    if (binding?.folder !== folder || !existsSync(folder) || binding.mountPoint === findMountPoint(folder))
      return undefined
    return `${folder} is empty, and its disk has changed: mount the disk at ${binding.mountPoint} again, or put the files back`
  }

  #configuredFolderOf(name: string, values: ConfigValues): string {
    const named = values[folderSettingPrefix + name]
    if (named === undefined) return join(this.#liveDirectoryOf(name), 'data')
    return isAbsolute(named) && existsSync(named) ? realpathSync.native(named) : named
  }

  #currentFolderOf(name: string): string {
    return findFolderBinding(this.#liveDirectoryOf(name))?.folder ?? join(this.#liveDirectoryOf(name), 'data')
  }

  #names(): string[] {
    const all = existsSync(this.paths.volumes) ? symlinkSafeFs.list(this.paths.volumes) : []
    return all.filter(name => /^\w+$/.test(name) && !this.#excludedRoots.includes(name))
  }

  #liveDirectoryOf(name: string): string {
    return join(this.paths.volumes, name)
  }

  /** Returns the directory of a volume's copy in a rehearsal. */
  copyDirectoryOf(name: string): string {
    return join(snapshotStoreOf(this.#liveDirectoryOf(name)), `copy${scratchSuffix}`, name)
  }
}

function listVolumesAndRoots(program: VolumeDeclarations, which?: 'rolled back'): string[] {
  return [...listFolderVolumes(program, which), ...listRootVolumeNames(program)]
}

async function describeLeftBehind(root: string): Promise<string | undefined> {
  const files = await listFilesWrittenToRootVolume(root)
  if (files.length === 0) return undefined
  const size = formatSize(files.reduce((sum, each) => sum + each.bytes, 0))
  const some = files.slice(0, 3).map(each => JSON.stringify(each.path.slice(0, 200)))
  return `An earlier image has written ${size} outside its volumes, such as ${some.join(', ')}. The running version does not see these files. They stay in ${root} as long as the old state does. If they are data, ask the authors for a volume there.`
}

function listBoundVolumeNames(values: ConfigValues): string[] {
  return Object.keys(values).flatMap(key =>
    key.startsWith(folderSettingPrefix) ? key.slice(folderSettingPrefix.length) : []
  )
}

function validateVolumeFolder(folder: string, taken: readonly string[]): string | undefined {
  if (!isAbsolute(folder)) return `${folder} is a relative path: write one such as /srv/media`
  if (!existsSync(folder) || !statSync(folder).isDirectory())
    return `there is no folder ${folder}: create it, or mount its disk`
  // Refuse nested folders. A rollback of the outer folder would move the inner one, and a service could replace the inner one with a symbolic link.
  const other = taken.find(each => isInsideFolder(each, folder) || isInsideFolder(folder, each))
  if (other !== undefined) return `${folder} overlaps with ${other}: name a folder outside it`
  try {
    accessSync(folder, constants.R_OK | constants.W_OK)
    return undefined
  } catch (error) {
    if (errorCodeOf(error) === 'EACCES' && isSubordinateId(statSync(folder).uid)) return undefined
    return errorCodeOf(error) === 'EROFS'
      ? `${folder} is read-only for the peer: under systemd, stop the peer, bind the volume, and run \`sudo instar peer start\``
      : `the peer's user may not change ${folder}: give it to that user with chown, or with \`instar service shift-ids\` if Docker has used it`
  }
}

function hasFiles(folder: string): boolean {
  return (
    existsSync(folder) && (isFolderUnreadable(folder) || symlinkSafeFs.list(realpathSync(folder)).some(isServiceEntry))
  )
}
