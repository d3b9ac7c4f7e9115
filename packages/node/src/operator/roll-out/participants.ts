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
import { takesPart, withUpdate } from '../status/updates-shown.js'
import { standingIn } from './history.js'

/** The roster entry of another member, or the same for this peer. */
export interface MemberEntry extends Pick<RosterEntry, 'placed'> {
  readonly announcement: AnnouncementContent & { readonly peer: string }
}

/** A cohort of members. */
export interface Members {
  /** The announcement of the first entry. */
  readonly announced: AnnouncementContent
  readonly reachable: boolean
  readonly entries: readonly MemberEntry[]
}

/** A cohort of members, and where a version stands there. */
export interface Participants extends Members {
  /** What the first member announces about the version. */
  readonly listed: AnnouncementContent['versions'][number] | undefined
  readonly state: VersionState
  /** Set if the version is for the channel of these members, but they have no upgrade path to it. */
  readonly missesVersion?: true
}

/** Returns this peer, and then the cohorts of the admitted peers. Announcements of other peers do not count (R21). */
export function listMembers(state: Readonly<PeerState>, now: Now): Members[] {
  const others = splitIntoCohorts(state, now)
    .filter(each => each.isAdmitted)
    .map(({ announcement, isLive, entries }) => ({ announced: announcement, reachable: isLive, entries }))
  const { announcedWithOutput: announced, config } = state
  if (announced === undefined) return others
  return [{ announced, reachable: true, entries: [{ announcement: { ...announced, peer: config.peer } }] }, ...others]
}

/** Selects the members that get a version or that it leaves behind, and adds its state. */
export function toParticipants(log: VersionLog, members: readonly Members[], version: number): Participants[] {
  return members.flatMap(({ announced: content, reachable, entries }): Participants | [] => {
    if (
      hasService(content) &&
      missesVersion(log, { channel: content.channel, running: content.running.version }, version)
    )
      return { announced: content, reachable, entries, listed: undefined, state: 'stopped', missesVersion: true }
    if (!takesPart(log, content, version)) return []
    const announced = withUpdate(log, content, version)
    const listed = announced.versions.find(each => each.version === version)
    return { announced, reachable, entries, listed, state: standingIn(log, announced, version).state }
  })
}
