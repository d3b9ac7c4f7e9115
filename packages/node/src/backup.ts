/** The exports of `@instar/node/backup`. A running peer does not load them. */
export { restoreBackup, writeBackup } from './backup/backup-file.js'
export { acceptDataFolder } from './storage/data-folder-monitor.js'
export { preloadXattrAddon } from '@instar/program'
