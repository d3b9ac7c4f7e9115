// A bundle's manifest cannot describe a container image: it has no file modes, times or absolute links, and its format is frozen (§16). So
// the bundle of an image holds only ordinary files. One of them, the *tree*, lists all entries of the image, and the peer builds the root
// file system from it.

import * as z from 'zod'
import { parseBoundedJson, type Json } from '../codec/json.js'
import { invariant } from '../errors.js'
import { accept, reject, type Verdict } from '../verdict.js'
import { bundleBytesMax, type BundleManifest } from './manifest.js'

/** The maximum number of files, folders and links in an image. */
export const imageEntriesMax = 300_000
/** The size limit of an image's tree, the JSON file that lists all entries of the image. */
export const imageTreeBytesMax = 64 * 1024 * 1024

const path = z.string().regex(/^[^\0]{1,2000}$/)
const count = z.int().min(0)
/** The user id and the group id of the entry's owner, as seen inside the container. Default: root. */
const owner = z.tuple([count.max(65_535), count.max(65_535)]).optional()

const entrySchema = z.discriminatedUnion('kind', [
  // A folder's mode must give its owner full access, because the peer's user owns all entries outside the container and must be able to
  // delete them. No mode may have the setuid or setgid bit.
  z.strictObject({ kind: z.literal('folder'), path, mode: count.max(0o1777), owner }),
  z.strictObject({
    kind: z.literal('file'),
    path,
    mode: count.max(0o777),
    owner,
    /** The modification time in seconds. Python uses it to detect stale compiled files, and web servers derive cache keys from it. */
    mtime: count.max(2 ** 32).optional(),
    /** Where the file's content is stored, as `[file in the bundle, offset, length]`. Default: the whole file at `path` in the bundle. */
    packed: z.tuple([path, count, count.max(bundleBytesMax)]).optional()
  }),
  z.strictObject({ kind: z.literal('symlink'), path, target: path, owner }),
  z.strictObject({ kind: z.literal('hardlink'), path, target: path })
])

/** A file, folder or link of an image. Its path has no slash at the start. */
export type ImageEntry = Readonly<z.infer<typeof entrySchema>>

/** The kind of each entry of an image, by its path. */
type ImagePaths = ReadonlyMap<string, ImageEntry['kind']>

/**
 * Parses the tree (the list of entries) of an image from untrusted bytes. Never throws. The parent of each accepted entry is a folder that
 * was listed earlier, so no path passes through a link.
 */
export function parseImageTree(bytes: Uint8Array, { files }: BundleManifest): Verdict<ImagePaths> {
  if (bytes.byteLength > imageTreeBytesMax) return reject('TooLarge', `it has more than ${imageTreeBytesMax} bytes`)
  const sizes = new Map(files.map(each => [each.path, each.bytes]))
  const paths = new Map<string, ImageEntry['kind']>()
  for (const json of parseTreeInChunks(bytes)) {
    if (json.verdict !== 'accept') return json
    if (!Array.isArray(json.value) || paths.size + json.value.length > imageEntriesMax)
      return reject('NotAManifest', `it is not a list of at most ${imageEntriesMax} entries`)
    for (const each of json.value) {
      const entry = entrySchema.safeParse(each).data
      if (entry === undefined) return reject('NotAManifest', `its entry number ${paths.size + 1} is not valid`)
      const problem = validateEntryPath(entry.path, paths) ?? validateEntryContent(entry, paths, sizes)
      if (problem !== undefined) return reject('NotAManifest', `${JSON.stringify(entry.path.slice(0, 200))} ${problem}`)
      paths.set(entry.path, entry.kind)
    }
  }
  return accept(paths)
}

/** Yields the entries of a tree that {@link parseImageTree} has accepted. Keeps only a few of them in memory. */
export function* iterateImageEntries(bytes: Uint8Array): Generator<ImageEntry> {
  for (const json of parseTreeInChunks(bytes)) {
    invariant(json.verdict === 'accept', 'an accepted tree is JSON')
    yield* json.value as readonly ImageEntry[]
  }
}

/**
 * Parses the tree (the list of entries) of an image in chunks, and treats each chunk as a short JSON list. Chunks are split at a line break
 * between `},` and `{`. In a valid tree, that sequence occurs only between two entries.
 */
function* parseTreeInChunks(bytes: Uint8Array): Generator<Verdict<Json>> {
  const isBetweenEntries = (at: number): boolean => String.fromCharCode(...bytes.subarray(at - 2, at + 2)) === '},\n{'
  for (let start = 0, end; start >= 0; start = end) {
    end = bytes.indexOf(0x0a, start + 16 * 1024)
    while (end >= 0 && !isBetweenEntries(end)) end = bytes.indexOf(0x0a, end + 1)
    // Turn the copied chunk into a JSON list: brackets replace its first line break and its last comma.
    const part = new Uint8Array(bytes.subarray(start, end < 0 ? undefined : end))
    if (start > 0) part[0] = 0x5b
    if (end >= 0) part[part.length - 1] = 0x5d
    yield parseBoundedJson(part, { bytesMax: imageTreeBytesMax, depthMax: 3, itemsMax: 14 * imageEntriesMax })
  }
}

function validateEntryPath(name: string, earlier: ImagePaths): string | undefined {
  const slash = name.lastIndexOf('/')
  // Refuse invalid Unicode, because the file system would store two different invalid names as the same name.
  if (/^\.{0,2}$|\p{Cs}/u.test(name.slice(slash + 1))) return 'is not a name'
  if (earlier.has(name)) return 'occurs twice'
  return slash < 0 || earlier.get(name.slice(0, slash)) === 'folder' ? undefined : 'lies in no listed folder'
}

function validateEntryContent(
  entry: ImageEntry,
  earlier: ImagePaths,
  sizes: ReadonlyMap<string, number>
): string | undefined {
  if (entry.kind === 'hardlink') return earlier.get(entry.target) === 'file' ? undefined : 'names no listed file'
  if (entry.kind === 'symlink') return undefined
  if (entry.kind === 'folder') return (entry.mode & 0o700) === 0o700 ? undefined : 'is closed to its owner'
  if ((entry.mode & 0o600) !== 0o600) return 'is closed to its owner'
  const [file, offset, bytes] = entry.packed ?? [entry.path, 0, 0]
  return offset + bytes <= (sizes.get(file) ?? -1) ? undefined : 'has no content in the bundle'
}
