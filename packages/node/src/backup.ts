/** The exports of `@instar/node/backup`. A running peer does not load them. */
export { restoreBackup, writeBackup } from './backup/backup-file.js'
export { acceptMismatchedDataFolder } from './storage/data-folder-monitor.js'
