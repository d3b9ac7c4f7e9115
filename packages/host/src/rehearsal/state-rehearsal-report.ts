import { defined, type RehearsedState } from '@instar/core'
import type { CopiedState, RehearsalRun } from '@instar/simulator-runtime/host'

/** The measurements of a rehearsal. `diskBytes` is actual disk usage. All other sizes add up the lengths of keys, values and files. */
export interface StateRehearsalReport extends Omit<RehearsedState, 'atMs'> {
  readonly entriesAfter: number
  readonly copyMs: number
  readonly elapsedMs: number
  readonly runs: number
  /** The states whose entries were counted but not validated, because the class cannot decode individual entries. */
  readonly unread: readonly string[]
  /**
   * The result of rehearsing a rollback with the reverse transform. `differs` counts the entries and files that differ after upgrading and
   * rolling back.
   */
  readonly back?: { readonly pauseMs: number; readonly entries: number; readonly differs: number }
}

export interface Runs {
  readonly whole: readonly RehearsalRun[]
  readonly diskBytes: number
  readonly skipped?: string
}

export function toReport(
  copied: CopiedState,
  { whole, diskBytes, skipped }: Runs
): Omit<StateRehearsalReport, 'copyMs' | 'elapsedMs'> {
  const [first] = whole
  return {
    stateVersion: copied.meta.current,
    entries: copied.entries,
    files: copied.files,
    bytesBefore: copied.bytes,
    entriesAfter: first?.entries ?? 0,
    bytesAfter: first?.bytes ?? 0,
    diskBytes,
    // Report the longest times. The first run is often slower, and a busy machine can slow down any run.
    transformMs: Math.max(0, ...whole.map(each => each.transformMs)),
    pauseMs: copied.lastRoundMs + Math.max(0, ...whole.map(each => each.pauseMs)),
    runs: whole.length,
    unread: first?.unread ?? [],
    ...defined({ skipped, back: first?.back && toBack(first.back) })
  }
}

function toBack({
  tookMs,
  entries,
  differences
}: NonNullable<RehearsalRun['back']>): NonNullable<StateRehearsalReport['back']> {
  return { pauseMs: tookMs, entries, differs: differences.count }
}
