// This entry point opens a LevelDB database only after checking its files, because LevelDB itself skips damaged data without an error.
// The caller creates the database. So this package does not depend on `level`, and the signer installs no native module.
export { copyDatabase, shareDatabase } from './level/copy-database.js'
export { keepDatabaseFilesOpen } from './level/keep-files-open.js'
export { type DamageErrorFactory, readLevelManifest } from './level/manifest.js'
export {
  type BinaryLevelDatabase,
  type LevelSnapshot,
  type LockTimeout,
  openVerifiedDatabase,
  syncLevelLogs,
  syncOlderLevelLogs
} from './level/open-verified.js'
export { TableVerifier } from './level/table.js'
