import { existsSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import type { BuiltBundle, SourceDifference } from '@instar/bundler'
import { codeOfUpgrade, InstarError, type ClassUpgrade, type Descriptor } from '@instar/core'
import { bundleFolderOf } from '@instar/node/control'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import type { PeerOptions } from '../options/common.js'
import { dataDirectoryOf } from '../options/data-directory.js'
import { readProposal } from './proposal-file.js'
import { readTrust } from './read-trust.js'
import { readNamedBundle } from './upload-bundles.js'
import { routelessBundle } from './program-folder.js'

/** A proposed or published version, and a function that returns the folder of each of its bundles. */
export interface NamedVersion {
  readonly descriptor: Descriptor
  readonly folderOf: (bundle: string) => string
}

/** Whether the bundle of a class matches the source code, and what differs. */
export interface VerifiedClass extends Pick<ClassUpgrade, 'newClass' | 'bundle'> {
  readonly same: boolean
  /** The source module of the class. Absent if none of the given modules belongs to it. */
  readonly module?: string
  /** The module's file name in the bundle. Present only if the bundle differs from the source in nothing but this name. */
  readonly renamed?: string
  /** The first difference between bundle and source. Absent if they are equal, or if this machine does not have the published bundle. */
  readonly difference?: SourceDifference
}

/**
 * Finds a version by its proposal file or its number. To find it by number, the local peer must be running.
 *
 * @throws InstarError `BadInput` if the proposal is not for an upgrade, or if the version does not exist
 */
export async function findVersion(named: string, options: PeerOptions, io: Io): Promise<NamedVersion> {
  const number = /^v?([1-9]\d*)$/.exec(named)?.[1]
  if (number === undefined) {
    const path = resolve(io.cwd, named)
    const proposal = await readProposal(path)
    if (proposal.kind !== 'upgrade')
      throw new InstarError('BadInput', `${named} is not a proposal for an upgrade, so it has no code to verify.`)
    return { descriptor: proposal.change.descriptor, folderOf: bundle => join(dirname(path), 'bundles', bundle) }
  }
  const { upgrades } = await withPeer(options, io, async client => readTrust(client, io.now()))
  const found = upgrades.find(each => each.version === Number(number))
  if (found === undefined)
    throw new InstarError('BadInput', `The network has no version ${number}. Its newest version is ${upgrades.length}.`)
  const data = dataDirectoryOf(options, io)
  return { descriptor: found.descriptor, folderOf: bundle => bundleFolderOf(data, bundle) }
}

/**
 * Builds the source modules again and compares the results with the bundles of a version. It never runs the code.
 *
 * @param modules absolute paths
 * @throws InstarError `BundleBuildFailed`, or `BadInput` if a module belongs to none of the classes
 */
export async function verifyBundles(
  { descriptor, folderOf }: NamedVersion,
  modules: readonly string[]
): Promise<readonly VerifiedClass[]> {
  const { buildBundle } = await import('@instar/bundler')
  const sources: Source[] = []
  for (const module of modules) sources.push({ module, built: await buildBundle({ entry: module }) })
  const compared = new Set<Source>()
  const verified: VerifiedClass[] = []
  // Instar itself generates the module of a program that is released as a folder.
  const generated = (await routelessBundle()).bundle
  for (const upgrade of descriptor.classes.filter(each => each.bundle !== generated)) {
    const { newClass, bundle } = upgrade
    const source = sourceOf(upgrade, sources, descriptor.classes)
    if (source !== undefined) compared.add(source)
    const found = source === undefined ? { same: false } : await compare(upgrade, source, folderOf(bundle))
    verified.push({ newClass, bundle, ...found })
  }
  const unused = sources.find(each => !compared.has(each))
  if (unused !== undefined)
    throw new InstarError(
      'BadInput',
      `${unused.module} belongs to no bundle of version ${descriptor.version}. Its bundles were built from ${descriptor.classes
        .flatMap(codeOfUpgrade)
        .map(each => each.entry)
        .join(', ')}.`
    )
  return verified
}

interface Source {
  readonly module: string
  readonly built: BuiltBundle
}

/**
 * Finds the source module of a bundle. The first choice is a module that builds an identical bundle, the second a module with the same file
 * name. A single module is always paired with a single bundle.
 */
function sourceOf(
  { bundle, entry }: ClassUpgrade,
  sources: readonly Source[],
  classes: readonly ClassUpgrade[]
): Source | undefined {
  const isOnly = sources.length === 1 && new Set(classes.map(each => each.bundle)).size === 1
  return (
    sources.find(({ built }) => built.bundle === bundle) ??
    sources.find(({ built }) => built.entry === entry) ??
    (isOnly ? sources[0] : undefined)
  )
}

async function compare(
  { bundle, entry }: ClassUpgrade,
  { module, built }: Source,
  folder: string
): Promise<Omit<VerifiedClass, 'newClass' | 'bundle'>> {
  if (built.bundle === bundle) return { same: true, module }
  const code = await codeIn(folder, bundle, entry)
  if (code === undefined) return { same: false, module }
  if (Buffer.from(built.files.get(built.entry) ?? []).equals(code)) return { same: false, module, renamed: entry }
  const { compareWithSource } = await import('@instar/bundler')
  return { same: false, module, difference: await compareWithSource(code.toString(), module) }
}

/** Returns the code in a bundle after checking the bundle's hash, or undefined if this machine does not have the bundle. */
async function codeIn(folder: string, bundle: string, entry: string): Promise<Buffer | undefined> {
  if (!existsSync(folder)) return undefined
  const held = await readNamedBundle(bundle, folder)
  return Buffer.from(held.files.get(entry) ?? [])
}
