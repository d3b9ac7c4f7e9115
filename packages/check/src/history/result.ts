import type { Coverage } from '../coverage/gaps.js'
import type { Flaw } from '../flaw.js'
import type { History } from './steps.js'

export interface TranscriptLine {
  readonly what: string
  /** The time that `ctx.now()` returns. */
  readonly atMs: number
  /** Describes which object or simulation object served the call. */
  readonly by?: string
  readonly caller?: string
  /** The states that the versions should have after this line of the transcript. */
  readonly expected?: string
  /** The states in the database after this line of the transcript. */
  readonly real?: string
}

export interface HistoryResult {
  readonly flaw?: Flaw
  readonly lines: readonly TranscriptLine[]
  readonly calls: number
  readonly events: number
  readonly coverage: Coverage
  /** The steps that actually ran, with their final arguments. Steps after a failure are omitted. */
  readonly ran: History
}
