// Decides what `instar promote` publishes: a new version with the bundles of an earlier one, for other channels (§4).
import { listDeclaredDataLosses } from '@instar/core'
import {
  addAcceptedHarms,
  channelsOf,
  classesAtVersion,
  findClassLineage,
  findInstarUpdate,
  findReleasePromotedByVersion,
  findSupersedingVersion,
  joinReleaseNotes,
  splitAcceptedHarms,
  splitReleaseNotes,
  listVersionsWithAncestors,
  newestVersionInChannel,
  stableChannel,
  takesPartInRollOut,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
import { canUseStateWithoutTransform, hasSameContracts, inferExtraVersionsToUpgradeFrom } from './channel-checks.js'
import {
  chooseReleaseAncestry,
  listExplicitBaseVersions,
  listReleaseParents,
  type ReleaseAncestry
} from './release-position.js'
import { draftUpgrade, type ReleaseDraft } from './draft-upgrade.js'
import { findSkippedOrRepeatedTransforms, type ModuleWithSourceVersion } from './superseding.js'
import {
  describeFailedOrInconclusiveResult,
  describeVersionHalt,
  findLastServiceVersionUpTo,
  listBadVersions,
  listServiceMembers
} from '../roll-out/roll-out.js'
import { createBadInputError, type PlannerContext, type ReleaseSettings, type SourceVersionOptions } from './inputs.js'
import { listPromotedHarms } from './harms.js'
import { runFinalDraftChecks } from './draft-release.js'
import { draftOrThrowAllQuestions, type QuestionForAuthor } from './questions.js'
import { listAuthorQuestionsAboutMigrationSteps, loadPublishedClassWithMigrationSteps } from './steps.js'

/** The author's options for `instar promote`. */
export type PromotionChoices = Omit<ReleaseSettings, 'title'> & SourceVersionOptions

/**
 * Drafts a new version that releases the code of version `promoted` to the chosen channels.
 * @throws UnansweredQuestionsError, or InstarError BadInput
 */
export async function draftPromotion(
  promoted: number,
  given: PromotionChoices,
  context: PlannerContext
): Promise<ReleaseDraft> {
  const { log, status } = context
  assertPromotable(promoted, context)
  if (given.from?.some(({ entry = 'none' }) => entry !== 'none'))
    throw createBadInputError(
      'A promotion has no modules of its own: give --from only a version, or use instar release.'
    )
  return draftOrThrowAllQuestions(given, async choices => {
    const { reads = [] } = choices
    const { hints, ...place } = chooseReleaseAncestry(log, status, choices, promoted)
    const bases = [promoted, ...listExplicitBaseVersions(choices)]
    const lostChangeQuestions = listLostChangeQuestions(
      promoted,
      place,
      [...listExplicitBaseVersions(choices), ...reads],
      log
    )
    const draft = await draftWithPromotedCode(promoted, bases, place, choices, context)
    const transformQuestions = findSkippedOrRepeatedTransforms(draft.log, bases, reads).map(
      ({ sourceVersion, cause }) => ({
        text: `${cause} Does the code of version ${promoted} read their data as it is? If not, use instar release with --from ${sourceVersion}=<module>.`,
        answer: { reads: [sourceVersion] }
      })
    )
    const notes = [...hints, ...warnIfUntested(promoted, context), ...draft.hints]
    const questions = [
      ...lostChangeQuestions,
      ...transformQuestions,
      ...listAuthorQuestionsAboutMigrationSteps(draft.log, choices)
    ]
    return runFinalDraftChecks({ ...draft, hints: notes }, questions, choices, status)
  })
}

async function draftWithPromotedCode(
  promoted: number,
  bases: readonly number[],
  place: ReleaseAncestry,
  choices: PromotionChoices,
  context: PlannerContext
): Promise<ReleaseDraft> {
  const { log, status } = context
  const parents = listReleaseParents(place)
  const further = [...inferExtraVersionsToUpgradeFrom(log, place, status), ...place.supersedes].filter(each =>
    canUseStateWithoutTransform(log, bases, each)
  )
  const sourceVersions = [...parents, ...further, ...(choices.reads ?? [])]
  const code = [...classesAtVersion(log, promoted)]
  const changed = code.filter(([name, upgrade]) =>
    [...parents, ...place.supersedes].some(each => classesAtVersion(log, each).get(name) !== upgrade)
  )
  const modules: ModuleWithSourceVersion[] = []
  for (const [name] of changed.length === 0 ? code : changed) {
    const module = await loadPublishedClassWithMigrationSteps(context, name, promoted)
    modules.push(...[...new Set(sourceVersions)].map(from => ({ ...module, from })))
  }
  const { title, notes, classes } = versionEntryOf(log, promoted).descriptor
  const { text, source, isUnchecked } = splitReleaseNotes(notes)
  // Copy the declared data losses (`drops`) into the promotion, so that its signers see which data the peers in the target channels will lose.
  const drops = changed.flatMap(([name]) => {
    const lineage = findClassLineage(log, name, promoted)
    return lineage === undefined ? [] : listDeclaredDataLosses(log, lineage, place.mainBase, promoted)
  })
  const harms = listPromotedHarms(log, place.mainBase, promoted)
  const terms = {
    ...choices,
    title,
    notes: joinReleaseNotes(
      addAcceptedHarms(choices.notes || splitAcceptedHarms(text).text, harms),
      source,
      isUnchecked
    ),
    drops: [...drops, ...(choices.drops ?? [])],
    needs: choices.needs ?? classes[0]?.needs,
    health: choices.health ?? (changed.length > 1 ? undefined : classes[0]?.health)
  }
  return draftUpgrade({ ...terms, ...context, modules, place, base: promoted, builtOn: bases, narrows: 'any' })
}

/**
 * Refuses to promote a version that is superseded, halted, failed or inconclusive, so that such a version does not spread to further
 * channels (promise E in docs/internals/rules.md).
 */
function assertPromotable(version: number, { log, status }: PlannerContext): void {
  if (version > log.length || findInstarUpdate(log, version) !== undefined)
    throw createBadInputError(`The service has no version ${version}: see instar status --history.`)
  const by = findSupersedingVersion(log, version)
  const bad = channelsOf(versionEntryOf(log, version).descriptor)
    .flatMap(channel => listBadVersions(log, status, channel))
    .find(each => each.version <= version && !each.isResumed)
  // Also check each peer's own report, because `listBadVersions` omits two cases. It omits a version whose calls fail after the commit, and
  // a version that other peers have already upgraded beyond.
  const problem = listServiceMembers(status)
    .map(peer =>
      describeFailedOrInconclusiveResult({ ...peer, versions: peer.versions.filter(each => !each.isExcused) }, version)
    )
    .find(Boolean)
  const cause =
    by === undefined
      ? (describeVersionHalt(status, version) ?? bad?.cause ?? problem)
      : `Version ${by} supersedes version ${version}`
  if (cause !== undefined)
    throw createBadInputError(
      `${cause}. Promote a repair instead${by === undefined ? `, or first run instar resume ${bad?.version ?? version}` : ''}.`
    )
}

function warnIfUntested(version: number, { log, status }: PlannerContext): string[] {
  const ran = listServiceMembers(status).filter(
    each => each.running >= version && takesPartInRollOut(log, each, version)
  )
  if (ran.some(each => each.floor >= version && each.untested !== version)) return []
  if (ran.length === 0) return [`NO peer has run version ${version} yet.`]
  return [`Version ${version} has NOT passed a trial with real calls yet.`]
}

/**
 * Asks the author about each channel whose newest release has changes that the promoted code lacks, because the promotion would undo those
 * changes.
 * @throws InstarError BadInput if a channel already has the promoted changes, or has another contract
 */
function listLostChangeQuestions(
  promoted: number,
  { channels, mainBase }: ReleaseAncestry,
  answered: readonly number[],
  log: VersionLog
): QuestionForAuthor[] {
  const ancestry = listVersionsWithAncestors(log, [promoted])
  return Object.entries(channels ?? { [stableChannel]: mainBase }).flatMap(([channel, base]) => {
    if (newestVersionInChannel(log, channel) !== undefined && listVersionsWithAncestors(log, [base]).includes(promoted))
      throw createBadInputError(
        `The channel ${channel} already has the changes of version ${promoted}. To go back to that code, use instar revert.`
      )
    if (!hasSameContracts(log, base, promoted))
      throw createBadInputError(
        `Version ${base} of the channel ${channel} has another contract than version ${promoted}. Release the upgrade for both channels, as in instar release <upgrade> --channel ${channel === stableChannel ? 'all' : `${stableChannel},${channel}`}.`
      )
    const release = findLastServiceVersionUpTo(log, base)
    const isContained = [release, findReleasePromotedByVersion(log, release)].some(each => ancestry.includes(each ?? 0))
    if (answered.includes(base) || isContained) return []
    return {
      text: `Version ${promoted} was not built on version ${release} of the channel ${channel}, so the promotion REMOVES the changes of that release. Do you want that, and does version ${promoted} read its data? If the code has those changes, write --from ${base} instead. Otherwise release code that has both with --channel all.`,
      answer: { reads: [base] }
    }
  })
}
