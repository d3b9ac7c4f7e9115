import { hasService, type Now, type PeerState, type RosterEntry } from '@instar/core'
import {
  cannotReachVersionInChannel,
  type AnnouncementContent,
  type VersionLog,
  type VersionState
} from '@instar/formats'
import { splitIntoCohorts } from '../status/cohorts.js'
import { isRollOutParticipant, narrowAnnouncementToInstarUpdate } from '../status/update-progress.js'
import { readVersionStatus } from './history.js'

/**
 * A member's announcement, and the member's cached position in the order of the waves. Other members are represented by their entries in
 * the roster. This peer has no such entry, so an equivalent object is created for it.
 */
export interface CohortMember extends Pick<RosterEntry, 'placed'> {
  readonly announcement: AnnouncementContent & { readonly peer: string }
}

/** A group of members that announce the same versions and progress, so that they can be evaluated together. */
export interface MemberCohort {
  /** The announcement of the cohort's first member. It represents the whole cohort, because all members announce the same progress. */
  readonly announced: AnnouncementContent
  readonly reachable: boolean
  readonly entries: readonly CohortMember[]
}

/** A cohort of members that take part in a version's roll-out, with the state of that version at those members. */
export interface ParticipantCohort extends MemberCohort {
  /** The entry for the version in the announcement of the cohort's first member. Undefined if that announcement does not list the version. */
  readonly listed: AnnouncementContent['versions'][number] | undefined
  readonly state: VersionState
  /**
   * Set if these members cannot install the version, although it was released in their channel, because no upgrade path leads to it from
   * their version.
   */
  readonly missesVersion?: true
}

/**
 * Groups the members into cohorts, whose members announce the same progress. The first cohort contains only this peer. Announcements of
 * peers that are not admitted are ignored (R21).
 */
export function listMemberCohorts(state: Readonly<PeerState>, now: Now): MemberCohort[] {
  const others = splitIntoCohorts(state, now)
    .filter(each => each.isAdmitted)
    .map(({ announcement, isLive, entries }) => ({ announced: announcement, reachable: isLive, entries }))
  const { announcedWithOutput: announced, config } = state
  if (announced === undefined) return others
  return [{ announced, reachable: true, entries: [{ announcement: { ...announced, peer: config.peer } }] }, ...others]
}

/**
 * Selects the members that take part in a version's roll-out, and adds the state of that version at those members. Members that have no
 * upgrade path to the version are included too, and are marked with `missesVersion`.
 */
export function toParticipantCohorts(
  log: VersionLog,
  members: readonly MemberCohort[],
  version: number
): ParticipantCohort[] {
  return members.flatMap(({ announced: content, reachable, entries }): ParticipantCohort | [] => {
    if (
      hasService(content) &&
      cannotReachVersionInChannel(log, { channel: content.channel, running: content.running.version }, version)
    )
      return { announced: content, reachable, entries, listed: undefined, state: 'stopped', missesVersion: true }
    if (!isRollOutParticipant(log, content, version)) return []
    const announced = narrowAnnouncementToInstarUpdate(log, content, version)
    const listed = announced.versions.find(each => each.version === version)
    return { announced, reachable, entries, listed, state: readVersionStatus(log, announced, version).state }
  })
}
