import type { BuiltBundle, ProgramFiles } from '@instar/bundler'
import { compareContracts } from '@instar/bundler/contracts'
import {
  addNarrowingsToNotes,
  appendVersion,
  buildPastSimulationChain,
  channelOf,
  channelsOf,
  classesAtVersion,
  defaultModuleBundleId,
  defaultRuntimeRequirement,
  findClassLineage,
  findClassUpgrade,
  findInstarUpdate,
  isMigrationStepFileName,
  isSameJson,
  joinReleaseNotes,
  listBaselineMigrationSteps,
  listRequiredMigrationSteps,
  listUnappliedMigrationSteps,
  lowestServableVersion,
  migrationStepsAtVersion,
  omitUndefined,
  previousVersionOnUpgradePath,
  requiredSoakMs,
  serviceTraitsOf,
  shortenCommit,
  stableChannel,
  toIsoExpiry,
  validateChannels,
  versionEntryOf,
  withMinimumInstarVersion,
  type ClassLineage,
  type ClassUpgrade,
  type Descriptor,
  type MigrationSteps,
  type VersionLog
} from '@instar/formats'
import { assertCalledContractsAreServed, findLowestServedVersion } from './affected-callers.js'
import {
  assertUsesOnlySupportedFeatures,
  deriveChangeFromPlainClass,
  deriveChangeFromUpgradeModule,
  mergeHealthPolicy,
  type ClassChange
} from './class-change.js'
import { assertCollectionsAreExplained } from './collections.js'
import { hashContract, lookUpContractHashes, resolveCalledContracts } from './link-contracts.js'
import { reviewValidators, toNarrowingTest } from './narrowings.js'
import { copyRepairsForSupersededVersions, describeUpgradeAsPatch, hasRunUpgrade } from './repeated-upgrades.js'
import {
  assertNoOldCodeOnNewerState,
  assignSourceVersions,
  type BuiltClassUpgrade,
  hasExplicitSourceVersion,
  listVersionsWithMissingClassUpgrades,
  type ModuleWithSourceVersion
} from './superseding.js'
import { listReleaseParents } from './release-position.js'
import { isLocalPeerMemberWithService, listLiveServiceMembers, listServiceMembers } from '../roll-out/roll-out.js'
import {
  createBadInputError,
  generatedProgramClassName,
  stripUpgradeCode,
  type BuiltClass,
  type PlannerContext,
  type ReleaseSettings
} from './inputs.js'
import { chooseRollbackMode } from './rollback-mode.js'
import { findMergeState } from './source-commits.js'
import { draftMigrationSteps, type DraftMigrationStepsInit } from './steps.js'
import { describePredictedMigrationSteps } from '../roll-out/predictions.js'

// Turns built modules into the descriptor of the next version. Nothing here does I/O, reads a clock or needs a key.

/** All inputs from which {@link draftUpgrade} builds a descriptor. */
export interface DraftUpgradeInit extends ReleaseSettings, PlannerContext, DraftMigrationStepsInit {
  /** Set if the new version is a revert, which only restores earlier code. */
  readonly reverts?: Descriptor['reverts']
  readonly modules: readonly ModuleWithSourceVersion[]
  /** The version from which a class inherits its durability setting. Default: the version from which that class upgrades. */
  readonly base?: number
}

/** The descriptor and the code of the next version, before they are proposed for signing. */
export interface ReleaseDraft {
  readonly descriptor: Descriptor
  /** All versions, with the new one as the last. */
  readonly log: VersionLog
  /** The built code of each class upgrade, in the order of `descriptor.classes`. */
  readonly modules: readonly BuiltClass[]
  readonly bundles: readonly BuiltBundle[]
  readonly programFiles: readonly ProgramFiles[]
  readonly hints: readonly string[]
}

/**
 * Builds the descriptor of the next version.
 * @throws InstarError BadInput if peers could not install it
 */
export async function draftUpgrade(init: DraftUpgradeInit): Promise<ReleaseDraft> {
  const { log, place, status } = init
  const { mainBase, supersedes, channels, includes } = place
  const newest = versionEntryOf(log, log.length)
  const modules = [...init.modules, ...(await copyRepairsForSupersededVersions(init.modules, init))]
  const assigned = await assignSourceVersions(modules, log, place, async (module, sourceVersion) => {
    const derived = await deriveClassChange(module, sourceVersion, init)
    const change = await reviewValidators(module, derived, sourceVersion, init)
    const health = mergeHealthPolicy(module, change, init.health)
    return { ...change, hints: [...module.hints, ...change.hints], ...omitUndefined({ health }) }
  })
  assertSameTargetContract(init.modules)
  const built = dropIncompleteSourceVersions(assigned, init)
  for (const each of built) await assertCollectionsAreExplained(each, init)
  const steps = draftReleaseSteps(built, init)
  const missing = listVersionsWithMissingClassUpgrades(built, log, mainBase, supersedes)
  const narrowed = [...new Set(built.flatMap(each => each.change.narrows ?? []))]
  const draft: Descriptor = {
    format: 1,
    network: newest.descriptor.network,
    version: newest.version + 1,
    previous: newest.chainId,
    title: init.title,
    notes: joinReleaseNotes(addNarrowingsToNotes(init.notes, narrowed), init.git, init.isUnchecked),
    createdAt: new Date(init.nowMs).toISOString(),
    runtime: defaultRuntimeRequirement,
    supersedes: [...supersedes],
    ...omitUndefined({ channels, includes: includes.length === 0 ? undefined : [...includes] }),
    ...omitUndefined({
      withoutUpgradeFrom: missing.length === 0 ? undefined : missing,
      reverts: init.reverts,
      steps: steps.length === 0 ? undefined : steps
    }),
    classes: built.map(each => ({
      ...omitUndefined({ from: each.sourceVersion === log.length ? undefined : each.sourceVersion }),
      ...buildClassUpgrade(each, steps, init),
      contract: chooseContractHash(each.module, built, log)
    }))
  }
  const problem = validateChannels(draft)
  if (problem !== undefined)
    throw createBadInputError(
      `This release is not possible: ${problem}. Keep the contract, or add ${stableChannel} to --channel.`
    )
  const descriptor = withMinimumInstarVersion(await withCalledContracts(draft, built, init))
  const extended = appendVersion(log, descriptor)
  assertCalledContractsAreServed(extended, listServiceMembers(status))
  const code = [...built.map(each => each.module.built), ...init.schedule.bundles]
  const bundles = [...new Map(code.map(each => [each.bundle, each])).values()]
  const files = init.modules.flatMap(each => each.builtProgram?.bundles ?? [])
  const programFiles = [...new Map(files.map(each => [each.bundle, each])).values()]
  const hints = [...collectDraftHints(extended, built, init), ...(await warnOfUnmergedCommits(built, init))]
  return { descriptor, log: extended, modules: built.map(each => each.module), bundles, programFiles, hints }
}

/** Warns if the author's branch lacks the commit of the version that it replaces, because the release would undo that version's changes. */
async function warnOfUnmergedCommits(built: readonly BuiltClassUpgrade[], init: DraftUpgradeInit): Promise<string[]> {
  const { mainBase } = init.place
  const warnings = new Set<string>()
  for (const { sourceVersion, change } of built) {
    if (sourceVersion !== mainBase || change.fields.oldClass === undefined) continue
    const { commit, isMerged } = await findMergeState(init, change.fields.oldClass, mainBase)
    if (commit !== undefined && isMerged === false)
      warnings.add(
        `Your branch lacks the commit of version ${mainBase}, so this release may undo its changes. To keep them, run git merge ${shortenCommit(commit)}.`
      )
  }
  return [...warnings]
}

function collectDraftHints(
  log: VersionLog,
  built: readonly BuiltClassUpgrade[],
  { status, place, schedule }: DraftUpgradeInit
): string[] {
  const { descriptor } = versionEntryOf(log, log.length)
  const { channels, withoutUpgradeFrom = [] } = descriptor
  const lowestServed = listLiveServiceMembers(status)
    .filter(each => channelsOf(descriptor).includes(channelOf(each)))
    .reduce(
      (low, each) => Math.min(low, each.served?.[0] ?? low),
      isLocalPeerMemberWithService(status) ? status.running.version : log.length - 1
    )
  const hints = [
    ...built.flatMap(({ change }) => change.hints),
    ...(channels === undefined ? withoutUpgradeFrom : []).map(
      each =>
        `No live peer runs version ${each}, so the new code gets the state of version ${place.mainBase}, without the changes of version ${each}.`
    ),
    ...descriptor.supersedes
      .filter(each => findInstarUpdate(log, each) !== undefined)
      .map(
        each =>
          `This also supersedes the update of Instar in version ${each}. If peers still need it, release it again.`
      ),
    ...describePredictedMigrationSteps(log, status),
    ...listTwinWarnings(log, lowestServed),
    ...schedule.hints
  ]
  return [...new Set(hints)]
}

/**
 * Removes the upgrades from another channel's version if the release does not upgrade every class that differs at that version. Otherwise
 * peers that come from that version would end up with different code than all other peers.
 * @throws InstarError BadInput if the release must support upgrading from such a version
 */
function dropIncompleteSourceVersions(
  built: readonly BuiltClassUpgrade[],
  { log, place }: DraftUpgradeInit
): readonly BuiltClassUpgrade[] {
  const { mainBase, supersedes } = place
  const others = [...listReleaseParents(place), ...built.map(each => each.sourceVersion)].filter(
    each => each !== mainBase && !supersedes.includes(each)
  )
  const partial = listVersionsWithMissingClassUpgrades(built, log, mainBase, others)
  const chosen = built.filter(each => each.module.from === each.sourceVersion && hasExplicitSourceVersion(each.module))
  const required = [...listReleaseParents(place), ...chosen.map(each => each.sourceVersion)]
  const needed = partial.find(each => required.includes(each))
  if (needed === undefined) return built.filter(each => !partial.includes(each.sourceVersion))
  throw createBadInputError(
    `The versions ${mainBase} and ${needed} differ in a class for which this release has no module: name a module for each class that differs.`
  )
}

type DescriptorSteps = NonNullable<Descriptor['steps']>

/**
 * Returns the migration steps of each program in the release. A program is left out if it has no step files and no step to run.
 */
function draftReleaseSteps(built: readonly BuiltClassUpgrade[], init: DraftUpgradeInit): DescriptorSteps {
  return [...Map.groupBy(built, each => each.change.fields.newClass)].flatMap(([className, upgrades]) => {
    const [files = {}, ...others] = upgrades.map(each => each.module.builtProgram?.steps ?? {})
    if (others.some(each => !isSameJson(each, files)))
      throw createBadInputError(
        `The folders of ${className} in this release have different steps: give all of them the same files.`
      )
    const steps = draftMigrationSteps(files, upgrades.map(each => lineageOf(each, init.log)).find(Boolean), init)
    const hasFiles = [...listRequiredMigrationSteps(steps), ...steps.accepted].some(isMigrationStepFileName)
    return hasFiles || upgrades.some(each => listStepsToRun(each, steps, init.log).length > 0)
      ? { className, ...steps }
      : []
  })
}

function lineageOf({ sourceVersion, change }: BuiltClassUpgrade, log: VersionLog): ClassLineage | undefined {
  return findClassLineage(log, change.fields.oldClass ?? '', sourceVersion)
}

/** Returns the migration steps that a peer may have to run when it upgrades from version `built.sourceVersion`. */
function listStepsToRun(built: BuiltClassUpgrade, steps: MigrationSteps | undefined, log: VersionLog): string[] {
  const lineage = lineageOf(built, log)
  return steps && lineage
    ? listUnappliedMigrationSteps(
        steps,
        listBaselineMigrationSteps(migrationStepsAtVersion(log, lineage, built.sourceVersion))
      )
    : []
}

/**
 * Adds to each class the list of contracts that the class calls. Run this step last, because a class may call a contract that the same
 * release introduces.
 */
async function withCalledContracts(
  draft: Descriptor,
  built: readonly BuiltClassUpgrade[],
  context: PlannerContext
): Promise<Descriptor> {
  const drafted = appendVersion(context.log, draft)
  const hashOf = await lookUpContractHashes(
    draft,
    built.map(each => each.module),
    context
  )
  const classes = draft.classes.map((upgrade, i) => {
    const lowest = findLowestServedVersion(drafted, upgrade.newClass, listServiceMembers(context.status))
    return resolveCalledContracts(drafted, upgrade, (built[i] as BuiltClassUpgrade).module, lowest, hashOf)
  })
  return { ...draft, classes }
}

/** Returns the hash that identifies a module's contract. A published contract keeps its hash, whichever release of Instar has computed it. */
function chooseContractHash(
  { facts, built }: BuiltClass,
  upgrades: readonly BuiltClassUpgrade[],
  log: VersionLog
): string {
  const patched = upgrades
    .filter(({ change: { fields } }) => fields.compatible && fields.newClass === facts.newClass)
    .map(each => classesAtVersion(log, each.sourceVersion).get(facts.newClass))
    // The first module of a program replaces a generated contract, although peers install it as a patch.
    .findLast(each => each?.bundle !== defaultModuleBundleId || built.bundle === defaultModuleBundleId)
  return patched?.contract ?? hashContract(facts.contract)
}

/**
 * Throws if two modules for the same class lead to different contracts. All peers must serve the same contract at the new version,
 * whichever version they come from.
 */
function assertSameTargetContract(modules: readonly ModuleWithSourceVersion[]): void {
  for (const module of modules) {
    const first = modules.find(each => each.facts.newClass === module.facts.newClass) ?? module
    const { ofValidators, ...comparison } = compareContracts(first.facts.contract, module.facts.contract)
    const difference = comparison.difference ?? ofValidators.map(({ path, what }) => `${path} ${what}`)[0]
    if (difference !== undefined)
      throw createBadInputError(
        `${module.source} must lead to the same contract as ${first.source}, but ${difference}.`
      )
  }
}

/** Determines what a module changes for the peers that upgrade from version `sourceVersion`. */
async function deriveClassChange(
  module: ModuleWithSourceVersion,
  sourceVersion: number,
  init: DraftUpgradeInit
): Promise<ClassChange> {
  const { log, published } = init
  const { facts } = module
  const known = classesAtVersion(log, sourceVersion)
  const isNamed = hasExplicitSourceVersion(module) || init.reads?.includes(sourceVersion) === true
  const patch = async (code: ModuleWithSourceVersion): Promise<ClassChange> => {
    const before = {
      ...(await published.at(facts.newClass, sourceVersion)).facts,
      ...(await findMergeState(init, facts.newClass, sourceVersion)),
      version: sourceVersion
    }
    const hasOtherSourceVersions = init.place.supersedes.length + listReleaseParents(init.place).length > 1
    const change = deriveChangeFromPlainClass(code, before, hasOtherSourceVersions && !isNamed, toNarrowingTest(init))
    if (!isNamed) assertNoOldCodeOnNewerState(code, log, sourceVersion)
    return change
  }
  const isFirstContract =
    facts.program !== undefined &&
    known.get(generatedProgramClassName)?.bundle === defaultModuleBundleId &&
    (known.size === 1 || (facts.oldClass ?? facts.newClass) === generatedProgramClassName)
  // A program that was first released as a plain folder has a generated class without routes. When the author later writes the first module
  // for it, that module changes no behaviour. It only names the class and describes the routes that the program already has.
  if (isFirstContract) {
    const compatible = facts.kind === 'class' || facts.compatible
    return deriveChangeFromUpgradeModule(
      { ...module, facts: { ...facts, oldClass: generatedProgramClassName, compatible } },
      known
    )
  }
  if (facts.kind === 'class' && known.has(facts.newClass)) return patch(module)
  if (!(await hasRunUpgrade(module, sourceVersion, init)))
    return deriveChangeFromUpgradeModule(module, known, sourceVersion === log.length ? undefined : sourceVersion)
  const change = await patch(stripUpgradeCode(module))
  return { ...change, hints: [await describeUpgradeAsPatch(module, sourceVersion, init), ...change.hints] }
}

function buildClassUpgrade(built: BuiltClassUpgrade, stated: DescriptorSteps, init: DraftUpgradeInit): ClassUpgrade {
  const { sourceVersion, module, change } = built
  const [{ bundle, entry }, { config, uses, collections }] = [module.built, module.facts]
  const { oldClass, newClass, program } = change.fields
  const before = classesAtVersion(init.log, sourceVersion).get(oldClass ?? newClass)
  const inherited = init.base === undefined ? undefined : classesAtVersion(init.log, init.base).get(newClass)
  // If the running program is replicated, the new release must state `replicated` explicitly. If the author forgot it, a rollback would
  // restore old files at just one member of the cluster.
  if (serviceTraitsOf(before).isReplicated && program !== undefined && program.replicated === undefined)
    throw createBadInputError(
      `The running version of ${newClass} is a replicated program, but the new one does not say so: add \`replicated: true\`, or \`replicated: false\` if it has left its cluster.`
    )
  const ofClass = stated.find(each => each.className === newClass)
  const steps = listStepsToRun(built, ofClass, init.log)
  // A revert passes `back: 'exact'` only as a default. Ignore that default if migration steps must run, because the only way to undo them
  // is to restore a snapshot.
  const rollback = chooseRollbackMode(
    change,
    init.reverts !== undefined && steps.length > 0 ? undefined : init.back,
    steps
  )
  assertUsesOnlySupportedFeatures(module.source, { ...change.fields, ...rollback }, before)
  assertOldTopicsArePublished(built, before)
  const drops = [...new Set([...(change.drops ?? []), ...(init.drops ?? [])])]
  return {
    ...change.fields,
    bundle,
    entry,
    ...omitUndefined({ uses, collections: collections?.hash, topics: module.facts.contract.topics }),
    // Callers rely on the current durability, so keep it unless the author chooses another one.
    durability: init.durability ?? (inherited ?? before)?.durability ?? 'os',
    ...rollback,
    ...(drops.length > 0 && { drops }),
    schedule: {
      strategy: init.schedule.strategy,
      deadline: new Date(init.nowMs + init.deadline).toISOString(),
      deadlineSpreadMs: init.deadlineSpread,
      ...omitUndefined({ beforeLast: init.beforeLast })
    },
    probationMs: init.probation,
    ...omitUndefined({ needs: config === undefined ? init.needs : { ...init.needs, config } }),
    // Make each trial last at least as long as the schedule's minimum duration of a stage (its soak time), because the next stage starts as
    // soon as the trials of the current stage end.
    stableMs: Math.max(init.stable, requiredSoakMs(init.schedule.strategy)),
    ...omitUndefined({ health: change.health }),
    retirement: {
      quietMs: init.retireAfter,
      ...omitUndefined({ notAfter: toIsoExpiry(init.nowMs + (init.retireBy ?? Infinity)) })
    }
  }
}

/** Without a published topic, the old nodes cannot ask their peers for conversions, and the new nodes would send no envelope. */
function assertOldTopicsArePublished(
  { module, change, sourceVersion }: BuiltClassUpgrade,
  before: ClassUpgrade | undefined
): void {
  const published = new Set(before?.topics?.map(each => each.name))
  const topic = module.facts.oldContract?.topics?.find(each => !published.has(each.name))?.name
  if (topic !== undefined && !change.fields.compatible)
    throw createBadInputError(
      `${module.source} converts the topic ${topic}, which version ${sourceVersion} does not declare: first release the old program with a module that declares it.`
    )
}

/**
 * Returns warnings about unexpected effects of the new release on earlier twins.
 *
 * @param log all versions, with the new upgrade as the last one
 * @param lowestServed the lowest version that a live peer serves
 */
export function listTwinWarnings(log: VersionLog, lowestServed: number): string[] {
  return [...warnOfSupersededTwins(log), ...warnOfRetiredTwins(log, lowestServed)]
}

/**
 * Warns if the release supersedes a twin upgrade. Data is then lost at peers that already serve the twin's version but have not upgraded to
 * it, because they delete that version's state.
 */
function warnOfSupersededTwins(log: VersionLog): string[] {
  return (log.at(-1)?.descriptor.supersedes ?? [])
    .filter(version => versionEntryOf(log, version).descriptor.classes.some(({ future }) => future === 'twin'))
    .map(
      version =>
        `Version ${version} is a twin. Peers that serve it, but have not upgraded to it, will lose the data that only this version can store.`
    )
}

/**
 * Warns if the release forces peers to stop serving an old version through a twin. This happens if the new upgrade has a transform but
 * keeps the contract.
 */
function warnOfRetiredTwins(log: VersionLog, lowestServed: number): string[] {
  const version = log.length
  return [...classesAtVersion(log, version).keys()].flatMap(className => {
    const lineage = findClassLineage(log, className)
    if (lineage === undefined || findClassUpgrade(log, lineage, version)?.compatible !== true) return []
    const { found } = buildPastSimulationChain(
      log,
      lineage,
      previousVersionOnUpgradePath(log, lineage, version),
      lowestServed
    )
    const twin = found.find(({ upgrade }) => upgrade.past === 'twin')?.version
    if (twin === undefined || lowestServableVersion(log, lineage, version) < twin) return []
    return `Peers still serve version ${previousVersionOnUpgradePath(log, lineage, twin)} of ${className} with a twin. This transform retires that version, so upgrade its callers first. Otherwise they get Retired, and their queued calls are dropped.`
  })
}
