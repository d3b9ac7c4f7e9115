import type { Logger } from 'pino'

type RejectedInputKind = 'connection' | 'gossip' | 'sync' | 'bundle' | 'call'

export interface RejectionCount {
  readonly kind: RejectedInputKind
  /** The error code of the rejection, or another fixed word. The metrics use it as a label. */
  readonly reason: string
  readonly count: number
}

const logIntervalMs = 10_000
/** The maximum number of distinct reasons, because each becomes a costly metrics label. Further reasons are counted as `Other`. */
const reasonsMax = 200

interface Entry extends RejectionCount {
  count: number
  lineAtMs: number
  countAtLine: number
}

export interface RejectionCounterInit {
  readonly log: Logger
  readonly now?: () => number
  readonly onRefused?: (kind: RejectedInputKind, reason: string, peer: string, detail: string) => void
}

/**
 * Counts the connections, messages and calls that this peer has refused since startup, by kind and reason. For each reason, it logs at most
 * one line in ten seconds, so that an attack cannot fill the log.
 */
export class RejectionCounter {
  readonly #init: RejectionCounterInit
  readonly #now: () => number
  readonly #entries = new Map<string, Entry>()

  constructor(init: RejectionCounterInit) {
    this.#init = init
    this.#now = init.now ?? Date.now
  }

  /** Counts one rejection. @param peer - the sender's id, if the sender is authenticated */
  count(kind: RejectedInputKind, reason: string, peer?: string, detail?: string): void {
    if (peer !== undefined) this.#init.onRefused?.(kind, reason, peer, detail ?? '')
    const entry = this.#entryOf(kind, reason)
    entry.count++
    const nowMs = this.#now()
    if (Math.abs(nowMs - entry.lineAtMs) < logIntervalMs) return
    const sinceTheLastLine = entry.count - entry.countAtLine
    entry.lineAtMs = nowMs
    entry.countAtLine = entry.count
    this.#init.log.info({ kind, reason, peer, detail, refused: sinceTheLastLine }, 'refused')
  }

  all(): readonly RejectionCount[] {
    return [...this.#entries.values()].map(({ kind, reason, count }) => ({ kind, reason, count }))
  }

  #entryOf(kind: RejectedInputKind, reason: string): Entry {
    const key = `${kind} ${reason}`
    const known = this.#entries.get(key)
    if (known !== undefined) return known
    if (this.#entries.size >= reasonsMax && reason !== 'Other') return this.#entryOf(kind, 'Other')
    const entry = { kind, reason, count: 0, lineAtMs: -Infinity, countAtLine: 0 }
    this.#entries.set(key, entry)
    return entry
  }
}
