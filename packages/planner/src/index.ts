export { assertCallsServed, callerWarnings } from './draft/affected-callers.js'
export { assertNotBlocked } from './draft/channel-checks.js'
export { assertStillSupported } from './draft/class-change.js'
export { draftPromotion } from './draft/draft-promotion.js'
export { draftRelease, type Source } from './draft/draft-release.js'
export { channelsToRevert, draftRevert, revertData, revertTargetOf, type RevertData } from './draft/draft-revert.js'
export { draftUpgrade, type Draft } from './draft/draft-upgrade.js'
export {
  otherSteps,
  routelessClass,
  withoutUpgrade,
  type BuiltClass,
  type BuiltProgram,
  type BuiltSchedule,
  type Knowledge,
  type NamedSourceVersion,
  type ReleaseTerms,
  type RepairOptions,
  type UpgradeTerms
} from './draft/inputs.js'
export { contractHash, unknownContract } from './draft/link-contracts.js'
export { channelsNamed, choosePlace, parentsOfPlace, placeAfter } from './draft/place-on-path.js'
export { planPaths, type PathPlan } from './draft/place-on-path.js'
export { OpenQuestions } from './draft/questions.js'
export { rollbackModeOf } from './draft/rollback-mode.js'
export { assertNotForked, isFork, obstacleOf, pendingPeersOf, type Obstacle } from './roll-out/obstacle.js'
export { assertPublishable, neededUpdates, pendingCopiesOf, stepPlansOf } from './roll-out/predictions.js'
export {
  admittedPeersOf,
  allMembersOf,
  awaitsConsent,
  haltOf,
  isReverted,
  livePeersOf,
  peersGetting,
  runsService,
  serviceVersionAt,
  type PeerProgress
} from './roll-out/roll-out.js'
export { assertStepOrder } from './draft/step-order.js'
