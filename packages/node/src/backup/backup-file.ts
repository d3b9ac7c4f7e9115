// Writes a backup, and restores one. A restore first unpacks and checks everything, and changes nothing if that fails. It then writes the
// marker file `restoring`, moves all old files to a separate folder, and moves the new files into place. No peer starts while the marker
// exists, and a restore that was killed can be repeated.

import { existsSync } from 'node:fs'
import { copyFile, mkdir, readdir, rename, rm, type FileHandle } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { formatCount, ignoreErrorCode, ignoreMissingFile, InstarError, useAndClose } from '@instar/formats'
import {
  assertNotRootInUserDirectory,
  dataPaths,
  pathExists,
  removeDirectory,
  syncPath,
  writeFileSynced,
  type DataPaths
} from '@instar/disk'
import type { ServiceFiles } from '@instar/driver'
import { syncChangedEntries } from '@instar/driver/files'
import {
  assertSupportedDataFormat,
  type DataDirectory,
  openDataDirectory,
  ownCertificatesKey,
  PeerDatabase,
  readOrCreateIdentityKey
} from '@instar/network/store'
import {
  markRestoredCallsAsPossiblyDelivered,
  readStateMeta,
  resetSubscriptionHistory
} from '@instar/simulator-runtime/peer'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { readStoredOperatorRestrictions } from '../engine/stored-stops.js'
import { assertDriverPresent, type DriverOptions, loadServiceFiles, maybeLoadProgramDriver } from '../plugins.js'
import { packBackupArchive, type PackOptions, unpackBackupArchive } from './archive.js'
import { backupMetadataFileName, type BackupMetadata } from './copy-peer.js'
import { type BackupSettingDifferences, loadJsonObject, mergeRestoredSettings } from './restored-settings.js'

/**
 * Verifies the folder that `copyPeerForBackup` has created, packs it into a backup file, and deletes the folder.
 * @throws InstarError BadInput if the folder holds a program, and `drivers` cannot handle it; StateDamaged, DataDirectoryDamaged
 */
export async function writeBackup(
  folder: string,
  file: string,
  { signal, asOwner = work => work(), drivers }: Omit<PackOptions, 'access'> & DriverOptions
): Promise<void> {
  // Check this before the `try`, so that a wrong path is not deleted.
  await asOwner(async () => {
    if (!(await pathExists(join(folder, backupMetadataFileName))))
      throw new InstarError('BadInput', `${folder} is no copy for a backup: ask the running peer for one first.`)
  })
  try {
    const access = (await maybeLoadProgramDriver({ drivers }))?.attributes
    // Check first that the copied databases can be opened. A backup with a damaged database must not replace the last good backup.
    await asOwner(async () => {
      assertDriverPresent({ drivers }, dataPaths(dirname(folder)))
      await readStateMeta(dataPaths(folder).state)
      await useAndClose(await PeerDatabase.open(dataPaths(folder).store), store => store.readTrust())
    })
    await packBackupArchive(dataPaths(folder).root, file, { signal, asOwner, access })
  } finally {
    await asOwner(() => removeDirectory(folder))
  }
}

export interface RestoreBackupInit extends DriverOptions {
  readonly dataDirectory: string
  readonly file: string
  /** An open handle of `file`, if the caller has one. */
  readonly opened?: FileHandle
  /**
   * Whether to send or drop the calls in the backup's outbox. The peer may already have sent them after the backup was made. This option is
   * required only if there are such calls.
   */
  readonly queuedCalls?: 'send' | 'drop' | undefined
  /** Runs after all checks. If it returns false, nothing is restored. */
  readonly confirm: (index: BackupMetadata & BackupSettingDifferences) => Promise<boolean>
  readonly now: () => number
}

export interface RestoredBackup extends BackupMetadata, BackupSettingDifferences {
  readonly restored: boolean
  /** The folder with the replaced files, if there were any. */
  readonly aside?: string | undefined
}

const { signal: never } = new AbortController()

/**
 * Restores a backup into an empty data directory, or over the data directory of the peer that it was made from. That peer must be stopped.
 * Replaced files are moved aside, not deleted.
 *
 * @throws InstarError BadInput if the backup is damaged, or belongs to another peer or network; DataDirectoryInUse, DiskFull, AccessDenied
 */
export async function restoreBackup(init: RestoreBackupInit): Promise<RestoredBackup> {
  const paths = dataPaths(init.dataDirectory)
  const unpacked = dataPaths(join(paths.root, 'restore.new'))
  await mkdir(paths.root, { recursive: true, mode: 0o700 })
  assertNotRootInUserDirectory(paths.root, paths.identityKey)
  const files = await loadServiceFiles(init, paths)
  let old = await openExistingPeer(paths)
  try {
    await removeDirectory(unpacked.root)
    await mkdir(unpacked.root, 0o700)
    await unpackBackupArchive(init.file, unpacked.root, init.opened, (await maybeLoadProgramDriver(init))?.attributes)
    await assertSupportedDataFormat(unpacked.root, init.file)
    const whole = await readBackupMetadata(unpacked, init.file)
    await assertSamePeer(paths, whole, init.file)
    const index = { ...whole, ...(await mergeRestoredSettings(paths, unpacked, whole)) }
    await files.open()
    await files.assertReplaceable(index)
    await applyQueuedCallsChoice(unpacked, index, init)
    await resetSubscriptionHistory(unpacked.state)
    if (!(await init.confirm(index))) return { ...index, restored: false }
    await useAndClose(await openDataDirectory(unpacked.root, init), async restored => {
      if (old !== undefined) await carryOverNewerRecords(old, restored)
      await restored.audit.append({ event: 'backupRestored', made: index.made, version: index.version })
    })
    await syncChangedEntries(unpacked.root, never)
    await writeFileSynced(paths.restoring, '', 'w')
    // Close the old data directory before its files are replaced. Otherwise its open database would write into the restored folder. Closing
    // also releases the lock, but the marker file `restoring` now keeps peers from starting.
    await old?.close()
    old = undefined
    const aside = await replaceFiles({ paths, unpacked, files }, index, init.now())
    await rm(paths.restoring)
    await syncPath(paths.root)
    return { ...index, restored: true, aside }
  } finally {
    await old?.close()
    await removeDirectory(unpacked.root)
  }
}

/**
 * Opens and locks the data directory that the restore replaces. Returns undefined if there is none, or if it is damaged, which is a common
 * reason for a restore.
 */
async function openExistingPeer({ root, identityKey }: DataPaths): Promise<DataDirectory | undefined> {
  return existsSync(identityKey) ? openDataDirectory(root).catch(ignoreErrorCode('DataDirectoryDamaged')) : undefined
}

async function readBackupMetadata({ root }: DataPaths, file: string): Promise<BackupMetadata> {
  const index = await loadJsonObject(join(root, backupMetadataFileName))
  if (index?.['format'] === 1) return index as unknown as BackupMetadata
  throw new InstarError('BadInput', `${file} has a format that this release cannot read: update Instar.`)
}

async function assertSamePeer(
  { root, identityKey, config }: DataPaths,
  index: BackupMetadata,
  file: string
): Promise<void> {
  // If the identity key is damaged, the peer's id is unknown, so check only that the backup belongs to the same network.
  const key = existsSync(identityKey) ? await readOrCreateIdentityKey(identityKey).catch(() => undefined) : undefined
  const isSameNetwork = ((await loadJsonObject(config))?.['network'] ?? index.network) === index.network
  if (isSameNetwork && (key === undefined || peerIdFromPrivateKey(key).toString() === index.peer)) return
  throw new InstarError(
    'BadInput',
    `${file} is the backup of another ${isSameNetwork ? 'peer' : 'network'} than the one in ${root}: choose the right file, or an empty folder with --data.`
  )
}

async function applyQueuedCallsChoice(
  { state }: DataPaths,
  { peer }: BackupMetadata,
  init: RestoreBackupInit
): Promise<void> {
  const count = await markRestoredCallsAsPossiblyDelivered(state, peer, init.queuedCalls ?? 'send')
  if (count === 0 || init.queuedCalls !== undefined) return
  throw new InstarError(
    'BadInput',
    `${init.file} has ${formatCount(count, 'queued call')} that the peer may have sent after the backup: add --queued-calls send, which can run a call twice, or --queued-calls drop, which makes it a dead letter.`
  )
}

/**
 * Copies the peer's epoch, its certificates and any newer trust documents from the old data directory into the restored one. Otherwise a
 * restore could undo a halt, a key revocation (R19) or a renewed membership. The peer could also reuse the sequence numbers of earlier
 * announcements.
 */
async function carryOverNewerRecords(old: DataDirectory, restored: DataDirectory): Promise<void> {
  await restored.keepEpoch(Math.max(old.bootEpoch, restored.bootEpoch))
  // Ignore read errors. If the old directory's records are damaged, the records from the backup are used instead.
  const certificates = await old.store.readValue(ownCertificatesKey).catch(() => undefined)
  if (certificates !== undefined) await restored.store.writeValue(ownCertificatesKey, certificates)
  const present = await old.store.readTrust().catch(() => undefined)
  const backedUp = await restored.store.readTrust()
  // The admission document can be split into pages. Skip those pages in this comparison. Otherwise a newer admission document without pages
  // would wrongly look older than the one in the backup.
  const isCovered = ({ role, version }: { role: string; version: number }) =>
    role === 'admission-page' || present?.documents.some(each => each.role === role && each.version >= version)
  if (present !== undefined && backedUp?.documents.every(isCovered) === true) await restored.store.writeTrust(present)
}

const replacedPathNames = [
  'stateBinding',
  'state',
  'httpKeys',
  'journal',
  'bundles',
  'genesis',
  'launcher',
  'release',
  'history',
  'databases',
  'serviceConfig',
  'ports',
  'processes',
  'owners',
  'memberAddresses',
  'config',
  'sandboxed',
  'audit',
  'store',
  'identityKey'
] as const

/** Moves the old files aside, and the restored ones into place. Returns the folder with the old files, if there were any. */
async function replaceFiles(
  { paths, unpacked, files }: { readonly paths: DataPaths; readonly unpacked: DataPaths; readonly files: ServiceFiles },
  backup: BackupMetadata,
  nowMs: number
): Promise<string | undefined> {
  const aside = join(paths.aside, new Date(nowMs).toISOString().replaceAll(':', '-'))
  await mkdir(aside, { recursive: true, mode: 0o700 })
  const present = (await readStoredOperatorRestrictions(paths)).journal.findLast(each => each.type === 'running')
  const replacePeerFiles = async (): Promise<void> => {
    for (const name of replacedPathNames) {
      // Copy the configuration files instead of moving them, so that they are never missing. If this restore is killed, the next attempt
      // needs the current settings.
      const setAside = /config$/i.test(name) && existsSync(unpacked[name]) ? copyFile : rename
      await setAside(paths[name], join(aside, basename(paths[name]))).catch(ignoreMissingFile)
      await rename(unpacked[name], paths[name]).catch(ignoreMissingFile)
    }
  }
  const version = present?.version ?? backup.version
  await files.replace({ backup, unpacked, aside: dataPaths(aside), version, replacePeerFiles })
  for (const path of [aside, paths.aside, paths.root]) await syncPath(path)
  if ((await readdir(aside)).length > 0) return aside
  await removeDirectory(aside)
  return undefined
}
