import { constants, copyFileSync, mkdirSync, readdirSync, statSync, type Stats } from 'node:fs'
import { realpath, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join, resolve, sep } from 'node:path'
import {
  bundleBytesMax,
  bundleFilesMax,
  encodeBundleManifest,
  InstarError,
  messageOf,
  omitUndefined,
  parseBundleManifest,
  type BundleManifest
} from '@instar/formats'
import { isInsideFolder } from '@instar/disk'
import { withReleaseFolder } from './archive.js'
import { HardcodedBuildPathScanner } from './build-path-scanner.js'
import type { Bundle } from './bundle-files.js'
import { computeNativeSha256, hashFile } from './file-hashes.js'
import { createProjectFileValidator, isReadableByOthers } from './project-files.js'

/** The bundle with a program's files for one platform. The files stay in `source`, because they can be too large for memory. */
export interface ProgramFiles extends Omit<Bundle, 'files'> {
  /** The path of the folder or the `.tar.gz`. */
  readonly source: string
  /**
   * The paths that probably hold secrets: `.env` files, and files that only their owner can read, although the program's other files are
   * readable by others.
   */
  readonly privatePaths: readonly string[]
  /** Maps each file that contains the absolute path of its build folder to that absolute path. */
  readonly buildFolders: ReadonlyMap<string, string>
}

/**
 * Folders that are never bundled. `.git` is private. Python rewrites `__pycache__` on first start, which would make the bundle look
 * corrupt.
 */
const skippedNames = new Set(['.git', '__pycache__'])

/** Matches `.env` and its variants such as `.env.local`, except templates and the files of installed packages. */
const environmentFile = /^(?!(.*\/)?node_modules\/)(.*\/)?\.env(\.[^/]+)?(?<!\.(example|sample|template|dist))$/

/** Whether a relative path names a `.env` file or a variant of it, which probably contains secrets. */
export function isEnvironmentFile(path: string): boolean {
  return environmentFile.test(path)
}

/**
 * Bundles all files in a folder or a `.tar.gz`. The bundle id depends only on names, contents, executable bits and links.
 *
 * @param module absolute path of the author's module. If given, files outside the module's project are rejected
 * @throws InstarError BundleBuildFailed
 */
export async function readProgramFiles(named: string, module?: string): Promise<ProgramFiles> {
  const path = module === undefined ? named : resolve(dirname(module), named)
  try {
    const found = await stat(path).catch(() => undefined)
    if (found === undefined)
      throw new Error('there is no such folder or archive; build the program first, or correct the path')
    const source = await realpath(path)
    const isFolder = found.isDirectory()
    const validateFile =
      module === undefined ? undefined : createProjectFileValidator(module, !isFolder && isReadableByOthers(module))
    const problem = isFolder ? undefined : validateFile?.(source)
    if (problem !== undefined) throw new Error(problem)
    const search = new HardcodedBuildPathScanner(isFolder ? [resolve(path), source] : [])
    const { manifest, ownerOnly } = await withReleaseFolder(source, folder =>
      scanFolder(folder, search, isFolder ? validateFile : undefined)
    )
    const manifestBytes = encodeBundleManifest(manifest)
    const parsed = parseBundleManifest(manifestBytes)
    if (parsed.verdict !== 'accept') throw new Error(parsed.detail)
    const paths = [...manifest.files, ...(manifest.links ?? [])].map(each => each.path)
    // Check the permissions of folders only if the source is a folder and not an archive. Unpacking an archive does not preserve those permissions.
    const isInPrivateFolder = createPrivateFolderCheck(source)
    const isOwnerOnly = (each: string) => ownerOnly.has(each) || (isFolder && isInPrivateFolder(each))
    // Under a strict umask, all files are owner-only. Their permissions then do not indicate which files are secret.
    const isOpen = ownerOnly.size < manifest.files.length || (module !== undefined && isReadableByOthers(module))
    const privatePaths = paths.filter(each => isEnvironmentFile(each) || (isOpen && isOwnerOnly(each)))
    const buildFolders = search.collectMatches(new Set(paths))
    return { bundle: computeNativeSha256(manifestBytes), manifest, manifestBytes, source, privatePaths, buildFolders }
  } catch (cause) {
    const message = `The program's files in ${path} cannot be bundled: ${messageOf(cause)}.`
    throw new InstarError('BundleBuildFailed', message, { cause })
  }
}

/**
 * Writes `manifest.json` and `files/…` to a folder. Links and empty folders are only listed in the manifest; a peer creates them when it
 * stores the bundle.
 */
export async function writeProgramFiles(dir: string, { manifest, manifestBytes, source }: ProgramFiles): Promise<void> {
  // An earlier build may have left read-only files, which cannot be overwritten.
  await rm(join(dir, 'files'), { recursive: true, force: true })
  for (const parent of new Set(manifest.files.map(({ path }) => dirname(path))))
    mkdirSync(join(dir, 'files', parent), { recursive: true })
  await withReleaseFolder(source, async folder => {
    for (const { path } of manifest.files)
      copyFileSync(join(folder, path), join(dir, 'files', path), constants.COPYFILE_FICLONE)
  })
  await writeFile(join(dir, 'manifest.json'), manifestBytes)
}

/**
 * Returns a function that takes a path relative to `root`. The function checks whether any folder between `root` and that path is readable
 * only by its owner.
 */
function createPrivateFolderCheck(root: string): (path: string) => boolean {
  const known = new Map([['.', false]])
  const check = (path: string): boolean => {
    const parent = dirname(path)
    const isPrivate = known.get(parent) ?? (!isReadableByOthers(join(root, parent)) || check(parent))
    known.set(parent, isPrivate)
    return isPrivate
  }
  return check
}

async function scanFolder(
  folder: string,
  search: HardcodedBuildPathScanner,
  validateFile?: (path: string, found: Stats) => string | undefined
): Promise<{ readonly manifest: BundleManifest; readonly ownerOnly: ReadonlySet<string> }> {
  const ownerOnly = new Set<string>()
  const folders: string[] = []
  const files: BundleManifest['files'] = []
  const links: NonNullable<BundleManifest['links']> = []
  const prefix = join(folder, sep)
  const nameOf = (path: string): string =>
    sep === '/' ? path.slice(prefix.length) : path.slice(prefix.length).replaceAll(sep, '/')
  let bytes = 0
  for (const { at, isLink } of walkFolder(folder)) {
    const path = nameOf(at)
    if (files.length + links.length + folders.length >= bundleFilesMax)
      throw new Error(`there are more than ${bundleFilesMax} files; leave out those that the program does not need`)
    if (isLink) {
      const target = await realpath(at).catch(() => undefined)
      if (target === undefined || target === folder || !isInsideFolder(folder, target))
        throw new Error(
          `the link ${path} does not lead to anything inside the folder; remove it, or replace it with a copy`
        )
      links.push({ path, target: nameOf(target) })
      continue
    }
    const found = statSync(at)
    if (found.isDirectory()) {
      folders.push(path)
      continue
    }
    const problem = found.isFile() ? validateFile?.(at, found) : `${path} is not a file, a folder or a link; remove it`
    if (problem !== undefined) throw new Error(problem)
    bytes += found.size
    if (bytes > bundleBytesMax) throw new Error(`they have more than ${bundleBytesMax / 1024 ** 3} GiB together`)
    if (!isReadableByOthers(at, found)) ownerOnly.add(path)
    const hashes = await hashFile(at, search.createFileScanner(path), found.size)
    files.push({ path, ...hashes, ...((found.mode & 0o100) === 0 ? {} : { executable: true }) })
  }
  if (files.length === 0) throw new Error('the folder has no files; build the program first')
  const others = omitUndefined({
    links: links.length === 0 ? undefined : links.sort(byPath),
    folders: folders.length === 0 ? undefined : folders.sort()
  })
  return { manifest: { format: 2, files: files.sort(byPath), ...others }, ownerOnly }
}

/** Yields all files, links and empty folders. */
function* walkFolder(folder: string): Generator<{ readonly at: string; readonly isLink: boolean }> {
  const entries = readdirSync(folder, { withFileTypes: true }).filter(each => !skippedNames.has(each.name))
  if (entries.length === 0) yield { at: folder, isLink: false }
  for (const entry of entries) {
    const at = `${folder}${sep}${entry.name}`
    if (entry.isDirectory()) yield* walkFolder(at)
    else yield { at, isLink: entry.isSymbolicLink() }
  }
}

function byPath(a: { readonly path: string }, b: { readonly path: string }): number {
  return a.path < b.path ? -1 : 1
}
