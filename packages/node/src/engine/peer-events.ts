import { EventEmitter } from 'node:events'
import type { Effect } from '@instar/core'
import type { Announcement } from '@instar/formats'
import type { MethodFault } from '@instar/host'
import type { StateRehearsalProgress, SwitchStageDetail } from '@instar/driver'

/**
 * The events that a peer's components exchange. Using events avoids circular dependencies, so the components can be created in sequence.
 */
interface Events {
  /** The core has decided on an effect, which is carried out now. */
  readonly effect: [effect: Effect]
  readonly stateChanged: []
  /** The status has changed for a reason other than a change in the core's state. */
  readonly statusChanged: []
  /** A new problem needs the operator's attention. The event describes the problem in one sentence. */
  readonly problem: [sentence: string]
  /** A second process is running with this peer's identity. The two copies must agree on which of them accepts commands. */
  readonly copyAnswered: []
  /** Another peer's announcement has arrived, or was restored at startup. */
  readonly announcement: [statement: Announcement]
  /** The list of members that the service sees in `ctx.members` has changed (see `MemberListWatcher`). */
  readonly membersChanged: []
  /** This peer presents a different certificate from now on. */
  readonly certificateChanged: []
  readonly hostBroken: []
  /** A simulation object has failed because the database is damaged. */
  readonly stateDamaged: [plan: number]
  readonly fault: [fault: Omit<MethodFault, 'count' | 'lastWallMs'>]
  /**
   * The host process reports which revisions of the service's contract have timers. A revision is identified by the version that introduced
   * that form of the contract.
   */
  readonly timers: [revisions: readonly number[]]
  /** The host process reports the old revisions whose stored calls it has yet to convert. */
  readonly unconvertedCalls: [revisions: readonly number[]]
  /** The results of these watched queries may have changed. Each number identifies one execution of a query. */
  readonly stale: [runs: readonly number[] | 'all']
  readonly stage: [version: number | undefined, detail: SwitchStageDetail]
  /** Reports how long calls were paused while the peer replaced its host process. */
  readonly pause: [version: number | undefined, pauseMs: number]
  readonly rehearsing: [version: number, progress: StateRehearsalProgress]
  readonly stopRequested: []
  /** The peer must stop, so that the launcher can start another release of Instar. */
  readonly restartRequested: []
}

export class PeerEvents extends EventEmitter<{ [Name in keyof Events]: [...Events[Name]] }> {
  constructor() {
    super()
    // Raise Node's limit of ten listeners. Ten components listen for state changes, and so does each operator command that waits.
    this.setMaxListeners(100)
  }
}
