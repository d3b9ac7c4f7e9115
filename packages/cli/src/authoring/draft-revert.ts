import {
  classesAt,
  entryOf,
  filesOfProgram,
  InstarError,
  isRevertible,
  isRevertibleToSnapshot,
  isSameJson,
  layoutOf,
  plural,
  shortPeer,
  updateAt,
  type VersionLog
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import {
  admittedPeersOf,
  badVersionsOf,
  isRollingBack,
  livePeersOf,
  serviceVersionAt,
  type PeerProgress
} from '../trust/roll-out.js'
import { draftUpgrade, type Draft, type Knowledge, type ReleaseTerms } from './draft-upgrade.js'
import { lowestStartOf, versionsAbove, type StartModule } from './superseding.js'

// Decides what `instar revert` does. The command halts the version of `revertTargetOf`, waits for the rollbacks, and then calls `draftRevert`.

/** The data on which the old release of a program can run, and what each choice means. */
export const ways = {
  current: 'runs the old release on the current data, which it may refuse or misread',
  snapshot:
    'returns to the data from before the upgrade and sets all newer writes aside, at each peer whose operator approves'
}
export type Way = keyof typeof ways

const passedUpdate = 'no peer rolls its data back across an update of Instar'

/** The author's choices for a revert. */
export interface RevertChoices extends Omit<ReleaseTerms, 'title'> {
  readonly on?: Way | undefined
}

/** A revert halts `version`, and brings back the code of `lowest`. */
export interface RevertTarget {
  readonly version: number
  readonly lowest: number
}

/** Returns what a revert takes back. @throws InstarError BadInput if there is nothing to revert, or `on` does not work */
export function revertTargetOf({ log, status }: Knowledge, on: Way | undefined): RevertTarget {
  const version = serviceVersionAt(log, log.length)
  const lowest =
    version === 1 ? 1 : lowestStartOf(log, badVersionsOf(log, status).find(each => !each.isResumed)?.version ?? version)
  // One way back can fail at a peer, and the authors then try the other.
  const isSecondTry =
    on !== undefined && admittedPeersOf(status).some(each => isBadCode(log, each.class, each.running, lowest))
  if (version === 1 || (entryOf(log, version).descriptor.reverts !== undefined && !isSecondTry))
    throw new InstarError(
      'BadInput',
      `There is nothing to revert, because version ${version} is ${version === 1 ? 'the first version' : 'already a revert'}: publish other code with instar release.`
    )
  if (on !== undefined) assertPossible(on, log, lowest, status)
  return { version, lowest }
}

/** What a revert needs after its halt: nothing, a further version, or code from the author for a peer that cannot go back. */
export type RevertOutcome =
  | { readonly outcome: 'done' }
  | { readonly outcome: 'publish'; readonly draft: Draft }
  | { readonly outcome: 'stays'; readonly peer: string; readonly error: string; readonly next: string }

/** Drafts the version that brings the old code back to the peers that the halt has not rolled back. @throws InstarError BadInput */
export async function draftRevert(
  { lowest }: RevertTarget,
  choices: RevertChoices,
  knowledge: Knowledge
): Promise<RevertOutcome> {
  const { log, status } = knowledge
  const kept = admittedPeersOf(status).filter(
    each => !isRollingBack(each) && isBadCode(log, each.class, each.running, lowest)
  )
  const [first] = kept
  if (first === undefined) return { outcome: 'done' }
  if (choices.on !== undefined || kept.some(each => canGoBack(log, each, lowest)))
    return { outcome: 'publish', draft: await draftPrevious(lowest, choices, knowledge) }
  const { peer, running } = first
  const lacks =
    classesAt(log, running).get(first.class)?.program === undefined
      ? 'reverse transform and no twin that is still served'
      : 'reverse migration'
  const cause = updateAt(log, running) === undefined ? `it has no ${lacks}` : passedUpdate
  const error = `Version ${serviceVersionAt(log, running)} stays at ${plural(kept.length, 'peer')}, such as ${shortPeer(peer)}: its state may have another layout, and ${cause}`
  const offers = waysFrom(log, first.class, running, lowest).map(way => `instar revert --on ${way} ${ways[way]}.`)
  const next =
    offers.join(' ') ||
    `Write an upgrade (defineUpgrade) from version ${running} to the old class, with a transform that converts the state back. Then run instar release <old code> --from ${running}=<upgrade>. If the old code reads the new state as it is, name the old code in --from too.`
  return { outcome: 'stays', peer, error, next }
}

/** Whether a class has code at `version` that a revert to `lowest` must replace. An earlier revert has the old code already. */
function isBadCode(log: VersionLog, name: string, version: number, lowest: number): boolean {
  if (version <= lowest || version > log.length) return false
  const [good, now] = [lowest, version].map(each => classesAt(log, each).get(name))
  const isOldCode = isSameJson(
    [now?.bundle, filesOfProgram(now?.program)],
    [good?.bundle, filesOfProgram(good?.program)]
  )
  return now !== good && !(entryOf(log, serviceVersionAt(log, version)).descriptor.reverts !== undefined && isOldCode)
}

/** Returns the values of `--on` that work for the peers that run a class at `version`. */
function waysFrom(log: VersionLog, name: string, version: number, lowest: number): Way[] {
  const [good, now] = [lowest, version].map(each => classesAt(log, each).get(name))
  if (now?.program === undefined || !isBadCode(log, name, version, lowest)) return []
  const works = {
    current: good?.program !== undefined && good.contract === now.contract,
    snapshot: isRevertibleToSnapshot(now) && updateAt(log, version) === undefined
  }
  return (['current', 'snapshot'] as const).filter(way => works[way])
}

function assertPossible(on: Way, log: VersionLog, lowest: number, status: PeerStatus): void {
  if (
    on === 'snapshot' &&
    livePeersOf(status).some(({ running }) => running > lowest && updateAt(log, running) !== undefined)
  )
    throw new InstarError(
      'BadInput',
      `--on snapshot does not work, because ${passedUpdate}: run instar revert without --on.`
    )
  for (const version of versionsAbove(log, lowest))
    for (const name of classesAt(log, version).keys()) if (waysFrom(log, name, version, lowest).includes(on)) return
  const which =
    on === 'current'
      ? 'whose contract has not changed'
      : 'that is not replicated, and was not released with --back none'
  throw new InstarError('BadInput', `--on ${on} works only for a program ${which}: run instar revert without --on.`)
}

function canGoBack(log: VersionLog, { class: name, running, served }: PeerProgress, lowest: number): boolean {
  if (layoutOf(log, name, running) === layoutOf(log, name, lowest)) return true
  if (updateAt(log, running) !== undefined) return false
  const upgrade = classesAt(log, running).get(name)
  return upgrade !== undefined && isRevertible(upgrade) && (upgrade.past !== 'twin' || served?.[0] !== running)
}

/** Returns the code of version `lowest` for each class that has changed since, with the starts that `--on` adds or removes. */
async function previousModules(
  { log, published }: Knowledge,
  lowest: number,
  on: Way | undefined
): Promise<StartModule[]> {
  const modules: StartModule[] = []
  for (const [name, good] of classesAt(log, lowest)) {
    const changed = versionsAbove(log, lowest).filter(version => classesAt(log, version).get(name) !== good)
    if (changed.length === 0) continue
    const chosen = changed.filter(version => on !== undefined && waysFrom(log, name, version, lowest).includes(on))
    const module = { ...(await published.at(name, lowest)), notFrom: on === 'snapshot' ? chosen : [] }
    const reverted = changed.filter(version => !isBadCode(log, name, version, lowest))
    const starts = [lowest, ...reverted, ...(on === 'current' ? chosen : [])]
    modules.push(...starts.map(from => ({ ...module, from })))
  }
  return modules
}

async function draftPrevious(lowest: number, choices: RevertChoices, knowledge: Knowledge): Promise<Draft> {
  const { log } = knowledge
  const { on } = choices
  const built = await draftUpgrade({
    // On a state with its own layout, even a program rolls back exactly. On newer data, it needs a snapshot.
    back: on === 'current' ? undefined : 'exact',
    ...choices,
    ...knowledge,
    reverts: on === 'snapshot' ? on : true,
    title: `Revert to version ${lowest}`,
    lowest,
    modules: await previousModules(knowledge, lowest, on)
  })
  const hints = (built.descriptor.withoutUpgradeFrom ?? []).flatMap(version =>
    [...classesAt(log, version).values()]
      .filter(each => isRevertible(each) && entryOf(log, version).descriptor.classes.includes(each))
      .filter(each => on !== 'snapshot' || !isRevertibleToSnapshot(each))
      .map(
        ({ loses = 'the data that only this version can store.' }) =>
          `Going back from version ${version} LOSES: ${loses}`
      )
  )
  if (on !== undefined)
    hints.push(
      `This revert ${ways[on]}${on === 'snapshot' ? ` with instar peer approve ${built.descriptor.version}` : ''}.`
    )
  return { ...built, hints }
}
