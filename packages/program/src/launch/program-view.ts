import { lstatSync, realpathSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { constants } from 'node:os'
import { join } from 'node:path'
import { InstarError, sandboxReleasePath, usesDataFolder, type ProcessPlan, type ProgramPlan } from '@instar/formats'
import { listOperatorMounts } from '@instar/driver'
import { dataFolderOf, findFolderBinding, isFolderUnreadable, snapshotsFolderName } from '@instar/driver/files'
import { resolveImageUser, resolvePathInRoot, type ImageRoot, type Launcher, type SandboxAccess } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'
import { isDataFolderUnused } from '../files/directories.js'
import type { FolderVolumes, VolumeMount } from '../files/folder-volumes.js'
import { computeRootVolumeName } from '../files/roots.js'
import { findMachineTimeZone, validateOperatorMount } from './operator-settings.js'

const previousPath = '/instar/previous'

interface CommandFolderViewInit {
  readonly launcher: Pick<Launcher, 'sandbox'>
  readonly program: ProgramPlan
  readonly process: ProcessPlan
  readonly folderOf: (bundle: string) => Promise<string>
  readonly stateDirectory: string
  readonly shownDirectory: string
  readonly outsideAccess: 'write' | 'read'
  readonly overlays?: ReadonlyMap<string, unknown> | undefined
  readonly values: ConfigValues
  readonly volumes?: FolderVolumes | undefined
}

/** The folders that one command of a program can access. Each path is the one that the command sees. */
interface CommandFolderView {
  readonly cwd: string
  readonly data: string
  readonly folders: readonly VolumeMount[]
  readonly previous: string | undefined
  readonly reach: SandboxAccess
}

/**
 * Works out the bind mounts of one command, and the paths at which the command sees its folders.
 * @param work an additional folder in which the command may write
 * @param shown additional folders that the command may read
 */
export async function buildCommandFolderView(
  place: CommandFolderViewInit,
  words: readonly string[],
  work?: string,
  shown: ReadonlyArray<{ readonly from: string; readonly to: string }> = []
): Promise<CommandFolderView> {
  const { launcher, program, folderOf, stateDirectory, shownDirectory } = place
  const isNamed = JSON.stringify([words, place.process.env]).includes('{previous}')
  const release = await folderOf(place.process.bundle)
  const previous = isNamed && program.previous !== undefined ? await folderOf(program.previous) : undefined
  const data = dataFolderOf(shownDirectory)
  const folders = place.volumes?.mountsOf(program) ?? []
  if (launcher.sandbox === undefined) return { cwd: release, data, folders, previous, reach: {} }
  const root = computeRootVolumeName(program, place.process)
  const files = await realpath(release)
  const read = [{ from: files, to: sandboxReleasePath }, ...shown]
  if (previous !== undefined) read.push({ from: await realpath(previous), to: previousPath })
  const write: typeof read = []
  // During an overlap, the peer copies and moves the data folder while the programs run. A write could then get lost, so the folder is
  // mounted read-only.
  const isReadOnly = program.overlap === true && !usesDataFolder(program) && isDataFolderUnused(shownDirectory)
  const ofData = isReadOnly ? read : write
  ofData.push({ from: dataFolderOf(stateDirectory), to: data })
  if (work !== undefined) write.push({ from: work, to: work })
  const outside = { read, write }[place.outsideAccess]
  for (const { path, copy } of folders) {
    const mounts = copy === undefined ? outside : write
    mounts.push({ from: copy ?? path, to: path })
  }
  const live = folders.map(each => each.path)
  const own = listExtraMounts(place).map((each, i) => {
    const to = root === undefined ? each.to : `/instar/mounts/${i}`
    ;(each.isWritable ? outside : read).push({ from: realpathSync.native(each.from), to })
    live.push(realpathSync.native(each.from))
    return { from: to, to: each.to }
  })
  // The sandbox hides the peer's snapshot folder. That folder can lie only inside a folder that the operator has bound. In any other
  // folder, an entry with the same name belongs to the service (R26).
  const snapshots = [{ path: data, isBound: findFolderBinding(shownDirectory) !== undefined }, ...folders]
    .flatMap(each => (each.isBound ? each.path : []))
    .flatMap(folder => (isFolderUnreadable(folder) ? [] : join(folder, snapshotsFolderName)))
    .filter(path => lstatSync(path, { throwIfNoEntry: false })?.isDirectory())
  const overlays = [{ name: 'data', path: data }, ...folders].filter(each => place.overlays?.has(each.name))
  const reach = { read, write, live, overlays, hide: snapshots }
  const view = { cwd: sandboxReleasePath, data, folders, previous: previous && previousPath, reach }
  if (root === undefined) return view
  const { container, uid = 0, gid = 0 } = place.process.image ?? {}
  return mapViewIntoImage(
    view,
    { ...place.process, words, work, files },
    [...shown.map(({ to }) => ({ from: to, to })), ...own],
    { name: root, ...(container ? { uid, gid } : resolveImageUser(place.process, files)) }
  )
}

/** Validates the operator's mounts for a process. @throws InstarError ProcessNotStarted */
export function assertMountsUsable({ process, values, volumes, launcher }: CommandFolderViewInit): void {
  for (const each of listOperatorMounts(values, process.name)) {
    const problem = validateOperatorMount(each, values, volumes?.listPrivateFolders() ?? [], launcher.sandbox?.write)
    if (problem !== undefined)
      throw new InstarError('ProcessNotStarted', `The mount at ${each.to} cannot be used, because ${problem}.`)
  }
}

/** Lists the operator's mounts and, for a container, a mount of the machine's time zone file. @throws InstarError ProcessNotStarted */
function listExtraMounts(place: CommandFolderViewInit) {
  assertMountsUsable(place)
  const { process, values } = place
  const mounts = listOperatorMounts(values, process.name)
  const zone = process.image?.container && findMachineTimeZone()
  return zone ? [{ from: zone.file, to: zone.file, isWritable: false }, ...mounts] : mounts
}

/**
 * Maps the folders that a command can access to their paths inside an image. A volume is available there only if the image mounts it, or if
 * the command names it in a placeholder.
 */
function mapViewIntoImage(
  view: CommandFolderView,
  command: ProcessPlan & { words: readonly string[]; work: string | undefined; files: string },
  further: ImageRoot['mounts'],
  root: Pick<ImageRoot, 'name' | 'uid' | 'gid'>
): CommandFolderView {
  const { image, env, words, work, files } = command
  const { cwd = '/', stopSignal = '', mounts: declared = {} } = image ?? {}
  const volumes = [{ name: 'data', path: view.data, copy: undefined }, ...view.folders]
  const pathOf = (volume: string): string =>
    Object.keys(declared).find(to => declared[to]?.volume === volume && !declared[to].subpath) ??
    `/instar/volumes/${volume}`
  const named = volumes.filter(({ name }) => JSON.stringify([words, env]).includes(`{${name}}`))
  const wanted = { ...Object.fromEntries(named.map(({ name }) => [pathOf(name), { volume: name }])), ...declared }
  const mounts: Array<ImageRoot['mounts'][number]> = Object.entries<(typeof declared)[string]>(wanted).map(
    ([to, { volume, subpath, readOnly }]) => {
      const from = volumes.find(each => each.name === volume)?.path
      // A mount without a volume is a file that was published with the release. It comes from the bundle, where no process can replace it
      // with a symbolic link.
      return {
        from: from ?? sandboxReleasePath + resolvePathInRoot(files, to),
        to,
        subpath,
        isReadOnly: readOnly === true || !from
      }
    }
  )
  for (const path of [view.previous, work]) if (path !== undefined) mounts.push({ from: path, to: path })
  const signal = Object.hasOwn(constants.signals, stopSignal) ? (stopSignal as NodeJS.Signals) : 'SIGTERM'
  return {
    cwd,
    data: pathOf('data'),
    previous: view.previous,
    folders: view.folders.map(each => ({ ...each, path: pathOf(each.name) })),
    reach: { ...view.reach, image: { ...root, mounts: [...mounts, ...further], stopSignal: signal } }
  }
}
