import type { Now, PeerState, RetirementStatus } from '@instar/core'
import { classAtVersion, omitUndefined, toIsoExpiry } from '@instar/formats'
import type { CallStatistics } from '@instar/gateway'
import type { NeededOldVersion } from '../schema/status.js'

const shownMax = 10

/** Describes an older version that this peer still serves, and the peers and callers that need it (§14). */
export function describeNeededOldVersion(
  state: Readonly<PeerState>,
  now: Now,
  record: CallStatistics,
  need: RetirementStatus
): NeededOldVersion {
  const { version, reason, peers, usedAtMs, quietLeftMs, notAfterMs } = need
  const { log, lineage, running } = state
  const callers = record.listRecentCallers(version)
  const classOf = (peer: string) => omitUndefined({ class: state.roster.get(peer)?.announcement.class })
  return {
    version,
    reason: reason ?? 'no peer or caller needs it any more, so it is being retired',
    hasRunningContract:
      lineage !== undefined &&
      version >= lineage.since &&
      classAtVersion(log, lineage, version).revision === classAtVersion(log, lineage, running).revision,
    peersCount: peers.length,
    peers: peers.slice(0, shownMax).map(({ peer, floor, countsUntilMs }) => ({
      peer,
      ...classOf(peer),
      floor,
      ...omitUndefined({ countsUntil: toIsoExpiry(countsUntilMs) })
    })),
    callersCount: callers.length,
    callers: callers
      .slice(0, shownMax)
      .map(({ peer, lastMs, calls }) => ({ peer, ...classOf(peer), calls, last: formatTime(lastMs) })),
    ...omitUndefined({
      lastUse: usedAtMs === undefined ? undefined : formatTime(usedAtMs),
      quietUntil: quietLeftMs === undefined ? undefined : formatTime(now.wallMs + quietLeftMs),
      retiredBy: notAfterMs === undefined ? undefined : formatTime(notAfterMs)
    })
  }
}

function formatTime(wallMs: number): string {
  return new Date(Math.round(wallMs)).toISOString()
}
