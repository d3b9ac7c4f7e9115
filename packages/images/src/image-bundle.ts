import { createHash } from 'node:crypto'
import { appendFileSync, linkSync, mkdirSync, readFileSync } from 'node:fs'
import { dirname, join, posix } from 'node:path'
import { computeNativeSha256, hashFile, type ProgramFiles } from '@instar/bundler'
import {
  encodeBundleManifest,
  formatSize,
  imageBytesMax,
  imageTreePath,
  isBundlePath,
  omitUndefined,
  parseBundleManifest,
  parseImageTree,
  type BundleManifest,
  type ImageEntry
} from '@instar/formats'
import { walkTree, type TreeFileContent, type TreeFolder, type TreeNode } from './file-tree.js'

/**
 * The maximum number of an image's files that a bundle stores as separate files. The other files are concatenated into pack files. This
 * number keeps a manifest below both of its limits, even if the paths are long.
 */
const unpackedFilesMax = 30_000
const reservedFolder = posix.dirname(imageTreePath)

/**
 * Writes the bundle of an image into a new folder. Most files are stored separately under their path in the image, so that peers can reuse
 * unchanged files, and signers can see what has changed. The bundle id depends only on the file tree.
 */
export async function writeImageBundle(
  root: TreeFolder,
  folder: string,
  filesMax = unpackedFilesMax
): Promise<ProgramFiles> {
  const { own, linked } = classifyFiles(root, filesMax)
  const firstPaths = new Map<TreeFileContent, string>()
  const sizes = new Map<string, number>()
  const place = (path: string): string => {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    return join(folder, path)
  }
  // Give the owner read and write permission on each entry, because the peer's user owns a bundle's files, and must be able to read and delete them.
  const store = async (path: string, node: TreeNode): Promise<ImageEntry> => {
    if (node.kind === 'folder') return { kind: 'folder', path, mode: (node.mode & 0o1777) | 0o700, owner: node.owner }
    if (node.kind === 'symlink') return { kind: 'symlink', path, target: node.target, owner: node.owner }
    const { content } = node
    const target = firstPaths.get(content) ?? path
    if (target !== path) return { kind: 'hardlink', path, target }
    if (linked.has(content)) firstPaths.set(content, path)
    const mode = (content.mode & 0o777) | ((content.mode & 0o111) === 0 ? 0o600 : 0o700)
    const entry = {
      kind: 'file',
      path,
      mode,
      ...omitUndefined({ mtime: content.mtime, owner: content.owner })
    } as const
    if (own.has(content)) {
      linkSync(content.file, place(path))
      sizes.set(path, content.bytes)
      return entry
    }
    const pack = choosePackPath(path)
    const offset = sizes.get(pack) ?? 0
    if (offset === 0) appendFileSync(place(pack), '')
    // `hashFile` serves as the reader here, because it reuses one buffer. With a buffer for each file, 64 MB of garbage would pile up.
    await hashFile(content.file, chunk => appendFileSync(join(folder, pack), chunk), content.bytes)
    sizes.set(pack, offset + content.bytes)
    return { ...entry, packed: [pack, offset, content.bytes] }
  }
  const tree = place(imageTreePath)
  let [text, separator] = ['[\n', '']
  for (const [path, node] of walkTree(root)) {
    text += separator + JSON.stringify(await store(path, node))
    separator = ',\n'
    if (text.length < 16 * 1024) continue
    appendFileSync(tree, text)
    text = ''
  }
  appendFileSync(tree, `${text}\n]\n`)
  const manifest: BundleManifest = { format: 2, files: [] }
  for (const path of [...sizes.keys(), imageTreePath].sort())
    manifest.files.push({ path, ...(await hashFile(join(folder, path))) })
  const manifestBytes = encodeBundleManifest(manifest)
  for (const parsed of [parseBundleManifest(manifestBytes), parseImageTree(readFileSync(tree), manifest)])
    if (parsed.verdict !== 'accept') throw new Error(`peers would refuse its files (${parsed.detail})`)
  const bundle = computeNativeSha256(manifestBytes)
  return { bundle, manifest, manifestBytes, source: folder, privatePaths: [], buildFolders: new Map() }
}

/**
 * Returns two sets of files. `linked` holds the files that have hard links. `own` holds the files that the bundle stores separately instead
 * of in a pack file: the largest files whose names are valid on every machine.
 */
function classifyFiles(root: TreeFolder, filesMax: number): Record<'own' | 'linked', ReadonlySet<TreeFileContent>> {
  const [all, linked, names] = [new Set<TreeFileContent>(), new Set<TreeFileContent>(), new Set<string>()]
  const storable: TreeFileContent[] = []
  for (const [path, node] of walkTree(root)) {
    if (node.kind !== 'file') continue
    if (all.has(node.content)) linked.add(node.content)
    if (linked.has(node.content)) continue
    all.add(node.content)
    // Compare names without case, because the file system of a Mac treats `xt_dscp.h` and `xt_DSCP.h` as the same name.
    const name = path.normalize().toLowerCase()
    if (!names.has(name) && isBundlePath(path) && !name.startsWith(reservedFolder)) storable.push(node.content)
    names.add(name)
  }
  const bytes = [...all].reduce((sum, each) => sum + each.bytes, 0)
  if (bytes > imageBytesMax)
    throw new Error(`its files have ${formatSize(bytes)}, but the limit is ${formatSize(imageBytesMax)}`)
  return { own: new Set(storable.sort((a, b) => b.bytes - a.bytes).slice(0, filesMax)), linked }
}

/**
 * Returns the path of the pack file into which a file is concatenated if the bundle does not store it separately. The file's folder selects
 * one of 256 packs. So a change affects few packs, and each pack can be sent as a delta against its previous version.
 */
function choosePackPath(path: string): string {
  const number = createHash('sha256').update(posix.dirname(path)).digest('hex').slice(0, 2)
  return `${reservedFolder}/pack-${number}`
}
