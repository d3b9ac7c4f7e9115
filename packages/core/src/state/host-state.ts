import type { CodeRef, HostPlan, Reason, SwitchStage } from '@instar/formats'
import type { CrashCounts } from '../health/crashes.js'

/**
 * The versions that the host process must serve. `object` is the version that the service's object runs. `low` and `high` are the lowest
 * and highest version that callers can use. `buildHostPlan` creates the host plan from these versions.
 */
export interface DesiredHostVersions {
  readonly object: number
  readonly high: number
  readonly low: number
  readonly rollBack: boolean
}

/** The reason for replacing the host process. */
export type SwitchPurpose = 'start' | 'introduce' | 'withdraw' | 'upgrade' | 'rollBack' | 'commit' | 'retire' | 'renew'

/** What the core knows about the host process. */
export interface HostState extends CrashCounts {
  /** The host is `down` if it was never started, has crashed, or was not restored after a failed switch. */
  status: 'down' | 'up'
  /** Whether the object has ever had a stored state. */
  began: boolean
  goal: DesiredHostVersions | undefined
  plan: HostPlan | undefined
  /**
   * The simulation objects that are still building their own copy of the state, as in a twin upgrade. Each is identified by the version
   * that introduced its contract.
   */
  building: Set<number>
  /** The last known version of the stored state. Undefined if there is no state yet. */
  stateVersion: number | undefined
  /** The names of the migration steps that have run on the stored state; see `StateMeta.steps`. */
  steps?: readonly string[] | undefined
  /** The modules that the stored state may need for its unfinished conversions; see `StateMeta.conversions`. */
  conversions?: readonly CodeRef[] | undefined
  /**
   * Whether the host can no longer write its state, for example after a full disk. A new process with the same host plan must then replace
   * the host.
   */
  isSpent: boolean
  /** How many times the service's configuration has changed. The next host plan copies this value. */
  configChanges: number | undefined
  /**
   * The contracts that the object's timers will call, each identified by the version that introduced it. The list is complete only after a
   * host has started.
   */
  timerRevisions: readonly number[]
  /** The old contracts whose timers, queued calls or dead letters the host has yet to convert. */
  unconvertedRevisions?: readonly number[]
  /** The sequence number of the newest host plan. */
  lastPlan: number
  switching:
    | {
        effect: number
        goal: DesiredHostVersions
        plan: HostPlan
        purpose: SwitchPurpose
        version: number | undefined
        stage: SwitchStage | undefined
        /** Set while the switch lets running uploads and downloads finish. */
        awaitsTransfers?: boolean
        /** Set once the core has cancelled the switch. An unsuccessful result is then not treated as a failure. */
        isCancelled: boolean
        /** Why the previous version cannot read the state, if the new host reported this before the switch finished. */
        unreadable?: Reason
        /** Set once an exit of the service during this switch has been counted. */
        hasCountedExit?: true
        /** Set once a failure of the target's simulation object during this switch has been counted. */
        hasCountedSimulation?: true
      }
    | undefined
  /** The number of consecutive crashes and failed starts, which determines the restart backoff. */
  failures: number
  /**
   * The code that caused the last crash. `revision` is the version that introduced the contract that this code serves. `times` counts the
   * consecutive crashes that this code has caused.
   */
  suspect: { readonly revision: number; readonly times: number } | undefined
  /** When the host last started, on the monotonic clock. */
  upMonoMs: number
  /**
   * The monotonic time at which the program's start timeout began. Until the timeout ends, the peer retries a failed start without treating
   * the version as faulty. Undefined once the program has started; see `isStillStarting`.
   */
  startingMonoMs: number | undefined
  /**
   * Set if a new version failed to start, and the old version then failed to start too. The value is the new version. Cleared when any
   * version has started.
   */
  downSince: number | undefined
  /** Crashes since the start of the peer. */
  crashes: number
  retryMonoMs: number
  lastError: Reason | undefined
}

export function createHostState(): HostState {
  return {
    status: 'down',
    began: false,
    goal: undefined,
    plan: undefined,
    building: new Set(),
    stateVersion: undefined,
    isSpent: false,
    configChanges: undefined,
    timerRevisions: [],
    lastPlan: 0,
    switching: undefined,
    failures: 0,
    suspect: undefined,
    upMonoMs: 0,
    startingMonoMs: undefined,
    downSince: undefined,
    crashes: 0,
    objectCrashes: [],
    loopCrashes: 0,
    loopCause: undefined,
    retryMonoMs: 0,
    lastError: undefined
  }
}

/** The steps of an upgrade before which the peer checks the machine's resources. */
export type PreflightStep = 'fetch' | 'introduce' | 'upgrade'

/** The measured resources of this machine. A value that could not be measured is absent and is not checked. */
export interface MachineMeasurement {
  /** Operating system and processor as Node names them, for example `linux-x64`. */
  readonly platform: string
  /** The release of Node, for example `24.1.0`. */
  readonly node: string
  /** Whether the files of Instar have changed on disk since the peer started. A new host might then fail even if the service's code is correct. */
  readonly isInstarReplaced?: boolean
  /** Bytes that this process can still write to the disk of the data directory. */
  readonly freeDiskBytes?: number
  /** Bytes that the stored states use on the disk, including backups and states that are being built. */
  readonly stateBytes?: number
  /** Bytes of memory that another process could use. */
  readonly freeMemoryBytes?: number
}

/** The latest measurement of this machine's resources, and the id of the effect that is taking the next one. */
export interface MachineMonitorState {
  measuring: number | undefined
  facts: MachineMeasurement | undefined
  measuredMonoMs: number
}

/** A resource shortage that blocks an upgrade. `times` counts the consecutive measurements that found a shortage. */
export interface ResourceShortage {
  readonly words: string
  readonly times: number
  readonly step: PreflightStep
  readonly measuredMonoMs: number
}
