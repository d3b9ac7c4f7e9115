import {
  type DataCount,
  describeFindings,
  type Finding,
  type HostPlan,
  isBlockingFinding,
  type Reason
} from '@instar/formats'
import type { InconclusiveRehearsalKind } from '../health/inconclusive.js'
import type { ReplayResult } from '../health/replay.js'

/** The optional features of the new code, as detected by a rehearsal on an empty state. */
export interface DetectedCodeFeatures {
  readonly hasReadEntry?: true
}

/** The results of the tests that a rehearsal has run. */
export interface RehearsalTestResults {
  /**
   * Set if the rehearsal has only copied the files, or has not brought the new program up for a reason that may not be the release's fault.
   * `pauseMs` then omits the time for the migration and for the program's start.
   */
  readonly unrehearsed?: Finding
  /**
   * The amount of data before and after the migration. Absent if the core did not request a count, or if a class keeps its state unchanged.
   * It can be set beside `unrehearsed`, to report a database that the new container image would no longer use.
   */
  readonly count?: DataCount
  /** The result of replaying recent reads. Absent if the core did not request a replay, or if `unrehearsed` is set. */
  readonly replay?: ReplayResult
  readonly roundTrip?: RollbackTestResult
}

/** The result of running a transform on a copy of the state. */
export interface StateRehearsalSummary extends RehearsalTestResults {
  /** The version of the copied state. The result does not apply to the state of another version. */
  readonly stateVersion: number
  readonly atMs: number
  /** The estimated time in milliseconds for which calls must wait during the upgrade. */
  readonly pauseMs: number
  /**
   * The part of `pauseMs` that the peer spends waiting for the service to open its port. This applies to a service that has no readiness
   * check. Under plain Docker, callers would get errors during that time.
   */
  readonly portWaitMs?: number
  /** The duration of the transform in milliseconds. An entry-by-entry transform does part of its work before calls are paused. */
  readonly transformMs: number
  /** The number of entries in the copied state. `files` is its number of files. */
  readonly entries: number
  readonly files: number
  /**
   * The sizes in bytes of the copied state and of the new state. `diskBytes` is the peak disk space that the upgrade needs in addition to
   * the current state.
   */
  readonly bytesBefore: number
  readonly bytesAfter: number
  readonly diskBytes: number
  /** How the isolation may have kept the new program from starting. `unrehearsed` then has the details. */
  readonly doubt?: InconclusiveRehearsalKind
  /** Set if the new release will start beside the running one. `pauseMs` is then 0. */
  readonly overlaps?: true
  /** Why the new release will not start beside the running one, although the authors allow an overlap. */
  readonly whyNoOverlap?: string
  /**
   * Set if the summary contains no measured times or sizes. This happens if the rehearsal only replayed samples of entries or queries, or
   * if it covered several versions.
   */
  readonly isSample?: true
}

/** Lists the findings of all tests of a rehearsal. Losses come first. */
export function listFindings({ count, replay, roundTrip, unrehearsed }: RehearsalTestResults = {}): Finding[] {
  return [...[count, replay, roundTrip].flatMap(each => each?.findings ?? []), ...(unrehearsed ? [unrehearsed] : [])]
}

/** Returns why the findings of a rehearsal stop the upgrade, or undefined if they do not. If data is lost, the code is `loss`. */
export function explainBlockingFindings(rehearsed: RehearsalTestResults | undefined): Reason | undefined {
  return rehearsed && describeFindings(listFindings(rehearsed).filter(isBlockingFinding))
}

/**
 * The default fields for the summary of a rehearsal that only replays samples of entries or queries. Such a rehearsal measures nothing, so
 * all times and sizes are zero.
 */
export const rehearsalSummaryWithoutMeasurements = {
  isSample: true,
  pauseMs: 0,
  transformMs: 0,
  entries: 0,
  files: 0,
  bytesBefore: 0,
  bytesAfter: 0,
  diskBytes: 0
} as const

/**
 * The result of testing a lossless rollback (`back: exact`). The test runs the old version, the new version and then the old version again
 * on a copy of the files.
 */
export interface RollbackTestResult {
  /** The number of calls whose results were compared. */
  readonly calls: number
  /** The queries that returned no data to compare. */
  readonly unchecked: readonly string[]
  /** Why the old version cannot use the files after the new version has opened them. Empty if the test has passed. */
  readonly findings: readonly Finding[]
}

/** The host plans for testing a rollback, in order: the old version, the new version, and the old version again. */
export interface RollbackTestPlans {
  readonly before: HostPlan
  readonly upgraded: HostPlan
  readonly back: HostPlan
  /** The upgrade's health probe. The rollback test treats it as one more query whose results must match. `args` is a JSON array. */
  readonly probe?: { readonly method: string; readonly args: string }
}
