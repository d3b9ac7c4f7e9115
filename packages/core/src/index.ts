export { useAndClose } from './primitives/use-and-close.js'
export { finiteOrUndefined, omitUndefined } from './primitives/defined.js'
export { InFlightMap } from './primitives/in-flight-map.js'
export { setAndEvictOldest } from './primitives/set-and-evict-oldest.js'
export { unlessAborted } from './primitives/unless-aborted.js'
export {
  type Announcement,
  announcementBytesMax,
  type AnnouncementContent,
  certificateBytesMax,
  encodeAnnouncement,
  epochMax,
  groupsPerPeerMax,
  isFailedOrInconclusive,
  listFailedOrInconclusiveVersions,
  parseAnnouncement,
  reportsFailure,
  selectDecisionRelevantFields,
  type VersionRef,
  waitReasonKinds
} from './announcement/announcement.js'
export {
  createFailureReason,
  errorToReason,
  fullTextOf,
  processNamePattern,
  type Reason,
  type ReasonOrText,
  reasonCodeOf
} from './reason.js'
export { extractErrorLine } from './error-line.js'
export { peerNamePattern, toPeerName, validateLabels, validatePeerName, type Labels } from './descriptor/labels.js'
export {
  type AnnouncedProcessInfo,
  type DuplicateDetectionState,
  type DuplicatePeerStatus,
  handleDuplicatePeerAnnouncement,
  isReadOnlyDuplicatePeer,
  markAsChosenByOperator
} from './announcement/duplicate-run.js'
export {
  bundleBytesMax,
  bundleChunkBytes,
  bundleChunksMax,
  bundleFilesMax,
  bundlePathLengthMax,
  computeBundleId,
  encodeBundleManifest,
  imageBytesMax,
  imageTreePath,
  isBundlePath,
  manifestBytesMax,
  parseBundleManifest,
  totalBundleBytes,
  type BundleManifest,
  type ManifestFile
} from './bundle/manifest.js'
export {
  assetBytesMax,
  assetFilesMax,
  assetFolder,
  assetIndexPath,
  parseAssetIndex,
  pinnedAssetUrlPrefix,
  toUrlPath,
  type AssetIndex
} from './bundle/assets.js'
export {
  imageEntriesMax,
  imageTreeBytesMax,
  iterateImageEntries,
  parseImageTree,
  type ImageEntry
} from './bundle/image-tree.js'
export {
  addRetryHintIfImplementationError,
  CallError,
  type CallErrorCode,
  callErrorCodes,
  type CallErrorDetail,
  type HttpErrorResponse,
  isCallErrorCode,
  isHttpErrorResponse,
  isImplementationError,
  isRetryable,
  isRevisionServedByTemporaryCode,
  toCallError
} from './call/call-error.js'
export {
  defaultTokenLifetimeMs,
  describeTokenScope,
  tokenNamePattern,
  tokenPrefix,
  tokenSchema,
  tokenSecretPattern,
  type Token
} from './call/token.js'
export { parseTraceparent } from './call/traceparent.js'
export { appendHopToCallTrail } from './call/call-trail.js'
export {
  isAnonymousCaller,
  isHttpCaller,
  toCallerName,
  toCallerNameSeenByService,
  type CallerIdentity
} from './caller-name.js'
export { isTimerCaller, stripTimerCallerPrefix, toTimerCallerName } from './call/timer-caller.js'
export { crc32c } from './codec/crc32c.js'
export { fromHex, sha256Hex, toHex } from './codec/hash.js'
export { toIsoExpiry, toIsoTime } from './codec/iso-time.js'
export { isSameJson, maybeParseJson, parseBoundedJson, toCanonicalJson, type Json } from './codec/json.js'
export { toOneLine, toPrintableJson } from './codec/printable.js'
export {
  canApplyAfterSkippedVersions,
  canSkipBadUpgrade,
  type ClassUpgrade,
  type Descriptor,
  descriptorBytesMax,
  descriptorHash,
  encodeDescriptor,
  extensionDescriptionLengthMax,
  type InstarUpdate,
  isExtension,
  listCalledContracts,
  listUpgradeBundles,
  listUpgradeModules,
  listVersionBundles,
  lossDescriptionLengthMax,
  parseDescriptor,
  parseDescriptorOrOutline,
  upgradeSharesState
} from './descriptor/descriptor.js'
export {
  createPeerIdReplacer,
  describeDownloadProgress,
  formatCount,
  formatDuration,
  describeSourceCommit,
  formatNameList,
  shortenCommit,
  formatSize,
  shortenPeerId,
  stripFullStop
} from './format.js'
export {
  defaultModuleBundleId,
  defaultReadyTimeoutMs,
  defaultStopTimeoutMs,
  type Endpoint,
  endpointsOf,
  findBundleInEarlierRelease,
  hasCustomReadinessCheck,
  isDirectEndpoint,
  listensAtEndpoint,
  listProcessBundles,
  listProcessesInStartOrder,
  listProgramBundles,
  listProgramProcesses,
  listSupportedPlatforms,
  mainEndpointName,
  mainProcessOf,
  type ProcessBundle,
  type ProcessPlan,
  type Program,
  type ProgramPlan,
  rehearsalCommandOf,
  requiredHealthyDurationMs,
  sandboxReleasePath,
  seemsToUseNoPort,
  validateProgram,
  validateReplicatedUpgrade
} from './descriptor/program.js'
export {
  channelNameSchema,
  peerIdSchema,
  simulationModels,
  stateKinds,
  type CodeRef,
  type SimulationModel
} from './descriptor/fields.js'
export { formatHintToRaiseTimeout, instarUpdateDowntimeMsMax } from './time-limits.js'
export {
  type DeclaredHealthPolicy,
  readyCheckTimeoutMs,
  readyProbeMethod,
  resolveHealthPolicy,
  validateHealthPolicy
} from './health/policy.js'
export {
  flattenStrategy,
  listSchedulingFunctions,
  requiredSoakMs,
  type FunctionStrategy,
  type RollOutStage,
  type Schedule,
  type SimpleStrategy,
  type Strategy
} from './descriptor/schedule.js'
export { expandMembersPlaceholders, findMembersPlaceholders } from './descriptor/member-placeholders.js'
export { listUsedFeatures, withMinimumInstarVersion, type FormatFeature } from './descriptor/features.js'
export type { HostCapability } from './descriptor/runtime.js'
export { findFirstUnsupportedVersion } from './version-log/version-log.js'
export type { SystemRequirements } from './descriptor/descriptor.js'
export {
  defaultRuntimeRequirement,
  firstReleaseOfMinorVersion,
  instarVersion,
  isLaterRelease,
  isMoreThanOneMinorVersionAhead,
  isNewerThanThisInstar,
  satisfiesInstarRequirement
} from './descriptor/runtime.js'
export { sourceVersionOf, sourceVersionsOf } from './descriptor/source-versions.js'
export { findOverlapBlocker, usesDataFolder } from './descriptor/overlap.js'
export {
  compareVolumes,
  describeSnapshotCoverage,
  describeVolume,
  listFolderVolumes,
  listProgramChangeWarnings,
  markVolumesExcludedFromCopies
} from './descriptor/volumes.js'
export {
  describeRollbackLoss,
  describeUpgradeLosses,
  mayRollbackLoseWrites,
  splitDeclaredLosses
} from './descriptor/data-loss.js'
export {
  authorNotesLengthMax,
  joinReleaseNotes,
  splitReleaseNotes,
  type SourceCommit
} from './descriptor/source-commit.js'
export { addNarrowingsToNotes, findNarrowingsInNotes } from './descriptor/narrowings.js'
export { findRemovedFeature } from './descriptor/removed-features.js'
export { serviceTraitsOf } from './service-traits.js'
export {
  describeClassUpgrade,
  describeInstarUpdate,
  describeStateStorage,
  type UpgradeDescription
} from './descriptor/upgrade-description.js'
export {
  errorCodeOf,
  errorCodes,
  ignoreErrorCode,
  ignoreMissingFile,
  InstarError,
  invariant,
  InvariantViolation,
  messageOf,
  type ErrorCode,
  type ErrorDetail
} from './errors.js'
export { assertNodeVersion } from './node-version.js'
export { parseScheduleDecision } from './gates/schedule-decision.js'
export {
  peerIdsPerRowMax,
  rollOutPositionBuckets,
  type LocalPeerAttributes,
  type PeerCountRow,
  type RemotePeerAttributes,
  type ScheduleDecision,
  type ScheduleInputs,
  type WaitKind
} from './state/schedule-inputs.js'
export { explainPhase, findWait } from './lifecycle/find-wait.js'
export { listApplicableGates, type NamedGate } from './report/applicable-gates.js'
export { listLocalProblems } from './report/local-problems.js'
export {
  type CalledContract,
  type ConversionLayout,
  type HostPlan,
  listActiveConversions,
  listPlanModules,
  listPlanPrograms,
  type ObjectPlan,
  planLeavesStateUnchanged,
  type RestorableState,
  type ReverseTransformStep,
  type Rollback,
  type SimulationPlan,
  type StateKeyPrefixes,
  type StateKind,
  type CollectionCatalog,
  type StateMeta,
  type SwitchStage,
  switchStages,
  type TransformKind,
  type UnfinishedConversion,
  type UpgradeStep
} from './host-plan/host-plan.js'
export {
  buildFutureSimulationChain,
  buildPastSimulationChain,
  canExtendSimulationChain,
  lowestServableVersion,
  resolvePastSimulationCode
} from './host-plan/servable.js'
export { decodeJournal, encodeJournalRecord } from './codec/journal-record.js'
export {
  comparePhases,
  describePhase,
  isFailurePhase,
  isIntroducingOrAwaitingUpgrade,
  isStoppedPhase,
  isSwitchingOrOnTrial,
  isSwitchingPhase,
  type Phase,
  toVersionState,
  versionPhases,
  type VersionState,
  versionStates
} from './phase.js'
export { encodeTicket, parseTicket, type Ticket, type TicketInvitation } from './ticket/ticket.js'
export { accept, ignore, reject, type Verdict } from './verdict.js'
export {
  findGroupLimitWait,
  explainReplicasWithoutGroup,
  findGroupWithoutFreeSlot,
  formatGroupName
} from './gates/limit-gate.js'
export { buildSlotView } from './hosting/availability.js'
export { listAvailabilityGroups, type AvailabilityGroup } from './roster/slots.js'
export {
  findHealthWait,
  listInconclusivePeersCausingPause,
  listPeersWithAlarmingFailures
} from './gates/health-gate.js'
export { describeWaitForVersion, formatShortPeerIds, gateNames, type Wait } from './state/wait.js'
export {
  isInMaintenanceWindow,
  nextWindowOpeningMs,
  weekdays,
  type MaintenanceWindow
} from './descriptor/maintenance-window.js'
export { toLocalTime, type LocalTime } from './descriptor/local-time.js'
export { areOldAndNewVersionsDown } from './hosting/supervise.js'
export { describeUpgradeDeadline } from './report/deadlines.js'
export { listWaitsForPeers, selectWaitsForStuckPeers, type WaitForPeer } from './report/peer-waits.js'
export { isJournalEntry, type JournalEntry, type OperatorCommand } from './state/journal-entries.js'
export { findFirstDivergentVersion, isAdmittedPeer, peerShareToBlockUpgrade } from './gates/peer-queries.js'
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
export { isRevertHalt, revertHaltReasonPrefix } from './legacy-messages.js'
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
  findHaltOfServiceVersion,
  findHaltOrFork,
  findReasonToStopInstarUpdate,
  lacksUpgradePathToRepairVersion,
  mayInstallVersion
} from './state/stop.js'
export {
  computeBackoffMs,
  defaultPolicy,
  defaultTiming,
  type LocalPolicy,
  type PeerConfig,
  type PolicyField,
  type PolicyOverrides,
  type Timing
} from './config.js'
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
  createLossFinding,
  describeCountedData,
  isDeclaredLoss,
  listUndeclaredLosses,
  nameSuggestsTemporaryData,
  validateDeclaredLosses,
  type DataCount,
  type DataCountRequest,
  type DataLoss
} from './health/data-count.js'
export {
  isPrefix,
  prefixPattern,
  profileLimits,
  selectTablesToProfile,
  type ColumnProfile
} from './health/column-profile.js'
export { backupPath, compareInventories, isInGap } from './health/find-losses.js'
export type {
  ColumnInventory,
  DataInventory,
  DatabaseInventory,
  FileFingerprint,
  InventoryGap,
  TableInventory
} from './health/inventory.js'
export { formatDeclaredRows, listDeclaredRows, type DeclaredRows } from './health/declared-rows.js'
export {
  acceptances,
  checkNames,
  describeFinding,
  isBlockingFinding,
  ruleOf,
  sortFindings,
  type Check,
  type Finding
} from './health/findings.js'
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
  describeOmittedRoutes,
  routeOmissionCauses,
  type ReplayResult,
  type RouteOmissionCause
} from './health/replay.js'
export { findLastReplay } from './state/replays.js'
export {
  coverageStatements,
  reasonsForSkippingReplay,
  rehearsalCoverageSchema,
  type CoverageKind,
  type RehearsalCoverage
} from './health/coverage.js'
export { findTestCoverageOfRunningVersion } from './state/running-coverage.js'
export type { CallStats, FailedCall, FailedOutgoingCall, ProbeOutcome } from './health/evaluate-health.js'
export type {
  CoreEvent,
  DatabaseCheckOutcome,
  EffectOutcome,
  ProgramCheckOutcome,
  RehearsalOutcome,
  StoredStateVersion
} from './state/input.js'
export type { Now } from './now.js'
export {
  buildUpgradeWaveOrder,
  countsTowardsRollingLimit,
  estimateIntroductionMs,
  hasWaves,
  isInStage,
  isIntroducedInWaves,
  listRollingStrategiesForPeer,
  passRateToStartNextWave,
  sortIntoWaves,
  toWavePeer,
  type WaveOrder,
  waveOverheadMs,
  type WavePeer,
  type WaveStatus
} from './gates/waves.js'
export type { MachineMeasurement, OldStateBackup } from './state/host-state.js'
export { listServedOldVersions, type RetirementStatus } from './lifecycle/retire/retire.js'
export { buildRoutingTable, type RoutingTable, servedVersionRange, type VersionRoute } from './hosting/routes.js'
export { createPeerState, hasJoined, mayBeMigratingData, type PeerState, type VersionProgress } from './state/state.js'
export { createSkipReason, planVersionSkips, skipsEarlierVersion } from './state/skips.js'
export { firstStartWaitReason } from './lifecycle/trial/first-start.js'
export { effectiveRollbackMode, needsRoundTripTest, nextUpgradeVersion } from './hosting/goal.js'
export {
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
  isReachable,
  isServingVersion,
  listAdmittedPeers,
  listPermittedGroups,
  type RosterEntry,
  silenceDurationMs
} from './roster/entry.js'
export { findEarlyStartPlan } from './lifecycle/early-start.js'
export { admittedPeersMax, unadmittedPeersMax, type Roster } from './roster/roster.js'
export { computeRollOutPosition, toPeerWithRollOutPosition } from './roster/roll-out-position.js'
export { countMatchingPrefix, takeFirst } from './roster/sorted-list.js'
export {
  findCalledContractId,
  findContractIdAtVersion,
  listVersionsAcceptingCalls,
  listVersionsWithContract,
  type ClassNameAndVersion
} from './version-log/contract-ids.js'
export {
  declaresCallsToClass,
  isSameClass,
  listCalledPrograms,
  listEndpointsOpenToClass,
  validateProgramCallsToMembers,
  type CalledProgram
} from './version-log/member-endpoints.js'
export { validateDescriptorHistory } from './version-log/validate-descriptor-history.js'
export {
  appendVersion,
  chainIdPrefixLength,
  chainIdPrefixOf,
  classAtVersion,
  classesAtVersion,
  type ClassLineage,
  classNameAtVersion,
  computeChainId,
  findClassLineage,
  findClassUpgrade,
  findInstarUpdate,
  findSupersedingVersion,
  listUpgradePathToVersion,
  previousVersionOnUpgradePath,
  versionEntryOf,
  type VersionLog
} from './version-log/version-log.js'
export {
  describeCodeKeptForMember,
  findCleanUpBlocker,
  findRestoreBlocker,
  previewCleanUp,
  type RetainedData
} from './lifecycle/retire/clean.js'
export { currentAndPendingUpgrades, findUnrunnableVersion } from './hosting/programs.js'
export {
  canRevertAndKeepCurrentData,
  findStateLayoutVersion,
  haveCompatibleState,
  isRevertibleToSnapshot,
  isRevertibleToVersion,
  isRepairUnreachable
} from './version-log/layout.js'
export { createThrottle } from './primitives/throttle.js'
export { TokenBuckets, TokenBucket } from './primitives/token-bucket.js'
export { roundRollOutPosition } from './lifecycle/schedule/peer-rows.js'
export {
  type ContainerDeclaration,
  type ContainerGrant,
  defaultLinuxCapabilities,
  describeGrant,
  formatCommandToSetConfig,
  formatGrantCommands,
  grantNamePattern,
  hasContainers,
  listRequiredGrants,
  splitGrantName
} from './descriptor/container.js'
export { listDatabaseVolumes, listRequiredConfigNames, toDatabaseBinding } from './descriptor/volumes.js'
export {
  committedInstarRelease,
  effectiveRunningVersion,
  getAnnouncedUpdateProgress,
  listPendingUpdates,
  listPublishedUpdates
} from './hosting/instar-releases.js'
export { type InstarUpdateTask, type LauncherReport } from './state/update.js'
export { createVersionProgress } from './state/step-context.js'
export { findRollOutSettings, isNotYetInstalled } from './state/roll-out-settings.js'

export { channelPattern, stableChannel } from './descriptor/channel-name.js'
export {
  channelsOf,
  listParentVersions,
  previousVersionInChannel,
  validateChannels
} from './descriptor/source-versions.js'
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
  cannotReachVersionInChannel,
  channelOf,
  findMigrationIntroducedByVersion,
  findReleasePromotedByVersion,
  isVersionInChannel,
  lacksUpgradePathInChannel,
  listMissingMigrations,
  listVersionsWithAncestors,
  takesPartInRollOut
} from './version-log/channels.js'
export {
  hasChannels,
  listChannelUpgradePath,
  listReleasedChannels,
  newestVersionInChannel
} from './version-log/version-log.js'
export {
  formatMigrationStepNames,
  isMigrationStepFileName,
  listBaselineMigrationSteps,
  listCompatibleMigrationSteps,
  listRequiredMigrationSteps,
  listUnappliedMigrationSteps,
  migrationStepsMax,
  recordedStepName,
  sortMigrationStepNames,
  stepNameForLegacyMigration,
  type MigrationSteps
} from './descriptor/migration-steps.js'
export {
  configKeyPrefixForEnvFilePath,
  declaresEnvFiles,
  envVarListingEnvFiles,
  envVarListingInlineVariables,
  isComposeProgram,
  type ProgramEnvFields,
  receivesImportedEnvValue
} from './descriptor/env-files.js'
export { migrationStepsAtVersion, planMigrationSteps, type MigrationStepPlan } from './version-log/migration-steps.js'
export {
  listAppliedMigrationSteps,
  listAppliedOptionalSteps,
  planMigrationStepsForPeer
} from './state/applied-migration-steps.js'
