import { existsSync, readFileSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { basename, dirname, extname, join, relative, resolve } from 'node:path'
import { classesAtVersion, formatCount, formatNameList, InstarError } from '@instar/formats'
import { resolveRealPath } from '@instar/node/control'
import { chooseReleaseAncestry, findSourceCommit, type BuiltClass } from '@instar/planner'
import { quote } from 'shlex'
import { buildClass } from '../authoring/build-class.js'
import { readAuthoringContext, type AuthoringContext } from '../authoring/build-upgrade.js'
import { draftFromOldSources, type VerifiedOldSources } from '../authoring/find-old-sources.js'
import type { CliCommand } from '../command.js'
import { isFolderOrArchive } from '../files.js'
import type { Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'
import { parseChannels } from '../options/values.js'
import type { OutputLines } from '../output/lines.js'
import { findEnclosingFolder, GitRepository } from '../project/git.js'
import {
  describeOldSourcesOrigin,
  findOldSourcesParent,
  findUpgradeFiles,
  restoreOldSources
} from '../project/old-sources.js'

interface Options extends PeerCommandOptions {
  readonly from?: string
  readonly out?: string
  readonly channel?: readonly string[]
}

export function addUpgradeDraftCommand(upgrade: CliCommand): void {
  const command = upgrade
    .command('draft')
    .argument('[module]', 'the module of the class that you have edited')
    .summary('write the upgrade for a class that you have edited in place')
    .description(
      'Compares your class with the version that the network runs, and writes the upgrade between them. Each difference gets a stub, in which you replace the word FILL_IN. The command takes the old sources from the git commit of that version, verifies their contract and their stored data, and puts them into the folder .instar-sources, which git ignores. It never overwrites a file.\n\nWithout a module, the command only recreates the old sources that your upgrades import, for example in a fresh clone. That needs no peer.'
    )
    .option(
      '--from <ref or folder>',
      'take the old sources from here; add :<path> if their module has another path (default: the recorded commit)'
    )
    .option('--channel <names>', 'draft the upgrade for these channels (default: stable)', parseChannels)
    .option('-o, --out <file>', 'the file to write (default: upgrade-from-v<version>.ts beside the module)')
    .examples(
      'instar upgrade draft src/app.ts',
      'instar upgrade draft src/app.ts --from v1.4.0',
      'instar upgrade draft src/app.ts --from ../old-checkout',
      'instar upgrade draft'
    )
    .run(async (io, module: string | undefined, options: Options) => {
      if (module !== undefined) return draftUpgrade(module, options, io)
      command.refuseOptions(['--from', '--channel', '--out'], 'without a module')
      return restoreAllOldSources(io)
    })
}

async function restoreAllOldSources(io: Io): Promise<void> {
  const upgrades = await findUpgradeFiles(dirname(findOldSourcesParent(io.cwd)))
  if (upgrades.size === 0)
    throw new InstarError(
      'BadInput',
      'No file here imports old sources: to write an upgrade, name your class, as in instar upgrade draft src/app.ts.'
    )
  for (const [file, folders] of upgrades) {
    for (const folder of folders) await restoreOldSources(folder)
    const origins = formatNameList(folders.map(describeOldSourcesOrigin))
    io.result({ file, oldSources: folders }, () => `${toShownPath(file, io)} has its old sources, from ${origins}.`)
  }
}

async function draftUpgrade(given: string, options: Options, io: Io): Promise<void> {
  const path = resolve(io.cwd, given)
  if (isFolderOrArchive(path))
    throw new InstarError(
      'BadInput',
      `${given} is no module: name the file that calls defineClass. A program's folder needs no upgrade file.`
    )
  if (options.out !== undefined && (!/\.m?[jt]s$/.test(options.out) || resolve(io.cwd, options.out) === path))
    throw new InstarError(
      'BadInput',
      `--out ${options.out} cannot hold the upgrade: name a new file, such as src/upgrade.ts.`
    )
  const view = await readAuthoringContext(options, io)
  const next = await buildClass(path)
  if (next.facts.kind !== 'class')
    throw new InstarError(
      'BadInput',
      `${given} is an upgrade already: name the module of the class that you have edited.`
    )
  const module = join(resolveRealPath(dirname(path)), basename(path))
  const version = chooseReleaseAncestry(
    view.log,
    view.status,
    options.channel ? { channel: options.channel } : {}
  ).mainBase
  const className = findClassToUpgrade(next, view, version)
  const extension = /^\.m?js$/.test(extname(module)) ? extname(module) : '.ts'
  const file = resolve(
    resolveRealPath(io.cwd),
    options.out ?? join(dirname(module), `upgrade-from-v${version}${extension}`)
  )
  const recorded = findSourceCommit(view.log, className, version)
  const found = await draftFromOldSources({
    new: { version: view.log.length + 1, module, built: next.built },
    running: await view.published.at(className, version),
    version,
    recorded,
    from: options.from,
    cwd: resolveRealPath(io.cwd),
    toImportPath: target => toImportPath(file, target)
  })
  const others = await findUpgradeFiles(dirname(dirname(found.folder)))
  // An earlier upgrade may lack its commit in this clone. That must not stop the new one, and its own build reports it.
  for (const folder of [...others.values()].flat()) await restoreOldSources(folder).catch(() => undefined)
  const { text, isNeeded, gaps } = found.draft
  const outcome = existsSync(file) ? 'kept' : isNeeded || options.out !== undefined ? 'written' : 'unneeded'
  if (outcome === 'written') {
    await mkdir(dirname(file), { recursive: true })
    await writeFile(file, text, { flag: 'wx' })
  }
  // After a squash or a rebase, the sources come from another commit than the recorded one.
  const isRecorded = recorded?.commit.startsWith(basename(found.folder)) === true
  const isMerged = isRecorded ? await GitRepository.find(module)?.descendsFrom(recorded.commit) : undefined
  const stale = [...others].filter(([other, folders]) => other !== file && !folders.includes(found.folder))
  const warnings = [
    ...(isMerged === false && options.from === undefined
      ? [
          `Your branch lacks the commit of version ${version}, so its changes may look like removals, and other clones may lack the old sources: run git merge ${basename(found.folder)} first.`
        ]
      : []),
    ...(outcome === 'kept' && others.get(file)?.includes(found.folder) === false
      ? [
          `${toShownPath(file, io)} imports other sources than these: change its imports to ${toImportPath(file, found.module)}.`
        ]
      : []),
    ...stale.map(
      ([other]) => `${toShownPath(other, io)} is for an earlier version. If it is released, delete it: git keeps it.`
    )
  ]
  const { folder: oldSources, module: oldModule, buildsBundle } = found
  io.result({ from: version, oldSources, oldModule, buildsBundle, file, outcome, gaps, warnings }, () => [
    describeOldSources(found, version),
    warnings.map(each => io.style('yellow', `! ${each}`)),
    formatNextSteps(outcome, gaps, { module: given, file: toShownPath(file, io), old: toShownPath(found.module, io) })
  ])
}

/** Returns the name of the published class that a module replaces. If the network has only one class, the module may rename it. */
function findClassToUpgrade({ facts }: BuiltClass, { log }: AuthoringContext, version: number): string {
  const names = [...classesAtVersion(log, version).keys()]
  const [only, ...others] = names.includes(facts.newClass) ? [facts.newClass] : names
  if (only !== undefined && others.length === 0) return only
  throw new InstarError(
    'BadInput',
    `Version ${version} has no class ${facts.newClass}, but only ${formatNameList(names)}. A new class needs no upgrade: run instar release.`
  )
}

function describeOldSources({ folder, buildsBundle, draft }: VerifiedOldSources, version: number): string {
  const origin = `The sources of version ${version} come from ${describeOldSourcesOrigin(folder)}`
  if (buildsBundle) return `${origin}, and build its bundle.`
  const compared = draft.isSampled
    ? 'the same contract, and store the same fields'
    : 'the same contract. Their stored data could not be compared'
  return `${origin}. They do not build its bundle, but have ${compared}.`
}

function formatNextSteps(
  outcome: 'written' | 'kept' | 'unneeded',
  gaps: number,
  { module, file, old }: Readonly<Record<'module' | 'file' | 'old', string>>
): OutputLines {
  if (outcome === 'unneeded')
    return [
      'No type has changed in a way that needs an upgrade. Check the class, and release it:',
      `  instar upgrade check ${quote(old)} ${quote(module)}`,
      `  instar release ${quote(module)}`,
      `If the unit, meaning or layout of data has changed, get an empty upgrade with --out ${quote(file)}.`
    ]
  const task = gaps === 0 ? 'Check its guesses' : `Replace FILL_IN in ${formatCount(gaps, 'place')}`
  return [
    outcome === 'kept'
      ? `${file} exists, and stays as it is. For a new draft, add --out <file>. Next:`
      : `Wrote ${file}. ${task}, and then run:`,
    `  instar upgrade check ${quote(file)}`,
    `  instar release ${quote(file)}`
  ]
}

/** Returns the path with which `file` imports a module. It ends in `.js` if the project's TypeScript settings refuse `.ts`. */
function toImportPath(file: string, module: string): string {
  const project = findEnclosingFolder(file, 'tsconfig.json')
  const settings = project === undefined ? undefined : readFileSync(join(project, 'tsconfig.json'), 'utf8')
  const allowsTs =
    settings === undefined || /"(allowImportingTsExtensions|rewriteRelativeImportExtensions)"\s*:\s*true/.test(settings)
  const path = relative(dirname(file), allowsTs ? module : module.replace(/\.([cm]?)tsx?$/, '.$1js'))
  return path.startsWith('../') ? path : `./${path}`
}

function toShownPath(path: string, io: Io): string {
  return relative(resolveRealPath(io.cwd), path)
}
