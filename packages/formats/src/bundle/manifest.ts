import { fromString } from 'uint8arrays'
import * as z from 'zod'
import { parseBoundedJson, type Json } from '../codec/json.js'
import { sha256Hex } from '../codec/hash.js'
import { hexDigestSchema } from '../descriptor/fields.js'
import { accept, reject, type Verdict } from '../verdict.js'

/** Files are transferred and verified in chunks of this size. Only the last chunk of a file can be shorter. */
export const bundleChunkBytes = 256 * 1024
/** The size limit of a manifest. */
export const manifestBytesMax = 16 * 1024 * 1024
/** The size limit for all files of a bundle together. */
export const bundleBytesMax = 2 * 1024 ** 3
/** The maximum number of files in a bundle. */
export const bundleFilesMax = 50_000
/** The size limit for the bundle of a container image. For such a bundle, this limit applies instead of `bundleBytesMax`. */
export const imageBytesMax = 6 * 1024 ** 3
/** The maximum number of chunks in any bundle. This is also the limit for a chunk index in messages between peers. */
export const bundleChunksMax = bundleFilesMax + bundleBytesMax / bundleChunkBytes
/** The path, in the bundle of an image, of the file that lists all entries of the image (the tree). */
export const imageTreePath = '.instar-image/tree.json'
/** The maximum length of a path in a bundle. */
export const bundlePathLengthMax = 500

const bundlePath = z.string().max(bundlePathLengthMax)

/** The schema of a manifest. It must never gain fields, because older releases of Instar must read the manifest of an update (§16). */
export const bundleManifestSchema = z.strictObject({
  /**
   * The kind of bundle. Format 1 contains JavaScript modules, whose names must be valid on every file system. Format 2 contains a program's
   * files.
   */
  format: z.literal([1, 2]),
  files: z
    .array(
      z.strictObject({
        path: bundlePath,
        bytes: z.int().min(0).max(bundleBytesMax),
        sha256: hexDigestSchema,
        chunks: z.array(hexDigestSchema).max(Math.ceil(bundleBytesMax / bundleChunkBytes)),
        executable: z.literal(true).exactOptional()
      })
    )
    .min(1)
    .max(bundleFilesMax),
  /** Symbolic links. Each `target` is a file or folder of this bundle, so no link can point outside the bundle. */
  links: z
    .array(z.strictObject({ path: bundlePath, target: bundlePath }))
    .max(bundleFilesMax)
    .exactOptional(),
  /** The empty folders of the bundle. */
  folders: z.array(bundlePath).max(bundleFilesMax).exactOptional()
})

/** The list of all files in a bundle with their hashes, sorted by path. The hash of the manifest is the id of the bundle. */
export type BundleManifest = Readonly<z.infer<typeof bundleManifestSchema>>
/** One file of a bundle, with the hash of each of its chunks. */
export type ManifestFile = BundleManifest['files'][number]

/** Reads a manifest from untrusted bytes. If `bundle` is given, the manifest must have this id. Never throws. */
export function parseBundleManifest(bytes: Uint8Array, bundle?: string): Verdict<BundleManifest> {
  if (bytes.byteLength > manifestBytesMax)
    return reject('TooLarge', `a manifest of ${bytes.byteLength} bytes, but the limit is ${manifestBytesMax}`)
  if (bundle !== undefined && sha256Hex(bytes) !== bundle)
    return reject('WrongHash', 'the manifest does not match the bundle id')
  const json = parseBoundedJson(bytes, { bytesMax: manifestBytesMax, depthMax: 6, itemsMax: 14 * bundleFilesMax })
  if (json.verdict !== 'accept') return json
  const files = fastValidateFiles(json.value)
  const parsed = bundleManifestSchema.safeParse(
    files ? { ...(json.value as object), files: files.slice(0, 1) } : json.value
  )
  if (!parsed.success) return reject('NotAManifest', z.prettifyError(parsed.error).replace(/\n/g, ' ').slice(0, 500))
  const manifest = files ? { ...parsed.data, files } : parsed.data
  const problem = validateManifest(manifest)
  return problem === undefined ? accept(manifest) : reject('NotAManifest', problem)
}

/**
 * Quickly validates the files of a manifest without the schema. Returns the files if all are clearly valid, and otherwise undefined. This
 * fast path exists because the schema takes 0.1 s for 7,000 files, in the CLI and again in each peer. The schema checks the files only if
 * this function returns undefined, because the schema gives a precise error message.
 */
function fastValidateFiles(json: Json): ManifestFile[] | undefined {
  const files: unknown = (json as { readonly files?: Json } | null)?.files
  return Array.isArray(files) && files.length <= bundleFilesMax && files.every(isValidManifestFile) ? files : undefined
}

function isValidManifestFile(file: unknown): file is ManifestFile {
  if (typeof file !== 'object' || file === null) return false
  const { path, bytes, sha256, chunks, executable } = file as Record<string, unknown>
  if (Object.keys(file).length !== (executable === true ? 5 : 4)) return false
  if (typeof path !== 'string' || path.length > bundlePathLengthMax || !isDigest(sha256)) return false
  if (typeof bytes !== 'number' || !Number.isInteger(bytes) || bytes < 0 || bytes > bundleBytesMax) return false
  if (!Array.isArray(chunks) || chunks.length !== Math.ceil(bytes / bundleChunkBytes)) return false
  return chunks.every(each => each === sha256 || isDigest(each))
}

function isDigest(value: unknown): boolean {
  return typeof value === 'string' && /^[0-9a-f]{64}$/.test(value)
}

const sortedKeys = ['bytes', 'chunks', 'executable', 'files', 'folders', 'format', 'links', 'path', 'sha256', 'target']

/** Encodes a manifest as canonical JSON. The hash of these bytes is the id of the bundle. */
export function encodeBundleManifest(manifest: BundleManifest): Uint8Array {
  // If `JSON.stringify` is given a list of keys, it writes the keys in that order. That is several times as fast as `toCanonicalJson`.
  return fromString(JSON.stringify(manifest, sortedKeys), 'utf8')
}

/** Returns the id of a bundle as 64 hexadecimal digits. */
export function computeBundleId(manifest: BundleManifest): string {
  return sha256Hex(encodeBundleManifest(manifest))
}

/** Returns the total size of all files in bytes. */
export function totalBundleBytes(manifest: BundleManifest): number {
  return manifest.files.reduce((sum, file) => sum + file.bytes, 0)
}

function validateManifest(manifest: BundleManifest): string | undefined {
  for (const [i, file] of manifest.files.entries()) {
    const before = manifest.files[i - 1]
    if (before !== undefined && before.path >= file.path) return 'the paths are not sorted, or a path occurs twice'
    if (file.chunks.length !== Math.ceil(file.bytes / bundleChunkBytes))
      return `${file.path} has ${file.chunks.length} chunk digests for ${file.bytes} bytes`
  }
  const { format, files } = manifest
  if (files.reduce((sum, file) => sum + file.chunks.length, 0) > bundleChunksMax) return 'there are too many chunks'
  const bytesMax = format === 2 && files.some(file => file.path === imageTreePath) ? imageBytesMax : bundleBytesMax
  return totalBundleBytes(manifest) > bytesMax
    ? `the files are larger than ${bytesMax} bytes together`
    : (validateModuleBundle(manifest) ?? validateBundlePaths(manifest))
}

/** Windows reserves some names for devices, with any extension, and removes a dot at the end of a name. */
const unportableName = /^(con|prn|aux|nul|com\d|lpt\d)(\.|$)|\.$|[^\w.-]/i

function validateModuleBundle({ format, files, links, folders }: BundleManifest): string | undefined {
  if (format !== 1) return undefined
  if (links !== undefined || folders !== undefined || files.some(file => file.executable === true))
    return 'only a program can have empty folders, links or executables'
  const unportable = files.find(
    ({ path }) => path.length > 200 || path.split('/').some(name => unportableName.test(name))
  )
  return unportable && `${unportable.path} cannot be stored on every file system`
}

/** Matches a path that could lead out of the bundle's folder, or that has a backslash, a control character or invalid Unicode. */
const unsafePath = /(^|\/)\.{0,2}(\/|$)|^[A-Za-z]:|[\\\p{Cc}\p{Cs}]/u

/** Whether a manifest can list a file under this path. */
export function isBundlePath(path: string): boolean {
  return path.length <= bundlePathLengthMax && !unsafePath.test(path)
}

/**
 * Checks that all paths are safe, and that no path is used twice, for example as both a file and a folder. The paths of modules must also
 * stay distinct on case-insensitive file systems.
 */
function validateBundlePaths({ format, files, links = [], folders = [] }: BundleManifest): string | undefined {
  const known = new Map<string, { readonly name: string; readonly isFolder: boolean }>()
  for (const path of [...files, ...links].map(each => each.path).concat(folders)) {
    if (unsafePath.test(path)) return `the path ${JSON.stringify(path)} is not allowed in a bundle`
    for (let end = path.length; end > 0; end = path.lastIndexOf('/', end - 1)) {
      const name = path.slice(0, end)
      const key = format === 1 ? name.toLowerCase() : name
      const isFolder = end < path.length
      const before = known.get(key)
      if (before === undefined) known.set(key, { name, isFolder })
      else if (before.name === name && before.isFolder && isFolder) break
      else return `${path} and ${before.name} cannot both be stored`
    }
    if (known.size > 3 * bundleFilesMax) return 'there are too many folders'
  }
  for (const { path } of links) known.delete(path)
  const broken = links.find(({ target }) => !known.has(target))
  return broken && `the link ${broken.path} leads neither to a file of the bundle nor to one of its folders`
}
