import {
  channelOf,
  channelsOfLog,
  classesAt,
  entryOf,
  isRevertible,
  isRevertibleTo,
  isRevertibleToSnapshot,
  isSameJson,
  isSwitching,
  layoutOf,
  newestOf,
  plural,
  shortPeer,
  stableChannel,
  updateAt,
  upgradePathOf,
  type VersionLog
} from '@instar/core'
import { draftUpgrade, type Draft } from './draft-upgrade.js'
import { codeOf, type ModuleFrom } from './superseding.js'
import { placeAfter, type PlaceOnPath } from './place-on-path.js'
import {
  admittedPeersOf,
  badVersionsOf,
  isRollingBack,
  serviceVersionAt,
  type PeerProgress
} from '../roll-out/roll-out.js'
import { badInput, type Knowledge, type ReleaseTerms } from './inputs.js'
import { assertNotBlocked } from './channel-checks.js'
import { publishedCodeAt } from './steps.js'
import { stepHints } from '../roll-out/predictions.js'

// Decides what `instar revert` does. The command halts the version that `revertTargetOf` returns, waits for the rollbacks, and then calls
// `draftRevert`.

/** The values of `instar revert --on`, each with its description. They select the data on which the old release of a program runs. */
export const revertData = {
  current: 'runs the old release on the current data, which it may refuse or misread',
  snapshot:
    'returns to the data from before the upgrade and sets all newer writes aside, at each peer whose operator approves'
}
export type RevertData = keyof typeof revertData

const passedUpdate = 'no peer rolls its data back across an update of Instar'

/** The author's choices for a revert. */
export interface RevertChoices extends Omit<ReleaseTerms, 'title'> {
  readonly on?: RevertData | undefined
}

/** The target of a revert in one channel. The revert halts `version`, and restores the code of version `place.mainBase`. */
export interface RevertTarget {
  readonly version: number
  readonly channel: string
  readonly place: PlaceOnPath
}

/**
 * Returns the channels that a revert affects. A halt stops a version in all channels, so these are all channels that have the same newest
 * version.
 */
export function channelsToRevert(log: VersionLog, named: readonly string[] = channelsOfLog(log)): readonly string[] {
  const newest = Math.max(...named.map(each => newestOf(log, each) ?? 0))
  if (newest > 0) return channelsOfLog(log).filter(each => newestOf(log, each) === newest)
  throw badInput(`There is nothing to revert, because the channel ${named.join(' or ')} has no release.`)
}

/**
 * Determines which version a revert halts, and which version's code it restores.
 * @throws InstarError BadInput if there is nothing to revert, or the choice in `on` is not possible
 */
export function revertTargetOf(
  { log, status }: Knowledge,
  on: RevertData | undefined,
  channel = stableChannel
): RevertTarget {
  const version = serviceVersionAt(log, newestOf(log, channel) ?? 1)
  const first = badVersionsOf(log, status, channel).find(each => !each.isResumed)?.version ?? version
  const mainBase = upgradePathOf(log, channel).findLast(each => each < first) ?? 1
  const place = placeAfter(log, { [channel]: mainBase })
  const members = listMembers(status, channel)
  // Allow a second revert with `--on`. One kind of rollback can fail at a peer, and the authors then try the other kind.
  const isSecondTry = on !== undefined && members.some(each => isBadCode(log, each.class, each.running, place))
  if (version === 1 || (entryOf(log, version).descriptor.reverts !== undefined && !isSecondTry))
    throw badInput(
      `There is nothing to revert, because version ${version} is ${version === 1 ? 'the first version' : 'already a revert'}: publish other code with instar release.`
    )
  if (on !== undefined) assertPossible(on, log, place, members)
  return { version, channel, place }
}

/**
 * What remains to do after a revert has halted a version. Either nothing remains (`done`), a new version must restore the old code
 * (`publish`), or a peer cannot go back without new code from the author (`stays`).
 */
export type RevertOutcome =
  | { readonly outcome: 'done' }
  | { readonly outcome: 'publish'; readonly draft: Draft }
  | { readonly outcome: 'stays'; readonly peer: string; readonly error: string; readonly next: string }

/** Drafts the version that brings the old code back to the peers that the halt has not rolled back. @throws InstarError BadInput */
export async function draftRevert(
  { channel, place }: RevertTarget,
  choices: RevertChoices,
  knowledge: Knowledge
): Promise<RevertOutcome> {
  const { log, status } = knowledge
  const kept = listMembers(status, channel).filter(
    each => !isRollingBack(each) && isBadCode(log, each.class, each.running, place)
  )
  const [first] = kept
  if (first === undefined) return { outcome: 'done' }
  if (choices.on !== undefined || kept.some(each => canGoBack(log, each, place.mainBase)))
    return { outcome: 'publish', draft: await draftPrevious(place, choices, knowledge) }
  const { peer, running } = first
  const lacks =
    classesAt(log, running).get(first.class)?.program === undefined
      ? 'reverse transform and no twin that is still served'
      : 'reverse migration'
  const cause = updateAt(log, running) === undefined ? `it has no ${lacks}` : passedUpdate
  const error = `Version ${serviceVersionAt(log, running)} stays at ${plural(kept.length, 'peer')}, such as ${shortPeer(peer)}: its state may have another layout, and ${cause}`
  const offers = revertDataAt(log, first.class, running, place).map(on => `instar revert --on ${on} ${revertData[on]}.`)
  const next =
    offers.join(' ') ||
    `Write an upgrade (defineUpgrade) from version ${running} to the old class, with a transform that converts the state back. Then run instar release <old code> --from ${running}=<upgrade>. If the old code reads the new state as it is, write --reads ${running} instead.`
  return { outcome: 'stays', peer, error, next }
}

/**
 * Returns the members of a channel. A member that has begun an upgrade counts as running the new version, because it may announce its trial
 * much later.
 */
function listMembers(status: Knowledge['status'], channel: string): PeerProgress[] {
  return admittedPeersOf(status)
    .filter(each => channelOf(each) === channel)
    .map(member => {
      const begun = member.versions.find(({ phase }) => isSwitching(phase) && phase !== 'rollingBack')
      return { ...member, running: Math.max(member.running, begun?.version ?? 0) }
    })
}

/**
 * Whether a revert to `mainBase` must replace the code that a class has at `version`. False if that version is itself a revert to the same
 * old code.
 */
function isBadCode(log: VersionLog, name: string, version: number, { mainBase, supersedes }: PlaceOnPath): boolean {
  if (!supersedes.includes(version)) return false
  const [good, now] = [mainBase, version].map(each => classesAt(log, each).get(name))
  const isOldCode = isSameJson(codeOf(now), codeOf(good))
  return now !== good && !(entryOf(log, serviceVersionAt(log, version)).descriptor.reverts !== undefined && isOldCode)
}

/** Returns the values of `--on` that work for the peers that run a class at `version`. */
function revertDataAt(log: VersionLog, name: string, version: number, place: PlaceOnPath): RevertData[] {
  const [good, now] = [place.mainBase, version].map(each => classesAt(log, each).get(name))
  if (now?.program === undefined || !isBadCode(log, name, version, place)) return []
  const works = {
    current: good?.program !== undefined && good.contract === now.contract,
    snapshot: isRevertibleToSnapshot(now) && updateAt(log, version) === undefined
  }
  return (['current', 'snapshot'] as const).filter(way => works[way])
}

function assertPossible(on: RevertData, log: VersionLog, place: PlaceOnPath, members: readonly PeerProgress[]): void {
  const upgraded = members.filter(each => each.reachable && each.running > place.mainBase)
  if (on === 'snapshot' && upgraded.some(each => updateAt(log, each.running) !== undefined))
    throw badInput(`--on snapshot does not work, because ${passedUpdate}: run instar revert without --on.`)
  for (const version of place.supersedes)
    for (const name of classesAt(log, version).keys()) if (revertDataAt(log, name, version, place).includes(on)) return
  const which =
    on === 'current'
      ? 'whose contract has not changed'
      : 'that is not replicated, and was not released with --back none'
  throw badInput(`--on ${on} works only for a program ${which}: run instar revert without --on.`)
}

function canGoBack(log: VersionLog, { class: name, running, served }: PeerProgress, mainBase: number): boolean {
  if (layoutOf(log, name, running) === layoutOf(log, name, mainBase)) return true
  if (updateAt(log, running) !== undefined) return false
  const upgrade = classesAt(log, running).get(name)
  return (
    upgrade !== undefined &&
    isRevertibleTo(log, upgrade, running, mainBase) &&
    (upgrade.past !== 'twin' || served?.[0] !== running)
  )
}

/** Returns the code of version `mainBase` for each class that has changed since, with the source versions that `--on` adds or removes. */
async function previousModules(
  knowledge: Knowledge,
  place: PlaceOnPath,
  on: RevertData | undefined
): Promise<ModuleFrom[]> {
  const [{ log }, { mainBase }] = [knowledge, place]
  const modules: ModuleFrom[] = []
  for (const [name, good] of classesAt(log, mainBase)) {
    const changed = place.supersedes.filter(version => classesAt(log, version).get(name) !== good)
    if (changed.length === 0) continue
    const chosen = changed.filter(version => on !== undefined && revertDataAt(log, name, version, place).includes(on))
    const module = { ...(await publishedCodeAt(knowledge, name, mainBase)), notFrom: on === 'snapshot' ? chosen : [] }
    const reverted = changed.filter(version => !isBadCode(log, name, version, place))
    const sourceVersions = [mainBase, ...reverted, ...(on === 'current' ? chosen : [])]
    modules.push(...sourceVersions.map(from => ({ ...module, from })))
  }
  return modules
}

async function draftPrevious(place: PlaceOnPath, choices: RevertChoices, knowledge: Knowledge): Promise<Draft> {
  const { log } = knowledge
  const { on } = choices
  const modules = await previousModules(knowledge, place, on)
  const built = await draftUpgrade({
    // If the state has the old code's own layout, even a program can roll back without loss (`exact`). With `--on current`, the old code
    // runs on newer data, so the default applies, which takes a snapshot.
    back: on === 'current' ? undefined : 'exact',
    ...choices,
    ...knowledge,
    reverts: on === 'snapshot' ? on : true,
    title: `Revert to version ${place.mainBase}`,
    place,
    modules,
    reads: modules.flatMap(each => each.from ?? [])
  })
  assertNotBlocked(built.log, knowledge.status)
  const hints = (built.descriptor.withoutUpgradeFrom ?? []).flatMap(version =>
    [...classesAt(log, version).values()]
      .filter(each => isRevertible(each) && entryOf(log, version).descriptor.classes.includes(each))
      .filter(each => on !== 'snapshot' || !isRevertibleToSnapshot(each))
      .map(({ adds, loses = 'the data that only this version can store.' }) =>
        adds === undefined
          ? `Going back from version ${version} LOSES: ${loses}`
          : `Going back from version ${version} keeps all stored data, but LOSES ${adds}. The old code must be able to read the new values.`
      )
  )
  if (on !== undefined)
    hints.push(
      `This revert ${revertData[on]}${on === 'snapshot' ? ` with instar peer approve ${built.descriptor.version}` : ''}.`
    )
  return { ...built, hints: [...hints, ...stepHints(built.log, knowledge.status)] }
}
