// Finds the migration steps of a program in its built bundles, so that the release's descriptor lists exactly the step files that peers receive.

import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import type { ProgramFiles } from '@instar/bundler'
import {
  imageTreePath,
  InstarError,
  isMigrationStepFileName,
  iterateImageEntries,
  listReleasedChannels,
  migrationStepsMax,
  newestVersionInChannel,
  sha256Hex,
  sortMigrationStepNames,
  versionEntryOf,
  type ManifestFile,
  type MigrationSteps,
  type Program,
  type VersionLog
} from '@instar/formats'
import { findLastServiceVersionUpTo, type BuiltProgram } from '@instar/planner'
import { bundleFolderOf } from '@instar/node/control'
import { findManifestWithExpectedId } from './file-changes.js'

/** A file, folder or symbolic link in a bundle. `hash` is set only for an executable file. */
interface BundleEntry {
  readonly path: string
  readonly isFolder?: boolean
  readonly hash?: (() => string) | undefined
}

/**
 * Returns the migration steps in the folder `migrations`, with their hashes. Hidden files and subfolders do not count as steps, so they can
 * hold shared code.
 *
 * @throws InstarError BadInput
 */
export function collectMigrationStepFiles(program: Program, bundles: readonly ProgramFiles[]): MigrationSteps['files'] {
  const { migrations } = program
  if (migrations === undefined) return {}
  const refuse = (problem: string): never => {
    throw new InstarError('BadInput', `The steps in ${migrations} cannot be released, because ${problem}.`)
  }
  const platforms = listFolderEntries(migrations, program, bundles).map(inside => {
    if (inside.length === 0)
      refuse(
        `the ${program.image ? 'main image' : 'release'} has no such folder: give a path inside it, or write --migrations none`
      )
    return new Map(inside.filter(each => !each.isFolder).map(each => [each.path, each.hash]))
  })
  const names = sortMigrationStepNames(platforms.flatMap(each => [...each.keys()])).filter(name => !/^\.|\//.test(name))
  if (names.length > migrationStepsMax)
    refuse(`there are more than ${migrationStepsMax}: run your own tool with --on-upgrade instead`)
  return Object.fromEntries(
    names.map(name => {
      if (!isMigrationStepFileName(name))
        refuse(`${name} is not a valid name: begin with a letter or a digit, and use at most 120 of these and _ . + -`)
      if (platforms.some(each => !each.has(name))) refuse(`only some platforms have ${name}: add it to the others`)
      const hashes = platforms.map(
        each =>
          each.get(name)?.() ??
          refuse(`${name} is not an executable file: run chmod +x on it, or move it out of that folder`)
      )
      return [name, sha256Hex(hashes.join()).slice(0, 8)]
    })
  )
}

/**
 * Refuses a release that does not set `--migrations`, although it contains the folder that a recent release used for its migration steps.
 * Without the option, the steps in that folder would not run, so the new code would start on unconverted data.
 * @throws InstarError BadInput
 */
export function assertMigrationsOptionNotOmitted(
  { program, bundles }: BuiltProgram,
  log: VersionLog,
  module?: string
): void {
  const newest = listReleasedChannels(log).map(
    each => versionEntryOf(log, findLastServiceVersionUpTo(log, newestVersionInChannel(log, each) ?? 1)).descriptor
  )
  for (const version of program.migrations === undefined
    ? newest.flatMap(each => [each.version, ...each.supersedes])
    : []) {
    const folder = versionEntryOf(log, version).descriptor.classes.find(each => each.program)?.program?.migrations
    if (
      folder !== undefined &&
      listFolderEntries(folder, program, bundles)
        .flat()
        .some(each => each.hash)
    )
      throw new InstarError(
        'BadInput',
        `Version ${version} has its steps in ${folder}. This release has that folder too, but does not inherit the option: ${module === undefined ? `add --migrations ${folder}, or --migrations none` : `add \`migrations\` to ${module}, or remove the folder`}.`
      )
  }
}

/**
 * Returns the migration step files that the `earlier` release already contained, but as ordinary files, because it did not set `migrations`
 * (see `BuiltProgram.shipped`). The list is empty if the local peer lacks the earlier release's bundle.
 */
export async function listStepFilesInEarlierRelease(
  { program, steps = {} }: BuiltProgram,
  earlier: Program | undefined,
  dataDirectory: string
): Promise<string[]> {
  if (program.migrations === undefined || earlier === undefined || earlier.migrations !== undefined) return []
  const folder = folderInBundle(program.migrations, program)
  const [id = ''] = Object.values(earlier.files)
  const paths = new Set(
    (await findManifestWithExpectedId(bundleFolderOf(dataDirectory, id), id))?.files.map(each => each.path)
  )
  return Object.keys(steps).filter(name => paths.has(folder + name))
}

function folderInBundle(path: string, { image }: Pick<Program, 'image'>): string {
  return image === undefined ? posix.join(path, '/') : `${posix.resolve(image.cwd ?? '/', path).slice(1)}/`
}

/**
 * Lists the contents of the folder `path` in the bundle of the program's main process. Returns one list for each platform. The listed paths
 * are relative to the folder.
 */
function listFolderEntries(path: string, { files, image }: Program, bundles: readonly ProgramFiles[]): BundleEntry[][] {
  const folder = folderInBundle(path, { image })
  return bundles
    .filter(each => Object.values(files).includes(each.bundle))
    .map(bundle =>
      (image === undefined ? entriesOfFolder(bundle) : entriesOfImage(bundle, folder))
        .filter(each => (each.isFolder ? `${each.path}/` : each.path).startsWith(folder))
        .map(each => ({ ...each, path: each.path.slice(folder.length) }))
    )
}

function entriesOfFolder({ manifest: { files, links = [], folders = [] } }: ProgramFiles): BundleEntry[] {
  const toEntry = (path: string, file?: ManifestFile): BundleEntry => ({
    path,
    hash: file?.executable && (() => file.sha256)
  })
  const byPath = new Map(files.map(each => [each.path, each]))
  return [
    ...files.map(each => toEntry(each.path, each)),
    ...links.map(each => toEntry(each.path, byPath.get(each.target))),
    ...folders.map(path => ({ path, isFolder: true }))
  ]
}

function entriesOfImage({ source }: ProgramFiles, folder: string): BundleEntry[] {
  const entries = []
  for (const each of iterateImageEntries(readFileSync(join(source, imageTreePath))))
    if (`${each.path}/`.startsWith(folder)) entries.push(each)
  return entries.map(entry => {
    if (entry.kind !== 'file' || (entry.mode & 0o100) === 0)
      return { path: entry.path, isFolder: entry.kind === 'folder' }
    const [file, offset, bytes] = entry.packed ?? [entry.path, 0, Infinity]
    return {
      path: entry.path,
      hash: () => sha256Hex(readFileSync(join(source, file)).subarray(offset, offset + bytes))
    }
  })
}
