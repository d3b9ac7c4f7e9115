export { assertCalledContractsAreServed, listCallerHarms } from './draft/affected-callers.js'
export { assertReleaseNotBlocked } from './draft/channel-checks.js'
export { assertUsesOnlySupportedFeatures } from './draft/class-change.js'
export { draftPromotion } from './draft/draft-promotion.js'
export { draftRelease, type ReleaseSource } from './draft/draft-release.js'
export {
  draftRevert,
  findRevertTarget,
  listChannelsToRevert,
  revertDataChoiceDescriptions,
  type RevertDataChoice
} from './draft/draft-revert.js'
export { draftUpgrade, type ReleaseDraft } from './draft/draft-upgrade.js'
export { assertNoDroppedOptions } from './draft/dropped-options.js'
export { acceptHarms, toHarmName, type Harm } from './draft/harms.js'
export {
  generatedProgramClassName,
  maybeLoadPublishedClass,
  migrationStepWildcard,
  stripUpgradeCode,
  type AuthorRollOutSettings,
  type BuiltClass,
  type BuiltProgram,
  type BuiltSchedule,
  type FromOptionValue,
  type GitCheckout,
  type PlannerContext,
  type ReleaseSettings,
  type SourceVersionOptions
} from './draft/inputs.js'
export { createUnknownContractError, hashContract } from './draft/link-contracts.js'
export {
  chooseReleaseAncestry,
  computeReleaseAncestry,
  listReleaseParents,
  resolveChannelNames
} from './draft/release-position.js'
export { planChannelUpgradePaths, type ChannelUpgradePath } from './draft/release-position.js'
export { listProgramSettingChanges } from './draft/program-settings.js'
export { listScheduleHarms } from './draft/schedule-harms.js'
export { findSourceCommit, type ReleasedCommit } from './draft/source-commits.js'
export { UnansweredQuestionsError } from './draft/questions.js'
export { chooseRollbackMode } from './draft/rollback-mode.js'
export {
  listSchedulingFunctionRefs,
  predictUpgrade,
  type UpgradePlan,
  type UpgradePlanInit
} from './prediction/predict-upgrade.js'
export type { RollOutPlan } from './prediction/simulate-roll-out.js'
export {
  assertNotForked,
  findRollOutBlocker,
  isForkError,
  listPendingPeers,
  type RollOutBlocker
} from './roll-out/roll-out-blocker.js'
export {
  assertPublishable,
  findVersionsToHaltTogether,
  predictMigrationStepsPerMember
} from './roll-out/predictions.js'
export {
  describeVersionHalt,
  findLastServiceVersionUpTo,
  isAwaitingOperatorApproval,
  isReverted,
  listAllMembers,
  listLiveRollOutParticipants,
  listLiveServiceMembers,
  listServiceMembers,
  type PeerProgress
} from './roll-out/roll-out.js'
export { assertMigrationStepOrder } from './draft/step-order.js'
