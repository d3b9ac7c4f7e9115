import type { BuiltBundle, ProgramFiles } from '@instar/bundler'
import { compareContracts } from '@instar/bundler/contracts'
import {
  appendVersion,
  builtRuntime,
  channelOf,
  channelsOf,
  classesAt,
  defined,
  entryOf,
  findLineage,
  flawOfChannels,
  isSameJson,
  isStepFile,
  leastRecord,
  lowestServable,
  missingSteps,
  neededSteps,
  pastChain,
  routelessBundleId,
  soakMsOf,
  stableChannel,
  stepsAt,
  toIsoEnd,
  traitsOf,
  unlessCode,
  updateAt,
  upgradeAt,
  versionBefore,
  withRuntime,
  type ClassUpgrade,
  type Descriptor,
  type Lineage,
  type Steps,
  type VersionLog
} from '@instar/core'
import { assertCallsServed, lowestServedOf } from './affected-callers.js'
import { assertStillSupported, changeOf, healthOf, patchOf, type ClassChange } from './class-change.js'
import { assertNotRepeated, contractHash, linkContracts } from './link-contracts.js'
import {
  assertNotOlderCode,
  assignSourceVersions,
  versionsWithoutUpgrade,
  type BuiltUpgrade,
  type ModuleFrom,
  isChosen
} from './superseding.js'
import { parentsOfPlace } from './place-on-path.js'
import { admittedPeersOf, livePeersOf, runsService } from '../roll-out/roll-out.js'
import { badInput, routelessClass, withoutUpgrade, type Knowledge, type ReleaseTerms } from './inputs.js'
import { rollbackModeOf } from './rollback-mode.js'
import { draftSteps, type StepSources } from './steps.js'
import { stepHints } from '../roll-out/predictions.js'

// Turns built modules into the descriptor of the next version. Nothing here does I/O, reads a clock or needs a key.

/** All inputs from which {@link draftUpgrade} builds a descriptor. */
export interface UpgradeInit extends ReleaseTerms, Knowledge, StepSources {
  /** Set if the new version is a revert, which only restores earlier code. */
  readonly reverts?: Descriptor['reverts']
  readonly modules: readonly ModuleFrom[]
  /** The version from which a class inherits its durability. Default: each source version. */
  readonly base?: number
}

/** The descriptor and the code of the next version, before they are proposed for signing. */
export interface Draft {
  readonly descriptor: Descriptor
  /** All versions, with the new one as the last. */
  readonly log: VersionLog
  readonly bundles: readonly BuiltBundle[]
  readonly programFiles: readonly ProgramFiles[]
  readonly hints: readonly string[]
}

/**
 * Builds the descriptor of the next version.
 * @throws InstarError BadInput if peers could not install it
 */
export async function draftUpgrade(init: UpgradeInit): Promise<Draft> {
  const { log, place, status } = init
  const { mainBase, supersedes, channels, includes } = place
  const newest = entryOf(log, log.length)
  const assigned = await assignSourceVersions(init.modules, log, place, async (module, sourceVersion) => {
    const change = await changeAt(module, sourceVersion, init)
    const health = healthOf(module, change, init.health)
    return { ...change, hints: [...module.hints, ...change.hints], ...defined({ health }) }
  })
  assertOneContract(init.modules)
  const built = withWholeUpgrades(assigned, init)
  const steps = stepsOfRelease(built, init)
  const missing = versionsWithoutUpgrade(built, log, mainBase, supersedes)
  const draft: Descriptor = {
    format: 1,
    network: newest.descriptor.network,
    version: newest.version + 1,
    previous: newest.chainId,
    title: init.title,
    notes: init.notes,
    createdAt: new Date(init.nowMs).toISOString(),
    runtime: builtRuntime,
    supersedes: [...supersedes],
    ...defined({ channels, includes: includes.length === 0 ? undefined : [...includes] }),
    ...defined({
      withoutUpgradeFrom: missing.length === 0 ? undefined : missing,
      reverts: init.reverts,
      steps: steps.length === 0 ? undefined : steps
    }),
    classes: built.map(each => ({
      ...defined({ from: each.sourceVersion === log.length ? undefined : each.sourceVersion }),
      ...classUpgradeOf(each, steps, init)
    }))
  }
  const flaw = flawOfChannels(draft)
  if (flaw !== undefined)
    throw badInput(`This release is not possible: ${flaw}. Keep the contract, or add ${stableChannel} to --channel.`)
  const descriptor = withRuntime(withContracts(draft, built, init))
  const extended = appendVersion(log, descriptor)
  assertCallsServed(extended, admittedPeersOf(status))
  const code = [...built.map(each => each.module.built), ...init.schedule.bundles]
  const bundles = [...new Map(code.map(each => [each.bundle, each])).values()]
  const files = init.modules.flatMap(each => each.builtProgram?.bundles ?? [])
  const programFiles = [...new Map(files.map(each => [each.bundle, each])).values()]
  return { descriptor, log: extended, bundles, programFiles, hints: hintsOf(extended, built, init) }
}

function hintsOf(log: VersionLog, built: readonly BuiltUpgrade[], { status, place, schedule }: UpgradeInit): string[] {
  const { descriptor } = entryOf(log, log.length)
  const { channels, withoutUpgradeFrom = [] } = descriptor
  const lowestServed = livePeersOf(status)
    .filter(each => channelsOf(descriptor).includes(channelOf(each)))
    .reduce(
      (low, each) => Math.min(low, each.served?.[0] ?? low),
      runsService(status) ? status.running.version : log.length - 1
    )
  const hints = [
    ...built.flatMap(({ change }) => change.hints),
    ...(channels === undefined ? withoutUpgradeFrom : []).map(
      each =>
        `No live peer runs version ${each}, so the new code gets the state of version ${place.mainBase}, without the changes of version ${each}.`
    ),
    ...descriptor.supersedes
      .filter(each => updateAt(log, each) !== undefined)
      .map(
        each =>
          `This also supersedes the update of Instar in version ${each}. If peers still need it, release it again.`
      ),
    ...stepHints(log, status),
    ...twinHints(log, lowestServed),
    ...schedule.hints
  ]
  return [...new Set(hints)]
}

/**
 * Drops the source versions from other channels that lack an upgrade for some class. A version has the same code at all peers, so each
 * class that differs at such a source version needs an upgrade.
 * @throws InstarError BadInput if the release requires a source version that lacks an upgrade
 */
function withWholeUpgrades(built: readonly BuiltUpgrade[], { log, place }: UpgradeInit): readonly BuiltUpgrade[] {
  const { mainBase, supersedes } = place
  const others = [...parentsOfPlace(place), ...built.map(each => each.sourceVersion)].filter(
    each => each !== mainBase && !supersedes.includes(each)
  )
  const partial = versionsWithoutUpgrade(built, log, mainBase, others)
  const chosen = built.filter(each => each.module.from === each.sourceVersion && isChosen(each.module))
  const required = [...parentsOfPlace(place), ...chosen.map(each => each.sourceVersion)]
  const needed = partial.find(each => required.includes(each))
  if (needed === undefined) return built.filter(each => !partial.includes(each.sourceVersion))
  throw badInput(
    `The versions ${mainBase} and ${needed} differ in a class for which this release has no module: name a module for each class that differs.`
  )
}

type StatedSteps = NonNullable<Descriptor['steps']>

/** Returns the steps of each program. It leaves out those that ask nothing of a peer, as the command of Instar 0.4.0 does. */
function stepsOfRelease(built: readonly BuiltUpgrade[], init: UpgradeInit): StatedSteps {
  return [...Map.groupBy(built, each => each.change.fields.newClass)].flatMap(([className, upgrades]) => {
    const [files = {}, ...others] = upgrades.map(each => each.module.builtProgram?.steps ?? {})
    if (others.some(each => !isSameJson(each, files)))
      throw badInput(
        `The folders of ${className} in this release have different steps: give all of them the same files.`
      )
    const steps = draftSteps(files, upgrades.map(each => lineageOf(each, init.log)).find(Boolean), init)
    const hasFiles = [...neededSteps(steps), ...steps.accepted].some(isStepFile)
    return hasFiles || upgrades.some(each => stepsToRun(each, steps, init.log).length > 0)
      ? { className, ...steps }
      : []
  })
}

function lineageOf({ sourceVersion, change }: BuiltUpgrade, log: VersionLog): Lineage | undefined {
  return findLineage(log, change.fields.oldClass ?? '', sourceVersion)
}

/** Returns the migration steps that a peer may have to run when it upgrades from the source version of `built`. */
function stepsToRun(built: BuiltUpgrade, steps: Steps | undefined, log: VersionLog): string[] {
  const lineage = lineageOf(built, log)
  return steps && lineage ? missingSteps(steps, leastRecord(stepsAt(log, lineage, built.sourceVersion))) : []
}

/** Adds to each class the contracts that it calls. This comes last, because a class may call a contract that the same release introduces. */
function withContracts(draft: Descriptor, built: readonly BuiltUpgrade[], { log, status }: Knowledge): Descriptor {
  const drafted = appendVersion(log, draft)
  const classes = draft.classes.map((upgrade, i) => {
    const lowest = lowestServedOf(drafted, upgrade.newClass, admittedPeersOf(status))
    return linkContracts(drafted, upgrade, (built[i] as BuiltUpgrade).module, lowest)
  })
  return { ...draft, classes }
}

/**
 * Throws if two modules for the same class lead to different contracts. All peers must serve the same contract at the new version,
 * whichever version they come from.
 */
function assertOneContract(modules: readonly ModuleFrom[]): void {
  for (const module of modules) {
    const first = modules.find(each => each.facts.newClass === module.facts.newClass) ?? module
    const { difference } = compareContracts(first.facts.contract, module.facts.contract)
    if (difference !== undefined)
      throw badInput(`${module.source} must lead to the same contract as ${first.source}, but ${difference}.`)
  }
}

/** Determines what a module changes for the peers that run version `sourceVersion`. */
async function changeAt(module: ModuleFrom, sourceVersion: number, init: UpgradeInit): Promise<ClassChange> {
  const { log, published } = init
  const { facts } = module
  const known = classesAt(log, sourceVersion)
  const isNamed = isChosen(module) || init.reads?.includes(sourceVersion) === true
  const patch = async (code: ModuleFrom): Promise<ClassChange> => {
    const before = { ...(await published.at(facts.newClass, sourceVersion)).facts, version: sourceVersion }
    const hasOtherSourceVersions = init.place.supersedes.length + parentsOfPlace(init.place).length > 1
    const change = patchOf(code, before, hasOtherSourceVersions && !isNamed)
    if (!isNamed) assertNotOlderCode(code, log, sourceVersion)
    return change
  }
  const isFirstContract =
    facts.program !== undefined &&
    known.get(routelessClass)?.bundle === routelessBundleId &&
    (known.size === 1 || (facts.oldClass ?? facts.newClass) === routelessClass)
  // A program that was first released as a folder has a generated class without routes. Its first real module only names the class and
  // describes routes that the program already has.
  if (isFirstContract) {
    const compatible = facts.kind === 'class' || facts.compatible
    return changeOf({ ...module, facts: { ...facts, oldClass: routelessClass, compatible } }, known)
  }
  if (facts.kind === 'class' && known.has(facts.newClass)) return patch(module)
  const installed = await isInstalled(module, sourceVersion, init)
  if (installed === true) {
    const change = await patch(withoutUpgrade(module))
    const hint = `Version ${sourceVersion} already has the contract to which ${module.source} leads. So its peers get the module as a patch, and no transform runs.`
    return { ...change, hints: [hint, ...change.hints] }
  }
  if (!isNamed && installed === undefined) assertNotRepeated(log, module, sourceVersion)
  return changeOf(module, known, sourceVersion === log.length ? undefined : sourceVersion)
}

/**
 * Whether version `sourceVersion` already has the upgrade's new contract, instead of its old one. Returns undefined if the two contracts
 * look the same, or if the local peer lacks the code for the comparison.
 * @throws InstarError BadInput if the version has neither contract
 */
async function isInstalled(
  module: ModuleFrom,
  sourceVersion: number,
  { log, published }: UpgradeInit
): Promise<boolean | undefined> {
  const { facts, source } = module
  const { oldContract, contract } = facts
  const name = [oldContract?.name, contract.name].find(each => classesAt(log, sourceVersion).has(each ?? ''))
  if (oldContract === undefined || name === undefined) return false
  const running = await published.at(name, sourceVersion).catch(unlessCode('BundleUnavailable'))
  if (running === undefined) return undefined
  const { difference } = compareContracts(running.facts.contract, oldContract)
  if (compareContracts(running.facts.contract, contract).difference === undefined)
    return difference === undefined ? undefined : true
  if (difference === undefined || isChosen(module)) return false
  throw badInput(
    `${source} does not start from the contract of version ${sourceVersion}: ${difference}. Correct its \`from\`, or add --from ${sourceVersion}=<module> with an upgrade from version ${sourceVersion}.`
  )
}

function classUpgradeOf(built: BuiltUpgrade, stated: StatedSteps, init: UpgradeInit): ClassUpgrade {
  const { sourceVersion, module, change } = built
  const [{ bundle, entry }, { config, contract, uses }] = [module.built, module.facts]
  const { oldClass, newClass, program } = change.fields
  const before = classesAt(init.log, sourceVersion).get(oldClass ?? newClass)
  const inherited = init.base === undefined ? undefined : classesAt(init.log, init.base).get(newClass)
  // Without `replicated`, a rollback would restore an old copy of the files at one member of the cluster.
  if (traitsOf(before).isReplicated && program !== undefined && program.replicated === undefined)
    throw badInput(
      `The running version of ${newClass} is a replicated program, but the new one does not say so: add \`replicated: true\`, or \`replicated: false\` if it has left its cluster.`
    )
  const ofClass = stated.find(each => each.className === newClass)
  const steps = stepsToRun(built, ofClass, init.log)
  // For a revert, `back: 'exact'` is only a default. Ignore it if migration steps must run, because only a snapshot can undo them.
  const rollback = rollbackModeOf(change, init.reverts !== undefined && steps.length > 0 ? undefined : init.back, steps)
  assertStillSupported(module.source, { ...change.fields, ...rollback }, before)
  const drops = [...new Set([...(change.drops ?? []), ...(init.drops ?? [])])]
  return {
    ...change.fields,
    bundle,
    entry,
    contract: contractHash(contract),
    ...defined({ uses }),
    // Callers rely on the current durability, so keep it unless the author chooses another one.
    durability: init.durability ?? (inherited ?? before)?.durability ?? 'os',
    ...rollback,
    ...(drops.length > 0 && { drops }),
    schedule: {
      strategy: init.schedule.strategy,
      deadline: new Date(init.nowMs + init.deadline).toISOString(),
      deadlineSpreadMs: init.deadlineSpread,
      ...defined({ beforeLast: init.beforeLast })
    },
    probationMs: init.probation,
    ...defined({ needs: config === undefined ? init.needs : { ...init.needs, config } }),
    // The next roll-out stage starts when this stage's trials end. So each trial must last at least the schedule's soak time.
    stableMs: Math.max(init.stable, soakMsOf(init.schedule.strategy)),
    ...defined({ health: change.health }),
    retirement: {
      quietMs: init.retireAfter,
      ...defined({ notAfter: toIsoEnd(init.nowMs + (init.retireBy ?? Infinity)) })
    }
  }
}

/**
 * Returns warnings about effects on earlier twins that an author may not expect.
 *
 * @param log all versions, with the new upgrade as the last one
 * @param lowestServed the lowest version that a live peer serves
 */
export function twinHints(log: VersionLog, lowestServed: number): string[] {
  return [...supersededTwinHints(log), ...servedTwinHints(log, lowestServed)]
}

/** Warns if the release supersedes a twin. A peer that serves the twin, but has not upgraded to it, deletes the twin's state. */
function supersededTwinHints(log: VersionLog): string[] {
  return (log.at(-1)?.descriptor.supersedes ?? [])
    .filter(version => entryOf(log, version).descriptor.classes.some(({ future }) => future === 'twin'))
    .map(
      version =>
        `Version ${version} is a twin. Peers that serve it, but have not upgraded to it, will lose the data that only this version can store.`
    )
}

/** Warns if the release retires an older twin that peers still serve. This happens if the upgrade keeps the contract but has a transform. */
function servedTwinHints(log: VersionLog, lowestServed: number): string[] {
  const version = log.length
  return [...classesAt(log, version).keys()].flatMap(className => {
    const lineage = findLineage(log, className)
    if (lineage === undefined || upgradeAt(log, lineage, version)?.compatible !== true) return []
    const { found } = pastChain(log, lineage, versionBefore(log, lineage, version), lowestServed)
    const twin = found.find(({ upgrade }) => upgrade.past === 'twin')?.version
    if (twin === undefined || lowestServable(log, lineage, version) < twin) return []
    return `Peers still serve version ${versionBefore(log, lineage, twin)} of ${className} with a twin. This transform retires that version, so upgrade its callers first. Otherwise they get Retired, and their queued calls are dropped.`
  })
}
