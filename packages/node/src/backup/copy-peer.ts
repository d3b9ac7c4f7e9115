// A backup has two steps. The running peer copies its files into a folder of its data directory. The `instar` command then packs that
// folder, because the peer may lack permission to write where the operator wants the file. The peer's own files are crash-consistent: they
// look as if the peer had been killed. The service's data looks as it does after a clean stop.

import { existsSync } from 'node:fs'
import { copyFile, mkdir, realpath, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { randomBytes } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import {
  classAtVersion,
  describeSnapshotCoverage,
  ignoreMissingFile,
  InstarError,
  listFolderVolumes,
  markVolumesExcludedFromCopies,
  omitUndefined,
  toIsoTime,
  type PeerState,
  type Program
} from '@instar/core'
import { dataPaths, removeDirectory, translateDiskErrors, type DataPaths } from '@instar/disk'
import { copyDatabase } from '@instar/disk/level'
import type { Driver } from '@instar/driver'
import {
  type BackedUpFolder,
  beginStateBackup,
  type ContainerFileOwnership,
  DirectoryCopy,
  type FolderVolumes,
  type ProgramDriver,
  recordAndResetFileOwners
} from '@instar/program'
import type { DataDirectory } from '@instar/network/store'
import { wallMs } from '../clock.js'

/** The name of the file in a backup that holds its {@link BackupMetadata}. */
export const backupMetadataFileName = 'backup.json'

/** The metadata of a backup: its network, peer, version, time and contents. */
export interface BackupMetadata {
  readonly format: 1
  readonly network: string
  readonly peer: string
  readonly version: number
  readonly made: string
  /** The names of the databases whose rows the backup contains. These are databases that only this peer's program uses. */
  readonly databases?: readonly string[]
  readonly dataFolder?: BackedUpFolder
  readonly volumes?: readonly BackedUpFolder[]
  /** A text that says which parts of a program's data the backup includes. */
  readonly coverage?: string
}

/**
 * A consistent copy of a peer's files, in a folder of its data directory. The caller should delete the folder. Otherwise the peer's cleanup
 * deletes it after a day.
 */
export interface PeerCopy {
  /** The name of the folder that holds the copy. The folder is inside the data directory. */
  readonly folder: string
  readonly version: number
  readonly pauseMs: number
  readonly coverage?: string | undefined
}

export interface CopyPeerForBackupInit {
  readonly config: { readonly network: string }
  readonly directory: DataDirectory
  readonly serviceConfig: { readonly values: Readonly<Record<string, string>> }
  readonly engine: { readonly state: Readonly<PeerState> }
  readonly driver: Pick<Driver, 'whileClosed'>
  readonly programs: Pick<ProgramDriver, 'backUpDatabases'>
  readonly volumes: Pick<FolderVolumes, 'roots'>
  readonly containers: Pick<ContainerFileOwnership, 'mayExist'>
}

/** Copies all files that a restore needs. Calls are paused only while the last changes are copied. @throws InstarError BadInput, DiskFull, Stopped */
export async function copyPeerForBackup(init: CopyPeerForBackupInit, signal: AbortSignal): Promise<PeerCopy> {
  const { config, directory, engine, driver } = init
  const present = () => markVolumesExcludedFromCopies(runningProgram(engine.state), init.serviceConfig.values)
  const program = present()
  assertNotReplicated(program)
  const from = directory.paths
  // The copy contains the peer's private key. So keep it out of the scratch folder, which the service's code can read.
  const folder = `backup-${randomBytes(6).toString('hex')}.new`
  const to = dataPaths(join(from.root, folder))
  const whileClosed = async (work: () => Promise<BackupMetadata>) =>
    engine.state.isWithoutService ? { result: await work(), pauseMs: 0 } : driver.whileClosed(work, signal)
  const copy = async (): Promise<PeerCopy> => {
    const finishState = await beginStateBackup(from.state, to.state, signal)
    const roots = init.volumes.roots()
    const finishVolumes = await beginVolumeBackups(
      [...listFolderVolumes(program, 'rolled back'), ...roots],
      from,
      to,
      signal
    )
    const { result: index, pauseMs } = await whileClosed(async (): Promise<BackupMetadata> => {
      if (!isDeepStrictEqual([present()?.volumes, init.volumes.roots()], [program?.volumes, roots]))
        throw new InstarError('BadInput', 'A release has changed the volumes during the backup: try again.')
      const dataFolder = await finishState()
      const volumes = await finishVolumes()
      const databases = await init.programs.backUpDatabases(to.databases, signal)
      await copyDatabase(from.httpKeys, to.httpKeys)
      for (const name of [
        'journal',
        'identityKey',
        'config',
        'sandboxed',
        'serviceConfig',
        'ports',
        'processes',
        'memberAddresses',
        'release',
        'history'
      ] as const)
        await copyFile(from[name], to[name]).catch(ignoreMissingFile)
      const coverage = program && describeSnapshotCoverage(program, databases ?? [])
      const about = { network: config.network, peer: engine.state.config.peer, version: engine.state.running }
      return {
        format: 1,
        ...about,
        made: toIsoTime(wallMs()),
        ...omitUndefined({ dataFolder, volumes, databases, coverage })
      }
    })
    if (init.containers.mayExist) await recordAndResetFileOwners(to)
    // Copy the trust documents and the code only after the journal has been copied. In a backup they may be newer than the journal, but never older.
    await copyStoreAndAuditLog(directory, to, signal)
    for (const name of ['genesis', 'bundles'] as const) await copyFolder(from[name], to[name], signal)
    // Copy only the current release of Instar, and not an update that is still on trial. After a restore, the peer begins the trial of that
    // update again.
    await mkdir(to.launcher, 0o700)
    await copyFile(from.currentRelease, to.currentRelease).catch(ignoreMissingFile)
    await writeFile(join(to.root, backupMetadataFileName), JSON.stringify(index))
    return { folder, version: index.version, pauseMs, coverage: index.coverage }
  }
  return translateDiskErrors(to.root, copy).catch(async (thrown: unknown) => {
    await removeDirectory(to.root)
    throw thrown
  })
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

/**
 * Copies the store and the audit log so that the two copies match. If one copy were older than the other, the restored peer would report
 * damage. So the copying is repeated until it completes without a new audit line being written.
 */
export async function copyStoreAndAuditLog(
  { paths, audit }: DataDirectory,
  to: DataPaths,
  signal: AbortSignal
): Promise<void> {
  for (let copied = -1; copied !== audit.head().seq;) {
    copied = audit.head().seq
    await copyFolder(paths.audit, to.audit, signal)
    await copyDatabase(paths.store, to.store)
  }
}

async function copyFolder(from: string, to: string, signal: AbortSignal): Promise<void> {
  if (!existsSync(from)) return
  await removeDirectory(to)
  await mkdir(to, 0o700)
  await new DirectoryCopy({ from: await realpath(from), to, signal }).catchUp()
}
