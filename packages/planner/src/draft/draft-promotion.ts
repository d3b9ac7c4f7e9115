// Decides what `instar promote` publishes: a new version with the bundles of an earlier one, for other channels (§4).
import {
  ancestryOf,
  channelsOf,
  classesAt,
  entryOf,
  findLineage,
  getsVersion,
  listDeclaredDrops,
  newestOf,
  promotedVersionOf,
  stableChannel,
  supersederOf,
  updateAt,
  type VersionLog
} from '@instar/core'
import { canTakeOver, furtherSourceVersionsOf, hasSameContracts } from './channel-checks.js'
import { builtOn, choosePlace, parentsOfPlace, type PlaceOnPath } from './place-on-path.js'
import { draftUpgrade, type Draft } from './draft-upgrade.js'
import { undecidedSourceVersions, type ModuleFrom } from './superseding.js'
import { admittedPeersOf, badVersionsOf, haltOf, serviceVersionAt, troubleAt } from '../roll-out/roll-out.js'
import { badInput, type Knowledge, type ReleaseTerms, type RepairOptions } from './inputs.js'
import { checkDraft } from './draft-release.js'
import { askAtOnce, type Question } from './questions.js'
import { publishedCodeAt, stepQuestions } from './steps.js'

/** The author's choices for a promotion. */
export type PromotionChoices = Omit<ReleaseTerms, 'title'> & RepairOptions

/**
 * Drafts a new version that releases the code of version `promoted` to the chosen channels.
 * @throws OpenQuestions, or InstarError BadInput
 */
export async function draftPromotion(promoted: number, given: PromotionChoices, knowledge: Knowledge): Promise<Draft> {
  const { log, status } = knowledge
  assertSound(promoted, knowledge)
  if (given.from?.some(({ entry = 'none' }) => entry !== 'none'))
    throw badInput('A promotion has no modules of its own: give --from only a version, or use instar release.')
  return askAtOnce(given, async choices => {
    const { reads = [] } = choices
    const { hints, ...place } = choosePlace(log, status, choices, promoted)
    const bases = [promoted, ...builtOn(choices)]
    const ofFixes = fixQuestions(promoted, place, [...builtOn(choices), ...reads], log)
    const draft = await draftWithCode(promoted, bases, place, choices, knowledge)
    const ofTransforms = undecidedSourceVersions(draft.log, bases, reads).map(({ sourceVersion, cause }) => ({
      text: `${cause} Does the code of version ${promoted} read their data as it is? If not, use instar release with --from ${sourceVersion}=<module>.`,
      answer: { reads: [sourceVersion] }
    }))
    const notes = [...hints, ...untriedHints(promoted, knowledge), ...draft.hints]
    const questions = [...ofFixes, ...ofTransforms, ...stepQuestions(draft.log, choices)]
    return checkDraft({ ...draft, hints: notes }, questions, choices, status)
  })
}

async function draftWithCode(
  promoted: number,
  bases: readonly number[],
  place: PlaceOnPath,
  choices: PromotionChoices,
  knowledge: Knowledge
): Promise<Draft> {
  const { log, status } = knowledge
  const parents = parentsOfPlace(place)
  const further = [...furtherSourceVersionsOf(log, place, status), ...place.supersedes].filter(each =>
    canTakeOver(log, bases, each)
  )
  const sourceVersions = [...parents, ...further, ...(choices.reads ?? [])]
  const code = [...classesAt(log, promoted)]
  const changed = code.filter(([name, upgrade]) =>
    [...parents, ...place.supersedes].some(each => classesAt(log, each).get(name) !== upgrade)
  )
  const modules: ModuleFrom[] = []
  for (const [name] of changed.length === 0 ? code : changed) {
    const module = await publishedCodeAt(knowledge, name, promoted)
    modules.push(...[...new Set(sourceVersions)].map(from => ({ ...module, from })))
  }
  const { title, notes, classes } = entryOf(log, promoted).descriptor
  // Repeat the declared data losses (`drops`), so that the signers of the promotion see what its channels will lose.
  const drops = changed.flatMap(([name]) => {
    const lineage = findLineage(log, name, promoted)
    return lineage === undefined ? [] : listDeclaredDrops(log, lineage, place.mainBase, promoted)
  })
  const terms = {
    ...choices,
    title,
    notes: choices.notes || notes,
    drops: [...drops, ...(choices.drops ?? [])],
    needs: choices.needs ?? classes[0]?.needs,
    health: choices.health ?? (changed.length > 1 ? undefined : classes[0]?.health)
  }
  return draftUpgrade({ ...terms, ...knowledge, modules, place, base: promoted, builtOn: bases })
}

/**
 * Refuses to promote a version that is superseded, halted, failed or inconclusive, so that such a version does not spread to further
 * channels (promise E in docs/internals/rules.md).
 */
function assertSound(version: number, { log, status }: Knowledge): void {
  if (version > log.length || updateAt(log, version) !== undefined)
    throw badInput(`The service has no version ${version}: see instar status --history.`)
  const by = supersederOf(log, version)
  const bad = channelsOf(entryOf(log, version).descriptor)
    .flatMap(channel => badVersionsOf(log, status, channel))
    .find(each => each.version <= version && !each.isResumed)
  // Check each peer too. `badVersionsOf` omits a version whose calls fail after its commit, and a version that other peers are already past.
  const trouble = admittedPeersOf(status)
    .map(peer => troubleAt({ ...peer, versions: peer.versions.filter(each => !each.isExcused) }, version))
    .find(Boolean)
  const cause =
    by === undefined
      ? (haltOf(status, version) ?? bad?.cause ?? trouble)
      : `Version ${by} supersedes version ${version}`
  if (cause !== undefined)
    throw badInput(
      `${cause}. Promote a repair instead${by === undefined ? `, or first run instar resume ${bad?.version ?? version}` : ''}.`
    )
}

function untriedHints(version: number, { log, status }: Knowledge): string[] {
  const ran = admittedPeersOf(status).filter(each => each.running >= version && getsVersion(log, each, version))
  if (ran.some(each => each.floor >= version && each.untested !== version)) return []
  if (ran.length === 0) return [`NO peer has run version ${version} yet.`]
  return [`Version ${version} has NOT passed a trial with real calls yet.`]
}

/**
 * Asks the author about each channel whose newest release has changes that the promoted code lacks, because the promotion would undo them.
 * @throws InstarError BadInput if a channel already has the promoted changes, or has another contract
 */
function fixQuestions(
  promoted: number,
  { channels, mainBase }: PlaceOnPath,
  answered: readonly number[],
  log: VersionLog
): Question[] {
  const ancestry = ancestryOf(log, [promoted])
  return Object.entries(channels ?? { [stableChannel]: mainBase }).flatMap(([channel, base]) => {
    if (newestOf(log, channel) !== undefined && ancestryOf(log, [base]).includes(promoted))
      throw badInput(
        `The channel ${channel} already has the changes of version ${promoted}. To go back to that code, use instar revert.`
      )
    if (!hasSameContracts(log, base, promoted))
      throw badInput(
        `Version ${base} of the channel ${channel} has another contract than version ${promoted}. Release the upgrade for both channels, as in instar release <upgrade> --channel ${channel === stableChannel ? 'all' : `${stableChannel},${channel}`}.`
      )
    const release = serviceVersionAt(log, base)
    const isContained = [release, promotedVersionOf(log, release)].some(each => ancestry.includes(each ?? 0))
    if (answered.includes(base) || isContained) return []
    return {
      text: `Version ${promoted} was not built on version ${release} of the channel ${channel}, so the promotion REMOVES the changes of that release. Do you want that, and does version ${promoted} read its data? If the code has those changes, write --from ${base} instead. Otherwise release code that has both with --channel all.`,
      answer: { reads: [base] }
    }
  })
}
