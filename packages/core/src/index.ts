export { closing } from './primitives/closing.js'
export { defined, finite } from './primitives/defined.js'
export { InFlightMap } from './primitives/in-flight-map.js'
export { setNewest } from './primitives/set-newest.js'
export { unlessAborted } from './primitives/unless-aborted.js'
export {
  groupsPerPeerMax,
  announcementBytesMax,
  certificateBytesMax,
  encodeAnnouncement,
  epochMax,
  listTrouble,
  parseAnnouncement,
  decisivePartOf,
  reportsFailure,
  reportsTrouble,
  type Announcement,
  type AnnouncementContent,
  type VersionRef,
  waitKinds
} from './announcement/announcement.js'
export { reasonCodeOf, reasonOfError, toReason, wholeWords, type Reason, processNamePattern } from './reason.js'
export { explainingLine } from './explaining-line.js'
export { flawOfLabels, flawOfPeerName, peerNamePattern, toPeerName, type Labels } from './descriptor/labels.js'
export {
  chooseRun,
  refusesCommands,
  handleDuplicateRun,
  type OwnRun,
  type Run,
  type CopyStanding
} from './announcement/duplicate-run.js'
export {
  bundleBytes,
  bundleBytesMax,
  bundleChunksMax,
  bundleFilesMax,
  bundleId,
  bundlePathLengthMax,
  chunkBytes,
  encodeManifest,
  imageBytesMax,
  imageTreePath,
  isBundlePath,
  manifestBytesMax,
  parseManifest,
  type Manifest,
  type ManifestFile
} from './bundle/manifest.js'
export {
  assetBytesMax,
  assetFilesMax,
  assetFolder,
  assetIndexPath,
  parseAssetIndex,
  pinnedPrefix,
  toUrlPath,
  type AssetIndex
} from './bundle/assets.js'
export {
  imageEntriesMax,
  imageEntriesOf,
  imageTreeBytesMax,
  parseImageTree,
  type ImageEntry
} from './bundle/image-tree.js'
export {
  CallError,
  callErrorCodes,
  isCallErrorCode,
  isHttpAnswer,
  type HttpAnswer,
  dependsOnCode,
  isProvisionalRevision,
  isRetryable,
  toCallError,
  toProvisional,
  type CallErrorCode,
  type CallErrorDetail
} from './call/call-error.js'
export {
  scopeWords,
  tokenLifeMs,
  tokenNamePattern,
  tokenPrefix,
  tokenSchema,
  tokenSecretPattern,
  type Token
} from './call/token.js'
export { parseTraceparent } from './call/traceparent.js'
export { extendTrail } from './call/call-trail.js'
export { isAnonymousCaller, isHttpCaller, shownCaller, toCallerName, type CallerIdentity } from './caller-name.js'
export { isTimerCaller, originalCaller, toTimerCaller } from './call/timer-caller.js'
export { crc32c } from './codec/crc32c.js'
export { fromHex, sha256Hex, toHex } from './codec/hash.js'
export { toIsoEnd, toIsoTime } from './codec/iso-time.js'
export { isSameJson, maybeParseJson, parseBoundedJson, toCanonicalJson, type Json } from './codec/json.js'
export { toOneLine, toPrintableJson } from './codec/printable.js'
export {
  bundlesOfUpgrade,
  callsOfUpgrade,
  codeOfUpgrade,
  descriptorBytesMax,
  losesLengthMax,
  descriptorHash,
  encodeDescriptor,
  addsLengthMax,
  isExtension,
  isOnSameState,
  parseDescriptor,
  parseDescriptorOrOutline,
  type ClassUpgrade,
  type Descriptor,
  bundlesOfVersion,
  type InstarUpdate,
  canBeSkipped,
  canFollowSkip
} from './descriptor/descriptor.js'
export { createNamer, downloadWords, durationWords, plural, shortPeer, sizeWords, toClause } from './words.js'
export {
  caughtUpMsOf,
  type Endpoint,
  endpointsOf,
  isDirect,
  mainEndpoint,
  mayBeWorker,
  flawOfProgram,
  flawOfReplicated,
  rehearsalCommandOf,
  releasePath,
  routelessBundleId,
  type Program,
  bundlesOfProgram,
  filesOfProgram,
  listensAt,
  mainProcessOf,
  platformsOf,
  processesOf,
  type ProcessFiles,
  type ProcessPlan,
  hasOwnCheck,
  replacedBundle,
  withDependencies,
  type ProgramPlan,
  readyMsDefault,
  stopMsDefault
} from './descriptor/program.js'
export {
  channelName,
  peerIdText,
  simulationModels,
  stateKinds,
  type CodeRef,
  type SimulationModel
} from './descriptor/fields.js'
export { raiseWords, restartMsMax } from './time-limits.js'
export { flawOfHealth, readyCheckMs, readyProbeMethod, healthPolicyOf, type Health } from './health/policy.js'
export {
  functionsOf,
  partsOf,
  soakMsOf,
  type FunctionStrategy,
  type Schedule,
  type SimpleStrategy,
  type Stage,
  type Strategy
} from './descriptor/schedule.js'
export { fillMembers, membersPlaceholdersOf } from './descriptor/member-placeholders.js'
export { usedFeatures, withRuntime, type Feature } from './descriptor/features.js'
export type { Capability } from './descriptor/runtime.js'
export { firstTooNew } from './version-log/version-log.js'
export type { Needs } from './descriptor/descriptor.js'
export {
  canRun,
  instarVersion,
  isNewerInstar,
  seriesOf,
  skipsSeries,
  builtRuntime,
  isLaterRelease
} from './descriptor/runtime.js'
export { sourceVersionOf, sourceVersionsOf } from './descriptor/source-versions.js'
export { getsDataFolder, obstacleToOverlap } from './descriptor/overlap.js'
export {
  coverageWords,
  describeVolume,
  foldersOf,
  programWarnings,
  volumeChangesOf,
  withKept
} from './descriptor/volumes.js'
export { removedFeatureOf } from './descriptor/removed.js'
export { traitsOf } from './traits.js'
export { stateWords, upgradeWords, type UpgradeWords, updateWords } from './descriptor/upgrade-words.js'
export {
  errorCodeOf,
  errorCodes,
  InstarError,
  invariant,
  InvariantViolation,
  messageOf,
  unlessCode,
  unlessMissing,
  type ErrorCode,
  type ErrorDetail
} from './errors.js'
export { assertNodeVersion } from './node-version.js'
export { parseScheduleDecision } from './gates/schedule-decision.js'
export {
  namedMax,
  placeSteps,
  type PeerCount,
  type PeerFacts,
  type ScheduleDecision,
  type ScheduleInputs,
  type SelfFacts,
  type WaitKind
} from './state/schedule-inputs.js'
export { gatesInForce } from './lifecycle/gates-in-force.js'
export { waitedForBySchedule } from './lifecycle/schedule/schedule-inputs.js'
export {
  codeOfPlan,
  keepsState,
  programsOfPlan,
  switchStages,
  type CalledContract,
  type HostPlan,
  type KeptState,
  type ObjectPlan,
  type ReverseStep,
  type SimulationPlan,
  type StateKind,
  type StateMeta,
  type StateSpaces,
  type SwitchStage,
  type TransformKind,
  type UpgradeStep,
  type Rollback
} from './host-plan/host-plan.js'
export { canExtendChain, futureChain, lowestServable, pastChain, pastCodeOf } from './host-plan/servable.js'
export { decodeJournal, encodeJournalRecord } from './codec/journal-record.js'
export {
  comparePhases,
  isStopped,
  isSwitching,
  isFailurePhase,
  isInHost,
  occupiesLimit,
  phases,
  type Phase,
  phaseWords,
  stateOf,
  versionStates,
  type VersionState
} from './phase.js'
export { encodeTicket, parseTicket, type Ticket, type TicketInvitation } from './ticket/ticket.js'
export { accept, ignore, reject, type Verdict } from './verdict.js'
export { firstClosed, gatesOf } from './gates/all-gates.js'
export { awaitedGroup, groupWords, leftOutWords, limitGate } from './gates/limit-gate.js'
export { slotViewOf } from './hosting/standing.js'
export { limitedGroups, type Group } from './roster/slots.js'
export { alarmingFailures, healthGate, pausingPeers } from './gates/health-gate.js'
export { gates, namePeers, type GateState } from './state/gate.js'
export { isInWindow, nextOpeningMs, weekdays, type MaintenanceWindow } from './descriptor/maintenance-window.js'
export { timeIn, type LocalTime } from './descriptor/local-time.js'
export { isDownWithOld } from './hosting/supervise.js'
export { deadlineOf, overdueVersions } from './gates/overdue.js'
export { peerWaits, stuckPeers, type PeerWait } from './gates/peer-waits.js'
export { isJournalEntry, type JournalEntry, type OperatorCommand } from './state/journal-entries.js'
export { isAdmittedPeer, differsFrom, stoppingShare } from './gates/count.js'
export { downtimeGate, lacksApproval } from './gates/schedule-gate.js'
export {
  guides,
  hasSyncedWithMember,
  unapprovedFirstVersion,
  waitsForTicketPeer,
  waitsForUnknownVersion,
  isAlone
} from './lifecycle/join.js'
export {
  adviceOn,
  adviceOnSkip,
  isBlocking,
  isInconclusiveCode,
  isWait,
  kindOf,
  wordsThere,
  type Problem
} from './problems/advice.js'
export {
  adviceHere,
  inconclusiveWords,
  obstacleToApproval,
  obstacleToOrder,
  obstacleToRetirement
} from './problems/obstacles.js'
export { isRevertHalt, revertMark } from './old-texts.js'
export { announcedProblems, problemsHere } from './problems/problems.js'
export type { OperatorOrder, Remedy } from './problems/advice.js'
export { carriedStops, lacksConsent, localStopOf, type StoredStops } from './state/stop.js'
export { compactEntries } from './lifecycle/start.js'
export { divergedAt, floorOf, rollbackTargetOf } from './state/history.js'
export { snapshotRevertOf } from './state/stop.js'
export { haltOrForkOf, divergedWords, isLeftBehind, updateStopOf, serviceHaltOf, mayInstall } from './state/stop.js'
export {
  backoffMs,
  defaultTiming,
  type PeerConfig,
  type Timing,
  defaultPolicy,
  type LocalPolicy,
  type PolicyField,
  type PolicyOverrides
} from './config.js'
export { effectivePolicy, trialPolicy } from './state/policy.js'
export { crashLoopOf, crashLoopWords } from './health/crashes.js'
export type { Effect } from './state/effect.js'
export {
  isErrorStatus,
  inconclusiveRehearsals,
  routeErrorsMin,
  slowCallMs,
  type AnswerFigures,
  type InconclusiveRehearsal
} from './health/inconclusive.js'
export { badVerdictOf, judgedVersionOf, untestedVersionOf, whyInconclusive } from './hosting/judged-version.js'
export {
  describeCounted,
  describeLoss,
  isDeclaredLoss,
  isTransient,
  listOpenLosses,
  lossKinds,
  validateDrops,
  type CountOrder,
  type DataCount,
  type Loss
} from './health/data-count.js'
export { findLastCount, listDeclaredDrops } from './state/counts.js'
export {
  caughtBy,
  describeLeftOut,
  differenceKinds,
  leftOutCauses,
  type Difference,
  type DifferenceKind,
  type LeftOutCause,
  type Replay
} from './health/replay.js'
export { lastReplayOf } from './state/replays.js'
export {
  coverageSchema,
  coverageStatements,
  noReplayReasons,
  type Coverage,
  type CoverageKind
} from './health/coverage.js'
export { findRunningCoverage } from './state/running-coverage.js'
export type { CallFigures, FailedCall, FailedOutgoingCall, ProbeOutcome } from './health/judge.js'
export type { CheckOutcome, DatabasesOutcome, Fact, FoundState, Outcome, RehearsalOutcome } from './state/input.js'
export type { Now } from './now.js'
export {
  hasWaves,
  introductionMs,
  isInStage,
  isIntroducedInWaves,
  isLimitedBy,
  findRollingLimits,
  passedShare,
  sortIntoWaves,
  toWavePeer,
  upgradeOrderOf,
  waveOverheadMs,
  type WaveOrder,
  type WavePeer,
  type WaveStatus
} from './gates/waves.js'
export type { MachineFacts, OldState } from './state/host-state.js'
export { servedOldVersions, type Need } from './lifecycle/retire/retire.js'
export { routesOf, servedRange, type VersionRoute, type Routes } from './hosting/routes.js'
export { createPeerState, hasJoined, isInFirstStart, type PeerState, type VersionProgress } from './state/state.js'
export { followsSkip, planSkips, skipReason } from './state/skips.js'
export { firstStartWait } from './lifecycle/trial/first-start.js'
export { nextVersion, effectiveBack, needsRoundTrip } from './hosting/goal.js'
export {
  unmeasured,
  type CodeFacts,
  type RehearsedState,
  type RoundTrip,
  type RoundTripPlans
} from './state/rehearsed-state.js'
export { rehearsalPlan, type RehearsedPlans } from './lifecycle/introduce/rehearse-state.js'
export { step } from './lifecycle/step.js'
export { trialReport, type TrialReport } from './lifecycle/trial/trial-report.js'
export { flawOfCertificate, hasService, isOfClass, noClass, type Admission } from './roster/entry.js'
export {
  admittedPeers,
  announcedProgress,
  byPeer,
  groupsOf,
  isAdmitted,
  announcesCrashLoop,
  isNewer,
  isLive,
  isReachable,
  silentForMs,
  phaseAt,
  serves,
  exclusionReason,
  type RosterEntry
} from './roster/entry.js'
export { findEarlyPlan } from './lifecycle/serve-first.js'
export { admittedMax, strangersMax, type Roster } from './roster/roster.js'
export { placeOf, toPlaced } from './roster/roll-out-position.js'
export { firstOf, prefixLength } from './roster/sorted-list.js'
export { contractIdAt, contractIdOf, versionsWithContract, type CalledClass } from './version-log/same-contract.js'
export {
  declaresCalls,
  endpointsOpenTo,
  flawOfMemberCalls,
  isSameClass,
  programsCalledBy,
  type CalledProgram
} from './version-log/member-endpoints.js'
export { flawInHistory } from './version-log/flaw-in-history.js'
export {
  appendVersion,
  chainId,
  chainIdPrefix,
  chainIdPrefixLength,
  classAt,
  classesAt,
  entryOf,
  classNameAt,
  findLineage,
  supersederOf,
  upgradeAt,
  upgradePathTo,
  versionBefore,
  type Lineage,
  type VersionLog,
  updateAt
} from './version-log/version-log.js'
export { keptForMember, previewCleanUp, whyNotCleaned, whyNotRestored, type Staying } from './lifecycle/retire/clean.js'
export { refusedVersion, currentAndPendingUpgrades } from './hosting/programs.js'
export {
  isRevertible,
  isRevertibleTo,
  isRevertibleToSnapshot,
  lacksUpgrade,
  layoutOf,
  sharesState
} from './version-log/layout.js'
export { createThrottle } from './primitives/throttle.js'
export { TokenBuckets, TokenBucket } from './primitives/token-bucket.js'
export { stepOf } from './lifecycle/schedule/peer-rows.js'
export {
  type Container,
  defaultCapabilities,
  grantPattern,
  grantsOf,
  grantWords,
  toConfigCommand,
  toGrant,
  toGrantCommands,
  type Grant,
  hasContainers
} from './descriptor/container.js'
export { databasesOf, requiredConfigOf, toDatabaseBinding } from './descriptor/volumes.js'
export {
  committedRelease,
  updateProgressIn,
  versionInUse,
  publishedUpdates,
  pendingUpdates
} from './hosting/releases.js'
export { type Launch, type UpdateTask } from './state/update.js'
export { newProgress } from './state/turn.js'
export { isAhead, termsOf } from './state/terms.js'

export { channelPattern, stableChannel } from './descriptor/channel-name.js'
export { baseOf, channelsOf, flawOfChannels, parentsOf } from './descriptor/source-versions.js'
export {
  channelField,
  channelToJoin,
  channelWaitOf,
  isOffPath,
  isOfOwnChannel,
  isOfOtherChannel,
  ownChannel,
  usesChannels
} from './state/upgrade-path.js'
export {
  ancestryOf,
  belongsTo,
  channelOf,
  hasNoPath,
  missesVersion,
  migrationAt,
  missingMigrations,
  promotedVersionOf,
  getsVersion
} from './version-log/channels.js'
export { channelsOfLog, hasChannels, newestOf, upgradePathOf } from './version-log/version-log.js'
export {
  isStepFile,
  leastRecord,
  missingSteps,
  neededSteps,
  readableSteps,
  recordedName,
  sortSteps,
  stepOfVersion,
  stepsMax,
  stepWords,
  type Steps
} from './descriptor/steps.js'
export {
  envFilesVariable,
  envLiteralsVariable,
  getsImportedValue,
  importRecordPrefix,
  isComposeProgram,
  listsEnvFiles,
  type WithEnvFiles
} from './descriptor/env-files.js'
export { planSteps, stepsAt, type StepPlan } from './version-log/steps.js'
export { extraStepsOf, stepPlanOf, stepRecordOf } from './state/step-record.js'
