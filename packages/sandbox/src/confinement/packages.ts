import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** Returns the `node_modules` and `package.json` of a folder and of all folders above it. Node reads them to find and load modules. */
export function listModuleLookupPaths(folder: string): readonly string[] {
  return listFolderAndAncestors(folder)
    .flatMap(each => [join(each, 'node_modules'), join(each, 'package.json')])
    .filter(existsSync)
}

/**
 * Returns the folders of a package and of all its dependencies. For each folder, the list also contains its real path. Other packages in
 * the same `node_modules` are left out, because they can contain symbolic links to any path.
 */
export function listPackageFolders(root: string): readonly string[] {
  const known = packagesByRoot.get(root)
  if (known !== undefined) return known
  const found = new Set<string>()
  const waiting = [root]
  for (let folder = waiting.pop(); folder !== undefined; folder = waiting.pop()) {
    if (found.has(folder)) continue
    const real = realpathSync(folder)
    found.add(folder).add(real)
    waiting.push(...findDependencyFolders(real))
  }
  packagesByRoot.set(root, [...found])
  return [...found]
}

/** Caches the results of `listPackageFolders`. They stay valid, because no package is installed while this process runs. */
const packagesByRoot = new Map<string, readonly string[]>()

interface Dependencies {
  readonly dependencies?: Readonly<Record<string, string>>
  readonly optionalDependencies?: Readonly<Record<string, string>>
  /**
   * Present if this Instar package is bundled inside another package. Lists the dependencies that were moved to the outer package's
   * `dependencies` when that package was packed.
   */
  readonly hoistedDependencies?: Readonly<Record<string, string>>
}

function findDependencyFolders(folder: string): readonly string[] {
  const { dependencies, optionalDependencies, hoistedDependencies } = JSON.parse(
    readFileSync(join(folder, 'package.json'), 'utf8')
  ) as Dependencies
  return Object.keys({ ...dependencies, ...optionalDependencies, ...hoistedDependencies }).flatMap(name => {
    const places = listFolderAndAncestors(folder).map(each => join(each, 'node_modules', name))
    // An optional dependency can be missing on this platform.
    return places.find(place => existsSync(join(place, 'package.json'))) ?? []
  })
}

/** Returns the folder and all its ancestors, nearest first. */
function listFolderAndAncestors(folder: string): readonly string[] {
  return dirname(folder) === folder ? [folder] : [folder, ...listFolderAndAncestors(dirname(folder))]
}
