export { explainPhase, findWait } from './lifecycle/find-wait.js'
export { listApplicableGates, type NamedGate } from './report/applicable-gates.js'
export { listLocalProblems } from './report/local-problems.js'
export {
  findGroupLimitWait,
  explainReplicasWithoutGroup,
  findGroupWithoutFreeSlot,
  formatGroupName
} from './gates/limit-gate.js'
export { buildSlotView } from './hosting/availability.js'
export {
  describeProgramTopics,
  findMessageRoute,
  routeMessage,
  type MessageRefusal,
  type MessageRoute
} from './hosting/topics.js'
export { listAvailabilityGroups, type AvailabilityGroup } from './roster/slots.js'
export { listInconclusivePeersCausingPause, listPeersWithAlarmingFailures } from './gates/health-gate.js'
export { describeWaitForVersion, gateNames, type Wait } from './state/wait.js'
export { describeUpgradeDeadline } from './report/deadlines.js'
export { listWaitsForPeers, selectWaitsForStuckPeers, type WaitForPeer } from './report/peer-waits.js'
export { isJournalEntry, type JournalEntry } from './state/journal-entries.js'
export { isAdmittedPeer, peerShareToBlockUpgrade } from './gates/peer-queries.js'
export { listOpenLosses, waitsForApproval } from './report/awaited-approval.js'
export {
  findRejoinVersionNeedingApproval,
  hasSyncedWithMember,
  isJoinBlockedByUnknownVersion,
  listReachableMembers,
  needsSyncWithTicketPeer,
  runsStandalone
} from './lifecycle/join.js'
export {
  buildAdviceToSkipVersion,
  buildProblemAdvice,
  describeRemoteProblem,
  isInconclusiveCode,
  isLocalBlockerCode,
  isWaitCode,
  problemDefinitionOf,
  type Problem
} from './problems/advice.js'
export {
  buildOperatorAdvice,
  describeInconclusiveVersion,
  findApprovalBlocker,
  findOperatorCommandBlocker,
  findRetirementBlocker
} from './problems/command-blockers.js'
export { listAnnouncedProblems } from './problems/problems.js'
export type { OperatorCommandKind, Remedy } from './problems/advice.js'
export {
  carryOverOperatorRestrictions,
  findOperatorRestriction,
  needsOperatorConsent,
  type StoredOperatorRestrictions
} from './state/stop.js'
export { buildCompactedJournal } from './lifecycle/start.js'
export { findDivergedVersion, lowestRunnableVersion, rollbackTargetOf } from './state/history.js'
export { findSnapshotRevert } from './state/stop.js'
export {
  describeDivergence,
  findHaltOrFork,
  findReasonToStopInstarUpdate,
  lacksUpgradePathToRepairVersion,
  mayInstallVersion
} from './state/stop.js'
export { effectivePolicy, resolveTrialHealthPolicy } from './state/policy.js'
export { describeCrashLoop, detectCrashLoop } from './health/crashes.js'
export type { Effect } from './state/effect.js'
export {
  acceptableMedianLatencyMs,
  errorsToMarkRouteFailing,
  refusalsToMarkRouteFailing,
  type InconclusiveRehearsalKind,
  inconclusiveRehearsalKinds,
  isServerErrorStatus,
  type ResponseStats
} from './health/inconclusive.js'
export {
  findFailureAfterCommit,
  findInconclusiveReason,
  findMonitoredVersion,
  findVersionAwaitingHealthVerdict
} from './hosting/monitored-version.js'
export {
  fromStoredTestResults,
  legacyDifferenceKinds,
  legacyLossKinds,
  toStoredCount,
  toStoredReplay,
  toStoredTestResults,
  type StoredTestResults
} from './state/legacy-findings.js'
export { findLastDataCount, listDeclaredDataLosses } from './state/rehearsal-findings.js'
export {
  createEmptyReplay,
  createOmittedRoutesFinding,
  findCauseOfEmptyReplay,
  routeOmissionCauses,
  type ReplayResult,
  type RouteOmissionCause
} from './health/replay.js'
export { reportedLossesSchema, reportOpenLosses } from './report/losses.js'
export { findLastReplay } from './state/replays.js'
export {
  coverageStatements,
  reasonsForSkippingReplay,
  rehearsalCoverageSchema,
  type CoverageKind,
  type RehearsalCoverage
} from './health/coverage.js'
export { findTestCoverageOfRunningVersion } from './state/running-coverage.js'
export type { CallStats, FailedOutgoingCall, ProbeOutcome } from './health/evaluate-health.js'
export type {
  CoreEvent,
  DatabaseCheckOutcome,
  EffectOutcome,
  ProgramCheckOutcome,
  RehearsalOutcome,
  StoredStateVersion,
  ReportedOutage
} from './state/input.js'
export type { Now } from './now.js'
export type { MachineMeasurement } from './state/host-state.js'
export { listServedOldVersions, type RetirementStatus } from './lifecycle/retire/retire.js'
export { buildRoutingTable, type RoutingTable, servedVersionRange, type VersionRoute } from './hosting/routes.js'
export { createPeerState, hasJoined, mayBeMigratingData, type PeerState, type VersionProgress } from './state/state.js'
export { planVersionSkips, skipsEarlierVersion } from './state/skips.js'
export { firstStartWaitReason } from './lifecycle/trial/first-start.js'
export { effectiveRollbackMode, needsRoundTripTest, nextUpgradeVersion } from './hosting/goal.js'
export {
  listFindings,
  rehearsalSummaryWithoutMeasurements,
  type DetectedCodeFeatures,
  type RollbackTestPlans,
  type RollbackTestResult,
  type StateRehearsalSummary
} from './state/rehearsal-summary.js'
export { buildRehearsalPlans, type RehearsalHostPlans } from './lifecycle/introduce/rehearse-state.js'
export { step } from './lifecycle/step.js'
export { buildTrialReport, type TrialReport } from './lifecycle/trial/trial-report.js'
export {
  hasService,
  matchesClassInCertificate,
  noServiceClassName,
  validateCertificateForPeer,
  type PeerAdmission
} from './roster/entry.js'
export {
  announcesCrashLoop,
  compareByPeerId,
  explainWhyNotAdmitted,
  findAnnouncedPhase,
  findAnnouncedProgress,
  isAdmitted,
  isLive,
  isNewerAnnouncement,
  isServingVersion,
  listPermittedGroups,
  type RosterEntry,
  silenceDurationMs
} from './roster/entry.js'
export { findEarlyStartPlan } from './lifecycle/early-start.js'
export { admittedPeersMax, type Roster } from './roster/roster.js'
export {
  describeCodeKeptForMember,
  findCleanUpBlocker,
  findRestoreBlocker,
  previewCleanUp,
  type RetainedData
} from './lifecycle/retire/clean.js'
export { currentAndPendingUpgrades, findUnrunnableVersion } from './hosting/programs.js'
export { roundRollOutPosition } from './lifecycle/schedule/peer-rows.js'
export {
  committedInstarRelease,
  effectiveRunningVersion,
  getAnnouncedUpdateProgress,
  listPendingUpdates,
  listPublishedUpdates
} from './hosting/instar-releases.js'
export { type InstarUpdateTask, type LauncherReport } from './state/update.js'
export { createVersionProgress } from './state/step-context.js'
export { isNotYetInstalled } from './state/roll-out-settings.js'

export {
  buildChannelField,
  describeMissingUpgradePath,
  followedChannel,
  followsSameChannel,
  isOffUpgradePath,
  isVersionOfOtherChannel,
  selectChannelToJoin,
  usesChannels
} from './state/upgrade-path.js'
export {
  listAppliedMigrationSteps,
  listAppliedOptionalSteps,
  planMigrationStepsForPeer
} from './state/applied-migration-steps.js'
