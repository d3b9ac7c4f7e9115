// Peers load this package into the sandbox for scheduling functions. Its only run-time import must be `@instar/formats/for-schedules`, which
// the sandbox also provides.

export { go, wait, type WaitOptions } from './decision.js'
export { evaluate, type AnswerOf } from './evaluate.js'
export { defineSchedule, factsOf, type ScheduleFacts, type ScheduleFunction, type TimeIn } from './facts.js'
export { type PeerRow, type Peers } from './peers.js'
export { standingOf, type UpgradeStanding } from './upgrade-status.js'
export { afterClass, at, bigFlip, eager, gradual, manual, whenIdle, window } from './strategies/conditions.js'
export { all, any, firstThen } from './strategies/combined.js'
export { canary, rolling } from './strategies/waves.js'
