import { createHash } from 'node:crypto'
import { appendFileSync, linkSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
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
import { walk, type Content, type Folder } from './file-tree.js'

/** With this many files, a manifest stays below both of its limits, even if the paths are long. */
const ownFilesMax = 30_000

/**
 * Writes the bundle of an image into a new folder. Most files keep their path, so that a peer reuses the unchanged ones, and signers see
 * what has changed. The bundle id depends only on the tree.
 */
export async function bundleTree(root: Folder, folder: string, filesMax = ownFilesMax): Promise<ProgramFiles> {
  const nodes = [...walk(root)]
  const firstPaths = new Map<Content, string>()
  for (const [path, node] of nodes)
    if (node.kind === 'file' && !firstPaths.has(node.content)) firstPaths.set(node.content, path)
  const bytes = [...firstPaths.keys()].reduce((sum, each) => sum + each.bytes, 0)
  if (bytes > imageBytesMax)
    throw new Error(`its files have ${sizeWords(bytes)}, but the limit is ${sizeWords(imageBytesMax)}`)
  const own = ownFilesOf(firstPaths, filesMax)
  const sizes = new Map<string, number>()
  const place = (path: string): string => {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    return join(folder, path)
  }
  // The peer's user owns the files of a bundle, and must be able to read and delete them. So each owner gets these rights.
  const entries = nodes.map(([path, node]): ImageEntry => {
    if (node.kind === 'folder') return { kind: 'folder', path, mode: (node.mode & 0o1777) | 0o700, owner: node.owner }
    if (node.kind === 'symlink') return { kind: 'symlink', path, target: node.target, owner: node.owner }
    const { content } = node
    const target = firstPaths.get(content) ?? path
    if (target !== path) return { kind: 'hardlink', path, target }
    const mode = (content.mode & 0o777) | ((content.mode & 0o111) === 0 ? 0o600 : 0o700)
    const entry = { kind: 'file', path, mode, ...defined({ mtime: content.mtime, owner: content.owner }) } as const
    if (own.has(content)) {
      linkSync(content.file, place(path))
      sizes.set(path, content.bytes)
      return entry
    }
    const pack = packOf(path)
    const offset = sizes.get(pack) ?? 0
    appendFileSync(place(pack), readFileSync(content.file))
    sizes.set(pack, offset + content.bytes)
    return { ...entry, packed: [pack, offset, content.bytes] }
  })
  const tree = Buffer.from(`[\n${entries.map(each => JSON.stringify(each)).join(',\n')}\n]\n`)
  writeFileSync(place(imageTreePath), tree)
  const manifest: Manifest = { format: 2, files: [] }
  for (const path of [...sizes.keys(), imageTreePath].sort())
    manifest.files.push({ path, ...(await hashFile(join(folder, path))) })
  const manifestBytes = encodeManifest(manifest)
  for (const parsed of [parseManifest(manifestBytes), parseImageTree(tree, manifest)])
    if (parsed.verdict !== 'accept') throw new Error(`peers would refuse its files (${parsed.detail})`)
  const bundle = sha256(manifestBytes)
  return { bundle, manifest, manifestBytes, source: folder, privatePaths: [], buildFolders: new Map() }
}

/** Selects the files that the manifest lists under their own path: the largest ones whose names every machine can store. */
function ownFilesOf(firstPaths: ReadonlyMap<Content, string>, filesMax: number): ReadonlySet<Content> {
  const reserved = posix.dirname(imageTreePath)
  // The file system of a Mac takes `xt_dscp.h` and `xt_DSCP.h` for one name.
  const byName = Map.groupBy(firstPaths, ([, path]) => path.normalize().toLowerCase())
  const storable = [...byName].flatMap(([name, [first]]) =>
    first !== undefined && isBundlePath(first[1]) && !name.startsWith(reserved) ? first[0] : []
  )
  return new Set(storable.sort((a, b) => b.bytes - a.bytes).slice(0, filesMax))
}

/** The other files are joined into 256 packs by their folder. So a change renews few packs, and each has a base for its delta. */
function packOf(path: string): string {
  const number = createHash('sha256').update(posix.dirname(path)).digest('hex').slice(0, 2)
  return `${posix.dirname(imageTreePath)}/pack-${number}`
}
