import type {
  Announcement,
  CodeRef,
  Descriptor,
  FailedCall,
  OldStateBackup,
  PolicyField,
  PolicyOverrides,
  Reason,
  ScheduleDecision,
  StateMeta,
  SwitchStage,
  VersionRef
} from '@instar/formats'
import type { JournalEntry, OperatorCommand } from './journal-entries.js'
import type { MachineMeasurement } from './host-state.js'
import type { PeerAdmission } from '../roster/entry.js'
import type { AvailabilityGroup } from '../roster/slots.js'
import type { DetectedCodeFeatures, StateRehearsalSummary } from './rehearsal-summary.js'
import type { CallReport, FailedOutgoingCall, ProbeOutcome } from '../health/evaluate-health.js'
import type { Now } from '../now.js'
import type { ResponseStats } from '../health/inconclusive.js'
import type { LauncherReport } from './update.js'

/**
 * The version of the stored state, from its `meta` record (§10). `walkedTo` is set if an upgrade through several versions was interrupted.
 * It is the last version to which the state was fully converted (§14).
 */
export type StoredStateVersion = VersionRef & {
  readonly walkedTo?: number
  readonly conversions?: readonly CodeRef[]
} & Pick<StateMeta, 'steps'>

/** An event that is fed into the core. The calling code must already have verified any data from other peers. */
export type CoreEvent =
  /**
   * The first input after each start of the peer. `found` is the version of the stored state (§10), or undefined if there is no state yet.
   */
  | {
      readonly fact: 'start'
      readonly epoch: number
      readonly entries: readonly JournalEntry[]
      readonly found: StoredStateVersion | undefined
      readonly bundles: readonly string[]
      /**
       * Stored descriptors that the network no longer accepts, for example after a fork. The running version may still depend on one of
       * them (§6).
       */
      readonly others?: readonly Descriptor[]
      readonly launch?: LauncherReport
      /**
       * Whether the calling code will send the stored announcements after this input. If so, no lifecycle rule runs until the event
       * `rosterLoaded`.
       */
      readonly isLoadingRoster?: boolean
    }
  /** The service does not use the member list, so it may start while the roster is still being loaded. */
  | { readonly fact: 'serveFirst' }
  /** All stored announcements are in the roster. */
  | { readonly fact: 'rosterLoaded' }
  /**
   * The trust documents now contain this version. Versions arrive in order. A different descriptor for a known version replaces that
   * version and all later ones.
   */
  | { readonly fact: 'versionTrusted'; readonly descriptor: Descriptor }
  | { readonly fact: 'freshUntil'; readonly untilMs: number }
  /** This version has two valid descriptors (R20). */
  | { readonly fact: 'forked'; readonly version: number }
  /** The version is no longer forked, because the signers of one descriptor are no longer trusted. */
  | { readonly fact: 'unforked'; readonly version: number }
  /**
   * The root key holders have chosen the valid descriptor of a forked version (§6). If this changes the history, `versionTrusted` events
   * for the new versions follow.
   */
  | { readonly fact: 'decided'; readonly version: number; readonly keep: string }
  /** A signed halt. It takes effect at once, even if other trust metadata are stale (P1, §4). The peer might not know the version yet. */
  | { readonly fact: 'halt'; readonly version: number; readonly unload: boolean; readonly reason: string }
  /**
   * The halt of this version has ended. `order` is the id of the signed resume order. The event is repeated at every start, but the core
   * applies each order only once.
   */
  | { readonly fact: 'resume'; readonly version: number; readonly order: string }
  /** Another peer's announcement, which arrived `ageMs` ago. At startup, the calling code replays the stored announcements. */
  | {
      readonly fact: 'announcement'
      readonly announcement: Announcement
      readonly ageMs: number
      /**
       * How long the announcing peer has been silent, according to the neighbour that relayed the announcement. Undefined if the announcing
       * peer is live.
       */
      readonly silentMs?: number | undefined
      readonly admission: PeerAdmission
    }
  /** These peers have been silent for `silentMs`. If `silentMs` is undefined, the peers are live. */
  | { readonly fact: 'silence'; readonly peers: readonly string[]; readonly silentMs: number | undefined }
  /** The admission status of these peers has changed. Only admitted peers affect decisions (R21). */
  | { readonly fact: 'admissions'; readonly admissions: ReadonlyMap<string, PeerAdmission> }
  /**
   * This peer has completed a sync with the neighbour `peer`. `isNewcomer` is true if two conditions hold: the neighbour is listed in this
   * peer's ticket, and the neighbour had not yet joined the network at the time of the sync.
   */
  | { readonly fact: 'synced'; readonly peer: string; readonly isNewcomer?: boolean }
  /** All groups that the network's signed documents define. Sent before the start, and whenever they change. */
  | { readonly fact: 'groups'; readonly groups: readonly AvailabilityGroup[] }
  /** This peer's certificate expires at this time. The time is 0 if a rotation of keys has made the certificate invalid. */
  | { readonly fact: 'membership'; readonly lapsesAtMs: number }
  /** The peers that are connected now. */
  | { readonly fact: 'neighbours'; readonly peers: readonly string[] }
  | { readonly fact: 'operator'; readonly word: OperatorCommand; readonly version?: number }
  /** The operator retires this version and all older ones, although callers may need them. */
  | { readonly fact: 'retire'; readonly version: number }
  /** The operator changes the local policy. `set` contains new settings, and `unset` names the settings to remove. */
  | { readonly fact: 'policy'; readonly set: PolicyOverrides; readonly unset: readonly PolicyField[] }
  /**
   * A write error, such as a full disk, has left the running host read-only. The cause is fixed, but only a new host process can write
   * again. The old host serves queries until the new one starts.
   */
  | { readonly fact: 'hostSpent'; readonly plan: number }
  /** The operator has changed the service's configuration, or wants a restart. The core never sees the configuration values. */
  | { readonly fact: 'configChanged' }
  /** Whether any command of `instar exec` is running. Sent when the first such command begins, and when the last one ends. */
  | { readonly fact: 'exec'; readonly isRunning: boolean }
  /**
   * A program has ended its first start with a new version, during which it may migrate its data (R25). This event follows a switch result
   * in which `isMigrating` was set. `stopped` means that the peer is shutting down and cannot wait for the migration any longer.
   */
  | {
      readonly fact: 'firstStartEnded'
      readonly version: number
      readonly outcome: 'finished' | 'interrupted' | 'stopped'
    }
  /** The peer has a query of its class that a rehearsal can replay: the first since its start, or a stored one. */
  | { readonly fact: 'querySampled' }
  /** The program has failed its regular `ready` check. */
  | { readonly fact: 'programUnready' }
  /**
   * The contracts that the object's pending timers will call, each identified by the version that introduced it. A new host process reports
   * the list while it starts, and again after each change.
   */
  | { readonly fact: 'timers'; readonly revisions: readonly number[] }
  /** The old contracts whose stored calls the host has yet to convert, identified in the same way (§9). */
  | { readonly fact: 'unconvertedCalls'; readonly revisions: readonly number[] }
  /** This peer has just run a call at this version. */
  | { readonly fact: 'used'; readonly version: number }
  /** A bundle that was fully downloaded is now damaged or missing, and must be fetched again. */
  | { readonly fact: 'bundleLost'; readonly bundle: string }
  /**
   * The running host exited unexpectedly.
   * - `suspect` identifies the code that caused the exit, if known. The value is the version that introduced that code's contract.
   * - `crash` means that the process crashed, as opposed to being killed externally or ending on a full disk.
   * - `isFirstStart` means that the process may have been migrating its data. A second start could skip the rest of that migration.
   * - `by` is the call that was running, if there was one and it is known.
   * - `isReplaced` means that the process exited during a switch, which has taken care of its replacement.
   */
  | {
      readonly fact: 'hostExited'
      readonly plan: number
      readonly cause: Reason
      readonly suspect?: number
      readonly crash?: true
      readonly isFirstStart?: boolean
      readonly isReplaced?: true
      readonly by?: FailedCall
    }
  /**
   * A simulation object of the running host failed (§7). Normally, the host has already removed the simulation object. But if the
   * simulation object serves an older version and `by` names the failed call, the host keeps it. This event can arrive more than once.
   *
   * - `revision` identifies the simulation object's contract.
   * - `transient` means that the simulation object's state could not be built because the disk is full or failing. The code is not at
   *   fault, so a retry can help.
   */
  | {
      readonly fact: 'simulationFailed'
      readonly plan: number
      readonly revision: number
      readonly cause: Reason
      readonly transient?: boolean
      readonly by?: FailedCall
    }
  /** The version on trial has written a state entry that the previous version would be unable to read after a rollback (§8). */
  | { readonly fact: 'unreadable'; readonly plan: number; readonly cause: Reason }
  /** A simulation object of a twin upgrade has finished building its own copy of the state, so its version can be served (§8). */
  | { readonly fact: 'simulationBuilt'; readonly plan: number; readonly revision: number }
  /**
   * Call statistics for a simulation object, or for the version whose health the peer is monitoring (see `findMonitoredVersion`). The
   * statistics are sent about once a second while they change.
   *
   * `round` increases when an operator restarts the health checks, so that stale statistics can be ignored.
   */
  | (CallReport<FailedCall> & {
      readonly fact: 'health'
      readonly version: number
      readonly round: number
      /** Successful incoming calls since the trial began. */
      readonly answered: number
      /**
       * The rejection counts and latency of the trial's incoming calls. `answersBefore` has the same statistics for the previous version,
       * if they were measured.
       */
      readonly answers?: ResponseStats
      readonly answersBefore?: ResponseStats | undefined
      /** The routes and methods that worked before the switch, and have had no success since. */
      readonly failingRoutes?: readonly string[]
      /** Those of `failingRoutes` that refuse calls as invalid. The others return errors. */
      readonly refusingRoutes?: readonly string[]
      readonly outgoing?: CallReport<FailedOutgoingCall>
    })
  /** A call or probe has failed while the disk was full. The failure was not counted against the version. */
  | { readonly fact: 'machineFault' }
  /** The running service cannot take calls, for example because the disk is full. If `outage` is undefined, it can again. */
  | { readonly fact: 'outage'; readonly outage: ReportedOutage | undefined }
  /** The peer's process has not run for this long, for example because its machine was suspended. No other event may precede this one. */
  | { readonly fact: 'suspended'; readonly ms: number }
  /**
   * The replacement of the host process has reached a new stage. `awaitsTransfers` is set if the peer now waits for requests whose bodies
   * are still being transferred. `writesOutside` is set if migration steps begin that can write data outside the snapshot.
   */
  | {
      readonly fact: 'switchStage'
      readonly id: number
      readonly stage: SwitchStage
      readonly awaitsTransfers?: true
      readonly writesOutside?: true
    }
  /** The result of a rehearsal that an operator requested. It runs the transform on a copy of the state. */
  | { readonly fact: 'stateRehearsed'; readonly version: number; readonly outcome: RehearsalOutcome }
  /** The recent rate of calls to the object, per second. Sent whenever the rate changes. */
  | { readonly fact: 'load'; readonly callsPerSecond: number }
  /** The results of the service's recent calls. Sent before an update of Instar, and during its trial. */
  | (CallReport<FailedCall> & {
      readonly fact: 'calls'
      readonly answers?: ResponseStats
      readonly outgoing?: CallReport<FailedOutgoingCall>
    })
  /** The current list of state backups from earlier versions. Sent whenever the list changes. */
  | { readonly fact: 'oldStates'; readonly states: readonly OldStateBackup[] }
  /** The operator asks the peer to remove unneeded bundles and states now. */
  | { readonly fact: 'clean' }
  | { readonly fact: 'done'; readonly id: number; readonly outcome: EffectOutcome }
  | { readonly fact: 'tick' }

/** Why a running service cannot take calls. */
export interface ReportedOutage {
  readonly cause: Reason
  /** Set if the peer itself holds the calls, so that the outage ends by itself. */
  readonly isPlanned?: true
}

/** The result of an effect. The core ignores results with an unknown or old id. */
export type EffectOutcome =
  | LoadOutcome
  | PreflightOutcome
  | SwitchOutcome
  | ScheduleOutcome
  | RehearsalOutcome
  | ProbeOutcome
  | ProgramCheckOutcome
  | DatabaseCheckOutcome
  | { readonly of: 'clean'; readonly ok: true }

interface Failure {
  readonly ok: false
  readonly cause: Reason
  /** A configuration value is missing or invalid. */
  readonly needsConfig?: boolean
  /** The process was killed from outside, so a retry may help. */
  readonly wasKilled?: boolean
  /** If a multi-version upgrade failed: the version that caused the failure, if known. */
  readonly step?: number
}

export type LoadOutcome =
  | (DetectedCodeFeatures & { readonly of: 'fetchBundle' | 'rehearse' | 'updateInstar'; readonly ok: true })
  /** A failed fetch, rehearsal or update. `transient` means that the code is not at fault, so a retry can help. */
  | (Failure & {
      readonly of: 'fetchBundle' | 'rehearse' | 'updateInstar'
      /** Whether the fetch timed out because no peer sent any data. */
      readonly isStalled?: boolean
      readonly transient: boolean
    })

interface PreflightOutcome {
  readonly of: 'preflight'
  readonly ok: true
  readonly facts: MachineMeasurement
}

export type SwitchOutcome =
  /**
   * A successful switch. `building` lists the simulation objects that are still building their own copy of the state, as in a twin upgrade.
   * Each is identified by the version that introduced its contract.
   */
  | {
      readonly of: 'switchHost'
      readonly ok: true
      readonly stateVersion: number
      readonly steps?: StateMeta['steps']
      /** The modules of the state's unfinished conversions. */
      readonly conversions?: readonly CodeRef[] | undefined
      readonly building: readonly number[]
      /** The program may still be migrating its data. The event `firstStartEnded` follows when the migration has ended. */
      readonly isMigrating?: true
      /** Set if the migrating program can write data that the snapshot does not include. */
      readonly writesOutside?: true
    }
  /**
   * A failed switch. `restored` means that the previous host process is serving again. `stateVersion` is the last known version of the
   * stored state.
   */
  | (Failure & {
      readonly of: 'switchHost'
      /** The code is not at fault, because the machine lacked disk space or memory. A retry can help. */
      readonly transient?: boolean
      /** The program was started, but did not become ready. */
      readonly programFailed?: boolean
      /** One of the program's own databases could not be saved or restored. */
      readonly databaseFailed?: boolean
      /** The program's database responds, but has rejected the restore, so it still has its current rows. */
      readonly restoreFailed?: boolean
      readonly stage: SwitchStage | undefined
      readonly restored: boolean
      readonly stateVersion: number | undefined
      readonly steps?: StateMeta['steps']
    })

/** The result of a rehearsal that has run a transform (R13). */
export type RehearsalOutcome =
  | { readonly of: 'rehearseState'; readonly ok: true; readonly rehearsed: StateRehearsalSummary }
  | {
      readonly of: 'rehearseState'
      readonly ok: false
      readonly cause: Reason
      /** The rehearsal could not run, so the transform is not at fault. */
      readonly transient: boolean
      /** The process was killed from outside, so a retry may help. */
      readonly wasKilled?: boolean
    }

export type ScheduleOutcome =
  | { readonly of: 'evaluateSchedule'; readonly ok: true; readonly decision: ScheduleDecision }
  | { readonly of: 'evaluateSchedule'; readonly ok: false; readonly cause: Reason }

/**
 * The result of a program's checks. `unready` means that the `ready` check failed, and `behind` that the second check (`caughtUp` or
 * `settled`) failed. `unknown` means that the peer could not run the checks.
 */
export type ProgramCheckOutcome =
  | { readonly of: 'checkProgram'; readonly ok: true }
  | {
      readonly of: 'checkProgram'
      readonly ok: false
      readonly result: 'unready' | 'behind' | 'unknown'
      readonly cause: Reason
    }

/** The result of checking a program's databases. `silent` is the name of a database that does not respond. */
export type DatabaseCheckOutcome =
  | { readonly of: 'checkDatabases'; readonly ok: true }
  | { readonly of: 'checkDatabases'; readonly ok: false; readonly silent: string }

/** An event with the time at which it arrived. */
export type Input = CoreEvent & { readonly now: Now }

/** The event that the running host exited unexpectedly. */
export type HostExitedEvent = Extract<CoreEvent, { fact: 'hostExited' }>
