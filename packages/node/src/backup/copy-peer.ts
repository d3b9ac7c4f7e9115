// A backup has two steps. The running peer copies its files into a folder of its data directory. The `instar` command then packs that
// folder, because the peer may lack permission to write where the operator wants the file. The peer's own files are crash-consistent: they
// look as if the peer had been killed. The service's data looks as it does after a clean stop.

import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import {
  chmod,
  constants,
  copyFile,
  link,
  lstat,
  mkdir,
  readdir,
  readlink,
  realpath,
  symlink,
  utimes,
  writeFile
} from 'node:fs/promises'
import { join } from 'node:path'
import type { PeerState } from '@instar/core'
import { ignoreMissingFile, toIsoTime } from '@instar/formats'
import { dataPaths, removeDirectory, translateDiskErrors, type DataPaths } from '@instar/disk'
import { copyDatabase } from '@instar/disk/level'
import {
  type BackedUpFiles,
  copyStateDatabases,
  type Driver,
  type PluggedDriver,
  type ServiceBackup
} from '@instar/driver'
import type { DataDirectory } from '@instar/network/store'
import { wallMs } from '../clock.js'

/** The name of the file in a backup that holds its {@link BackupMetadata}. */
export const backupMetadataFileName = 'backup.json'

/** The metadata of a backup: its network, peer, version, time and contents. */
export interface BackupMetadata extends BackedUpFiles {
  readonly format: 1
  readonly network: string
  readonly peer: string
  readonly version: number
  readonly made: string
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
  readonly engine: { readonly state: Readonly<PeerState> }
  readonly driver: Pick<Driver, 'whileClosed'>
  readonly programs: Pick<PluggedDriver, 'beginBackup'>
}

/** Copies all files that a restore needs. Calls are paused only while the last changes are copied. @throws InstarError BadInput, DiskFull, Stopped */
export async function copyPeerForBackup(init: CopyPeerForBackupInit, signal: AbortSignal): Promise<PeerCopy> {
  const { config, directory, engine, driver } = init
  const from = directory.paths
  // The copy contains the peer's private key. So keep it out of the scratch folder, which the service's code can read.
  const folder = `backup-${randomBytes(6).toString('hex')}.new`
  const to = dataPaths(join(from.root, folder))
  const whileClosed = async (work: () => Promise<BackupMetadata>) =>
    engine.state.isWithoutService ? { result: await work(), pauseMs: 0 } : driver.whileClosed(work, signal)
  const copy = async (): Promise<PeerCopy> => {
    const backup = await init.programs.beginBackup(to, signal)
    const { result: index, pauseMs } = await whileClosed(async (): Promise<BackupMetadata> => {
      const files = await backup.finish()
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
      const about = { network: config.network, peer: engine.state.config.peer, version: engine.state.running }
      return { format: 1, ...about, made: toIsoTime(wallMs()), ...files }
    })
    await backup.seal()
    // Copy the trust documents and the code only after the journal has been copied. In a backup they may be newer than the journal, but never older.
    await copyStoreAndAuditLog(directory, to, signal)
    for (const name of (['genesis', 'bundles'] as const).filter(each => existsSync(from[each]))) {
      await mkdir(to[name], 0o700)
      await backup.copyFolder(await realpath(from[name]), to[name])
    }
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

/** Begins the backup of a class. Its whole state is in databases, whose copies take hard links, so nothing is copied in advance. */
export async function beginClassBackup(from: string, to: string, signal: AbortSignal): Promise<ServiceBackup> {
  await mkdir(to, { recursive: true, mode: 0o700 })
  return {
    finish: () => copyStateDatabases(from, to).then(() => ({ volumes: [] })),
    copyFolder: (source, target) => copyFolder(source, target, signal),
    seal: () => Promise.resolve()
  }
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

/** Copies a folder of the peer's own files, and keeps its hard links. A bundle that the peer deletes meanwhile is left out. */
async function copyFolder(from: string, to: string, signal: AbortSignal): Promise<void> {
  if (!existsSync(from)) return
  await removeDirectory(to)
  const copiesByInode = new Map<string, string>()
  const copy = async (source: string, target: string): Promise<void> => {
    signal.throwIfAborted()
    const found = await lstat(source, { bigint: true })
    // The number of a deleted inode can return for another file.
    const inode = `${found.ino} ${found.size} ${found.mtimeNs}`
    const first = copiesByInode.get(inode)
    if (found.isSymbolicLink()) return symlink(await readlink(source), target)
    if (first !== undefined && existsSync(first)) return link(first, target)
    if (found.isFile()) {
      await copyFile(source, target, constants.COPYFILE_FICLONE)
      if (found.nlink > 1) copiesByInode.set(inode, target)
    } else if (found.isDirectory()) {
      await mkdir(target, 0o700)
      const names = (await readdir(source).catch(ignoreMissingFile)) ?? []
      for (const name of names) await copy(join(source, name), join(target, name)).catch(ignoreMissingFile)
      if (!existsSync(source)) return removeDirectory(target)
      await chmod(target, Number(found.mode) & 0o7777)
    } else return
    await utimes(target, found.atime, found.mtime)
  }
  await copy(await realpath(from), to)
}
