import {
  hasService,
  missesVersion,
  type AnnouncementContent,
  type Now,
  type PeerState,
  type RosterEntry,
  type VersionLog,
  type VersionState
} from '@instar/core'
import { splitIntoCohorts } from '../status/cohorts.js'
import { isRollOutParticipant, narrowAnnouncementToUpdate } from '../status/update-progress.js'
import { readVersionStatus } from './history.js'

/**
 * A member's announcement, and its cached position in the order of the waves. For another member, this is its roster entry. This peer has
 * no roster entry, so an equivalent object is created for it.
 */
export interface MemberEntry extends Pick<RosterEntry, 'placed'> {
  readonly announcement: AnnouncementContent & { readonly peer: string }
}

/** A group of members that announce the same versions and progress, so that they can be evaluated together. */
export interface MemberCohort {
  /** The announcement of the cohort's first member. It represents the whole cohort, because all members announce the same progress. */
  readonly announced: AnnouncementContent
  readonly reachable: boolean
  readonly entries: readonly MemberEntry[]
}

/** A cohort of members that take part in a version's roll-out, with the state of that version at those members. */
export interface ParticipantCohort extends MemberCohort {
  /** The entry for this version in the announcement of the cohort's first member. */
  readonly listed: AnnouncementContent['versions'][number] | undefined
  readonly state: VersionState
  /** Set if the version is for the channel of these members, but they have no upgrade path to it. */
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

/** Selects the members that get a version or that it leaves behind, and adds its state. */
export function toParticipantCohorts(
  log: VersionLog,
  members: readonly MemberCohort[],
  version: number
): ParticipantCohort[] {
  return members.flatMap(({ announced: content, reachable, entries }): ParticipantCohort | [] => {
    if (
      hasService(content) &&
      missesVersion(log, { channel: content.channel, running: content.running.version }, version)
    )
      return { announced: content, reachable, entries, listed: undefined, state: 'stopped', missesVersion: true }
    if (!isRollOutParticipant(log, content, version)) return []
    const announced = narrowAnnouncementToUpdate(log, content, version)
    const listed = announced.versions.find(each => each.version === version)
    return { announced, reachable, entries, listed, state: readVersionStatus(log, announced, version).state }
  })
}
