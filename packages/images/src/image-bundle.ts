import { createHash } from 'node:crypto'
import { appendFileSync, linkSync, mkdirSync, readFileSync } from 'node:fs'
import { dirname, join, posix } from 'node:path'
import { hashFile, sha256, type ProgramFiles } from '@instar/bundler'
import {
  defined,
  encodeManifest,
  imageBytesMax,
  imageTreePath,
  isBundlePath,
  parseImageTree,
  parseManifest,
  sizeWords,
  type ImageEntry,
  type Manifest
} from '@instar/core'
import { walk, type Content, type Folder, type TreeNode } from './file-tree.js'

/**
 * The most files that keep their own path in a bundle; the others go into packs. With this many, a manifest stays below both of its limits,
 * even if the paths are long.
 */
const ownFilesMax = 30_000
const reserved = posix.dirname(imageTreePath)

/**
 * Writes the bundle of an image into a new folder. Most files keep their path, so that a peer reuses the unchanged ones, and signers see
 * what has changed. The bundle id depends only on the tree.
 */
export async function bundleTree(root: Folder, folder: string, filesMax = ownFilesMax): Promise<ProgramFiles> {
  const { own, linked } = surveyFiles(root, filesMax)
  const firstPaths = new Map<Content, string>()
  const sizes = new Map<string, number>()
  const place = (path: string): string => {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    return join(folder, path)
  }
  // Each mode gives the owner read and write access, because the peer's user owns a bundle's files, and must be able to read and delete them.
  const store = async (path: string, node: TreeNode): Promise<ImageEntry> => {
    if (node.kind === 'folder') return { kind: 'folder', path, mode: (node.mode & 0o1777) | 0o700, owner: node.owner }
    if (node.kind === 'symlink') return { kind: 'symlink', path, target: node.target, owner: node.owner }
    const { content } = node
    const target = firstPaths.get(content) ?? path
    if (target !== path) return { kind: 'hardlink', path, target }
    if (linked.has(content)) firstPaths.set(content, path)
    const mode = (content.mode & 0o777) | ((content.mode & 0o111) === 0 ? 0o600 : 0o700)
    const entry = { kind: 'file', path, mode, ...defined({ mtime: content.mtime, owner: content.owner }) } as const
    if (own.has(content)) {
      linkSync(content.file, place(path))
      sizes.set(path, content.bytes)
      return entry
    }
    const pack = packOf(path)
    const offset = sizes.get(pack) ?? 0
    if (offset === 0) appendFileSync(place(pack), '')
    // `hashFile` serves as the reader here, because it reuses one buffer. With a buffer for each file, 64 MB of garbage would pile up.
    await hashFile(content.file, chunk => appendFileSync(join(folder, pack), chunk), content.bytes)
    sizes.set(pack, offset + content.bytes)
    return { ...entry, packed: [pack, offset, content.bytes] }
  }
  const tree = place(imageTreePath)
  let [text, separator] = ['[\n', '']
  for (const [path, node] of walk(root)) {
    text += separator + JSON.stringify(await store(path, node))
    separator = ',\n'
    if (text.length < 16 * 1024) continue
    appendFileSync(tree, text)
    text = ''
  }
  appendFileSync(tree, `${text}\n]\n`)
  const manifest: Manifest = { format: 2, files: [] }
  for (const path of [...sizes.keys(), imageTreePath].sort())
    manifest.files.push({ path, ...(await hashFile(join(folder, path))) })
  const manifestBytes = encodeManifest(manifest)
  for (const parsed of [parseManifest(manifestBytes), parseImageTree(readFileSync(tree), manifest)])
    if (parsed.verdict !== 'accept') throw new Error(`peers would refuse its files (${parsed.detail})`)
  const bundle = sha256(manifestBytes)
  return { bundle, manifest, manifestBytes, source: folder, privatePaths: [], buildFolders: new Map() }
}

/**
 * Finds the files that have hard links, and the files that keep their own path in the manifest. The latter are the largest files whose
 * names every machine can store.
 */
function surveyFiles(root: Folder, filesMax: number): Record<'own' | 'linked', ReadonlySet<Content>> {
  const [all, linked, names] = [new Set<Content>(), new Set<Content>(), new Set<string>()]
  const storable: Content[] = []
  for (const [path, node] of walk(root)) {
    if (node.kind !== 'file') continue
    if (all.has(node.content)) linked.add(node.content)
    if (linked.has(node.content)) continue
    all.add(node.content)
    // Compare names without case, because the file system of a Mac treats `xt_dscp.h` and `xt_DSCP.h` as the same name.
    const name = path.normalize().toLowerCase()
    if (!names.has(name) && isBundlePath(path) && !name.startsWith(reserved)) storable.push(node.content)
    names.add(name)
  }
  const bytes = [...all].reduce((sum, each) => sum + each.bytes, 0)
  if (bytes > imageBytesMax)
    throw new Error(`its files have ${sizeWords(bytes)}, but the limit is ${sizeWords(imageBytesMax)}`)
  return { own: new Set(storable.sort((a, b) => b.bytes - a.bytes).slice(0, filesMax)), linked }
}

/**
 * Returns the pack for a file that does not keep its own path. Files are grouped into 256 packs by folder. So a change affects few packs,
 * and each can be sent as a delta to its previous version.
 */
function packOf(path: string): string {
  const number = createHash('sha256').update(posix.dirname(path)).digest('hex').slice(0, 2)
  return `${reserved}/pack-${number}`
}
