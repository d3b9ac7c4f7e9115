import type { RehearsalHostPlans, StateRehearsalSummary } from '@instar/core'
import { InstarError, messageOf, type ErrorCode } from '@instar/formats'
import { computeDiskReserveBytes, FreeSpaceMonitor, type ScratchFolderManager } from '@instar/disk'
import type { Logger } from 'pino'
import { toDriverError } from './switch.js'

/** A request to rehearse an upgrade on a copy of the state. */
export interface StateRehearsalRequest extends Omit<RehearsalHostPlans, 'stateVersion'> {
  readonly signal: AbortSignal
  readonly onProgress: (progress: StateRehearsalProgress) => void
}

/** The progress of a rehearsal. `done` and `total` count bytes while the state is being copied, and entries while the transform runs. */
export interface StateRehearsalProgress {
  readonly stage:
    | 'copying'
    | 'counting the data'
    | 'rehearsing'
    | 'replaying recent requests'
    | 'rehearsing old → new → old'
  readonly done?: number
  readonly total?: number
}

export type StateRehearsalResult =
  | { readonly ok: true; readonly report: StateRehearsalReport }
  /** `transient` is true if the failure was not the upgrade's fault, so a later attempt may succeed. */
  | { readonly ok: false; readonly error: InstarError; readonly transient: boolean }

/** The measurements of a rehearsal. `diskBytes` is actual disk usage. Every other size is a sum of the lengths of keys, values and files. */
export interface StateRehearsalReport extends Omit<StateRehearsalSummary, 'atMs'> {
  readonly entriesAfter: number
  readonly copyMs: number
  readonly elapsedMs: number
  /** The classes that have no `readEntry` function. The entries of their states were counted, but could not be validated. */
  readonly unread: readonly string[]
  /**
   * The result of rehearsing the reverse transform. `differs` counts the entries or files that the reverse transform did not restore to
   * their original content.
   */
  readonly back?: { readonly pauseMs: number; readonly entries: number; readonly differs: number }
}

interface RehearsalStorage {
  readonly scratch: () => ScratchFolderManager
  /** Returns other folders to which the rehearsal writes. Their free space is monitored too. */
  readonly others?: () => readonly string[]
  readonly log: Pick<Logger, 'warn'>
}

/** Calls `run` with a temporary folder for a copy of the state, and aborts `run` before the disk fills up. Never rejects. */
export async function rehearseInScratchFolder(
  { scratch: findScratch, others, log }: RehearsalStorage,
  rehearsal: StateRehearsalRequest,
  run: (folder: string, signal: AbortSignal) => Promise<Omit<StateRehearsalReport, 'elapsedMs'>>
): Promise<StateRehearsalResult> {
  const begunMs = performance.now()
  const lowDiskSpace = new AbortController()
  let scratch: ScratchFolderManager | undefined
  let folder: string | undefined
  const watches: FreeSpaceMonitor[] = []
  try {
    scratch = findScratch()
    folder = await scratch.make('copy-')
    const onShort = (error: unknown): void => lowDiskSpace.abort(error)
    for (const each of [folder, ...(others?.() ?? [])])
      watches.push(new FreeSpaceMonitor({ folder: each, leaveFreeBytes: await computeDiskReserveBytes(each), onShort }))
    const report = await run(folder, AbortSignal.any([rehearsal.signal, lowDiskSpace.signal]))
    return { ok: true, report: { ...report, elapsedMs: performance.now() - begunMs } }
  } catch (thrown) {
    // If low disk space has aborted the rehearsal, report that cause. The thrown error is then only a consequence.
    const error: unknown = lowDiskSpace.signal.aborted ? lowDiskSpace.signal.reason : thrown
    const cause = error instanceof RehearsalNotRunError ? error.cause : error
    return {
      ok: false,
      error: toDriverError(cause, rehearsal.signal),
      transient: !isUpgradeAtFault(error, rehearsal.signal)
    }
  } finally {
    for (const each of watches) each.stop()
    if (folder !== undefined)
      await scratch
        ?.remove(folder)
        .catch((err: unknown) =>
          log.warn({ err }, 'could not delete the files of a rehearsal; the next cleanup deletes them')
        )
  }
}

/** Thrown when a rehearsal fails for a reason unrelated to the upgrade. `cause` holds that reason. */
export class RehearsalNotRunError extends Error {
  constructor(override readonly cause: unknown) {
    super(messageOf(cause))
  }
}

const upgradeFaultCodes: ReadonlySet<ErrorCode> = new Set([
  'TransformFailed',
  'TransformTimeout',
  'BundleLoadFailed',
  'HostFailed'
])

/** Whether an error of a rehearsal is the upgrade's fault. If it is not, the rehearsal can be retried. */
export function isUpgradeAtFault(thrown: unknown, signal: AbortSignal): boolean {
  return thrown instanceof InstarError && !signal.aborted && upgradeFaultCodes.has(thrown.code)
}
