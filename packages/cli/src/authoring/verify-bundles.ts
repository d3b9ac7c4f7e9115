import { existsSync } from 'node:fs'
import { dirname, isAbsolute, join, resolve, relative } from 'node:path'
import type { BuiltBundle, ProgramFiles } from '@instar/bundler'
import {
  assetIndexPath,
  InstarError,
  listProcessBundles,
  listUpgradeModules,
  omitUndefined,
  parseAssetIndex,
  type ClassUpgrade,
  type CodeRef,
  type Descriptor,
  type ProcessBundle
} from '@instar/formats'
import { listSchedulingFunctionRefs } from '@instar/planner'
import type { ImageBuildContext } from '@instar/images'
import { bundleFolderOf } from '@instar/node/control'
import { withControlClient } from '../control/connect.js'
import { CheckFailedError } from '../exit-code.js'
import type { Io } from '../io.js'
import { type PeerCommandOptions, resolveDataDirectory } from '../options/global.js'
import { buildWithOldSources, describeOldSourcesOrigin } from '../project/old-sources.js'
import { fetchVerifiedTrust, readProposal } from '../trust/fetch-trust.js'
import { diffManifests } from './file-changes.js'
import { buildGeneratedModuleBundle } from './program-folder.js'
import {
  buildProgramBundles,
  classifySourceArgument,
  withImageWorkspace,
  type SourceArgument
} from './program-images.js'
import { verifyBundleWithExpectedId } from './upload-bundles.js'

/** A proposed or published version, and a function that returns the folder of each of its bundles. */
interface VersionToVerify {
  readonly descriptor: Descriptor
  readonly folderOf: (bundle: string) => string
}

/** Whether the bundle of a class matches the source code. */
interface VerifiedClass extends Pick<ClassUpgrade, 'newClass' | 'bundle'> {
  readonly same: boolean
  /** The source module of the class. Absent if none of the given modules matches the class. */
  readonly module?: string
  /** The module's file name in the bundle. Present only if the source file has a different name. */
  readonly renamed?: string
  /** The folder that was compared with the bundle's assets, if the bundle has any. */
  readonly assets?: string
  /** The origins of the old sources that the module imports, such as `commit 3f9a2c1b04de`. */
  readonly oldSources?: readonly string[]
}

/**
 * Rebuilds the given modules and program folders, and compares the results with the bundles of a version.
 * @throws CheckFailedError
 */
export async function verifyVersionAgainstSources(
  named: string,
  sources: readonly string[],
  options: PeerCommandOptions,
  io: Io
): Promise<void> {
  const found = await findVersion(named, options, io)
  const all = await Promise.all(sources.map(source => classifySourceArgument(source, io.cwd)))
  let entries = all.filter(each => each.kind === 'module').map(each => each.path)
  const functions: VerifiedFunction[] = []
  // Search from the end: scheduling functions come last in the module list, and an earlier module may have the same file name.
  for (const code of listSchedulingFunctionRefs(found.descriptor).toReversed()) {
    const verified = await verifyFunction(code, entries)
    functions.unshift(verified)
    entries = entries.filter(each => each !== verified.module)
  }
  const classes = await verifyBundles(found, entries)
  const folders = all.filter(each => each.kind !== 'module')
  const programs = await withImageWorkspace(io, workplace => verifyPrograms(found, folders, workplace))
  const same = [...classes, ...programs, ...functions].every(each => each.same)
  const { version } = found.descriptor
  io.result({ version, same, classes, functions, programs }, () => [
    ...formatVerifiedModules(classes, functions, io),
    ...formatVerifiedPrograms(programs, io)
  ])
  if (!same) throw new CheckFailedError(`The code of version ${version} does not match this source.`)
}

/**
 * Finds a version by its proposal file or its number. To find it by number, the local peer must be running.
 *
 * @throws InstarError `BadInput` if the proposal is not for an upgrade, or if the version does not exist
 */
async function findVersion(named: string, options: PeerCommandOptions, io: Io): Promise<VersionToVerify> {
  const number = /^v?([1-9]\d*)$/.exec(named)?.[1]
  if (number === undefined) {
    const path = resolve(io.cwd, named)
    const proposal = await readProposal(path)
    if (proposal.kind !== 'upgrade')
      throw new InstarError('BadInput', `${named} is not a proposal for an upgrade, so it has no code to verify.`)
    return { descriptor: proposal.change.descriptor, folderOf: bundle => join(dirname(path), 'bundles', bundle) }
  }
  const { upgrades } = await withControlClient(options, io, async client => fetchVerifiedTrust(client, io.now()))
  const found = upgrades.find(each => each.version === Number(number))
  if (found === undefined)
    throw new InstarError('BadInput', `The network has no version ${number}. Its newest version is ${upgrades.length}.`)
  const data = resolveDataDirectory(options, io)
  return { descriptor: found.descriptor, folderOf: bundle => bundleFolderOf(data, bundle) }
}

/**
 * Builds the source modules again and compares the results with the bundles of a version. It never runs the code.
 *
 * @param modules absolute paths
 * @throws InstarError `BundleBuildFailed`, or `BadInput` if a module belongs to none of the classes
 */
async function verifyBundles(
  { descriptor, folderOf }: VersionToVerify,
  modules: readonly string[]
): Promise<readonly VerifiedClass[]> {
  const sources: RebuiltModule[] = []
  for (const module of modules) sources.push({ module, ...(await buildWithOldSources(module)) })
  const compared = new Set<RebuiltModule>()
  const verified: VerifiedClass[] = []
  // Instar itself generates the module of a program that is released as a folder.
  const generated = (await buildGeneratedModuleBundle()).bundle
  for (const upgrade of descriptor.classes.filter(each => each.bundle !== generated)) {
    const { newClass, bundle } = upgrade
    const assets = upgrade.uses?.includes('assets') === true ? await findAssets(upgrade, folderOf(bundle)) : undefined
    const source = findSourceModule({ ...upgrade, bundle: assets?.codeBundle ?? bundle }, sources, descriptor.classes)
    if (source !== undefined) compared.add(source)
    const found = source === undefined ? { same: false } : await compareClassBundle(upgrade, source, assets?.folder)
    verified.push({ newClass, bundle, ...found })
  }
  const unused = sources.find(each => !compared.has(each))
  if (unused !== undefined)
    throw new InstarError(
      'BadInput',
      `${unused.module} belongs to no bundle of version ${descriptor.version}. Its bundles were built from ${descriptor.classes
        .flatMap(listUpgradeModules)
        .map(each => each.entry)
        .join(', ')}.`
    )
  return verified
}

interface RebuiltModule {
  readonly module: string
  readonly built: BuiltBundle
  readonly oldSources: readonly string[]
}

/**
 * Finds the source module of a bundle. It prefers a module that builds an identical bundle, and otherwise takes a module with the same file
 * name. If there is only one module and only one bundle, they are paired even if neither rule matches.
 */
function findSourceModule(
  { bundle, entry }: ClassUpgrade,
  sources: readonly RebuiltModule[],
  classes: readonly ClassUpgrade[]
): RebuiltModule | undefined {
  const isOnly = sources.length === 1 && new Set(classes.map(each => each.bundle)).size === 1
  return (
    sources.find(({ built }) => built.bundle === bundle) ??
    sources.find(({ built }) => built.entry === entry) ??
    (isOnly ? sources[0] : undefined)
  )
}

/** Returns the folder from which a bundle's assets were built, and the id that the bundle would have without its assets. */
async function findAssets({ newClass, entry }: ClassUpgrade, bundleFolder: string) {
  const { createModuleBundle, readBundle } = await import('@instar/bundler')
  const { files } = await readBundle(bundleFolder)
  const index = parseAssetIndex(files.get(assetIndexPath) ?? new Uint8Array())
  if (index.verdict !== 'accept')
    throw new InstarError(
      'BundleInvalid',
      `The bundle of ${newClass} has no valid index of its assets: do not sign it.`
    )
  return {
    folder: index.value.source,
    codeBundle: createModuleBundle(entry, files.get(entry) ?? new Uint8Array()).bundle
  }
}

/**
 * Compares the bundle of a class with a rebuilt module and its assets.
 * @param folder the folder of the assets, relative to the module
 */
async function compareClassBundle(
  { bundle, entry }: ClassUpgrade,
  { module, built: code, oldSources }: RebuiltModule,
  folder: string | undefined
): Promise<Omit<VerifiedClass, 'newClass' | 'bundle'>> {
  const { addAssetsToBundle } = await import('@instar/bundler')
  const built = folder === undefined ? code : await addAssetsToBundle(code, { entry: module, folder })
  const compared = {
    module,
    ...omitUndefined({ assets: folder && resolve(dirname(module), folder) }),
    ...(oldSources.length > 0 && { oldSources: oldSources.map(describeOldSourcesOrigin) })
  }
  if (built.bundle === bundle) return { same: true, ...compared }
  return { same: false, ...compared, ...(built.entry !== entry && { renamed: entry }) }
}

/** Whether a program's bundle for one platform matches a folder, and what differs. */
interface VerifiedProgram extends ProcessBundle {
  readonly newClass: string
  readonly same: boolean
  /** The reviewer's folder that matches the bundle. If none matches, this is the most similar folder. Absent if no folder was given. */
  readonly folder?: string
  /** The paths that differ. Absent if all are equal, or if this machine does not have the bundle. */
  readonly changed?: readonly string[]
}

/**
 * Compares the program bundles of a version with folders or images that the reviewer names. The folder paths are not read from the author's module,
 * because that would run the author's code.
 *
 * @throws InstarError `BundleBuildFailed`, or `BadInput` if folders are given for a version without a program
 */
async function verifyPrograms(
  { descriptor, folderOf }: VersionToVerify,
  folders: readonly SourceArgument[],
  workplace: ImageBuildContext
): Promise<readonly VerifiedProgram[]> {
  const parts = descriptor.instar ? [{ newClass: 'Instar', program: descriptor.instar }] : descriptor.classes
  if (folders.length > 0 && parts.every(each => each.program === undefined))
    throw new InstarError('BadInput', `Version ${descriptor.version} has no program: name only modules, and no folder.`)
  const sources: ProgramFiles[] = []
  for (const named of folders)
    for (const files of await buildProgramBundles(named, workplace))
      sources.push(named.kind === 'folder' ? files : { ...files, source: named.path })
  const verified: VerifiedProgram[] = []
  for (const { newClass, program } of parts)
    for (const files of listProcessBundles(program))
      verified.push({ newClass, ...files, ...(await compareFiles(files.bundle, folderOf(files.bundle), sources)) })
  return verified
}

async function compareFiles(
  bundle: string,
  bundleFolder: string,
  sources: readonly ProgramFiles[]
): Promise<Pick<VerifiedProgram, 'same' | 'folder' | 'changed'>> {
  const match = sources.find(each => each.bundle === bundle)
  if (match !== undefined) return { same: true, folder: match.source }
  if (sources.length === 0 || !existsSync(bundleFolder))
    return { same: false, ...omitUndefined({ folder: sources[0]?.source }) }
  const { manifest } = await verifyBundleWithExpectedId(bundle, bundleFolder)
  const [nearest] = sources
    .map(each => ({
      folder: each.source,
      changed: Object.values(diffManifests(manifest, each.manifest)).flat().sort()
    }))
    .sort((a, b) => a.changed.length - b.changed.length)
  return { same: false, ...nearest }
}

/** Says for each class and scheduling function whether its bundle matches the source. If one differs, the text also lists common causes. */
function formatVerifiedModules(
  classes: readonly VerifiedClass[],
  functions: readonly VerifiedFunction[],
  io: Io
): readonly string[] {
  function lineOf(name: string, each: Omit<VerifiedClass, 'newClass'>, uncompared: string): string {
    const head = `${name}, bundle ${each.bundle.slice(0, 16)}`
    if (each.module === undefined) return io.style('yellow', `${head}: ${uncompared}`)
    const assets = each.assets === undefined ? '' : ` with the assets in ${relative(io.cwd, each.assets)}`
    if (each.same) return `${head}: matches ${relative(io.cwd, each.module)}${assets}.`
    const hint = each.renamed === undefined ? '' : ` The file name counts too, and the bundle has ${each.renamed}.`
    return io.style('yellow', `${head}: does NOT match ${relative(io.cwd, each.module)}${assets}.${hint}`)
  }
  const noClass = 'NOT compared, because none of the given modules belongs to this class.'
  const noFunction = 'NOT compared. Add its source file to the modules.'
  const lines = [
    ...classes.flatMap(each => [
      lineOf(each.newClass, each, noClass),
      ...(each.oldSources ?? []).map(
        origin => `  It contains old sources from ${origin}. Peers run them, so review them too.`
      )
    ]),
    ...functions.map(each => lineOf(`Scheduling function ${each.entry}`, each, noFunction))
  ]
  return [...classes, ...functions].some(each => !each.same && each.module !== undefined)
    ? [...lines, '', mismatchCausesHint]
    : lines
}

const changedShownMax = 10

/** Says for each platform of a program whether its bundle matches one of the reviewer's folders. */
function formatVerifiedPrograms(programs: readonly VerifiedProgram[], io: Io): readonly string[] {
  if (programs.length === 0) return []
  const lines = programs.flatMap(({ newClass, process = newClass, platform, bundle, same, folder, changed = [] }) => {
    const name = `Files of ${process} (${platform}), bundle ${bundle.slice(0, 16)}`
    if (folder === undefined) return io.style('yellow', `${name}: NOT compared. Name their folder too.`)
    const shown = isAbsolute(folder) ? relative(io.cwd, folder) : folder
    if (same) return `${name}: match ${shown}.`
    return [
      io.style('yellow', `${name}: do NOT match ${shown}.`),
      ...changed.slice(0, changedShownMax).map(path => `  differs   ${path}`),
      ...(changed.length > changedShownMax ? [`  and ${changed.length - changedShownMax} more`] : [])
    ]
  })
  return [
    ...lines,
    'Peers run the commands in the proposal, not those in the source. To read them, run this command without sources.'
  ]
}

const mismatchCausesHint =
  'Common causes: you have another commit of the source, or another release of Instar or of a dependency than the author. To install the releases of the lockfile, run npm ci --ignore-scripts.'

/** Whether the bundle of a scheduling function matches the source code. */
interface VerifiedFunction extends CodeRef {
  readonly same: boolean
  /** The source module. Absent if none of the given modules has the file name of the function. */
  readonly module?: string
}

/**
 * Rebuilds a scheduling function and compares the result with its bundle. It never runs the code.
 *
 * @param modules absolute paths of candidate sources. The last path with a matching file name is used
 */
async function verifyFunction(code: CodeRef, modules: readonly string[]): Promise<VerifiedFunction> {
  const { buildScheduleBundle, toScheduleEntryName } = await import('@instar/bundler')
  const module = modules.findLast(each => toScheduleEntryName(each) === code.entry)
  if (module === undefined) return { ...code, same: false }
  const built = await buildScheduleBundle(module)
  return { ...code, module, same: built.bundle === code.bundle }
}
