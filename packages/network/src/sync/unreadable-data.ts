import { instarVersion } from '@instar/core'

/** Each sync brings unreadable data again. After this long without any, the cause is gone. */
const rememberedMs = 600_000

/**
 * Remembers that a newer release of Instar has sent data that this release cannot read (§16). Report only data that key holders or members
 * have signed or sent, so that strangers cannot raise the problem.
 */
export class UnreadableData {
  readonly #monoMs: () => number
  #last: { readonly what: string; readonly atMs: number } | undefined

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs
  }

  /** Records unreadable data. The first subject stays while the problem lasts, so that the peer prints the problem once. */
  note(what: string): void {
    this.#last = { what: this.#subject() ?? what, atMs: this.#monoMs() }
  }

  /** Returns a sentence for the operator, while such data keeps arriving. */
  problem(): string | undefined {
    const what = this.#subject()
    return (
      what &&
      `this peer runs Instar ${instarVersion}, which cannot read ${what}: update Instar here, and restart this peer; if the network is older than this release, install the release of its other peers`
    )
  }

  #subject(): string | undefined {
    return this.#last !== undefined && this.#monoMs() - this.#last.atMs < rememberedMs ? this.#last.what : undefined
  }
}
