// A peer must never run the same upgrade twice, because its transform would convert the data twice. Authors do release an upgrade's module
// again: to repair its class, or by mistake. Peers that have run the upgrade then get the module as a patch.
//
// If an upgrade changes the contract, the contract of a version shows whether the upgrade has run there. A migration keeps its contract.
// If it changes the types of collections, those show it. Otherwise the only evidence is the name of its file, the code of its transform, and its old sources. None is proof: an author can edit a file in place, and a
// transform can call a function that has changed. So the author decides, unless the evidence is complete.

import type { ContractSummary, ModuleMetadata } from '@instar/bundler'
import { compareCollections, findCollectionMismatch } from '@instar/bundler/collections'
import { compareContracts } from '@instar/bundler/contracts'
import {
  classAtVersion,
  classesAtVersion,
  findClassLineage,
  findClassUpgrade,
  findContractIdAtVersion,
  findStateLayoutVersion,
  listUpgradePathToVersion,
  shortenCommit,
  sourceVersionOf,
  splitReleaseNotes,
  versionEntryOf,
  type ClassUpgrade,
  type Descriptor,
  type VersionLog
} from '@instar/formats'
import { listServiceMembers } from '../roll-out/roll-out.js'
import { findLowestServedVersion } from './affected-callers.js'
import {
  createBadInputError,
  maybeLoadPublishedClass,
  type BuiltClass,
  type PlannerContext,
  type SourceVersionOptions
} from './inputs.js'
import { findPublishedContractHash } from './link-contracts.js'
import { UnansweredQuestionsError } from './questions.js'
import { listReleaseParents, type ReleaseAncestry } from './release-position.js'
import { hasExplicitSourceVersion, type ModuleWithSourceVersion } from './superseding.js'

type Context = PlannerContext & Pick<SourceVersionOptions, 'reads'> & { readonly place: ReleaseAncestry }

/** A published upgrade with a transform, compared with a module. */
interface EarlierConversion {
  readonly version: number
  readonly hasSameName: boolean
  readonly hasSameCode: boolean
  /** True if the module was drafted for the sources of an older version, whose data this upgrade has converted since. */
  readonly isNewerThanSources: boolean
  /** True if the version on which the release builds has not run this upgrade, for example because the release supersedes it. */
  readonly isAhead: boolean
}

/**
 * Lets the repair of an upgrade also reach the peers that have run that upgrade. Returns a copy of each such module for each superseded
 * version, where {@link hasRunUpgrade} turns it into a patch. If there is no copy and a peer needs one, a later check asks the author.
 */
export async function copyRepairsForSupersededVersions(
  modules: readonly ModuleWithSourceVersion[],
  context: Context
): Promise<ModuleWithSourceVersion[]> {
  const copies: ModuleWithSourceVersion[] = []
  for (const module of modules.filter(each => each.from === undefined && each.facts.kind === 'upgrade'))
    for (const version of context.place.supersedes)
      if (await canRepairInPlace(module, version, context)) copies.push({ ...module, from: version, isImplied: true })
  return copies
}

/** Whether the class of an upgrade can use the state of a superseded version as it is, because that version is the result of this upgrade. */
async function canRepairInPlace(module: BuiltClass, version: number, context: Context): Promise<boolean> {
  const { log, place, status } = context
  const { facts, built, builtProgram } = module
  const converted = findStateLayoutVersion(log, facts.newClass, version)
  // A program may convert its files whenever it starts, so only its author knows what it can read.
  if (builtProgram !== undefined || converted === undefined || !place.supersedes.includes(converted)) return false
  const upgrade = classesAtVersion(log, converted).get(facts.newClass) as ClassUpgrade
  const layoutAt = (at: number) => findStateLayoutVersion(log, facts.oldClass ?? '', at)
  if (layoutAt(sourceVersionOf(upgrade, converted)) !== layoutAt(place.mainBase)) return false
  const [code, running] = await Promise.all(
    [converted, version].map(at => maybeLoadPublishedClass(context, facts.newClass, at))
  )
  if (running === undefined || !hasSameContract(running.facts.contract, facts.contract)) return false
  const hasSameCode = code !== undefined && code.facts.transformHash === facts.transformHash
  if (hasSameContract(facts.oldContract, facts.contract)) return hasSameCode && upgrade.entry === built.entry
  // If the conversion has changed, a peer on trial had better roll back and convert its data again. So only a commit justifies the patch.
  // The transform must also be derived, because only then do the types fix the layout of the state.
  const isCommitted = listServiceMembers(status).some(each => each.running === version && each.floor >= converted)
  return hasSameCode || (isCommitted && facts.stored !== undefined)
}

/**
 * Whether the peers at `sourceVersion` have already run the upgrade of a module.
 * @throws InstarError BadInput if that version has neither of the module's contracts, or if the author must decide
 */
export async function hasRunUpgrade(
  module: ModuleWithSourceVersion,
  sourceVersion: number,
  context: Context
): Promise<boolean> {
  const { facts } = module
  const { oldContract, contract } = facts
  const classes = classesAtVersion(context.log, sourceVersion)
  const name = [oldContract?.name, contract.name].find(each => classes.has(each ?? ''))
  if (oldContract === undefined || name === undefined) return false
  const running = await maybeLoadPublishedClass(context, name, sourceVersion)
  const difference = running && compareContracts(running.facts.contract, oldContract).difference
  const current = classes.get(name)?.contract
  const listMigrations = () => listEarlierConversions(module, [current, current], sourceVersion, context)
  if (hasSameContract(oldContract, contract)) {
    if (difference === undefined)
      return (
        facts.transform !== 'none' &&
        (hasConvertedCollections(facts, running?.facts) ||
          hasRunMigration(module, await listMigrations(), sourceVersion, context))
      )
  } else if (running === undefined) return current === (await findPublishedContractHash(contract, context))
  else if (hasSameContract(running.facts.contract, contract)) return true
  if (difference !== undefined) await assertMayClaimContract(module, difference, sourceVersion, context)
  if (facts.transform === 'none' || module.builtProgram !== undefined) return false
  // The author may have changed the contract in the module of a migration, and left its transform there.
  const similar = findSimilarConversion(module, await listMigrations())
  if (similar === undefined) return false
  throw createBadInputError(
    `${describeRepeat(module, similar)} Remove that conversion. ${suggestFurtherConversion(module, similar, sourceVersion)}`
  )
}

/** Whether a migration changes the types of collections, and the published class already has the new types. */
function hasConvertedCollections(migration: ModuleMetadata, published: ModuleMetadata | undefined): boolean {
  return (
    published !== undefined &&
    compareCollections(migration.oldCollections, migration.collections).difference !== undefined &&
    findCollectionMismatch(published.collections, migration.collections) === undefined
  )
}

/**
 * Refuses an upgrade whose old contract differs from that of its source version, unless the author has named that version with `--from`.
 * @throws InstarError BadInput
 */
async function assertMayClaimContract(
  module: ModuleWithSourceVersion,
  difference: string,
  sourceVersion: number,
  context: Context
): Promise<void> {
  const { facts, source } = module
  const mismatch = `${source} does not start from the contract of version ${sourceVersion}: ${difference}.`
  if (!hasExplicitSourceVersion(module))
    throw createBadInputError(
      `${mismatch} Correct its \`from\`, write a new upgrade with instar upgrade draft, or add --from ${sourceVersion}=<module> with an upgrade from version ${sourceVersion}.`
    )
  const from = await findPublishedContractHash(facts.oldContract ?? facts.contract, context)
  const to = await findPublishedContractHash(facts.contract, context)
  const [earlier] = await listEarlierConversions(module, [from, to], sourceVersion, context)
  if (earlier !== undefined)
    throw createBadInputError(
      `${mismatch} Version ${earlier.version} has already run this upgrade: write a new one with instar upgrade draft.`
    )
}

/** Like {@link hasRunUpgrade}, for an upgrade with a transform whose two contracts are equal. */
function hasRunMigration(
  module: ModuleWithSourceVersion,
  earlier: readonly EarlierConversion[],
  sourceVersion: number,
  { reads = [], place }: Context
): boolean {
  const { facts, source } = module
  if (earlier.some(each => each.hasSameName && each.hasSameCode && each.isAhead)) return true
  const isExplicit = hasExplicitSourceVersion(module)
  const similar = findSimilarConversion(module, earlier)
  if (!isExplicit && reads.includes(sourceVersion)) {
    if (similar !== undefined || earlier.some(each => each.isAhead)) return true
    if (!facts.compatible || listReleaseParents(place).includes(sourceVersion)) return false
    throw createBadInputError(
      `${source} has a transform, and --reads does not say whether it runs on the data of version ${sourceVersion}: write --from ${sourceVersion}=<module> instead.`
    )
  }
  if (similar === undefined) return false
  const repeat = describeRepeat(module, similar)
  if (isExplicit)
    throw createBadInputError(
      `${repeat} To install only its class, release it without --from, and add --reads ${sourceVersion}.`
    )
  const text = `${repeat} Should peers at version ${sourceVersion} install only its class, and keep their data as it is? ${suggestFurtherConversion(module, similar, sourceVersion)}`
  throw new UnansweredQuestionsError([{ text, answer: { reads: [sourceVersion] } }])
}

/**
 * Returns the conversion that a module seems to repeat. With `--from`, the author denies that, so the evidence must be stronger. Equal code
 * alone is not enough then, because one function can create the transforms of several migrations.
 */
function findSimilarConversion(
  module: ModuleWithSourceVersion,
  earlier: readonly EarlierConversion[]
): EarlierConversion | undefined {
  return earlier.find(({ hasSameCode, hasSameName, isNewerThanSources }) =>
    hasExplicitSourceVersion(module) ? hasSameCode && hasSameName : hasSameCode || hasSameName || isNewerThanSources
  )
}

function describeRepeat({ source }: BuiltClass, { version, hasSameCode, hasSameName }: EarlierConversion): string {
  const evidence = hasSameCode
    ? 'has the transform of'
    : hasSameName
      ? 'has the file name of'
      : 'starts from the sources before'
  return `${source} ${evidence} the upgrade to version ${version}, and would convert the data a second time.`
}

function suggestFurtherConversion({ source }: BuiltClass, { hasSameCode }: EarlierConversion, version: number): string {
  return hasSameCode
    ? `A further conversion needs another file name, and --from ${version}=<module>.`
    : `If it is a further conversion, write --from ${version}=${source} instead.`
}

/** Lists the transforms between the contracts with these two hashes that peers at `sourceVersion` may have run, newest first. */
async function listEarlierConversions(
  module: BuiltClass,
  [from, to]: readonly [string | undefined, string | undefined],
  sourceVersion: number,
  context: Context
): Promise<EarlierConversion[]> {
  const { log, place } = context
  const { built } = module
  const { newClass, transformHash } = module.facts
  const converts = (upgrade: ClassUpgrade, version: number): boolean =>
    upgrade.transform !== 'none' &&
    classesAtVersion(log, sourceVersionOf(upgrade, version)).get(upgrade.oldClass ?? '')?.contract === from
  const settled = listVersionsThatShapedData(log, place.mainBase)
  const found: EarlierConversion[] = []
  for (const version of listVersionsThatShapedData(log, sourceVersion))
    for (const upgrade of versionEntryOf(log, version).descriptor.classes.filter(each => each.contract === to)) {
      const [hasConverted, hasSameName] = [converts(upgrade, version), upgrade.entry === built.entry]
      // A patch counts too if its module is an upgrade that had already run. Loading a module is slow, so only likely patches are loaded.
      const isLikelyPatch = upgrade.transform === 'none' && (hasSameName || version === sourceVersion)
      if (!hasConverted && !isLikelyPatch) continue
      const published = (await maybeLoadPublishedClass(context, newClass, version, upgrade))?.facts.transformHash
      if (!hasConverted && published === undefined) continue
      found.push({
        version,
        hasSameName,
        hasSameCode: upgrade.bundle === built.bundle || (published !== undefined && published === transformHash),
        isNewerThanSources: hasConverted && version > findVersionOfOldSources(module, log),
        isAhead: hasConverted && !settled.includes(version)
      })
    }
  return found
}

/** Lists the versions on the way to `last`, newest first. It includes the superseded versions whose data a repair has taken over. */
function listVersionsThatShapedData(log: VersionLog, last: number): number[] {
  const found = new Set<number>()
  function visit(end: number): void {
    for (const version of listUpgradePathToVersion(log, { since: 1, className: '' }, end)) {
      if (found.has(version)) continue
      found.add(version)
      for (const each of versionEntryOf(log, version).descriptor.classes) visit(sourceVersionOf(each, version))
    }
  }
  visit(last)
  return [...found].sort((a, b) => b - a)
}

/** Returns the newest version whose commit a module imports as its old sources, or `Infinity` if that is unknown. */
function findVersionOfOldSources({ oldSources = [] }: BuiltClass, log: VersionLog): number {
  const versions = oldSources.map(
    folder =>
      log.findLast(({ descriptor }) => {
        const { source } = splitReleaseNotes(descriptor.notes)
        return source !== undefined && folder.endsWith(shortenCommit(source.commit))
      })?.version ?? Infinity
  )
  return versions.length === 0 ? Infinity : Math.max(...versions)
}

/**
 * Refuses a repair that corrects the data of some peers with a migration, but leaves them the wrong converters for old callers.
 * @throws InstarError BadInput
 */
export async function assertConvertersAreReplaced(
  { descriptor, log, modules }: { descriptor: Descriptor; log: VersionLog; modules: readonly BuiltClass[] },
  context: PlannerContext
): Promise<void> {
  for (const [i, upgrade] of descriptor.classes.entries()) {
    const { newClass, compatible, transform, simulations = [] } = upgrade
    if (!compatible || transform === 'none') continue
    const repair = modules.find(({ facts }) => facts.newClass === newClass && facts.past !== undefined)
    const lineage = findClassLineage(log, newClass)
    if (repair === undefined || lineage === undefined || repair === modules[i]) continue
    const from = sourceVersionOf(upgrade, descriptor.version)
    const { revision } = classAtVersion(log, lineage, from)
    // Converters can replace only those of the same model, between the same two contracts. Otherwise the refusal would have no remedy.
    const [replaced, repairing] = [
      findClassUpgrade(log, lineage, revision),
      descriptor.classes[modules.indexOf(repair)]
    ]
    const oldContractOf = (each: ClassUpgrade, version: number) =>
      findContractIdAtVersion(log, lineage, sourceVersionOf(each, version))
    if (replaced === undefined || repairing === undefined || replaced.past !== repair.facts.past) continue
    if (oldContractOf(replaced, revision) !== oldContractOf(repairing, descriptor.version)) continue
    const isServed = findLowestServedVersion(log, newClass, listServiceMembers(context.status)) < revision
    if (!descriptor.supersedes.includes(revision) || !isServed || simulations.some(each => each.version === revision))
      continue
    const before = await maybeLoadPublishedClass(context, newClass, revision)
    if (repair.facts.transformHash === before?.facts.transformHash || repair.facts.stored === undefined) continue
    throw createBadInputError(
      `Peers at version ${from} would keep the converters of version ${revision} for old callers, although ${repair.source} corrects them. In ${modules[i]?.source}, import that upgrade, and give the class the option simulations: [upgrade].`
    )
  }
}

/** Returns the plan's sentence for the peers that get an upgrade's module as a patch. */
export async function describeUpgradeAsPatch(
  { facts, source }: BuiltClass,
  sourceVersion: number,
  context: PlannerContext
): Promise<string> {
  const patch = `Peers at version ${sourceVersion} have already run this upgrade, so they get ${source} as a patch.`
  if (facts.transform === 'none') return patch
  const converted = findStateLayoutVersion(context.log, facts.newClass, sourceVersion) ?? sourceVersion
  const hashes = await Promise.all(
    versionEntryOf(context.log, converted)
      .descriptor.classes.filter(each => each.newClass === facts.newClass)
      .map(async each => (await maybeLoadPublishedClass(context, facts.newClass, converted, each))?.facts.transformHash)
  )
  const remedy = `add --from ${sourceVersion}=<module> with a transform that corrects it`
  return facts.transformHash === undefined || hashes.some(each => each === undefined || each === facts.transformHash)
    ? `${patch} Their data stays as it is. If the conversion was wrong, ${remedy}.`
    : `${patch} The conversion has changed, but their committed data stays as it is. To change that data, ${remedy}.`
}

function hasSameContract(a: ContractSummary | undefined, b: ContractSummary): boolean {
  return a !== undefined && compareContracts(a, b).difference === undefined
}
