import { classAt, defined, toIsoEnd, type Need, type Now, type PeerState } from '@instar/core'
import type { CallRecord } from '@instar/gateway'
import type { NeededVersion } from '../schema/status.js'

const shownMax = 10

/** Describes an older version that this peer still serves, and the peers and callers that need it (§14). */
export function neededVersion(state: Readonly<PeerState>, now: Now, record: CallRecord, need: Need): NeededVersion {
  const { version, reason, peers, usedAtMs, quietLeftMs, notAfterMs } = need
  const { log, lineage, running } = state
  const callers = record.callersOf(version)
  const classOf = (peer: string) => defined({ class: state.roster.get(peer)?.announcement.class })
  return {
    version,
    reason: reason ?? 'no peer or caller needs it any more, so it is being retired',
    hasRunningContract:
      lineage !== undefined &&
      version >= lineage.since &&
      classAt(log, lineage, version).revision === classAt(log, lineage, running).revision,
    peersCount: peers.length,
    peers: peers.slice(0, shownMax).map(({ peer, floor, countsUntilMs }) => ({
      peer,
      ...classOf(peer),
      floor,
      ...defined({ countsUntil: toIsoEnd(countsUntilMs) })
    })),
    callersCount: callers.length,
    callers: callers
      .slice(0, shownMax)
      .map(({ peer, lastMs, calls }) => ({ peer, ...classOf(peer), calls, last: time(lastMs) })),
    ...defined({
      lastUse: usedAtMs === undefined ? undefined : time(usedAtMs),
      quietUntil: quietLeftMs === undefined ? undefined : time(now.wallMs + quietLeftMs),
      retiredBy: notAfterMs === undefined ? undefined : time(notAfterMs)
    })
  }
}

function time(wallMs: number): string {
  return new Date(Math.round(wallMs)).toISOString()
}
