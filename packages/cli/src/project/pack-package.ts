// Instar's packages are not on a registry, so npm must never try to download them. A packed package therefore contains all Instar packages
// that it uses (`bundleDependencies`). Only third-party packages come from the registry.
import { execFile } from 'node:child_process'
import { copyFile, cp, readFile, rm, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { InstarError, messageOf } from '@instar/formats'
import { createTemporaryFolder } from '@instar/node/control'

type Dependencies = Readonly<Record<string, string>>

interface PackageManifest {
  readonly name: string
  readonly version: string
  readonly files: readonly string[]
  readonly exports: object
  readonly dependencies?: Dependencies
  /**
   * The third-party dependencies of a package that is bundled inside another package. If they were listed in `dependencies`, npm would
   * expect them to be bundled too.
   */
  readonly hoistedDependencies?: Dependencies
}

/** An Instar package of this installation. */
export interface InstalledPackage {
  readonly folder: string
  readonly manifest: PackageManifest
  readonly dependencies: Dependencies
  /** The name of the file that {@link packInstarPackage} writes. */
  readonly packedFile: string
}

/** Finds an Instar package by its full name, such as `@instar/client`. */
export async function findInstarPackage(name: string): Promise<InstalledPackage> {
  const file = createRequire(import.meta.url).resolve(`${name}/package.json`)
  const manifest = JSON.parse(await readFile(file, 'utf8')) as PackageManifest
  return {
    folder: dirname(file),
    manifest,
    dependencies: { ...manifest.dependencies, ...manifest.hoistedDependencies },
    packedFile: `${name.slice(1).replace('/', '-')}-${manifest.version}.tgz`
  }
}

/**
 * Packs an Instar package and its Instar dependencies into one file for `npm install`. Returns the file name.
 *
 * @param destination the absolute path of an existing folder
 * @param plugin a package such as `program`, which the packed one then exports as `./program`. A plug-in must share its host's copies of
 *   the other packages, so it cannot be packed alone
 * @throws InstarError PackFailed
 */
export async function packInstarPackage(name: string, destination: string, plugin?: string): Promise<string> {
  const found = await findInstarPackage(name)
  const main = plugin === undefined ? found : withPlugin(found, plugin)
  const bundled = await collectInstarDependencies(main)
  const stage = createTemporaryFolder('instar-pack-')
  try {
    await copyPackage(main, stage, {
      dependencies: Object.fromEntries([main, ...bundled].flatMap(each => Object.entries(each.dependencies))),
      bundleDependencies: bundled.map(each => each.manifest.name)
    })
    for (const extension of plugin === undefined ? [] : ['js', 'd.ts'])
      await writeFile(join(stage, 'dist', `plugin.${extension}`), `export * from '@instar/${plugin}'\n`)
    for (const each of bundled)
      await copyPackage(each, join(stage, 'node_modules', each.manifest.name), {
        hoistedDependencies: each.dependencies
      })
    await promisify(execFile)('npm', ['pack', '--offline', '--loglevel=error'], { cwd: stage })
    await copyFile(join(stage, found.packedFile), join(destination, main.packedFile))
    return main.packedFile
  } catch (cause) {
    throw new InstarError(
      'PackFailed',
      `Cannot pack ${name} (${messageOf(cause).trim()}): check that npm is installed and can write to ${destination}.`,
      { cause }
    )
  } finally {
    await rm(stage, { recursive: true, force: true })
  }
}

function withPlugin(
  { folder, manifest, dependencies, packedFile }: InstalledPackage,
  plugin: string
): InstalledPackage {
  const entry = { types: './dist/plugin.d.ts', default: './dist/plugin.js' }
  return {
    folder,
    manifest: { ...manifest, exports: { ...manifest.exports, [`./${plugin}`]: entry } },
    dependencies: { ...dependencies, [`@instar/${plugin}`]: manifest.version },
    packedFile: packedFile.replace(`-${manifest.version}`, `-${plugin}$&`)
  }
}

/** Finds the Instar packages that a package uses, directly or through others. */
async function collectInstarDependencies(main: InstalledPackage): Promise<readonly InstalledPackage[]> {
  const found = new Map([[main.manifest.name, main]])
  for (const { dependencies } of found.values())
    for (const name of Object.keys(dependencies))
      if (name.startsWith('@instar/') && !found.has(name)) found.set(name, await findInstarPackage(name))
  return [...found.values()].slice(1)
}

/**
 * Copies the published files of a package. Removes the scripts and the dependencies from the copied `package.json`, and adds the properties
 * in `fields`.
 */
async function copyPackage({ folder, manifest }: InstalledPackage, to: string, fields: object): Promise<void> {
  const excluded = manifest.files.filter(each => each.startsWith('!')).map(each => join(folder, each.slice(1)))
  // Skip source maps, because the package does not contain the sources that they refer to.
  const filter = (path: string): boolean => !path.endsWith('.map') && !excluded.includes(path)
  for (const path of ['README.md', ...manifest.files.filter(each => !each.startsWith('!'))])
    await cp(join(folder, path), join(to, path), { recursive: true, filter })
  const kept = Object.entries(manifest).filter(([key]) => !/^scripts$|dependencies$/i.test(key))
  await writeFile(join(to, 'package.json'), JSON.stringify({ ...Object.fromEntries(kept), ...fields }, undefined, 2))
}
