import { chmod, mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { InstarError, omitUndefined, useAndClose } from '@instar/formats'
import {
  assertNotRootInUserDirectory,
  dataPaths,
  type DataPaths,
  isDatabaseLockedError,
  pathExists,
  syncPath,
  toDiskError,
  translateDiskErrors
} from '@instar/disk'
import type { PrivateKey } from '@libp2p/interface'
import { AuditLog } from './audit-log.js'
import { readOrCreateIdentityKey } from './identity.js'
import { assertSupportedDataFormat, writeReleaseMarker } from './release-marker.js'
import { PeerDatabase } from './store.js'

/** An open data directory, locked by this process. */
export interface DataDirectory {
  readonly paths: DataPaths
  /** The Ed25519 key of the peer. The peer id is made from its public half. */
  readonly identity: PrivateKey
  /**
   * The number of times that this directory has been opened, including now. Other peers use it to recognize announcements from this peer's
   * latest run (§13).
   */
  readonly bootEpoch: number
  /** Stores a boot epoch, so that the next startup uses a higher one. Resolves when the value is on disk. */
  keepEpoch(epoch: number): Promise<void>
  readonly store: PeerDatabase
  readonly audit: AuditLog
  close(): Promise<void>
}

/** The key under which the store keeps the certificates of this peer. */
export const ownCertificatesKey = 'own-certificates'
const bootEpochKey = 'boot-epoch'

/**
 * Locks and opens the data directory of a peer. Creates the directory (mode 0700) and the identity key (0600) if they are missing.
 *
 * The lock is an operating system lock on `store/LOCK`, so it is released when the process is killed. The pid file is used only to identify
 * the process in error messages.
 *
 * @throws InstarError DataDirectoryInUse, DataDirectoryDamaged, KeyUnsafe, DiskFull, AccessDenied, OtherRelease
 */
export async function openDataDirectory(
  root: string,
  options: { readonly now?: () => number } = {}
): Promise<DataDirectory> {
  const paths = dataPaths(root)
  await translateDiskErrors(root, () => makeDirectory(root))
  // Refuse to run as root in another user's directory. Check the owner of the configuration file as well as that of the identity key. The
  // user could delete the key to evade the check, and put a command into the configuration, which root would then run.
  for (const owned of [paths.identityKey, paths.config]) assertNotRootInUserDirectory(root, owned)
  await assertSupportedDataFormat(root)
  await assertNotRestoring(root)
  const store = await openLockedStore(paths)
  let opened: AuditLog | undefined
  try {
    await translateDiskErrors(pidPath(paths), () => writeFile(pidPath(paths), `${process.pid}\n`, { mode: 0o600 }))
    const identity = await readOrCreateIdentityKey(paths.identityKey)
    const audit = (opened = await AuditLog.open({ directory: paths.audit, store, now: options.now ?? Date.now }))
    await writeReleaseMarker(root)
    const bootEpoch = await incrementBootEpoch(store)
    return {
      paths,
      identity,
      bootEpoch,
      store,
      audit,
      keepEpoch: epoch => writeBootEpoch(store, epoch),
      close: () => close(paths, store, audit)
    }
  } catch (thrown) {
    await opened?.close()
    await store.close()
    throw thrown
  }
}

/**
 * Returns the trust documents of a stopped peer, unverified. Unlike {@link openDataDirectory}, it does not increment the boot epoch, and
 * does not record this release of Instar in the directory.
 *
 * @throws InstarError like {@link openDataDirectory}
 */
export async function loadTrustDocuments(root: string): Promise<Uint8Array[]> {
  const paths = dataPaths(root)
  if (!(await pathExists(paths.store))) return []
  // Refuse to run as root in another user's directory, because the database creates files even for a read.
  assertNotRootInUserDirectory(root, paths.store)
  await assertSupportedDataFormat(root)
  await assertNotRestoring(root)
  const stored = await useAndClose(await openLockedStore(paths), store => store.readTrust())
  return stored?.documents.map(each => each.bytes) ?? []
}

/**
 * Refuses a data directory into which a backup is only partly restored.
 *
 * @throws InstarError DataDirectoryDamaged if a restore has replaced only some of the files
 */
export async function assertNotRestoring(root: string): Promise<void> {
  if (!(await pathExists(dataPaths(root).restoring))) return
  throw new InstarError(
    'DataDirectoryDamaged',
    `The restore of a backup into ${root} has not finished: run \`instar peer restore <file>\` again.`
  )
}

async function makeDirectory(root: string): Promise<void> {
  const made = await mkdir(root, { recursive: true, mode: 0o700 })
  if (made === undefined) await chmod(root, 0o700)
  else await syncPath(dirname(made))
}

async function openLockedStore(paths: DataPaths): Promise<PeerDatabase> {
  try {
    return await PeerDatabase.open(paths.store)
  } catch (thrown) {
    // If another process is writing to the database, files can disappear while this process reads them.
    const isInUse =
      isDatabaseLockedError(thrown) || (thrown instanceof InstarError && thrown.code === 'DataDirectoryInUse')
    if (!isInUse) throw toDiskError(paths.store, thrown)
    const owner = (await readFile(pidPath(paths), 'utf8').catch(() => '')).trim()
    const who = /^\d+$/.test(owner) ? `process ${owner}` : 'another process'
    throw new InstarError(
      'DataDirectoryInUse',
      `The data directory ${paths.root} is in use by ${who}: stop that peer first, or give this one a directory of its own.`,
      { detail: { path: paths.root, ...omitUndefined({ pid: owner === '' ? undefined : owner }) }, cause: thrown }
    )
  }
}

/** Increments the epoch, and stores it before use. If two runs shared an epoch, other peers could not tell their announcements apart. */
async function incrementBootEpoch(store: PeerDatabase): Promise<number> {
  const stored = await store.readValue(bootEpochKey)
  const epoch = (stored === undefined ? 0 : Number(Buffer.from(stored).toString('utf8'))) + 1
  await writeBootEpoch(store, epoch)
  return epoch
}

function writeBootEpoch(store: PeerDatabase, epoch: number): Promise<void> {
  return store.writeValue(bootEpochKey, Buffer.from(String(epoch)))
}

async function close(paths: DataPaths, store: PeerDatabase, audit: AuditLog): Promise<void> {
  await audit.close()
  // Delete the pid file before releasing the lock, because the next process may write its own pid file as soon as the lock is free.
  await rm(pidPath(paths), { force: true })
  await store.close()
}

function pidPath(paths: DataPaths): string {
  return join(paths.root, 'pid')
}
