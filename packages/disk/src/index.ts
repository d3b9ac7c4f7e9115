export { AppendOnlyFile } from './append-only-file.js'
export { bundleFolderOf, bundleStoreFolderOf, dataPaths, type DataPaths } from './data-paths.js'
export { isDatabaseLockedError, toDiskError, translateDiskErrors } from './disk-errors.js'
export {
  disableFileSyncs,
  replaceFileAtomically,
  syncFolderTree,
  syncPath,
  trySyncFileSystem,
  writeFileSynced,
  writeSynced
} from './durable-file.js'
export { measureFolderBytes, measureFolderBytesWithinBudget } from './folder-size.js'
export { computeDiskReserveBytes, FreeSpaceMonitor, isDiskFull, measureFreeDiskBytes } from './free-space.js'
export { isInsideFolder } from './is-inside.js'
export { assertNotRootInUserDirectory, pathExists, toPathError } from './path-errors.js'
export { createTemporaryFolder, resolveRealPath, resolveTemporaryRoot } from './real-paths.js'
export { removeDirectory, symlinkSafeFs } from './symlink-safe-fs.js'
export { ScratchFolderManager, scratchSuffix } from './scratch-folder.js'
export { fileDescriptorsMax } from './file-descriptors.js'
export { fileHelper, type FileHelper, setFileHelper } from './file-helper.js'
