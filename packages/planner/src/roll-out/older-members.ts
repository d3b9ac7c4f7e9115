// Says what a version means for the members whose Instar is too old for it (§16).

import {
  canRun,
  entryOf,
  firstTooNew,
  InstarError,
  isLaterRelease,
  namePeers,
  needsNewerInstar,
  publishedUpdates,
  skipsSeries,
  supersederOf,
  type VersionLog
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { allMembersOf, type PeerProgress } from './roll-out.js'

/** A member, live or silent, as it has last announced itself. */
type Member = Pick<PeerProgress, 'peer' | 'channel' | 'running' | 'instar' | 'selfUpdate'>

/** Why a member cannot reach the last version of a log. */
interface NeededUpdate {
  /** The reason as a clause, and the remedy as a sentence. */
  readonly cause: string
  readonly remedy: string
  /** Set if the publication of the last version would hide all updates from a member that takes updates. */
  readonly wouldStrand?: true
}

/** Whether a release reads the outline of a descriptor. Older ones neither store nor announce a version that they cannot read, or a later one. */
export function readsOutlines(release: string): boolean {
  return canRun('>=0.3.0', release)
}

/**
 * Names the members whose Instar is too old to reach the last version of the log, with the remedy for each group of them.
 *
 * @param halted the versions that are halted
 */
export function neededUpdates(log: VersionLog, members: readonly Member[], halted: readonly number[]): string[] {
  const byAdvice = Map.groupBy(members, each => {
    const needed = neededUpdateAt(each, log, halted)
    return needed && `${needed.cause}. ${needed.remedy}`
  })
  return [...byAdvice].flatMap(([advice, group]) =>
    advice === undefined ? [] : `Instar needs an update first at ${namePeers(group.map(each => each.peer))}: ${advice}`
  )
}

/** Like {@link neededUpdates}, for one member. Returns undefined if its Instar is new enough. */
export function neededUpdateAt(
  { running, channel, instar, selfUpdate }: Member,
  log: VersionLog,
  halted: readonly number[]
): NeededUpdate | undefined {
  const seesAll = readsOutlines(instar)
  // An older release cannot be past a version that it does not read. A member that claims so must not block each next release.
  const stop = seesAll ? firstTooNew(log, running, instar, channel) : log.find(each => needsNewerInstar(each, instar))
  if (stop === undefined) return undefined
  const cause = `version ${stop.version} needs Instar ${stop.descriptor.runtime}, not ${instar}`
  if (selfUpdate === undefined) return { cause, remedy: 'Install it there by hand, because selfUpdate is not set.' }
  const seen = seesAll ? log : log.slice(0, stop.version - 1)
  const updates = publishedUpdates(seen).filter(
    ({ version, release }) =>
      isLaterRelease(release, instar) && !halted.includes(version) && !supersederOf(seen, version)
  )
  const next = updates.findLast(({ release }) => !skipsSeries(release, instar))
  if (next !== undefined && (!seesAll || updates.some(({ release }) => canRun(stop.descriptor.runtime, release))))
    return { cause, remedy: `The update in version ${next.version} is on its way there.` }
  if (seesAll) return { cause, remedy: 'Publish it with instar release --instar <archive>.' }
  if (stop.version < log.length)
    return { cause, remedy: `Install it there by hand, because Instar ${instar} sees no update behind that version.` }
  const remedy = `Run instar release --instar <archive> BEFORE you publish this version, because Instar ${instar} sees no update behind it.`
  return { cause, remedy, wouldStrand: true }
}

/**
 * Refuses to publish the last version of the log in three cases:
 *
 * - The version would hide all later updates from a member of 0.2.0 that takes updates. Only an installation by hand could repair that.
 * - The publishing peer cannot store the descriptor. It would spread a list of versions with an entry that no peer has.
 * - That peer may still return to a release that cannot store it. Its own refusal would come after the signature, which uses up the number.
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
  const halted = status.trust.halts.map(each => each.version)
  const stranded = members.filter(each => neededUpdateAt(each, log, halted)?.wouldStrand)
  if (stranded.length > 0)
    throw new InstarError(
      'OtherRelease',
      `Nothing was published. ${neededUpdates(log, stranded, halted).join(' ')} Or update such a member by hand. To go on without it, run instar member gone if it is lost, or else instar member revoke.`
    )
  // A visitor's own copy ends with the command, and a member that reads only the outline fetches no code.
  const keepers = isVisitor ? members : [status]
  const canKeep = (release: string): boolean =>
    canRun(descriptor.runtime, release) || (!isVisitor && readsOutlines(release))
  if (keepers.length > 0 && !keepers.some(each => canKeep(each.instar)))
    throw new InstarError(
      'OtherRelease',
      `Nothing was published, because version ${descriptor.version} needs Instar ${descriptor.runtime}, which ${isVisitor ? 'no member runs: update one first' : 'this peer does not run: update it first, or publish at another peer'}.`
    )
  if (status.previousInstar !== undefined && !canRun(descriptor.runtime, status.previousInstar))
    throw new InstarError(
      'OtherRelease',
      `Nothing was published, because version ${descriptor.version} needs Instar ${descriptor.runtime}, which is still on trial at this peer: try again when the peer has committed that update, or publish at another peer.`
    )
}
