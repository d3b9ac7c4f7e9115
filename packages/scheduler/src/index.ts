// Peers load this package into the sandbox for scheduling functions. Its only run-time import must be `@instar/core/for-schedules`, which
// the sandbox also provides.

export { go, wait, type WaitOptions } from './decision.js'
export { evaluate, type AnswerOf } from './evaluate.js'
export { defineSchedule, factsOf, type ScheduleFacts, type ScheduleFunction, type TimeIn } from './facts.js'
export { type PeerRow, type Peers } from './peers.js'
export { standingOf, type UpgradeStanding } from './standing.js'
export { afterClass } from './strategies/after-class.js'
export { at } from './strategies/at.js'
export { bigFlip } from './strategies/big-flip.js'
export { all, any, firstThen } from './strategies/combined.js'
export { eager } from './strategies/eager.js'
export { gradual } from './strategies/gradual.js'
export { manual } from './strategies/manual.js'
export { canary, rolling } from './strategies/waves.js'
export { whenIdle } from './strategies/when-idle.js'
export { window } from './strategies/window.js'
