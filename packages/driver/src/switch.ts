import { InstarError, messageOf, type StateMeta, type SwitchStage } from '@instar/formats'
import { findDiskOrSystemError, type TwinBuildProgress } from '@instar/simulator-runtime/peer'

export interface SwitchOptions {
  /** Cancels the switch. It has no effect once the state has the new version. */
  readonly signal?: AbortSignal | undefined
  /** Runs at each stage, and for progress within a stage. */
  readonly onStage?: ((stage: SwitchStage, detail: SwitchStageDetail) => void) | undefined
}

/** The result of a switch. An error is part of the result, and is not thrown. */
export type SwitchResult = SwitchSuccess | SwitchFailure

interface SwitchSuccess {
  readonly ok: true
  /** The metadata of the state database after the switch, including the running version (§10). */
  readonly meta: StateMeta
  /**
   * The simulation objects that are still building their own state. The peer does not serve their versions yet. The map is updated while
   * the host process runs.
   */
  readonly building: ReadonlyMap<number, TwinBuildProgress>
  /** Whether the new version is still in its first start after the switch. The driver reports the outcome of that start later (R25). */
  readonly isMigrating?: boolean
  /** Whether the new version can write data that the switch's snapshot does not cover during its first start. */
  readonly writesOutside?: boolean
  readonly timings: SwitchTimings
}

interface SwitchFailure {
  readonly ok: false
  readonly error: InstarError
  /** The last stage that the switch reached. Absent if no process could be started. */
  readonly stage?: SwitchStage
  /** Whether the peer still serves the previous versions after the switch has failed. */
  readonly restored: boolean
  /** The metadata of the state. Set only if the peer still serves the previous versions. */
  readonly meta?: StateMeta
  /**
   * The last known version of the state. If the new process upgraded the state and then exited, this is the new version (R13). In that
   * case, the old version can no longer run, and the caller must repeat the switch.
   */
  readonly stateVersion?: number
  /** The migration steps that have already been applied to this state. */
  readonly steps?: StateMeta['steps']
  readonly timings: SwitchTimings
}

interface SwitchTimings {
  /** Milliseconds from the start of the switch until each stage was reached. */
  readonly stagesMs: Readonly<Partial<Record<SwitchStage, number>>>
  /** How long calls were paused. 0 if the switch failed before pausing them. */
  readonly pauseMs: number
}

/** Progress within a stage, for the status and the log. */
export interface SwitchStageDetail {
  /** How much of the snapshot has been copied while the old version still serves. */
  readonly snapshotBytes?: number
  /** Set when the switch begins to wait for requests whose bodies are still being transferred. */
  readonly awaitsTransfers?: true
  /** Set while the new program starts alongside the old one, which still serves. */
  readonly startsBeside?: true
  /** Set when a migration begins whose steps can write data that the snapshot does not cover. */
  readonly writesOutside?: true
  /** Set while the rehearsal of a class counts its data. */
  readonly isCounting?: true
  readonly transform?: { readonly to: number; readonly done?: number; readonly total?: number }
}

/** Reports the stages of one switch, and measures them. */
export class SwitchStageTimer {
  /** The last stage that the switch has reached. */
  stage: SwitchStage | undefined
  readonly #onStage: SwitchOptions['onStage']
  readonly #stagesMs: Partial<Record<SwitchStage, number>> = {}
  readonly #begunMs = performance.now()
  #heldMs: number | undefined

  constructor(onStage?: SwitchOptions['onStage']) {
    this.#onStage = onStage
  }

  readonly reached = (stage: SwitchStage, detail: SwitchStageDetail = {}): void => {
    this.stage = stage
    this.#stagesMs[stage] ??= msSince(this.#begunMs)
    this.#onStage?.(stage, detail)
  }

  /** Records the start of the pause. */
  markPauseStart(): void {
    this.#heldMs ??= performance.now()
  }

  timings(): SwitchTimings {
    return { stagesMs: this.#stagesMs, pauseMs: this.#heldMs === undefined ? 0 : msSince(this.#heldMs) }
  }
}

/**
 * Converts an unexpected error of a switch or a rehearsal to an `InstarError`. Of the error codes that this function assigns, only
 * `HostFailed` is treated as the version's fault.
 */
export function toDriverError(thrown: unknown, signal: AbortSignal): InstarError {
  if (thrown instanceof InstarError) return thrown
  if (findDiskOrSystemError(thrown) !== undefined)
    return new InstarError(
      'ProcessNotStarted',
      `A system call failed on this machine (${messageOf(thrown)}). If that repeats, check its disk and its limit of open files.`,
      { cause: thrown, detail: { reason: 'machine' } }
    )
  const [code, what] = signal.aborted ? (['Stopped', 'was stopped'] as const) : (['HostFailed', 'failed'] as const)
  return new InstarError(code, `The service ${what}: ${messageOf(thrown)}.`, { cause: thrown })
}

/** Whether an error says that a process was killed from outside, for example by the kernel when memory ran low. */
export function isKilledProcessError({ detail }: InstarError): boolean {
  return /^SIG(KILL|TERM)/.test(String(detail['how']))
}

function msSince(begunMs: number): number {
  return Math.round((performance.now() - begunMs) * 100) / 100
}
