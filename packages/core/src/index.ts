export { closing } from './closing.js'
export { defined } from './defined.js'
export { InFlightMap } from './in-flight-map.js'
export { setNewest } from './set-newest.js'
export { unlessAborted } from './unless-aborted.js'
export {
  announcementBytesMax,
  certificateBytesMax,
  encodeAnnouncement,
  epochMax,
  parseAnnouncement,
  repeatMsMax,
  repeatMsMin,
  decisivePartOf,
  reportsFailure,
  type Announcement,
  type AnnouncementContent,
  type VersionRef
} from './announcement/announcement.js'
export { flawOfLabels, type Labels } from './announcement/labels.js'
export {
  chooseRun,
  refusesCommands,
  handleDuplicateRun,
  type OwnRun,
  type Run,
  type Standing
} from './announcement/duplicate-run.js'
export {
  bundleBytes,
  bundleBytesMax,
  bundleFilesMax,
  bundleId,
  bundlePathLengthMax,
  chunkBytes,
  encodeManifest,
  manifestBytesMax,
  parseManifest,
  type Manifest,
  type ManifestFile
} from './bundle/manifest.js'
export {
  CallError,
  callErrorCodes,
  isCallErrorCode,
  isHttpAnswer,
  type HttpAnswer,
  dependsOnCode,
  isRetryable,
  toCallError,
  type CallErrorCode,
  type CallErrorDetail
} from './call/call-error.js'
export { extendTrail } from './call/call-trail.js'
export { isTimerCaller, originalCaller, toTimerCaller } from './call/timer-caller.js'
export { crc32c } from './codec/crc32c.js'
export { fromHex, sha256Hex, toHex } from './codec/hash.js'
export { toIsoTime } from './codec/iso-time.js'
export {
  isSameJson,
  maybeParseJson,
  parseBoundedJson,
  toCanonicalJson,
  type Json,
  type JsonLimits
} from './codec/json.js'
export { toOneLine, toPrintableJson } from './codec/printable.js'
export {
  bundlesOfUpgrade,
  codeOfUpgrade,
  descriptorBytesMax,
  losesLengthMax,
  descriptorHash,
  encodeDescriptor,
  isOnSameState,
  parseDescriptor,
  type ClassUpgrade,
  type Descriptor
} from './descriptor/descriptor.js'
export { durationWords } from './descriptor/duration-words.js'
export {
  flawOfProgram,
  flawOfReplicated,
  keepsSnapshot,
  rehearsalCommandOf,
  type Program,
  type ProgramPlan
} from './descriptor/program.js'
export { peerIdText } from './descriptor/fields.js'
export { flawOfHealth, readyCheckMs, readyProbeMethod, healthPolicyOf, type Health } from './descriptor/health.js'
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
export type { Needs } from './descriptor/needs.js'
export { canRun } from './descriptor/runtime.js'
export { startOf, startsOf } from './descriptor/starts.js'
export { stateWords, upgradeWords, type UpgradeWords } from './descriptor/upgrade-words.js'
export {
  errorCodeOf,
  errorCodes,
  InstarError,
  invariant,
  InvariantViolation,
  messageOf,
  unlessMissing,
  type ErrorCode,
  type ErrorDetail
} from './errors.js'
export { assertNodeVersion } from './node-version.js'
export { parseScheduleDecision } from './gates/schedule-decision.js'
export {
  namedMax,
  placeSteps,
  waitKinds,
  type PeerCount,
  type PeerFacts,
  type ScheduleDecision,
  type ScheduleInputs,
  type SelfFacts,
  type WaitKind
} from './gates/schedule-inputs.js'
export { gatesInForce } from './lifecycle/gates-in-force.js'
export { waitedForBySchedule } from './lifecycle/upgrade/schedule-inputs.js'
export {
  codeOfPlan,
  programsOfPlan,
  simulationModels,
  stateKinds,
  switchStages,
  transformKinds,
  type CodeRef,
  type HostPlan,
  type KeptState,
  type ObjectPlan,
  type ReverseStep,
  type SimulationModel,
  type SimulationPlan,
  type StateKind,
  type StateMeta,
  type StateSpaces,
  type SwitchStage,
  type TransformKind,
  type UpgradeStep,
  type Rollback
} from './host-plan/host-plan.js'
export { canExtendChain } from './host-plan/can-extend-chain.js'
export { futureChain, lowestServable, pastChain, type ServableChain, type Simulated } from './host-plan/servable.js'
export { decodeJournal, encodeJournalRecord } from './journal/record.js'
export {
  comparePhases,
  isStopped,
  isSwitching,
  isFailurePhase,
  isInHost,
  occupiesLimit,
  phases,
  type Phase
} from './lifecycle/phase.js'
export { encodeTicket, parseTicket, type Ticket, type TicketInvitation } from './ticket/ticket.js'
export { accept, ignore, reject, type Verdict } from './verdict.js'
export { firstClosed, gatesOf } from './gates/all-gates.js'
export { healthGate } from './gates/health-gate.js'
export { gates, namePeers, type GateName, type GateState } from './gates/gate.js'
export { weekdays, type MaintenanceWindow } from './gates/maintenance-window.js'
export { timeIn, type LocalTime } from './gates/local-time.js'
export { deadlineOf, overdueVersions } from './gates/overdue.js'
export { peerWaits, type PeerWait } from './gates/peer-waits.js'
export { isJournalEntry, type JournalEntry, type OperatorCommand } from './journal/entries.js'
export { floorOf } from './lifecycle/announce.js'
export { isVouchedCaller, differsFrom } from './roster/count.js'
export { alarmingFailures } from './gates/pause.js'
export {
  guides,
  hasSyncedWithTrustedPeer,
  waitsForTicketPeer,
  waitsForUnknownVersion,
  isAlone
} from './lifecycle/versions/join.js'
export { compactEntries } from './lifecycle/start/compact.js'
export { divergedAt } from './lifecycle/versions/history.js'
export { haltOrForkOf, divergedWords, isLeftBehind } from './lifecycle/versions/stop.js'
export { defaultTiming, type PeerConfig, type Timing } from './lifecycle/config.js'
export {
  defaultPolicy,
  type LocalPolicy,
  type PolicyField,
  type PolicyOverrides
} from './lifecycle/policy/local-policy.js'
export { effectivePolicy } from './lifecycle/policy/policy.js'
export { crashLoopOf, crashLoopWords } from './lifecycle/host/supervise.js'
export type { Effect } from './lifecycle/effect.js'
export type { CallFigures } from './lifecycle/trial/error-rate.js'
export type { Fact, FailedCall, FoundState, Now, Outcome, ProbeOutcome, RehearsalOutcome } from './lifecycle/input.js'
export { introduceOverMsDefault } from './lifecycle/introduce/ramp.js'
export type { MachineFacts } from './lifecycle/introduce/machine.js'
export { servedOldVersions, type Need } from './lifecycle/retire/retire.js'
export { routesOf, servedRange, type Route, type Routes } from './lifecycle/host/routes.js'
export { createPeerState, type PeerState, type VersionProgress } from './lifecycle/state.js'
export { nextVersion } from './lifecycle/host/goal.js'
export { effectiveBack, needsRoundTrip } from './lifecycle/upgrade/round-trip.js'
export type { RehearsedState, RoundTrip, RoundTripPlans } from './lifecycle/upgrade/rehearsed-state.js'
export { rehearsalPlan, type RehearsedPlans } from './lifecycle/upgrade/rehearse-state.js'
export { step } from './lifecycle/step.js'
export { trialPolicy } from './lifecycle/trial/trial-policy.js'
export { trialReport, type TrialReport } from './lifecycle/trial/trial-report.js'
export { flawOfCertificate, openAdmission, type Admission } from './roster/admission.js'
export {
  admittedPeers,
  byPeer,
  groupsOf,
  isAdmitted,
  announcesCrashLoop,
  isNewer,
  isReachable,
  phaseAt,
  serves,
  exclusionReason,
  type RosterEntry
} from './roster/entry.js'
export { admittedMax, strangersMax, type Roster } from './roster/roster.js'
export { firstOf } from './roster/sorted-list.js'
export { isVouchedFor, stoppingShare } from './roster/vouched.js'
export { contractIdOf, findSameContract, type CalledClass } from './version-log/same-contract.js'
export { flawInHistory } from './version-log/flaw-in-history.js'
export {
  appendVersion,
  chainId,
  chainIdPrefix,
  chainIdPrefixLength,
  classAt,
  classesAt,
  entryOf,
  findLineage,
  supersederOf,
  upgradeAt,
  upgradePathTo,
  versionBefore,
  type Lineage,
  type VersionLog
} from './version-log/version-log.js'
export { previewCleanUp, whyNotCleaned, type Staying } from './lifecycle/retire/clean.js'
export type { OldState } from './lifecycle/retire/old-state.js'
export { whyNotRestored } from './lifecycle/retire/old-states.js'
export { refusedProgram } from './lifecycle/host/programs.js'
export { isRevertible, lacksUpgrade, layoutOf } from './version-log/layout.js'
export { createThrottle } from './throttle.js'
