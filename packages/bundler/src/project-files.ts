import { existsSync, readFileSync, realpathSync, statSync, type Stats } from 'node:fs'
import { createRequire } from 'node:module'
import { homedir } from 'node:os'
import { basename, dirname, join, sep } from 'node:path'
import { isInsideFolder, resolveRealPath } from '@instar/disk'
import type { Plugin } from 'esbuild'

/**
 * Returns the `node_modules` folders that contain Instar's own copy of the authoring functions. Builds use this copy if the author has not
 * installed one.
 */
export function listInstarModuleFolders(): string[] {
  const folders = createRequire(import.meta.url).resolve.paths('@instar/simulator-runtime') ?? []
  return folders.filter(folder => existsSync(join(folder, '@instar', 'simulator-runtime')))
}

/**
 * An esbuild plugin that restricts imports to the project and its installed packages. All members read bundles, so a malicious module must
 * not be able to import the user's private files.
 * The project is the enclosing Git repository, or else the nearest folder with a `package.json`, or else the module's folder.
 *
 * @param source absolute path of the module
 */
export function createImportRestrictionPlugin(source: string): Plugin {
  const validateFile = createProjectFileValidator(source)
  return {
    name: 'only-project-files',
    setup: build => {
      build.onLoad({ filter: /.*/, namespace: 'file' }, ({ path }) => {
        const text = validateFile(realpathSync(path))
        return text === undefined ? undefined : { errors: [{ text }] }
      })
    }
  }
}

/**
 * Returns a function that explains why a file may not be bundled with `source`, or returns undefined if the file is allowed.
 *
 * @param isOpen whether other users can read `source`. If so, the function refuses a file that only its owner can read
 */
export function createProjectFileValidator(
  source: string,
  isOpen = isReadableByOthers(source)
): (path: string, found?: Stats) => string | undefined {
  const folder = dirname(resolveModulePath(source))
  const project = findProjectRoot(folder)
  const isLinked = createLinkedPackageCheck([
    ...listFolderAndAncestors(folder).map(each => join(each, 'node_modules')),
    ...listInstarModuleFolders()
  ])

  return (path, found) => {
    if (path.includes(`${sep}node_modules${sep}`)) return undefined
    if (isOpen && !isReadableByOthers(path, found))
      return `${path} is readable only by its owner, like a private key: a bundle is public, so it must not contain such a file`
    if (isInsideFolder(project, path) || isLinked(path)) return undefined
    return `${path} lies outside of the project ${project}: a bundle may contain only files of the project and of installed packages`
  }
}

/**
 * Makes the path of a module absolute, and resolves the symbolic links in its folder. If the module itself is a link, the module belongs to
 * the folder of the link, and not to the folder of its target.
 */
export function resolveModulePath(path: string): string {
  return join(resolveRealPath(dirname(path)), basename(path))
}

/** Returns a folder and all folders above it, the nearest first. */
export function listFolderAndAncestors(folder: string): readonly string[] {
  return dirname(folder) === folder ? [folder] : [folder, ...listFolderAndAncestors(dirname(folder))]
}

function findProjectRoot(folder: string): string {
  const home = realpathSync(homedir())
  // Never treat the home directory or a folder above it as the project, even if it is a Git repository. Some users keep their settings in
  // such a repository.
  const candidates = listFolderAndAncestors(folder).filter(each => !isInsideFolder(each, home))
  const marked = (name: string): string | undefined => candidates.find(each => existsSync(join(each, name)))
  return marked('.git') ?? marked('package.json') ?? folder
}

/** Whether the group or all users may read a file. */
export function isReadableByOthers(path: string, { mode } = statSync(path)): boolean {
  return (mode & 0o044) !== 0
}

/** Creates a function that checks whether a file belongs to a package that is symlinked into `node_modules`, as in npm workspaces. */
function createLinkedPackageCheck(places: readonly string[]): (path: string) => boolean {
  const known = new Map<string, boolean>()
  const isPackage = (folder: string): boolean => {
    const manifest = join(folder, 'package.json')
    if (!existsSync(manifest)) return false
    const { name } = JSON.parse(readFileSync(manifest, 'utf8')) as { readonly name?: unknown }
    if (typeof name !== 'string') return false
    return places.some(place => existsSync(join(place, name)) && realpathSync(join(place, name)) === folder)
  }
  return path =>
    listFolderAndAncestors(dirname(path)).some(folder => {
      const isLinked = known.get(folder) ?? isPackage(folder)
      known.set(folder, isLinked)
      return isLinked
    })
}
