/** The exports of `@instar/node/mirror`. They read and write mirrors, without running a peer. */
export { openStoppedPeer, type MirrorTransferPeer } from './transfer/transfer-peer.js'
export { openMirror } from './transfer/mirror-fetcher.js'
export { exportMirror, exportMirrorAsTar } from './transfer/export-mirror.js'
export { importMirror, type MirrorImportResult } from './transfer/import-mirror.js'
