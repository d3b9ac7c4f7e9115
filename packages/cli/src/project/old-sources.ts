// An upgrade imports the old class from `.instar-sources/<name>/`, a folder that git ignores. The name determines the content: it is the
// short id of a commit, or `folder-` and the hash of copied files. So an upgrade file says which sources it needs, any clone can recreate
// them, and no folder is ever replaced.

import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { chmod, cp, mkdir, mkdtemp, readdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { basename, dirname, join, parse, relative, resolve, sep } from 'node:path'
import type { BuiltBundle } from '@instar/bundler'
import { InstarError, maybeParseJson, shortenCommit } from '@instar/formats'
import { resolveRealPath } from '@instar/node/control'
import { findEnclosingFolder, GitRepository } from './git.js'

/** The name of the folder that holds the sources of old versions. It lies beside the project's `package.json`. */
const oldSourcesFolderName = '.instar-sources'

const copiedPrefix = 'folder-'
/** Matches a path up to the innermost folder of old sources. */
const folderPattern = /^.*\.instar-sources\/(?:folder-)?[0-9a-f]{12}(?=\/)/
const modulePattern = /\.[cm]?[jt]sx?$/
/** Test runners such as Vitest search ignored folders too, and would run the old tests. */
const testFilePattern = /\.(test|spec)\.[cm]?[jt]sx?$/

/** Returns the path of `.instar-sources` for the project of a module. */
export function findOldSourcesParent(module: string): string {
  const project = findEnclosingFolder(module, 'package.json')
  const root = GitRepository.find(module)?.root
  const nearest = [project, root].filter(each => each !== undefined).sort((a, b) => b.length - a.length)[0]
  return join(nearest ?? dirname(resolveRealPath(module)), oldSourcesFolderName)
}

/** Says where a folder of old sources comes from, such as `commit 3f9a2c1b04de`. */
export function describeOldSourcesOrigin(folder: string): string {
  const name = basename(folder)
  return name.startsWith(copiedPrefix) ? `a copied folder (${join(oldSourcesFolderName, name)})` : `commit ${name}`
}

/** Writes the sources of a commit below `parent`, unless they are there already. Returns their folder. */
export async function checkOutOldSources(repository: GitRepository, commit: string, parent: string): Promise<string> {
  const folder = join(parent, shortenCommit(commit))
  if (existsSync(folder)) return folder
  return createFolder(parent, async staged => {
    await repository.checkOut(commit, staged, path => !testFilePattern.test(path))
    await linkWorkspacePackages(staged, repository.root)
    return basename(folder)
  })
}

/** Copies the sources in a folder below `parent`, without hidden files and installed packages. Returns the folder of the copy. */
export function copyOldSources(source: string, parent: string): Promise<string> {
  return createFolder(parent, async staged => {
    for (const path of await listSourceFiles(source))
      if (!testFilePattern.test(path)) await cp(join(source, path), join(staged, path))
    return nameCopiedFolder(staged)
  })
}

/** Fills a temporary folder and then renames it, so that an interrupted command leaves no partial sources. `fill` returns the final name. */
async function createFolder(parent: string, fill: (staged: string) => Promise<string>): Promise<string> {
  await mkdir(parent, { recursive: true })
  await writeFile(
    join(parent, '.gitignore'),
    '# Instar recreates these sources of old versions. Do not edit them.\n*\n'
  )
  const staged = await mkdtemp(join(parent, '.new-'))
  try {
    await chmod(staged, 0o755)
    const folder = join(parent, await fill(staged))
    await rename(staged, folder).catch((thrown: unknown) => {
      // A folder with this name has the same content.
      if (!existsSync(folder)) throw thrown
    })
    return folder
  } finally {
    await rm(staged, { recursive: true, force: true })
  }
}

/**
 * Lets the old sources import the old packages of an npm workspace. Otherwise they would get the edited ones from the project's
 * `node_modules`. A package whose built files are not in git keeps its current code.
 */
async function linkWorkspacePackages(folder: string, root: string): Promise<void> {
  for (const path of await listSourceFiles(folder)) {
    if (basename(path) !== 'package.json') continue
    const manifest = maybeParseJson(await readFile(join(folder, path), 'utf8')) ?? {}
    const { name, main = 'index.js', exports = main } = manifest as Readonly<Record<string, unknown>>
    const installed = join(root, 'node_modules', String(name))
    if (!existsSync(installed) || resolveRealPath(installed) !== join(root, dirname(path))) continue
    const targets = JSON.stringify(exports).match(/(?<=")[^"]*\.\w+(?="[,}\]]|"$)/g) ?? []
    const exists = (target: string) => existsSync(join(folder, dirname(path), target.replace(/\*.*/, '')))
    if (!targets.every(exists)) continue
    const link = join(folder, 'node_modules', String(name))
    await mkdir(dirname(link), { recursive: true })
    await symlink(relative(dirname(link), join(folder, dirname(path))), link)
  }
}

async function nameCopiedFolder(folder: string): Promise<string> {
  const hash = createHash('sha256')
  for (const path of await listSourceFiles(folder)) hash.update(`${path}\0`).update(await readFile(join(folder, path)))
  return copiedPrefix + hash.digest('hex').slice(0, 12)
}

/** Lists the files below a folder by their sorted relative paths. Leaves out hidden entries, links and installed packages. */
async function listSourceFiles(folder: string, below = ''): Promise<string[]> {
  const paths: string[] = []
  for (const entry of await readdir(join(folder, below), { withFileTypes: true })) {
    if (entry.name.startsWith('.') || entry.name === 'node_modules') continue
    if (entry.isDirectory()) paths.push(...(await listSourceFiles(folder, join(below, entry.name))))
    else if (entry.isFile()) paths.push(join(below, entry.name))
  }
  return paths.sort()
}

/** Lists the modules in a folder of old sources that have the same name as `file`, apart from the extension. */
export async function findModulesByName(folder: string, file: string): Promise<string[]> {
  const paths = await listSourceFiles(folder)
  return paths
    .filter(path => modulePattern.test(path) && parse(path).name === parse(file).name)
    .map(path => join(folder, path))
}

/** Returns the absolute paths of the old modules that a file imports. The module whose default export it imports comes first. */
async function listOldImports(file: string): Promise<string[]> {
  const imports = (await readFile(file, 'utf8')).matchAll(/^import\s+(\w+\b)?[^'"]*['"](\.[^'"]*)['"]/gm)
  return [...imports]
    .sort(([, a], [, b]) => Number(a === undefined || a === 'type') - Number(b === undefined || b === 'type'))
    .flatMap(([, , path = '']) => (folderPattern.test(path) ? resolve(resolveRealPath(dirname(file)), path) : []))
}

/** Returns the files of a project that import old sources, with the folders that they import. */
export async function findUpgradeFiles(project: string): Promise<Map<string, string[]>> {
  const found = new Map<string, string[]>()
  for (const path of (await listSourceFiles(project)).filter(each => modulePattern.test(each))) {
    const folders = listOldSourceFolders(await listOldImports(join(project, path)))
    if (folders.length > 0) found.set(join(project, path), folders)
  }
  return found
}

function listOldSourceFolders(paths: Iterable<string>): string[] {
  return [...new Set([...paths].flatMap(path => folderPattern.exec(path)?.[0] ?? []))]
}

/** Recreates a folder of old sources from its name, unless it exists. @throws InstarError BadInput */
export async function restoreOldSources(folder: string): Promise<void> {
  if (existsSync(folder)) return
  const name = basename(folder)
  if (!name.startsWith(copiedPrefix)) {
    const { repository, commit } = await resolveFolderCommit(folder)
    await checkOutOldSources(repository, commit, dirname(folder))
    return
  }
  // The sources of a released upgrade import a copy that the project itself may still have.
  const outer = join(folder.slice(0, folder.indexOf(oldSourcesFolderName)), oldSourcesFolderName, name)
  if (!existsSync(outer))
    throw new InstarError(
      'BadInput',
      `${folder} is missing, and comes from no commit: run instar upgrade draft <module> --from <folder> with the same files as the author.`
    )
  await copyOldSources(outer, dirname(folder))
}

async function resolveFolderCommit(folder: string): Promise<{ repository: GitRepository; commit: string }> {
  const repository = GitRepository.find(dirname(folder))
  const commit = await repository?.resolve(basename(folder))
  // Compare the id, because git prefers a branch or a tag whose name looks like one.
  if (repository !== undefined && commit?.startsWith(basename(folder)) === true) return { repository, commit }
  throw new InstarError(
    'BadInput',
    `The upgrade needs the sources of commit ${basename(folder)}, which this clone lacks: run git fetch, in a shallow clone with --unshallow.`
  )
}

/**
 * Builds a module, and recreates the old sources that it imports if they are missing. Returns the bundle, and the folders of those
 * sources.
 *
 * @throws InstarError `BundleBuildFailed`, or `BadInput` if old sources cannot be recreated or have been edited
 */
export async function buildWithOldSources(entry: string): Promise<{ built: BuiltBundle; oldSources: string[] }> {
  const { buildBundle, listMissingImports } = await import('@instar/bundler')
  const files = new Set<string>()
  try {
    const built = await buildBundle({ entry, onSource: path => files.add(path) })
    const oldSources = listOldSourceFolders(files)
    for (const folder of oldSources) await assertUnedited(folder, files)
    return { built, oldSources }
  } catch (thrown) {
    const missing = listOldSourceFolders(listMissingImports(thrown, entry)).filter(folder => !existsSync(folder))
    if (missing.length === 0) throw thrown
    for (const folder of missing) await restoreOldSources(folder)
    return buildWithOldSources(entry)
  }
}

/** Git does not show an edit in an ignored folder, for example by an editor's "replace all". The plan would then name the wrong commit. */
async function assertUnedited(folder: string, bundled: ReadonlySet<string>): Promise<void> {
  let edited: string | undefined
  if (basename(folder).startsWith(copiedPrefix)) {
    if ((await nameCopiedFolder(folder)) !== basename(folder)) edited = `A file in ${folder}`
  } else {
    const { repository, commit } = await resolveFolderCommit(folder)
    const changed = (await repository.listChangedFiles(commit, folder)).map(path => join(folder, path))
    edited = changed.find(
      path => bundled.has(path) && !relative(folder, path).split(sep).includes(oldSourcesFolderName)
    )
  }
  if (edited !== undefined)
    throw new InstarError(
      'BadInput',
      `${edited} has been edited, but the sources of an old version must stay as they are: delete ${folder}, and run instar upgrade draft.`
    )
}

/** Whether old sources build the same module as a published bundle has. Assets do not count, because an upgrade bundles no old assets. */
export async function buildsPublishedModule(folder: string, { entry, files }: BuiltBundle): Promise<boolean> {
  for (const module of await findModulesByName(folder, entry)) {
    const rebuilt = await buildWithOldSources(module).catch((thrown: unknown) => {
      // A module that does not build here cannot confirm the sources.
      if (!(thrown instanceof InstarError)) throw thrown
    })
    const [own, published] = [rebuilt?.built.files.get(entry), files.get(entry)]
    if (own !== undefined && published !== undefined && Buffer.compare(own, published) === 0) return true
  }
  return false
}

/**
 * Puts the module of the old class before an upgrade file that imports it from old sources, and recreates those sources. So an author need
 * not type their path. Other lists of modules stay as they are.
 */
export async function withOldClassModule(modules: readonly string[]): Promise<readonly string[]> {
  const [first] = modules
  const [old] = first !== undefined && modulePattern.test(first) && existsSync(first) ? await listOldImports(first) : []
  if (old === undefined) return modules
  for (const folder of listOldSourceFolders([old])) await restoreOldSources(folder)
  // A TypeScript file can be imported by the name of its compiled file.
  return [existsSync(old) ? old : old.replace(/\.([cm]?)js$/, '.$1ts'), ...modules]
}
