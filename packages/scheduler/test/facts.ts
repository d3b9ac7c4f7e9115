import {
  toLocalTime,
  type LocalPeerAttributes,
  type Phase,
  type RemotePeerAttributes,
  type ScheduleDecision,
  type ScheduleInputs
} from '@instar/formats'
import { factsOf, type ScheduleFunction } from '../src/index.js'

/** The version to which the peers upgrade in all tests of schedules. */
export const version = 2

/** Creates another peer of the same class, trusted and reachable. */
export function otherPeer(
  peer: string,
  phase: Phase = 'introduced',
  over: Partial<RemotePeerAttributes> = {}
): RemotePeerAttributes {
  return {
    peer,
    class: 'Set',
    groups: [],
    labels: {},
    running: phase === 'committed' || phase === 'trial' ? version : 1,
    phase,
    place: 0.5,
    load: 0,
    reachable: true,
    overstays: false,
    ...over
  }
}

/** Creates the local peer, which evaluates the schedule. */
export function localPeer(peer = 'm', over: Partial<LocalPeerAttributes> = {}): LocalPeerAttributes {
  const facts = { peer, class: 'Set', groups: [], labels: {}, running: 1, phase: 'introduced', place: 0.5 } as const
  return { ...facts, callsPerSecond: 0, readyMs: 0, ...over }
}

/** Evaluates a schedule. By default, all other peers are members of this peer's groups; `over` overrides the defaults. */
export function runSchedule(
  schedule: ScheduleFunction,
  me: LocalPeerAttributes,
  members: readonly RemotePeerAttributes[] = [],
  over: Partial<ScheduleInputs> = {}
): ScheduleDecision {
  const sorted = members.toSorted((a, b) => (a.peer < b.peer ? -1 : 1))
  return schedule(
    factsOf(
      {
        version,
        nowMs: 1_000_000,
        approved: false,
        self: me,
        isWholeClass: true,
        stableMs: 60_000,
        members: sorted,
        counts: [],
        ...over
      },
      toLocalTime
    )
  )
}
