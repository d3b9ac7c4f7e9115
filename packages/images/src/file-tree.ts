// Applies the layers of an image to an in-memory file tree. File contents are stored in numbered files on disk, and links exist only in the
// tree. So a malicious layer cannot write or delete anything through a link.

import { closeSync, openSync, writeFileSync } from 'node:fs'
import { splitTarPath, streamTarEntries, type TarEntry } from './tar-file.js'
import type { ImageBuildContext } from './build-context.js'

/** The user and the group of an entry. Default: root. */
interface Owned {
  owner?: [uid: number, gid: number] | undefined
}

/**
 * A file of an image, whose content is stored on the author's disk. All hard links to the file share this object, and a later layer never
 * changes it.
 */
export interface TreeFileContent extends Owned {
  readonly file: string
  readonly bytes: number
  readonly mode: number
  readonly mtime?: number
}

/** A folder in the in-memory file tree of an image. `layer` is the number of the last layer that has written the folder, or something in it. */
export interface TreeFolder extends Owned {
  readonly kind: 'folder'
  readonly entries: Map<string, TreeNode>
  mode: number
  layer: number
}

/** A folder, file or symbolic link in the in-memory file tree of an image. */
export type TreeNode =
  | TreeFolder
  | { readonly kind: 'file'; readonly content: TreeFileContent; readonly layer: number }
  | ({ readonly kind: 'symlink'; readonly target: string; readonly layer: number } & Owned)

/** Creates an empty folder. */
export function createTreeFolder(layer = 0): TreeFolder {
  return { kind: 'folder', entries: new Map(), mode: 0o755, layer }
}

/** Copies a tree. The copy shares the contents of the files. */
export function cloneTree(folder: TreeFolder): TreeFolder {
  const entries = [...folder.entries].map(
    ([name, node]) => [name, node.kind === 'folder' ? cloneTree(node) : node] as const
  )
  return { ...folder, entries: new Map(entries) }
}

/** Applies the tar file of an image layer to a tree. Each layer must have a higher number than the one before it. */
export async function applyLayer(
  root: TreeFolder,
  { file, diffId }: { readonly file: string; readonly diffId?: string },
  layer: number,
  { newPath }: ImageBuildContext
): Promise<void> {
  for await (const entry of streamTarEntries(file, diffId)) {
    const { header, names } = entry
    const [name, parent] = [names.at(-1), names.slice(0, -1)]
    // Skip the metadata of AUFS, which old layers keep in folders such as `.wh..wh.plnk`.
    if (name === undefined || parent.some(each => each.startsWith('.wh.'))) continue
    if (name.startsWith('.wh.')) {
      // A whiteout (a layer's marker for a deleted entry) must not follow symbolic links. If its parent folder has been replaced by a link,
      // the folder's old entries are already gone, and the entries in the link's target must stay.
      const folder = findTreeNode(root, parent)
      if (folder?.kind === 'folder') applyWhiteout(folder, name === '.wh..wh..opq' ? undefined : name.slice(4), layer)
    } else if (header.type === 'directory' || header.name.endsWith('/'))
      Object.assign(ensureTreeFolder(root, names, layer), { mode: header.mode, owner: toOwner(header) })
    else setTreeNode(root, names, await createNode(entry, root, layer, newPath))
  }
}

/** Creates the tree node for a tar entry. Returns undefined for devices and named pipes, because the sandbox has its own `/dev`. */
async function createNode(
  { header, content }: TarEntry,
  root: TreeFolder,
  layer: number,
  newPath: () => string
): Promise<TreeNode | undefined> {
  const { name, type, linkname, mode, size, mtime, pax } = header
  if (type === 'symlink') return { kind: 'symlink', target: linkname, layer, owner: toOwner(header) }
  if (type === 'character-device' || type === 'block-device' || type === 'fifo') return undefined
  if (type === 'link') {
    const first = findTreeNode(root, splitTarPath(linkname))
    if (first?.kind === 'folder') throw new Error(`its hard link ${name} names a folder`)
    if (first === undefined) throw new Error(`its hard link ${name} names the missing file ${linkname}`)
    return { ...first, layer }
  }
  if (type !== 'file' || Object.keys(pax ?? {}).some(key => key.startsWith('GNU.sparse.')))
    throw new Error(`its entry ${name} is not a plain file, a folder or a link`)
  const file = newPath()
  // Synchronous calls are much faster for thousands of small files.
  const descriptor = openSync(file, 'wx', 0o600)
  try {
    for await (const chunk of content) writeFileSync(descriptor, chunk)
  } finally {
    closeSync(descriptor)
  }
  const seconds = Math.min(Math.max(0, Math.floor(mtime.getTime() / 1000) || 0), 2 ** 32)
  return { kind: 'file', content: { file, bytes: size, mode, mtime: seconds, owner: toOwner(header) }, layer }
}

/**
 * Returns the owner of a tar entry, or undefined for root. Replaces a uid or gid above 65,535 with 65,534 (`nobody`), because a
 * container has only 65,536 ids.
 */
function toOwner({ uid, gid }: TarEntry['header']): Owned['owner'] {
  const fit = (id: number): number => (id <= 65_535 ? id : 65_534)
  return uid === 0 && gid === 0 ? undefined : [fit(uid), fit(gid)]
}

/** Applies a whiteout: removes one entry, or all entries, that lower layers have put into a folder. A whiteout never affects its own layer. */
function applyWhiteout(folder: TreeFolder, only: string | undefined, layer: number): void {
  for (const name of only === undefined ? [...folder.entries.keys()] : [only]) {
    const node = folder.entries.get(name)
    if (node === undefined || node.layer < layer) folder.entries.delete(name)
    else if (node.kind === 'folder') applyWhiteout(node, undefined, layer)
  }
}

/** Sets the node at a path, or removes it if `node` is undefined. */
export function setTreeNode(root: TreeFolder, names: readonly string[], node: TreeNode | undefined): void {
  const { entries } = ensureTreeFolder(root, names.slice(0, -1), node?.layer ?? 0)
  if (node === undefined) entries.delete(names.at(-1) ?? '')
  // Copy the name, because V8 would otherwise keep the whole path string, of which the name is a slice, in memory.
  else entries.set(structuredClone(names.at(-1) ?? ''), node)
}

/** Returns the folder at a path, and creates it if necessary. As in an overlay file system, a file or link on that path is replaced with a folder. */
export function ensureTreeFolder(root: TreeFolder, names: readonly string[], layer = 0): TreeFolder {
  return names.reduce((parent, name) => {
    const found = parent.entries.get(name)
    const folder = found?.kind === 'folder' ? found : createTreeFolder()
    folder.layer = Math.max(folder.layer, layer)
    parent.entries.set(name, folder)
    return folder
  }, root)
}

/** Returns the entry at a path, without following any link. */
export function findTreeNode(root: TreeFolder, names: readonly string[]): TreeNode | undefined {
  return names.reduce<TreeNode | undefined>(
    (node, name) => (node?.kind === 'folder' ? node.entries.get(name) : undefined),
    root
  )
}

const linksMax = 40

/** Resolves the symbolic links in a path, as a process in the image would, and returns the path's segments. The path need not exist. */
export function resolveTreePath(root: TreeFolder, path: string): string[] {
  const [real, left] = [new Array<string>(), path.split('/')]
  for (let links = 0, name; (name = left.shift()) !== undefined;) {
    if (name === '..') real.pop()
    else if (name !== '' && name !== '.') {
      const node = findTreeNode(root, [...real, name])
      if (node?.kind !== 'symlink') real.push(name)
      else if (++links > linksMax) throw new Error(`the links in ${path} form a loop`)
      else {
        if (node.target.startsWith('/')) real.length = 0
        left.unshift(...node.target.split('/'))
      }
    }
  }
  return real
}

/** Returns the file at a path, following symbolic links. Undefined if the path does not lead to a file. */
export function findTreeFile(root: TreeFolder, path: string): TreeFileContent | undefined {
  const node = findTreeNode(root, resolveTreePath(root, path))
  return node?.kind === 'file' ? node.content : undefined
}

/** Yields all entries in the order of their names, each folder before its entries. */
export function* walkTree(folder: TreeFolder, prefix = ''): Generator<readonly [path: string, node: TreeNode]> {
  for (const [name, node] of [...folder.entries].sort(([a], [b]) => (a < b ? -1 : 1))) {
    yield [prefix + name, node]
    if (node.kind === 'folder') yield* walkTree(node, `${prefix}${name}/`)
  }
}
