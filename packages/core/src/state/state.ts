import type {
  AnnouncementContent,
  ClassLineage,
  OldStateBackup,
  PastFailure,
  PeerConfig,
  PeerCountRow,
  Phase,
  PolicyOverrides,
  Reason,
  ReasonOrText,
  VersionLog,
  VersionRef,
  WaitKind,
  WaveWaitReason
} from '@instar/formats'
import type { ReportedOutage } from './input.js'
import type { SimulationFault } from './journal-entries.js'
import { emptyCallStats, type HealthSignals, type TrialMonitor } from '../health/evaluate-health.js'
import { Roster } from '../roster/roster.js'
import { createHostState, type HostState, type MachineMonitorState, type ResourceShortage } from './host-state.js'
import type { ProgramSettledCheckState } from './program-check.js'
import { createSlotState, type SlotState } from './slot-state.js'
import type { StateRehearsalSummary } from './rehearsal-summary.js'
import type { InconclusiveRehearsalKind } from '../health/inconclusive.js'
import type { InstarUpdateHealthBaseline, InstarUpdateRecord, InstarUpdateTask, LauncherReport } from './update.js'

/**
 * Everything that one peer knows and has decided. Only the function `step` changes this state. Because `step` can modify the object in
 * place, callers must use the returned state, and must not rely on the old one.
 */
export interface PeerState {
  readonly config: PeerConfig
  started: boolean
  /** A message for the operator, set if the journal contradicts the stored state. The peer starts nothing until the damage is repaired. */
  damage: string | undefined
  epoch: number
  /** The id of the last effect. Ids can safely restart from 0 in each process, because results from an earlier process never arrive. */
  lastEffect: number
  update: UpdateState

  // The state of the network, as far as this peer has received it
  /**
   * The version history that this peer follows. It always contains the running version, even if the network has since rejected that version
   * (§6).
   */
  log: VersionLog
  /** The version history of the network, according to the trust documents. */
  trusted: VersionLog
  /** The wall clock time at which the trust metadata expire. 0 means that the peer has never had unexpired metadata. */
  freshUntilMs: number
  /** The forked versions. Each has two valid descriptors, and the root key holders have not chosen between them yet (R20). */
  forked: Set<number>
  /** How the root key holders resolved each forked version: the hash of the chosen descriptor, or `none`. */
  decided: Map<number, string>
  halted: Map<number, Halt>
  /** For each version whose halt has ended, the id of the newest signed order that resumed the version. */
  resumed: Map<number, string>
  /** When this peer last resumed each version, whether by a signed order or an operator's command. */
  resumedHere: Map<number, ResumeRecord>
  roster: Roster
  /** A counter that grows with each change to the data that schedules read. Schedules are then evaluated again. */
  rosterRevision: number
  /** Changes at other peers trigger no schedule evaluation before this monotonic time. This limits the rate of evaluations. */
  schedulesRestMonoMs: number
  /**
   * The monotonic time at which the peer next cleans up its roster. It then removes the peers that are not members and have been silent for
   * a long time.
   */
  forgetMonoMs: number
  /** The next wall clock time at which a known peer's certificate may become valid or expire. */
  admissionChangesAtMs: number
  /** Whether this peer has completed a sync with a neighbour since its start. */
  synced: boolean
  /** The peers that are connected now. Absent until the first report. */
  neighbours?: readonly string[]
  /** The wall clock time at which this peer's own membership expires. Absent until the first report. */
  lapsesAtMs?: number
  /** The neighbours with which this peer has completed a sync since its start; see `hasSyncedWithMember`. */
  readonly asked: Set<string>

  // This peer's own state
  /** An operator has reset this peer, and it has not joined the network again. It waits for its neighbours, like a new peer. */
  isReset: boolean
  /**
   * The version that the peer ran before it was reset. If the operator has put all versions on hold, the peer must not rejoin at a later
   * version than this.
   */
  ranBeforeReset?: number | undefined
  /** The identity of this peer's class. Undefined until the peer has joined, and always undefined for a member without a service. */
  lineage: ClassLineage | undefined
  /** Whether the peer has joined as a member without a service. It then has no `versions`, and `running` stays 0. */
  isWithoutService: boolean
  /** The version at which this peer joined the network. Its object has never run a lower version. */
  joinedAt: number
  /** The version that the object runs. While the phase of this version is `trial`, the peer can still roll back. */
  running: number
  /** The progress of each known version above `joinedAt`. The map also includes the versions below `running` that this peer still serves. */
  versions: Map<number, VersionProgress>
  /** The lowest version that this peer still serves. All lower versions are retired. */
  lowest: number
  /** The policy settings that the operator has changed at run time; see `effectivePolicy`. */
  policy: PolicyOverrides
  /** The individual versions and updates that the operator has put on hold, so that this peer does not install them; see `findOperatorRestriction`. */
  readonly holds: Map<number, OperatorHold>

  /**
   * The versions whose simulation objects may have left stale state on the disk, because they belonged to the rejected side of a fork (§6).
   * A version leaves this set once a host process has started without serving that version.
   */
  foreign: Set<number>

  /**
   * The version of a backup that the operator has begun to restore, according to the journal. When the peer next starts, it checks whether
   * the restore finished.
   */
  restoring: VersionRef | undefined
  /** The state backups from earlier versions. Undefined until the host has reported them. */
  oldStates: readonly OldStateBackup[] | undefined
  /** An upgrade through several versions in one switch (§14). Set from before its rehearsal until the end of its trial. */
  walk: MultiVersionUpgrade | undefined
  /** Whether the peer upgrades through several versions in one switch, and so must not start a separate upgrade for any of them. */
  isWalking: boolean
  /** Set if the peer has recorded queries to its class, which a rehearsal can replay. The recorded queries are lost in a restart. */
  hasSampledQuery?: true
  /** The versions that this peer upgrades to one at a time, because a combined upgrade through them failed. */
  oneByOne: { readonly first: number; readonly last: number } | undefined
  /**
   * The kind of rehearsal failure that this peer knows to be a false alarm. The program once failed in this way in a rehearsal, but then
   * started normally in the real upgrade. So only the rehearsal's isolated environment caused the failure.
   */
  isolationCauses: InconclusiveRehearsalKind | undefined
  /**
   * The last version that was committed with too few calls to evaluate its health. The peer keeps monitoring that version after the commit
   * (§15); see `findPostCommitMonitoring`.
   */
  afterCommit: PostCommitMonitoring | undefined
  /** The newest committed version whose health this peer has confirmed with real calls. */
  tested: number | undefined

  host: HostState
  readonly slots: SlotState
  settled: ProgramSettledCheckState
  /** Whether a command that the operator started with `instar exec` is running. */
  hasExec?: boolean
  bundles: Map<string, BundleDownloadState>
  /** The bundle of the running version that is missing or damaged. All later versions wait until it has been fetched again. */
  lostCode?: string | undefined
  /** Set instead of `lostCode` if later versions no longer wait for the lost bundle; see lost-code.ts. */
  givesUpLostCode?: true | undefined
  /** For each version, when it was last called. */
  quiet: Map<number, VersionIdleState>
  /** The state of the serving clock; see serving-clock.ts. */
  readonly downtime: {
    /** The total length of all outages, from the peer's start at `sinceMonoMs` to the last call of `step` at `lookMonoMs`. */
    ms: number
    sinceMonoMs: number
    lookMonoMs: number
    /** When the current outage began. */
    outageMonoMs: number
    reported?: ReportedOutage | undefined
  }
  /** Whether the peer has started, but its roster still lacks stored announcements. */
  isLoadingRoster: boolean
  /** The monotonic time at which the lifecycle rules began to run. */
  startedMonoMs: number
  /** The lifecycle rules need not run again before this monotonic time, unless their inputs change. */
  idleUntilMonoMs: number
  /** The recent rate of calls to the object, per second, as measured by the calling code. */
  callsPerSecond: number
  /** The latest measurement of this machine's resources. */
  machine: MachineMonitorState
  clean: { effect: number | undefined; isAsked: boolean; dueMonoMs: number }

  announced: AnnouncementContent | undefined
  /**
   * A private copy of `announced`, in which the reasons also quote the output of the service. This copy is never announced. The operator
   * can see it. If `shareOutput` is set, the network's support members can see it too.
   */
  announcedWithOutput: AnnouncementContent | undefined
}

/** A committed version whose calls the peer still monitors. `watch.failure` is set if the version has turned out to be unhealthy. */
export interface PostCommitMonitoring {
  readonly version: number
  readonly watch: TrialMonitor
}

/** A signed order that stops the roll-out of one version (§4). */
export interface Halt {
  /** Whether peers must also unload the version's simulation objects, and so stop serving the version. */
  readonly unload: boolean
  readonly reason: string
}

/** An operator's hold on one version. */
export interface OperatorHold {
  /** The hash of the held version and all earlier versions. Undefined if the peer did not know the version when the operator put it on hold. */
  readonly chainId: string | undefined
  readonly isUpdate: boolean
}

/** Records that this peer has resumed a version, because of a signed resume order or an operator's command. */
interface ResumeRecord {
  /**
   * The id of the signed resume order, kept so that the order is applied only once. Undefined if only the operator has resumed the version.
   */
  readonly order: string | undefined
  /** Whether the operator has resumed the version since the last signed resume order. */
  readonly isByOperator: boolean
  /** The monotonic time at which the version was resumed. Failures that other peers reported before then no longer count against the version (§1). */
  readonly monoMs: number
  readonly wallMs: number
  /**
   * Whether the version had already failed at this peer before a signed order resumed it. If so, further failures at this peer do not pause
   * the roll-out at other peers.
   */
  readonly isExcused: boolean
}

/** An upgrade through several versions in one switch (§14). */
export interface MultiVersionUpgrade {
  /** The version at which the upgrade starts. If the trial fails, the peer rolls back to this version. */
  readonly from: number
  readonly to: number
  /** True from the moment when the peer begins to replace its host process, until the trial of the target version ends. */
  isBegun: boolean
  isRehearsed: boolean
  effect: number | undefined
  /** How many rehearsals could not run. The next attempt starts at the monotonic time `retryMonoMs`. */
  attempt: number
  retryMonoMs: number
}

/** The progress of one version at this peer. */
export interface VersionProgress {
  readonly version: number
  /** Set if this record tracks the installation of an update of Instar; see roll-out-settings.ts. */
  readonly isUpdate?: true
  phase: Phase
  /** Wall clock time of the last change of phase, to show to people. */
  sinceWallMs: number
  /** The wall clock time at which this peer became ready to upgrade, by reaching the phase `introduced`. */
  readyMs: number | undefined
  /**
   * How long the whole roll-out has been paused, for example by a halt, since this peer became ready to upgrade (`readyMs`); see
   * `accumulateRollOutPauseTime`.
   */
  standstill: { readonly endedMs: number; readonly sinceMonoMs: number | undefined } | undefined
  /** The wall clock time since which this peer has been waiting only for the roll-out strategy. */
  freeSinceMs: number | undefined
  /**
   * Whether the version's simulation object is slow to build its own copy of the state, which only a twin upgrade needs. If so, other peers
   * should not wait for this peer.
   */
  isBuildSlow: boolean
  /**
   * How the version had failed at this peer before a later version superseded it. The peer keeps announcing the failure, because other
   * peers may not have received the later version yet.
   */
  pastFailure: PastFailure | undefined
  /** Set if this peer skips the version by its own decision. The value is the later version that it installs instead; see `planVersionSkips`. */
  skippedFor?: number | undefined
  /** The reason for the version's last failure at this peer. */
  cause: Reason | undefined
  /** Why the last attempt to roll the version back has failed. */
  rollbackFailure?: Reason | undefined
  /** How many attempts to move the version to its next phase have failed. */
  attempt: number
  retryMonoMs: number
  /** The id of the effect whose result this phase waits for. */
  effect: number | undefined
  /** The approvals that the operator has given for this version; see `isCheckWaivedByOperator`. */
  readonly approval: Approval
  /** The value of `rosterRevision` when the current evaluation of the schedule began. */
  evaluating: number
  /** The value of `ScheduleInputs.counts` that was passed to the current evaluation of the schedule. */
  evaluatingCounts: readonly PeerCountRow[]
  schedule: CachedScheduleDecision | undefined
  /** How long the schedule has made this peer wait for each other peer. Empty after a restart. */
  waited: PeerWaitTimes
  /** Whether the version has passed its rehearsal, a dry run in a scratch process. */
  isRehearsed: boolean
  /** Set if the rehearsal has found that the new code has a `readEntry` function, which can validate stored entries. */
  hasReadEntry?: true | undefined
  /**
   * Set while the program's data may be only partly migrated. A program may migrate its data when it first starts with this version, and
   * the value is the status of that start; see first-start.ts.
   */
  firstStart?: 'running' | 'interrupted' | 'undone' | undefined
  /**
   * Set if only the operator may decide on a rollback. The program was interrupted when it first started with this version, and may have
   * been migrating its data. During a switch, it is set if the migration steps can write data outside the snapshot.
   */
  undoNeedsOperator?: true | undefined
  /** How often the program was interrupted while it first started with this version, and so may have been migrating its data. */
  interruptions: number
  /**
   * Whether the version is suspected of a fault that has not been proven. The host process kept crashing after it had loaded the version's
   * simulation object, but the faulty code could not be identified.
   */
  isSuspected: boolean
  /**
   * Set if the version's simulation object did not run for its whole probation. Once the peer can load the code, it repeats the
   * introduction of the version.
   */
  missedProbation: true | undefined
  /** The health statistics of this version's simulation object, from the time of its loading until the upgrade. */
  probation: HealthSignals
  /**
   * Set while the host must run without the version's simulation object. The value `briefly` means that this lasts only until the host has
   * discarded the simulation object's stale state.
   */
  leftOut: 'briefly' | 'untilUpgrade' | undefined
  /** Set while this peer has rehearsed the version, but must wait for its wave before it loads the version's code (§2b). */
  loading: VersionIntroductionWaitState | undefined
  /** Whether the version has failed while this peer was still waiting for its wave, for example in a rehearsal. */
  hasFailedEarly: boolean
  /** The resources that this machine lacked when the peer last checked whether it can take the upgrade's next step. */
  lack: ResourceShortage | undefined
  /** A message that lists the configuration values that the rehearsal lacked. The upgrade is paused until the operator changes a value. */
  neededConfig: Reason | undefined
  /** When the probation or the trial's `stableMs` period began, on the serving clock. */
  stableSinceMs: number
  rehearsal: VersionRehearsalState
  /** The health statistics that decide whether the trial passes (§15). Set only during the trial. */
  trial: TrialMonitor | undefined
  /**
   * The trial's statistics, saved while the peer rolls back a program that does not start. If the old program does not start either, the
   * peer cancels the rollback and continues this trial.
   */
  unstartedTrial?: TrialMonitor | undefined
  /** The state of the health probe, which the peer sends regularly. */
  probe: ProbeState
}

/**
 * This peer's progress in installing updates of Instar. `PeerState.versions` does not track the installation, because it treats an update
 * as a version that changes nothing at this peer.
 */
interface UpdateState {
  launch: LauncherReport
  readonly versions: Map<number, InstarUpdateProgress>
  /** The running `updateInstar` effect. There is at most one. */
  work?: { readonly id: number; readonly task: InstarUpdateTask } | undefined
  /** The last report on the service's recent calls. It is the baseline for the trial of an update. */
  calls: Pick<InstarUpdateHealthBaseline, 'calls' | 'outgoing' | 'answers'>
  /** Set once the service's health check has succeeded through each network listener of this process. */
  areListenersChecked?: true
  /** Whether this process has shown that its networking works. To show that, it must sync with another member and fetch a bundle from that member. */
  hasProof: boolean
}

/** The progress of one update of Instar. It extends `VersionProgress`, so that an update passes the same checks as a version of the service. */
export type InstarUpdateProgress = VersionProgress &
  Pick<InstarUpdateRecord, 'chainId' | 'afterResume' | 'isExcused' | 'before'>

interface CachedScheduleDecision {
  readonly decision: 'upgrade' | 'wait'
  readonly reason: ReasonOrText
  /** When to evaluate the schedule again. The monotonic time is a fallback in case the wall clock is set back. */
  readonly lookAgainAtMs: number
  readonly lookAgainMonoMs: number
  /** The schedule's decision stays cached until this time, even if the status of other peers changes. */
  readonly keptUntilMonoMs: number
  /** How many evaluations in a row have failed. */
  readonly failuresCount: number
  readonly rosterRevision: number
  readonly waitsFor: readonly string[]
  /** Further peers that `instar why` lists as blockers; see `ScheduleDecision`. */
  readonly blockedBy?: readonly string[]
  /**
   * The value of `ScheduleInputs.counts` in this evaluation. Each row lists only a few of its peers. So if the decision waits for the
   * listed peers, these rows are needed to find the remaining ones.
   */
  readonly counts?: readonly PeerCountRow[]
  /** Why the peer waits. Ignored if the schedule allows the upgrade. */
  readonly kind: WaitKind
  /** The wall clock time at which the wait ends, if it depends on time alone. */
  readonly untilMs?: number | undefined
}

/** How long this peer has waited for other peers, by peer id. */
export interface PeerWaitTimes {
  /** For each other peer, how long this peer has waited for it in total. A wait that is still ongoing is not included. */
  readonly endedMs: Map<string, number>
  /** The monotonic time at which each ongoing wait began. */
  readonly sinceMonoMs: Map<string, number>
}

/** The rehearsal of a transform on a copy of the real state (R13). */
export interface VersionRehearsalState {
  effect: number | undefined
  /** How many times in a row the rehearsal could not run or was inconclusive. `cause` explains the last attempt that could not run. */
  attempt: number
  retryMonoMs: number
  cause: Reason | undefined
  passed: StateRehearsalSummary | undefined
  /** Why the rehearsal is inconclusive, if it is. This is not persisted, so the peer rehearses again after a restart. */
  doubt: Reason | undefined
}

interface ProbeState {
  effect: number | undefined
  nextMonoMs: number
  /** Whether the running version responded to the health probe before the upgrade. Undefined until the first of these probes has ended. */
  before: 'answered' | 'missed' | 'unknown' | undefined
}

/** The state of a peer that waits for its wave before it may load a new version's simulation object. */
export interface VersionIntroductionWaitState {
  readonly sinceMs: number
  readonly waited: PeerWaitTimes
  /** The monotonic time at which the peer last computed `wait`. */
  decidedMonoMs: number
  wait: WaveWaitReason | undefined
}

/** Records when calls last used one version. */
export interface VersionIdleState {
  /**
   * When the version became idle, measured on the `servingMs` clock, which pauses during an outage. The value can be earlier than the
   * peer's last start, because the peer restores the idle time after a restart.
   */
  fromMs: number
  /** The wall clock time of the last call, for display. Undefined if no call is known. */
  usedAtMs: number | undefined
  /** When the peer last wrote this version's idle time to the journal. */
  writtenMs: number
  /** The value of `fromMs` when the peer last wrote this version's idle time to the journal. */
  writtenFromMs: number
  /** The last failure of the version's simulation object. Read it with `findSimulationFault`. */
  fault?: SimulationFault | undefined
}

export interface BundleDownloadState {
  status: 'wanted' | 'fetching' | 'ready'
  effect: number | undefined
  attempt: number
  retryMonoMs: number
  cause: Reason | undefined
  /** Set if the peer had stored the bundle, and has then found it damaged or missing. */
  readonly wasLost?: true
  /** The number of failed attempts that suggest that no other peer has the bundle. An attempt of an offline peer suggests nothing. */
  misses?: number
}

/** Returns the state that a peer has before its first input. */
export function createPeerState(config: PeerConfig): PeerState {
  return {
    config,
    started: false,
    damage: undefined,
    epoch: 0,
    lastEffect: 0,
    update: { launch: { bundles: [] }, versions: new Map(), calls: { calls: emptyCallStats }, hasProof: false },
    log: [],
    trusted: [],
    freshUntilMs: 0,
    forked: new Set(),
    decided: new Map(),
    halted: new Map(),
    resumed: new Map(),
    resumedHere: new Map(),
    roster: new Roster(),
    rosterRevision: 0,
    schedulesRestMonoMs: -Infinity,
    forgetMonoMs: -Infinity,
    admissionChangesAtMs: Number.POSITIVE_INFINITY,
    synced: false,
    asked: new Set(),
    isReset: false,
    lineage: undefined,
    isWithoutService: false,
    joinedAt: 0,
    running: 0,
    versions: new Map(),
    lowest: 0,
    policy: {},
    holds: new Map(),
    foreign: new Set(),
    walk: undefined,
    isWalking: false,
    oneByOne: undefined,
    isolationCauses: undefined,
    afterCommit: undefined,
    tested: undefined,
    host: createHostState(),
    slots: createSlotState(),
    settled: {},
    restoring: undefined,
    oldStates: undefined,
    bundles: new Map(),
    quiet: new Map(),
    downtime: { ms: 0, sinceMonoMs: 0, lookMonoMs: 0, outageMonoMs: 0 },
    isLoadingRoster: false,
    startedMonoMs: 0,
    idleUntilMonoMs: -Infinity,
    callsPerSecond: 0,
    machine: { measuring: undefined, facts: undefined, measuredMonoMs: -Infinity },
    clean: { effect: undefined, isAsked: false, dueMonoMs: Number.POSITIVE_INFINITY },
    announced: undefined,
    announcedWithOutput: undefined
  }
}

/**
 * Returns the newest version that this peer knows. After a fork, the peer's own history can differ from the network's. The result then
 * comes from the longer history.
 */
export function newestKnownVersion({ log, trusted }: Readonly<PeerState>): number {
  return Math.max(log.length, trusted.length)
}

/** Whether the peer has joined its network, with or without a service. */
export function hasJoined({ lineage, isWithoutService }: Readonly<PeerState>): boolean {
  return lineage !== undefined || isWithoutService
}

// An operator's approvals of a version. An approval must not waive a check that the operator could not know about when approving. So the
// peer records each kind of approval separately.

/** The operator commands that count as approvals, as the journal stores them; see `OperatorCommand`. */
export const approvalCommands = ['consent', 'approve', 'goNow', 'passPause', 'passDoubt'] as const

/**
 * The approvals that the operator has given for a version. `passDoubt` overrides an inconclusive rehearsal, and lasts until the version's
 * progress is reset. `keepTrial` waives the trial's health checks, and lasts until the version's next trial.
 */
type Approval = Set<(typeof approvalCommands)[number] | 'keepTrial'>

/** For each kind of check, the approvals that waive it. */
const approvalsByCheck = {
  /**
   * These approvals give the operator's consent, which the peer needs:
   * - if the policy setting `ask` is on
   * - if the schedule is manual
   * - to revert to a snapshot
   * - to skip an earlier version
   */
  question: ['consent', 'approve', 'goNow'],
  /**
   * These approvals let the peer upgrade in three risky cases:
   * - The upgrade would pause calls for too long.
   * - The peer reaches no other member.
   * - The peer is the last of its group to upgrade.
   *
   * `consent` is not enough, because these risks can arise after the operator has consented.
   */
  risk: ['approve', 'goNow'],
  /** These approvals let the peer proceed without waiting for its wave or for the roll-out strategy. */
  turn: ['goNow', 'passPause'],
  /**
   * These approvals let the peer upgrade without waiting for:
   * - a maintenance window
   * - the program's `settled` check
   * - the renewal of an expired membership
   * - newer trust documents that other peers seem to have
   */
  wait: ['goNow'],
  /** These approvals let the peer upgrade although failures at other peers have paused the roll-out. */
  pause: ['passPause'],
  rehearsal: ['passDoubt'],
  health: ['keepTrial']
} as const

/** Whether the operator has waived a check by approving this specific version. General approvals in the peer's policy are not considered. */
export function isCheckWaivedByOperator(
  progress: { readonly approval: Approval } | undefined,
  check: keyof typeof approvalsByCheck
): boolean {
  return progress !== undefined && approvalsByCheck[check].some(word => progress.approval.has(word))
}

/** Whether the running version may still be migrating its data, so that it must not restart (R25). */
export function mayBeMigratingData({ versions, running }: Readonly<PeerState>): boolean {
  return versions.get(running)?.firstStart === 'running'
}

/** Whether the lifecycle rules may run. They can run only after the journal and the complete stored roster have been loaded. */
export function canRunLifecycleRules({ started, isLoadingRoster }: Readonly<PeerState>): boolean {
  return started && !isLoadingRoster
}
