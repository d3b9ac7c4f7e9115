// Installs packed packages into an empty project, without a registry. The project gets only the dependencies that the packed files
// declare, so a missing dependency fails as it would for a user.

import { execFile } from 'node:child_process'
import { copyFileSync, existsSync, globSync, linkSync, mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { createTemporaryFolder } from '@instar/disk'
import { errorCodeOf } from '@instar/formats'
import { onTestFinished } from 'vitest'
import { packInstarPackage } from '../../packages/cli/src/project/pack-package.js'

type Manifest = Partial<Record<'dependencies' | 'optionalDependencies', Record<string, string>>> & { version: string }

/** A project outside the clone. It is removed when the test ends. */
export interface PackedProject {
  readonly folder: string
  /** The names of all installed packages, including those inside the packed files. */
  readonly packages: readonly string[]
}

const clone = join(import.meta.dirname, '../..')
const run = promisify(execFile)
const readManifest = (folder: string) => JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as Manifest

/** Installs packages by their full names, where `@instar/node+program` adds a plug-in. It packs Instar's packages as `npm run pack` does, and takes all others from the clone. */
export async function installPackedProject(...names: readonly string[]): Promise<PackedProject> {
  const folder = createTemporaryFolder('instar-packed-')
  onTestFinished(() => rm(folder, { recursive: true, force: true, maxRetries: 5 }))
  const isOwn = (name: string): boolean => name.startsWith('@instar/')
  const packages = new Set(names)
  /** For each third-party package of the project, its folder in the clone. */
  const sources = new Map<string, string>()
  const add = (name: string, source: string | undefined, user: string): void => {
    const visible = findPackage(name, user, path => sources.has(path))
    if (source === undefined || (visible !== undefined && sources.get(visible) === source)) return
    // As in npm, a second version goes into the package that needs it.
    sources.set(join(visible === undefined ? folder : user, 'node_modules', name), source)
    packages.add(name)
  }
  for (const name of names.filter(each => !isOwn(each))) add(name, findPackage(name, clone), folder)
  for (const [name = '', plugin] of names.filter(isOwn).map(each => each.split('+'))) {
    const target = join(folder, 'node_modules', name)
    mkdirSync(target, { recursive: true })
    await run('tar', [
      '-xzf',
      join(folder, await packInstarPackage(name, folder, plugin)),
      '--strip-components=1',
      '-C',
      target
    ])
    for (const [dependency, version] of Object.entries(readManifest(target).dependencies ?? {})) {
      if (isOwn(dependency)) packages.add(dependency)
      else add(dependency, findPinnedPackage(dependency, version), target)
    }
  }
  for (const [target, source] of sources) {
    linkPackage(source, target)
    const { dependencies, optionalDependencies } = readManifest(source)
    // The clone lacks the optional packages of other platforms.
    for (const name of Object.keys({ ...dependencies, ...optionalDependencies }))
      add(name, findPackage(name, source), target)
  }
  return { folder, packages: [...packages].sort() }
}

/** Vitest sets NODE_PATH, through which `require` would find the packages of the clone. */
export const projectEnv = { ...process.env, NODE_PATH: '' }

/** Saves the first `js` block of an installed package's README as `example.mjs` in the project, and returns its code. */
export async function saveReadmeExample({ folder }: PackedProject, name: string): Promise<string> {
  const readme = readFileSync(join(folder, 'node_modules', name, 'README.md'), 'utf8')
  const code = /^```js\n([\s\S]*?)^```/m.exec(readme)?.[1]
  if (code === undefined) throw new Error(`the README of ${name} has no example`)
  await writeFile(join(folder, 'example.mjs'), code)
  return code
}

/**
 * Runs the example of an installed package's README in the project.
 * @returns the printed lines, and the lines that the comments after `console.log(…)` promise
 */
export async function runReadmeExample(
  project: PackedProject,
  name: string,
  nodeOptions: readonly string[] = []
): Promise<{ printed: string[]; promised: string[] }> {
  const code = await saveReadmeExample(project, name)
  const { stdout } = await run(process.execPath, [...nodeOptions, 'example.mjs'], {
    cwd: project.folder,
    env: projectEnv
  })
  return { printed: stdout.trimEnd().split('\n'), promised: code.match(/(?<=console\.log\(.*\) \/\/ ).*/g) ?? [] }
}

/** Searches like Node: in the node_modules of a folder, and of every folder above it. */
function findPackage(name: string, from: string, exists: (path: string) => boolean = existsSync): string | undefined {
  const folder = join(from, 'node_modules', name)
  if (exists(folder)) return folder
  return from === dirname(from) ? undefined : findPackage(name, dirname(from), exists)
}

/** Finds the version that Instar's packages use. The root of the clone may have another version, for a development tool. */
function findPinnedPackage(name: string, version: string): string {
  const found = globSync(`{.,packages/*}/node_modules/${name}`, { cwd: clone })
    .map(path => join(clone, path))
    .find(path => version.split('@').at(-1) === readManifest(path).version)
  if (found === undefined) throw new Error(`the clone has not installed ${name} ${version}`)
  return found
}

/** Makes hard links to a package's files. Through a symbolic link, Node would find the other packages of the clone. */
function linkPackage(source: string, target: string): void {
  mkdirSync(target, { recursive: true })
  for (const entry of readdirSync(source, { withFileTypes: true })) {
    const [from, to] = [join(source, entry.name), join(target, entry.name)]
    if (entry.isFile()) linkOrCopy(from, to)
    else if (entry.isDirectory() && entry.name !== 'node_modules') linkPackage(from, to)
  }
}

function linkOrCopy(from: string, to: string): void {
  try {
    linkSync(from, to)
  } catch (error) {
    // A hard link cannot cross file systems, or point to a file of another user.
    if (errorCodeOf(error) !== 'EXDEV' && errorCodeOf(error) !== 'EPERM') throw error
    copyFileSync(from, to)
  }
}
