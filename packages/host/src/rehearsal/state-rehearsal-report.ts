import { defined, type RehearsedState } from '@instar/core'
import type { CopiedState, RehearsalRun } from '@instar/simulator-runtime/host'

/** The measurements of a rehearsal. `diskBytes` is actual disk usage. All other sizes add up the lengths of keys, values and files. */
export interface StateRehearsalReport extends Omit<RehearsedState, 'atMs'> {
  readonly entriesAfter: number
  readonly copyMs: number
  readonly elapsedMs: number
  /** The states whose entries were counted but not validated, because the class cannot decode individual entries. */
  readonly unread: readonly string[]
  /**
   * The result of rehearsing a rollback with the reverse transform. `differs` counts the entries and files that differ after upgrading and
   * rolling back.
   */
  readonly back?: { readonly pauseMs: number; readonly entries: number; readonly differs: number }
}

export interface Outcome {
  readonly run?: RehearsalRun
  readonly diskBytes: number
  readonly skipped?: string
}

export function toReport(
  copied: CopiedState,
  { run, diskBytes, skipped }: Outcome
): Omit<StateRehearsalReport, 'copyMs' | 'elapsedMs'> {
  return {
    stateVersion: copied.meta.current,
    entries: copied.entries,
    files: copied.files,
    bytesBefore: copied.bytes,
    entriesAfter: run?.entries ?? 0,
    bytesAfter: run?.bytes ?? 0,
    diskBytes,
    transformMs: run?.transformMs ?? 0,
    pauseMs: copied.lastRoundMs + (run?.pauseMs ?? 0),
    unread: run?.unread ?? [],
    ...defined({ skipped, back: run?.back })
  }
}
