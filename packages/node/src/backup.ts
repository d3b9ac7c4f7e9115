/** The exports of `@instar/node/backup`. A running peer does not load them. */
export { restoreBackup, writeBackup } from './backup/backup-file.js'
export { acceptDataFolder } from './storage/data-watch.js'
export { preloadXattrAddon } from '@instar/program'
