import { createHash } from 'node:crypto'
import { createReadStream, statSync } from 'node:fs'
import { setFlagsFromString } from 'node:v8'
import { formatSize, messageOf } from '@instar/formats'
import { applyLayer, createTreeFolder, type TreeFolder } from './file-tree.js'
import {
  computeOciDigest,
  dockerArchiveSchema,
  imageConfigSchema,
  imageIndexSchema,
  imageManifestSchema,
  parseImageDocument,
  type ImagePlatform,
  type ImageSettings,
  type OciDescriptor
} from './image-documents.js'
import {
  openImageRegistry,
  openLocalImageStore,
  readImageDocumentFile,
  registryPrefix,
  splitImageReference,
  type ImageStore,
  type LocalImageStore
} from './image-store.js'
import type { ImageBuildContext } from './build-context.js'

/** An image whose layers are verified and applied. */
export interface UnpackedImage {
  /** The digest of the image's index or manifest. An old Docker archive has neither, so its image id is used instead. */
  readonly digest: string
  readonly variants: readonly [PlatformImage, ...PlatformImage[]]
}

/** An image for one platform. */
export interface PlatformImage {
  /** The platform under the name that Node uses, such as `linux-x64`. */
  readonly platform: string
  readonly settings: ImageSettings
  readonly root: TreeFolder
}

/** The configuration and the layer files of one platform's image. */
interface PlatformBlobs {
  readonly config: Buffer
  readonly layers: ReadonlyArray<{ readonly file: string; readonly digest?: string }>
}

/**
 * Reads an image from an OCI layout, an archive or a registry.
 *
 * @param reference an absolute path, perhaps with the name of one image in it, or `docker://name:tag`
 * @param only the single platform to read from an index, such as `linux/arm64`
 */
export async function readImage(
  reference: string,
  workplace: ImageBuildContext,
  only?: string
): Promise<UnpackedImage> {
  // Limit the growth of the heap. While the file tree grows, V8 would otherwise enlarge its young generation to 128 MB, and let garbage
  // reach three times the size of the tree.
  setFlagsFromString('--semi-space-growth-factor=1 --heap-growing-percent=20')
  const { digest, parts } = await findBlobs(reference, workplace, only)
  const variants: PlatformImage[] = []
  for (const each of parts) variants.push(await unpack(each, workplace))
  const [first, ...others] = variants
  if (first === undefined) throw new Error(`it has no complete image for ${only ?? 'Linux'}; pull or save it again`)
  return { digest, variants: [first, ...others] }
}

async function findBlobs(
  reference: string,
  workplace: ImageBuildContext,
  only: string | undefined
): Promise<{ readonly digest: string; readonly parts: readonly PlatformBlobs[] }> {
  if (reference.startsWith(registryPrefix)) {
    const registry = await openImageRegistry(reference, workplace)
    const { digest } = registry
    return { digest, parts: await collectBlobs(registry, [{ digest }], only, workplace.progress) }
  }
  const { path, name } = splitImageReference(reference)
  const store = await openLocalImageStore(path, workplace)
  const file = store.fileAt('index.json')
  if (file === undefined) return findDockerArchiveBlobs(store, name)
  const index = await readImageDocumentFile(file)
  const all = parseImageDocument(imageIndexSchema, index, 'index.json').manifests.filter(each => !isAttestation(each))
  const named = all.filter(each => name === undefined || [each.digest, ...listImageNames(each)].includes(name))
  const distinct = (key: (each: OciDescriptor) => unknown): number => new Set(named.map(key)).size
  // Some tools list the platforms of one image directly in `index.json`.
  const isOneImage =
    distinct(each => listImageNames(each).join()) === 1 &&
    named.every(each => each.platform !== undefined) &&
    distinct(each => JSON.stringify(each.platform)) === named.length
  const [first] = named
  const isSingle = distinct(each => each.digest) === 1
  if (first === undefined || !(isSingle || isOneImage))
    throw createAmbiguousImageError(
      name,
      all.map(each => [...listImageNames(each).slice(0, 1), each.digest].join(' '))
    )
  return { digest: isSingle ? first.digest : computeOciDigest(index), parts: await collectBlobs(store, named, only) }
}

function listImageNames({ annotations }: OciDescriptor): string[] {
  return ['org.opencontainers.image.ref.name', 'io.containerd.image.name'].flatMap(key => annotations?.[key] ?? [])
}

function isAttestation({ annotations, platform }: OciDescriptor): boolean {
  return platform?.os === 'unknown' || annotations?.['io.containerd.manifest.subject'] !== undefined
}

/**
 * Creates the error for a reference that does not select exactly one image. Choosing the first image would be wrong: after a second pull
 * into the same OCI layout, the first image is the old one.
 */
function createAmbiguousImageError(name: string | undefined, known: readonly string[]): Error {
  const problem = name === undefined ? 'it does not hold exactly one image' : `${name} does not name exactly one image`
  return new Error(`${problem}; add :<name> or @<digest> to its path, from this list: ${known.slice(0, 20).join(', ')}`)
}

async function findDockerArchiveBlobs(store: LocalImageStore, name: string | undefined): ReturnType<typeof findBlobs> {
  const fileAt = (path: string): string => {
    const file = store.fileAt(path)
    if (file !== undefined) return file
    throw new Error(`it has no ${path}; save the image again, or pack the folder of a program as a .tar.gz`)
  }
  const all = []
  const listing = await readImageDocumentFile(fileAt('manifest.json'))
  for (const { Config, RepoTags, Layers } of parseImageDocument(dockerArchiveSchema, listing, 'manifest.json')) {
    const config = await readImageDocumentFile(fileAt(Config))
    const digest = computeOciDigest(config)
    if (/[0-9a-f]{64}/.test(Config) && !Config.includes(digest.slice(-64))) throw createDamagedError(Config)
    all.push({ config, digest, names: [...(RepoTags ?? []), digest], Layers })
  }
  const [image, ...others] = all.filter(each => name === undefined || each.names.includes(name))
  if (image === undefined || others.length > 0)
    throw createAmbiguousImageError(
      name,
      all.map(each => each.names.join(' '))
    )
  const layers = image.Layers.map(path => ({ file: fileAt(path) }))
  return { digest: image.digest, parts: [{ config: image.config, layers }] }
}

/**
 * Follows the entries of an image index to the configuration and layers of each platform. Skips a platform whose blobs are missing, which
 * can happen in an archive.
 */
async function collectBlobs(
  store: ImageStore,
  pointers: readonly OciDescriptor[],
  only: string | undefined,
  onDownload?: (text: string) => void
): Promise<PlatformBlobs[]> {
  const parts: PlatformBlobs[] = []
  for (const { digest, platform } of choosePlatforms(pointers, only)) {
    const bytes = await store.manifest(digest)
    if (bytes === undefined) continue
    if (computeOciDigest(bytes) !== digest) throw createDamagedError(digest)
    const document = parseImageDocument(imageIndexSchema.or(imageManifestSchema), bytes, `the manifest ${digest}`)
    if ('manifests' in document) {
      parts.push(...(await collectBlobs(store, document.manifests, only, onDownload)))
      continue
    }
    const size = formatSize(document.layers.reduce((sum, each) => sum + each.size, 0))
    onDownload?.(`Downloading ${size}${platform === undefined ? '' : ` for ${platform.architecture}`}…`)
    const fileOf = await store.blobs(digest)
    const [config, ...layers] = [document.config, ...document.layers].map(each => ({
      ...each,
      file: fileOf(each.digest) ?? ''
    }))
    if (config === undefined || [config, ...layers].some(each => each.file === '')) continue
    const text = await readImageDocumentFile(config.file)
    if (computeOciDigest(text) !== config.digest) throw createDamagedError(config.digest)
    parts.push({ config: text, layers })
  }
  return parts
}

function createDamagedError(name: string): Error {
  return new Error(`its part ${name} is damaged; pull or save it again`)
}

/** Node's name for each of Go's architectures. */
const architectures: Readonly<Record<string, string>> = {
  amd64: 'x64',
  arm64: 'arm64',
  arm: 'arm',
  '386': 'ia32',
  loong64: 'loong64',
  ppc64le: 'ppc64',
  riscv64: 'riscv64',
  s390x: 's390x'
}

/**
 * Selects one index entry for each architecture. By default, only amd64 and arm64 are selected, because official images have eight
 * platforms. Other architectures are selected only if the image has neither of these two.
 */
function choosePlatforms(pointers: readonly OciDescriptor[], only: string | undefined): readonly OciDescriptor[] {
  const [first] = pointers
  if (first !== undefined && pointers.every(each => each.digest === first.digest)) return [first]
  const [, architecture, variant] = only?.split('/') ?? []
  const fitting = pointers.flatMap(({ platform, ...each }) =>
    platform?.os === 'linux' && Object.hasOwn(architectures, platform.architecture) ? { ...each, platform } : []
  )
  const wanted = architecture === undefined ? ['amd64', 'arm64'] : [architecture]
  const usual = fitting.filter(({ platform }) => wanted.includes(platform.architecture))
  const groups = Map.groupBy(
    usual.length > 0 || only !== undefined ? usual : fitting,
    each => each.platform.architecture
  )
  const rank = ({ platform }: { platform: ImagePlatform }): number =>
    variant !== undefined && platform.variant === variant ? 0 : variantLevelOf(platform)
  return [...groups]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([, group]) => group.toSorted((a, b) => rank(a) - rank(b)).slice(0, 1))
}

/**
 * Returns the level of a CPU variant, such as 8 for `v8`. The lowest level runs on all machines of an architecture. A missing variant means
 * the baseline: `amd64` is `amd64/v1`, and `arm64` is `arm64/v8`.
 */
function variantLevelOf({ architecture, variant }: ImagePlatform): number {
  return Number(/[\d.]+/.exec(variant ?? '')?.[0] ?? (architecture === 'arm64' ? 8 : 1))
}

async function unpack({ config, layers }: PlatformBlobs, workplace: ImageBuildContext): Promise<PlatformImage> {
  const {
    os,
    architecture,
    rootfs,
    config: settings
  } = parseImageDocument(imageConfigSchema, config, 'its configuration')
  if (os !== 'linux' || !Object.hasOwn(architectures, architecture))
    throw new Error(`it is for ${os}/${architecture}, but peers run only images for Linux`)
  if (rootfs.diff_ids.length !== layers.length)
    throw new Error('its configuration lists other layers than its manifest')
  const platform = `linux-${architectures[architecture]}`
  const root = createTreeFolder()
  for (const [i, { file, digest }] of layers.entries()) {
    const name = `layer ${i + 1} of ${layers.length} for ${platform}`
    const { size } = statSync(file)
    if (size > 1024 ** 2) workplace.progress(`Unpacking ${name} (${formatSize(size)})…`)
    if (digest !== undefined && (await digestOfFile(file)) !== digest) throw createDamagedError(digest)
    await applyLayer(root, { file, diffId: rootfs.diff_ids[i] ?? '' }, i + 1, workplace).catch((cause: unknown) => {
      throw new Error(`${name} cannot be unpacked: ${messageOf(cause)}`, { cause })
    })
  }
  return { platform, settings: settings ?? {}, root }
}

async function digestOfFile(file: string): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of createReadStream(file)) hash.update(chunk as Buffer)
  return `sha256:${hash.digest('hex')}`
}
