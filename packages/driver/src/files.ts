/** The layout of a state directory, which the peer and the drivers share. */
export {
  bindDataFolder,
  bindingFileOf,
  claimFileName,
  dataFolderOf,
  findFolderBinding,
  findMountPoint,
  listBoundFolders,
  snapshotsFolderName,
  snapshotStoreOf,
  writeFolderBinding
} from './files/binding.js'
export {
  isFolderUnreadable,
  isServiceEntry,
  joinPathBytes,
  listServiceEntries,
  reservedNames,
  syncChangedEntries
} from './files/entries.js'
export {
  assertNotOverwrittenByOlderCopy,
  computeFolderIdentity,
  findDataFolderProblem,
  findFolderClaim,
  findStamp,
  isStampCurrent,
  removeStamps,
  writeFolderClaim,
  writeStamp
} from './files/stamp.js'
