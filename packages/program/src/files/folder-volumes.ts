// The folders of a program besides `{data}`. Each has the directory `volumes/<name>`, which works like a state directory without a database.
// Only the peer can reach it.
//
// A volume follows the data folder by one rule. Before a command runs on a state, the volume gets back its snapshot of that state. If it has
// none, its files continue in that state, and a snapshot stays with the state before. The rule needs no record of its own, so it also
// repairs a crash between two folders.
//
// A release may keep or drop a volume that an earlier one rolled back. Its files are then *loose*: they belong to no state, so the peer
// never deletes them. The root of an image (roots.ts) is the exception: it stays with its last state, and ends with that state.
//
// A state can be older than a volume. The volume must then lose its newer content, or the step that has filled it would run twice (R26). It
// returns to its next snapshot, which has the files from before that step. After the restore of a backup, it becomes empty.

import { accessSync, constants, existsSync, realpathSync, statSync } from 'node:fs'
import { dirname, isAbsolute, join } from 'node:path'
import { errorCodeOf, foldersOf, InstarError, sizeWords, withKept, type Program } from '@instar/core'
import { isInside, noLinks, scratchSuffix, type DataPaths } from '@instar/disk'
import { findContainerUse, isSubordinateId } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import { listSetAside, type SetAside } from '@instar/simulator-runtime/host'
import { setFilesAsideOnce } from './aside.js'
import { bind, boundFolders, dataFolderOf, findBinding, mountPointOf, storeOf } from './binding.js'
import {
  discardSnapshot,
  isOccupant,
  occupy,
  occupyAll,
  prepareReturn,
  prepareSnapshot,
  takeSnapshot,
  type Occupation
} from './data-folder.js'
import {
  directoryOf,
  findNextState,
  findOccupant,
  isClosed,
  isOfService,
  partsFileOf,
  setOccupant
} from './directories.js'
import { copyAccessToSnapshots } from './owners.js'
import { isRoot, isSameProcess, rootNamesOf, writtenFilesIn, type WithImages } from './roots.js'
import type { OpenFiles } from './scan-directory.js'
import { deleteSnapshot } from './snapshot-base.js'
import {
  findStandIn,
  findWriter,
  hasSnapshot,
  loosen,
  findLooseness,
  mayHaveFiles,
  findOwnerState,
  listSnapshots
} from './volume-states.js'

type Declared = (Pick<Program, 'volumes'> & WithImages) | undefined

interface Paths extends Pick<DataPaths, 'root' | 'state' | 'volumes'> {
  /** Folders with signing keys. No volume may contain one, because the sandbox does not hide its copies. */
  readonly keys?: readonly string[]
}

/** A folder that a command gets. */
export interface VolumeMount {
  readonly name: string
  readonly path: string
  /** Whether the operator has ever named a folder for it. */
  readonly isBound?: boolean
  /** In a rehearsal: the copy that must appear at `path`. A kept folder has none. */
  readonly copy: string | undefined
}

const prefix = 'folder.'

/** The folder volumes of one peer. Methods throw InstarError StateDamaged if a folder is unusable. */
export class FolderVolumes {
  readonly paths: Paths
  readonly config: () => ConfigValues
  /** Whether the snapshots must survive a power cut. */
  protected readonly isDurable: boolean = true
  /** The volumes of the last command. They keep their folders until the program has stopped. */
  #inUse: readonly string[] = []
  /** The roots that are mounted by releases which overlap. */
  #spared: readonly string[] = []

  constructor(paths: Paths, config: () => ConfigValues) {
    this.paths = paths
    this.config = config
  }

  /** Lists the operator's values for a program. If they change, the program must restart. */
  bindingsOf(program: Declared): Array<string | undefined> {
    return foldersOf(program).map(name => this.config()[prefix + name])
  }

  /** Lists the folders that a command of this program gets. */
  mountsOf(program: Declared): VolumeMount[] {
    return foldersOf(program).map(name => ({
      name,
      path: dataFolderOf(this.#realOf(name)),
      isBound: findBinding(this.#realOf(name)) !== undefined,
      copy: undefined
    }))
  }

  /** Returns the directory of a volume. Its files are in the subfolder `data`, unless the operator has named a folder. */
  directoryOf(name: string): string {
    return this.#realOf(name)
  }

  /** Lists the volumes and roots of a program that neither its authors nor the operator keep. */
  rolledBack(program: Declared): string[] {
    return volumesOf(withKept(program, this.config()), 'rolled back')
  }

  /** Lists the folders of a program that only the operator keeps. */
  markedKept(program: Declared): VolumeMount[] {
    const names = foldersOf(program, 'rolled back').filter(name => !this.rolledBack(program).includes(name))
    return this.mountsOf(program).filter(each => names.includes(each.name))
  }

  /** Lists the folders of the peer, of its volumes and of its keys. */
  closedFolders(): string[] {
    return [this.paths.root, ...boundFolders(this.paths.state), ...this.boundFolders(), ...(this.paths.keys ?? [])]
  }

  /** Whether the operator keeps a volume. An interrupted move must end first. */
  readonly isMarkedKept = (name: string): boolean =>
    this.config()[`kept.${name}`] !== undefined && findOccupant(this.directoryOf(name))?.phase === 'at'

  /** Lists the roots that belong to a state. */
  roots(): string[] {
    return this.#names().filter(name => isRoot(name) && findOwnerState(this.#realOf(name)) !== undefined)
  }

  /** Returns one sentence for each earlier image that has written files into its root. */
  async leftBehind(): Promise<string[]> {
    const unused = this.roots().filter(name => !this.#inUse.includes(name))
    const sentences = await Promise.all(unused.map(name => describeLeftBehind(dataFolderOf(this.#realOf(name)))))
    return sentences.filter(each => each !== undefined)
  }

  /** Lists the folders that the peer must be able to write, including those that the operator has only just named. */
  boundFolders(): string[] {
    return namesIn(this.config()).flatMap(name => {
      const [folder, directory] = [this.#wanted(name, this.config()), this.#realOf(name)]
      return [folder, ...boundFolders(directory).slice(1)]
    })
  }

  /** Lists the files that rollbacks have set aside, in all volumes. The roots of images come last, because they seldom hold data. */
  listSetAside(): SetAside[] {
    return this.#names()
      .sort((a, b) => Number(isRoot(a)) - Number(isRoot(b)))
      .flatMap(name => listSetAside(storeOf(this.#realOf(name))))
  }

  /** Validates the folders of a program, and changes nothing. */
  assertUsable(program: Declared): void {
    for (const name of foldersOf(program)) this.#assertUsable(name)
  }

  /** Checks the bindings that `values` would change. @throws InstarError BadInput */
  assertBindable(values: ConfigValues): void {
    const present = this.config()
    for (const name of namesIn({ ...present, ...values })) {
      if (values[prefix + name] === present[prefix + name]) continue
      const flaw = this.#flawOf(name, values) ?? findContainerUse(this.#wanted(name, values), 'writers')
      if (flaw !== undefined)
        throw new InstarError('BadInput', `The folder of the volume ${name} was not changed, because ${flaw}.`)
    }
  }

  /**
   * Leaves the roots of these programs alone until the next call, because the programs keep running while the state changes. The roots catch
   * up later, as they do after a crash.
   */
  spare(...programs: readonly Declared[]): void {
    this.#spared = programs.flatMap(each => rootNamesOf(each))
  }

  /** Gives the roots of a running program to another state. It moves no files. */
  async passRoots(program: Declared, space: string): Promise<void> {
    for (const directory of rootNamesOf(program).map(name => this.directoryOf(name)))
      if (findOwnerState(directory) !== space) await setOccupant(directory, { phase: 'at', space })
  }

  /** Whether `restore` would move files. */
  mustRestore(space: string): boolean {
    return this.#names().some(name => !this.isMarkedKept(name) && hasSnapshot(this.directoryOf(name), space))
  }

  /** Gives each volume its snapshot of a state, if it has one. No command may run. */
  async restore({ space, keep, failed = [] }: Occupation, signal: AbortSignal): Promise<void> {
    const names = this.#names().filter(each => !this.isMarkedKept(each) && hasSnapshot(this.directoryOf(each), space))
    const stepOf = (name: string) => async () => {
      await this.settle(name)
      const directory = this.directoryOf(name)
      const isRecorded = findWriter(findOccupant(directory)?.space ?? '') === undefined
      await occupy(directory, isRecorded ? { space, keep, failed } : { space }, signal)
    }
    await occupyAll(names.map(stepOf))
  }

  /** Prepares all volumes for a command of `program` on a state. No command may run. */
  async enter(
    program: Declared,
    { version, space }: { version: number; space: string },
    signal: AbortSignal
  ): Promise<void> {
    for (const name of volumesOf(program)) await this.settle(name)
    this.#inUse = volumesOf(program)
    await this.restore({ space }, signal)
    for (const name of this.#names()) {
      const directory = this.directoryOf(name)
      const isAbsent = !this.#inUse.includes(name) && !this.isMarkedKept(name)
      if (isAbsent) await this.#undoNewerContent(name, space, signal)
      const from = findOwnerState(directory)
      // This snapshot would overwrite the volume as soon as the operator removed the mark.
      if (this.isMarkedKept(name)) await noLinks.remove(directoryOf(directory, space))
      if (from === space || (isRoot(name) && !this.#inUse.includes(name))) continue
      if (isAbsent && from !== undefined && this.#isOfOtherState(directory, from, space)) continue
      if (!this.rolledBack(program).includes(name)) await loosen(directory, version, isAbsent ? 'dropped' : 'kept')
      else if (from === undefined) await setOccupant(directory, { phase: 'at', space })
      else {
        // This finishes an interrupted move, and deletes an interrupted snapshot.
        await occupy(directory, { space: from }, signal)
        await takeSnapshot(directory, { from, to: space }, signal)
      }
    }
  }

  /** Moves the files out of a volume or root that were written after a state which does not use it. They stay with their own state. */
  async #undoNewerContent(name: string, space: string, signal: AbortSignal): Promise<void> {
    const directory = this.directoryOf(name)
    const isAfterBackup = findLooseness(directory) === 'newer'
    const wanted = isAfterBackup ? 'none' : findStandIn(directory, space)
    if (wanted === undefined || isOccupant(directory, wanted)) return
    await this.settle(name)
    // The backup has replaced the states of these snapshots, so none of them may stand in.
    for (const each of isAfterBackup ? listSnapshots(directory) : [])
      if (findNextState([each], space) !== undefined && !mayHaveFiles(this.paths.state, each))
        await noLinks.remove(directoryOf(directory, each))
    await occupy(directory, { space: wanted }, signal)
  }

  /** Whether the files of an unused volume must keep their `owner`, because that state lists them, or because they are a stand-in. */
  #isOfOtherState(directory: string, owner: string, space: string): boolean {
    const { state } = this.paths
    if (findNextState([owner], space) !== undefined || existsSync(partsFileOf(state, owner))) return true
    return !mayHaveFiles(state, owner) && findNextState(listSnapshots(directory), owner) !== undefined
  }

  /** Copies in advance what an upgrade to `program` keeps of the running state `space`. @throws InstarError DiskFull */
  async prepareSnapshots(program: Declared, space: string, signal: AbortSignal, openFiles?: OpenFiles): Promise<void> {
    await this.#settleUnused([program])
    for (const name of this.rolledBack(program)) {
      const directory = this.directoryOf(name)
      if (findOwnerState(directory) === undefined) await setOccupant(directory, { phase: 'at', space })
      // A process sees the files of its root with other inode numbers.
      await prepareSnapshot(directory, this.isDurable, signal, isRoot(name) ? {} : { openFiles })
    }
  }

  /** Does most of a later `restore` while the program runs. @throws InstarError DiskFull */
  async prepareRestore(space: string, signal: AbortSignal, openFiles: OpenFiles): Promise<void> {
    for (const name of this.#names().filter(each => !this.isMarkedKept(each)))
      await prepareReturn(this.directoryOf(name), space, signal, isRoot(name) ? undefined : openFiles)
  }

  /** Lists the directories of the volumes and roots that are parts of the state in use. */
  partsInUse(): string[] {
    return this.#inUse
      .filter(name => !this.isMarkedKept(name))
      .map(name => this.directoryOf(name))
      .filter(each => findOwnerState(each) !== undefined)
  }

  /** Lists the directories of all volumes. */
  directories(): string[] {
    return this.#names().map(name => this.directoryOf(name))
  }

  /** Lists the volumes that a rehearsal of these programs must copy, with the directories of both. Each copy lies on its own disk. */
  async beginCopy(programs: readonly Declared[]): Promise<Array<{ name: string; real: string; copy: string }>> {
    await this.discardCopy()
    await this.#settleUnused(programs)
    const names = new Set(programs.flatMap(each => this.rolledBack(each)))
    return Array.from(names, name => ({ name, real: this.#realOf(name), copy: this.copyDirectoryOf(name) }))
  }

  /** Deletes the results of `beginCopy`. */
  async discardCopy(): Promise<void> {
    for (const name of this.#names()) await noLinks.remove(dirname(this.copyDirectoryOf(name)))
  }

  /** Sets aside the files that the volumes and roots have of a state which is out of use. */
  async setAside(space: string, version: number, signal: AbortSignal): Promise<void> {
    for (const name of this.#names()) {
      const directory = this.directoryOf(name)
      const isInFolder = findOccupant(directory)?.space === space
      if (isInFolder && (!isRoot(name) || this.#inUse.includes(name))) continue
      if (isInFolder) await occupy(directory, { space: 'none' }, signal)
      await setFilesAsideOnce(directory, space, version, signal)
    }
  }

  /**
   * Deletes each snapshot, or sets it aside, if the peer has done so with the data folder's snapshot of that state.
   *
   * @param named the states in the record, whose snapshots stay in any case
   */
  async tidy(
    named: ReadonlySet<string> = new Set(),
    signal: AbortSignal = new AbortController().signal
  ): Promise<void> {
    const { state } = this.paths
    const ended = [...(await this.#endRoots()), ...this.#outdatedRoots()]
    for (const directory of this.#names().map(name => this.#realOf(name))) {
      const standIns = [...named].filter(each => mayHaveFiles(state, each)).map(each => findStandIn(directory, each))
      for (const space of listSnapshots(directory)) {
        if (findOccupant(directory)?.space === space || named.has(space) || mayHaveFiles(state, space)) continue
        const version =
          findWriter(space) ?? listSetAside(storeOf(state)).find(({ path }) => path.endsWith(`.${space}`))?.version
        if (version !== undefined) await setFilesAsideOnce(directory, space, version, signal)
        else if (!standIns.includes(space)) await deleteSnapshot(directory, directoryOf(directory, space))
      }
    }
    for (const directory of ended)
      if (['files', 'aside'].every(name => noLinks.list(join(directory, name)).length === 0))
        await noLinks.remove(directory)
  }

  /** Makes a snapshot of the files of each unused root whose state is gone. Returns the directories of those roots. */
  async #endRoots(): Promise<string[]> {
    const ended = []
    for (const name of this.#names().filter(each => isRoot(each) && !this.#inUse.includes(each))) {
      const directory = this.#realOf(name)
      const owner = findOwnerState(directory)
      // A root that has never had a state belongs to a version that is being rehearsed.
      if (!existsSync(join(directory, 'occupant')) || (owner !== undefined && mayHaveFiles(this.paths.state, owner)))
        continue
      await occupy(directory, { space: 'none' }, new AbortController().signal)
      ended.push(directory)
    }
    return ended
  }

  /** Some upgrades keep their state, which would then collect roots for ever. Returns the directories of all but each process's last one. */
  #outdatedRoots(): string[] {
    const space = findOccupant(this.paths.state)?.space
    const unused = this.roots().filter(
      name => !this.#inUse.includes(name) && findOwnerState(this.#realOf(name)) === space
    )
    // Each mount changes the work folder.
    const usedMs = (name: string) => statSync(join(this.#realOf(name), 'work'), { throwIfNoEntry: false })?.mtimeMs ?? 0
    const isLater = (other: string, name: string) => isSameProcess(other, name) && usedMs(other) > usedMs(name)
    return unused
      .filter(name => usedMs(name) > 0 && unused.some(other => isLater(other, name)))
      .map(name => this.#realOf(name))
  }

  /**
   * Detaches all volumes from their states, because a backup replaces those states. The next start sets newer files aside, unless the restored
   * version or the operator keeps their volume.
   *
   * @param version the version of the present files
   */
  async loosenAll(
    version: number,
    backup: { readonly version: number; readonly space: string | undefined }
  ): Promise<void> {
    for (const directory of this.#names().map(name => this.#realOf(name))) {
      const space = findOccupant(directory)?.space ?? ''
      const isDroppedLater = findLooseness(directory) === 'dropped' && (findWriter(space) ?? 0) > backup.version
      if (findOwnerState(directory) === undefined && !isDroppedLater) continue
      await loosen(directory, version, space === backup.space ? 'dropped' : 'newer')
    }
  }

  async #settleUnused(programs: readonly Declared[]): Promise<void> {
    for (const name of programs.flatMap(each => volumesOf(each)))
      if (!this.#inUse.includes(name)) await this.settle(name)
  }

  /** Gives a volume the folder that the operator has named, or else one inside the peer. */
  protected async settle(name: string): Promise<void> {
    const [directory, values] = [this.#realOf(name), this.config()]
    this.#assertUsable(name)
    const folder = this.#wanted(name, values)
    if (!existsSync(directory) || !existsSync(folder)) {
      await noLinks.makeFolder(join(directory, 'data'))
      for (const path of [directory, this.paths.volumes, this.paths.root]) await noLinks.sync(path)
    }
    if (folder === this.#present(name)) return noLinks.makeFolder(storeOf(directory))
    await discardSnapshot(directory)
    await bind(directory, folder)
    await copyAccessToSnapshots(directory)
  }

  #assertUsable(name: string): void {
    const flaw = this.#flawOf(name, this.config())
    if (flaw !== undefined) throw new InstarError('StateDamaged', `The volume ${name} cannot be used, because ${flaw}.`)
  }

  /** Says why a volume cannot have the folder that `values` name, and what to do. */
  #flawOf(name: string, values: ConfigValues): string | undefined {
    const [folder, before] = [this.#wanted(name, values), this.#present(name)]
    if (values[prefix + name] !== undefined) {
      const others = namesIn(values).flatMap(each => (each === name ? [] : this.#wanted(each, values)))
      const flaw = flawOfFolder(folder, [this.paths.root, ...boundFolders(this.paths.state), ...others])
      if (flaw !== undefined) return flaw
      const keys = this.paths.keys?.find(each => existsSync(each) && isInside(folder, realpathSync.native(each)))
      if (keys !== undefined) return `the service could read the keys in ${keys}: move them out of ${folder}`
    }
    if (hasFiles(folder)) return undefined
    if (hasFiles(before))
      return `its files are in ${before}, and ${folder} is empty: stop the peer, and move them there first`
    const binding = findBinding(this.#realOf(name))
    if (binding?.folder !== folder || !existsSync(folder) || binding.mountPoint === mountPointOf(folder))
      return undefined
    return `${folder} is empty, and its disk has changed: mount the disk at ${binding.mountPoint} again, or put the files back`
  }

  #wanted(name: string, values: ConfigValues): string {
    const named = values[prefix + name]
    if (named === undefined) return join(this.#realOf(name), 'data')
    return isAbsolute(named) && existsSync(named) ? realpathSync.native(named) : named
  }

  #present(name: string): string {
    return findBinding(this.#realOf(name))?.folder ?? join(this.#realOf(name), 'data')
  }

  #names(): string[] {
    const all = existsSync(this.paths.volumes) ? noLinks.list(this.paths.volumes) : []
    return all.filter(name => /^\w+$/.test(name) && !this.#spared.includes(name))
  }

  #realOf(name: string): string {
    return join(this.paths.volumes, name)
  }

  /** Returns the directory of a volume's copy in a rehearsal. */
  copyDirectoryOf(name: string): string {
    return join(storeOf(this.#realOf(name)), `copy${scratchSuffix}`, name)
  }
}

function volumesOf(program: Declared, which?: 'rolled back'): string[] {
  return [...foldersOf(program, which), ...rootNamesOf(program)]
}

async function describeLeftBehind(root: string): Promise<string | undefined> {
  const files = await writtenFilesIn(root)
  if (files.length === 0) return undefined
  const size = sizeWords(files.reduce((sum, each) => sum + each.bytes, 0))
  const some = files.slice(0, 3).map(each => JSON.stringify(each.path.slice(0, 200)))
  return `An earlier image has written ${size} outside its volumes, such as ${some.join(', ')}. The running version does not see these files. They stay in ${root} as long as the old state does. If they are data, ask the authors for a volume there.`
}

function namesIn(values: ConfigValues): string[] {
  return Object.keys(values).flatMap(key => (key.startsWith(prefix) ? key.slice(prefix.length) : []))
}

function flawOfFolder(folder: string, taken: readonly string[]): string | undefined {
  if (!isAbsolute(folder)) return `${folder} is a relative path: write one such as /srv/media`
  if (!existsSync(folder) || !statSync(folder).isDirectory())
    return `there is no folder ${folder}: create it, or mount its disk`
  // A rollback of the outer folder would move the inner one, and a service could replace the inner one by a link.
  const other = taken.find(each => isInside(each, folder) || isInside(folder, each))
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
  return existsSync(folder) && (isClosed(folder) || noLinks.list(realpathSync(folder)).some(isOfService))
}
