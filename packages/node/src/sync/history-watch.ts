import type { VersionLog, VersionRef } from '@instar/core'
import { createThrottle } from '../rpc/throttle.js'

export interface HistoryWatchInit {
  readonly log: () => VersionLog
  /** Exchanges missing trust documents with the peer, in both directions. */
  readonly pullFrom: (peer: string) => void
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

/** Detects peers whose descriptor for a version number differs from this peer's (§6). */
export interface HistoryWatch {
  /** Checks the versions that a peer has sent in its first message or in an announcement. */
  told(peer: string, versions: readonly VersionRef[]): void
  /** Call it when a peer has refused a call because its version history differs from this peer's. */
  refused(peer: string): void
}

const spanMs = 10_000

/** Syncs with any peer whose version history differs from this peer's. Together, both peers' documents prove the fork (R20). */
export function createHistoryWatch({ log, pullFrom, now }: HistoryWatchInit): HistoryWatch {
  const isPullDue = createThrottle<string>({ spanMs, now })
  const refused = (peer: string): void => {
    if (isPullDue(peer)) pullFrom(peer)
  }
  return {
    refused,
    told(peer, versions) {
      const known = log()
      const isOther = versions.some(({ version, chainId }) => known[version - 1]?.chainId.startsWith(chainId) === false)
      if (isOther) refused(peer)
    }
  }
}
