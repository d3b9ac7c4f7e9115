/** The exports of `@instar/node/mirror`. They read and write mirrors, without running a peer. */
export { openStoppedPeer, type CarriedPeer } from './transfer/carried-peer.js'
export { openMirror } from './transfer/mirror-fetcher.js'
export { exportMirror, exportTar } from './transfer/export-mirror.js'
export { importMirror, type Carried } from './transfer/import-mirror.js'
