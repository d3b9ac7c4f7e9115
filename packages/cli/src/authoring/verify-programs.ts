import { existsSync } from 'node:fs'
import type { ProgramFiles } from '@instar/bundler'
import { defined, InstarError, type Manifest } from '@instar/core'
import { verifyNamedBundle } from './upload-bundles.js'
import type { NamedVersion } from './verify-bundles.js'

/** Whether a program's bundle for one platform matches a folder, and what differs. */
export interface VerifiedProgram {
  readonly newClass: string
  readonly platform: string
  readonly bundle: string
  readonly same: boolean
  /** The folder that matches, or else the most similar one. Absent if no folder was given. */
  readonly folder?: string
  /** The paths that differ. Absent if all are equal, or if this machine does not have the bundle. */
  readonly changed?: readonly string[]
}

/**
 * Compares the program bundles of a version with folders that the reviewer names. The folder paths are not read from the author's module,
 * because that would run the author's code.
 *
 * @throws InstarError `BundleBuildFailed`, or `BadInput` if folders are given for a version without a program
 */
export async function verifyPrograms(
  { descriptor, folderOf }: NamedVersion,
  folders: readonly string[]
): Promise<readonly VerifiedProgram[]> {
  const { readProgramFiles } = await import('@instar/bundler')
  if (folders.length > 0 && descriptor.classes.every(each => each.program === undefined))
    throw new InstarError('BadInput', `Version ${descriptor.version} has no program: leave out --files.`)
  const sources = await Promise.all(folders.map(folder => readProgramFiles(folder)))
  const verified: VerifiedProgram[] = []
  for (const { newClass, program } of descriptor.classes)
    for (const [platform, bundle] of Object.entries(program?.files ?? {}))
      verified.push({ newClass, platform, bundle, ...(await compare(bundle, folderOf(bundle), sources)) })
  return verified
}

async function compare(
  bundle: string,
  bundleFolder: string,
  sources: readonly ProgramFiles[]
): Promise<Pick<VerifiedProgram, 'same' | 'folder' | 'changed'>> {
  const match = sources.find(each => each.bundle === bundle)
  if (match !== undefined) return { same: true, folder: match.folder }
  if (sources.length === 0 || !existsSync(bundleFolder))
    return { same: false, ...defined({ folder: sources[0]?.folder }) }
  const { manifest } = await verifyNamedBundle(bundle, bundleFolder)
  const [nearest] = sources
    .map(source => ({ folder: source.folder, changed: changedPaths(manifest, source.manifest) }))
    .sort((a, b) => a.changed.length - b.changed.length)
  return { same: false, ...nearest }
}

function changedPaths(signed: Manifest, reviewed: Manifest): readonly string[] {
  const a = contentsOf(signed)
  const b = contentsOf(reviewed)
  return [...new Set([...a.keys(), ...b.keys()])].filter(path => a.get(path) !== b.get(path)).sort()
}

function contentsOf({ files, links = [] }: Manifest): ReadonlyMap<string, string> {
  return new Map([
    ...files.map(
      ({ path, sha256, executable }) => [path, `${executable === true ? 'executable' : 'file'} ${sha256}`] as const
    ),
    ...links.map(({ path, target }) => [path, `link ${target}`] as const)
  ])
}
