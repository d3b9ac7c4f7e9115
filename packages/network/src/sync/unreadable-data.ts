import { instarVersion } from '@instar/core'

/** The problem expires after this long without unreadable data. While its cause persists, every sync delivers such data again. */
const problemTtlMs = 600_000

/**
 * Records that a newer release of Instar has sent data that this release cannot read (§16). Report only data that key holders or members
 * have signed or sent, so that strangers cannot raise the problem.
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
