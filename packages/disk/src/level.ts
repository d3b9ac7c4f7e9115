// This entry point opens a LevelDB database only after checking its files, because LevelDB itself skips damaged data without an error.
export { copyDatabase } from './level/copy-database.js'
export { holdFiles } from './level/hold-files.js'
export { readManifest } from './level/manifest.js'
export {
  syncLogs,
  syncOlderLogs,
  type Database,
  openVerified,
  type Snapshot,
  type Patience
} from './level/open-verified.js'
export { type Change, ReopeningDatabase } from './level/reopening-database.js'
export { TableVerifier } from './level/table.js'
