// Thousands of members announce almost the same. So the views split the roster into cohorts in one cheap pass, and then judge one member
// of each cohort. An announcement costs nothing here.
import {
  isAdmitted,
  isLive,
  isSameJson,
  type Announcement,
  type Now,
  type PeerState,
  type RosterEntry
} from '@instar/core'

/**
 * Peers that agree in admission, liveness and the fields of `isAlike`. They can differ in all else, such as labels, the words of their
 * reasons, and the peers for which they wait.
 */
export interface Cohort {
  /** The announcement of the first entry. */
  readonly announcement: Announcement
  readonly isAdmitted: boolean
  readonly isLive: boolean
  readonly entries: RosterEntry[]
}

/** A peer is compared only with this many of the newest cohorts, so that the time stays linear if all peers differ. */
const comparedMax = 32

interface Split {
  /** Weak, because the cohorts would keep replaced announcements alive. */
  readonly cohorts: WeakRef<readonly Cohort[]>
  readonly revision: number
  readonly log: PeerState['log']
  readonly fromMs: number
  readonly untilMs: number
}

/** The views of one refresh share a result, as long as no entry changes and no certificate begins or ends. */
const lastSplits = new WeakMap<PeerState['roster'], Split>()

/** Puts each known peer into one cohort. Several cohorts can be alike. */
export function splitIntoCohorts(state: Readonly<PeerState>, now: Now): readonly Cohort[] {
  const { roster, log } = state
  const { revision, certificatesChangeAtMs: untilMs } = roster
  const last = lastSplits.get(roster)
  const isCurrent =
    last?.revision === revision && last.log === log && last.fromMs <= now.wallMs && now.wallMs < last.untilMs
  const kept = isCurrent ? last.cohorts.deref() : undefined
  if (kept !== undefined) return kept
  const cohorts: Cohort[] = []
  for (const entry of state.roster.values()) addEntry(cohorts, entry, isAdmitted(state, entry, now))
  lastSplits.set(roster, { cohorts: new WeakRef(cohorts), revision, log, fromMs: now.wallMs, untilMs })
  return cohorts
}

/** Counts the peers of these cohorts. */
export function countEntries(cohorts: ReadonlyArray<{ readonly entries: readonly unknown[] }>): number {
  return cohorts.reduce((sum, { entries }) => sum + entries.length, 0)
}

function addEntry(cohorts: Cohort[], entry: RosterEntry, isMember: boolean): void {
  const { announcement } = entry
  for (let i = Math.max(0, cohorts.length - comparedMax); i < cohorts.length; i++) {
    const cohort = cohorts[i]
    if (
      cohort?.isAdmitted === isMember &&
      cohort.isLive === isLive(entry) &&
      isAlike(cohort.announcement, announcement)
    ) {
      cohort.entries.push(entry)
      return
    }
  }
  cohorts.push({ announcement, isAdmitted: isMember, isLive: isLive(entry), entries: [entry] })
}

/** Compares each field that a view reads from the `announcement` of a cohort. */
function isAlike(a: Announcement, b: Announcement): boolean {
  return (
    a.floor === b.floor &&
    a.running.version === b.running.version &&
    a.class === b.class &&
    a.channel === b.channel &&
    a.instar === b.instar &&
    a.asks === b.asks &&
    a.served?.[0] === b.served?.[0] &&
    a.served?.[1] === b.served?.[1] &&
    (a.versions === b.versions || areVersionsAlike(a.versions, b.versions)) &&
    (a.updates === b.updates || isSameJson(a.updates, b.updates)) &&
    (a.pastFailures === b.pastFailures || isSameJson(a.pastFailures, b.pastFailures))
  )
}

function areVersionsAlike(a: Announcement['versions'], b: Announcement['versions']): boolean {
  if (a.length !== b.length) return false
  for (let i = 0; i < a.length; i++) if (!isVersionAlike(a[i] as Listed, b[i] as Listed)) return false
  return true
}

type Listed = Announcement['versions'][number]

function isVersionAlike(a: Listed, b: Listed): boolean {
  return (
    a.version === b.version &&
    a.phase === b.phase &&
    a.code === b.code &&
    a.wait?.kind === b.wait?.kind &&
    a.wait?.untilMs === b.wait?.untilMs &&
    (a.reason === undefined) === (b.reason === undefined) &&
    a.doubt === b.doubt &&
    a.needs === b.needs &&
    a.isBlocked === b.isBlocked &&
    a.hasFailed === b.hasFailed &&
    a.isCaught === b.isCaught &&
    a.losesData === b.losesData &&
    a.keepsCrashing === b.keepsCrashing &&
    a.failsCalls === b.failsCalls
  )
}
