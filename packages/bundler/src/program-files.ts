import { constants, copyFileSync, mkdirSync, statSync } from 'node:fs'
import { readdir, realpath, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join, relative, resolve, sep } from 'node:path'
import {
  bundleBytesMax,
  bundleFilesMax,
  defined,
  encodeManifest,
  InstarError,
  messageOf,
  parseManifest,
  type Manifest
} from '@instar/core'
import type { Bundle } from './bundle-files.js'
import { hashFile, sha256 } from './manifest-of.js'
import { isWithin, projectFileCheck } from './project-files.js'

/** The bundle with a program's files for one platform. The files stay in `folder`, because they can be too large for memory. */
export interface ProgramFiles extends Omit<Bundle, 'files'> {
  readonly folder: string
}

/**
 * Folders that are never bundled. `.git` is private. Python rewrites `__pycache__` on first start, which would make the bundle look
 * corrupt.
 */
const skippedNames = new Set(['.git', '__pycache__'])

/**
 * Bundles all files in a folder. The bundle id depends only on names, contents, executable bits and links.
 *
 * @param module absolute path of the author's module. If given, private files and files outside the module's project are rejected
 * @throws InstarError BundleBuildFailed
 */
export async function readProgramFiles(named: string, module?: string): Promise<ProgramFiles> {
  const path = module === undefined ? named : resolve(dirname(module), named)
  try {
    if ((await stat(path).catch(() => undefined))?.isDirectory() !== true)
      throw new Error('there is no such folder; build the program first, or correct the path')
    const folder = await realpath(path)
    const manifest = await manifestOfFolder(folder, module === undefined ? () => undefined : projectFileCheck(module))
    const manifestBytes = encodeManifest(manifest)
    const parsed = parseManifest(manifestBytes)
    if (parsed.verdict !== 'accept') throw new Error(parsed.detail)
    return { bundle: sha256(manifestBytes), manifest, manifestBytes, folder }
  } catch (cause) {
    const message = `The program's files in ${path} cannot be bundled: ${messageOf(cause)}.`
    throw new InstarError('BundleBuildFailed', message, { cause })
  }
}

/**
 * Writes `manifest.json` and `files/…` to a folder. Symlinks are only listed in the manifest; a peer creates them when it stores the
 * bundle.
 */
export async function writeProgramFiles(dir: string, { manifest, manifestBytes, folder }: ProgramFiles): Promise<void> {
  // An earlier build may have left read-only files, which cannot be overwritten.
  await rm(join(dir, 'files'), { recursive: true, force: true })
  for (const parent of new Set(manifest.files.map(({ path }) => dirname(path))))
    mkdirSync(join(dir, 'files', parent), { recursive: true })
  for (const { path } of manifest.files)
    copyFileSync(join(folder, path), join(dir, 'files', path), constants.COPYFILE_FICLONE)
  await writeFile(join(dir, 'manifest.json'), manifestBytes)
}

async function manifestOfFolder(folder: string, flawOfFile: (path: string) => string | undefined): Promise<Manifest> {
  const files: Manifest['files'] = []
  const links: NonNullable<Manifest['links']> = []
  const nameOf = (path: string): string => relative(folder, path).replaceAll(sep, '/')
  let bytes = 0
  for await (const { at, isLink } of entriesBelow(folder)) {
    const path = nameOf(at)
    if (files.length + links.length >= bundleFilesMax)
      throw new Error(`there are more than ${bundleFilesMax} files; leave out those that the program does not need`)
    if (isLink) {
      const target = await realpath(at).catch(() => undefined)
      if (target === undefined || target === folder || !isWithin(folder, target))
        throw new Error(
          `the link ${path} does not lead to anything inside the folder; remove it, or replace it with a copy`
        )
      links.push({ path, target: nameOf(target) })
      continue
    }
    const found = statSync(at)
    const flaw = found.isFile() ? flawOfFile(at) : `${path} is not a file, a folder or a link; remove it`
    if (flaw !== undefined) throw new Error(flaw)
    bytes += found.size
    if (bytes > bundleBytesMax) throw new Error(`they have more than ${bundleBytesMax / 1024 ** 3} GiB together`)
    files.push({ path, ...(await hashFile(at)), ...((found.mode & 0o100) === 0 ? {} : { executable: true }) })
  }
  if (files.length === 0) throw new Error('the folder has no files; build the program first')
  return {
    format: 2,
    files: files.sort(byPath),
    ...defined({ links: links.length === 0 ? undefined : links.sort(byPath) })
  }
}

async function* entriesBelow(folder: string): AsyncGenerator<{ readonly at: string; readonly isLink: boolean }> {
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    if (skippedNames.has(entry.name)) continue
    const at = join(folder, entry.name)
    if (entry.isDirectory()) yield* entriesBelow(at)
    else yield { at, isLink: entry.isSymbolicLink() }
  }
}

function byPath(a: { readonly path: string }, b: { readonly path: string }): number {
  return a.path < b.path ? -1 : 1
}
