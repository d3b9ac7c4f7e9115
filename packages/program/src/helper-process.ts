// The file helper: a process that works on files as root of the containers' user namespace. It runs the same functions as the peer, but
// with more privileges. The peer calls these functions by name over IPC.

import { measureFolderBytesWithinBudget, removeDirectory, symlinkSafeFs } from '@instar/disk'
import { syncChangedEntries, writeFolderClaim } from '@instar/driver/files'
import { findRootDatabases } from './count/root-databases.js'
import { adoptDirectory } from './files/adopted.js'
import { estimateChangedBytes } from './files/aside.js'
import { countFolderDifferences, hasSameFiles } from './files/compare-folders.js'
import { DirectoryCopy, type DirectoryCopyInit } from './files/copy-directory.js'
import * as dataFolder from './files/data-folder.js'
import { deduplicateSetAsideFiles } from './files/deduplicate-aside.js'
import * as imageFiles from './files/image-files.js'
import * as owners from './files/owners.js'
import { listFilesWrittenToRootVolume } from './files/roots.js'
import { loadFingerprints, saveFingerprints } from './files/snapshot-base.js'
import { IpcChannel, type IpcMessage } from './helper/ipc-channel.js'

const copies = new Map<string, DirectoryCopy>()

async function continueCopy(id: string, init: DirectoryCopyInit, step: 'catchUp' | 'finish', isFirst: boolean) {
  const copy = isFirst ? new DirectoryCopy(init) : copies.get(id)
  if (copy === undefined) throw new Error('the helper for files has ended during a copy')
  copies.set(id, copy)
  return copy[step](init)
}

const channel = new IpcChannel(message => process.send?.(message), {
  ...symlinkSafeFs,
  ...dataFolder,
  ...imageFiles,
  ...owners,
  deduplicateSetAsideFiles,
  adoptDirectory,
  countFolderDifferences,
  removeDirectory,
  measureFolderBytesWithinBudget,
  syncChangedEntries,
  writeFolderClaim,
  listFilesWrittenToRootVolume,
  findRootDatabases,
  hasSameFiles,
  estimateChangedBytes,
  loadFingerprints,
  saveFingerprints,
  continueCopy,
  forgetCopy: (id: string) => copies.delete(id)
})
process.on('message', (message: IpcMessage) => channel.receive(message))
// A service manager may signal all processes at once. The helper ignores that, because the peer needs it during its own shutdown.
for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => undefined)
// The helper exits as soon as its peer is gone, because a new peer may start at once and needs exclusive access to the files.
process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'))
