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
  type VersionLog
} from '@instar/core'
import type { ProgramSettings } from '../options/program.js'
import { admittedPeersOf, badVersionsOf, isReverted, livePeersOf, troubleAt } from '../trust/roll-out.js'
import type { BuiltClass } from './build-class.js'
import type { BuiltProgram } from './build-program.js'
import { draftUpgrade, type Draft, type Knowledge, type ReleaseTerms } from './draft-upgrade.js'
import { assertMigrationsDecided, migrationFrom, type Migration } from './migrations.js'
import { programOf } from './program-folder.js'
import { lowestStartOf, versionsAbove, type StartModule } from './superseding.js'

// Decides what `instar release` publishes (promise A). The result depends only on the arguments, which bring the functions that read code.

/** A module, a program's folder or an image that the author has named. `from` is its version in `--from`. */
export type Source = { readonly entry: string; readonly from?: number | undefined } & (
  | { readonly readModule: () => Promise<BuiltClass> }
  | { readonly readFolder: (program: Program) => Promise<BuiltProgram> }
  | { readonly readImages: (given: ProgramSettings, earlier: Program | undefined) => Promise<BuiltProgram> }
)

/** The author's choices for a release. */
export interface ReleaseChoices extends ReleaseTerms {
  readonly supersedes?: number | 'none' | undefined
  readonly program?: ProgramSettings
  readonly migrate?: readonly Migration[] | undefined
}

/**
 * Drafts the next version. It inherits from the newest release that was not reverted. By default, it supersedes the versions of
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
  const { supersedes, migrate: migrations = [] } = choices
  const bad = supersedes === undefined ? badVersionsOf(log, status).find(each => !each.isResumed) : undefined
  const lowest = lowestStartOf(log, supersedes === 'none' ? undefined : (supersedes ?? bad?.version))
  const base = log.findLast(({ version }) => !updateAt(log, version) && !isReverted(status, version))?.version ?? 1
  assertUsable(sources, choices, lowest, log.length)
  const mainStart = mainStartOf(sources, log, lowest)
  assertMigrationsUsed(migrations, [mainStart ?? lowest, ...sources.map(each => each.from)])
  const modules: StartModule[] = []
  for (const source of sources) {
    if ('readModule' in source) {
      modules.push({ ...(await source.readModule()), from: source.from })
      continue
    }
    const from = source.from ?? mainStart
    const start = from ?? lowest
    const migrate = migrationFrom(migrations, start)?.command
    const { builtProgram: earlier, ...inherited } = await inheritedProgram(knowledge, base, start, source.entry)
    const given = { ...choices.program, ...defined({ migrate }) }
    const builtProgram = await ('readImages' in source
      ? source.readImages(given, earlier?.program)
      : source.readFolder(programOf(source.entry, given, earlier?.program)))
    modules.push({ ...inherited, builtProgram, source: source.entry, hints: builtProgram.hints, from })
  }
  const draft = await draftUpgrade({ ...choices, ...knowledge, modules, lowest, base })
  const named = sources.filter(each => 'readModule' in each)
  assertMigrationsDecided(draft.descriptor, {
    ...{ log, base, migrations, members: admittedPeersOf(status) },
    ...{ namedStarts: named.flatMap(each => each.from ?? []), isFolder: named.length < sources.length }
  })
  const superseded = bad === undefined ? [] : [`${bad.cause}. This release supersedes it.`]
  return {
    ...draft,
    hints: [...superseded, ...leftOutHints(draft, knowledge), ...changeHints(draft, knowledge), ...draft.hints]
  }
}

/** Checks that each option has a start and a source to which it applies. */
function assertUsable(sources: readonly Source[], choices: ReleaseChoices, lowest: number, newest: number): void {
  const { program = {}, migrate = [] } = choices
  for (const { from = lowest } of [...sources, ...migrate])
    if (from < lowest || from > newest)
      throw new InstarError(
        'BadInput',
        `No peer upgrades from version ${from}, because this release starts from ${lowest === newest ? `version ${lowest}` : `the versions ${lowest} to ${newest}`}: correct --from or --supersedes.`
      )
  const module = sources.find(each => 'readModule' in each && each.from === undefined)
  if (module !== undefined && (Object.keys(program).length > 0 || migrate.some(each => each.command)))
    throw new InstarError(
      'BadInput',
      `Options such as --ready, --config and --migrate work only with a program's folder: set them in ${module.entry}.`
    )
}

/** If the folders of `--from` cover the lowest start, returns the newest start that they leave to the main folder. */
function mainStartOf(sources: readonly Source[], log: VersionLog, lowest: number): number | undefined {
  const [name = ''] = [...classesAt(log, lowest)].find(([, each]) => each.program !== undefined) ?? []
  const isCovered = (start: number): boolean =>
    sources.some(({ from }) => from !== undefined && layoutOf(log, name, from) === layoutOf(log, name, start))
  return isCovered(lowest) ? versionsAbove(log, lowest).find(start => !isCovered(start)) : undefined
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
function leftOutHints({ log }: Draft, { status }: Knowledge): string[] {
  return badVersionsOf(log, status).flatMap(({ version }) => {
    const peers = livePeersOf(status).filter(each => each.floor < version && troubleAt(each, version) !== undefined)
    const names = peers.slice(0, 3).map(each => shortPeer(each.peer))
    return peers.length === 0
      ? []
      : `Version ${version} has not passed at ${plural(peers.length, 'peer')} (${names.join(', ')}), and this release waits behind it there. To let those peers skip it, add --supersedes ${version}.`
  })
}

/** Lists the settings of a program that differ from what live peers run. Inherited settings are easy to overlook. */
function changeHints({ descriptor, log }: Draft, { status }: Knowledge): string[] {
  const peers = livePeersOf(status).filter(each => each.running < descriptor.version)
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
