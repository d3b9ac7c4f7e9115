// The entry point `@instar/core/for-schedules`. Peers load it into the sandbox that runs scheduling functions, so its modules must not
// import any package.

export { defined } from '../primitives/defined.js'
export { namePeers } from '../state/gate.js'
export { isOpenAt, openingAfter } from '../descriptor/maintenance-window.js'
export { timeIn } from '../descriptor/local-time.js'
export { plural } from '../words.js'
export { hasLabels, isInStage, patienceMs, toWavePeer, upgradeOrderOf, waitForWave } from './waves.js'
