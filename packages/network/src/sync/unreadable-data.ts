import { instarVersion } from '@instar/formats'

/**
 * The problem is cleared if no unreadable data has arrived for this long. It is not cleared while its cause persists, because every sync
 * then delivers unreadable data again.
 */
const problemTtlMs = 600_000

/**
 * Records that a newer release of Instar has sent data that this release cannot read (§16). Callers must report only data that comes from
 * key holders or members, so that strangers cannot trigger a false warning.
 */
export class UnreadableDataTracker {
  readonly #monoMs: () => number
  #last: { readonly what: string; readonly atMs: number } | undefined

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs
  }

  /**
   * Records that unreadable data has arrived. While the problem lasts, the first description is kept, so that the peer prints the problem
   * only once.
   */
  record(what: string): void {
    this.#last = { what: this.#subject() ?? what, atMs: this.#monoMs() }
  }

  /** Returns a message for the operator if unreadable data has arrived recently, and undefined otherwise. */
  describeProblem(): string | undefined {
    const what = this.#subject()
    return (
      what &&
      `this peer runs Instar ${instarVersion}, which cannot read ${what}: update Instar here, and restart this peer; if the network is older than this release, install the release of its other peers`
    )
  }

  #subject(): string | undefined {
    return this.#last !== undefined && this.#monoMs() - this.#last.atMs < problemTtlMs ? this.#last.what : undefined
  }
}
