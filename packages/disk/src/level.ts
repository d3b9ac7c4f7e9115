// This entry point opens a LevelDB database only after checking its files, because LevelDB itself skips damaged data without an error.
export { copyDatabase, shareDatabase } from './level/copy-database.js'
export { keepDatabaseFilesOpen } from './level/keep-files-open.js'
export { readLevelManifest } from './level/manifest.js'
export {
  type BinaryLevelDatabase,
  type LevelSnapshot,
  type LockTimeout,
  openVerifiedDatabase,
  syncLevelLogs,
  syncOlderLevelLogs
} from './level/open-verified.js'
export { AutoReopeningDatabase, type KeyValueChange } from './level/reopening-database.js'
export { TableVerifier } from './level/table.js'
