import {
  channelOf,
  channelsOf,
  classesAtVersion,
  compareVolumes,
  findInstarUpdate,
  formatCount,
  isSameJson,
  isVersionInChannel,
  listProgramChangeWarnings,
  listProgramProcesses,
  listVersionsWithAncestors,
  newestVersionInChannel,
  type Program,
  shortenPeerId,
  sourceVersionOf,
  stableChannel,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { listAuthorQuestionsAboutRetiringVersions } from './affected-callers.js'
import { draftUpgrade, type ReleaseDraft } from './draft-upgrade.js'
import { assertNoDroppedOptions } from './dropped-options.js'
import { explainRedirects } from './redirects.js'
import {
  assertNoTransformOutsideStableChannel,
  findSkippedOrRepeatedTransforms,
  type ModuleWithSourceVersion
} from './superseding.js'
import {
  chooseReleaseAncestry,
  listExplicitBaseVersions,
  listReleaseParents,
  type ReleaseAncestry
} from './release-position.js'
import {
  checkUpgradePaths,
  inferExtraVersionsToUpgradeFrom,
  listAuthorQuestionsAboutBadVersions,
  listAuthorQuestionsAboutBaseVersion
} from './channel-checks.js'
import {
  describeFailedOrInconclusiveResult,
  describeVersionFailureAtPeer,
  isReverted,
  listBadVersions,
  listLiveServiceMembers
} from '../roll-out/roll-out.js'
import {
  type BuiltClass,
  type BuiltProgram,
  createBadInputError,
  type PlannerContext,
  type ReleaseSettings,
  type SourceVersionOptions
} from './inputs.js'
import { assertClientsCanTellContractsApart } from './look-alike-contracts.js'
import { flattenProgramSettings } from './program-settings.js'
import { assertNoUnansweredQuestions, draftOrThrowAllQuestions, type QuestionForAuthor } from './questions.js'
import { assertConvertersAreReplaced } from './repeated-upgrades.js'
import { canPeerSkipVersion } from '../roll-out/predictions.js'
import { listAuthorQuestionsAboutMigrationSteps } from './steps.js'

// Decides what `instar release` publishes. The published release must be the one that was shown to the author (promise A in
// docs/internals/rules.md). This module does no I/O itself: the caller passes in the functions that read code.

/**
 * A module, a program's folder or an image that the author has named on the command line. `from` is the version from which this code
 * upgrades, if `--from` names one.
 */
export type ReleaseSource = { readonly entry: string; readonly from?: number | undefined } & (
  | { readonly readModule: () => Promise<BuiltClass> }
  | { readonly readProgram: (earlier: Program | undefined) => Promise<BuiltProgram> }
)

/** The author's options for `instar release`. */
export type ReleaseChoices = ReleaseSettings & SourceVersionOptions

/**
 * Drafts the next version. The new version inherits its settings from the channel's newest release, not counting reverted releases. By
 * default, the new version supersedes the bad versions that `listBadVersions` returns.
 * @throws UnansweredQuestionsError, or InstarError BadInput
 */
export function draftRelease(
  sources: readonly ReleaseSource[],
  given: ReleaseChoices,
  context: PlannerContext
): Promise<ReleaseDraft> {
  const { log, status } = context
  const named = sources.flatMap(each => each.from ?? [])
  // Cache the built code for each base version, because this callback runs again after each question and reading an image is slow. The base
  // version rarely changes between the runs.
  const codeByBase = new Map<number, readonly ModuleWithSourceVersion[]>()
  return draftOrThrowAllQuestions(given, async choices => {
    const { hints, ...place } = chooseReleaseAncestry(log, status, choices)
    if (listExplicitBaseVersions(choices).length === 0)
      assertNoUnansweredQuestions(listAuthorQuestionsAboutBaseVersion(log, place, status).slice(0, 1))
    const newestVersions = findNewestCodeVersions(place, context)
    const base = selectSettingsBase(log, newestVersions)
    const code = codeByBase.get(base) ?? (await buildSources(sources, base, place, context))
    codeByBase.set(base, code)
    const modules = withImpliedSourceVersions(code, place, choices, context)
    const bases = [...listReleaseParents(place), ...newestVersions]
    const decided = [...(choices.reads ?? []), ...named]
    // `bases` may contain superseded releases. With a plain `--from <version>`, the author states that the code is not based on those, so
    // leave `builtOn` at its default in that case.
    const basis = { reads: decided, ...(listExplicitBaseVersions(choices).length === 0 && { builtOn: bases }) }
    const isOfVolume = ([name]: readonly string[]) =>
      name === 'data' || code.some(each => each.builtProgram?.program.volumes?.[name ?? ''])
    const had = Object.fromEntries(Object.entries(choices.had ?? {}).filter(each => !isOfVolume(each)))
    const draft = await draftUpgrade({ ...choices, ...context, ...basis, had, modules, place, base })
    assertNoTransformOutsideStableChannel(draft.log)
    await assertClientsCanTellContractsApart(draft, context)
    await assertConvertersAreReplaced(draft, context)
    await assertNoDroppedOptions(draft, context.published)
    const transformQuestions = findSkippedOrRepeatedTransforms(draft.log, bases, decided).map(
      ({ sourceVersion, cause }) => ({
        text: `${cause} Which module upgrades from version ${sourceVersion}? If your code reads that data as it is, write --reads ${sourceVersion} instead.`,
        answer: { from: [{ version: sourceVersion, entry: '<module>' }] }
      })
    )
    const questions = [
      ...transformQuestions,
      ...listAuthorQuestionsAboutRetiringVersions(draft.log, listLiveServiceMembers(status), choices),
      ...listVolumeQuestions(draft, choices),
      ...listAuthorQuestionsAboutMigrationSteps(draft.log, choices, code[0]?.builtProgram?.shipped)
    ]
    const redirects = await explainRedirects(draft, context.published)
    return runFinalDraftChecks(
      { ...draft, hints: [...hints, ...draft.hints, ...redirects] },
      questions,
      choices,
      status
    )
  })
}

/**
 * Runs the final checks that apply to both a release and a promotion, and adds the resulting hints to the draft.
 * @throws UnansweredQuestionsError if the author must still answer a question
 */
export function runFinalDraftChecks(
  draft: ReleaseDraft,
  own: readonly QuestionForAuthor[],
  choices: SourceVersionOptions,
  status: PeerStatus
): ReleaseDraft {
  // Ask first whether the release supersedes a bad version, because that answer changes all other questions.
  assertNoUnansweredQuestions(listAuthorQuestionsAboutBadVersions(draft.log, status))
  const { questions, hints } = checkUpgradePaths(draft.log, status, choices)
  assertNoUnansweredQuestions([...questions, ...own])
  const warnings = listProgramPairs(draft).flatMap(each => listProgramChangeWarnings(...each))
  const all = [...draft.hints, ...warnings, ...hints, ...warnOfBlockedPeers(draft, status)]
  return { ...draft, hints: [...new Set(all)] }
}

/** Returns the old and the new program of each class upgrade in a draft. */
function listProgramPairs({ log, descriptor }: ReleaseDraft): Array<readonly [Program, Program]> {
  return descriptor.classes.flatMap(each => {
    const before = classesAtVersion(log, sourceVersionOf(each, descriptor.version)).get(each.oldClass ?? '')?.program
    return before && each.program ? [[before, each.program] as const] : []
  })
}

/**
 * Asks the author to confirm if a release drops one volume and adds another. If the author has renamed the volume by accident, the service
 * would start with an empty volume, and the upgrade would still pass all checks and be committed.
 */
function listVolumeQuestions(draft: ReleaseDraft, { had = {} }: SourceVersionOptions): QuestionForAuthor[] {
  const questions = listProgramPairs(draft).flatMap(([before, after]) => {
    const { dropped, empty } = compareVolumes(before, after)
    const open = empty.filter(name => had[name] !== 'none')
    if (dropped.length === 0 || open.length === 0) return listSubpathQuestions(before, after, had)
    const same =
      after.image && after.name
        ? `make it a named volume with \`name: ${dropped[0]}\` in the compose file`
        : 'keep its old name'
    return {
      text: `This release drops the volume ${dropped.join(', ')}, and adds ${open.join(', ')}. Are these different, so that the new volume starts EMPTY? If it is the same volume, ${same}.`,
      answer: { had: Object.fromEntries(open.map(name => [name, 'none'])) }
    }
  })
  return [...new Map(questions.map(each => [each.text, each])).values()]
}

/**
 * Asks the author for confirmation if a mount changes to or from a subfolder of a volume. After such a change, the service no longer sees
 * its earlier files, even though all volumes still exist.
 */
function listSubpathQuestions(
  before: Program,
  after: Program,
  had: NonNullable<SourceVersionOptions['had']>
): QuestionForAuthor[] {
  return listProgramProcesses(after).flatMap(({ name, isMain, image }) => {
    const earlier = listProgramProcesses(before).find(each => (before.name === undefined ? isMain : each.name === name))
    return Object.entries(image?.mounts ?? {}).flatMap(([path, mount]) => {
      const old = earlier?.image?.mounts?.[path]
      if (old?.volume === undefined || mount.volume === undefined || had[mount.volume] === 'none') return []
      const [from, to] = [old, mount].map(each => [each.volume, each.subpath ?? []].flat().join('/'))
      if (from === to || (old.subpath ?? mount.subpath) === undefined) return []
      return {
        text: `This release mounts ${to} instead of ${from} at ${name}:${path}, but peers move no files. Can the service do without the files in ${from}? If not, keep the old source.`,
        answer: { had: { [mount.volume]: 'none' } }
      }
    })
  })
}

/**
 * Builds the code that the author has named on the command line. A program folder or a container image has no module of its own, so it
 * inherits the module and the settings of version `base`.
 */
async function buildSources(
  sources: readonly ReleaseSource[],
  base: number,
  { mainBase }: ReleaseAncestry,
  context: PlannerContext
): Promise<ModuleWithSourceVersion[]> {
  const modules: ModuleWithSourceVersion[] = []
  for (const { entry, from, ...source } of sources) {
    if ('readModule' in source) {
      modules.push({ ...(await source.readModule()), from })
      continue
    }
    const sourceVersion = from ?? (sources.some(each => each.from === mainBase) ? base : mainBase)
    const inherited = await loadInheritedProgram(context, base, sourceVersion, entry)
    const builtProgram = await source.readProgram(inherited.builtProgram?.program)
    modules.push({ ...inherited, builtProgram, source: entry, hints: builtProgram.hints, from })
  }
  return modules
}

/**
 * Adds more versions from which the modules without `--from` can upgrade. It adds the versions in `--reads`, and each version of another
 * channel whose state the new code can use.
 */
function withImpliedSourceVersions(
  code: readonly ModuleWithSourceVersion[],
  place: ReleaseAncestry,
  { from = [], reads = [] }: SourceVersionOptions,
  { log, status }: PlannerContext
): ModuleWithSourceVersion[] {
  const parents = listReleaseParents(place)
  const main = code.filter(each => each.from === undefined)
  const sourceVersions = [
    ...new Set([...parents.slice(1), ...inferExtraVersionsToUpgradeFrom(log, place, status), ...reads])
  ].filter(sourceVersion => !from.some(each => each.version === sourceVersion && each.entry === 'none'))
  return [
    ...code,
    ...main.flatMap(module =>
      sourceVersions.map(sourceVersion => ({ ...module, from: sourceVersion, isImplied: true }))
    )
  ]
}

/**
 * Returns the versions on whose code the new release is based. For each channel, this is the newest version that was not reverted. The
 * versions that the release includes from other channels are added.
 */
function findNewestCodeVersions(
  { channels, mainBase, includes }: ReleaseAncestry,
  { log, status }: PlannerContext
): readonly number[] {
  const newest = Object.entries(channels ?? { [stableChannel]: mainBase }).map(([channel, base]) => {
    if (newestVersionInChannel(log, channel) === undefined) return base
    return (
      log.findLast(
        ({ version }) =>
          isVersionInChannel(log, version, channel) && !findInstarUpdate(log, version) && !isReverted(status, version)
      )?.version ?? 1
    )
  })
  return [...new Set([...newest, ...includes])]
}

/**
 * If a release merges several channels, selects the version from which a program inherits its settings. Prefers a version whose settings
 * have changed since the channels diverged. Otherwise takes the newest version.
 */
function selectSettingsBase(log: VersionLog, newestVersions: readonly number[]): number {
  const shared =
    listVersionsWithAncestors(log, newestVersions).findLast(version =>
      newestVersions.every(each => listVersionsWithAncestors(log, [each]).includes(version))
    ) ?? 1
  const settingsAt = (version: number) =>
    [...classesAtVersion(log, version).values()].map(each => [each.contract, flattenProgramSettings(each)])
  const changed = newestVersions.filter(each => !isSameJson(settingsAt(each), settingsAt(shared)))
  return Math.max(...(changed.length === 0 ? newestVersions : changed))
}

/**
 * Returns the module and the settings that a program folder inherits from version `base`. Throws if `sourceVersion`, from which the peers
 * upgrade, has a different contract than `base`. Changing the contract needs upgrade code, which a folder does not contain.
 */
async function loadInheritedProgram(
  { log, published }: PlannerContext,
  base: number,
  sourceVersion: number,
  folder: string
): Promise<BuiltClass> {
  const [first, ...others] = [...classesAtVersion(log, base).values()].filter(each => each.program !== undefined)
  if (first === undefined || others.length > 0)
    throw createBadInputError(
      `${folder} is not a module, but the network has ${first === undefined ? 'no program' : 'several programs'}: name a module instead.`
    )
  if (classesAtVersion(log, sourceVersion).get(first.newClass)?.contract !== first.contract)
    throw createBadInputError(
      `${folder} would get the contract of version ${base}, but version ${sourceVersion} has another one. Release the module with the upgrade again, or first take version ${base} back with instar revert.`
    )
  return published.at(first.newClass, base)
}

/**
 * Returns warnings about the live peers that cannot install the release. These peers are stuck at an earlier version that has failed there
 * and cannot be skipped.
 */
function warnOfBlockedPeers({ log, descriptor }: ReleaseDraft, status: PeerStatus): string[] {
  return channelsOf(descriptor)
    .flatMap(channel => listBadVersions(log, status, channel))
    .flatMap(({ version, channel }) => {
      const peers = listLiveServiceMembers(status)
        .filter(
          each =>
            channelOf(each) === channel &&
            each.floor < version &&
            describeFailedOrInconclusiveResult(each, version) !== undefined
        )
        .filter(
          each =>
            describeVersionFailureAtPeer(each, version) === undefined || !canPeerSkipVersion(log, status, each, version)
        )
      const names = peers.slice(0, 3).map(each => shortenPeerId(each.peer))
      return peers.length === 0
        ? []
        : `Version ${version} has not passed at ${formatCount(peers.length, 'peer')} (${names.join(', ')}), and this release waits behind it there. To let those peers skip it, add --supersedes ${version}.`
    })
}
