// Thousands of members send almost identical announcements. So a status report first splits the known peers into groups with equivalent
// announcements (cohorts), in one cheap pass. It then evaluates only one member of each cohort. This work is done when a report is built,
// not when an announcement arrives.
import { isAdmitted, isLive, type Now, type PeerState, type RosterEntry } from '@instar/core'
import { isSameJson, type Announcement } from '@instar/formats'

/**
 * A group of similar peers. They all have the same admission status, the same liveness, and the same values in the announcement fields that
 * `isAlike` compares. They can differ in everything else, such as their labels, the texts of their reasons, and the peers that they wait
 * for.
 */
export interface PeerCohort {
  /** The announcement of the cohort's first peer, which stands for all its peers. */
  readonly announcement: Announcement
  readonly isAdmitted: boolean
  readonly isLive: boolean
  readonly entries: RosterEntry[]
}

/**
 * A peer is compared only with this many of the most recently created cohorts. Otherwise the grouping would take quadratic time if all
 * peers differ.
 */
const comparedCohortsMax = 32

interface CachedCohorts {
  /** The reference is weak, because the cached cohorts would otherwise keep outdated announcements in memory. */
  readonly cohorts: WeakRef<readonly PeerCohort[]>
  readonly revision: number
  readonly log: PeerState['log']
  readonly fromMs: number
  readonly untilMs: number
}

/**
 * Caches the last cohorts of each roster, so that several reports can share them. They are valid until a roster entry changes, or a
 * certificate becomes valid or expires.
 */
const cohortCache = new WeakMap<PeerState['roster'], CachedCohorts>()

/**
 * Groups the known peers into cohorts with equivalent announcements. Each peer is in exactly one cohort, but equivalent peers may end up in
 * several cohorts.
 */
export function splitIntoCohorts(state: Readonly<PeerState>, now: Now): readonly PeerCohort[] {
  const { roster, log } = state
  const { revision, certificatesChangeAtMs: untilMs } = roster
  const last = cohortCache.get(roster)
  const isCurrent =
    last?.revision === revision && last.log === log && last.fromMs <= now.wallMs && now.wallMs < last.untilMs
  const cached = isCurrent ? last.cohorts.deref() : undefined
  if (cached !== undefined) return cached
  const cohorts: PeerCohort[] = []
  for (const entry of state.roster.values()) addEntry(cohorts, entry, isAdmitted(state, entry, now))
  cohortCache.set(roster, { cohorts: new WeakRef(cohorts), revision, log, fromMs: now.wallMs, untilMs })
  return cohorts
}

/** Counts the peers of these cohorts. */
export function countCohortPeers(cohorts: ReadonlyArray<{ readonly entries: readonly unknown[] }>): number {
  return cohorts.reduce((sum, { entries }) => sum + entries.length, 0)
}

function addEntry(cohorts: PeerCohort[], entry: RosterEntry, isMember: boolean): void {
  const { announcement } = entry
  for (let i = Math.max(0, cohorts.length - comparedCohortsMax); i < cohorts.length; i++) {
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

/** Whether two announcements are equal in every field that the reports read from a cohort's `announcement`. */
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
  for (let i = 0; i < a.length; i++)
    if (!isVersionAlike(a[i] as AnnouncedVersion, b[i] as AnnouncedVersion)) return false
  return true
}

type AnnouncedVersion = Announcement['versions'][number]

function isVersionAlike(a: AnnouncedVersion, b: AnnouncedVersion): boolean {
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
