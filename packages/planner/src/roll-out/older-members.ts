// Says what a version means for the members whose Instar is too old for it (§16).

import {
  canRun,
  entryOf,
  firstTooNew,
  InstarError,
  isLaterRelease,
  namePeers,
  publishedUpdates,
  skipsSeries,
  supersederOf,
  type VersionLog
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { allMembersOf, type PeerProgress } from './roll-out.js'

/** A member, live or silent, as it has last announced itself. */
type Member = Pick<PeerProgress, 'peer' | 'channel' | 'running' | 'instar' | 'selfUpdate'>

/**
 * Names the members whose Instar is too old to reach the last version of the log, with the remedy for each group of them.
 *
 * @param halted the versions that are halted
 */
export function neededUpdates(log: VersionLog, members: readonly Member[], halted: readonly number[]): string[] {
  const byAdvice = Map.groupBy(members, each => neededUpdateAt(each, log, halted))
  return [...byAdvice].flatMap(([advice, group]) =>
    advice === undefined ? [] : `Instar needs an update first at ${namePeers(group.map(each => each.peer))}: ${advice}`
  )
}

/** Like {@link neededUpdates}, for one member. Returns undefined if its Instar is new enough. */
function neededUpdateAt(
  { running, channel, instar, selfUpdate }: Member,
  log: VersionLog,
  halted: readonly number[]
): string | undefined {
  const stop = firstTooNew(log, running, instar, channel)
  if (stop === undefined) return undefined
  const cause = `version ${stop.version} needs Instar ${stop.descriptor.runtime}, not ${instar}.`
  if (selfUpdate === undefined) return `${cause} Install it there by hand, because selfUpdate is not set.`
  const updates = publishedUpdates(log).filter(
    ({ version, release }) =>
      isLaterRelease(release, instar) && !halted.includes(version) && !supersederOf(log, version)
  )
  const next = updates.findLast(({ release }) => !skipsSeries(release, instar))
  return next !== undefined && updates.some(({ release }) => canRun(stop.descriptor.runtime, release))
    ? `${cause} The update in version ${next.version} is on its way there.`
    : `${cause} Publish it with instar release --instar <archive>.`
}

/**
 * Refuses to publish the last version of the log in two cases:
 *
 * - A visitor publishes it, and no member would keep its code.
 * - The publishing peer may still return to a release that cannot store it. Its own refusal would come after the signature, which uses up the number.
 *
 * @throws InstarError OtherRelease
 */
export function assertPublishable(
  log: VersionLog,
  status: PeerStatus,
  { isVisitor = false }: { readonly isVisitor?: boolean }
): void {
  const { descriptor } = entryOf(log, log.length)
  const members = allMembersOf(status)
  // A visitor's own copy ends with the command, and a member that reads only the outline fetches no code.
  if (isVisitor && members.length > 0 && !members.some(each => canRun(descriptor.runtime, each.instar)))
    throw new InstarError(
      'OtherRelease',
      `Nothing was published, because version ${descriptor.version} needs Instar ${descriptor.runtime}, which no member runs: update one first.`
    )
  if (status.previousInstar !== undefined && !canRun(descriptor.runtime, status.previousInstar))
    throw new InstarError(
      'OtherRelease',
      `Nothing was published, because version ${descriptor.version} needs Instar ${descriptor.runtime}, which is still on trial at this peer: try again when the peer has committed that update, or publish at another peer.`
    )
}
