import { type VersionLog, type VersionRef, createThrottle } from '@instar/formats'

export interface HistoryMismatchDetectorInit {
  readonly log: () => VersionLog
  /** Exchanges missing trust documents with the peer, in both directions. */
  readonly pullFrom: (peer: string) => void
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

const pullThrottleMs = 10_000

/** Detects peers that have a different descriptor than this peer for the same version number (§6). */
export class HistoryMismatchDetector {
  readonly #init: HistoryMismatchDetectorInit
  readonly #isPullDue: (peer: string) => boolean

  /** Syncs with any peer whose version history differs from this peer's. The documents of the two peers together prove a fork (R20). */
  constructor(init: HistoryMismatchDetectorInit) {
    this.#init = init
    this.#isPullDue = createThrottle<string>({ spanMs: pullThrottleMs, now: init.now })
  }

  /** Checks the versions listed in another peer's hello or announcement. */
  check(peer: string, versions: readonly VersionRef[]): void {
    if (this.hasMismatch(versions)) this.noteMismatch(peer)
  }

  /** Whether one of these versions has a different chain id than the same version in this peer's history. */
  hasMismatch(versions: readonly VersionRef[]): boolean {
    const known = this.#init.log()
    return versions.some(({ version, chainId }) => known[version - 1]?.chainId.startsWith(chainId) === false)
  }

  /** Starts a rate-limited sync with a peer. Call it when that peer has refused a call because the two peers' version histories differ. */
  noteMismatch(peer: string): void {
    if (this.#isPullDue(peer)) this.#init.pullFrom(peer)
  }
}
