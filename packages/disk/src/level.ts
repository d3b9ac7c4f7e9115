// This entry point opens a LevelDB database only after checking its files, because LevelDB itself skips damaged data without an error.
// The caller creates the database. So this package does not depend on `level`, and the signer installs no native module.
export { copyDatabase, shareDatabase } from './level/copy-database.js'
export { keepDatabaseFilesOpen } from './level/keep-files-open.js'
export { type DamageErrorFactory, readLevelManifest } from './level/manifest.js'
export { iterateWithoutSnapshot } from './level/native-snapshots.js'
export {
  type BinaryLevelDatabase,
  type LockTimeout,
  openVerifiedDatabase,
  syncLevelLogs,
  syncOlderLevelLogs
} from './level/open-verified.js'
export type { LevelIterator, LevelKeyRange } from './level/past-iterator.js'
export {
  type LevelOperation,
  type LevelRange,
  type LevelSnapshot,
  type LevelWriteOptions,
  SerialDatabase
} from './level/serial-database.js'
export { TableVerifier } from './level/table.js'
