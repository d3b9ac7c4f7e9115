import {
  classesAt,
  defined,
  InstarError,
  isSameJson,
  layoutOf,
  plural,
  shortPeer,
  updateAt,
  type ClassUpgrade,
  type Program,
  type VersionLog,
  channelsOf,
  belongsTo,
  ancestryOf,
  entryOf,
  newestOf,
  getsVersion,
  channelOf,
  parentsOf,
  supersederOf,
  stableChannel
} from '@instar/core'
import type { ProgramSettings } from '../options/program.js'
import { admittedPeersOf, badVersionsOf, isReverted, livePeersOf, troubleAt } from '../trust/roll-out.js'
import type { BuiltClass } from './build-class.js'
import type { BuiltProgram } from './build-program.js'
import { draftUpgrade, type Draft, type Knowledge, type ReleaseTerms } from './draft-upgrade.js'
import { assertMigrationsDecided, migrationFrom, type Migration } from './migrations.js'
import { programOf } from './program-folder.js'
import { type StartModule } from './superseding.js'
import { choosePlace, defaultStartsOf, placeAfter, parentsOfPlace, type PlaceOnWay } from './place-on-way.js'
import {
  assertBaseIsKnown,
  assertNoMigrationTwice,
  checkWays,
  furtherStartsOf,
  migrationHints
} from './channel-checks.js'
import { type RepairOptions } from '../options/upgrade.js'

// Decides what `instar release` publishes (promise A). The result depends only on the arguments, which bring the functions that read code.

/** A module, a program's folder or an image that the author has named. `from` is its version in `--from`. */
export type Source = { readonly entry: string; readonly from?: number | undefined } & (
  | { readonly readModule: () => Promise<BuiltClass> }
  | { readonly readFolder: (program: Program) => Promise<BuiltProgram> }
  | { readonly readImages: (given: ProgramSettings, earlier: Program | undefined) => Promise<BuiltProgram> }
)

/** The author's choices for a release. */
export interface ReleaseChoices extends ReleaseTerms, RepairOptions {
  readonly program?: ProgramSettings
  readonly migrate?: readonly Migration[] | undefined
}

/**
 * Drafts the next version. It inherits from the newest release of its channel that was not reverted. By default, it supersedes the versions of
 * `badVersionsOf`.
 *
 * @throws InstarError BadInput
 */
export async function draftRelease(
  sources: readonly Source[],
  choices: ReleaseChoices,
  knowledge: Knowledge
): Promise<Draft> {
  const { log, status } = knowledge
  const { migrate: migrations = [] } = choices
  const { causes, ...chosen } = choosePlace(log, status, choices)
  assertBaseIsKnown(log, chosen, status, choices)
  const place = withIncludesOfRepaired(chosen, knowledge)
  const { mainBase } = place
  const lines = newestCodeOf(place, knowledge)
  const base = baseOfSettings(log, lines)
  assertUsable(sources, choices, place, log.length)
  const mainStart = mainStartOf(sources, log, place)
  const implied = [...parentsOfPlace(place).slice(1), ...furtherStartsOf(log, place, status)].filter(
    start => !choices.from?.some(each => each.version === start && each.entry === 'none')
  )
  assertMigrationsUsed(migrations, [mainStart ?? mainBase, ...implied, ...sources.map(each => each.from)])
  const modules: StartModule[] = []
  for (const source of sources) {
    const read = await readerOf(source, choices, knowledge, base)
    const from = source.from ?? ('readModule' in source ? undefined : mainStart)
    modules.push({ ...(await read(from ?? mainBase)), from })
    for (const start of source.from === undefined ? implied : [])
      modules.push({ ...(await read(start)), from: start, isImplied: true })
  }
  const decided = [...sources, ...migrations].flatMap(each => each.from ?? [])
  const draft = await draftUpgrade({ ...choices, ...knowledge, modules, place, base })
  if (place.channels !== undefined) assertNoMigrationTwice(draft.log, decided)
  const ways = checkWays(draft.log, status, choices)
  const named = sources.filter(each => 'readModule' in each)
  for (const each of lines)
    assertMigrationsDecided(draft.descriptor, {
      ...{ log: draft.log, base: each, migrations, members: admittedPeersOf(status) },
      ...{ namedStarts: named.flatMap(each => each.from ?? []), isFolder: named.length < sources.length }
    })
  const superseded = causes.map(cause => `${cause}. This release supersedes it.`)
  return {
    ...draft,
    hints: [
      ...superseded,
      ...ways,
      ...migrationHints(draft.log),
      ...leftOutHints(draft, knowledge),
      ...changeHints(draft, knowledge),
      ...draft.hints
    ]
  }
}

/** Returns a function that gives the code of a source for one start. Files are read once for each migration. */
async function readerOf(
  source: Source,
  choices: ReleaseChoices,
  knowledge: Knowledge,
  base: number
): Promise<(start: number) => Promise<StartModule>> {
  if ('readModule' in source) {
    const module = await source.readModule()
    return () => Promise.resolve({ ...module, isDecided: source.from !== undefined })
  }
  const built = new Map<string, BuiltProgram>()
  return async start => {
    const { builtProgram: earlier, ...inherited } = await inheritedProgram(knowledge, base, start, source.entry)
    // An answer for one version also holds for the others with its layout.
    const layoutAt = (version: number) => layoutOf(knowledge.log, inherited.facts.newClass, version)
    const answered =
      choices.migrate?.flatMap(({ from }) => (from !== undefined && layoutAt(from) === layoutAt(start) ? from : [])) ??
      []
    const migrate = migrationFrom(
      choices.migrate ?? [],
      answered.includes(start) ? start : (answered[0] ?? start)
    )?.command
    const given = { ...choices.program, ...defined({ migrate }) }
    const builtProgram =
      built.get(String(migrate)) ??
      (await ('readImages' in source
        ? source.readImages(given, earlier?.program)
        : source.readFolder(programOf(source.entry, given, earlier?.program))))
    built.set(String(migrate), builtProgram)
    return {
      ...inherited,
      builtProgram,
      source: source.entry,
      hints: builtProgram.hints,
      isDecided: answered.length > 0
    }
  }
}

/** A repair of a promotion still contains the promoted changes. After a revert, it does not. */
function withIncludesOfRepaired(place: PlaceOnWay, knowledge: Knowledge): PlaceOnWay {
  const { log } = knowledge
  if (place.channels === undefined) return place
  const repaired = ancestryOf(log, newestCodeOf(place, knowledge)).filter(each => place.supersedes.includes(each))
  const included = repaired
    .flatMap(each => parentsOf(entryOf(log, each).descriptor))
    .filter(each => supersederOf(log, each) === undefined)
  return placeAfter(log, place.channels, [...place.includes, ...included])
}

/** Returns the versions that the new code follows: in each channel the newest that was not reverted, and the included ones. */
function newestCodeOf({ channels, mainBase, includes }: PlaceOnWay, { log, status }: Knowledge): readonly number[] {
  const newest = Object.entries(channels ?? { [stableChannel]: mainBase }).map(([channel, base]) => {
    if (newestOf(log, channel) === undefined) return base
    return (
      log.findLast(
        ({ version }) => belongsTo(log, version, channel) && !updateAt(log, version) && !isReverted(status, version)
      )?.version ?? 1
    )
  })
  return [...new Set([...newest, ...includes])]
}

/** Where channels meet, a program inherits from the one that has changed its settings since they parted, or else from the newest. */
function baseOfSettings(log: VersionLog, lines: readonly number[]): number {
  const shared =
    ancestryOf(log, lines).findLast(version => lines.every(each => ancestryOf(log, [each]).includes(version))) ?? 1
  const settingsAt = (version: number) =>
    [...classesAt(log, version).values()].map(each => [each.contract, settingsOf(each)])
  const changed = lines.filter(each => !isSameJson(settingsAt(each), settingsAt(shared)))
  return Math.max(...(changed.length === 0 ? lines : changed))
}

/** Checks that each option has a start and a source to which it applies. */
function assertUsable(
  sources: readonly Source[],
  choices: ReleaseChoices,
  { mainBase, channels }: PlaceOnWay,
  newest: number
): void {
  const { program = {}, migrate = [] } = choices
  for (const { from = mainBase } of [...sources, ...migrate])
    if ((channels === undefined && from < mainBase) || from > newest)
      throw new InstarError(
        'BadInput',
        `No peer upgrades from version ${from}, because this release starts from ${mainBase === newest ? `version ${mainBase}` : `the versions ${mainBase} to ${newest}`}: correct --from or --supersedes.`
      )
  const module = sources.find(each => 'readModule' in each && each.from === undefined)
  if (module !== undefined && (Object.keys(program).length > 0 || migrate.some(each => each.command)))
    throw new InstarError(
      'BadInput',
      `Options such as --ready, --config and --migrate work only with a program's folder: set them in ${module.entry}.`
    )
}

/** If the folders of `--from` cover the main base, returns the first default start that they leave to the main folder. */
function mainStartOf(sources: readonly Source[], log: VersionLog, place: PlaceOnWay): number | undefined {
  const { mainBase } = place
  const [name = ''] = [...classesAt(log, mainBase)].find(([, each]) => each.program !== undefined) ?? []
  const isCovered = (start: number): boolean =>
    sources.some(({ from }) => from !== undefined && layoutOf(log, name, from) === layoutOf(log, name, start))
  return isCovered(mainBase) ? defaultStartsOf(place).find(start => !isCovered(start)) : undefined
}

function assertMigrationsUsed(migrations: readonly Migration[], starts: ReadonlyArray<number | undefined>): void {
  const unused = migrations.find(({ from }) => from !== undefined && !starts.includes(from))
  if (unused !== undefined)
    throw new InstarError(
      'BadInput',
      `--migrate names version ${unused.from}, but no folder is for that version: add --from ${unused.from}=<folder>.`
    )
}

/** Returns the module and the settings that a folder inherits. A folder cannot lead from one contract to another. */
async function inheritedProgram(
  { log, published }: Knowledge,
  base: number,
  start: number,
  folder: string
): Promise<BuiltClass> {
  const [first, ...others] = [...classesAt(log, base).values()].filter(each => each.program !== undefined)
  if (first === undefined || others.length > 0)
    throw new InstarError(
      'BadInput',
      `${folder} is not a module, but the network has ${first === undefined ? 'no program' : 'several programs'}: name a module instead.`
    )
  if (classesAt(log, start).get(first.newClass)?.contract !== first.contract)
    throw new InstarError(
      'BadInput',
      `${folder} would get the contract of version ${base}, but version ${start} has another one. Release the module with the upgrade again, or first take version ${base} back with instar revert.`
    )
  return published.at(first.newClass, base)
}

/** Names the live peers that will not get the release, because an earlier version has failed there and is not superseded. */
function leftOutHints({ log, descriptor }: Draft, { status }: Knowledge): string[] {
  return channelsOf(descriptor)
    .flatMap(channel => badVersionsOf(log, status, channel))
    .flatMap(({ version, channel }) => {
      const peers = livePeersOf(status).filter(
        each => channelOf(each) === channel && each.floor < version && troubleAt(each, version) !== undefined
      )
      const names = peers.slice(0, 3).map(each => shortPeer(each.peer))
      return peers.length === 0
        ? []
        : `Version ${version} has not passed at ${plural(peers.length, 'peer')} (${names.join(', ')}), and this release waits behind it there. To let those peers skip it, add --supersedes ${version}.`
    })
}

/** Lists the settings of a program that differ from what live peers run. Inherited settings are easy to overlook. */
function changeHints({ descriptor, log }: Draft, { status }: Knowledge): string[] {
  const peers = livePeersOf(status).filter(
    each => each.running < descriptor.version && getsVersion(log, each, descriptor.version)
  )
  return [...Map.groupBy(peers, each => `${each.running} ${each.class}`).values()].flatMap(same => {
    const { running, class: name } = same[0] ?? { running: 1, class: '' }
    const before = settingsOf(classesAt(log, running).get(name))
    const after = settingsOf(descriptor.classes.find(each => each.oldClass === name))
    if (before === undefined || after === undefined) return []
    const shown = (value: unknown): string => (value === undefined ? 'the default' : JSON.stringify(value))
    // The check of a release belongs to its own code. The running code may answer that path with an error for ever.
    const late = (key: string): string =>
      key === 'settled'
        ? ` This upgrade ${before[key] === undefined ? 'does not wait' : 'uses the old check'}, because a peer asks the version that it runs.`
        : ''
    return Object.keys({ ...before, ...after })
      .filter(key => !isSameJson(before[key], after[key]))
      .map(
        key =>
          `At ${plural(same.length, 'live peer')} with version ${running}, \`${key}\` changes from ${shown(before[key])} to ${shown(after[key])}.${late(key)}`
      )
  })
}

function settingsOf(upgrade: ClassUpgrade | undefined): Record<string, unknown> | undefined {
  if (upgrade?.program === undefined) return undefined
  const { migrate: _migrate, reverse: _reverse, chosen: _chosen, processes = {}, ...main } = upgrade.program
  const ofProcesses = Object.entries(processes).flatMap(([name, process]) => fieldsOf(process, `processes.${name}.`))
  return { ...Object.fromEntries([...fieldsOf(main, ''), ...ofProcesses]), durability: upgrade.durability }
}

/** An image has many variables, so each gets a line of its own. */
function fieldsOf(
  { files: _files, env = {}, image, ...others }: Pick<Program, 'env' | 'image'> & { readonly files?: unknown },
  prefix: string
): Array<[string, unknown]> {
  const named = (fields: object, start: string) =>
    Object.entries(fields).map(([key, value]): [string, unknown] => [start + key, value])
  return [...named(others, prefix), ...named(env, `${prefix}env.`), ...named(image ?? {}, `${prefix}image.`)]
}
