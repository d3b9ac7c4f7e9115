// Packs the assets of a class into its bundle. Pages and compiled scripts refer to other files by pinned URLs, which contain a hash of all
// files. So the build first writes a placeholder for the hash, then hashes the files, and then replaces the placeholder.
//
// A page with a service worker keeps its plain URLs. The worker stores files by those URLs, and itself keeps each tab at one release.

import { existsSync, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { dirname, join, relative, resolve, sep } from 'node:path'
import {
  assetBytesMax,
  assetFilesMax,
  assetFolder,
  assetIndexPath,
  InstarError,
  isBundlePath,
  messageOf,
  pinnedAssetUrlPrefix,
  type AssetIndex
} from '@instar/formats'
import { isInsideFolder } from '@instar/disk'
import { createModuleBundle, type BuildBundleInit, type BuiltBundle } from './build-bundle.js'
import { HtmlPage } from './html-page.js'
import { computeNativeSha256 } from './file-hashes.js'
import { compilePageScripts, isScriptSource } from './page-scripts.js'
import { isEnvironmentFile } from './program-files.js'
import { createProjectFileValidator, resolveModulePath } from './project-files.js'
import { extractAuthorCode } from './source-map.js'

/** The options for bundling a module's assets, such as the files of its web page. */
export interface AddAssetsToBundleInit extends Omit<BuildBundleInit, 'outDir'> {
  /** The folder of the assets, relative to the folder of `entry`. */
  readonly folder: string
  /** The file that defines the class, relative to the folder of `entry`. Default: `entry`. */
  readonly definedIn?: string
  /** Called with the path of each folder before the build lists it, even if the folder is missing. */
  readonly onFolder?: (path: string) => void
}

/** Stands in for the assets' id during the build. It has the same length as an id, so that source maps stay correct. */
const assetsIdPlaceholder = 'INSTAR_ASSETS_ID_000'
/** Matches a handler of the event `fetch`, or the use of Workbox from a CDN, whose handler is not among the assets. */
const fetchHandlerPattern =
  /\bonfetch\s*=|\baddEventListener\(\s*["'`]fetch["'`]|\bworkbox\.(precaching|routing|recipes)\b/
const privateKeyPattern = /^-----BEGIN [A-Z ]*PRIVATE KEY-----\r?\n[\w+/]{40}/m

/**
 * Returns the bundle of a module together with its assets. Equal files always give the same bundle id, in any folder.
 *
 * @throws InstarError BundleBuildFailed
 */
export async function addAssetsToBundle(
  { entry, files }: BuiltBundle,
  init: AddAssetsToBundleInit
): Promise<BuiltBundle> {
  const source = resolveModulePath(init.entry)
  const base = dirname(source)
  const folder = resolve(base, init.folder)
  try {
    init.onFolder?.(folder)
    if (statSync(folder, { throwIfNoEntry: false })?.isDirectory() !== true)
      throw new Error(
        'there is no such folder; build the page first, or correct `assets`, which is relative to the file that calls defineClass'
      )
    const root = realpathSync(folder)
    const classFile = resolve(base, init.definedIn ?? source)
    if (isInsideFolder(root, base) || isInsideFolder(root, classFile))
      throw new Error("the folder contains the service's own code; move the page to a folder of its own")
    const imported = new Set<string>()
    const onSource = (path: string): void => {
      imported.add(path)
      init.onSource?.(path)
    }
    const { id, assets } = await buildAssets(root, { ...init, onSource })
    if (imported.has(classFile))
      throw new Error(
        `the page imports ${relative(base, classFile)}, so each visitor could read the class; move the contract to a file of its own`
      )
    const listed = assets.map(([path, bytes]) => ({ path, bytes, sha256: computeNativeSha256(bytes) }))
    const index: AssetIndex = {
      id,
      source: relative(base, folder).replaceAll(sep, '/'),
      files: listed.map(({ bytes: _bytes, ...file }) => file)
    }
    const added = new Map(listed.map(each => [`${assetFolder}/${each.sha256}`, each.bytes]))
    added.set(assetIndexPath, Buffer.from(JSON.stringify(index)))
    return createModuleBundle(entry, files.get(entry) ?? new Uint8Array(), added)
  } catch (cause) {
    if (cause instanceof InstarError) throw cause
    const message = `The assets in ${folder} cannot be bundled: ${messageOf(cause)}.`
    throw new InstarError('BundleBuildFailed', message, { cause })
  }
}

/** Whether the source text of a module mentions assets. This is a cheap guess: the exact result requires loading the module in a separate process. */
export function mayHaveAssets({ entry, files }: BuiltBundle): boolean {
  return /\bassets\b/.test(extractAuthorCode(new TextDecoder().decode(files.get(entry))))
}

/** Builds the assets, and returns the files that a peer's HTTP gateway serves, sorted by path. */
async function buildAssets(root: string, init: AddAssetsToBundleInit) {
  const found = loadFolder(root, init)
  const placeholder = `${pinnedAssetUrlPrefix}${assetsIdPlaceholder}`
  const prefix = hasServiceWorker(found) ? undefined : placeholder
  const pages = [...found].flatMap(([path, bytes]) =>
    /\.html?$/i.test(path) ? new HtmlPage(path, bytes.toString()) : []
  )
  const sources = [...new Set(pages.flatMap(page => page.listSources(found)))]
  const compiled = await compilePageScripts({ ...init, root, sources, prefix })
  // Drop script sources, but keep binary files, because the segments of a video stream also end in `.ts`.
  const files = new Map([...found].filter(([path, bytes]) => !isScriptSource(path) || bytes.includes(0)))
  for (const [path, bytes] of compiled) {
    if (files.has(path)) throw new Error(`${path.slice(1)} has the name of a compiled file; rename it`)
    files.set(path, bytes)
  }
  for (const page of pages) files.set(page.path, Buffer.from(page.rewriteUrls(prefix, files)))
  if (files.size === 0) throw new Error('the folder has no files to serve; build the page first')
  const sorted = [...files].sort(([a], [b]) => (a < b ? -1 : 1))
  const bytesTotal = sorted.reduce((sum, [, bytes]) => sum + bytes.byteLength, 0)
  assertWithinLimits(files.size, bytesTotal)
  const hashes = JSON.stringify(sorted.map(([path, bytes]) => [path, computeNativeSha256(bytes)]))
  const id = computeNativeSha256(Buffer.from(hashes)).slice(0, assetsIdPlaceholder.length)
  for (const [, bytes] of sorted)
    for (let at = bytes.indexOf(placeholder); at >= 0; at = bytes.indexOf(placeholder, at))
      bytes.write(id, at + pinnedAssetUrlPrefix.length)
  return { id, assets: sorted }
}

/** Whether a script is a service worker that responds to requests. A worker that only receives push messages does not count. */
function hasServiceWorker(files: ReadonlyMap<string, Buffer>): boolean {
  return [...files].some(([path, bytes]) => /\.m?js$/i.test(path) && fetchHandlerPattern.test(bytes.toString('latin1')))
}

/**
 * Loads the files below `root` into a map that is keyed by URL path. Skips hidden files and installed packages, and throws if a file
 * probably holds a secret.
 */
function loadFolder(root: string, { entry, onFolder }: AddAssetsToBundleInit): Map<string, Buffer> {
  const validateFile = createProjectFileValidator(resolve(entry))
  const files = new Map<string, Buffer>()
  let bytesTotal = 0
  visit(root, '', [])
  return files

  function visit(folder: string, prefix: string, parents: readonly string[]): void {
    if (parents.includes(folder)) throw new Error(`the link ${prefix.slice(0, -1)} forms a loop; remove it`)
    onFolder?.(folder)
    for (const name of readdirSync(folder).sort()) {
      const path = prefix + name
      if (isEnvironmentFile(path)) throw createSecretFileError(path)
      if (isSkipped(name)) continue
      if (!isBundlePath(path) || `/${path}/` === pinnedAssetUrlPrefix)
        throw new Error(`the name ${JSON.stringify(path)} is not allowed; rename the file`)
      const target = existsSync(join(folder, name)) ? realpathSync(join(folder, name)) : undefined
      if (target === undefined || !isInsideFolder(root, target) || relative(root, target).split(sep).some(isSkipped))
        throw new Error(`the link ${path} leads to no asset inside the folder; remove it, or replace it with a copy`)
      if (statSync(target).isDirectory()) visit(target, `${path}/`, [...parents, folder])
      else add(path, target)
    }
  }

  function add(path: string, target: string): void {
    const found = statSync(target)
    const problem = found.isFile()
      ? validateFile(target, found)
      : `${path} is not a file, a folder or a link; remove it`
    if (problem !== undefined) throw new Error(problem)
    bytesTotal += found.size
    assertWithinLimits(files.size + 1, bytesTotal)
    const bytes = readFileSync(target)
    if (privateKeyPattern.test(bytes.toString('latin1', 0, 16_384))) throw createSecretFileError(path)
    files.set(`/${path}`, bytes)
  }
}

function isSkipped(name: string): boolean {
  return name === 'node_modules' || name.endsWith('~') || (name.startsWith('.') && name !== '.well-known')
}

function createSecretFileError(path: string): Error {
  return new Error(`${path} probably holds secrets; move it out of the folder`)
}

function assertWithinLimits(count: number, bytes: number): void {
  if (count > assetFilesMax)
    throw new Error(`there are more than ${assetFilesMax} files; leave out those that the page does not need`)
  if (bytes > assetBytesMax)
    throw new Error(`they have more than ${assetBytesMax / 1024 ** 2} MiB together; serve the large files elsewhere`)
}
