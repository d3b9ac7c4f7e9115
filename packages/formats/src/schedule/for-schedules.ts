// The entry point `@instar/formats/for-schedules`. Peers load it into the sandbox that runs scheduling functions, so its modules must not
// import any package.

export { omitUndefined } from '../primitives/defined.js'
export { formatCount, formatShortPeerIds } from '../format.js'
export { formatNextWindowOpening, isWindowOpenAt } from '../descriptor/maintenance-window.js'
export { toLocalTime } from '../descriptor/local-time.js'
export {
  buildUpgradeWaveOrder,
  findReasonToWaitForWave,
  hasLabels,
  isInStage,
  toWavePeer,
  unreadyPeerGraceMs
} from './waves.js'
