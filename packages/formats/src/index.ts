export {
  announcedLoadMax,
  type AnnouncedProgress,
  type AnnouncedSlotState,
  type Announcement,
  announcementBytesMax,
  type AnnouncementContent,
  awaitedPeersPerVersionMax,
  buildAnnouncedReasonFields,
  certificateBytesMax,
  encodeAnnouncement,
  epochMax,
  findPeerWhoseFailurePausesRollOut,
  groupsPerPeerMax,
  isFailedOrInconclusive,
  listFailedOrInconclusiveVersions,
  parseAnnouncement,
  pastFailuresPerAnnouncementMax,
  reasonCharactersMax,
  type ReasonFormatter,
  reportsFailure,
  selectDecisionRelevantFields,
  slotGrantsPerMemberMax,
  updatesPerAnnouncementMax,
  type VersionRef,
  waitReasonKinds
} from './announcement/announcement.js'
export {
  type AnnouncedProcessInfo,
  type DuplicateDetectionState,
  type DuplicatePeerStatus,
  handleDuplicatePeerAnnouncement,
  isReadOnlyDuplicatePeer,
  markAsChosenByOperator
} from './announcement/duplicate-run.js'
export {
  assetBytesMax,
  assetFilesMax,
  assetFolder,
  type AssetIndex,
  assetIndexPath,
  parseAssetIndex,
  pinnedAssetUrlPrefix,
  toUrlPath
} from './bundle/assets.js'
export {
  imageEntriesMax,
  type ImageEntry,
  imageTreeBytesMax,
  iterateImageEntries,
  parseImageTree
} from './bundle/image-tree.js'
export {
  bundleBytesMax,
  bundleChunkBytes,
  bundleChunksMax,
  bundleFilesMax,
  type BundleManifest,
  bundlePathLengthMax,
  computeBundleId,
  encodeBundleManifest,
  imageBytesMax,
  imageTreePath,
  isBundlePath,
  manifestBytesMax,
  type ManifestFile,
  parseBundleManifest,
  totalBundleBytes
} from './bundle/manifest.js'
export {
  addRetryHintIfImplementationError,
  CallError,
  type CallErrorCode,
  callErrorCodes,
  type CallErrorDetail,
  type FailedCall,
  type HttpErrorResponse,
  isCallErrorCode,
  isHttpErrorResponse,
  isImplementationError,
  isRetryable,
  isRevisionServedByTemporaryCode,
  toCallError
} from './call/call-error.js'
export { appendHopToCallTrail } from './call/call-trail.js'
export { isTimerCaller, stripTimerCallerPrefix, toTimerCallerName } from './call/timer-caller.js'
export {
  defaultTokenLifetimeMs,
  describeTokenScope,
  type Token,
  tokenNamePattern,
  tokenPrefix,
  tokenSchema,
  tokenSecretPattern
} from './call/token.js'
export { parseTraceparent } from './call/traceparent.js'
export {
  type CallerIdentity,
  isAnonymousCaller,
  isHttpCaller,
  toCallerName,
  toCallerNameSeenByService,
  isTopicLabel,
  toTopicLabel
} from './caller-name.js'
export { crc32c } from './codec/crc32c.js'
export { fromHex, sha256Hex, toHex } from './codec/hash.js'
export { toIsoExpiry, toIsoTime } from './codec/iso-time.js'
export { decodeJournal, encodeJournalRecord } from './codec/journal-record.js'
export { isSameJson, type Json, maybeParseJson, parseBoundedJson, toCanonicalJson } from './codec/json.js'
export { toOneLine, toPrintableJson } from './codec/printable.js'
export {
  computeBackoffMs,
  defaultPolicy,
  defaultTiming,
  isUpgradeFailurePermanent,
  type LocalPolicy,
  type PeerConfig,
  type PolicyField,
  type PolicyOverrides,
  type Timing
} from './config.js'
export { channelPattern, stableChannel } from './descriptor/channel-name.js'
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
export {
  describeRollbackLoss,
  describeUpgradeLosses,
  mayRollbackLoseWrites,
  splitDeclaredLosses
} from './descriptor/data-loss.js'
export {
  canApplyAfterSkippedVersions,
  canSkipBadUpgrade,
  canSkipUpgradeWhileCatchingUp,
  type ClassUpgrade,
  type Descriptor,
  descriptorBytesMax,
  descriptorHash,
  encodeDescriptor,
  extensionDescriptionLengthMax,
  topicsMax,
  hasOwnMigration,
  type InstarUpdate,
  isExtension,
  listCalledContracts,
  listUpgradeBundles,
  listUpgradeModules,
  listVersionBundles,
  lossDescriptionLengthMax,
  parseDescriptor,
  parseDescriptorOrOutline,
  satisfiesNodeRequirement,
  type SystemRequirements,
  upgradeSharesState
} from './descriptor/descriptor.js'
export {
  configKeyPrefixForEnvFilePath,
  declaresEnvFiles,
  envVarListingEnvFiles,
  envVarListingInlineVariables,
  isComposeProgram,
  type ProgramEnvFields,
  receivesImportedEnvValue
} from './descriptor/env-files.js'
export { type FormatFeature, listUsedFeatures, withMinimumInstarVersion } from './descriptor/features.js'
export {
  channelNameSchema,
  type CodeRef,
  peerIdSchema,
  type SimulationModel,
  simulationModels,
  stateKinds
} from './descriptor/fields.js'
export { type Labels, peerNamePattern, toPeerName, validateLabels, validatePeerName } from './descriptor/labels.js'
export { type LocalTime, toLocalTime } from './descriptor/local-time.js'
export {
  isInMaintenanceWindow,
  type MaintenanceWindow,
  nextWindowOpeningMs,
  weekdays
} from './descriptor/maintenance-window.js'
export { expandMembersPlaceholders, findMembersPlaceholders } from './descriptor/member-placeholders.js'
export {
  formatMigrationStepNames,
  isMigrationStepFileName,
  listBaselineMigrationSteps,
  listCompatibleMigrationSteps,
  listRequiredMigrationSteps,
  listUnappliedMigrationSteps,
  type MigrationSteps,
  migrationStepsMax,
  recordedStepName,
  sortMigrationStepNames,
  stepNameForLegacyMigration
} from './descriptor/migration-steps.js'
export { addAcceptedHarms, splitAcceptedHarms, type AcceptedHarm } from './descriptor/accepted-harms.js'
export { addNarrowingsToNotes, findNarrowingsInNotes } from './descriptor/narrowings.js'
export { findOverlapBlocker, usesDataFolder } from './descriptor/overlap.js'
export {
  bundleForPlatform,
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
export { findRemovedFeature, type RemovedFeature } from './descriptor/removed-features.js'
export {
  defaultRuntimeRequirement,
  firstReleaseOfMinorVersion,
  type HostCapability,
  instarVersion,
  isLaterRelease,
  isMoreThanOneMinorVersionAhead,
  isNewerThanThisInstar,
  satisfiesInstarRequirement
} from './descriptor/runtime.js'
export {
  flattenStrategy,
  type FunctionStrategy,
  listSchedulingFunctions,
  requiredSoakMs,
  type RollOutStage,
  type Schedule,
  type SimpleStrategy,
  type Strategy,
  strategyNeedsApproval
} from './descriptor/schedule.js'
export {
  authorNotesLengthMax,
  joinReleaseNotes,
  type SourceCommit,
  splitReleaseNotes
} from './descriptor/source-commit.js'
export {
  channelsOf,
  listParentVersions,
  previousVersionInChannel,
  sourceVersionOf,
  sourceVersionsOf,
  validateChannels
} from './descriptor/source-versions.js'
export {
  describeClassUpgrade,
  describeInstarUpdate,
  describeStateStorage,
  type UpgradeDescription
} from './descriptor/upgrade-description.js'
export {
  compareVolumes,
  describeSnapshotCoverage,
  describeVolume,
  listDatabaseVolumes,
  listFolderVolumes,
  listProgramChangeWarnings,
  listRequiredConfigNames,
  markVolumesExcludedFromCopies,
  toDatabaseBinding
} from './descriptor/volumes.js'
export { extractErrorLine } from './error-line.js'
export {
  type ErrorCode,
  errorCodeOf,
  errorCodes,
  type ErrorDetail,
  ignoreErrorCode,
  ignoreMissingFile,
  InstarError,
  invariant,
  messageOf
} from './errors.js'
export {
  createPeerIdReplacer,
  describeDownloadProgress,
  describeSourceCommit,
  formatCount,
  formatDuration,
  formatNameList,
  formatShortPeerIds,
  formatSize,
  shortenCommit,
  shortenPeerId,
  stripFullStop
} from './format.js'
export {
  chooseSampleSize,
  type ColumnHead,
  type ColumnProfile,
  ColumnProfiler,
  hashRange,
  hashText,
  isPrefix,
  plainPattern,
  prefixPattern,
  profileLimits
} from './health/column-profile.js'
export {
  createLossFinding,
  type DataCount,
  type DataCountRequest,
  type DataLoss,
  describeCountedData,
  isDeclaredLoss,
  listUndeclaredLosses,
  validateDeclaredLosses
} from './health/data-count.js'
export { type DeclaredRows, formatDeclaredRows, listDeclaredRows } from './health/declared-rows.js'
export { compareInventories } from './health/find-losses.js'
export { limitFindings } from './health/finding-limits.js'
export {
  acceptances,
  acceptFindings,
  type Check,
  checkNames,
  describeFinding,
  describeFindings,
  type Finding,
  type FindingKind,
  createUntestedFinding,
  isBlockingFinding,
  isOpenFailure,
  isUntestedFinding,
  ruleOf,
  sortFindings
} from './health/findings.js'
export type { CheckResult, UndecidedCheck } from './health/check-result.js'
export {
  type ColumnInventory,
  type DatabaseInventory,
  type DataInventory,
  type FileDigest,
  type FileFingerprint,
  type InventoryGap,
  isInGap,
  type TableInventory
} from './health/inventory.js'
export {
  type DeclaredHealthPolicy,
  type HealthPolicy,
  readyCheckTimeoutMs,
  readyProbeMethod,
  resolveHealthPolicy,
  validateHealthPolicy
} from './health/policy.js'
export { backupPath, nameSuggestsTemporaryData } from './health/temporary-data.js'
export {
  type CalledContract,
  type CollectionCatalog,
  type ConversionLayout,
  type HostPlan,
  listActiveConversions,
  listPlanModules,
  listPlanPrograms,
  type ObjectPlan,
  type OldStateBackup,
  planLeavesStateUnchanged,
  type RestorableState,
  type ReverseTransformStep,
  type Rollback,
  type SimulationPlan,
  type StateKeyPrefixes,
  type StateKind,
  type StateMeta,
  type SwitchStage,
  switchStages,
  type TransformKind,
  type UnfinishedConversion,
  type UpgradeStep
} from './host-plan/host-plan.js'
export {
  findContractVersion,
  findFirstContractOfTopic,
  listMessageConverterBundles,
  listVersionsWithSameContract,
  type MessageConversionStep,
  planMessageConversion
} from './host-plan/message-conversion.js'
export {
  buildFutureSimulationChain,
  buildPastSimulationChain,
  canExtendSimulationChain,
  lowestServableVersion,
  resolvePastSimulationCode
} from './host-plan/servable.js'
export { isRevertHalt, revertHaltReasonPrefix } from './legacy-messages.js'
export { assertNodeVersion } from './node-version.js'
export {
  comparePhases,
  describePhase,
  isFailurePhase,
  isIntroducedPhase,
  isIntroducingOrAwaitingUpgrade,
  isStoppedPhase,
  isSwitchingOrOnTrial,
  isSwitchingPhase,
  type PastFailure,
  type Phase,
  toVersionState,
  versionPhases,
  type VersionState,
  versionStates
} from './phase.js'
export { finiteOrUndefined, omitUndefined } from './primitives/defined.js'
export { InFlightMap } from './primitives/in-flight-map.js'
export { setAndEvictOldest } from './primitives/set-and-evict-oldest.js'
export { concatSequences, countMatchingPrefix, type Sequence, SortedList, takeFirst } from './primitives/sorted-list.js'
export { createThrottle } from './primitives/throttle.js'
export { TokenBucket, TokenBuckets } from './primitives/token-bucket.js'
export { unlessAborted } from './primitives/unless-aborted.js'
export { useAndClose } from './primitives/use-and-close.js'
export {
  appendProcessName,
  createFailureReason,
  embedReasonInSentence,
  errorToReason,
  fromStoredReason,
  fullTextOf,
  processNamePattern,
  publicTextOf,
  type Reason,
  reasonCodeOf,
  type ReasonOrText,
  type StoredReason,
  toStoredReason
} from './reason.js'
export {
  computeRollOutPosition,
  isEarlierInRollOut,
  type PeerWithRollOutPosition,
  toPeerWithRollOutPosition
} from './schedule/roll-out-position.js'
export { parseScheduleDecision } from './schedule/schedule-decision.js'
export {
  type LocalPeerAttributes,
  type PeerCountRow,
  peerIdsPerRowMax,
  type RemotePeerAttributes,
  rollOutPositionBuckets,
  type ScheduleDecision,
  type ScheduleInputs,
  type WaitKind,
  type WaveWaitReason
} from './schedule/schedule-inputs.js'
export {
  buildIntroductionWaveOrder,
  buildUpgradeWaveOrder,
  countsTowardsRollingLimit,
  defaultWaveOrder,
  estimateIntroductionMs,
  findReasonToWaitForWave,
  hasWaves,
  isInStage,
  isIntroducedInWaves,
  listRollingStrategiesForPeer,
  passRateToStartNextWave,
  sortIntoWaves,
  toWavePeer,
  unreadyPeerGraceMs,
  type WaveOrder,
  waveOverheadMs,
  type WavePeer,
  type WaveStatus
} from './schedule/waves.js'
export { serviceTraitsOf } from './service-traits.js'
export { encodeTicket, parseTicket, type Ticket, type TicketInvitation } from './ticket/ticket.js'
export { formatHintToRaiseTimeout, instarUpdateDowntimeMsMax } from './time-limits.js'
export { accept, ignore, reject, type Verdict } from './verdict.js'
export {
  cannotReachVersionInChannel,
  channelOf,
  findMigrationIntroducedByVersion,
  findReleasePromotedByVersion,
  isVersionInChannel,
  lacksUpgradePathInChannel,
  listIncludedMigrations,
  listMissingMigrations,
  listVersionsWithAncestors,
  takesPartInRollOut
} from './version-log/channels.js'
export { classifyCollectionChange } from './version-log/collections.js'
export {
  type ClassNameAndVersion,
  doesClassCallContract,
  findCalledContractId,
  findContractIdAtVersion,
  hasContractOfSupersededVersion,
  listVersionsAcceptingCalls,
  listVersionsWithContract
} from './version-log/contract-ids.js'
export {
  canRevertAndKeepCurrentData,
  findStateLayoutVersion,
  haveCompatibleState,
  isRepairUnreachable,
  isRevertibleToSnapshot,
  isRevertibleToVersion
} from './version-log/layout.js'
export {
  type CalledProgram,
  declaresCallsToClass,
  isSameClass,
  listCalledPrograms,
  listEndpointsOpenToClass,
  validateProgramCallsToMembers
} from './version-log/member-endpoints.js'
export {
  findLastReleaseWithMigrationStep,
  type MigrationStepPlan,
  migrationStepsAtVersion,
  planMigrationSteps
} from './version-log/migration-steps.js'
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
  findFirstUnsupportedVersion,
  findInstarUpdate,
  findSupersedingVersion,
  hasChannels,
  listChannelUpgradePath,
  listReleasedChannels,
  listUpgradePathToVersion,
  needsNewerInstar,
  newestVersionInChannel,
  previousVersionOnUpgradePath,
  type ResolvedClass,
  type VersionEntry,
  versionEntryOf,
  type VersionLog
} from './version-log/version-log.js'
