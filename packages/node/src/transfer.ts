/** The exports of `@instar/node/mirror`. They read and write mirrors and offline files, without running a peer. */
export { openStoppedPeer, type CarriedPeer } from './transfer/carried-peer.js'
export type { Carried } from './transfer/carrier.js'
export { openMirror } from './transfer/mirror-fetcher.js'
export { exportMirror, type ExportedMirror, type ExportMirrorInit } from './transfer/export-mirror.js'
export { importMirror, type ImportMirrorInit } from './transfer/import-mirror.js'
export { exportOffline, type ExportedOffline, type ExportOfflineInit } from './transfer/export-offline.js'
export { importOffline, type ImportOfflineInit } from './transfer/import-offline.js'
export type { OfflineContents } from './transfer/offline-inspect.js'
